"""Reads, writes and merges at real nodes."""

import asyncio
import json
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import pytest

from causeway_client import (
    AsyncClient,
    BadAnswer,
    BadRequest,
    Client,
    ContextNotReached,
    IdempotencyKeyReused,
    Problem,
    SiblingsLeftOut,
    TooLarge,
    TooManySiblings,
)
from nodes import WAIT_LIMIT_SECONDS, Cluster


def joined(values: Sequence[str]) -> str:
    return "+".join(sorted(values))


def write_siblings(client: Client, key: str, values: Iterable[str]) -> str | None:
    """Write values that don't know of each other; returns the context that they all had."""
    empty = client.session()
    empty.read(key)
    for value in values:
        client.session(empty.context).set({key: value})
    return empty.context


def test_session_reads_its_writes_at_any_node(shared: Cluster, key: str) -> None:
    with Client(shared.urls[0]) as one, Client(shared.urls[1]) as other:
        session = one.session()
        assert session.context is None
        written = session.set({key: "tea", f"{key}/2": "jam"})
        assert (written.durable_on, written.enough, written.replayed) == ((0,), True, False)
        elsewhere = other.session(session.context)
        found = elsewhere.read(key)
        assert (found.value, found.values, found.in_conflict, len(found)) == ("tea", ["tea"], False, 1)
        assert (found[0].dot, found[0].node, found[0].written_at.tzinfo is not None) == (written.dot, 0, True)
        elsewhere.set({key: None})
        back = one.session(elsewhere.context).read_many([key, f"{key}/2", key])
        assert {name: siblings.value for name, siblings in back.items()} == {key: None, f"{key}/2": "jam"}
        assert not back[key]


def test_siblings_are_merged_with_the_context_of_their_read(client: Client, key: str) -> None:
    write_siblings(client, key, ["b", "a"])
    session = client.session()
    assert session.read(key).in_conflict
    assert [siblings.key for siblings in session.conflicts(key)] == [key]
    assert session.resolve(key, joined) == "a+b"
    assert session.resolve(key, lambda values: f"not called: {values}") == "a+b"
    assert list(session.conflicts(key)) == []
    assert session.update(key, lambda values: f"{joined(values)}+c").value == "a+b+c"
    assert session.read(key).values == ["a+b+c"]
    assert session.update(key, lambda values: None if values else "").value is None
    assert session.update(key, "".join, default="nothing yet").value == "nothing yet"


def test_update_preserves_a_concurrent_write(client: Client, key: str) -> None:
    client.session().set({key: "a"})

    def merge(values: Sequence[str]) -> str:
        client.session().set({key: "from elsewhere"})
        return joined([*values, "b"])

    session = client.session()
    session.update(key, merge)
    assert sorted(session.read(key).values) == ["a+b", "from elsewhere"]


def test_merge_function_cannot_use_its_session(client: Client, key: str) -> None:
    session = client.session()
    with pytest.raises(RuntimeError, match="must not use its session"):
        session.update(key, lambda _: session.read(key).value)
    assert session.read(key).value is None


def test_threads_that_share_a_session_take_turns(client: Client, key: str) -> None:
    session = client.session()
    count = 20

    def add(_: int) -> None:
        session.update(key, lambda values: str(sum(map(int, values)) + 1))

    with ThreadPoolExecutor(count) as pool:
        list(pool.map(add, range(count)))
    assert session.read(key).values == [str(count)]


def test_client_for_threads_works_inside_an_event_loop(shared: Cluster, key: str) -> None:
    async def use() -> None:
        with Client(shared.urls) as client, client.watch(key) as watch:
            assert next(watch).kind == "start"
            written = client.session().set({key: "v"})
            assert next(watch).dot == written.dot

    asyncio.run(use())


def test_acks_list_nodes_with_the_write(parted: Cluster, key: str) -> None:
    with Client(parted.urls[0]) as client:
        session = client.session()
        written = session.set({key: "v"}, acks="all")
        assert (written.durable_on, written.enough) == ((0, 1, 2), True)
        with parted.without(0):
            written = session.update(key, joined, acks="majority", wait=0.1)
            assert (written.durable_on, written.enough, written.value) == ((0,), False, "v")
        with pytest.raises(BadRequest) as caught:
            session.set({key: "v"}, acks=4)
        assert caught.value.type == "/problems/too-many-acks"


def test_session_never_reads_stale_values(parted: Cluster, key: str) -> None:
    with Client(parted.urls[0]) as one, Client(parted.urls[1], wait=0.1, timeout=1) as other:
        session = one.session()
        with parted.without(1):
            session.set({key: "new"})
            elsewhere = other.session(session.context)
            with pytest.raises(ContextNotReached) as caught:
                elsewhere.read(key)
            assert caught.value.obtainable
            assert other.session().read(key).value is None
    with Client(parted.urls[1], wait=WAIT_LIMIT_SECONDS, timeout=2 * WAIT_LIMIT_SECONDS) as patient:
        assert patient.session(elsewhere.context).read(key).value == "new"


def test_replaces_option_selects_replaced_siblings(client: Client, key: str) -> None:
    session = client.session()
    session.read(key)
    client.session().set({key: "unseen"})
    session.set({key: "beside"})
    assert sorted(session.read(key).values) == ["beside", "unseen"]
    client.session().set({key: "unread"}, replaces="held")
    assert session.read(key).values == ["unread"]


def test_an_idempotency_key_is_one_write(client: Client, key: str) -> None:
    session = client.session()
    first = session.set({key: "v"}, idempotency_key=key)
    again = session.set({key: "v"}, idempotency_key=key)
    assert (again.dot, again.replayed) == (first.dot, True)
    with pytest.raises(IdempotencyKeyReused) as caught:
        session.set({key: "w"}, idempotency_key=key)
    assert (caught.value.status, caught.value.members["dot"]) == (422, first.dot)


def test_keys_are_listed_page_by_page(client: Client, key: str) -> None:
    wanted = [f"{key}/{number:04}" for number in range(1001)]
    session = client.session()
    session.set(dict.fromkeys(wanted, "v"))
    assert list(session.keys(f"{key}/")) == wanted


def test_refusals_have_their_types(client: Client, key: str) -> None:
    session = client.session()
    with pytest.raises(TooLarge) as large:
        session.set({"k" * 9000: "v"})
    assert (large.value.type, large.value.members["limit"]) == ("/problems/key-too-long", 8192)
    # It is refused before all of it is sent.
    with pytest.raises(TooLarge, match="/problems/request-too-large"):
        session.set({key: "x" * (16 << 20)})
    with pytest.raises(BadRequest, match="/problems/empty-key"):
        session.read("")
    with pytest.raises(BadRequest, match="/problems/no-entries"):
        session.set({})
    with pytest.raises(BadRequest, match="/problems/bad-context"):
        client.session("no token").read(key)
    with pytest.raises(ValueError, match="surrogates"):
        session.set({key: "\ud800"})
    # Any text is a value, and comes back as it was.
    text = '\x00\u2028\U0001f600\r\n"\\'
    session.set({key: text})
    assert session.read(key).value == text


def test_siblings_that_are_not_shown_are_not_merged_away(client: Client, key: str) -> None:
    write_siblings(client, key, (str(number) * (1 << 20) for number in range(9)))
    session = client.session()
    found = session.read(key)
    assert len(found) + found.left_out == 9
    assert found.left_out > 0
    with pytest.raises(SiblingsLeftOut):
        session.update(key, joined)
    with pytest.raises(SiblingsLeftOut):
        session.resolve(key, joined)
    # Keys that do not fit into one answer with others are asked for again.
    several = [f"{key}/{number}" for number in range(10)]
    for name in several:
        session.set({name: "x" * (1 << 20)})
    assert [siblings.value == "x" * (1 << 20) for siblings in session.read_many(several).values()] == [True] * 10


def test_update_succeeds_at_the_sibling_limit(client: Client, key: str) -> None:
    context = write_siblings(client, key, map(str, range(64)))
    with pytest.raises(TooManySiblings):
        client.session(context).set({key: "one more"})
    assert json.loads(client.session().update(key, json.dumps).value or "")[0] == "63"


def test_answer_from_a_non_node_is_an_error(shared: Cluster, key: str) -> None:
    with Client(f"{shared.urls[0]}/elsewhere") as client, pytest.raises(Problem, match="/problems/not-found"):
        client.session().read(key)
    with Client(shared.urls[0]) as client:
        addresses = client._settings.nodes.addresses
        addresses[shared.urls[0]] = replace(addresses[shared.urls[0]], prefix="/livez?")
        session = client.session()
        with pytest.raises(BadAnswer, match="no causal context"):
            list(session.keys())


def test_async_client_supports_session_calls(shared: Cluster, key: str) -> None:
    async def use() -> None:
        async with AsyncClient(shared.urls) as client:
            session = client.session()
            assert session.context is None
            written = await session.set({key: "a"}, acks="all")
            assert written.durable_on == (0, 1, 2)
            await client.session("").set({f"{key}/2": "b"})
            assert (await session.read(key)).value == "a"
            added = [session.update(key, lambda values: f"{joined(values)}+") for _ in range(5)]
            await asyncio.gather(*added)
            found = await client.session(session.context).read_many([key])
            assert found[key].values == ["a+++++"]
            assert await session.resolve(key, joined) == "a+++++"
            before = client.session()
            await before.read(key)
            contexts = [client.session(before.context) for _ in range(2)]
            await asyncio.gather(*(each.set({key: str(number)}) for number, each in enumerate(contexts)))
            assert [siblings.key async for siblings in client.session().conflicts(key)] == [key]
            assert await client.session().resolve(key, joined) == "0+1"
            assert [name async for name in client.session().keys(key)] == [key, f"{key}/2"]
            for size in (9, 17):
                with pytest.raises(TooLarge):
                    await session.set({key: "x" * (size << 20)})

    asyncio.run(use())
