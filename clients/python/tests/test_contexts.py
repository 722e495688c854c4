"""What becomes of a session's context: the core alone, with a clock of its own."""

import pytest

from causeway_client import BadContext, BadRequest, ContextNotReached
from causeway_client._calls import Settings
from causeway_client._nodes import Nodes
from causeway_client._sessions import SessionCore, WriteOptions
from causeway_client._steps import Answer, Failure, Request
from world import DONE, LOST, REFUSED, SILENT, A, B, C, World, found, lacks, no


@pytest.mark.parametrize("away", [REFUSED, SILENT])
def test_call_fails_after_all_reachable_nodes_waited(world: World, away: Failure) -> None:
    # What is known to be away for long is asked all the same: it may be the one that has it.
    for _ in range(10):
        world.settings.nodes.failed(A, world.now)

    def answer(request: Request) -> Answer | Failure:
        if request.url.startswith(A):
            return away
        world.now += 2
        return lacks()

    # In the second round it is asked first.
    for order in ([B, C, A], [A, B, C]):
        world.asked.clear()
        with pytest.raises(ContextNotReached):
            world.run(world.session("before").read(["k"], None), answer)
        assert world.who() == order
        world.now += 60


def test_write_fails_after_all_reachable_nodes_waited(world: World) -> None:
    with pytest.raises(ContextNotReached):
        world.run(world.session("before").set({"k": "v"}, WriteOptions()), [REFUSED, lacks(), lacks()])
    assert world.who() == [A, B, C]


def test_busy_node_is_retried_when_others_lack_the_context(world: World) -> None:
    busy = no("overloaded", retry_after="1")
    world.run(world.session("before").set({"k": "v"}, WriteOptions()), [lacks(), busy, lacks(), DONE])
    assert world.asked == [(A, 0), (B, 0), (C, 0), (B, 1)]
    # Nor is one away that was reached, and whose answer was lost.
    world.asked.clear()
    world.run(world.session("before").read(["k"], None), [lacks(), lacks(), LOST, found("v")])
    assert world.who() == [A, B, C, C]


def test_uncertain_write_stays_on_node_without_the_context(world: World) -> None:
    world.run(world.session("before").set({"k": "v"}, WriteOptions()), [LOST, lacks(), DONE])
    assert world.who() == [A] * 3


def test_zero_wait_is_sent_to_nodes(world: World) -> None:
    at_once = Settings(Nodes([A]), wait=0, clock=lambda: world.now)
    world.run(SessionCore(at_once, "before").read(["k"], None), [found("v")])
    world.run(world.session("before").update("k", max, None, WriteOptions(wait=0)), [found("v"), DONE])
    assert world.headers("prefer") == ["wait=0.000"] * 3


def test_deferred_context_is_restored_once_reached(world: World) -> None:
    session = world.session("first")
    session.defer_context()
    # The node that answers is asked whether it has what was put off, too.
    assert world.run(session.read(["k"], None), [found("old", context="second"), lacks()])["k"].value == "old"
    assert (world.headers("causal-context"), set(world.who())) == ([None, "first"], {A})
    assert world.requests[1].headers["prefer"] == "wait=0.000"
    world.run(session.set({"k": "v"}, WriteOptions()), [DONE])
    assert world.headers("causal-context")[2:] == ["second"]
    # Its text has both, for whoever goes on with it.
    assert session.context is not None
    later = world.session(session.context)
    shown = world.run(later.read(["k"], None), [REFUSED, found("old", context="third"), found("new", context="both")])
    assert shown["k"].value == "new"
    assert (world.headers("causal-context")[3:], world.who()[3:]) == (["after", "after", "first"], [A, B, B])
    assert later.context == "both"


def test_deferred_contexts_accumulate_and_lost_ones_are_dropped(world: World) -> None:
    session = world.session("first")
    session.defer_context()
    session.defer_context()
    world.run(session.set({"k": "v"}, WriteOptions()), [DONE])
    session.defer_context()
    world.run(session.read(["k"], None), [found("v", context="third"), lacks(), lacks(obtainable=False)])
    assert world.headers("causal-context") == [None, None, "after", "first"]
    world.run(session.read(["k"], None), [found("v", context="fourth"), REFUSED])
    world.run(session.read(["k"], None), [found("v", context="fifth"), found("v", context="all")])
    assert world.headers("causal-context")[4:] == ["third", "after", "fourth", "after"]
    assert session.context == "all"
    new = world.session()
    new.defer_context()
    assert new.context is None


@pytest.mark.parametrize("altered", ["AQABAJx\u00e9", "AQAB\nAJx3", "AQABAJx3 ", "\ud800", "\x00"])
def test_altered_context_is_refused_locally(world: World, altered: str) -> None:
    for context in (altered, f"AQAB.{altered}"):
        for program in (world.session(context).read(["k"], None), next(world.session(context).keys("", None))):
            with pytest.raises(BadContext, match="/problems/bad-context"):
                world.run(program, [])
    with pytest.raises(BadRequest, match="/problems/bad-header"):
        world.run(world.session().set({"k": "v"}, WriteOptions(idempotency_key=altered)), [])
    with pytest.raises(ValueError, match="token"):
        Settings(Nodes(A), token=altered)
    assert world.requests == []


def test_a_context_that_a_node_refuses_is_the_same_error(world: World) -> None:
    with pytest.raises(BadContext):
        world.run(world.session("AQAB").read(["k"], None), [no("bad-context", 400)])
    with pytest.raises(BadContext):
        world.run(world.session("AQAB.altered").read(["k"], None), [found("v"), no("bad-context", 400)])
