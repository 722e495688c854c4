"""Web applications with log-ins during a partition."""

from collections.abc import Iterator

import httpx
import pytest

from nodes import Cluster, get
from support import DJANGO, FLASK, NODE, sites_at

# The heading in the page, the file in apps/, and its command.
APPS = {
    "connect-redis": ("shop.mjs", NODE),
    "Django": ("django_app.py", DJANGO),
    "Flask-Session": ("flask_app.py", FLASK),
    "PHP": ("app.php", "php -c settings -S 127.0.0.1:{port} app.php"),
    "Rails": ("config.ru", "rackup --host 127.0.0.1 --port {port}"),
}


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


@pytest.fixture
def sites(cluster: Cluster, library: str) -> Iterator[list[str]]:
    with sites_at(cluster.nodes, library, *APPS[library]) as sites:
        assert Browser(sites).everywhere("/user") == ["nobody"] * 3
        yield sites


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
        assert ann.visit(1, "/cart?add=jam") == "bread milk jam"
        assert ann.everywhere("/user") == ["nobody", "ann", "ann"]
    cluster.until_equal()
    assert ann.everywhere("/user") == ["nobody"] * 3
    assert logged_in(cluster, sites, "ann").everywhere("/cart") == ["bread jam tea"] * 3
