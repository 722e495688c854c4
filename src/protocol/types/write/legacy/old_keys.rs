//! Writes the counters and hashes of release 0.2.0.

use std::sync::Arc;

use crate::causality::Hlc;
use crate::types::record::{Entry, Expiry, LegacyValue, MARK_TTL_MS, Number, Precision, Sibling, Siblings, Ttl, Value};
use crate::types::versions::{Form, MinProtocol};
use crate::types::view::legacy::forms::{merged_map, old_map, old_part};
use crate::types::view::legacy::old_keys::{expiry_of, unexpired};
use crate::types::view::{Collection, KeyValue};
use crate::types::write::builder::{EntryBuilder, PreparedEntry};
use crate::types::write::change::{
    Add, Change, ChangeError, ElementChange, ElementChanges, ElementEdit, ExpiryChange, Restart,
};
use crate::types::write::next_op::NextOp;

/// Whether a change of a counter or a hash must have an old form. A key that has new forms keeps them.
pub(in crate::types::write) fn is_needed(writable: MinProtocol, change: &Change, key: &Siblings) -> bool {
    !writable.max(change.min_protocol()).has(Form::Lives) && !key.has_new_forms()
}

fn whole(amount: Number) -> i128 {
    debug_assert_eq!(amount.precision(), Precision::Whole, "float increments need protocol 5");
    amount.truncated()
}

/// Returns the entry that writes a value in place of all siblings.
fn overwrite(entry: EntryBuilder<'_>, value: Value, expiry: ExpiryChange) -> PreparedEntry {
    let sum = old_part(&value);
    let entry = Entry { replaces: entry.siblings.dots().collect(), ..entry.next.set(entry.key, value, expiry) };
    PreparedEntry { sum, ..entry.into() }
}

/// A number that was written as a string stays one. If two nodes made an old part of it, it would count twice.
pub(in crate::types::write) fn restart(
    entry: EntryBuilder<'_>,
    restart: Restart,
    expiry: ExpiryChange,
) -> PreparedEntry {
    let value = match restart.base {
        Some(_) => restart.sum().to_string().into(),
        None => LegacyValue::Part(whole(restart.amount).into()).into(),
    };
    overwrite(entry, value, expiry)
}

pub(in crate::types::write) fn add(entry: EntryBuilder<'_>, add: Add) -> Result<PreparedEntry, ChangeError> {
    if !add.replaces_others {
        return match entry.values_on_http()?.iter().all(KeyValue::is_counter) {
            true => Ok(add_to_part(entry, add)),
            false => Err(ChangeError::NotACounter(entry.key)),
        };
    }
    let (base, kept) = match entry.value_on_redis()? {
        Some(KeyValue { combined: None, newest, .. }) => (newest.value.base(Precision::Whole), newest.expiry),
        Some(_) => return Ok(add_to_part(entry, add)),
        None => (None, Expiry::UNSET),
    };
    let expiry = add.ttl.map_or(ExpiryChange::Keep(kept), ExpiryChange::Set);
    Ok(restart(entry, Restart { base, amount: add.amount }, expiry))
}

/// Replaces this origin's part, and all siblings that are no parts.
fn add_to_part(entry: EntryBuilder<'_>, Add { amount, ttl, .. }: Add) -> PreparedEntry {
    let EntryBuilder { next, siblings, key, .. } = entry;
    let live = unexpired(siblings, next.now).filter(|sibling| sibling.value.is_part());
    let has_live_part = live.clone().next().is_some();
    let amount = whole(amount);
    let mut total = amount;
    let mut entry = Entry::new(key, None, Vec::new());
    for sibling in siblings.iter() {
        let is_own = next.is_own(sibling.dot);
        match (old_part(&sibling.value), expiry_of(siblings, sibling).is_live(next.now)) {
            (Some(before), true) if is_own => {
                total = total.wrapping_add(before);
                entry.replaces.push(sibling.dot);
            }
            (Some(_), true) => entry.touches.extend(ttl.and(Some(sibling.dot))),
            // An expired part without an expiry of its own must go, or it would inherit that of the new part.
            (Some(_), false) if !is_own && has_live_part && sibling.expiry.is_set() => {}
            (None, _) | (_, false) => entry.replaces.push(sibling.dot),
        }
    }
    let newest = live.clone().map(|part| expiry_of(siblings, part)).max().unwrap_or(Expiry::UNSET);
    entry.expiry = ttl.map_or(newest, |ttl| next.expiry(ttl, newest));
    entry.value = Some(LegacyValue::Part(total.into()).into());
    let sum = live.filter_map(|part| old_part(&part.value)).fold(amount, i128::wrapping_add);
    PreparedEntry { sum: Some(sum), ..entry.into() }
}

/// Returns the entry that writes a whole map. `expiry` is `None` if no field is left.
pub(in crate::types::write) fn write_hash(
    entry: EntryBuilder<'_>,
    changes: ElementChanges,
    expiry: Option<ExpiryChange>,
) -> Result<PreparedEntry, ChangeError> {
    let next = entry.next;
    let stored = merged_map(unexpired(entry.siblings, next.now));
    let mut shared = stored.filter(|map| changes.continued.is_some() || map.is_empty()).unwrap_or_default();
    let map = Arc::make_mut(&mut shared);
    map.drop_old_marks(next.now);
    // A merged map may be over the limit. It can still shrink.
    let allowed = map.stored_bytes().max(changes.max_value_bytes);
    // Stamps must not be behind cluster time, by which marks are dropped.
    let stamp = next.hlc.max(Hlc::at(next.now));
    for change in changes.elements.values() {
        map.set(&change.name, change.value.as_deref(), stamp);
    }
    if map.stored_bytes() > allowed {
        return Err(ChangeError::LegacyHashTooLarge(changes.max_value_bytes));
    }
    let expiry = expiry.unwrap_or(ExpiryChange::Set(Ttl::Millis(MARK_TTL_MS)));
    Ok(overwrite(entry, LegacyValue::Map(shared).into(), expiry))
}

/// Returns the [stamp](crate::types::Meta::over) up to which a change replaces its field in old maps.
pub(in crate::types::write) fn stamp_over(next: NextOp, continued: Option<&Collection>, change: &ElementChange) -> Hlc {
    let Some(collection) = continued else { return Hlc(0) };
    let overwritten = if let ElementEdit::Add(_) = change.edit { None } else { Some(next.hlc) };
    collection.legacy.stamp_over(&change.name, &change.stored, overwritten)
}

/// Whether an old map stays beside a head that continues `value`. It does if it is a part of the value, because it has elements
/// in itself. Returns `None` for any other head.
pub(in crate::types::write) fn outlasts_write(head: &Sibling, value: &KeyValue<'_>) -> Option<bool> {
    old_map(&head.value).map(|_| value.has(head))
}

/// Returns the expiry of the first head over old forms. It must win against theirs, so that the end stays as it was shown.
/// Returns `None` if the key has new forms already.
pub(in crate::types::write) fn kept_expiry(key: &Siblings, value: &KeyValue<'_>) -> Option<Expiry> {
    if key.has_new_forms() {
        return None;
    }
    let shown = value.life.expiry;
    let newest = value.members.iter().map(|member| member.expiry).fold(shown, Expiry::max);
    Some(if newest == shown { shown } else { Expiry { stamp: Hlc(newest.stamp.0.saturating_add(1)), ..shown } })
}
