"""Web applications with log-ins and log-outs during a partition."""

import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

import httpx
import pytest

from nodes import Cluster, binary, get, until
from support import DJANGO, FLASK, LAYOUT, NODE, TIMEOUT_SECONDS, ask, partitioned, sites_at

SPRING = (
    "java -XX:TieredStopAtLevel=1 --class-path {class_path} {name} --spring.config.import=file:settings[.properties]"
    " --server.address=127.0.0.1 --server.port={port}"
)
# The heading in the page, the file in apps/, and its command.
APPS = {
    "connect-redis": ("shop.mjs", NODE),
    "Django": ("django_app.py", DJANGO),
    "Flask-Session": ("flask_app.py", FLASK),
    "Laravel": ("laravel.php", "php -S 127.0.0.1:{port} {name}"),
    "PHP": ("app.php", "php -c settings -S 127.0.0.1:{port} app.php"),
    "Rails": ("config.ru", "rackup --host 127.0.0.1 --port {port}"),
    "Spring": ("SpringSite.java", SPRING),
}
# The path /page of each site changes the session. These sites also have /user, which only renews it.
RENEWING = ["connect-redis", "Django", "Flask-Session", "PHP", "Rails"]
# The smallest limit that a node's log may have.
LOG_BYTES = 4 << 20
COMMIT_BYTES = 3 << 19
# The user logs out at node A. Node B misses that.
A, B = 0, 2

LogOut = Callable[[], object]


class Browser:
    """One user, whose cookie is valid at the sites of all nodes."""

    def __init__(self, sites: list[str]) -> None:
        self.sites = sites
        self.cookies = httpx.Cookies()

    def visit(self, site: int, path: str) -> str:
        answer = get(self.sites[site] + path, self.cookies)
        # The cookie outlives a log-out, as a stolen one does.
        if path.startswith("/login"):
            self.cookies = answer.cookies
        return answer.raise_for_status().text

    def everywhere(self, path: str) -> list[str]:
        return [self.visit(site, path) for site in range(len(self.sites))]


def logged_in(cluster: Cluster, sites: list[str], user: str) -> Browser:
    browser = Browser(sites)
    browser.visit(0, f"/login?user={user}")
    cluster.until_equal()
    return browser


@pytest.fixture(scope="module")
def protected(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A cluster with the layout of the docs and short logs, whose nodes have all named the session database."""
    directory = tmp_path_factory.mktemp("protected")
    with Cluster(directory, linked=True, CAUSEWAY_LOG_MAX_BYTES=str(LOG_BYTES), **LAYOUT) as cluster:
        until(lambda: all(node.status()["sessions"]["differing"] == [] for node in cluster.nodes) or None)
        yield cluster


@pytest.fixture(scope="module", params=APPS)
def sites(protected: Cluster, request: pytest.FixtureRequest) -> Iterator[list[str]]:
    with sites_at(protected.nodes, request.param, *APPS[request.param]) as sites:
        yield sites


@contextmanager
def partition(cluster: Cluster, log_out: LogOut) -> Iterator[None]:
    """B is cut off during the log-out and the block."""
    with cluster.without(B):
        log_out()
        yield


@contextmanager
def state_transfer(cluster: Cluster, log_out: LogOut) -> Iterator[None]:
    """A partition that ends only after B's peers have dropped the log-out from their logs."""
    transfers = "causeway_state_transfer_adoptions_total"
    before = cluster.nodes[B].metric(transfers)
    with partition(cluster, log_out):
        yield
        ask(cluster.nodes[A], stdin=b"SET filler %b\nWAIT 1 0\n" % (b"f" * (LOG_BYTES // 16)) * 28)
        peers = [node for node in cluster.nodes if node != cluster.nodes[B]]
        # A log may pass its limit by its last commit.
        until(lambda: all(node.metric("causeway_log_bytes") <= LOG_BYTES + COMMIT_BYTES for node in peers) or None)
        cluster.break_links(B)
    until(lambda: cluster.nodes[B].metric(transfers) > before or None)


@contextmanager
def restore(cluster: Cluster, log_out: LogOut) -> Iterator[None]:
    """B gets the log-out, and is restored from an older backup. It is cut off during the block."""
    node = cluster.nodes[B]
    backup = subprocess.check_output([binary(), "backup", "-", "--node", node.url], timeout=TIMEOUT_SECONDS)
    log_out()
    cluster.until_equal()
    with cluster.without(B):
        node.kill()
        shutil.rmtree(node.data)
        command = [binary(), "restore", "-", "--data-dir", str(node.data), "--node-id", str(B)]
        subprocess.run(command, input=backup, check=True, timeout=TIMEOUT_SECONDS)
        node.start()
        yield


@pytest.mark.parametrize("fault", [partition, state_transfer, restore])
def test_a_log_out_holds_against_changes_of_the_session(
    protected: Cluster, sites: list[str], fault: Callable[[Cluster, LogOut], AbstractContextManager[None]]
) -> None:
    ann, bob = logged_in(protected, sites, "ann"), logged_in(protected, sites, "bob")
    with fault(protected, lambda: ann.visit(A, "/logout")):
        # B's writes are the newest, so they would win in an active-active database.
        assert [ann.visit(site, "/page") for site in (A, B, B)] == ["nobody", "ann", "ann"]
        assert bob.everywhere("/page") == ["bob"] * 3
    protected.until_equal()
    assert ann.everywhere("/page") == ["nobody"] * 3
    assert bob.everywhere("/page") == ["bob"] * 3


@pytest.mark.parametrize("library", APPS)
def test_users_log_in_and_out_in_a_partition_by_default(cluster: Cluster, library: str) -> None:
    with sites_at(cluster.nodes, library, *APPS[library]) as sites:
        ann = logged_in(cluster, sites, "ann")
        assert ann.everywhere("/page") == ["ann"] * 3
        bob = Browser(sites)
        with partitioned(cluster, B):
            ann.visit(A, "/logout")
            bob.visit(B, "/login?user=bob")
            assert bob.visit(B, "/page") == "bob"
        cluster.until_equal()
        assert ann.everywhere("/page") == ["nobody"] * 3
        assert bob.everywhere("/page") == ["bob"] * 3


@pytest.fixture
def merging_sites(active_active: Cluster, library: str) -> Iterator[list[str]]:
    """Sites whose sessions are in an active-active database."""
    with sites_at(active_active.nodes, library, *APPS[library]) as sites:
        assert Browser(sites).everywhere("/user") == ["nobody"] * 3
        yield sites


@pytest.mark.parametrize("library", RENEWING)
def test_a_log_out_holds_against_renewals_in_an_active_active_database(
    active_active: Cluster, merging_sites: list[str]
) -> None:
    ann, bob = logged_in(active_active, merging_sites, "ann"), logged_in(active_active, merging_sites, "bob")
    with active_active.without(0):
        ann.visit(0, "/logout")
        before = active_active.nodes[1].status()["vector"]
        assert ann.everywhere("/user") == ["nobody", "ann", "ann"]
        assert active_active.nodes[1].status()["vector"] != before, "a page view renews the session"
        assert bob.everywhere("/user") == ["bob"] * 3
    active_active.until_equal()
    assert ann.everywhere("/user") == ["nobody"] * 3
    assert bob.everywhere("/user") == ["bob"] * 3


@pytest.mark.parametrize("library", ["connect-redis"])
def test_a_cart_keeps_the_items_of_both_sides(active_active: Cluster, merging_sites: list[str]) -> None:
    ann = logged_in(active_active, merging_sites, "ann")
    assert ann.everywhere("/user") == ["ann"] * 3
    ann.visit(1, "/cart?add=bread")
    assert ann.visit(1, "/cart?add=milk") == "bread milk"
    active_active.until_equal()
    with active_active.without(0):
        assert ann.visit(0, "/cart?add=tea&remove=milk") == "bread tea"
        ann.visit(0, "/logout")
        assert ann.visit(1, "/cart?add=jam") == "bread milk jam"
        assert ann.everywhere("/user") == ["nobody", "ann", "ann"]
    active_active.until_equal()
    assert ann.everywhere("/user") == ["nobody"] * 3
    assert logged_in(active_active, merging_sites, "ann").everywhere("/cart") == ["bread jam tea"] * 3
