//! Decides whether one Redis server could have given the replies that clients got from an ordered database.
//!
//! A history has all [`Operation`]s on one set of [`Keys`], since these were empty. It is *linearizable* if its writes
//! can be put in an order that keeps these rules:
//!
//! 1. A write that was answered before another was sent comes first.
//! 2. A Redis server that runs the writes in this order gives the same replies.
//! 3. A write without a reply has a place after it was sent, or none. A refused write has none.
//! 4. A read shows the keys after some prefix of the order. That prefix includes the write that the client made just
//!    before, and no write that was sent after the read's reply.
//!
//! Rule 4 is weaker than rule 1, because a node answers reads from its own state. The checker knows nothing of nodes or
//! faults, so no fault excuses a reply.
//!
//! ```text
//! A: INCR ──── 1
//! B:             INCR ──────────────── (no reply)
//! A:                   INCR ──── 3                    fine: B's write ran in between
//! A:                               GET ──── 2         wrong: no prefix that includes the 3 shows a 2
//! ```
//!
//! The crate `todc-utils` searches for the order, with the algorithm of Wing, Gong and Lowe. Its time grows
//! exponentially with the number of writes that are open together, and a write without a reply stays open for ever. So
//! a history should have about a hundred operations, of which only a few lack a reply.

mod redis;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::marker::PhantomData;

pub use redis::{Command, ConsumerGroup, Keys, Reply};
use todc_utils::{Action, History, Specification, WGLChecker};

use crate::Violation;

/// The number of an event among those of all clients. No two events have the same one.
pub type Tick = u64;

/// A write, and the read that its client may have made next on the same connection.
#[derive(Clone, Debug)]
pub struct Operation {
    pub command: Command,
    pub sent: Tick,
    pub reply: Option<(Tick, Reply)>,
    pub read: Option<(Tick, Keys)>,
}

/// A search that tries more steps fails the check. A history of the intended size needs about a thousand.
const MAX_SEARCH_STEPS: usize = 100_000;

/// How many operations a violation lists. These are the last that were sent before the wrong reply.
const LISTED_OPERATIONS: usize = 16;

/// Checks a history. A violation of `linearizable` names the first reply that no order explains.
pub fn check(history: &[Operation]) -> Result<(), Violation> {
    match search(history, Tick::MAX) {
        SearchResult::Found => Ok(()),
        SearchResult::Impossible => Err(first_violation(history)),
        SearchResult::TooLong => {
            let message = format!("{MAX_SEARCH_STEPS} steps did not decide a history of {} operations", history.len());
            Err(Violation { property: "search-ends", events: Vec::new(), message })
        }
    }
}

/// If a history is linearizable, so is each of its beginnings. So bisection finds the reply with which that ends.
fn first_violation(history: &[Operation]) -> Violation {
    let mut replies = Vec::new();
    for (index, operation) in history.iter().enumerate() {
        replies.extend(operation.reply.as_ref().map(|(tick, _)| (*tick, index)));
        replies.extend(operation.read.as_ref().map(|(tick, _)| (*tick, index)));
    }
    replies.sort_unstable();
    let all_but_last = &replies[..replies.len() - 1];
    let explained = all_but_last.partition_point(|(tick, _)| search(history, *tick) != SearchResult::Impossible);
    let (tick, index) = replies[explained];

    let mut message = format!("no order explains the reply at tick {tick} of {:?}, after:", history[index]);
    let earlier = Vec::from_iter(history.iter().filter(|operation| operation.sent < tick));
    for operation in &earlier[earlier.len().saturating_sub(LISTED_OPERATIONS)..] {
        message += &format!("\n  {operation:?}");
    }
    Violation { property: "linearizable", events: vec![index], message }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SearchResult {
    Found,
    Impossible,
    TooLong,
}

/// Searches for an order of the history as it was at the tick `end`.
fn search(history: &[Operation], end: Tick) -> SearchResult {
    let steps_left = Cell::new(MAX_SEARCH_STEPS);
    let mut events = Vec::new();
    // The library pairs calls and responses by their process, so each step gets its own.
    for (process, (from, until, step)) in steps(history, end).into_iter().enumerate() {
        events.push((from, process, Action::Call((step, &steps_left))));
        events.push((until, process, Action::Response((step, &steps_left))));
    }
    events.sort_by_key(|(tick, ..)| *tick);
    let actions = Vec::from_iter(events.into_iter().map(|(_, process, action)| (process, action)));
    if actions.is_empty() || WGLChecker::<OneRedis>::is_linearizable(History::from_actions(actions)) {
        SearchResult::Found
    } else if steps_left.get() == 0 {
        SearchResult::TooLong
    } else {
        SearchResult::Impossible
    }
}

/// Something that needs a place in the order. `index` is that of its operation.
#[derive(Clone, Copy, Debug)]
enum Step<'a> {
    Write { index: usize, command: Command, reply: Option<Reply>, has_read: bool },
    Read { index: usize, keys: &'a Keys },
}

/// Returns the steps that were known at the tick `end`, each with the ticks between which its place must be.
fn steps(history: &[Operation], end: Tick) -> Vec<(Tick, Tick, Step<'_>)> {
    let mut steps = Vec::new();
    for (index, operation) in history.iter().enumerate() {
        let is_refused = matches!(operation.reply, Some((_, Reply::Refused)));
        if is_refused || operation.sent > end {
            continue;
        }
        let reply = operation.reply.filter(|(tick, _)| *tick <= end);
        let read = operation.read.as_ref().filter(|(tick, _)| *tick <= end);
        // A place after all replies is as good as none.
        let until = reply.map_or(Tick::MAX, |(tick, _)| tick);
        let reply = reply.map(|(_, reply)| reply);
        let write = Step::Write { index, command: operation.command, reply, has_read: read.is_some() };
        steps.push((operation.sent, until, write));
        steps.extend(read.map(|(tick, keys)| (operation.sent, *tick, Step::Read { index, keys })));
    }
    steps
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct SearchState {
    keys: Keys,
    /// The operations whose write has its place, and whose read has none yet.
    open_reads: BTreeSet<usize>,
}

struct OneRedis<'a>(PhantomData<&'a ()>);

impl<'a> Specification for OneRedis<'a> {
    type State = SearchState;
    /// With the number of steps that the search may still try. The library has no limit of its own.
    type Operation = (Step<'a>, &'a Cell<usize>);

    fn init() -> SearchState {
        SearchState::default()
    }

    fn apply((step, steps_left): &Self::Operation, before: &SearchState) -> (bool, SearchState) {
        steps_left.set(steps_left.get().saturating_sub(1));
        let mut after = before.clone();
        let fits = match *step {
            Step::Write { index, command, reply, has_read } => {
                after.open_reads.extend(has_read.then_some(index));
                let expected = after.keys.run(command);
                reply.is_none_or(|reply| reply == expected)
            }
            Step::Read { index, keys } => after.open_reads.remove(&index) && after.keys == *keys,
        };
        (fits && steps_left.get() > 0, after)
    }
}
