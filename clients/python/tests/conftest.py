"""Fixtures: three real nodes, directly or over ways that can be cut; their clients; and a simulated world."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from causeway_client import Client
from nodes import Cluster, Relay
from world import World


@pytest.fixture(scope="session")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three nodes for all tests that do nothing to them; each takes keys of its own."""
    with Cluster(tmp_path_factory.mktemp("shared")) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def parted(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three nodes that can be cut off from each other, for all tests that heal them in the end."""
    with Cluster(tmp_path_factory.mktemp("parted"), linked=True) as cluster:
        yield cluster


@pytest.fixture
def own(tmp_path: Path) -> Iterator[Cluster]:
    """Three nodes of one test, which may kill them."""
    with Cluster(tmp_path, linked=True) as cluster:
        yield cluster


@pytest.fixture
def client(shared: Cluster) -> Iterator[Client]:
    """Make a client of the first shared node, with long timeouts."""
    with Client(shared.urls[0], timeout=60, attempt_timeout=30, wait=30) as client:
        yield client


@pytest.fixture
def relay(shared: Cluster) -> Iterator[Relay]:
    """Make a way to the first shared node."""
    with closing(Relay(shared.nodes[0].port)) as relay:
        yield relay


@pytest.fixture
def world() -> World:
    """Simulate three nodes and a clock."""
    return World()


@pytest.fixture
def key(request: pytest.FixtureRequest) -> str:
    """Make a key that no other test has."""
    return f"{request.node.name}/key"
