"""Libraries in Sentinel mode, with the settings of docs/redis/failover.md. All of them write at the same time."""

import os
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from itertools import pairwise, product
from pathlib import Path

import httpx
import pytest

from nodes import ROOT, Cluster, binary, get, until
from support import (
    TIMEOUT_SECONDS,
    Tokens,
    ask_port,
    documented,
    has_node_20,
    installed_with,
    kit_python,
    primary_first,
    running,
)

# The heading of the settings, the program, and the kit for Node.js.
LIBRARIES = {
    "redis-py": ("redis-py", "writer.py", 18),
    "ioredis-5": ("ioredis", "writer.mjs", 18),
    "ioredis-6": ("ioredis", "writer.mjs", 20),
    "node-redis-5": ("node-redis", "writer.mjs", 18),
    "node-redis-6": ("node-redis", "writer.mjs", 20),
    "Predis": ("Predis", "writer.php", 18),
}
NAMES = ("nearest", "primary")
COMPOSE_PORTS = (6390, 6391, 6392)
# The first of these writes may have been acknowledged before the step began.
WRITES_PER_STEP = 5


class Writer:
    """A program that adds numbers to a set."""

    def __init__(self, library: str, name: str, directory: Path) -> None:
        self.library = library
        self.name = name
        self.key = f"shop/{directory.name}/{library}/{name}"
        self.output = directory / f"{library}-{name}.out"
        self.errors = directory / f"{library}-{name}.err"

    @contextmanager
    def running(self, ports: Sequence[int], token: str) -> Iterator[None]:
        heading, program, node_kit = LIBRARIES[self.library]
        settings = documented("failover.md", heading, *ports).replace("nearest", self.name)
        interpreter = {".py": kit_python(), ".mjs": "node", ".php": "php"}[Path(program).suffix]
        environment = os.environ | {"KEY": self.key} | ({"TOKEN": token} if token else {})
        with (
            installed_with(settings, program, node_kit=node_kit) as directory,
            self.output.open("w") as output,
            self.errors.open("w") as errors,
            running([interpreter, program], cwd=directory, env=environment, stdout=output, stderr=errors),
        ):
            yield

    def acknowledged(self) -> dict[str, float]:
        """Returns the time of each acknowledged number. The libraries print other lines, too."""
        lines = self.output.read_text().split("\n")[:-1]
        return {line.split()[0]: float(line.split()[1]) for line in lines if line[:1].isdigit()}

    def summary(self, skipped: int) -> str:
        times = dict(list(self.acknowledged().items())[skipped:])
        gap = max(after - before for before, after in pairwise(times.values()))
        failed = max(map(int, times)) - min(map(int, times)) + 1 - len(times)
        return f"{self.library:13} {self.name}: longest gap {gap:.1f} s, {failed} of {len(times) + failed} calls failed"


@contextmanager
def writing(
    directory: Path, ports: Sequence[int], names: Sequence[str] = NAMES, token: str = ""
) -> Iterator[list[Writer]]:
    """Runs a writer for each library and name, and waits until all of them write."""
    # Predis 1 sends no password to a Sentinel.
    libraries = [library for library in LIBRARIES if not (token and library == "Predis")]
    libraries = [library for library in libraries if LIBRARIES[library][2] < 20 or has_node_20()]
    writers = [Writer(library, name, directory) for library, name in product(libraries, names)]
    with ExitStack() as stack:
        for writer in writers:
            stack.enter_context(writer.running(ports, token))
        until_all_write(writers)
        yield writers


def until_stored(writers: list[Writer], ports: Sequence[int], token: str = "") -> None:
    """Waits until each node has all writes that were acknowledged so far."""

    def has_all(port: int, key: str, numbers: set[str]) -> bool | None:
        return numbers <= set(ask_port(port, "SMEMBERS", key, token=token).split()) or None

    for writer, port in product(writers, ports):
        until(partial(has_all, port, writer.key, set(writer.acknowledged())))


def until_all_write(writers: list[Writer]) -> None:
    goals = {writer: len(writer.acknowledged()) + WRITES_PER_STEP for writer in writers}

    def stalled() -> list[Writer]:
        return [writer for writer, goal in goals.items() if len(writer.acknowledged()) < goal]

    with suppress(TimeoutError):
        until(lambda: not stalled() or None)
    assert not stalled(), "\n".join(f"{writer.key}: {writer.errors.read_text()[-500:]}" for writer in stalled())


def until_placed(writers: dict[int, int], token: str = "") -> None:
    """Waits until so many writers are connected to each port. The last command of a writer can also be a PING."""

    def writers_at(port: int) -> int:
        return ask_port(port, "CLIENT", "LIST", token=token).split().count("cmd=sadd")

    until(lambda: all(writers_at(port) == count for port, count in writers.items()) or None)


def primary_at(port: int) -> int:
    return int(ask_port(port, "SENTINEL", "get-master-addr-by-name", "primary").split()[1])


@contextmanager
def reporting(title: str, writers: list[Writer], capsys: pytest.CaptureFixture[str]) -> Iterator[None]:
    """Prints the longest gap of each writer during the block."""
    skipped = {writer: len(writer.acknowledged()) - 1 for writer in writers}
    yield
    with capsys.disabled():
        print(f"\n{title}", *(writer.summary(count) for writer, count in skipped.items()), sep="\n  ")


def until_all_serve() -> None:
    """Waits until the containers are ready and have met their peers."""

    def serves(node: int) -> bool | None:
        with suppress(httpx.TransportError):
            if get(f"http://127.0.0.1:{8000 + node}/readyz").is_success:
                fields = ask_port(COMPOSE_PORTS[node], "SENTINEL", "sentinels", "nearest").split()
                return fields.count("sentinel") == 2 or None
        return None

    for node in range(3):
        until(partial(serves, node))


@pytest.fixture(scope="class")
def writers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Writer]]:
    """Runs the nodes of docker-compose.yml, and writers on the host. The step removes the containers."""
    compose = os.environ["CAUSEWAY_TEST_COMPOSE"].split()
    run = partial(subprocess.run, cwd=ROOT, check=True, timeout=TIMEOUT_SECONDS)
    try:
        run([*compose, "up", "--detach", "--no-build", "node0", "node1", "node2"])
        until_all_serve()
        with writing(tmp_path_factory.mktemp("containers"), COMPOSE_PORTS) as writers:
            yield writers
    finally:
        run([*compose, "stop"])


@contextmanager
def container_fault(fault: str, node: int) -> Iterator[None]:
    drain = [binary(), "drain", "--node", f"http://127.0.0.1:{8000 + node}"]
    begin, end = {
        "stop": (["docker", "stop", f"node{node}"], ["docker", "start", f"node{node}"]),
        "kill": (["docker", "kill", f"node{node}"], ["docker", "start", f"node{node}"]),
        "pause": (["docker", "pause", f"node{node}"], ["docker", "unpause", f"node{node}"]),
        "drain": (drain, [*drain, "--undo"]),
    }[fault]

    def has_begun() -> bool | None:
        result = subprocess.run(begin, stderr=subprocess.PIPE, text=True, timeout=TIMEOUT_SECONDS)
        # On a busy machine, Docker can give a pause up. The container then runs on.
        assert result.returncode == 0 or "unable to freeze" in result.stderr, result
        return result.returncode == 0 or None

    try:
        until(has_begun)
        yield
    finally:
        subprocess.run(end, check=True, timeout=TIMEOUT_SECONDS)
        until_all_serve()


class TestContainers:
    """The same writers go through all faults, so a library that forgets failed nodes runs out of them."""

    @pytest.mark.parametrize("fault", ["stop", "kill", "drain", "pause"])
    def test_libraries_write_on(self, writers: list[Writer], fault: str, capsys: pytest.CaptureFixture[str]) -> None:
        with reporting(f"{fault} of each node in turn", writers, capsys):
            for node in range(3):
                # This node accepts no writes now, so another node acknowledges them.
                with container_fault(fault, node):
                    until_all_write(writers)
                until_all_write(writers)
        until_stored(writers, COMPOSE_PORTS)


@pytest.mark.parametrize("kind", ["cluster", "active_active"])
def test_clients_of_primary_meet_after_a_partition(
    kind: str,
    request: pytest.FixtureRequest,
    tmp_path_factory: pytest.TempPathFactory,
    capsys: pytest.CaptureFixture[str],
) -> None:
    cluster: Cluster = request.getfixturevalue(kind)
    nodes = primary_first(cluster)
    old, *others = ports = [node.redis_port for node in nodes]
    with ExitStack() as stack:
        with cluster.without(cluster.nodes.index(nodes[0])):
            until(lambda: old not in map(primary_at, others) or None)
            # Until the old primary writes apart, it sends its clients away, and they can reach the other side.
            assert ask_port(old, "SET", "apart", "1") == "OK"
            minority = stack.enter_context(writing(tmp_path_factory.mktemp("minority"), ports, ["primary"]))
            majority = stack.enter_context(writing(tmp_path_factory.mktemp("majority"), ports[::-1], ["primary"]))
            new = primary_at(others[0])
            until_placed({old: len(minority), new: len(majority)})
        writers = minority + majority
        with reporting("heal of a partition, on the smaller side", minority, capsys):
            until_placed(dict.fromkeys(ports, 0) | {new: len(writers)})
            until_all_write(writers)
    assert [primary_at(port) for port in ports] == [new] * 3
    until_stored(writers, ports)


def test_libraries_write_on_with_a_token_for_a_prefix(guarded: Cluster, tokens: Tokens, tmp_path: Path) -> None:
    token = tokens.prefix
    nodes = primary_first(guarded, token)
    ports = [node.redis_port for node in nodes]
    with writing(tmp_path, ports, token=token) as writers:
        until_placed({ports[0]: len(writers)}, token)
        nodes[0].drain(True)
        until_all_write(writers)
        nodes[0].drain(False)
        victim = primary_first(guarded, token)[0]
        victim.kill()
        until_all_write(writers)
        victim.start()
    until_stored(writers, ports, token)
    assert [writer.key for writer in writers if "NOPERM" in writer.errors.read_text()] == []
