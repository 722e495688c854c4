"""Bytes, expiries, counters and prefixes."""

import asyncio
import json
from pathlib import Path

import pytest

from causeway_client import AsyncClient, BadRequest, Client, Deleted, NotACounter, NotSupportedYet, SiblingsLeftOut
from causeway_client._sessions import WriteOptions
from causeway_client._steps import Answer
from nodes import Cluster, until
from world import DONE, A, World, no

BINARY = bytes(range(256))


@pytest.mark.parametrize(
    ("data", "text"), [(BINARY, None), (b"", ""), ("ü".encode(), "ü")], ids=["all", "none", "text"]
)
def test_bytes_come_back_unchanged(client: Client, key: str, data: bytes, text: str | None) -> None:
    session = client.session()
    assert session.set({key: data, f"{key}/gone": None}).values[key] == data
    assert session.read_bytes(key).values == [data]
    assert session.read(key).value == text
    assert [(item.value, item.data) for item in session.items(key)] == [(text, data)]


def test_a_merge_does_not_drop_bytes(client: Client, key: str) -> None:
    session = client.session()
    session.read(key)
    client.session().set({key: BINARY})
    session.set({key: "text"})
    with pytest.raises(SiblingsLeftOut, match="not text"):
        session.resolve(key, max)
    assert [(found.values, found.left_out) for found in session.conflicts(key)] == [(["text"], 1)]
    assert session.read_bytes(key).values == [b"text", BINARY]


def test_a_touch_changes_only_the_expiry(client: Client, key: str) -> None:
    session = client.session()
    written = session.set({key: "v"}, ttl=3600)
    (sibling,) = session.read(key)
    assert sibling.expires_at is not None
    assert sibling.expires_at == written.expires_at
    assert (sibling.expires_at - sibling.written_at).total_seconds() == pytest.approx(3600, abs=60)
    assert session.touch([key, key, f"{key}/none"], ttl=None).missing == (f"{key}/none",)
    assert [(found.dot, found.expires_at) for found in session.read(key)] == [(written.dot, None)]
    session.touch(session.keys(key), ttl=0.05)
    until(lambda: not session.read(key) or None)
    assert session.touch(key, ttl=60).missing == (key,)
    with pytest.raises(BadRequest, match="ttl"):
        session.set({key: "v"}, ttl=0)


def test_merges_take_a_ttl(client: Client, key: str) -> None:
    session = client.session()
    assert session.update(key, max, default="a", ttl=3600).expires_at is not None
    client.session().set({key: "b"})
    session.set({key: "c"})
    assert session.resolve(key, max, ttl=3600) == "c"
    assert session.read(key)[0].expires_at is not None


def test_a_counter_keeps_its_expiry_and_exceeds_64_bits(client: Client, key: str) -> None:
    session, most = client.session(), 2**63 - 1
    expires_at = session.add({key: most}, ttl=3600).expires_at
    assert expires_at is not None
    assert session.add({key: most}).sums == {key: 2 * most}
    (sibling,), (item,) = session.read(key), session.items(key)
    for found in (sibling, item):
        assert (found.value, found.counter, found.expires_at) == (str(2 * most), True, expires_at)
    session.set({key: "7"})
    with pytest.raises(NotACounter) as caught:
        session.add({key: 1}, values={f"{key}/beside": "v"})
    assert caught.value.members["key"] == key
    assert list(session.keys(key)) == [key]


def test_a_prefix_is_listed_and_deleted_in_several_requests(tmp_path: Path) -> None:
    values = {f"p/{number:05}": str(number) for number in range(10_000)}
    cluster = Cluster(tmp_path, CAUSEWAY_MAX_ENTRIES="10000")
    with cluster, Client(cluster.urls[0], timeout=60, attempt_timeout=30) as client:
        client.session().set(values)
        client.session().set({"p/last": "v", "q": "stays"})
        assert {item.key: item.value for item in client.session().items("p/")} == values | {"p/last": "v"}
        assert client.session().delete_prefix("p/") == Deleted(10_001, enough=True)
        with pytest.raises(BadRequest, match="prefix"):
            client.session().delete_prefix("")
        assert list(client.session().keys()) == ["q"]


def test_prefix_delete_spares_unseen_values(parted: Cluster, key: str) -> None:
    with Client(parted.urls[0]) as client, parted.without(0):
        session = client.session()
        session.set({f"{key}/seen": "v"})
        client.session().set({f"{key}/unseen": "v"})
        assert session.delete_prefix(key, acks="all", wait=0) == Deleted(1, enough=False)
        assert session.delete_prefix(key).count == 0
        assert session.delete_prefix(key, replaces="held").count == 1


def test_key_watch_distinguishes_bytes_from_deletes(client: Client, key: str) -> None:
    session = client.session()
    with client.watch(key=key) as watch:
        assert next(watch).kind == "start"
        expires_at = session.set({key: BINARY, f"{key}/longer": b"v"}, ttl=3600).expires_at
        session.touch(key, ttl=None)
        session.set({key: None})
        session.add({key: 5})
        entries = [entry for _ in range(3) for entry in next(watch).entries]
    assert [(entry.value, entry.data, entry.deleted, entry.counter, entry.expires_at) for entry in entries] == [
        (None, BINARY, False, False, expires_at),
        (None, None, True, False, None),
        ("5", b"5", False, True, None),
    ]
    with pytest.raises(ValueError, match="not both"):
        client.watch("prefix", key=key)


def test_asyncio_has_the_same_calls(shared: Cluster, key: str) -> None:
    async def use() -> None:
        async with AsyncClient(shared.urls[1]) as client, client.watch(key=key) as watch:
            await anext(watch)
            session = client.session()
            assert (await session.add({f"{key}/n": 2})).sums == {f"{key}/n": 2}
            assert (await session.set({key: BINARY}, ttl=3600)).expires_at is not None
            assert [entry.data for entry in (await anext(watch)).entries] == [BINARY]
            await session.touch(key, ttl=None)
            assert [(found.value, found.expires_at) for found in await session.read_bytes(key)] == [(BINARY, None)]
            assert [item.data async for item in session.items(key)] == [BINARY, b"2"]
            assert (await session.delete_prefix(key)).count == 2

    asyncio.run(use())


def test_plain_calls_send_no_unused_fields(world: World) -> None:
    found = Answer(200, {"causal-context": "after"}, b'{"keys":[{"key":"k","siblings":[]}]}')
    world.run(world.session().update("k", max, "v", WriteOptions()), [found, DONE])
    assert [(request.url, json.loads(request.body)) for request in world.requests] == [
        (f"{A}/read?resolve=all", {"keys": ["k"]}),
        (f"{A}/set", {"values": {"k": "v"}}),
    ]
    with pytest.raises(NotSupportedYet) as caught:
        world.run(world.session().set({"k": "v"}, WriteOptions(ttl=1)), [no("not-supported-yet", 409, node=2)])
    assert (caught.value.node, caught.value.members["node"]) == (A, 2)
