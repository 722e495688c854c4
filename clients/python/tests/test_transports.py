"""The transports at real nodes: pooled connections, concurrency, cancellation, and requests that must not repeat."""

import asyncio
import gc
import ssl
import subprocess
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Any, TypeAlias

import pytest
import trustme

from causeway_client import AsyncClient, Client, OutcomeUnknown, Problem, TooLarge, Unreachable
from nodes import WAIT_LIMIT_SECONDS, Cluster, Relay, until

PATIENT: dict[str, Any] = {"timeout": 60, "attempt_timeout": 30, "connect_timeout": 30}
# More than the buffers of a connection hold.
HUGE_BYTES = 16 << 20

# Calls a method of a session by its name, and waits for the result.
Caller: TypeAlias = Callable[..., Any]
Connect: TypeAlias = Callable[..., Caller]


@contextmanager
def sync_caller(urls: str | list[str], **options: Any) -> Iterator[Caller]:
    with Client(urls, **options) as client:
        session = client.session()
        yield lambda method, *arguments, **keywords: getattr(session, method)(*arguments, **keywords)


@contextmanager
def async_caller(urls: str | list[str], **options: Any) -> Iterator[Caller]:
    """Run the event loop only during calls, so that it misses what happens between them."""
    client = AsyncClient(urls, **options)
    session = client.session()
    with asyncio.Runner() as runner:
        try:
            yield lambda method, *arguments, **keywords: runner.run(getattr(session, method)(*arguments, **keywords))
        finally:
            runner.run(client.aclose())


@pytest.fixture(params=[sync_caller, async_caller], ids=["sync", "async"])
def connect(request: pytest.FixtureRequest) -> Iterator[Connect]:
    """Make sessions of each kind of client."""
    with ExitStack() as clients:
        yield lambda urls, **options: clients.enter_context(request.param(urls, **PATIENT | options))


@pytest.fixture(autouse=True)
def collect_garbage() -> Iterator[None]:
    """Fail the test that leaks a socket, through its `ResourceWarning`."""
    yield
    gc.collect()


def ports_to(port: int) -> set[str]:
    """List the local ports of this process's sockets that are connected to a port."""
    sockets = set()
    for descriptor in Path("/proc/self/fd").iterdir():
        with suppress(OSError):
            sockets.add(str(descriptor.readlink()))
    rows = (line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:])
    return {row[1] for row in rows if row[2].endswith(f":{port:04X}") and f"socket:[{row[9]}]" in sockets}


def until_disconnected(port: int) -> None:
    until(lambda: not ports_to(port) or None)


def tls_relay(port: int, authority: trustme.CA, name: str = "127.0.0.1") -> Relay:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert(name).configure_cert(context)
    relay = Relay(port, tls=context)
    relay.url = f"https://127.0.0.1:{relay.port}"
    return relay


def test_calls_reuse_one_connection(connect: Connect, relay: Relay, key: str) -> None:
    call = connect(relay.url)
    call("read", key)
    first = ports_to(relay.port)
    assert len(first) == 1
    for value in ("small", "large" * 100_000):
        call("set", {key: value})
        assert call("read", key).value == value
        assert ports_to(relay.port) == first


def test_write_skips_a_stale_connection(connect: Connect, own: Cluster) -> None:
    call = connect(own.urls)
    call("set", {"k": "1"}, acks="all", wait=WAIT_LIMIT_SECONDS)
    own.nodes[0].kill()
    own.nodes[0].start()
    assert 0 in call("set", {"k": "2"}, acks="all", wait=WAIT_LIMIT_SECONDS).durable_on
    # On the stale connection, the write would count as sent, and wait for the dead node.
    own.nodes[0].kill()
    assert call("set", {"k": "3"}).durable_on == (1,)


def test_lost_delete_is_not_reported_as_never_sent(connect: Connect, shared: Cluster, relay: Relay, key: str) -> None:
    call = connect([relay.url, shared.urls[1]])
    call("set", {key: "v"})
    # A repeat by the HTTP library would fail to connect, and hide the first request.
    relay.lose_answers = True
    relay.refuse_connections()
    with pytest.raises(OutcomeUnknown):
        call("delete_prefix", key, timeout=2)


def test_truncated_answer_causes_failover(connect: Connect, shared: Cluster, relay: Relay, key: str) -> None:
    value = "v" * 10_000
    connect(shared.urls[1])("set", {key: value}, acks="all", wait=WAIT_LIMIT_SECONDS)
    relay.answer_bytes = 5_000
    assert connect([relay.url, shared.urls[1]])("read", key).value == value


@pytest.mark.parametrize("size", [1, HUGE_BYTES])
def test_attempt_ends_at_a_silent_node(connect: Connect, relay: Relay, size: int) -> None:
    call = connect(relay.url, attempt_timeout=0.2)
    relay.cut()
    with ThreadPoolExecutor(1) as thread:
        healed = thread.submit(until, lambda: relay.connections > 1 or None)
        healed.add_done_callback(lambda _: relay.heal())
        with suppress(TooLarge):
            call("read", "k" * size)
        healed.result()


def test_tls_follows_verify(connect: Connect, shared: Cluster, key: str) -> None:
    authority = trustme.CA()
    context = ssl.create_default_context()
    authority.configure_trust(context)
    port = shared.nodes[0].port
    with closing(tls_relay(port, authority)) as right, closing(tls_relay(port, authority, "other.test")) as wrong:
        call = connect(right.url, verify=context)
        call("set", {key: "v"})
        first = ports_to(right.port)
        assert call("read", key).value == "v"
        assert ports_to(right.port) == first
        assert connect(wrong.url, verify=False)("read", key).value == "v"
        for url, verify in ((right.url, True), (wrong.url, context)):
            with pytest.raises(Unreachable, match="certificate"):
                connect(url, verify=verify)("set", {key: "never sent"}, timeout=1)


def test_proxy_variables_are_ignored(
    connect: Connect, shared: Cluster, relay: Relay, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("http_proxy", "HTTP_PROXY", "all_proxy"):
        monkeypatch.setenv(name, relay.url)
    connect(shared.urls[0])("read", "k")
    assert not relay.requests


def test_url_may_have_credentials_and_a_path(connect: Connect, relay: Relay) -> None:
    # Below this path, the node takes `/read` for a part of a key, and has no `POST` for it.
    with pytest.raises(Problem):
        connect(f"http://ada:p%40ss@127.0.0.1:{relay.port}/keys/")("read", "k")
    assert relay.requests.startswith(b"POST /keys/read?")
    assert b": Basic YWRhOnBAc3M=\r\n" in relay.requests


def test_query_keeps_special_characters(connect: Connect, shared: Cluster, key: str) -> None:
    call = connect(shared.urls[0])
    prefix = f"{key}/../a b+c%2F&d=e;#?é"
    call("set", {f"{prefix}1": "v", key: "v"})
    assert call("delete_prefix", prefix).count == 1


def test_threads_get_their_own_answers(relay: Relay, key: str) -> None:
    def work(thread: int) -> None:
        session = client.session()
        for number in range(20):
            session.set({f"{key}/{thread}": str(number)})
            assert session.read(f"{key}/{thread}").values == [str(number)]

    with Client(relay.url, **PATIENT) as client, ThreadPoolExecutor(32) as threads:
        list(threads.map(work, range(32)))
        assert 1 <= len(ports_to(relay.port)) <= 32
    assert not ports_to(relay.port)


def test_tasks_get_their_own_answers(own: Cluster) -> None:
    async def work(client: AsyncClient, task: int) -> None:
        session = client.session()
        for number in range(5):
            await session.set({f"k/{task}": str(number)})
            assert (await session.read(f"k/{task}")).values == [str(number)]

    async def use() -> None:
        async with AsyncClient(relay.url, **PATIENT) as client:
            # Watches hold more connections than aiohttp allows by default.
            watches = [client.watch("none") for _ in range(101)]
            await asyncio.gather(*map(anext, watches))
            await asyncio.gather(*(work(client, task) for task in range(50)))
        assert not ports_to(relay.port)

    with closing(Relay(own.nodes[0].port)) as relay:
        asyncio.run(use())


def test_cancelled_call_closes_its_connection(relay: Relay, key: str) -> None:
    async def use() -> None:
        async with AsyncClient(relay.url, **PATIENT) as client:
            session = client.session()
            await session.set({f"{key}/1": "1", f"{key}/2": "2"})
            relay.cut()
            reading = asyncio.create_task(session.read(f"{key}/1"))
            await asyncio.to_thread(until, lambda: relay.is_holding or None)
            reading.cancel()
            with pytest.raises(asyncio.CancelledError):
                await reading
            await asyncio.to_thread(until_disconnected, relay.port)
            relay.heal()
            assert (await session.read(f"{key}/2")).value == "2"

    asyncio.run(use())


def test_dropped_watch_closes_its_connection(relay: Relay) -> None:
    with Client(relay.url, **PATIENT) as client:
        assert next(client.watch()).kind == "start"
        until_disconnected(relay.port)

    async def use() -> None:
        async with AsyncClient(relay.url, **PATIENT) as client:
            assert (await anext(client.watch())).kind == "start"
            await asyncio.to_thread(until_disconnected, relay.port)

    asyncio.run(use())


def test_close_ends_a_waiting_watch(relay: Relay, key: str) -> None:
    with Client(relay.url, **PATIENT) as client, client.watch(key) as watch, ThreadPoolExecutor(1) as thread:
        next(watch)
        waiting = thread.submit(next, watch)
        until(lambda: waiting.running() or None)
        client.close()
        with pytest.raises(RuntimeError, match="closed"):
            waiting.result(WAIT_LIMIT_SECONDS)

    async def use() -> None:
        async with AsyncClient(relay.url, **PATIENT) as client, client.watch(key, silence=3600) as watch:
            await anext(watch)
            both = asyncio.gather(anext(watch), client.aclose(), return_exceptions=True)
            ended, _ = await asyncio.wait_for(both, WAIT_LIMIT_SECONDS)
            assert isinstance(ended, RuntimeError)

    asyncio.run(use())
    assert not ports_to(relay.port)


def test_async_tls_watch_closes_at_a_silent_node(shared: Cluster, key: str) -> None:
    async def use() -> None:
        async with AsyncClient(relay.url, verify=False, **PATIENT) as client, client.watch(key) as watch:
            await anext(watch)
            resumed.enter_context(relay.frozen())

    with closing(tls_relay(shared.nodes[0].port, trustme.CA())) as relay, ExitStack() as resumed:
        asyncio.run(use())
        assert not ports_to(relay.port)


def test_async_client_rejects_a_second_event_loop(shared: Cluster, key: str) -> None:
    client = AsyncClient(shared.urls, **PATIENT)
    with asyncio.Runner() as first:
        first.run(client.session().read(key))
        with pytest.raises(RuntimeError, match="another event loop"):
            asyncio.run(client.session().read(key))
        first.run(client.aclose())


FORKING_PROGRAM = """
import os, sys
from causeway_client import Client

with Client(sys.argv[1], timeout=60, attempt_timeout=30, connect_timeout=30) as client:
    client.session().read("k")
    child = os.fork()
    if child:
        assert os.waitpid(child, 0)[1] == 0
    client.session().read("k")
"""


def test_forked_child_opens_its_own_connection(relay: Relay) -> None:
    subprocess.run([sys.executable, "-W", "error", "-c", FORKING_PROGRAM, relay.url], check=True)
    assert (relay.requests.count(b"POST /read"), relay.connections) == (3, 2)
