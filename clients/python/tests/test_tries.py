"""What is tried again, where and when: the core alone, with a clock of its own."""

import json
import tomllib
from pathlib import Path

import pytest

from causeway_client import ContextNotReached, NotAllowed, OutcomeUnknown, Problem, TooLarge, Unavailable, Unreachable
from causeway_client._calls import Settings
from causeway_client._nodes import Nodes
from causeway_client._sessions import SessionCore, WriteOptions
from causeway_client._steps import Answer, Failure, Program
from world import DONE, LOST, NODES, REFUSED, A, B, C, World, found, lacks, no


def write(session: SessionCore, options: WriteOptions | None = None) -> Program[object]:
    """Write a key."""
    return session.set({"k": "v"}, options or WriteOptions())


def test_unreachable_node_is_skipped_and_avoided(world: World) -> None:
    session = world.session()
    world.run(write(session), [REFUSED, REFUSED, DONE])
    assert world.asked == [(A, 0), (B, 0), (C, 0)]
    # A session stays where it was answered, and another one does not begin with who is away.
    world.run(write(session), [DONE])
    world.run(write(world.session()), [DONE])
    assert world.who()[3:] == [C, C]
    world.now += 60
    world.run(write(world.session()), [DONE])
    world.run(write(session), [DONE])
    assert world.who()[5:] == [A, C]


def test_try_that_the_deadline_ends_does_not_hide_the_cause() -> None:
    world = World([A])

    def answer(_: object) -> Failure:
        if len(world.asked) == 1:
            return Failure(sent=False, reason="wrong certificate")
        world.now += world.settings.timeout
        return Failure(sent=False, reason="timed out", silent=True)

    with pytest.raises(Unreachable, match="wrong certificate"):
        world.run(write(world.session()), answer)


def test_retries_reuse_idempotency_key_and_context(world: World) -> None:
    session = world.session("before")
    world.run(write(session), [REFUSED, DONE])
    world.run(write(session), [DONE])
    keys = world.headers("idempotency-key")
    assert keys[0] == keys[1] != keys[2]
    assert world.headers("causal-context") == ["before", "before", "after"]


@pytest.mark.parametrize(
    "unknown", [LOST, no("outcome-unknown", 500), no("internal", 500), no("stopping"), Answer(502, {}, b"")]
)
def test_uncertain_write_is_retried_on_one_node_only(world: World, unknown: Answer | Failure) -> None:
    world.run(write(world.session()), [unknown, REFUSED, no("overloaded"), LOST, DONE])
    assert world.who() == [A] * 5
    assert len(set(world.headers("idempotency-key"))) == 1


def test_unresolved_write_reports_unknown_outcome(world: World) -> None:
    with pytest.raises(OutcomeUnknown, match="refused") as caught:
        world.run(write(world.session(), WriteOptions(timeout=5)), lambda _: REFUSED if len(world.asked) > 1 else LOST)
    assert (caught.value.node, caught.value.values) == (A, {"k": "v"})
    assert caught.value.idempotency_key == world.requests[0].headers["idempotency-key"]
    assert set(world.who()) == {A}
    assert 1003 < world.now <= 1005
    # By hand it can be sent elsewhere.
    options = WriteOptions(idempotency_key=caught.value.idempotency_key)
    world.run(world.session().set(caught.value.values, options), [DONE])
    assert world.who()[-1] == B


def test_later_refusal_leaves_outcome_unknown(world: World) -> None:
    with pytest.raises(OutcomeUnknown) as caught:
        world.run(write(world.session()), [LOST, no("token", 401)])
    assert isinstance(caught.value.__cause__, NotAllowed)


def test_failed_read_is_retried_on_another_node(world: World) -> None:
    for unknown in (LOST, no("internal", 500), no("storage-unreadable", 500), Answer(503, {}, b"")):
        assert world.run(world.session().read(["k"], None), [unknown, found()])["k"].value is None
        world.now += 100
    assert world.who() == [A, B] * 4


def test_draining_node_still_gets_reads(world: World) -> None:
    world.run(write(world.session()), [no("draining", retry_after="1"), DONE])
    world.run(world.session().read(["k"], None), [found()])
    world.run(write(world.session()), [DONE])
    assert world.who() == [A, B, A, B]


def test_retry_after_is_heeded_and_pauses_grow() -> None:
    world = World(nodes=[A])
    world.run(write(world.session()), [no("overloaded", retry_after="2"), REFUSED, REFUSED, REFUSED, DONE])
    assert world.asked == [(A, 0), (A, 2), (A, 2.1), (A, 2.3), (A, 2.7)]


def test_all_nodes_are_tried_before_backoff(world: World) -> None:
    busy = no("overloaded", retry_after="1")
    world.run(write(world.session()), [busy, busy, busy, DONE])
    assert world.asked == [(A, 0), (B, 0), (C, 0), (A, 1)]


def test_retries_stop_at_the_deadline(world: World) -> None:
    with pytest.raises(Unreachable) as unreachable:
        world.run(write(world.session()), lambda _: REFUSED)
    assert unreachable.value.reasons == dict.fromkeys(NODES, "refused")
    assert 1007 < world.now <= 1010
    world = World(nodes=[A])
    with pytest.raises(Unavailable) as unavailable:
        world.run(write(world.session()), [no("insufficient-storage", 507, retry_after="10", free=1)])
    assert (unavailable.value.members["free"], world.now) == (1, 1000)


def test_a_refusal_is_final(world: World) -> None:
    with pytest.raises(TooLarge) as caught:
        world.run(write(world.session()), [no("value-too-long", 413, limit=5, detail="it is", key="k")])
    error = caught.value
    assert (error.type, error.status, error.members["limit"], error.node) == ("/problems/value-too-long", 413, 5, A)
    with pytest.raises(Problem, match="HTTP status 431") as bare:
        world.run(write(world.session()), [Answer(431, {}, b"")])
    assert bare.value.type == "about:blank"


def test_unreached_context_fails_over_unless_lost(world: World) -> None:
    session = world.session("before")
    world.run(write(session), [lacks(), DONE])
    assert (world.who(), session.home) == ([A, B], B)
    # That is not the node's fault.
    world.run(write(world.session()), [DONE])
    assert world.who()[-1] == A
    with pytest.raises(ContextNotReached) as caught:
        world.run(write(session), [lacks(obtainable=False)])
    assert not caught.value.obtainable
    assert caught.value.lacking[0]["origin"] == "0.1"


def test_server_wait_fits_within_the_timeout(world: World) -> None:
    world.run(write(world.session(), WriteOptions(acks="all", wait=60)), [DONE])
    world.run(write(world.session(), WriteOptions(acks=2, wait=5, timeout=2)), [DONE])
    world.run(write(world.session()), [DONE])
    world.run(write(world.session("before"), WriteOptions(wait=0.5)), [DONE])
    world.run(write(world.session("before"), WriteOptions(wait=4)), [DONE])
    assert world.headers("prefer") == ["wait=9.000", "wait=1.500", None, "wait=0.500", "wait=4.000"]
    assert [request.answer_within for request in world.requests] == [10, 2, 3, 3, 5]
    assert [request.url for request in world.requests[:3]] == [f"{A}/set?acks=all", f"{A}/set?acks=2", f"{A}/set"]


def test_an_update_merges_again_when_siblings_came_in_between(world: World) -> None:
    program = world.session().update("k", "+".join, None, WriteOptions())
    two, three = found("a", "b", context="seen-2"), found("a", "b", "c", context="seen-3")
    written = world.run(program, [two, no("too-many-siblings", 409), three, DONE])
    assert written.value == "a+b+c"
    reads, writes = world.requests[0::2], world.requests[1::2]
    assert [request.headers["causal-context"] for request in writes] == ["seen-2", "seen-3"]
    assert len({request.headers["idempotency-key"] for request in writes}) == 2
    assert [json.loads(request.body) for request in reads] == [{"keys": ["k"]}] * 2


def test_user_agent_has_name_and_version(world: World) -> None:
    project = tomllib.loads((Path(__file__).parents[1] / "pyproject.toml").read_text())["project"]
    world.run(write(world.session()), [DONE])
    assert world.requests[0].headers["user-agent"] == f"{project['name']}/{project['version']}"


def test_invalid_settings_are_refused() -> None:
    for urls in ([], ["localhost:8000"], ["ftp://a"], ["http://"], ["http://a?b"]):
        with pytest.raises(ValueError, match="node"):
            Nodes(urls)
    assert Nodes(["http://a/", "http://a", "https://b/x/"]).urls == ("http://a", "https://b/x")
    for timeout in (0, -1, 301):
        with pytest.raises(ValueError, match="timeout"):
            Settings(Nodes(A), timeout=timeout)
