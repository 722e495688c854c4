"""Rate limiters and counters at three nodes at once."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from nodes import Cluster, get
from support import DJANGO, FLASK, NODE, flush, partitioned, sites_at

# The heading in the page, the file in apps/, and its command.
LIMITERS = {
    "Flask-Limiter": ("limited_flask.py", FLASK),
    "Flask-Limiter's moving window": ("limited_flask.py", FLASK),
    "rate-limit-redis": ("limited.mjs", NODE),
}
APPS = LIMITERS | {"django-redis": ("django_app.py", DJANGO)}
# As in the page.
LIMIT = 100


@pytest.fixture
def sites(each_cluster: Cluster, library: str) -> Iterator[list[str]]:
    # The strategies of Flask-Limiter use the same keys, with different types.
    flush(each_cluster)
    with sites_at(each_cluster.nodes, library, *APPS[library]) as sites:
        yield sites


def hit(site: str, user: str) -> int:
    """Sends a request that must pass, and returns how many of the user's requests the site has counted."""
    answer = get(f"{site}/count?user={user}").raise_for_status()
    remaining = answer.headers.get("X-RateLimit-Remaining")
    return int(answer.text) if remaining is None else LIMIT - int(remaining)


def hit_all(sites: list[str], user: str, times: int) -> None:
    with ThreadPoolExecutor(2 * len(sites)) as pool:
        list(pool.map(lambda site: hit(site, user), sites * times))


def expect_counted(cluster: Cluster, sites: list[str], user: str, hits: int) -> None:
    for count, site in enumerate(sites, hits + 1):
        cluster.until_equal()
        assert hit(site, user) == count


@pytest.mark.parametrize("library", APPS)
def test_every_hit_counts(each_cluster: Cluster, sites: list[str]) -> None:
    # The first hits of a window race only once, so there are several windows.
    for user in range(10):
        hit_all(sites, f"user{user}", 4)
        expect_counted(each_cluster, sites, f"user{user}", 12)


@pytest.mark.parametrize("library", APPS)
def test_every_hit_counts_after_a_partition(each_cluster: Cluster, sites: list[str]) -> None:
    hit(sites[0], "known")
    each_cluster.until_equal()
    with partitioned(each_cluster, 0, 1):
        for user, times in ("known", 5), ("new", 5), ("brief", 1):
            hit_all(sites, user, times)
        assert hit(sites[2], "new") == 6
    for user, hits in ("known", 16), ("new", 16), ("brief", 3):
        expect_counted(each_cluster, sites, user, hits)


@pytest.mark.parametrize("library", LIMITERS)
def test_hits_of_both_sides_reach_the_limit(each_cluster: Cluster, sites: list[str]) -> None:
    with partitioned(each_cluster, 0):
        hit_all(sites[:2], "eager", LIMIT // 2)
    each_cluster.until_equal()
    assert [get(f"{site}/count?user=eager").status_code for site in sites] == [429] * 3
