"""The recipes of docs/redis/libraries.md in an active-active database, through partitions."""

import pytest

from nodes import Cluster, Node, until
from support import ask, duplicate_deliveries, flush

# Returns 1 if a request may pass. The arguments are the limit, the seconds of the window, and the request's id.
SLIDING_WINDOW = """
local limit, seconds, request = tonumber(ARGV[1]), tonumber(ARGV[2]), ARGV[3]
local time = redis.call("TIME")
local now = time[1] + time[2] / 1e6
redis.call("ZREMRANGEBYSCORE", KEYS[1], "-inf", now - seconds)
if redis.call("ZCARD", KEYS[1]) >= limit then return 0 end
redis.call("ZADD", KEYS[1], now, request)
redis.call("EXPIRE", KEYS[1], seconds)
return 1
"""


@pytest.fixture
def cluster(active_active: Cluster) -> Cluster:
    flush(active_active)
    return active_active


def replies(node: Node, *commands: str) -> list[str]:
    return ask(node, stdin="\n".join(commands).encode()).split()


def expect_everywhere(cluster: Cluster, command: str, reply: str) -> None:
    cluster.until_equal()
    assert [replies(node, command) for node in cluster.nodes] == [reply.split()] * 3


def test_leaderboard_sums_the_points_of_both_sides(cluster: Cluster) -> None:
    near, far, _ = cluster.nodes
    top = "ZRANGE points 0 9 REV WITHSCORES"
    replies(near, "ZINCRBY points 30 ann", "ZINCRBY points 45 bob")
    cluster.until_equal()
    with cluster.without(0):
        assert replies(near, "ZINCRBY points 10 ann", top) == ["40", "bob", "45", "ann", "40"]
        assert replies(far, "ZINCRBY points 7 ann", top) == ["37", "bob", "45", "ann", "37"]
    expect_everywhere(cluster, top, "ann 47 bob 45")


def test_newest_written_score_wins_even_if_lower(cluster: Cluster) -> None:
    with cluster.without(0):
        replies(cluster.nodes[0], "ZADD best GT 90 ann")
        replies(cluster.nodes[1], "ZADD best GT 50 ann")
    expect_everywhere(cluster, "ZSCORE best ann", "50")


def passes(node: Node, request: str, seconds: int = 600) -> bool:
    return {"0": False, "1": True}[ask(node, "EVAL", SLIDING_WINDOW, "1", "hits", "3", str(seconds), request)]


def test_limit_counts_the_requests_of_both_sides(cluster: Cluster) -> None:
    assert passes(cluster.nodes[0], "before")
    cluster.until_equal()
    with cluster.without(0):
        for node in cluster.nodes[:2]:
            assert [passes(node, f"{node.port}-{number}") for number in range(3)] == [True, True, False]
    expect_everywhere(cluster, "ZCARD hits", "5")
    assert not any(passes(node, "after") for node in cluster.nodes)


def test_window_slides(cluster: Cluster) -> None:
    node = cluster.nodes[0]
    assert [passes(node, str(number)) for number in range(4)] == [True, True, True, False]
    until(lambda: passes(node, "later", seconds=1) or None)


def test_feed_keeps_the_newest_entries_of_both_sides(cluster: Cluster) -> None:
    near, far, _ = cluster.nodes
    replies(near, "LPUSH feed 1 2 3")
    cluster.until_equal()
    with cluster.without(0):
        for entry, node in enumerate([near, far, near, far, near], 4):
            replies(node, f"LPUSH feed {entry}", "LTRIM feed 0 2")
    expect_everywhere(cluster, "LRANGE feed 0 -1", "8 7 6 5 4")
    replies(far, "LPUSH feed 9", "LTRIM feed 0 2")
    expect_everywhere(cluster, "LRANGE feed 0 -1", "9 8 7")


def work(node: Node, worker: str) -> str:
    """Waits for a job, finishes it, and returns it."""
    job = ask(node, "BLMOVE", "jobs", worker, "RIGHT", "LEFT", "0")
    assert ask(node, "LREM", worker, "1", job) == "1"
    return job


def test_workers_at_one_node_get_each_job_once(cluster: Cluster) -> None:
    near, far, third = cluster.nodes
    before = duplicate_deliveries(cluster)
    with cluster.without(0):
        for job, node in enumerate([far, near, third]):
            ask(node, "LPUSH", "jobs", str(job))
        assert (work(near, "a"), ask(near, "LLEN", "jobs")) == ("1", "0")
    assert sorted([work(near, "a"), work(near, "b")]) == ["0", "2"]
    expect_everywhere(cluster, "EXISTS jobs a b", "0")
    assert duplicate_deliveries(cluster) == before


def test_workers_at_two_nodes_can_get_the_same_job(cluster: Cluster) -> None:
    near, far, _ = cluster.nodes
    before = duplicate_deliveries(cluster)
    ask(near, "LPUSH", "jobs", "mail")
    cluster.until_equal()
    with cluster.without(0):
        assert [work(near, "a"), work(far, "b")] == ["mail", "mail"]
    expect_everywhere(cluster, "EXISTS jobs a b", "0")
    until(lambda: duplicate_deliveries(cluster) == [before[0] + 1, before[1] + 1, before[2]] or None)
