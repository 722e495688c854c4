//! For every property: a small history that keeps it, and others that violate only this property.

use causeway_checker::history::{
    Call, Context, Detail, Event, Outcome, Refusal, Replaces, Request, Resolve, Volume, What,
};

use crate::builder::{History, Listed, dot, seen, state};

/// Nodes 0 and 1 write `x` without knowing of each other; both writes arrive on both nodes.
fn two_siblings() -> History {
    let mut history = History::of_nodes(2);
    history.held(1, 0, 1, "x", ["0:1", "0:1"]);
    history.held(2, 1, 2, "x", ["1:1", "1:1"]);
    history
}

#[test]
fn exact_reads() {
    let mut history = two_siblings();
    history.all(3, 0, "0:1 1:1", &[("x", &[(1, "0:1", 1), (2, "1:1", 2)])]);
    history.one(3, 1, "0:1 1:1", Resolve::Arrival, ("x", Some(1), 2));
    history.seen(3, 0, 3, "x", state("0:1"), ("0:2", seen("0:2", "0:2", "")));
    history.all(3, 0, "0:2 1:1", &[("x", &[(2, "1:1", 2), (3, "0:2", 3)])]);
    history.held(3, 0, 4, "-x", ["0:3", "0:3 1:1"]);
    history.one(3, 0, "0:3 1:1", Resolve::Newest, ("x", None, 0));
    history.passes("exact-reads");

    two_siblings().all(3, 0, "0:1 1:1", &[("x", &[(2, "1:1", 2)])]).breaks("exact-reads");
    two_siblings().all(3, 0, "0:1", &[("x", &[(1, "0:1", 1), (2, "1:1", 2)])]).breaks("exact-reads");
    two_siblings().one(3, 0, "0:1 1:1", Resolve::Arrival, ("x", Some(1), 1)).breaks("exact-reads");
    two_siblings().one(3, 0, "0:1", Resolve::Newest, ("x", Some(2), 1)).breaks("exact-reads");
    two_siblings().one(3, 0, "0:1 1:1", Resolve::Newest, ("x", None, 0)).breaks("exact-reads");
    // The context of a client's own write does not cover the sibling that the client never saw.
    let mut unseen = two_siblings();
    unseen.seen(3, 0, 3, "x", state("0:1"), ("0:2", seen("0:2", "0:2", "")));
    unseen.all(3, 0, "0:2 1:1", &[("x", &[(3, "0:2", 3)])]).breaks("exact-reads");
}

/// The answer to a repeated write does not tell what the write replaced. It does tell that it took place once, and its
/// dot.
#[test]
fn retried_write_takes_effect_once() {
    let again = || {
        let mut history = two_siblings();
        history.repeated(3, 0, 3, "x", ("0:2", seen("0:2", "", "0:2")));
        history
    };
    let mut history = again();
    history.all(3, 0, "0:2 1:1", &[("x", &[(2, "1:1", 2), (3, "0:2", 3)])]);
    history.seen(3, 0, 4, "x", seen("0:2", "", "0:2"), ("0:3", seen("0:3", "", "0:2 0:3")));
    history.all(3, 0, "0:3 1:1", &[("x", &[(2, "1:1", 2), (4, "0:3", 4)])]);
    history.passes("no-phantoms");

    // The node wrote both attempts.
    again().all(3, 0, "0:3 1:1", &[("x", &[(2, "1:1", 2), (3, "0:3", 4)])]).breaks("no-phantoms");
    again().one(3, 0, "0:3 1:1", Resolve::Arrival, ("x", Some(3), 2)).breaks("no-phantoms");
    // The state includes the dot, but the read does not show the value.
    again().all(3, 0, "0:2 1:1", &[("x", &[(2, "1:1", 2)])]).breaks("exact-reads");
    // The answered context covers a write that the client had not seen.
    again().repeated(4, 0, 4, "x", ("0:3", state("0:3 1:1"))).breaks("only-seen");
}

#[test]
fn delete_loses_to_a_concurrent_write() {
    let mut history = two_siblings();
    history.held(1, 0, 3, "-x", ["0:2", "0:2"]);
    history.all(3, 0, "0:2 1:1", &[("x", &[(2, "1:1", 2)])]);
    history.passes("exact-reads");
    history.one(3, 0, "0:2 1:1", Resolve::Arrival, ("x", Some(1), 1));
    history.breaks("exact-reads");
}

#[test]
fn no_phantoms() {
    two_siblings().passes("no-phantoms");
    two_siblings().one(3, 0, "0:1", Resolve::Arrival, ("x", Some(9), 1)).breaks("no-phantoms");
    two_siblings().all(3, 0, "0:1", &[("x", &[(1, "1:1", 1)])]).breaks("no-phantoms");
    two_siblings().one(3, 0, "0:1", Resolve::Arrival, ("y", Some(1), 1)).breaks("no-phantoms");
    // A vector has a dot that no write has.
    two_siblings().one(3, 0, "0:2", Resolve::Arrival, ("x", Some(1), 1)).breaks("no-phantoms");

    let mut refused = two_siblings();
    refused.refused(3, 0, 3, "x", Refusal::TooManySiblings).with(state("0:1"));
    refused.edit(|request| {
        if let Call::Write { replaces, .. } = &mut request.call {
            *replaces = Replaces::Seen;
        }
    });
    refused.one(3, 0, "0:1", Resolve::Arrival, ("x", Some(3), 1)).breaks("no-phantoms");

    let mut early = two_siblings();
    early.one(3, 0, "0:1", Resolve::Arrival, ("x", Some(3), 1));
    early.held(3, 0, 3, "x", ["0:2", "0:2"]).breaks("no-phantoms");

    let mut invented = two_siblings();
    invented.one(3, 0, "0:1", Resolve::Arrival, ("x", Some(3), 1)).edit(|request| {
        if let Outcome::Read { states, .. } = &mut request.outcome {
            states[0].shown[0].value = None;
        }
    });
    invented.breaks("no-phantoms");
}

#[test]
fn dot_reuse() {
    let mut history = two_siblings();
    history.passes("dot-reuse");
    history.held(3, 0, 3, "y", ["0:1", "0:1"]);
    history.breaks("dot-reuse");
}

#[test]
fn no_cycles() {
    let mut history = History::of_nodes(2);
    history.held(1, 0, 1, "x", ["0:1", "0:1 1:1"]);
    history.clone().held(2, 1, 2, "y", ["1:1", "1:1"]).passes("no-cycles");
    history.held(2, 1, 2, "y", ["1:1", "0:1 1:1"]).breaks("no-cycles");
}

#[test]
fn read_your_writes() {
    let mut history = two_siblings();
    history.all(1, 1, "0:1 1:1", &[("x", &[(2, "1:1", 1), (1, "0:1", 2)])]).with(state("0:1"));
    history.passes("read-your-writes");
    let mut history = two_siblings();
    history.all(1, 1, "1:1", &[("x", &[(2, "1:1", 1)])]).with(state("0:1"));
    history.breaks("read-your-writes");
    let mut history = two_siblings();
    history.held(3, 0, 3, "y", ["0:2", "0:1"]);
    history.breaks("read-your-writes");
}

#[test]
fn monotonic_reads() {
    let mut history = two_siblings();
    history.all(3, 0, "0:1", &[("x", &[(1, "0:1", 1)])]);
    let mut stale = history.clone();
    history.all(3, 1, "0:1 1:1", &[("x", &[(2, "1:1", 1), (1, "0:1", 2)])]).with(state("0:1"));
    history.passes("monotonic-reads");
    stale.all(3, 1, "1:1", &[("x", &[(2, "1:1", 1)])]).with(state("0:1"));
    stale.breaks("monotonic-reads");
}

/// Session 1 writes `x` on node 0, then `y` on node 1 with its context; session 2 reads on node 2.
fn a_session_moves(writer: u32, end: &str) -> History {
    let mut history = History::of_nodes(3);
    history.held(writer, 0, 1, "x", ["0:1", "0:1"]);
    history.seen(1, 1, 2, "y", state("0:1"), ("1:1", seen("0:1 1:1", "0:1", "1:1")));
    history.all(2, 2, end, &[("y", &[(2, "1:1", 9)])]);
    history
}

#[test]
fn monotonic_writes() {
    a_session_moves(1, "0:1 1:1").passes("monotonic-writes");
    a_session_moves(1, "1:1").breaks("monotonic-writes");
}

#[test]
fn writes_follow_reads() {
    a_session_moves(3, "0:1 1:1").passes("writes-follow-reads");
    a_session_moves(3, "1:1").breaks("writes-follow-reads");
}

#[test]
fn causal_delivery() {
    let history = |end: &str| {
        let mut history = History::of_nodes(3);
        history.held(1, 0, 1, "x", ["0:1", "0:1"]);
        history.held(2, 1, 2, "y", ["1:1", "0:1 1:1"]);
        history.all(3, 2, end, &[("y", &[(2, "1:1", 9)])]);
        history
    };
    history("0:1 1:1").passes("causal-delivery");
    history("1:1").breaks("causal-delivery");
}

#[test]
fn final_state() {
    let mut history = two_siblings();
    history.held(1, 0, 3, "z", ["0:2", "0:2 1:1"]);
    let ending = |vector: &str, keys: &[(&str, Listed<'_>)]| {
        let mut history = history.clone();
        history.held_in_the_end(0, vector, keys).held_in_the_end(1, vector, keys);
        history
    };
    ending("0:2 1:1", &[("x", &[(1, "0:1", 1), (2, "1:1", 2)]), ("z", &[(3, "0:2", 3)])]).passes("final-state");
    ending("0:2 1:1", &[("x", &[(2, "1:1", 2)]), ("z", &[(3, "0:2", 3)])]).breaks("final-state");
    ending("0:2 1:1", &[("x", &[(1, "0:1", 1), (2, "1:1", 2)])]).breaks("final-state");
    ending("0:1 1:1", &[("x", &[(1, "0:1", 1), (2, "1:1", 2)])]).breaks("final-state");
}

#[test]
fn final_state_detects_resurrected_values() {
    let mut history = History::of_nodes(1);
    history.held(1, 0, 1, "x", ["0:1", "0:1"]).held(1, 0, 2, "-x", ["0:2", "0:2"]);
    history.held_in_the_end(0, "0:2", &[("x", &[(1, "0:1", 1)])]);
    history.breaks("final-state");
}

#[test]
fn convergence() {
    let both: &[(&str, Listed<'_>)] = &[("x", &[(1, "0:1", 1), (2, "1:1", 2)])];
    let swapped: &[(&str, Listed<'_>)] = &[("x", &[(2, "1:1", 1), (1, "0:1", 2)])];
    let mut history = two_siblings();
    history.all(3, 0, "0:1 1:1", both).all(3, 1, "0:1 1:1", swapped);
    history.one(3, 0, "0:1 1:1", Resolve::Newest, ("x", Some(2), 2));
    history.held_in_the_end(0, "0:1 1:1", both).held_in_the_end(1, "0:1 1:1", swapped);
    history.passes("convergence");

    let mut reads = history.clone();
    reads.one(3, 1, "0:1 1:1", Resolve::Newest, ("x", Some(1), 2));
    reads.breaks("convergence");

    let mut clocks = history;
    if let Some(Event::Final(held)) = clocks.events.last_mut() {
        let sibling = &mut held.keys.get_mut("x").unwrap()[0];
        sibling.detail.as_mut().unwrap().written_at += 1;
    }
    clocks.breaks("convergence");

    let mut vectors = two_siblings();
    vectors.held_in_the_end(0, "0:1 1:1", both);
    vectors.held_in_the_end(1, "0:1", &[("x", &[(1, "0:1", 1)])]);
    assert_eq!(vectors.broken(), ["convergence", "final-state"]);
}

#[test]
fn convergence_is_checked_after_an_unknown_write() {
    // Nobody can tell whether value 3 replaced value 1, but two states with the same vector must agree.
    let history = |second: Listed<'_>| {
        let mut history = two_siblings();
        history.node(1, What::Down).unknown(3, 1, 3, "x").node(1, What::Up(Volume::Kept));
        history.all(4, 0, "0:1 1:2", &[("x", &[(1, "0:1", 1), (3, "1:2", 2)])]);
        history.all(4, 1, "0:1 1:2", &[("x", second)]);
        history
    };
    history(&[(3, "1:2", 1), (1, "0:1", 5)]).passes("convergence");
    history(&[(3, "1:2", 1)]).breaks("convergence");
}

#[test]
fn atomicity() {
    let history = |context: &str, y: Listed<'_>| {
        let mut history = History::of_nodes(2);
        history.held(1, 0, 1, "y", ["0:1", "0:1"]).held(1, 0, 2, "x y", ["0:2", "0:2"]);
        history.all(2, 1, context, &[("x", &[(2, "0:2", 2)]), ("y", y)]);
        history
    };
    history("0:2", &[(2, "0:2", 2)]).passes("atomicity");
    history("0:2", &[(1, "0:1", 1)]).breaks("atomicity");
    history("0:2", &[]).breaks("atomicity");
    history("0:1", &[(1, "0:1", 1)]).breaks("atomicity");
    let mut replaced = history("0:2", &[(2, "0:2", 2)]);
    replaced.held(1, 0, 3, "-y", ["0:3", "0:3"]);
    replaced.all(2, 1, "0:3", &[("x", &[(2, "0:2", 2)]), ("y", &[])]);
    replaced.passes("atomicity");
    let mut last = replaced;
    last.held(1, 0, 4, "v w", ["0:4", "0:4"]);
    last.held_in_the_end(0, "0:4", &[("w", &[(4, "0:4", 4)]), ("x", &[(2, "0:2", 2)])]);
    last.breaks("atomicity");
}

#[test]
fn durability() {
    let restart = |vector: &str, listed: Listed<'_>| {
        let mut history = History::of_nodes(2);
        history.held(1, 0, 1, "x", ["0:1", "0:1"]).held(1, 0, 2, "x", ["0:2", "0:2"]);
        history.node(0, What::Down).node(0, What::Up(Volume::Kept));
        history.all(2, 0, vector, &[("x", listed)]);
        history
    };
    restart("0:2", &[(2, "0:2", 2)]).passes("durability");
    restart("0:1", &[(1, "0:1", 1)]).breaks("durability");
}

#[test]
fn state_order() {
    let reads = |start: u64| {
        let mut history = two_siblings();
        let before = history.now;
        history.all(3, 2, "0:1", &[("x", &[(1, "0:1", 1)])]);
        history.all(4, 2, "1:1", &[("x", &[(2, "1:1", 2)])]).edit(|request| request.start = before + start);
        history
    };
    reads(5).breaks("state-order");
    // If the second read begins after the first has ended, the node has lost something.
    reads(25).breaks("durability");
    let mut history = two_siblings();
    history.all(3, 0, "0:1 1:1", &[("x", &[(1, "0:1", 1), (2, "1:1", 2)])]);
    history.passes("state-order");
}

#[test]
fn arrival_order() {
    let siblings = |later: Listed<'_>| {
        let mut history = two_siblings();
        history.all(3, 0, "0:1 1:1", &[("x", &[(1, "0:1", 1), (2, "1:1", 2)])]);
        history.node(0, What::Down).node(0, What::Up(Volume::Kept));
        history.all(3, 0, "0:1 1:1", &[("x", later)]);
        history
    };
    siblings(&[(1, "0:1", 1), (2, "1:1", 2)]).passes("arrival-order");
    siblings(&[(1, "0:1", 1), (2, "1:1", 3)]).breaks("arrival-order");
    siblings(&[(2, "1:1", 2), (1, "0:1", 1)]).breaks("arrival-order");
    siblings(&[(1, "0:1", 2), (2, "1:1", 2)]).breaks("arrival-order");
    let mut shown = siblings(&[(1, "0:1", 1), (2, "1:1", 2)]);
    shown.one(3, 0, "0:1 1:1", Resolve::Arrival, ("x", Some(2), 2)).passes("arrival-order");
    shown.one(3, 0, "0:1 1:1", Resolve::Arrival, ("x", Some(1), 2)).breaks("arrival-order");
    // Each life of a volume has its own order of arrival.
    let mut wiped = siblings(&[(1, "0:1", 1), (2, "1:1", 2)]);
    wiped.node(0, What::Down).node(0, What::Up(Volume::Empty));
    wiped.all(4, 0, "0:1 1:1", &[("x", &[(2, "1:1", 1), (1, "0:1", 2)])]).passes("arrival-order");
}

#[test]
fn availability() {
    let refused = |refusal, change: fn(&mut Request)| {
        let mut history = two_siblings();
        history.refused(3, 0, 3, "x", refusal).edit(change);
        history
    };
    let sent = |request: &mut Request| request.context = Some(state("1:1").into());
    refused(Refusal::ContextNotReached, sent).passes("availability");
    refused(Refusal::ContextNotReached, |_| {}).breaks("availability");
    refused(Refusal::TooManySiblings, sent).breaks("availability");
    refused(Refusal::Overloaded, sent).breaks("availability");
    two_siblings().unknown(3, 0, 3, "x").breaks("availability");
    let mut down = two_siblings();
    down.unknown(3, 0, 3, "x").node(0, What::Down);
    down.edit_time().refused(3, 0, 4, "x", Refusal::Unreachable).passes("availability");
    down.refused(3, 0, 5, "x", Refusal::Other).breaks("availability");
}

impl History {
    /// Moves the last node event into the time of the request before it.
    fn edit_time(&mut self) -> &mut Self {
        if let [.., Event::Request(request), Event::Node(event)] = &mut self.events[..] {
            event.at = request.end;
        }
        self
    }
}

#[test]
fn bounds() {
    let mut history = two_siblings();
    history.bound(7, 8).passes("bounds");
    history.bound(9, 8).breaks("bounds");
    let answered = |context: Context| {
        let mut history = two_siblings();
        history.all(3, 0, "0:1", &[("x", &[(1, "0:1", 1)])]).edit(|request| {
            if let Outcome::Read { context: answered, .. } = &mut request.outcome {
                *answered = context.into();
            }
        });
        history
    };
    let mut long = state("0:1");
    long.chars = 40;
    answered(long.clone()).passes("bounds");
    long.chars = 41;
    answered(long).breaks("bounds");
    answered(seen("0:1", "0:1", &"0:1 ".repeat(8))).passes("bounds");
    answered(seen("0:1", "0:1", &"0:1 ".repeat(9))).breaks("bounds");
}

#[test]
fn unknown_write_may_or_may_not_apply() {
    let unknown = || {
        let mut history = two_siblings();
        history.node(1, What::Down).unknown(3, 1, 3, "x").node(1, What::Up(Volume::Kept));
        history
    };
    // It did not take place.
    unknown().all(4, 1, "1:1", &[("x", &[(2, "1:1", 1)])]).passes("exact-reads");
    unknown().all(4, 1, "1:1", &[("x", &[])]).breaks("exact-reads");
    // It took place, and certainly replaced the earlier write of its own node.
    unknown().all(4, 1, "1:2", &[("x", &[(3, "1:2", 1)])]).passes("exact-reads");
    unknown().all(4, 1, "1:2", &[("x", &[(2, "1:1", 1), (3, "1:2", 2)])]).breaks("exact-reads");
    // A sibling that was missing once must not come back.
    let mut back = unknown();
    back.all(4, 0, "0:1 1:2", &[("x", &[(3, "1:2", 2)])]).passes("exact-reads");
    back.held(4, 0, 4, "y", ["0:2", "0:2 1:2"]);
    back.all(4, 0, "0:2 1:2", &[("x", &[(1, "0:1", 1), (3, "1:2", 2)])]).breaks("exact-reads");
    // The checker learns the dot by elimination: only one write can have it.
    let mut plain = unknown();
    plain.one(4, 1, "1:2", Resolve::Arrival, ("x", Some(3), 1)).passes("exact-reads");
    plain.one(4, 1, "1:2", Resolve::Arrival, ("x", Some(2), 1)).breaks("exact-reads");
}

#[test]
fn dots_are_bounded_by_the_unknown_writes() {
    let mut history = two_siblings();
    history.node(1, What::Down).unknown(3, 1, 3, "x").unknown(4, 1, 4, "x").node(1, What::Up(Volume::Kept));
    let mut third = history.clone();
    history.one(5, 1, "1:2", Resolve::Arrival, ("x", Some(4), 1)).passes("exact-reads");
    third.one(5, 1, "1:4", Resolve::Arrival, ("x", Some(4), 1)).breaks("no-phantoms");
}

#[test]
fn a_clock_reading_belongs_to_a_write() {
    let mut history = two_siblings();
    history.all(3, 0, "0:1", &[("x", &[(1, "0:1", 1)])]);
    history.all(3, 0, "0:1 1:1", &[("x", &[(1, "0:1", 1), (2, "1:1", 2)])]);
    history.passes("convergence");
    history.edit(|request| {
        if let Outcome::Read { states, .. } = &mut request.outcome {
            states[0].shown[0].detail = Some(Detail { dot: dot("0:1"), written_at: 11, arrival: 1 });
        }
    });
    history.breaks("convergence");
}
