"""A worker of BullMQ. With arguments, it sends a job for each instead, and checks the results."""

import asyncio
import os
import signal
import sys

from bullmq import Job, Queue, Worker
from redis.asyncio import Redis

URL = os.environ["REDIS_URL"]
# The stream of events keeps the last 10,000, so a producer must not fall far behind.
BATCH = 100


async def record(job: Job, token: str) -> str:
    with open("runs", "a") as runs:
        runs.write(f"{job.name}\n")
    return str(job.name).upper()


async def work() -> None:
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    worker = Worker("jobs", record, {"connection": URL})
    worker.on("error", print)
    await stop.wait()
    # `worker.close()` can hang if it meets the start of a blocking pop, also with a real Redis.
    while worker.jobs:
        await asyncio.sleep(0.01)
    os._exit(0)


async def produce(names: list[str]) -> None:
    """Follows the stream of events for the results, as QueueEvents does."""
    queue = Queue("jobs", {"connection": URL})
    last_id = "0"
    async with Redis.from_url(URL, decode_responses=True, protocol=2) as client:
        for first in range(0, len(names), BATCH):
            waiting = {(await queue.add(name, {})).id: name for name in names[first : first + BATCH]}
            while waiting:
                for _, events in await client.xread({"bull:jobs:events": last_id}, block=1000):
                    last_id = events[-1][0]
                    for _, event in events:
                        if event["event"] == "completed" and (name := waiting.pop(event["jobId"], None)):
                            assert event["returnvalue"] == f'"{name.upper()}"', event
    await queue.close()


asyncio.run(produce(sys.argv[1:]) if sys.argv[1:] else work())
