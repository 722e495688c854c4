//! Adds to a counter.

use super::builder::{EntryBuilder, PreparedEntry};
use super::change::{Add, ChangeError, ExpiryChange, Restart};
use super::delete::remove_collections;
use super::next_op::Replacement;
use crate::types::record::{CounterShard, Expiry, Meta, Unreadable, Value};
use crate::types::view::KeyValue;

/// Returns the value to which an increment adds; `None` if the increment creates a new counter.
fn continued<'a>(entry: &EntryBuilder<'a>, add: Add) -> Result<Option<KeyValue<'a>>, ChangeError> {
    if add.replaces_others {
        return Ok(entry.value_on_redis()?.filter(|value| value.number(add.amount.precision()).is_some()));
    }
    let mut values = entry.values_on_http()?;
    if values.len() > 1 || !values.iter().all(KeyValue::is_whole_counter) {
        return Err(ChangeError::NotACounter(entry.key.clone()));
    }
    Ok(values.pop())
}

/// Increments a counter. The write keeps the counter shards of other origins, and the *base*: the string to which the shards are
/// added. It replaces all other siblings.
pub(super) fn add(mut entry: EntryBuilder<'_>, add: Add) -> Result<PreparedEntry, ChangeError> {
    let Add { amount, ttl, .. } = add;
    let next = entry.next;
    let Some(value) = continued(&entry, add)? else {
        let expiry = ttl.map_or(Expiry::UNSET, |ttl| next.expiry(ttl, Expiry::UNSET));
        return Ok(restart(entry, Restart { base: None, amount }, ExpiryChange::Keep(expiry))?);
    };
    remove_collections(&mut entry, None)?;
    let members = value.members.iter().copied();
    let shard = next.own_shard(members.clone()).plus(amount);
    let strings = members.filter(|member| member.value.is_string());
    let base = strings.max_by_key(|string| string.age()).map(|string| string.dot);
    let Replacement { dots, resets } = next.replace(entry.siblings, |sibling| {
        let is_other_shard = sibling.value.is_shard() && value.has(sibling) && !next.is_own_shard(sibling);
        !is_other_shard && Some(sibling.dot) != base
    });
    let meta = Meta { resets, ..entry.times_after(&value) };
    let expiry = entry.expiry_after(&value, ttl);
    let mut prepared = entry.finish(
        Value::CounterShard(CounterShard { continues: base, ..shard }.into()),
        expiry,
        dots,
        meta.shared(),
    );
    prepared.sum = value.number(amount.precision()).map(|sum| (sum + amount).truncated());
    if ttl.is_some() {
        prepared.touch(value.members);
    }
    Ok(prepared)
}

/// Replaces the key's value with a new counter. An increment ignores the causal context: it replaces all siblings that the node
/// holds.
pub(super) fn restart(
    mut entry: EntryBuilder<'_>,
    restart: Restart,
    expiry: ExpiryChange,
) -> Result<PreparedEntry, Unreadable> {
    entry.seen.context = None;
    remove_collections(&mut entry, None)?;
    let next = entry.next;
    let Replacement { dots, resets } = next.replace_all(entry.siblings);
    let meta = Meta { since: next.now, written: next.now, resets, ..Meta::default() };
    let prepared = entry.finish(next.restarted_shard(restart), next.expiry_of(expiry), dots, meta.shared());
    Ok(PreparedEntry { sum: Some(restart.sum().truncated()), ..prepared })
}
