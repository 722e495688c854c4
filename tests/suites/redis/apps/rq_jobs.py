"""A worker of RQ. With arguments, it sends a job for each instead, and checks the results."""

import os
import sys

from redis import Redis
from rq import Queue, SimpleWorker
from rq.defaults import DEFAULT_WORKER_TTL

# Results expire, so a producer must not fall far behind.
BATCH = 100
RESULT_TIMEOUT_SECONDS = 300


class PromptWorker(SimpleWorker):  # type: ignore[misc]  # mypy's environment has no RQ
    """A worker whose exit does not depend on a race between its two threads.

    RQ sends `UNSUBSCRIBE`, and then stops its subscriber thread. If that thread reads the reply first, it begins
    another wait of 60 s, and redis-py's `stop` waits for it. That also happens with a real Redis.
    """

    def unsubscribe(self) -> None:
        self.pubsub_thread.stop(timeout=0)
        super().unsubscribe()


def record(name: str) -> str:
    with open("runs", "a") as runs:
        runs.write(f"{name}\n")
    return name.upper()


def produce(queue: Queue, names: list[str]) -> None:
    for first in range(0, len(names), BATCH):
        jobs = {name: queue.enqueue("rq_jobs.record", name) for name in names[first : first + BATCH]}
        for name, job in jobs.items():
            assert job.latest_result(timeout=RESULT_TIMEOUT_SECONDS).return_value == name.upper()


if __name__ == "__main__":
    connection = Redis.from_url(os.environ["REDIS_URL"], socket_timeout=None)
    if sys.argv[1:]:
        produce(Queue(connection=connection), sys.argv[1:])
    else:
        worker_ttl = int(os.environ.get("WORKER_TTL", DEFAULT_WORKER_TTL))
        # The default worker forks for each job, which would take most of the test's time.
        PromptWorker(["default"], connection=connection, worker_ttl=worker_ttl).work()
