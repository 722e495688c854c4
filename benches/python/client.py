"""Prints the CPU microseconds that this process spends on one operation at a node.

`http.client` is the baseline: the same request on one connection, and `json.loads` of the answer.
"""

import argparse
import asyncio
import json
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing
from dataclasses import dataclass
from http import HTTPStatus
from http.client import HTTPConnection
from urllib.parse import urlsplit

from causeway_client import AsyncClient, AsyncSession, Client, Siblings, Written

KEYS = [f"python/{number}" for number in range(100)]
WARM_UP_OPERATIONS = 100
# A retry on a busy machine would count as the work of one operation.
TIMEOUT_SECONDS = 60.0


@dataclass(frozen=True)
class Workload:
    """An operation at a node, and the value that all keys have."""

    url: str
    operation: str
    value: str

    @property
    def keys(self) -> list[str]:
        """The keys of one read."""
        return KEYS if self.operation == "read-many" else KEYS[:1]

    def check(self, result: Written | Siblings | Mapping[str, Siblings]) -> None:
        """Exit if a result of the client is wrong."""
        if isinstance(result, Written):
            require(correct=bool(result.dot) and not result.replayed)
        elif isinstance(result, Siblings):
            require(correct=result.value == self.value)
        else:
            require(correct=[siblings.value for siblings in result.values()] == [self.value] * len(KEYS))


def require(*, correct: bool) -> None:
    """Exit after a wrong answer."""
    if not correct:
        raise SystemExit("the node's answer is wrong")


def cpu_seconds(operate: Callable[[], None], count: int) -> float:
    """Warm up, and time `count` operations."""
    for _ in range(WARM_UP_OPERATIONS):
        operate()
    start = time.process_time()
    for _ in range(count):
        operate()
    return time.process_time() - start


def measure_baseline(work: Workload, count: int) -> float:
    """Time the standard library."""
    keys = work.keys
    connection = HTTPConnection(urlsplit(work.url).netloc, timeout=TIMEOUT_SECONDS)

    def send(method: str, path: str, body: object) -> bytes:
        connection.request(method, path, json.dumps(body).encode(), {"content-type": "application/json"})
        response = connection.getresponse()
        require(correct=response.status == HTTPStatus.OK)
        return response.read()

    def write() -> None:
        require(correct="dot" in json.loads(send("PATCH", "/set", {"values": {"python/written/0": work.value}})))

    def read() -> None:
        found = json.loads(send("POST", "/read?resolve=all", {"keys": keys}))["keys"]
        require(correct=[key["siblings"][0]["value"] for key in found] == [work.value] * len(keys))

    with closing(connection):
        return cpu_seconds(write if work.operation == "write" else read, count)


def measure_sync(work: Workload, count: int) -> float:
    """Time one session of `Client`."""
    with Client(work.url, timeout=TIMEOUT_SECONDS, attempt_timeout=TIMEOUT_SECONDS) as client:
        session = client.session()
        operations: dict[str, Callable[[], None]] = {
            "read": lambda: work.check(session.read(KEYS[0])),
            "read-many": lambda: work.check(session.read_many(KEYS)),
            "write": lambda: work.check(session.set({"python/written/0": work.value})),
        }
        return cpu_seconds(operations[work.operation], count)


async def measure_async(work: Workload, count: int, tasks: int) -> float:
    """Time tasks that share an `AsyncClient`. Each has its own session, and writes its own key."""

    async def operate(session: AsyncSession, key: str, remaining: Iterator[int]) -> None:
        for _ in remaining:
            if work.operation == "read":
                work.check(await session.read(KEYS[0]))
            elif work.operation == "read-many":
                work.check(await session.read_many(KEYS))
            else:
                work.check(await session.set({key: work.value}))

    limit = TIMEOUT_SECONDS
    async with AsyncClient(work.url, timeout=limit, attempt_timeout=limit, connect_timeout=limit) as client:
        sessions = {f"python/written/{task}": client.session() for task in range(tasks)}

        async def run(operations: int) -> None:
            remaining = iter(range(operations))
            await asyncio.gather(*(operate(session, key, remaining) for key, session in sessions.items()))

        # Each task opens its connection before the clock starts.
        await run(WARM_UP_OPERATIONS + tasks)
        start = time.process_time()
        await run(count)
        return time.process_time() - start


def main() -> None:
    """Write the keys, measure, and print the result."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("url")
    parser.add_argument("client", choices=["http.client", "sync", "async-1", "async-50", "async-500"])
    parser.add_argument("operation", choices=["read", "write", "read-many"])
    parser.add_argument("count", type=int)
    parser.add_argument("value_bytes", type=int)
    arguments = parser.parse_args()
    if arguments.count < 1:
        parser.error("count must be at least 1")
    work = Workload(arguments.url, arguments.operation, "v" * arguments.value_bytes)
    with Client(work.url, timeout=TIMEOUT_SECONDS) as client:
        client.session().set(dict.fromkeys(work.keys, work.value))
    if arguments.client == "http.client":
        seconds = measure_baseline(work, arguments.count)
    elif arguments.client == "sync":
        seconds = measure_sync(work, arguments.count)
    else:
        seconds = asyncio.run(measure_async(work, arguments.count, int(arguments.client.removeprefix("async-"))))
    print(f"{seconds / arguments.count * 1e6:.1f}")


if __name__ == "__main__":
    main()
