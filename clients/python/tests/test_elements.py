"""Collections, which Redis clients write."""

import asyncio
import socket
from math import inf

import pytest

from causeway_client import AsyncClient, Client, Element, NotACollection
from nodes import WAIT_LIMIT_SECONDS, Cluster


def redis(cluster: Cluster, command: str, key: str, *arguments: bytes, reply_type: bytes = b":") -> None:
    """Run a command at the first node, and check the type of its reply."""
    words = [command.encode(), key.encode(), *arguments]
    with socket.create_connection(("127.0.0.1", cluster.nodes[0].redis_port), WAIT_LIMIT_SECONDS) as connection:
        connection.sendall(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words))
        assert connection.recv(1) == reply_type


def test_fields_are_any_bytes(shared: Cluster, client: Client, key: str) -> None:
    session = client.session()
    assert list(session.elements(key)) == []
    redis(shared, "HSET", key, b"empty", b"", b"\xff", b"\xfe")
    assert list(session.elements(key)) == [Element(b"empty", b""), Element(b"\xff", b"\xfe")]
    assert [(item.map, item.set) for item in session.items(key)] == [(True, False)]
    session.set({key: "text"})
    with pytest.raises(NotACollection):
        list(session.elements(key))


def test_members_of_several_pages_are_listed(shared: Cluster, client: Client, key: str) -> None:
    members = [b"%04d" % member for member in range(1_050)]
    redis(shared, "SADD", key, *members)

    async def listed() -> list[Element]:
        async with AsyncClient(shared.urls[0], timeout=60, attempt_timeout=30) as other:
            return [element async for element in other.session().elements(key)]

    assert list(client.session().elements(key)) == asyncio.run(listed()) == [Element(member) for member in members]
    assert client.session().read_bytes(key)[0].set


def test_sorted_set_is_listed_by_score(shared: Cluster, client: Client, key: str) -> None:
    redis(shared, "ZADD", key, b"inf", b"a", b"0.1", b"\xff", b"0", b"c", b"-inf", b"d")
    session = client.session()
    scores = [(b"d", -inf), (b"c", 0.0), (b"\xff", 0.1), (b"a", inf)]
    assert list(session.elements(key)) == [Element(name, score=score) for name, score in scores]
    assert [(item.zset, item.map) for item in session.items(key)] == [(True, False)]


def test_stream_is_listed_with_its_fields(shared: Cluster, client: Client, key: str) -> None:
    redis(shared, "XADD", key, b"7", b"f", b"\xff", reply_type=b"$")
    session = client.session()
    assert list(session.elements(key)) == [Element(b"7-0", fields=((b"f", b"\xff"),))]
    assert session.read_bytes(key)[0].stream


def test_list_is_listed_in_order(shared: Cluster, client: Client, key: str) -> None:
    values = [b"y", b"", b"\xff"] * 350
    with client.watch(key=key) as watch:
        assert next(watch).kind == "start"
        redis(shared, "RPUSH", key, *values)
        (entry,) = next(watch).entries
    assert (entry.list, entry.set) == (True, False)
    assert list(client.session().elements(key)) == [Element(b"", value) for value in values]
    assert client.session().read_bytes(key)[0].list


def test_watch_does_not_take_a_large_set_for_a_delete(shared: Cluster, client: Client, key: str) -> None:
    with client.watch(key=key) as watch:
        assert next(watch).kind == "start"
        redis(shared, "SADD", key, b"a" * 5_000_000, b"b" * 5_000_000)
        (entry,) = next(watch).entries
    assert (entry.set, entry.too_large, entry.deleted, entry.data) == (True, True, False, b"")
