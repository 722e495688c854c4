//! The changes that work on a key of any type.

use super::builder::{EntryBuilder, PreparedEntry, newest_expiry};
use super::change::{ExpiryChange, HyperLogLogWrite};
use super::delete::remove_collections;
use super::next_op::Replacement;
use crate::types::record::{DataType, Entry, Meta, Ttl, Unreadable, Value};
use crate::types::view::ShownValue;

pub(super) fn set(
    mut entry: EntryBuilder<'_>,
    value: Value,
    expiry: ExpiryChange,
) -> Result<PreparedEntry, Unreadable> {
    remove_collections(&mut entry, None)?;
    let Replacement { dots, resets } = entry.replace_seen(entry.siblings);
    let ignores_shards =
        entry.siblings.iter().any(|sibling| sibling.value.shard().is_some() && !entry.has_seen(sibling));
    let meta = Meta { resets, ignores_shards, ..Meta::default() };
    let expiry = entry.next.expiry_of(expiry);
    Ok(entry.finish(value, expiry, dots, meta.shared()))
}

/// Writes a HyperLogLog. The new value already includes everything that the key's visible values at this node have counted, so it
/// replaces all siblings.
pub(super) fn set_hyperloglog(
    mut entry: EntryBuilder<'_>,
    write: HyperLogLogWrite,
) -> Result<PreparedEntry, Unreadable> {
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

/// Deletes a key. For a session, the delete ignores the client's causal context, and ends the whole session that this node holds.
pub(super) fn delete(mut entry: EntryBuilder<'_>) -> Result<PreparedEntry, Unreadable> {
    entry.seen.context.take_if(|_| entry.siblings.is_session());
    remove_collections(&mut entry, None)?;
    let replacement = entry.replace_seen(entry.siblings);
    Ok(entry.finish_delete(replacement))
}

/// Gives the key's live values a new expiry. The op lists their siblings by dot, so it can't bring back a deleted value. For a
/// counter, a collection or a HyperLogLog, the op also writes a *renewal*: a sibling that only sets an expiry. It keeps the new
/// expiry in force if another node concurrently replaces the listed siblings.
pub(super) fn touch(entry: EntryBuilder<'_>, ttl: Ttl) -> Result<PreparedEntry, Unreadable> {
    let siblings = entry.siblings;
    let values = entry.values_on_http()?;
    let live = siblings.iter().filter(|sibling| values.iter().any(|value| value.has(sibling)));
    // A key of release 0.2.0 has only strings, legacy counter shards and legacy maps. Each of these siblings has its own expiry, so
    // the key needs no extra sibling (*renewal*) to carry the new expiry.
    let has_heads = siblings.has_new_forms();
    // The new expiry must win against the expiries of all siblings, even expired ones. The Redis port derives a value's one expiry
    // from several siblings, and these can include expired ones.
    let rival = if has_heads { newest_expiry(siblings.iter()) } else { newest_expiry(live.clone()) };
    let expiry = entry.next.expiry(ttl, rival);
    let with_heads = values.iter().filter(|value| value.combined.is_some() || value.is_hyperloglog());
    let renewed = with_heads.max_by_key(|value| value.newest.age());
    let mut prepared = match renewed {
        Some(value) if has_heads => {
            let earlier = entry.next.replace(siblings, |sibling| sibling.value.is_renewal() && value.has(sibling));
            let data_type = value.combined.as_ref().map_or(DataType::String, ShownValue::data_type);
            let meta =
                Meta { resets: earlier.resets, is_hyperloglog: value.is_hyperloglog(), ..entry.times_after(value) };
            entry.finish(Value::Renewal(data_type), expiry, earlier.dots, meta.shared())
        }
        _ => Entry { expiry, ..Entry::new(entry.key, None, Vec::new()) }.into(),
    };
    prepared.touch(live);
    Ok(prepared)
}
