//! Judges what nodes show of one key that holds HyperLogLogs. The oracle knows commands, their times, and who had seen which.
//! Its properties have the meaning of those for [data types](crate::data_types), with one exception to rule 1: a `PFADD` writes
//! all elements that its node showed.
//!
//! Once a clock is wrong, the oracle no longer looks for lost elements or judges the expiry.

use std::collections::BTreeMap;

use crate::Violation;
use crate::data_types::{FOREVER, Millis, OpMask};

/// A bit for each element. No two elements share a register, so counts are exact.
pub type ElementMask = u16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HllReading {
    pub elements: ElementMask,
    pub end: Millis,
}

/// Reads what a node's Redis port shows at a cluster time.
pub type HllProbe<'a> = &'a dyn Fn(Millis) -> Option<HllReading>;

/// A time to live may be [`FOREVER`].
#[derive(Clone, Copy, Debug)]
pub enum HllCommand {
    Add(ElementMask),
    /// A `SET` of a HyperLogLog, without an end.
    Set(ElementMask),
    Expire(Millis),
    Del,
}

/// The commands of one op. An op that reaps expired values has none.
pub struct HllRequest<'a> {
    pub commands: &'a [HllCommand],
    /// 0 if the node made no op.
    pub op: OpMask,
    pub past: OpMask,
    pub now: Millis,
    /// What the node showed.
    pub before: Option<HllReading>,
}

#[derive(Default)]
struct HllEvent {
    op: OpMask,
    past: OpMask,
    now: Millis,
    after: Option<HllReading>,
    is_reaping: bool,
    /// Whether it takes the place of all that it had seen, as all ops do except those that renew or reap.
    overwrites: bool,
    /// Whether it deletes the key, or begins it anew.
    resets: bool,
    sets_end: bool,
}

impl HllEvent {
    /// Runs the commands as one Redis would.
    fn of(&HllRequest { commands, op, past, now, before }: &HllRequest<'_>) -> Self {
        let mut event = Self { op, past, now, after: before, is_reaping: commands.is_empty(), ..Self::default() };
        for command in commands {
            match (*command, &mut event.after) {
                (HllCommand::Add(elements), Some(value)) => {
                    value.elements |= elements;
                    event.overwrites = true;
                }
                (HllCommand::Add(elements) | HllCommand::Set(elements), _) => {
                    event.reset(Some(HllReading { elements, end: FOREVER }));
                }
                (HllCommand::Del, _) => event.reset(None),
                (HllCommand::Expire(ttl), Some(value)) => {
                    value.end = now.saturating_add(ttl);
                    // Exception `old-end`.
                    event.sets_end = ttl != FOREVER || !event.resets;
                }
                (HllCommand::Expire(_), None) => {}
            }
        }
        event
    }

    fn reset(&mut self, after: Option<HllReading>) {
        *self = Self { after, overwrites: true, resets: true, sets_end: false, ..*self };
    }

    fn has_seen(&self, other: &Self) -> bool {
        self.past & other.op != 0
    }

    fn written(&self) -> ElementMask {
        self.after.filter(|_| self.overwrites).map_or(0, |value| value.elements)
    }

    fn end(&self) -> Option<Millis> {
        Some(self.after?.end).filter(|_| !self.is_reaping)
    }
}

#[derive(Default)]
pub struct HllOracle {
    events: Vec<HllEvent>,
    observed: BTreeMap<OpMask, Option<HllReading>>,
    /// Exception `wrong-clock`: once it is set, the oracle compares no times.
    pub has_wrong_clocks: bool,
    /// How many of the judged states had concurrent writes.
    pub unions: u64,
}

impl HllOracle {
    /// Judges what a node shows after a request, and records its op.
    pub fn execute(&mut self, request: &HllRequest<'_>, read: HllProbe<'_>) -> Result<(), Violation> {
        let event = HllEvent::of(request);
        let shown = read(request.now);
        require(if event.is_reaping { "invisible-removal" } else { "own-writes" }, shown == event.after, shown)?;
        // Without an op, a concurrent delete would take the elements.
        require("nothing-lost", request.op != 0 || event.written() == 0, shown)?;
        self.events.push(event);
        Ok(())
    }

    /// Judges a node that has the ops `held`.
    pub fn observe(&mut self, held: OpMask, read: HllProbe<'_>) -> Result<(), Violation> {
        let shown = read(0);
        if let Some(first) = self.observed.insert(held, shown) {
            return require("same-ops-same-values", shown == first, shown);
        }
        let end = shown.map_or(FOREVER, |value| value.end);
        require("time-alone", read(end - 1) == shown && (end == FOREVER || read(end).is_none()), shown)?;
        let all = Vec::from_iter(self.events.iter().filter(|event| event.op & held != 0));
        let mut writes = all.clone();
        writes.retain(|write| write.written() != 0 && !all.iter().any(|it| it.overwrites && it.has_seen(write)));
        self.unions += u64::from(writes.len() > 1);
        let state = HllState { all, writes, shown };
        require("removed-stays-away", state.elements() & !state.written_since(0) == 0, shown)?;
        if !self.has_wrong_clocks {
            state.writes.iter().try_for_each(|write| state.judge_write(write))?;
            state.judge_end()?;
        }
        Ok(())
    }
}

struct HllState<'a> {
    all: Vec<&'a HllEvent>,
    /// Those that no client has overwritten.
    writes: Vec<&'a HllEvent>,
    /// Before any end.
    shown: Option<HllReading>,
}

impl HllState<'_> {
    fn elements(&self) -> ElementMask {
        self.shown.map_or(0, |value| value.elements)
    }

    fn written_since(&self, time: Millis) -> ElementMask {
        self.writes.iter().filter(|write| write.now >= time).fold(0, |elements, write| elements | write.written())
    }

    /// Whether an end after the write had passed when a node reaped values, or began the key anew.
    fn may_have_expired(&self, write: &HllEvent) -> bool {
        let mut ends = self.all.iter().filter(|it| !write.has_seen(it)).filter_map(|it| it.end());
        ends.any(|end| end > write.now && self.all.iter().any(|it| (it.resets || it.is_reaping) && it.now >= end))
    }

    fn judge_write(&self, write: &HllEvent) -> Result<(), Violation> {
        let shown = self.shown;
        if self.may_have_expired(write) {
            return Ok(());
        }
        require("nothing-lost", write.written() & !self.elements() == 0, shown)?;
        require("end-within-its-time", shown.is_some_and(|value| value.end > write.now), shown)?;
        let renewals = self.all.iter().filter(|it| it.sets_end && !it.overwrites);
        let mut earlier = self.writes.iter().chain(renewals).filter(|it| !it.resets || it.now < write.now);
        if write.resets && earlier.all(|it| it.end() <= Some(write.now)) {
            require("expired-stays-away", self.elements() & !self.written_since(write.now) == 0, shown)?;
        }
        Ok(())
    }

    /// The newest end holds, unless it was removed or would hide a later write.
    fn judge_end(&self) -> Result<(), Violation> {
        let Some(HllReading { end, .. }) = self.shown else { return Ok(()) };
        require("one-end", self.all.iter().any(|it| it.end() == Some(end)), self.shown)?;
        for setter in self.all.iter().filter(|it| it.sets_end) {
            let yields_to = |other: &&HllEvent| {
                (other.sets_end && other.op != setter.op && other.now >= setter.now)
                    || ((other.resets || other.is_reaping) && other.has_seen(setter))
                    || setter.end() <= Some(other.now)
            };
            require("one-end", setter.end() == Some(end) || self.all.iter().any(yields_to), self.shown)?;
        }
        Ok(())
    }
}

fn require(property: &'static str, holds: bool, shown: Option<HllReading>) -> Result<(), Violation> {
    if holds {
        Ok(())
    } else {
        Err(Violation { property, events: Vec::new(), message: format!("a node shows {shown:?}") })
    }
}
