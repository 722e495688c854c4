//! The forms of protocol 3, which release 0.2.0 stored: whole [maps](map), and parts of counters without resets.
//!
//! A key that has only these forms reads as it did in that release, and a node writes them while a peer is older. They are
//! never converted: if two nodes did that at once, increments would count twice and deleted fields would return. Beside
//! new forms they count as heads of the key's first life.

mod map;
#[cfg(test)]
mod tests;

pub use map::{Field, MARK_TTL_MS, Map};
pub(super) use map::{merged_map, write_map};

use super::change::{Life, NextOp};
use super::collection::Collection;
use super::counter::{Add, NotACounter, Restart};
use super::entry::{Entry, Key};
use super::expiry::Expiry;
use super::key_state::{KeyValue, Port, newest_value};
use super::lifetime::Lifetime;
use super::rewrite::{ChangeError, PreparedEntry};
use super::siblings::{Sibling, Siblings};
use super::value::{ShownValue, Value};
use crate::causality::{Hlc, WallMs};

/// The beginning of the life to which all old forms belong.
pub(super) const SINCE: WallMs = WallMs(0);

fn old_part(value: &Value) -> Option<i128> {
    if let Value::OldPart(part) = value { Some(*part) } else { None }
}

/// Returns what a value adds to a counter as an old part.
pub(super) fn amount(value: &Value) -> i128 {
    old_part(value).unwrap_or(0)
}

/// Returns what an old part or map says as a head. The expiry of a map without fields is only that of its marks.
pub(super) fn head(sibling: &Sibling) -> Option<Lifetime> {
    let is_head = old_part(&sibling.value).is_some() || sibling.value.map().is_some_and(|map| !map.is_empty());
    is_head.then(|| Lifetime { since: SINCE, ..Lifetime::of_plain(sibling) })
}

pub(super) fn fingerprint(value: &Value, field: &mut impl FnMut(&[u8])) {
    value.map().into_iter().for_each(|map| map.fingerprint_stamps(field));
}

/// Iterates over the siblings, each with the expiry that holds for it. A part that never got one has the greatest of the
/// other parts, because one node may count while another sets the expiry.
fn with_expiries(siblings: &Siblings) -> impl Iterator<Item = (&Sibling, Expiry)> + Clone {
    let inherited = siblings.parts().map(|part| part.expiry).max().unwrap_or(Expiry::UNSET);
    siblings.iter().map(move |sibling| match sibling.value {
        Value::OldPart(_) if !sibling.expiry.is_set() => (sibling, inherited),
        Value::OldMap(_) => (sibling, map::expiry_of(sibling, siblings)),
        _ => (sibling, sibling.expiry),
    })
}

fn unexpired(siblings: &Siblings, now: WallMs) -> impl Iterator<Item = (&Sibling, Expiry)> + Clone {
    with_expiries(siblings).filter(move |(_, expiry)| expiry.is_live(now))
}

/// Returns the counter and the hash of a key without new forms. Each consists of its live siblings, and has the latest end.
pub(super) fn values(siblings: &Siblings, now: WallMs) -> [Option<KeyValue<'_>>; 2] {
    let value = |is_member: fn(&Value) -> bool, combine: fn(&[&Sibling]) -> Option<ShownValue>| {
        let live = unexpired(siblings, now).filter(|(sibling, _)| is_member(&sibling.value));
        let expiry = live.clone().map(|(_, expiry)| expiry).reduce(Expiry::last_to_end)?;
        let members: Vec<_> = live.map(|(sibling, _)| sibling).collect();
        let written = members.iter().filter_map(|it| head(it)).map(|head| head.written).max()?;
        KeyValue::new(Some(combine(&members)?), members, Lifetime { since: SINCE, written, expiry })
    };
    [
        value(
            |it| old_part(it).is_some(),
            |parts| Some(ShownValue::Counter(parts.iter().map(|it| amount(&it.value)).fold(0, i128::wrapping_add))),
        ),
        value(
            |it| it.map().is_some(),
            |maps| {
                let map = merged_map(maps.iter().copied()).filter(|map| !map.is_empty())?;
                Some(ShownValue::Collection(Collection::of_old(map)))
            },
        ),
    ]
}

/// Counts as the stored totals of release 0.2.0 do: all parts are one value, and so are all maps.
pub(super) fn value_count(siblings: &Siblings) -> usize {
    let (mut strings, mut counters, mut maps) = (0, 0, 0);
    for sibling in siblings.iter() {
        match sibling.value {
            Value::OldPart(_) => counters = 1,
            Value::OldMap(_) => maps = 1,
            _ => strings += 1,
        }
    }
    strings + counters + maps
}

/// Iterates over the siblings of a key without new forms, each with the time from which it may be removed, if ever. The
/// newest string stays for as long as the others.
pub(super) fn removable(siblings: &Siblings) -> impl Iterator<Item = (&Sibling, Option<WallMs>)> {
    let own = with_expiries(siblings).map(|(sibling, expiry)| (sibling, expiry.removable_at()));
    let newest = siblings.newest().filter(|it| it.value.is_string()).map(|it| it.dot);
    let last = own.clone().try_fold(WallMs(0), |last, (_, at)| Some(last.max(at?)));
    own.map(move |(sibling, at)| (sibling, if Some(sibling.dot) == newest { last } else { at }))
}

/// Returns the expiry of the first head over old forms. It must win against theirs, so that the end stays as it was shown.
pub(super) fn kept_expiry(value: &KeyValue<'_>) -> Expiry {
    let shown = value.life.expiry;
    let newest = value.members.iter().map(|it| it.expiry).fold(shown, Expiry::max);
    if newest == shown { shown } else { Expiry { stamp: Hlc(newest.stamp.0.saturating_add(1)), ..shown } }
}

/// Returns the entry that writes a value in place of all siblings.
fn overwrite(next: NextOp, key: Key, siblings: &Siblings, value: Value, life: Life) -> PreparedEntry {
    let sum = old_part(&value);
    PreparedEntry { sum, ..Entry { replaces: siblings.dots().collect(), ..next.set(key, value, life) }.into() }
}

/// A number that was written as a string stays one. If two nodes made an old part of it, it would count twice.
pub(super) fn restart(next: NextOp, key: Key, siblings: &Siblings, restart: Restart, life: Life) -> PreparedEntry {
    let value = if restart.base.is_some() { restart.sum().to_string().into() } else { Value::OldPart(restart.amount) };
    overwrite(next, key, siblings, value, life)
}

/// Returns the entry that replaces this origin's old part.
pub(super) fn add(next: NextOp, key: Key, siblings: &Siblings, add: Add) -> Result<PreparedEntry, ChangeError> {
    if !add.replaces_others {
        let is_counter = |value: KeyValue<'_>| matches!(value.combined, Some(ShownValue::Counter(_)));
        return match siblings.live_values(next.now).all(is_counter) {
            true => Ok(add_to_part(next, key, siblings, add)),
            false => Err(ChangeError::NotACounter(NotACounter(key))),
        };
    }
    let life = |kept| add.ttl.map_or(Life::Until(kept), Life::For);
    match newest_value(siblings.values(Port::Redis, next.now), next.now) {
        Some(KeyValue { combined: None, newest, .. }) => {
            let on_string = Restart { base: newest.value.whole_number(), amount: add.amount };
            Ok(restart(next, key, siblings, on_string, life(newest.expiry)))
        }
        Some(_) => Ok(add_to_part(next, key, siblings, add)),
        None => Ok(overwrite(next, key, siblings, Value::OldPart(add.amount), life(Expiry::UNSET))),
    }
}

/// Replaces all siblings that are no parts.
fn add_to_part(next: NextOp, key: Key, siblings: &Siblings, Add { amount, ttl, .. }: Add) -> PreparedEntry {
    let live = unexpired(siblings, next.now).filter(|(sibling, _)| old_part(&sibling.value).is_some());
    let all_expired = live.clone().next().is_none();
    let (mut part, mut replaces, mut touches) = (amount, Vec::new(), Vec::new());
    for (sibling, expiry) in with_expiries(siblings) {
        let is_own = next.is_own(sibling.dot);
        match (old_part(&sibling.value), expiry.is_live(next.now)) {
            (Some(before), true) if is_own => {
                part = part.wrapping_add(before);
                replaces.push(sibling.dot);
            }
            (Some(_), true) => touches.extend(ttl.map(|_| sibling.dot)),
            // An expired part without an expiry of its own must go, or it would inherit that of the new part.
            (Some(_), false) if !is_own && !all_expired && sibling.expiry.is_set() => {}
            (None, _) | (_, false) => replaces.push(sibling.dot),
        }
    }
    let newest = live.clone().map(|(_, expiry)| expiry).max().unwrap_or(Expiry::UNSET);
    let expiry = ttl.map_or(newest, |ttl| next.expiry(ttl, newest));
    let sum = live.map(|(sibling, _)| self::amount(&sibling.value)).fold(amount, i128::wrapping_add);
    let entry = Entry { expiry, touches, ..Entry::new(key, Some(Value::OldPart(part)), replaces) };
    PreparedEntry { sum: Some(sum), ..entry.into() }
}
