"""The producers and workers of real job queues, at the nodes of a cluster."""

import os
import re
import subprocess
from contextlib import ExitStack
from functools import partial
from typing import NamedTuple

from nodes import ROOT, WAIT_LIMIT_SECONDS, Node, until
from support import apps_python, ask, installed_with, more_apps_python, running

WORKERS = 2


class JobQueue(NamedTuple):
    file: str
    interpreter: str
    worker: list[str]
    # The keys with jobs that wait or are reserved.
    keys: list[str]
    settings: str = ""
    workers: int = WORKERS


def sidekiq_settings() -> str:
    page = (ROOT / "docs/redis/libraries.md").read_text()
    ((setting, *blocks),) = re.findall(r"Set `(config\.redis .*)` in both `(.*)` and `(.*)`", page)
    return "".join(f"{block} {{ |config| {setting} }}\n" for block in blocks)


QUEUES = {
    "celery": JobQueue(
        "jobs.py",
        apps_python(),
        [apps_python(), "-m", "celery", "--app=jobs:app", "worker", "--concurrency=1", "--hostname={name}"],
        ["celery", "unacked"],
        'app = Celery("jobs", broker=os.environ["REDIS_URL"])\n',
    ),
    "sidekiq": JobQueue(
        "jobs.rb", "ruby", "sidekiq -r ./jobs.rb -c 1 -e production".split(), ["queue:default"], sidekiq_settings()
    ),
    "laravel": JobQueue("jobs.php", "php", ["php", "jobs.php"], ["queues:default", "queues:default:reserved"]),
    # The producers of these two also wait for the result of each job.
    "bullmq": JobQueue(
        "bullmq_jobs.py",
        more_apps_python(),
        [more_apps_python(), "bullmq_jobs.py"],
        ["bull:jobs:wait", "bull:jobs:active"],
    ),
    "rq": JobQueue(
        "rq_jobs.py",
        apps_python(),
        [apps_python(), "rq_jobs.py"],
        ["rq:queue:default", "rq:queue:default:intermediate", "rq:wip:default", "rq:failed:default"],
        # A worker needs about 20 round trips for a job.
        workers=8,
    ),
}


def url_of(node: Node) -> str:
    return f"redis://127.0.0.1:{node.redis_port}/0"


class Site:
    """The programs of a queue at one node, whose workers wait for jobs. The stack ends them."""

    def __init__(self, stack: ExitStack, queue: JobQueue, node: Node) -> None:
        self.stack = stack
        self.node = node
        self.directory = stack.enter_context(installed_with(queue.settings, queue.file))
        (self.directory / "runs").touch()
        names = [f"worker{number}@{node.redis_port}" for number in range(queue.workers)]
        self.workers = [self.start([word.format(name=name) for word in queue.worker]) for name in names]
        until(self.is_idle)

    def start(self, command: list[str]) -> subprocess.Popen[str]:
        environment = os.environ | {"REDIS_URL": url_of(self.node)}
        program = running(command, cwd=self.directory, env=environment, stdout=subprocess.DEVNULL)
        return self.stack.enter_context(program)

    def is_idle(self) -> bool | None:
        return f"blocked_clients:{len(self.workers)}" in ask(self.node, "INFO", "clients").split() or None

    def runs(self) -> list[str]:
        return (self.directory / "runs").read_text().split()


def until_all_ran(sites: list[Site], jobs: int) -> None:
    """Waits as long as the workers make progress."""

    def more_than(before: int) -> int | None:
        count = len({name for site in sites for name in site.runs()})
        return count if count >= min(before + 20, jobs) else None

    count = 0
    while count < jobs:
        count = until(partial(more_than, count))


def end_programs(sites: list[Site], producers: list[subprocess.Popen[str]]) -> None:
    """Waits for the producers, and stops the workers once they wait for jobs. All must end without an error.

    Between two jobs, RQ's signal handler raises a plain exception. redis-py swallows it if it is just releasing a
    connection, and the worker then goes on. That happens with any server.
    """
    assert {producer.wait(WAIT_LIMIT_SECONDS) for producer in producers} == {0}
    for site in sites:
        until(site.is_idle)
        for worker in site.workers:
            worker.terminate()
    assert {worker.wait(WAIT_LIMIT_SECONDS) for site in sites for worker in site.workers} == {0}
