"""Nodes that go away, answers that are lost: nothing is made twice, and what can go on goes on."""

import asyncio
import ssl
import threading
from pathlib import Path

import pytest

from causeway_client import AsyncClient, Client, ContextNotReached, OutcomeUnknown, Unavailable, Unreachable
from nodes import WAIT_LIMIT_SECONDS, Cluster, Relay, free_ports, until


def test_a_session_goes_on_when_its_node_is_killed(own: Cluster) -> None:
    with Client(own.urls) as client:
        session = client.session()
        session.set({"k": "1"}, acks="all")
        own.nodes[0].kill()
        assert session.read("k").value == "1"
        assert session.set({"k": "2"}).durable_on == (1,)
        # Others begin where somebody is.
        assert client.session(session.context).read("k").value == "2"
        own.nodes[1].kill()
        own.nodes[2].kill()
        with pytest.raises(Unreachable) as caught:
            session.read("k", timeout=0.5)
        assert set(caught.value.reasons) == set(own.urls)
        own.nodes[1].start()
        assert session.read("k").values == ["2"]

    async def use() -> None:
        async with AsyncClient(own.urls) as client:
            session = client.session()
            assert (await session.read("k")).value == "2"
            own.nodes[0].start()
            await session.set({"k": "3"}, acks=2)
            own.nodes[1].kill()
            assert (await session.read("k")).value == "3"
            own.nodes[0].kill()
            with pytest.raises(Unreachable):
                await session.read("k", timeout=0.3)

    asyncio.run(use())


def test_context_of_a_dead_node_can_be_deferred(own: Cluster) -> None:
    with Client(own.urls, wait=0.1) as client:
        session = client.session()
        assert session.set({"k": "old"}, acks="all", wait=WAIT_LIMIT_SECONDS).enough
        with own.without(0):
            session.set({"k": "new"})
            own.nodes[0].kill()
            later = client.session(session.context)
            with pytest.raises(ContextNotReached) as caught:
                later.read("k")
            assert caught.value.obtainable
            assert later.context == session.context
            later.defer_context()
            assert later.read("k").value == "old"
            later.set({"meanwhile": "v"})
            # Both are seen by whoever goes on with the context.
            last = client.session(later.context)
            assert last.read("meanwhile").value == "v"
        own.nodes[0].start()
        until(lambda: last.read("k").value == "new" or None)
        assert last.read("meanwhile").value == "v"

    async def use() -> None:
        async with AsyncClient(own.urls) as client:
            session = client.session(last.context)
            await session.defer_context()
            assert (await session.read("k")).value == "new"

    asyncio.run(use())


def test_a_write_whose_answer_was_lost_is_made_once(shared: Cluster, relay: Relay, key: str) -> None:
    with Client([relay.url, shared.urls[1]]) as client:
        session = client.session()
        session.read(key)
        relay.lose_answers = True
        threading.Thread(target=_heal_after, args=(relay, 2)).start()
        written = session.set({key: "v"})
        assert written.replayed
        assert written.durable_on == (0,)
        found = session.read(key)
        assert [sibling.dot for sibling in found] == [written.dot]


def _heal_after(relay: Relay, writes: int) -> None:
    until(lambda: relay.requests.count(b"PATCH /set") >= writes or None)
    relay.lose_answers = False


def test_unknown_outcome_is_raised_and_write_can_be_resent(shared: Cluster, relay: Relay, key: str) -> None:
    with Client([relay.url, shared.urls[1]], timeout=3) as client:
        session = client.session()
        session.read(key)
        relay.lose_answers = True
        with pytest.raises(OutcomeUnknown) as caught:
            session.set({key: "v"})
        error = caught.value
        assert (error.node, error.values) == (relay.url, {key: "v"})
        written = session.set(error.values, idempotency_key=error.idempotency_key)
        # node1 may have got it already, from node0.
        assert set(session.read(key).values) == {"v"}
        assert written.durable_on == (1,)


def test_an_add_whose_answer_was_lost_counts_once(own: Cluster) -> None:
    relay = Relay(own.nodes[0].port)
    with Client([relay.url, own.urls[1]]) as client, Client(own.urls[1]) as other:
        client.session().add({"n": 1}, acks="all")
        # node1 can't learn the idempotency key, and would count a repeat.
        with own.without(0):
            relay.lose_answers = True
            with pytest.raises(OutcomeUnknown) as caught:
                client.session().add({"n": 10}, timeout=1)
            with pytest.raises(OutcomeUnknown):
                client.session().add({"n": 10}, retry_of=caught.value, timeout=0.3)
            with pytest.raises(ValueError, match="only at"):
                other.session().add({"n": 10}, retry_of=caught.value)
            assert other.session().read("n").value == "1"
            own.nodes[0].kill()
            own.nodes[0].start()
            relay.lose_answers = False
            assert client.session().add({"n": 10}, retry_of=caught.value).sums == {"n": 11}
        own.until_equal()
        assert other.session().read("n").value == "11"
    relay.close()


def test_silent_node_causes_failover(shared: Cluster, relay: Relay, key: str) -> None:
    with Client([relay.url, shared.urls[1]], attempt_timeout=0.2, wait=0.1) as client:
        session = client.session()
        assert session.set({key: "v"}, acks="all", wait=WAIT_LIMIT_SECONDS).enough
        relay.cut()
        assert session.read(key).value == "v"


def test_draining_node_is_avoided_only_for_writes(own: Cluster) -> None:
    with Client(own.urls) as client:
        own.nodes[0].drain(draining=True)
        assert client.session().set({"k": "v"}).durable_on == (1,)
        with Client(own.urls[0], timeout=3) as alone:
            session = alone.session()
            session.read("k")
            with pytest.raises(Unavailable) as caught:
                session.set({"k": "v"})
            assert caught.value.type == "/problems/draining"


def test_tokens_are_sent_and_certificates_are_checked(shared: Cluster, key: str, tmp_path: Path) -> None:
    trustme = pytest.importorskip("trustme")
    authority = trustme.CA()
    path = tmp_path / "ca.pem"
    authority.cert_pem.write_to_path(str(path))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("127.0.0.1").configure_cert(context)
    relay = Relay(shared.nodes[0].port, tls=context)
    url = f"https://127.0.0.1:{relay.port}"
    with Client(url, verify=str(path), token="secret") as client:  # noqa: S106
        client.session().set({key: "v"})
        assert b"\r\nauthorization: bearer secret\r\n" in bytes(relay.requests).lower()
        event = next(client.watch())
        assert event.kind == "start"

    async def use() -> None:
        async with AsyncClient(url, verify=str(path), token="another") as client:  # noqa: S106
            assert (await client.session().read(key)).value == "v"

    asyncio.run(use())
    assert b"\r\nauthorization: bearer another\r\n" in bytes(relay.requests).lower()
    with Client(url, timeout=3) as client, pytest.raises(Unreachable, match="certificate"):
        client.session().read(key)
    relay.close()


def test_refused_connection_is_reported_as_unreachable(key: str) -> None:
    (port,) = free_ports(1)
    with Client(f"http://127.0.0.1:{port}", timeout=2) as client, pytest.raises(Unreachable, match="refused"):
        client.session().set({key: "v"})
