//! The replica's part of session databases. It decides in which databases writes get [creation dots](crate::types::CreationDots),
//! and records when an op ends a session, so that the clients that watch the key learn of it.
//!
//! A node makes creation dots only in databases that all members have reported as session databases, so one wrong setting changes
//! no key. Readers and deletes depend only on the key's record, and not on the settings.

use super::Replica;
use super::effect::KeyUpdate;
use crate::causality::Dot;
use crate::types::{DatabaseSet, Siblings};

/// How an entry changes whether its key is [ended](Siblings::is_ended), that is, hidden because it continues a deleted session.
/// This can't be derived from the op alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyEnding {
    /// After the entry, a stale sibling hides the whole key. The `hidden` siblings were visible before the entry, and are still
    /// stored.
    Ended { hidden: Vec<Dot> },
    /// The entry has replaced the last stale sibling, so older siblings are visible again.
    Revealed,
}

impl Replica {
    /// Returns the session databases that all members have reported.
    pub(super) fn confirmed_sessions(&self) -> DatabaseSet {
        self.links.sessions().fold(self.options.sessions, DatabaseSet::common)
    }

    /// Sets `update.ending` for the op `dot`, and counts the writes that have become stale. `ended_before` has the key's siblings
    /// before the update if a deleted session hid the key then (it was [ended](Siblings::is_ended)), and is `None` otherwise.
    pub(super) fn record_ending(&mut self, dot: Dot, ended_before: Option<Siblings>, update: &mut KeyUpdate) {
        let after = &update.siblings;
        let was_stale = |dot| ended_before.iter().flat_map(Siblings::stale).any(|stale| stale.dot == dot);
        self.statistics.stale_writes += after.stale().filter(|stale| !was_stale(stale.dot)).count() as u64;
        let older = || Vec::from_iter(after.unpacked().deletable().filter(|older| *older != dot));
        update.ending = match (ended_before.is_some(), after.is_ended()) {
            (false, false) => None,
            (false, true) => Some(KeyEnding::Ended { hidden: older() }),
            (true, true) => Some(KeyEnding::Ended { hidden: Vec::new() }),
            (true, false) => (!older().is_empty()).then_some(KeyEnding::Revealed),
        }
        .map(Box::new);
    }
}
