//! The version of a key, by which `WATCH` tells whether the key has changed. In an ordered database, the client's node reads the
//! version, and the primary compares it.

use crate::causality::{Dot, WallMs};
use crate::types::record::{Expiry, Siblings};
use crate::types::view::values;

/// The siblings of a key's live values, with their expiries, sorted.
#[derive(Clone, Debug, Default)]
pub struct KeyVersion {
    /// The siblings as one node stores them. Release 0.6.0 sends and compares only these.
    pub stored: Vec<(Dot, Expiry)>,
    /// The siblings after unpacking, which are the same on every node; `None` unless the record is packed.
    pub unpacked: Option<Vec<(Dot, Expiry)>>,
}

impl KeyVersion {
    pub(super) fn of(record: &Siblings, now: WallMs) -> Self {
        let list = |record: &Siblings| {
            let members = values::on_http(record, now).flat_map(|value| value.members);
            let mut list = Vec::from_iter(members.map(|member| (member.dot, member.expiry)));
            list.sort_unstable();
            list
        };
        Self { stored: list(record), unpacked: record.is_packed().then(|| list(&record.unpacked())) }
    }

    /// Whether the key is the same as at the `watched` version.
    pub fn is_same_as(&self, watched: &Self) -> bool {
        let unpacked = self.unpacked.as_ref().unwrap_or(&self.stored);
        match &watched.unpacked {
            Some(watched) => watched == unpacked,
            // Release 0.6.0 sends no `unpacked` list even for a packed record, so `watched.stored` may be in either form.
            None => watched.stored == *unpacked || watched.stored == self.stored,
        }
    }

    pub fn memory_bytes(&self) -> usize {
        size_of_val(&self.stored[..]) + self.unpacked.as_deref().map_or(0, size_of_val)
    }
}
