//! Cache databases, as far as the replica knows them: which ops need no sync, and which ops are on the disk.
//!
//! A commit whose ops only write to caches skips its sync. These ops are applied, shown and pushed like any others, but a power
//! cut can take them back. The node then looks like one that was restored from an older copy, which incarnations allow for. The
//! next commit with another op syncs all that came before it. So the ops that are on the disk are always a prefix of the log:
//!
//! ```text
//! log:   1 SET session   2 SET cache   3 SET session   4 SET cache   5 SET cache   6 (staged)
//!        |----------------- synced ------------------|
//!        |------------------------------- applied -------------------------------|
//! ```
//!
//! A [`Statement`](super::Statement) has both version vectors. Links push by the applied one. A [`LinkView`](super::LinkView) shows
//! only the synced one, so acknowledgements, drains and trims never count on an op that a peer may lose. While a client waits for
//! peers, pushes ask for a sync.

use super::effect::View;
use super::op::Op;
use crate::causality::{NodeId, VersionVector};
use crate::types::key_name::{DATABASES, database_of};

/// A set of databases, with a bit for each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheDatabases(pub u16);

impl CacheDatabases {
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub fn has(self, database: usize) -> bool {
        self.0 >> database & 1 == 1
    }

    pub fn numbers(self) -> impl Iterator<Item = usize> {
        (0..DATABASES.len()).filter(move |database| self.has(*database))
    }

    pub fn has_key(self, key: &str) -> bool {
        !self.is_empty() && self.has(database_of(key))
    }

    /// Whether a stored key with this prefix can be in one of the databases.
    pub fn may_have_prefix(self, prefix: &str) -> bool {
        self.has_key(prefix) || self.numbers().any(|database| DATABASES[database].starts_with(prefix))
    }

    pub(super) fn common(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// Whether the commit of an op may skip its sync. A repeated request must find the op that has its idempotency key.
    pub(super) fn may_lose(self, op: &Op) -> bool {
        !self.is_empty()
            && op.publication.is_none()
            && op.idempotency_key.is_none()
            && !op.is_ordered
            && op.dot.origin.node != NodeId::GROUP
            && op.entries.iter().all(|entry| self.has_key(&entry.key))
    }
}

/// The ops of a log up to a position, which are all on the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncedOps {
    pub position: u64,
    pub vector: VersionVector,
}

impl View {
    /// Returns the visible ops that a power cut can't take back.
    pub fn synced_vector(&self) -> &VersionVector {
        self.synced.as_ref().map_or(&self.vector, |synced| &synced.vector)
    }

    pub fn synced_position(&self) -> u64 {
        self.synced.as_ref().map_or(self.position, |synced| synced.position)
    }

    /// Returns what is on the disk after a sync that begins now.
    pub fn after_sync(&self) -> SyncedOps {
        SyncedOps { position: self.position, vector: self.vector.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_meets_a_cache_if_one_of_its_keys_can() {
        let prefixes = ["", "d", "db1", "db1/", "db1/k", "db12/k", "db2/", "k"];
        let met = |bits| Vec::from_iter(prefixes.into_iter().filter(|it| CacheDatabases(bits).may_have_prefix(it)));
        assert_eq!(met(0b10), ["", "d", "db1", "db1/", "db1/k"]);
        assert_eq!(met(0b01), ["", "d", "db1", "k"]);
        assert!(met(0).is_empty());
    }
}
