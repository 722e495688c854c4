//! The version of a key, by which `WATCH` tells whether the key has changed. In an ordered database, the client's node reads the
//! version, and the primary compares it.

use crate::causality::{Dot, WallMs};
use crate::types::record::{Expiry, Siblings};
use crate::types::view::values;

/// The siblings of a key's live values, with their expiries, sorted. Counter shards are unpacked, so the version is the same on
/// every node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyVersion(pub Vec<(Dot, Expiry)>);

impl KeyVersion {
    pub(super) fn of(record: &Siblings, now: WallMs) -> Self {
        let record = record.unpacked();
        let members = values::on_http(&record, now).flat_map(|value| value.members);
        let mut siblings = Vec::from_iter(members.map(|member| (member.dot, member.expiry)));
        siblings.sort_unstable();
        Self(siblings)
    }

    pub fn memory_bytes(&self) -> usize {
        size_of_val(&self.0[..])
    }
}
