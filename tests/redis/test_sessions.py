"""Web applications during a partition. Each gets its settings from docs/redis.md, in place of its line `SETTINGS`."""

import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import httpx
import pytest

from nodes import PATIENCE_SECONDS, Cluster, Node, free_ports, until
from support import KITS, documented, kit_python, running

# The heading in the page, the file in apps/, and its command.
APPS = {
    "connect-redis": ("shop.mjs", "node shop.mjs {port}"),
    "Django": ("django_app.py", "{python} -m django runserver --settings django_app --noreload 127.0.0.1:{port}"),
    "Flask-Session": ("flask_app.py", "{python} -m flask --app flask_app run --host 127.0.0.1 --port {port}"),
    "PHP": ("app.php", "php -c settings -S 127.0.0.1:{port} app.php"),
    "Rails": ("config.ru", "rackup --host 127.0.0.1 --port {port}"),
}


class Browser:
    """One user, whose cookie is valid at the sites of all nodes."""

    def __init__(self, sites: list[str]) -> None:
        self.sites = sites
        self.cookies = httpx.Cookies()

    def visit(self, site: int, path: str) -> str:
        answer = httpx.get(self.sites[site] + path, cookies=self.cookies, timeout=PATIENCE_SECONDS, trust_env=False)
        # The cookie outlives a log-out, as a stolen one does.
        if path.startswith("/login"):
            self.cookies = answer.cookies
        return answer.raise_for_status().text

    def everywhere(self, path: str) -> list[str]:
        return [self.visit(site, path) for site in range(len(self.sites))]


@contextmanager
def site_at(node: Node, library: str, directory: Path) -> Iterator[str]:
    (name, command), settings, (port,) = APPS[library], documented(library, node), free_ports(1)
    source = (Path(__file__).parent / "apps" / name).read_text()
    directory.mkdir()
    (directory / name).write_text(re.sub(r"(#|//) SETTINGS\n", settings, source))
    (directory / "settings").write_text(settings)
    (directory / "node_modules").symlink_to(KITS / "node/18/node_modules")
    words = [word.format(python=kit_python(), port=port) for word in command.split()]
    url = f"http://127.0.0.1:{port}"
    with running(words, cwd=directory, stdin=subprocess.DEVNULL) as process:

        def answer() -> str | None:
            assert process.poll() is None, "the application ended"
            try:
                return Browser([url]).visit(0, "/user")
            except httpx.ConnectError:
                return None

        assert until(answer) == "nobody"
        yield url


@pytest.fixture
def sites(cluster: Cluster, library: str, tmp_path: Path) -> Iterator[list[str]]:
    with ExitStack() as stack:
        yield [stack.enter_context(site_at(node, library, tmp_path / str(node.port))) for node in cluster.nodes]


def logged_in(cluster: Cluster, sites: list[str], user: str) -> Browser:
    browser = Browser(sites)
    browser.visit(0, f"/login?user={user}")
    cluster.until_equal()
    return browser


@pytest.mark.parametrize("library", APPS)
def test_a_log_out_holds_against_page_views(cluster: Cluster, sites: list[str]) -> None:
    ann, bob = logged_in(cluster, sites, "ann"), logged_in(cluster, sites, "bob")
    with cluster.without(0):
        ann.visit(0, "/logout")
        before = cluster.nodes[1].status()["vector"]
        assert ann.everywhere("/user") == ["nobody", "ann", "ann"]
        assert cluster.nodes[1].status()["vector"] != before, "a page view renews the session"
        assert bob.everywhere("/user") == ["bob"] * 3
    cluster.until_equal()
    assert ann.everywhere("/user") == ["nobody"] * 3
    assert bob.everywhere("/user") == ["bob"] * 3


@pytest.mark.parametrize("library", ["connect-redis"])
def test_a_cart_keeps_the_items_of_both_sides(cluster: Cluster, sites: list[str]) -> None:
    ann = logged_in(cluster, sites, "ann")
    assert ann.everywhere("/user") == ["ann"] * 3
    ann.visit(1, "/cart?add=bread")
    assert ann.visit(1, "/cart?add=milk") == "bread milk"
    cluster.until_equal()
    with cluster.without(0):
        assert ann.visit(0, "/cart?add=tea&remove=milk") == "bread tea"
        ann.visit(0, "/logout")
        assert ann.visit(1, "/cart?add=jam") == "bread jam milk"
        assert ann.everywhere("/user") == ["nobody", "ann", "ann"]
    cluster.until_equal()
    assert ann.everywhere("/user") == ["nobody"] * 3
    assert logged_in(cluster, sites, "ann").everywhere("/cart") == ["bread jam tea"] * 3
