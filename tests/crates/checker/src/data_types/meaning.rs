//! Turns a request into an event: which earlier facts and ends it removes, by rule 1 and its documented exceptions.

use super::bounds::FactBounds;
use super::event::{Consequences, EventTimes, Intent, KEY, KeyEvent, SLOTS, mask, slots_of};
use super::explain::{ClientPort, Explanation};
use super::reading::{FOREVER, KINDS, Millis, PortReadings, Scalar, ValueKind, ValueReading};
use super::request::{ClockBounds, Execution, KeyRequest, OpIdentity, OpMask, Release};

/// For this long, nodes remember which increments a reset had seen.
const WEEK: Millis = 7 * 86_400_000;

/// A request that became an op, with the facts of its past.
pub(super) struct Interpreter<'a> {
    pub(super) execution: &'a Execution,
    pub(super) op: OpIdentity,
    pub(super) past: &'a FactBounds<'a>,
    /// The values that the request worked on. For reaping, the values that must stay.
    pub(super) shown: &'a PortReadings,
    /// The values that HTTP showed before the request.
    pub(super) listed: &'a [ValueReading],
}

impl Interpreter<'_> {
    /// `written` has the values that the request wrote or renewed, as they are after it.
    pub(super) fn event(&self, intent: Intent, written: &PortReadings) -> KeyEvent {
        let Execution { request, past, release, .. } = self.execution;
        let kinds = ValueKind::ALL.map(|kind| written.iter().any(|reading| reading.datum.kind() == kind));
        let end = written.iter().next().map_or(FOREVER, |reading| reading.end);
        let context = match request {
            KeyRequest::Put { context, .. } | KeyRequest::Delete { context } => *context,
            _ => None,
        };
        let mut reach = if intent.resets { self.reset(context) } else { self.change(&intent, kinds) };
        self.forget_old_resets(&mut reach);
        if *release != Release::Current {
            for kind in ValueKind::ALL.into_iter().filter(|kind| kind.is_collection()) {
                let loses = intent.writes_value && !kinds[kind as usize];
                if (intent.resets || loses) && self.past.of_kind(kind) != 0 {
                    self.allow_clearing(kind, context, &mut reach);
                }
            }
        }
        KeyEvent {
            op: self.op,
            bit: 1 << self.op.number,
            past: *past,
            times: self.times(&intent, kinds),
            intent,
            kinds,
            end,
            reach,
            has_copy: request.has_copy(),
            has_context: context.is_some(),
            is_old: *release == Release::V0_2,
        }
    }

    fn times(&self, intent: &Intent, kinds: [bool; KINDS]) -> EventTimes {
        let now = self.execution.now;
        // Exception `wrong-clock`: a plain number has no cluster time, so its writer's wall clock may count.
        let is_plain_number = matches!(intent.writes[KEY], Some(Scalar::Number(_)));
        let wall = if is_plain_number { self.op.hlc >> 16 } else { now };
        let (earliest, latest) = (now.min(wall), now.max(wall));
        let mut since = earliest;
        // A renewal also continues the lives of the values that Redis does not show.
        let continues = |kind: &ValueKind| kinds[*kind as usize] || intent.sets_end && !intent.writes_value;
        for kind in ValueKind::ALL.into_iter().filter(|kind| continues(kind) && !intent.resets) {
            let facts = slots_of(kind).fold(0, |facts, slot| facts | self.past.may[slot]);
            let life = self.past.among((facts | self.past.may_end) & !self.past.expired(kind, false));
            since = life.filter(|it| it.is_of(kind)).map(|it| it.times.since).fold(since, Millis::min);
        }
        // Exception `wrong-clock`: the source of a copy may be ahead.
        let source = if self.execution.request.has_copy() { self.execution.clocks } else { ClockBounds::default() };
        EventTimes {
            earliest,
            latest,
            raised: self.past.iter().map(|it| it.times.raised).fold(latest.max(source.time), Millis::max),
            stamp_limit: self
                .past
                .iter()
                .map(|it| it.times.stamp_limit + 1)
                .fold(self.op.hlc.max(source.stamp + 1), u64::max),
            since,
        }
    }

    /// A delete of the whole key takes what its client had seen.
    fn reset(&self, context: Option<OpMask>) -> Consequences {
        let Execution { past, release, .. } = *self.execution;
        let seen = context.unwrap_or(past) & past;
        let mut reach = Consequences { takes: [seen; SLOTS], takes_ends: seen, ..Consequences::default() };
        // Exception `whole-part`.
        for slot in (0..SLOTS).filter(|_| seen != past) {
            let adds = self.past.adds(slot);
            for unseen in self.past.among(adds & self.past.may[slot] & !seen) {
                let shard = self.past.among(adds & (unseen.past | unseen.bit));
                let shard = mask(shard.filter(|add| add.op.dot.origin == unseen.op.dot.origin));
                reach.takes[slot] &= !shard;
                // A counter shard that began after these increments were removed or hidden does not contain them.
                reach.may_take[slot] |= shard & seen & !self.past.certain(slot);
                reach.spares |= if slot == KEY { shard & self.past.may[KEY] } else { 0 };
            }
        }
        if release == Release::V0_2 && matches!(self.execution.request, KeyRequest::Add { .. }) {
            // Exception `old-forms`: an add through HTTP that finds nothing may leave what has expired.
            (reach.may_take, reach.may_take_ends) =
                (std::mem::take(&mut reach.takes), std::mem::take(&mut reach.takes_ends));
        }
        reach
    }

    /// Exception `old-forms`: the delete of a whole collection may go by time, and may forget the increments that it had
    /// seen. With a context, it may also leave elements that its client had seen.
    fn allow_clearing(&self, kind: ValueKind, context: Option<OpMask>, reach: &mut Consequences) {
        for slot in slots_of(kind) {
            reach.clears[slot] = true;
            reach.forgets[slot] |= self.execution.past;
            if context.is_some() {
                reach.may_take[slot] |= std::mem::take(&mut reach.takes[slot]);
            }
        }
    }

    /// Any other request continues the values that its node showed. It may remove the facts that rule 4 hides.
    fn change(&self, intent: &Intent, kinds: [bool; KINDS]) -> Consequences {
        let Execution { request, past, release, .. } = self.execution;
        let shown = self.explanation(self.shown.redis, &self.shown.http);
        let listed = if intent.sets_end && !intent.writes_value { self.explanation(None, self.listed) } else { shown };
        let is_reaping = *request == KeyRequest::Reaping;
        let mut reach = Consequences::default();
        for kind in ValueKind::ALL {
            let (events, hidden) = (self.past.of_kind(kind), self.past.threatened(kind));
            // Exception `losing-values`.
            let loses = intent.writes_value && !kinds[kind as usize];
            // Exception `old-forms`: an add through HTTP may leave them.
            let is_taken = loses && (*release != Release::V0_2 || matches!(request, KeyRequest::Commands(_)));
            // Exception `expired-key`.
            let is_expired = is_reaping && !self.shown.iter().any(|reading| reading.datum.kind() == kind);
            let doubtful = if loses || is_expired { events } else { hidden };
            reach.may_take_ends |= doubtful;
            for slot in slots_of(kind) {
                // Exceptions `losing-values` and `expired-key`, among the strings of a key.
                let replaces_losers = slot == KEY && (intent.adds[KEY].is_some() || is_reaping);
                reach.may_take[slot] |= if replaces_losers { events } else { doubtful } & !shown[slot];
                reach.takes[slot] |= if intent.removes[slot] {
                    *past
                } else if is_taken {
                    events
                } else {
                    0
                };
            }
            if kinds[kind as usize] && (kind.is_collection() || intent.sets_end) {
                // A renewal gives its end to all live values, and it stays that of the others.
                let ends_other = |it: &&KeyEvent| {
                    ValueKind::ALL.into_iter().any(|other| !kinds[other as usize] && self.past.can_end(it, other))
                };
                let others = mask(self.past.iter().filter(ends_other));
                let plain = if kind.is_collection() { 0 } else { !(shown[KEY] & listed[KEY]) };
                reach.takes_ends |= events & !hidden & !others & !plain;
            }
        }
        reach.may_take_ends |= reach.may_take[KEY];
        // Exception `expired-key`: a counter shard returns whole if its origin continues it.
        for slot in (0..SLOTS).filter(|_| is_reaping) {
            reach.forgets[slot] = reach.may_take[slot] & self.past.may[slot];
        }
        if intent.sets_end {
            reach.renews = shown.iter().fold(reach.takes_ends & self.past.kept_ends, |all, facts| all | facts);
            reach.renews_listed = reach.renews & !(shown[KEY] & !listed[KEY]);
        }
        reach
    }

    /// Returns the facts of some values; none if the key is inexact.
    fn explanation(&self, redis: Option<ValueReading>, http: &[ValueReading]) -> Explanation {
        let redis = redis.iter().map(|reading| (reading, ClientPort::Redis));
        let mut all = [0; SLOTS];
        for (reading, protocol) in redis.chain(http.iter().map(|reading| (reading, ClientPort::Http))) {
            let facts = self.past.explain(reading, protocol).unwrap_or_default();
            all = std::array::from_fn(|slot| all[slot] | facts[slot]);
        }
        all
    }

    /// Exception `week`.
    fn forget_old_resets(&self, reach: &mut Consequences) {
        for old in self.past.iter().filter(|old| old.times.earliest + WEEK <= self.execution.now) {
            for slot in 0..SLOTS {
                reach.forgets[slot] |= old.reach.takes[slot] | old.reach.may_take[slot];
            }
        }
    }
}
