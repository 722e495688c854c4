//! Writes a HyperLogLog.

use super::builder::{EntryBuilder, PreparedEntry};
use super::change::HyperLogLogWrite;
use super::next_op::Replacement;
use super::removal::remove_collections;
use crate::types::record::{Meta, Unreadable, Value};

/// The string has all that its node shows, so it replaces all siblings.
pub(super) fn write(mut entry: EntryBuilder<'_>, write: HyperLogLogWrite) -> Result<PreparedEntry, Unreadable> {
    let next = entry.next;
    let (times, expiry) = match entry.value_on_redis()?.filter(|_| write.is_continued) {
        Some(value) => (entry.times_after(&value), entry.expiry_after(&value, write.expiry.ttl())),
        None => (Meta { since: next.now, written: next.now, ..Meta::default() }, next.expiry_of(write.expiry)),
    };
    remove_collections(&mut entry, None)?;
    let Replacement { dots, resets } = next.replace_all(entry.siblings);
    let meta = Meta { resets, is_hyperloglog: true, ..times };
    Ok(entry.finish(Value::String(write.string), expiry, dots, meta.shared()))
}
