"""BullMQ as a client of shards. Runs jobs in one queue for each tag in the arguments."""

import asyncio
import os
import sys

from bullmq import Job, Queue, Worker
from redis.asyncio.cluster import RedisCluster

URL = f"rediss://:{os.environ['TOKEN']}@127.0.0.1:7001?ssl_cert_reqs=required&ssl_ca_certs={os.environ['CA_FILE']}"
NAMES = [f"job{number}" for number in range(20)]


async def shout(job: Job, token: str) -> str:
    return str(job.name).upper()


async def run_jobs(tag: str) -> None:
    events: asyncio.Queue[object] = asyncio.Queue()
    worker = Worker(tag, shout, {"connection": RedisCluster.from_url(URL, decode_responses=True)})
    worker.on("completed", lambda job, result: events.put_nowait(result))
    worker.on("error", lambda *error: events.put_nowait(error))
    queue = Queue(tag, {"connection": RedisCluster.from_url(URL, decode_responses=True)})
    for name in NAMES:
        await queue.add(name, {})
    results = [await events.get() for _ in NAMES]
    assert results == [name.upper() for name in NAMES], results
    assert await queue.getJobCounts("completed", "failed") == {"completed": len(NAMES), "failed": 0}


async def main() -> None:
    await asyncio.gather(*map(run_jobs, sys.argv[1:]))
    # `worker.close()` can hang if it meets the start of a blocking pop, also with a real Redis.
    os._exit(0)


asyncio.run(main())
