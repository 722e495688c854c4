from collections.abc import Iterator
from hashlib import sha256
from secrets import token_urlsafe

import pytest

from nodes import Cluster
from support import LAYOUT, Tokens, agreed_primary, sole_primary


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A cluster with the default settings. Asking a Sentinel would make its nodes close connections in a cut."""
    with Cluster(tmp_path_factory.mktemp("nodes"), linked=True) as cluster:
        sole_primary(cluster)
        yield cluster


@pytest.fixture(scope="module")
def layout(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A cluster with the layout of the docs."""
    with Cluster(tmp_path_factory.mktemp("layout"), linked=True, **LAYOUT) as cluster:
        sole_primary(cluster)
        yield cluster


@pytest.fixture(scope="module")
def active_active(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A cluster in which each node runs the writes of its clients."""
    with Cluster(tmp_path_factory.mktemp("active-active"), linked=True, CAUSEWAY_REDIS_ORDERED="none") as cluster:
        yield cluster


@pytest.fixture(params=["cluster", "layout"], ids=["default", "layout"])
def each_cluster(request: pytest.FixtureRequest) -> Cluster:
    """Runs a test with the default settings, and with the layout."""
    cluster: Cluster = request.getfixturevalue(request.param)
    return cluster


@pytest.fixture(scope="module")
def tokens() -> Tokens:
    return Tokens(*(f"causeway_{token_urlsafe()}" for _ in Tokens._fields))


@pytest.fixture(scope="module")
def guarded(tokens: Tokens, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A cluster with the layout of the docs that requires tokens."""
    directory = tmp_path_factory.mktemp("guarded")
    rights = ["admin read,status,admin *", "all read,write *", "shop read,write shop/"]
    lines = (f"{line} {sha256(token.encode()).hexdigest()}\n" for line, token in zip(rights, tokens, strict=True))
    (directory / "tokens").write_text("".join(lines))
    cluster = Cluster(directory, linked=True, CAUSEWAY_TOKENS_FILE=f"{directory}/tokens", **LAYOUT)
    with cluster.with_token(tokens.admin):
        agreed_primary(cluster.nodes, tokens.admin)
        yield cluster
