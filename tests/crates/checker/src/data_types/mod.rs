//! Judges what nodes *show* of strings, counters and collections, by the five rules of the data types:
//!
//! 1. A delete takes what its node had seen: all of that, and nothing else.
//! 2. Of concurrent values the newest is shown, and every increment counts on top of it.
//! 3. A key has one end, and lives or expires as a whole.
//! 4. An end does not reach past its time.
//! 5. Time alone never changes a key, except that all of it expires.
//!
//! The oracle knows requests, their times, and who had seen which. It knows no sibling, counter shard, head or tombstone. It
//! checks rule 5 by reading a node at several moments. That leaves one value and one end to judge by the other rules:
//! those that the node shows before any end has passed.
//!
//! | property | what must hold |
//! |---|---|
//! | `redis-replies` | A command answers as Redis would, given what its node showed. |
//! | `http-answers` | So do an add and a touch, by the rules of HTTP. |
//! | `own-writes` | After a write, its node shows what a single server would. |
//! | `removed-stays-away` | Nothing is shown that a delete had seen. |
//! | `nothing-lost` | All is shown that no delete had seen, that no newer value beats, and that no end can have taken. |
//! | `exact-numbers` | A number is one written value and whole increments, each counted once. |
//! | `newest-wins` | Of values of different types, Redis shows the newest. |
//! | `length` | The length of a collection is the number of its elements. An empty collection is no value. |
//! | `one-end` | A string has its own end. A counter or a collection has the newest one that was set. |
//! | `end-within-its-time` | A value does not end before one of its writes. |
//! | `expired-stays-away` | Nothing is shown that had expired before another node began the key anew. |
//! | `time-alone` | A value stays the same until its end, and then nothing takes its place. |
//! | `invisible-removal` | The reaping of expired values changes nothing that clients see, and keeps a grace period. |
//! | `removal-waits-for-all` | Unless its disk is low, only a node that has all ops from before a collection's end reaps it. |
//! | `same-ops-same-values` | Nodes with the same ops of a key show the same. |
//! | `one-order` | The elements of a list have one order, on all nodes and at all times. |
//! | `pushes-by-time` | Of two pushes at one side, the later lies further out, unless a wrong clock affected the earlier. |
//! | `pushes-together` | No other push lies between those that one op made at one side. |
//! | `double-pops` | A node counts the elements that it and a peer have popped, and only if both have popped from the key. |
//!
//! # Exceptions
//! No exception depends on a size, or on how a node carried a request out. The code names each one where it allows it.
//!
//! | exception | what stays inexact |
//! |---|---|
//! | `whole-value` | `SET … KEEPTTL` writes a whole value, so the newest wins, with the end that its node knew. |
//! | `same-bytes` | A `SET … EX` of unchanged bytes is a renewal, so it loses against any write elsewhere. |
//! | `copies` | `RENAME`, `COPY` and `LMOVE` write what their node shows. Two nodes that move the same element leave it twice. |
//! | `old-end` | A key that is deleted and made anew without an end can get the old end back from a concurrent writer. |
//! | `expired-key` | Reaping an expired key is a delete by rule 1. A key that the other side of a partition renewed keeps only what that side wrote, and a counter keeps that side's whole counter shard. |
//! | `week` | After a partition of more than a week, increments that a reset had seen may return. |
//! | `text-or-sum` | Of text and a concurrent increment, the newer is shown. |
//! | `losing-values` | HTTP lists the values that lose as siblings, but only until the next write. |
//! | `whole-part` | A write whose context does not cover a counter shard leaves that shard whole, and the two are never added up. |
//! | `touch-of-several` | A touch of a key with several counters or collections may be lost to a concurrent write. |
//! | `wrong-clock` | Times can contradict the order in which nodes saw the writes. |
//! | `old-forms` | The forms of an earlier [`Release`] keep their faults. |
//!
//! # How exact the oracle is
//! The oracle knows the elements of a list by their values.
//!
//! | question | how exact the oracle is |
//! |---|---|
//! | replies, and what a node shows after its own write | exact: those of a model of one Redis server |
//! | numbers and elements without ends | exact, at any size |
//! | ends, the reaping of expired values, partitions of a week | it computes what a node *must* show and what it *may* show |
//! | `EXPIRE` of a counter and a concurrent plain number, on a node whose clock is behind one of them | only these bounds, because the sum may change |
//! | the delete of a whole collection, at a node that writes old forms | it may be a clearing: it may take earlier writes that it had not seen, and increments that it had seen may return |
//! | a key on which forms of 0.2.0 met concurrent writes or contexts | only replies, and that nodes with the same ops show the same |

mod bounds;
mod ends;
mod event;
mod explain;
mod list_order;
mod meaning;
mod pops;
mod ranked;
mod reading;
mod redis;
mod request;

use std::collections::BTreeMap;
use std::fmt::Debug;

use bounds::FactBounds;
use event::{Intent, KEY, KeyEvent, mask};
use explain::Breach;
use list_order::{ListOrder, Placement};
use meaning::Interpreter;
pub use pops::OpArrival;
use pops::RequestPops;
pub use reading::{
    Datum, FOREVER, LIST_NAMES, Millis, NAMES, NamedValue, PortReadings, Scalar, ValueKind, ValueReading,
};
use redis::RedisKey;
pub use request::{
    ClockBounds, Execution, KeyRequest, OpIdentity, OpMask, RankRange, RankedCommand, RedisCommand, RedisReply,
    Release, Side,
};

use crate::Violation;

const MINUTE: Millis = 60_000;

/// Reads what a node shows of the key at a cluster time.
pub type KeyProbe<'a> = &'a dyn Fn(Millis) -> PortReadings;

/// The oracle for one key.
#[derive(Default)]
pub struct KeyOracle {
    events: Vec<KeyEvent>,
    /// For each set of events that a node had, what it showed before any end.
    observed: BTreeMap<OpMask, PortReadings>,
    list: ListOrder,
    /// The pops of each op that has any, by its number.
    pops: BTreeMap<usize, RequestPops>,
    /// How many states were judged by all five rules, and how many only by those that hold for release 0.2.0.
    pub exact_states: u64,
    pub inexact_states: u64,
    /// Whether the node that reaps next has a low disk.
    pub has_low_disk: bool,
}

/// The meaning of a request, the values that it worked on, and the values that it leaves of them.
#[derive(Default)]
struct Expectation {
    intent: Intent,
    shown: PortReadings,
    written: PortReadings,
    placements: Vec<Placement>,
    pops: RequestPops,
}

impl ClockBounds {
    pub fn of(oracles: &[KeyOracle], ops: OpMask) -> Self {
        let mut bounds = Self::default();
        for event in oracles.iter().flat_map(|oracle| &oracle.events).filter(|event| event.is_in(ops)) {
            bounds.time = bounds.time.max(event.times.raised);
            bounds.stamp = bounds.stamp.max(event.times.stamp_limit);
        }
        bounds
    }
}

impl KeyOracle {
    /// Judges a node that has the ops `held`.
    pub fn observe(&mut self, held: OpMask, read: KeyProbe<'_>) -> Result<(), Violation> {
        self.judge(held, read).map_err(violation)
    }

    /// Judges a request and records its op. The node showed `before` when the request arrived.
    ///
    /// `durable` has, from each moment on, the ops that were durable on some member. It is empty if a clock was wrong
    /// or a volume was replaced.
    pub fn execute(
        &mut self,
        execution: &Execution,
        before: &PortReadings,
        read: KeyProbe<'_>,
        durable: &[(Millis, OpMask)],
    ) -> Result<(), Violation> {
        let Execution { request, op, past, now, .. } = execution;
        let bounds = FactBounds::new(&self.events, *past);
        let is_exact = !bounds.is_inexact();
        let earlier = self.observed.get(&(past & mask(self.events.iter()))).cloned().unwrap_or_default();
        let Expectation { intent, shown, written, placements, pops } = match request {
            KeyRequest::Reaping => {
                // Exception `old-forms`.
                if is_exact && !bounds.has_unseen_cleared {
                    self.check_reaping(execution, &earlier, read, durable).map_err(violation)?;
                }
                let shown = PortReadings { redis: before.redis, ..earlier.at(now - MINUTE) };
                Expectation { shown, ..Expectation::default() }
            }
            _ => {
                let is_exact = is_exact && !may_join_lives(execution, &bounds);
                expect(execution, before, &read(*now), is_exact).map_err(violation)?
            }
        };
        let Some(op) = *op else { return Ok(()) };
        let event =
            Interpreter { execution, op, past: &bounds, shown: &shown, listed: &before.http }.event(intent, &written);
        placements.iter().try_for_each(|placement| self.list.place(placement, &event)).map_err(violation)?;
        self.pops.extend((pops.count > 0).then_some((op.number, pops)));
        self.events.push(event);
        self.observe(past | 1 << op.number, read)
    }

    fn judge(&mut self, held: OpMask, read: KeyProbe<'_>) -> Result<(), Breach> {
        let held = held & mask(self.events.iter());
        let readings = read(0);
        if let Some(first) = self.observed.get(&held) {
            return compare("same-ops-same-values", &readings, first);
        }
        for list in readings.iter().filter(|reading| reading.datum.kind() == ValueKind::List) {
            self.list.judge(&list.datum.elements())?;
        }
        let bounds = FactBounds::new(&self.events, held);
        if bounds.is_inexact() {
            self.inexact_states += 1;
        } else {
            self.exact_states += 1;
            bounds.judge(&readings)?;
            // What changes with time stays changed, so the moments around the ends show every change.
            let mut ends: Vec<_> = readings.iter().map(|reading| reading.end).collect();
            ends.sort_unstable();
            ends.dedup();
            for moment in ends.into_iter().flat_map(|end| [end - 1, end]).filter(|moment| *moment != FOREVER) {
                compare("time-alone", &(moment, read(moment)), &(moment, readings.at(moment)))?;
            }
        }
        self.observed.insert(held, readings);
        Ok(())
    }

    fn check_reaping(
        &self,
        Execution { past, now, .. }: &Execution,
        earlier: &PortReadings,
        read: KeyProbe<'_>,
        durable: &[(Millis, OpMask)],
    ) -> Result<(), Breach> {
        let later = read(0);
        compare("invisible-removal", &later.at(*now).redis, &earlier.at(*now).redis)?;
        compare("invisible-removal", &later.at(now - MINUTE).http, &earlier.at(now - MINUTE).http)?;
        let removed = earlier.http.iter().filter(|it| it.datum.kind().is_collection() && !later.http.contains(it));
        for ValueReading { end, .. } in removed.filter(|_| !self.has_low_disk) {
            let awaited = durable.iter().rfind(|(moment, _)| moment < end).map_or(0, |(_, ops)| *ops);
            let missed = self.events.iter().find(|event| event.is_in(awaited & !past));
            // Exception `old-forms`.
            if let Some(missed) = missed.filter(|_| !self.events.iter().any(|event| event.is_old)) {
                return Err(("removal-waits-for-all", format!("the remover lacks op {}", missed.op.number)));
            }
        }
        Ok(())
    }
}

/// Exception `wrong-clock`: whether a renewal may change a sum. A plain number and a counter that did not know of each
/// other are added up if their lives overlap. A node whose clock is behind one of them can move an end across its beginning.
fn may_join_lives(execution: &Execution, bounds: &FactBounds) -> bool {
    let KeyRequest::Commands(commands) = &execution.request else { return false };
    let facts = bounds.among(bounds.may[KEY]).filter(|event| event.is_of(ValueKind::Number));
    commands.iter().any(|(command, _)| matches!(command, RedisCommand::Expire(_) | RedisCommand::Persist))
        && facts.clone().any(|event| event.times.latest > execution.now)
        && facts.clone().filter(|event| event.intent.writes[KEY].is_some()).any(|write| {
            facts.clone().any(|add| add.intent.adds[KEY].is_some() && add.bit != write.bit && !add.has_seen(write))
        })
}

/// Checks the answer to a client, and what the node shows `after` the request.
fn expect(
    execution: &Execution,
    before: &PortReadings,
    after: &PortReadings,
    is_exact: bool,
) -> Result<Expectation, Breach> {
    let now = execution.now;
    let on_http = |http: Vec<ValueReading>| PortReadings { redis: None, http };
    let (intent, written) = match execution.request {
        KeyRequest::Commands(ref commands) => return expect_redis(commands, execution, before, after, is_exact),
        KeyRequest::Put { value, ttl, .. } => {
            let written = ValueReading { datum: Datum::Plain(value), end: now.saturating_add(ttl) };
            (Intent::of_write(value, ttl != FOREVER), vec![written])
        }
        KeyRequest::Delete { .. } | KeyRequest::Reaping => (Intent::of_delete(), Vec::new()),
        KeyRequest::Touch { ttl, is_missing } => {
            if is_exact {
                compare("http-answers", &is_missing, &before.http.is_empty())?;
            }
            let renewed = before.http.iter().map(|reading| ValueReading { end: now.saturating_add(ttl), ..*reading });
            (if is_missing { Intent::default() } else { Intent::of_renewal() }, renewed.collect())
        }
        KeyRequest::Add { amount, ttl, sum } => {
            let (old, end) = match before.http[..] {
                [] => (Some(0), FOREVER),
                [ValueReading { datum: Datum::Counter(old), end }] => (Some(old), end),
                _ => (None, FOREVER),
            };
            if is_exact {
                compare("http-answers", &sum, &old.map(|old| old + amount))?;
            }
            let (resets, sets_end) = (before.http.is_empty(), ttl.is_some());
            let mut intent = Intent { resets, sets_end, writes_value: true, ..Intent::default() };
            intent.add(KEY, amount);
            let end = ttl.map_or(end, |ttl| now.saturating_add(ttl));
            (
                intent,
                sum.map_or_else(|| before.http.clone(), |sum| vec![ValueReading { datum: Datum::Counter(sum), end }]),
            )
        }
    };
    let has_context =
        matches!(execution.request, KeyRequest::Put { context: Some(_), .. } | KeyRequest::Delete { context: Some(_) });
    if is_exact && !has_context {
        compare("own-writes", &after.http, &written)?;
    }
    Ok(Expectation { intent, shown: on_http(before.http.clone()), written: on_http(written), ..Expectation::default() })
}

fn expect_redis(
    commands: &[(RedisCommand, RedisReply)],
    execution: &Execution,
    before: &PortReadings,
    after: &PortReadings,
    is_exact: bool,
) -> Result<Expectation, Breach> {
    let mut key = RedisKey::new(before.redis, execution.now);
    for (command, reply) in commands {
        compare("redis-replies", &(command, reply), &(command, &key.execute(*command)))?;
    }
    if is_exact {
        compare("own-writes", &after.redis, &key.value)?;
    }
    // Exception `same-bytes`.
    if let ([only], Some(value)) = (&before.http[..], key.intent.writes[KEY])
        && only.datum == Datum::Plain(value)
        && key.intent.sets_end
        && commands.len() == 1
    {
        key.intent = Intent::of_renewal();
    }
    // Exception `old-forms`: an increment of a plain number writes the sum as a plain number.
    let was_plain = !key.intent.resets && !before.http.iter().any(|it| matches!(it.datum, Datum::Counter(_)));
    if let Some(ValueReading { datum: Datum::Plain(sum), .. }) =
        key.value.filter(|_| execution.release == Release::V0_2)
        && key.intent.adds[KEY].is_some()
        && (was_plain || key.intent.writes[KEY].is_some())
    {
        key.intent = Intent::of_write(sum, key.intent.sets_end);
    }
    let on_redis = |redis| PortReadings { redis, http: Vec::new() };
    let RedisKey { value, intent, placements, pops, .. } = key;
    Ok(Expectation { intent, shown: on_redis(before.redis), written: on_redis(value), placements, pops })
}

fn compare<T: PartialEq + Debug>(property: &'static str, found: &T, expected: &T) -> Result<(), Breach> {
    if found == expected { Ok(()) } else { Err((property, format!("found {found:?}, expected {expected:?}"))) }
}

fn violation((property, message): Breach) -> Violation {
    Violation { property, events: Vec::new(), message }
}
