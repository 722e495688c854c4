"""Runs programs, and finds the kits and the code blocks of the docs."""

import os
import re
import signal
import socket
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple
from zipfile import ZipFile

from nodes import ROOT, WAIT_LIMIT_SECONDS, Cluster, Node, free_ports, until

KITS = Path(os.environ["CAUSEWAY_TEST_KITS"])
TIMEOUT_SECONDS = 300
# The layout of docs/redis/application.md: 0 is active-active, 1 is a cache, 2 requires a quorum, and 3 is for sessions.
LAYOUT = {
    "CAUSEWAY_REDIS_CACHE": "1",
    "CAUSEWAY_REDIS_ORDERED": "2",
    "CAUSEWAY_REDIS_ORDERED_MAJORITY": "1",
    "CAUSEWAY_REDIS_SESSIONS": "3",
}
MAJORITY = {"CAUSEWAY_REDIS_ORDERED": "all", "CAUSEWAY_REDIS_ORDERED_MAJORITY": "1"}
# Commands for `sites_at`.
DJANGO = "{python} -m django runserver --settings django_app --noreload 127.0.0.1:{port}"
FLASK = "{python} -m flask --app {name} run --host 127.0.0.1 --port {port}"
NODE = "node {name} {port}"


class Tokens(NamedTuple):
    admin: str
    all_keys: str
    prefix: str


def kit_python() -> str:
    """Returns the interpreter that has the libraries of the Python kit."""
    return os.environ["CAUSEWAY_TEST_KIT_PYTHON"]


def apps_python() -> str:
    """Returns the interpreter that has the libraries of the drivers."""
    return os.environ["CAUSEWAY_TEST_APPS_PYTHON"]


def more_apps_python() -> str:
    """Returns the interpreter for the drivers in more-apps, whose libraries conflict with those of the others."""
    return os.environ["CAUSEWAY_TEST_MORE_APPS_PYTHON"]


@cache
def java_class_path() -> str:
    """Unpacks the libraries of the Java kit, and returns their class path."""
    with ZipFile(KITS / "java/redis-kit-java.jar") as jar:
        jar.extractall(KITS / "java/unpacked")
    return f"{KITS}/java/unpacked/BOOT-INF/lib/*"


def documented(page: str, heading: str, *ports: int) -> str:
    """Returns the first code block below a heading, with these ports in the place of 6390, 6391 and so on."""
    section = (ROOT / "docs/redis" / page).read_text().split(f"# {heading}\n")[1]
    block = section.split("```")[1].partition("\n")[2]
    assert "6390" in block
    return re.sub(r"\b639(\d)\b", lambda port: str(ports[int(port[1])]), block)


@cache
def has_node_20() -> bool:
    return int(output_of("node", "--print", "parseInt(process.versions.node)")) >= 20


def output_of(*command: str, stdin: bytes = b"") -> bytes:
    """Runs a program, which must succeed without a warning."""
    result = subprocess.run(command, input=stdin, capture_output=True, timeout=TIMEOUT_SECONDS)
    assert (result.returncode, result.stderr) == (0, b""), result
    return result.stdout


def ask(node: Node, *arguments: str, tool: str = "redis-cli", stdin: bytes = b"") -> str:
    return output_of(tool, "-p", str(node.redis_port), *arguments, stdin=stdin).decode().strip()


def ask_port(port: int, *arguments: str, token: str = "") -> str:
    """Asks again if the node closes the connection, as it does after a switch of the primary."""
    login = ["--no-auth-warning", "--pass", token] if token else []
    command = ["redis-cli", "-p", str(port), *login, *arguments]

    def answer() -> str | None:
        result = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
        if re.search("Server closed the connection|Connection reset|I/O error", result.stderr):
            return None
        assert (result.returncode, result.stderr) == (0, ""), result
        return result.stdout.strip()

    return until(answer)


def agreed_primary(nodes: Sequence[Node], token: str = "") -> Node:
    """Waits until these nodes all name the same one of them as the primary."""

    def agreed() -> Node | None:
        question = ("SENTINEL", "get-master-addr-by-name", "primary")
        answers = {ask_port(node.redis_port, *question, token=token) for node in nodes}
        return next((node for node in nodes if answers == {f"127.0.0.1\n{node.redis_port}"}), None)

    return until(agreed)


def primary_first(cluster: Cluster, token: str = "") -> list[Node]:
    """Waits until all nodes name the same primary. Returns the nodes, beginning with that one."""
    primary = agreed_primary(cluster.nodes, token)
    return sorted(cluster.nodes, key=lambda node: node != primary)


@contextmanager
def running(command: Sequence[str | Path], **options: Any) -> Iterator[subprocess.Popen[str]]:
    """Starts a program, and ends it with its children. A kit needs SIGTERM to end its applications."""
    with subprocess.Popen(command, text=True, start_new_session=True, **options) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGTERM)
            try:
                process.wait(WAIT_LIMIT_SECONDS)
            except subprocess.TimeoutExpired:
                os.killpg(process.pid, signal.SIGKILL)
                raise


def until_listening(process: subprocess.Popen[str], port: int) -> None:
    def listens() -> bool | None:
        assert process.poll() is None, f"{process.args!r} ended"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0 or None

    until(listens)


@contextmanager
def real_redis() -> Iterator[int]:
    """Yields the port of an empty Redis server."""
    (port,) = free_ports(1)
    server = ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--save", ""]
    with TemporaryDirectory() as directory, running(server, cwd=directory, stdout=subprocess.DEVNULL) as process:
        until_listening(process, port)
        yield port


@contextmanager
def needing(command: str, node: Node) -> Iterator[int]:
    """Yields the port of a real Redis server. Checks that the block sends it a command that the node lacks."""
    assert not ask(node, "COMMAND", "INFO", command), f"the node has {command}, so the program must be tested"
    with real_redis() as port:
        yield port
        assert f"cmdstat_{command.lower()}:" in output_of("redis-cli", "-p", str(port), "INFO", "commandstats").decode()


def installed(node: Node, heading: str, name: str, port: int = 0) -> AbstractContextManager[Path]:
    """Installs a file of apps/ for a node, with the code block below a heading of docs/redis/libraries.md."""
    return installed_with(documented("libraries.md", heading, node.redis_port), name, port)


@contextmanager
def installed_with(settings: str, name: str, port: int = 0, node_kit: int = 18) -> Iterator[Path]:
    """Yields a directory with a file of apps/. The settings replace its line `SETTINGS`, and are also in `settings`."""
    source = (Path(__file__).parent / "apps" / name).read_text().replace("{port}", str(port))
    with TemporaryDirectory() as path:
        directory = Path(path)
        (directory / name).write_text(re.sub(r"(#|//) SETTINGS\n", lambda _: settings, source))
        (directory / "settings").write_text(settings)
        (directory / "node_modules").symlink_to(KITS / f"node/{node_kit}/node_modules")
        yield directory


@contextmanager
def sites_at(nodes: Sequence[Node], heading: str, name: str, command: str) -> Iterator[list[str]]:
    """Installs and starts a file of apps/ at each node, and yields the URLs."""
    with ExitStack() as stack:
        sites = []
        for node, port in zip(nodes, free_ports(len(nodes)), strict=True):
            directory = stack.enter_context(installed(node, heading, name, port))
            values = {"python": kit_python(), "apps_python": apps_python(), "name": name, "port": port}
            words = [word.format(**values, class_path=java_class_path()) for word in command.split()]
            until_listening(stack.enter_context(running(words, cwd=directory, stdin=subprocess.DEVNULL)), port)
            sites.append(f"http://127.0.0.1:{port}")
        yield sites


def duplicate_deliveries(cluster: Cluster) -> list[float]:
    """Returns how many double pops each node has counted since its start."""
    return [node.metric("causeway_double_pops_total") for node in cluster.nodes]


def flush(cluster: Cluster) -> None:
    """Deletes all keys at all nodes."""
    cluster.until_equal()
    assert ask(cluster.nodes[0], "FLUSHALL") == "OK"
    cluster.until_equal()


def scaled(size: int) -> int:
    return size * int(os.environ.get("CAUSEWAY_TEST_PERCENT", "100")) // 100


@contextmanager
def distant_cluster(directory: Path, **settings: str) -> Iterator[Cluster]:
    """Runs three nodes with ordered databases, and with 10 ms each way between them."""
    cluster = Cluster(directory, linked=True, **settings)
    for link in cluster.links.values():
        link.delay_seconds = 0.01
    with cluster:
        sole_primary(cluster)
        yield cluster


def sole_primary(cluster: Cluster) -> int:
    """Waits until exactly one node acts as the primary, and returns its id. This needs no Sentinel."""

    def found() -> int | None:
        roles = [node.metric("causeway_primary") for node in cluster.nodes]
        return roles.index(1) if sum(roles) == 1 else None

    return until(found)


def ordered_write(node: Node) -> str:
    """Returns the reply to a write to database 2 that changes nothing."""
    return ask_port(node.redis_port, "-n", "2", "DEL", "nothing")


def until_writable(nodes: Sequence[Node]) -> None:
    until(lambda: all(ordered_write(node) == "0" for node in nodes) or None)


@contextmanager
def partitioned(cluster: Cluster, *nodes: int) -> Iterator[None]:
    """Cuts each of these nodes off. The block begins when the pause is over, and all nodes write to database 0."""
    with ExitStack() as stack:
        for node in nodes:
            stack.enter_context(cluster.without(node))
        assert {ask_port(node.redis_port, "DEL", "nothing") for node in cluster.nodes} == {"0"}
        yield


@contextmanager
def refusing(cluster: Cluster, node: Node) -> Iterator[None]:
    """Cuts a node off. It refuses ordered writes during the block, and takes them again afterwards."""
    with cluster.without(cluster.nodes.index(node)):
        until(lambda: ordered_write(node).startswith("NOREPLICAS") or None)
        yield
    until_writable(cluster.nodes)
