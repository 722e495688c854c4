//! The replica's part of session databases: it decides where [births](crate::types::CreationDots) may be made, and tells watches of ended keys.
//!
//! A node makes births only in databases that all members have named, so one wrong setting changes no key.
//! Readers and deletes go by the record alone.

use super::Replica;
use super::effect::KeyUpdate;
use crate::causality::Dot;
use crate::types::{DatabaseSet, Siblings};

/// How an entry has changed whether its key is [ended](Siblings::is_ended). The op alone does not tell that.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyEnding {
    /// The key is ended after the entry. These siblings were shown before it, and are still stored.
    Ended { hidden: Vec<Dot> },
    /// The entry has taken the last stale sibling, and so shows older siblings again.
    Revealed,
}

impl Replica {
    /// Returns the session databases that all members have named.
    pub(super) fn confirmed_sessions(&self) -> DatabaseSet {
        self.links.sessions().fold(self.options.sessions, DatabaseSet::common)
    }

    /// Notes in an update by the op `dot` how it has changed whether its key is ended, and counts the writes that have become stale.
    /// `ended_before` is the key before the update, if it was ended.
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
