//! Rule 1. Each command states facts, and removes some of those that its node has. A set of ops then decides which facts a node
//! *may* show, and which of these are *certain*. The two differ only by ends and by the named exceptions.

use super::cursor::GroupCursor;
use super::request::{EntryId, EntryTag, PendingRow, StreamExecution};
use crate::data_types::{Millis, OpMask};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StreamFact {
    /// The command found no stream, and created one.
    Beginning,
    /// The stream exists, and its last id is at least this one.
    LastId(EntryId),
    /// A client has set this end.
    Renewal(Millis),
    /// The end that a writer's node showed.
    End(Millis),
    Entry(EntryId, EntryTag),
    InGroup(u8, GroupFact),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum GroupFact {
    /// The group exists.
    Creation,
    Cursor(GroupCursor),
    /// The group has delivered the entry, or has started after it.
    Passed(EntryTag),
    StartedAfter(EntryId),
    Consumer(u8),
    Pending(EntryId, PendingRow),
}

#[derive(Debug)]
pub(super) struct StatedFact {
    pub(super) fact: StreamFact,
    pub(super) source: StreamExecution,
    removed_by: OpMask,
    doubted_by: OpMask,
}

/// The facts of all nodes. A fact's number is its index.
#[derive(Default)]
pub(super) struct FactLog(Vec<StatedFact>);

/// The facts of a node.
#[derive(Clone, Copy)]
pub(super) struct HeldFacts<'a> {
    all: &'a [StatedFact],
    ops: OpMask,
    /// Rule 4: a fact can be hidden only if an end lies between it and a beginning.
    hidden_before: Millis,
}

impl FactLog {
    pub(super) fn held(&self, ops: OpMask) -> HeldFacts<'_> {
        let facts = HeldFacts { all: &self.0, ops, hidden_before: 0 };
        let beginnings = facts.stated().filter(|it| it.fact == StreamFact::Beginning);
        let last_beginning = beginnings.map(|it| it.source.now).max().unwrap_or(0);
        let passed_ends = facts.possible().filter_map(|it| match it.fact {
            StreamFact::End(end) if end <= last_beginning => Some(end),
            _ => None,
        });
        HeldFacts { hidden_before: passed_ends.max().unwrap_or(0), ..facts }
    }

    /// Returns the number of the fact.
    pub(super) fn state(&mut self, source: StreamExecution, fact: StreamFact) -> usize {
        self.0.push(StatedFact { fact, source, removed_by: 0, doubted_by: 0 });
        self.0.len() - 1
    }

    /// States a fact that is never certain.
    pub(super) fn allow(&mut self, source: StreamExecution, fact: StreamFact) -> usize {
        let number = self.state(source, fact);
        self.0[number].doubted_by = source.bit();
        number
    }

    fn seen_by(&mut self, remover: StreamExecution) -> impl Iterator<Item = &mut StatedFact> {
        self.0.iter_mut().filter(move |it| it.source.is_in(remover.held()))
    }

    /// Makes the facts uncertain that the remover held but may not have shown.
    pub(super) fn doubt_hidden(&mut self, remover: StreamExecution, is_taken: impl Fn(&StreamFact) -> bool) {
        let hidden_before = self.held(remover.held()).hidden_before;
        let hidden = self.seen_by(remover).filter(|it| it.source.now < hidden_before && is_taken(&it.fact));
        hidden.for_each(|it| it.doubted_by |= remover.bit());
    }

    pub(super) fn remove_all(&mut self, remover: StreamExecution) {
        self.seen_by(remover).for_each(|it| it.removed_by |= remover.bit());
    }

    /// A client has not seen a hidden fact, so that one may stay.
    pub(super) fn remove(&mut self, remover: StreamExecution, is_taken: impl Fn(&StreamFact) -> bool) {
        let hidden_before = self.held(remover.held()).hidden_before;
        for taken in self.seen_by(remover).filter(|it| is_taken(&it.fact)) {
            if taken.source.now < hidden_before {
                taken.doubted_by |= remover.bit();
            } else {
                taken.removed_by |= remover.bit();
            }
        }
    }

    /// Makes facts uncertain that a command may have replaced.
    pub(super) fn doubt(&mut self, writer: StreamExecution, is_taken: impl Fn(&StreamFact) -> bool) {
        self.seen_by(writer).filter(|it| is_taken(&it.fact)).for_each(|it| it.doubted_by |= writer.bit());
    }

    /// Exception `expired-key`.
    pub(super) fn remove_garbage(&mut self, remover: StreamExecution, is_live: bool) {
        let before = if is_live { self.held(remover.past).hidden_before } else { Millis::MAX };
        self.seen_by(remover).filter(|it| it.source.now < before).for_each(|it| it.doubted_by |= remover.bit());
    }
}

impl<'a> HeldFacts<'a> {
    pub(super) fn with_ops(self, ops: OpMask) -> Self {
        Self { ops, ..self }
    }

    pub(super) fn get(self, number: usize) -> &'a StatedFact {
        &self.all[number]
    }

    /// Includes removed facts.
    pub(super) fn stated(self) -> impl Iterator<Item = &'a StatedFact> + Clone {
        self.all.iter().filter(move |it| it.source.is_in(self.ops))
    }

    pub(super) fn possible(self) -> impl Iterator<Item = &'a StatedFact> + Clone {
        self.stated().filter(move |it| self.is_possible(it))
    }

    pub(super) fn is_possible(self, stated: &StatedFact) -> bool {
        stated.removed_by & self.ops == 0
    }

    pub(super) fn certain(self) -> impl Iterator<Item = &'a StatedFact> {
        self.stated().filter(move |it| self.is_certain(it))
    }

    pub(super) fn is_certain(self, stated: &StatedFact) -> bool {
        (stated.removed_by | stated.doubted_by) & self.ops == 0 && stated.source.now >= self.hidden_before
    }
}
