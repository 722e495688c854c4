//! Holds what a node shows against its facts.

use super::facts::{GroupFact, HeldFacts, StatedFact, StreamFact};
use super::request::{StreamListing, StreamReading};
use super::{StreamVerdict, require};
use crate::data_types::{Millis, OpMask};

impl StreamFact {
    fn proves_stream(&self) -> bool {
        !matches!(self, Self::Renewal(_) | Self::End(_))
    }

    /// Whether both are values of one entry, or of one pending entry.
    fn competes_with(&self, other: &Self) -> bool {
        use GroupFact::Pending;
        match (self, other) {
            (Self::Entry(id, _), Self::Entry(other, _)) => id == other,
            (Self::InGroup(group, Pending(id, _)), Self::InGroup(other_group, Pending(other, _))) => {
                (group, id) == (other_group, other)
            }
            _ => false,
        }
    }
}

impl StatedFact {
    fn is_newer_than(&self, other: &Self) -> bool {
        let age = |it: &Self| it.source.op.map(|op| (op.hlc, op.dot));
        age(self) > age(other)
    }
}

impl StreamListing {
    /// Returns its entries, consumers and pending entries.
    fn facts(&self) -> Vec<StreamFact> {
        let mut facts = Vec::from_iter(self.entries.iter().map(|(id, tag)| StreamFact::Entry(*id, *tag)));
        for (name, group) in &self.groups {
            let consumers = group.consumers.iter().copied().map(GroupFact::Consumer);
            let pending = group.pending.iter().map(|(id, row)| GroupFact::Pending(*id, *row));
            facts.extend(consumers.chain(pending).map(|fact| StreamFact::InGroup(*name, fact)));
        }
        facts
    }
}

impl HeldFacts<'_> {
    pub(super) fn judge(self, reading: Option<&StreamReading>) -> StreamVerdict {
        let Some(StreamReading { listing, undelivered }) = reading else {
            let lost = self.certain().find(|it| it.fact.proves_stream());
            return require(lost.is_none(), "nothing-lost", lost);
        };
        let shown = listing.facts();
        self.judge_shown(listing, &shown)?;
        self.judge_missing(listing, &shown)?;
        self.judge_end(listing.end)?;
        undelivered.iter().try_for_each(|(group, batch)| self.judge_batch(*group, listing, batch))
    }

    fn judge_shown(self, listing: &StreamListing, shown: &[StreamFact]) -> StreamVerdict {
        let expired = self.expired();
        let possible = Vec::from_iter(self.possible());
        let judge = |is_source: &dyn Fn(&StreamFact) -> bool, what: &dyn std::fmt::Debug| {
            let mut sources = possible.iter().filter(|it| is_source(&it.fact)).map(|it| &it.source);
            require(sources.clone().next().is_some(), "removed-stays-away", what)?;
            require(sources.clone().any(|source| !source.is_in(expired)), "expired-stays-away", what)?;
            require(sources.any(|source| source.now < listing.end), "end-within-its-time", what)
        };
        judge(&StreamFact::proves_stream, listing)?;
        for group in listing.groups.keys() {
            judge(&|fact| *fact == StreamFact::InGroup(*group, GroupFact::Creation), group)?;
        }
        shown.iter().try_for_each(|shown| judge(&|fact| fact == shown, shown))
    }

    fn judge_missing(self, listing: &StreamListing, shown: &[StreamFact]) -> StreamVerdict {
        for stated in self.certain() {
            match &stated.fact {
                StreamFact::LastId(id) => require(*id <= listing.last_id, "ids-grow", stated)?,
                StreamFact::InGroup(group, fact) if !listing.groups.contains_key(group) => {
                    require(*fact != GroupFact::Creation, "nothing-lost", stated)?;
                }
                fact @ (StreamFact::Entry(..)
                | StreamFact::InGroup(_, GroupFact::Consumer(_) | GroupFact::Pending(..)))
                    if !shown.contains(fact) =>
                {
                    let winner = shown.iter().find(|other| other.competes_with(fact));
                    require(winner.is_some(), "nothing-lost", stated)?;
                    let is_newer = self.possible().any(|it| Some(&it.fact) == winner && it.is_newer_than(stated));
                    require(is_newer, "newest-wins", stated)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Rule 3. Any writer's end may hold, unless the newest renewal is certain and reaches past all writes.
    fn judge_end(self, end: Millis) -> StreamVerdict {
        require(self.possible().any(|it| it.fact == StreamFact::End(end)), "one-end", end)?;
        let renewals = self.stated().filter(|it| matches!(it.fact, StreamFact::Renewal(_)));
        let Some(newest) = renewals.clone().max_by_key(|it| it.source.now) else { return Ok(()) };
        let has_tie =
            renewals.clone().any(|it| it.source.now == newest.source.now && !it.source.is_in(newest.source.held()));
        match newest.fact {
            StreamFact::Renewal(set) if self.stated().all(|it| it.source.now < set) => {
                require(set == end || has_tie || !self.is_certain(newest), "one-end", (end, newest))
            }
            _ => Ok(()),
        }
    }

    /// Rule 4: returns the ops whose writes had expired when another node began the stream anew.
    fn expired(self) -> OpMask {
        let mut expired = 0;
        for beginning in self.certain().filter(|it| it.fact == StreamFact::Beginning).map(|it| it.source) {
            let writers = self.stated().map(|it| &it.source);
            let unaware = writers.clone().filter(|it| !beginning.is_in(it.held())).fold(0, |ops, it| ops | it.bit());
            let concurrent = unaware & !beginning.past;
            // A writer that had only some of these ops may have found both lives alive, and joined them.
            let is_joined =
                writers.filter(|it| !it.is_in(unaware)).any(|it| ![0, concurrent].contains(&(it.past & concurrent)));
            let mut earlier = self.with_ops(unaware).possible().filter(|it| it.source.is_in(concurrent));
            if !is_joined && !earlier.any(|it| matches!(it.fact, StreamFact::End(end) if end > beginning.now)) {
                expired |= concurrent;
            }
        }
        expired
    }
}
