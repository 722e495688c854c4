"""Lettuce, Jedis and Spring Data Redis as clients of `primary`, with the settings of docs/redis/failover.md."""

import os
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from statistics import median
from typing import NamedTuple, TextIO

import pytest

from nodes import Cluster, Node, until
from support import (
    Tokens,
    agreed_primary,
    ask_port,
    documented,
    installed_with,
    java_class_path,
    primary_first,
    running,
    scaled,
)

CLIENTS = ("Lettuce", "Jedis", "Spring")
SWITCHES = scaled(30)


class JavaClients(NamedTuple):
    names: Sequence[str]
    token: str
    output: TextIO
    errors: TextIO

    def until_at(self, node: Node) -> None:
        """Waits until all clients write at this node, and the subscriber is there, too."""
        self.output.read()
        ports: dict[str, str] = {}

        def have_met() -> bool | None:
            ports.update(line.partition(" ")[::2] for line in self.output.read().splitlines())
            if any(ports.get(name) != str(node.redis_port) for name in self.names):
                return None
            return ask_port(node.redis_port, "PUBLISH", "shop/news", "1", token=self.token) == "1" or None

        try:
            until(have_met)
        except TimeoutError:
            pytest.fail(f"{ports}, and not {node.redis_port}: {self.errors.read()[-2000:]}")


@contextmanager
def java_clients(cluster: Cluster, token: str = "", names: Sequence[str] = CLIENTS) -> Iterator[JavaClients]:
    settings = documented("failover.md", "Lettuce and Jedis", *(node.redis_port for node in cluster.nodes))
    environment = os.environ | ({"TOKEN": token} if token else {})
    command = ["java", "-XX:TieredStopAtLevel=1", "--class-path", java_class_path(), "Clients.java", *names]
    with (
        installed_with(settings, "Clients.java") as directory,
        (directory / "output").open("w") as output,
        (directory / "errors").open("w") as errors,
        open(output.name) as printed,
        open(errors.name) as logged,
    ):
        with running(command, cwd=directory, env=environment, stdout=output, stderr=errors):
            yield JavaClients(names, token, printed, logged)
        assert "NOPERM" not in logged.read()


def switch(cluster: Cluster, clients: JavaClients, fault: str) -> float:
    """Takes the primary away and brings it back. Returns how long the clients took to its successor."""
    old, *others = primary_first(cluster, clients.token)
    clients.until_at(old)
    began = time.monotonic()
    if fault == "drain":
        old.drain(True)
    else:
        old.kill()
    # For a moment, both other nodes can claim the role, and all clients can be at the one that gives up.
    new = agreed_primary(others, clients.token)
    clients.until_at(new)
    seconds = time.monotonic() - began
    if fault == "drain":
        old.drain(False)
    else:
        old.start()
    assert primary_first(cluster, clients.token)[0] == new
    return seconds


@pytest.mark.parametrize("nodes", ["cluster", "active_active", "guarded"])
def test_clients_end_at_the_primary(
    nodes: str, tokens: Tokens, request: pytest.FixtureRequest, capsys: pytest.CaptureFixture[str]
) -> None:
    cluster = request.getfixturevalue(nodes)
    with java_clients(cluster, tokens.prefix if nodes == "guarded" else "") as clients:
        for fault in ("drain", "kill"):
            seconds = [switch(cluster, clients, fault) for _ in range(SWITCHES)]
            with capsys.disabled():
                print(f"\n{SWITCHES} times {fault}, {nodes}: median {median(seconds):.1f} s, most {max(seconds):.1f} s")


def test_spring_with_read_from_follows_with_a_token_for_a_prefix(guarded: Cluster, tokens: Tokens) -> None:
    with java_clients(guarded, tokens.prefix, [*CLIENTS, "readFrom"]) as clients:
        for fault in ("drain", "kill"):
            switch(guarded, clients, fault)


def test_jedis_returns_from_a_node_that_has_lost_its_peers(active_active: Cluster) -> None:
    primary, lonely, _ = primary_first(active_active)
    with java_clients(active_active) as clients:
        clients.until_at(primary)
        with active_active.without(active_active.nodes.index(lonely)):
            until(lambda: f"Jedis {lonely.redis_port}" in clients.output.read() or None)
            clients.until_at(primary)
