//! Small collections, as their cache has them.

use std::sync::Arc;

use causeway_protocol::types::{Name, Siblings};

use super::hot_keys::Cached;
use crate::StorageError;

/// A collection is cached whole if it has at most so many records, of so many bytes in all. Starting a read of a range takes
/// as long as reading dozens of records.
pub(crate) const SMALL_RECORDS: u64 = 64;
const SMALL_BYTES: usize = 32 << 10;

/// All records of a key's elements, in order.
#[derive(Clone)]
pub(crate) struct SmallCollection(pub(crate) Arc<[(Name, Siblings)]>);

impl SmallCollection {
    /// Returns `None` if the records are too large.
    pub(crate) fn read(
        records: impl Iterator<Item = Result<(Name, Siblings), StorageError>>,
    ) -> Result<Option<Self>, StorageError> {
        let mut all = Vec::new();
        let mut bytes = 0;
        for record in records {
            let (name, siblings) = record?;
            bytes += siblings.memory_bytes();
            if bytes > SMALL_BYTES {
                return Ok(None);
            }
            all.push((name, siblings));
        }
        Ok(Some(Self(all.into())))
    }

    pub(crate) fn get(&self, name: &Name) -> Siblings {
        self.0.binary_search_by(|(other, _)| other.cmp(name)).map(|at| self.0[at].1.clone()).unwrap_or_default()
    }
}

impl Cached for SmallCollection {
    fn memory_bytes(&self) -> usize {
        self.0.iter().map(|it| size_of_val(it) + 2 * it.0.as_bytes().len() + it.1.memory_bytes()).sum()
    }
}
