"""The clients of "Automatic failback" in docs/redis/failover.md. Node 0 is at their own site."""

import os
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple
from zipfile import ZipFile

import pytest

from nodes import Cluster, Node, until
from support import KITS, Tokens, apps_python, ask_port, documented, installed_with, running

# Adds a number to a set. Returns the number, and the port of the node that ran the script.
WRITE = "redis.call('SADD', '{key}', ARGV[1]) return ARGV[1] .. ' ' .. redis.call('INFO'):match('tcp_port:(%d+)')"


class Writer(NamedTuple):
    key: str
    output: Path
    errors: Path

    def acknowledged(self) -> dict[int, int]:
        """Returns the port at which each number was written."""
        lines = self.output.read_text().split("\n")[:-1]
        return {int(number): int(port) for number, port in map(str.split, lines)}

    def until_at(self, nodes: Sequence[Node]) -> None:
        """Waits until one of these nodes acknowledges a new write."""
        earlier = len(self.acknowledged())
        ports = {node.redis_port for node in nodes}
        try:
            until(lambda: ports.intersection(list(self.acknowledged().values())[earlier:]) or None)
        except TimeoutError:
            pytest.fail(f"no write at {ports}: {self.errors.read_text()[-2000:]}")


@contextmanager
def writing(library: str, cluster: Cluster, token: str) -> Iterator[Writer]:
    ports = [node.redis_port for node in cluster.nodes]
    with ExitStack() as stack:
        if library == "redis-py":
            settings = documented("failover.md", "Automatic failback", *ports)
            directory = stack.enter_context(installed_with(settings, "failback.py"))
            command = [apps_python(), "failback.py"]
        else:
            directory = stack.enter_context(installed_with("", "Failback.java"))
            stack.enter_context(ZipFile(KITS / "java/redis-kit-java.jar")).extractall(directory)
            command = ["java", "-XX:TieredStopAtLevel=1", "-cp", "BOOT-INF/lib/*", "Failback.java", *map(str, ports)]
        writer = Writer(f"shop/{directory.name}", directory / "output", directory / "errors")
        environment = os.environ | {"TOKEN": token, "WRITE": WRITE.format(key=writer.key)}
        output = stack.enter_context(writer.output.open("w"))
        errors = stack.enter_context(writer.errors.open("w"))
        stack.enter_context(running(command, cwd=directory, env=environment, stdout=output, stderr=errors))
        yield writer


@contextmanager
def fault_at_home(cluster: Cluster, fault: str) -> Iterator[None]:
    home = cluster.nodes[0]
    with ExitStack() as stack:
        match fault:
            case "kill":
                home.kill()
                stack.callback(home.start)
            case "drain":
                home.drain(True)
                stack.callback(home.drain, False)
            case "cut":
                stack.enter_context(cluster.without(0))
            case "freeze":
                stack.enter_context(home.frozen())
        yield


@pytest.mark.parametrize("library", ["redis-py", "Lettuce"])
def test_client_returns_to_its_own_site(
    library: str, guarded: Cluster, tokens: Tokens, capsys: pytest.CaptureFixture[str]
) -> None:
    home, *others = guarded.nodes
    with writing(library, guarded, tokens.prefix) as writer:
        writer.until_at([home])
        for fault in ("kill", "drain", "cut", "freeze"):
            with fault_at_home(guarded, fault):
                began = time.monotonic()
                writer.until_at(others)
                left = time.monotonic()
            writer.until_at([home])
            with capsys.disabled():
                print(f"\n{library}, {fault}: left in {left - began:.1f} s, back in {time.monotonic() - left:.1f} s")
        numbers = set(writer.acknowledged())
    with capsys.disabled():
        print(f"{library}: {len(numbers)} of {max(numbers) + 1} writes acknowledged")
    guarded.until_equal()
    for node in guarded.nodes:
        assert numbers <= set(map(int, ask_port(node.redis_port, "SMEMBERS", writer.key, token=tokens.prefix).split()))


def test_redis_py_starts_while_its_own_node_is_down(guarded: Cluster, tokens: Tokens) -> None:
    home, *others = guarded.nodes
    with ExitStack() as stack:
        with fault_at_home(guarded, "kill"):
            writer = stack.enter_context(writing("redis-py", guarded, tokens.prefix))
            writer.until_at(others)
        writer.until_at([home])
