"""Nodes as processes of the real binary, and ways between them that can be cut."""

import asyncio
import os
import signal
import socket
import ssl
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Coroutine, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, Self, TypeVar

import httpx

ROOT = Path(__file__).resolve().parents[3]
# The limit of every wait. It only ends a test that hangs.
WAIT_LIMIT_SECONDS = 30.0
POLL_SECONDS = 0.02
# Without it, httpx loads all certificates for each request, and requests that should race hardly overlap.
TLS = ssl.create_default_context()

Found = TypeVar("Found")


def binary() -> str:
    """Find the program under test."""
    found = Path(os.environ.get("CAUSEWAY_BINARY", ROOT / "target/debug/causeway"))
    if not found.exists():
        raise FileNotFoundError(f"{found} is not there: cargo build, or set CAUSEWAY_BINARY")
    return str(found.resolve())


def until(what: Callable[[], Found | None]) -> Found:
    """Wait until something is there."""
    deadline = time.monotonic() + WAIT_LIMIT_SECONDS
    while (found := what()) is None:
        if time.monotonic() > deadline:
            raise TimeoutError(f"it never comes: {what}")
        time.sleep(POLL_SECONDS)
    return found


def get(url: str, cookies: httpx.Cookies | None = None, headers: dict[str, str] | None = None) -> httpx.Response:
    """Send a request without a proxy."""
    return httpx.get(url, cookies=cookies, headers=headers, timeout=WAIT_LIMIT_SECONDS, trust_env=False, verify=TLS)


def _reserved_ports() -> Iterator[int]:
    """Yield ports below the ephemeral range, which no other test process uses.

    A process owns a block of TCP ports as long as it holds the UDP port with the block's first number. The Rust tests
    follow the same rule.
    """
    block = 50
    with ExitStack() as locks:
        for first in range(20_000, 30_000, block):
            lock = socket.socket(type=socket.SOCK_DGRAM)
            try:
                lock.bind(("127.0.0.1", first))
            except OSError:
                lock.close()
                continue
            locks.enter_context(lock)
            yield from range(first, first + block)


_PORTS = _reserved_ports()


def free_ports(count: int) -> list[int]:
    """Find ports that nobody has, and that no other test gets."""
    ports: list[int] = []
    while len(ports) < count:
        port = next(_PORTS)
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        ports.append(port)
    return ports


class Relay:
    """A way to a port that can be cut: it falls silent, and goes on after the heal with what was sent before.

    `lose_answers` carries what is asked and not what is answered, and breaks the connection instead.
    `requests` is all that was asked. With `tls`, it is what clients speak to it.
    `answer_bytes` breaks each connection after so many bytes of answers. `connections` counts those accepted.
    `is_holding` tells whether bytes have waited at a cut.
    `delay_seconds` delays the bytes of new connections, each way.
    """

    _loop: asyncio.AbstractEventLoop | None = None

    def __init__(self, target: int, tls: ssl.SSLContext | None = None) -> None:
        self.requests = bytearray()
        self.lose_answers = False
        self.answer_bytes = sys.maxsize
        self.connections = 0
        self.is_holding = False
        self.delay_seconds = 0.0
        self._target = target
        self._tls = tls
        self._writers: set[asyncio.StreamWriter] = set()
        self._stranded: set[asyncio.StreamWriter] = set()
        if Relay._loop is None:
            Relay._loop = asyncio.new_event_loop()
            threading.Thread(target=Relay._loop.run_forever, daemon=True).start()
        self._do(self._begin())

    def cut(self) -> None:
        """Carry nothing from now on."""
        self._call(self._open.clear)

    def heal(self) -> None:
        """Go on."""
        self._call(self._open.set)

    def break_connections(self) -> None:
        """Reset what is connected."""
        self._call(self._abort)

    def refuse_connections(self) -> None:
        """Stop listening. What is connected goes on."""
        self._call(self._server.close)

    def strand(self) -> None:
        """Leave what is connected silent for ever, without a reset. New connections work."""
        self._call(lambda: self._stranded.update(self._writers))

    @contextmanager
    def frozen(self) -> Iterator[None]:
        """Block the thread of all relays, for a while."""
        assert Relay._loop is not None
        resumed = threading.Event()
        Relay._loop.call_soon_threadsafe(resumed.wait, WAIT_LIMIT_SECONDS)
        try:
            yield
        finally:
            resumed.set()

    def close(self) -> None:
        """End it."""
        self._call(self._server.close, self._open.set, self._abort)

    def _do(self, what: Coroutine[None, None, None]) -> None:
        assert Relay._loop is not None
        asyncio.run_coroutine_threadsafe(what, Relay._loop).result(WAIT_LIMIT_SECONDS)

    def _call(self, *actions: Callable[[], None]) -> None:
        """Call functions on the thread of the relays."""

        async def call() -> None:
            for action in actions:
                action()

        self._do(call())

    async def _begin(self) -> None:
        self._open = asyncio.Event()
        self._open.set()
        self._server = await asyncio.start_server(self._connect, "127.0.0.1", 0, ssl=self._tls)
        self.port: int = self._server.sockets[0].getsockname()[1]
        self.url = f"http://127.0.0.1:{self.port}"

    def _abort(self) -> None:
        for writer in self._writers:
            writer.transport.abort()

    async def _connect(self, near_reader: asyncio.StreamReader, near_writer: asyncio.StreamWriter) -> None:
        self.connections += 1
        await self._open.wait()
        try:
            far_reader, far_writer = await asyncio.open_connection("127.0.0.1", self._target)
        except OSError:
            # A node that is down refuses: so does this end, by closing.
            near_writer.close()
            return
        self._writers |= {near_writer, far_writer}
        try:
            await asyncio.gather(
                self._delay(near_reader, far_writer, asks=True), self._delay(far_reader, near_writer, asks=False)
            )
        finally:
            self._writers -= {near_writer, far_writer}

    async def _delay(self, source: asyncio.StreamReader, target: asyncio.StreamWriter, *, asks: bool) -> None:
        if not self.delay_seconds:
            await self._carry(source, target, asks=asks)
            return
        loop = asyncio.get_running_loop()
        delayed = asyncio.StreamReader()
        carrying = loop.create_task(self._carry(delayed, target, asks=asks))
        with suppress(OSError):
            while data := await source.read(1 << 16):
                loop.call_later(self.delay_seconds, delayed.feed_data, data)
        loop.call_later(self.delay_seconds, delayed.feed_eof)
        await carrying

    async def _carry(self, source: asyncio.StreamReader, target: asyncio.StreamWriter, *, asks: bool) -> None:
        left = sys.maxsize if asks else self.answer_bytes
        try:
            while data := await source.read(min(left, 1 << 16)):
                left -= len(data)
                self.is_holding |= not self._open.is_set()
                await self._open.wait()
                if target in self._stranded:
                    continue
                if asks:
                    self.requests += data
                elif self.lose_answers:
                    break
                target.write(data)
                await target.drain()
        except OSError:
            # One end is gone: so is the other.
            pass
        target.close()


class Node:
    """A node that can be started again on its data."""

    def __init__(self, directory: Path, node: int, port: int, peers: dict[int, int], settings: dict[str, str]) -> None:
        self.port = port
        self.url = f"http://127.0.0.1:{port}"
        (self.redis_port,) = free_ports(1)
        self.headers: dict[str, str] = {}
        self.data = directory / str(node)
        self._log = directory / f"{node}.log"
        self._environment = {name: value for name, value in os.environ.items() if not name.startswith("CAUSEWAY_")} | {
            "CAUSEWAY_NODE_ID": str(node),
            "CAUSEWAY_LISTEN": f"127.0.0.1:{port}",
            "CAUSEWAY_REDIS_LISTEN": f"127.0.0.1:{self.redis_port}",
            "CAUSEWAY_REDIS_ADVERTISE": f"127.0.0.1:{self.redis_port}",
            "CAUSEWAY_PEERS": ",".join(f"{peer}=http://127.0.0.1:{at}" for peer, at in peers.items()),
            "CAUSEWAY_DATA_DIR": str(self.data),
            # Tests need little room.
            "CAUSEWAY_MIN_FREE_BYTES": "0",
            **settings,
        }
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        """Start it, and wait until it is ready."""
        self.launch()
        self.until_ready()

    def launch(self) -> None:
        """Start it, and do not wait."""
        with self._log.open("ab") as log:
            self._process = subprocess.Popen([binary()], env=self._environment, stdout=log, stderr=log)

    def until_ready(self) -> None:
        """Wait until it takes requests."""

        def ready() -> bool | None:
            if self._process is None or self._process.poll() is not None:
                raise RuntimeError(f"the node ended:\n{self._log.read_text()}")
            try:
                return get(f"{self.url}/readyz").is_success or None
            except httpx.TransportError:
                return None

        until(ready)

    def kill(self) -> None:
        """End it at once, as a crash would."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def stop(self) -> None:
        """End it in order."""
        if self._process is not None:
            self._process.terminate()
            self._process.wait()
            self._process = None

    @contextmanager
    def frozen(self) -> Iterator[None]:
        """Let it stand still, for a while."""
        assert self._process is not None
        self._process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

    def status(self) -> dict[str, Any]:
        """Ask for its status."""
        return dict(get(f"{self.url}/status", headers=self.headers).json())

    def metric(self, series: str) -> float:
        """Read a metric, by its name with its labels."""
        metrics = get(f"{self.url}/metrics", headers=self.headers).text
        (line,) = (line for line in metrics.splitlines() if line.startswith(f"{series} "))
        return float(line.split()[-1])

    def drain(self, draining: bool) -> None:  # noqa: FBT001
        """Let it take no writes, or take them again."""
        body = {"draining": draining}
        httpx.put(f"{self.url}/draining", json=body, headers=self.headers, trust_env=False).raise_for_status()


class Cluster:
    """`size` nodes with these settings; when `linked`, over ways that can be cut."""

    def __init__(self, directory: Path, size: int = 3, /, *, linked: bool = False, **settings: str) -> None:
        ports = free_ports(size)
        self.links: dict[tuple[int, int], Relay] = {}
        self.nodes: list[Node] = []
        for node, own in enumerate(ports):
            peers = dict(enumerate(ports))
            for peer, port in enumerate(ports):
                if linked and peer != node:
                    self.links[node, peer] = Relay(port)
                    peers[peer] = self.links[node, peer].port
            self.nodes.append(Node(directory, node, own, peers, settings))
        self.urls = [node.url for node in self.nodes]

    def with_token(self, token: str) -> Self:
        """Send this token with the requests that watch and drain the nodes."""
        for node in self.nodes:
            node.headers = {"Authorization": f"Bearer {token}"}
        return self

    def __enter__(self) -> Self:
        for node in self.nodes:
            node.launch()
        for node in self.nodes:
            node.until_ready()
        # Tests begin with nodes that have met their peers.
        until(lambda: all(peer["up_to_date"] for node in self.nodes for peer in node.status()["peers"]) or None)
        return self

    def __exit__(self, *_: object) -> None:
        for node in self.nodes:
            node.kill()
        for link in self.links.values():
            link.close()

    def until_equal(self) -> None:
        """Wait until all nodes have the same."""

        def vectors() -> list[object]:
            return [node.status()["vector"] for node in self.nodes]

        until(lambda: (found := vectors()).count(found[0]) == len(found) or None)

    def links_of(self, node: int) -> list[Relay]:
        """List the ways from and to a node."""
        return [link for pair, link in self.links.items() if node in pair]

    def break_links(self, node: int) -> None:
        """Reset the connections of a node. This drops the bytes that a cut way holds."""
        for link in self.links_of(node):
            link.break_connections()

    @contextmanager
    def without(self, node: int) -> Iterator[None]:
        """Cut a node off from the others, for a while."""
        for link in self.links_of(node):
            link.cut()
        try:
            yield
        finally:
            for link in self.links_of(node):
                link.heal()
