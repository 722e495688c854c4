//! Counters: which siblings of a key form a counter, and what its [life](super::life) is. [`number`] adds the siblings up.
//!
//! An increment *continues* a string if it adds to the number in that string. HTTP then shows the result as one value.
//!
//! An HTTP client may write a string without having seen one of the key's counter shards. That shard then stays as a separate
//! sibling, and neither HTTP nor the Redis port adds it to the string.

use super::legacy;
use super::life::Life;
use super::number::{self, precision_of};
use super::shown::{KeyValue, Port, ShownValue};
use crate::causality::Dot;
use crate::types::record::{DataType, Number, Precision, Sibling, Siblings, Value};

/// Iterates over the counter shards that were written as increments of the number in `string`.
fn continuing<'a>(key: &'a Siblings, string: &Sibling) -> impl Iterator<Item = &'a Sibling> {
    key.iter()
        .filter(|sibling| matches!(&sibling.value, Value::CounterShard(shard) if shard.continues == Some(string.dot)))
}

/// Whether a sibling is a string whose number a client has incremented.
pub(super) fn is_continued(key: &Siblings, sibling: &Sibling) -> bool {
    sibling.value.string().is_some() && continuing(key, sibling).next().is_some()
}

/// Returns the counter's *base*: the string to whose number the counter shards are added. If a number was written concurrently with
/// all increments, only the Redis port can use it as the base. HTTP shows it as a separate value.
fn base_of(key: &Siblings, port: Port, precision: Precision) -> Option<&Sibling> {
    key.iter().find_map(|sibling| sibling.value.shard())?;
    let numbers = key.iter().filter(|sibling| sibling.value.base(precision).is_some());
    let counts =
        |number: &&Sibling| (port == Port::Redis && !number.meta().ignores_shards) || is_continued(key, number);
    numbers.filter(counts).max_by_key(|number| number.age())
}

/// Returns the [`Life`] (start, last write and expiry) of a string that holds a number and has been incremented. The result takes
/// its start time from the counter shards of those increments. Otherwise a wrong clock could put the string and the shards into
/// different lives, and so hide one of them.
fn life_of_continued(key: &Siblings, string: &Sibling) -> Life {
    let own = Life::of_plain(string);
    match continuing(key, string).map(Life::of_head).max_by_key(|shard| (shard.since, shard.written)) {
        Some(shard) => Life { since: shard.since, written: own.written.min(shard.written), ..own },
        None => own,
    }
}

/// Returns the counter's [`Life`] (its start, last write and expiry) according to one sibling; `None` if the sibling does not belong
/// to the counter. `continued` is the dot of the string to whose number the counter's increments add.
fn life_of_member(key: &Siblings, sibling: &Sibling, continued: Option<Dot>) -> Option<Life> {
    match sibling.value {
        Value::CounterShard(_) | Value::Renewal(DataType::Counter) => Some(Life::of_head(sibling)),
        _ if Some(sibling.dot) == continued => Some(life_of_continued(key, sibling)),
        _ => None,
    }
}

/// Returns the precision of the counter shards of the counter's last [life](super::life). The precision decides which strings count
/// as numbers, and so to which string the shards are added. Shards of earlier lives don't count: they are garbage, and reaping them
/// must not change that choice.
fn precision_of_last_life(key: &Siblings, continued: Option<Dot>) -> Precision {
    match Life::last(key.iter().filter_map(|sibling| life_of_member(key, sibling, continued))) {
        Some(last) => precision_of(key.shards().filter(|shard| Life::of_head(shard).since >= last.since)),
        None => Precision::Whole,
    }
}

/// Returns the counter of a key, if it has one. A key has a second counter only if it holds [`legacy`] counter shards.
pub(super) fn counters(key: &Siblings, port: Port) -> [Option<KeyValue<'_>>; 2] {
    if key.shards().next().is_none() {
        return [None, None];
    }
    let precision = precision_of(key.iter());
    let continued = base_of(key, Port::Http, precision).map(|base| base.dot);
    let base = match precision {
        Precision::Whole => base_of(key, port, precision),
        Precision::Decimal => base_of(key, port, precision_of_last_life(key, continued)),
    };
    let life_of = |sibling: &Sibling| life_of_member(key, sibling, continued);
    let unknown_base = base.filter(|base| Some(base.dot) != continued);
    legacy::with_old_shards(key, counter(key, life_of, unknown_base), base, life_of)
}

/// Builds a counter from the siblings of its last [life](super::life) (the time from a first write until the expiry). `life_of`
/// returns the life that a sibling describes, or `None` if the sibling does not belong to this counter. `unknown_base` is a string
/// to whose number the shards are added, although no increment had seen it.
pub(super) fn counter<'a>(
    key: &'a Siblings,
    life_of: impl Fn(&Sibling) -> Option<Life>,
    unknown_base: Option<&Sibling>,
) -> Option<KeyValue<'a>> {
    let own = Life::last(key.iter().filter_map(&life_of))?;
    let joined = unknown_base.and_then(|base| life_with_base(own, base));
    let joined_base = joined.and(unknown_base).map(|base| base.dot);
    let mut members = Vec::new();
    for sibling in key.iter() {
        if Some(sibling.dot) == joined_base || life_of(sibling).is_some_and(|life| life.since >= own.since) {
            members.push(sibling);
        }
    }
    let newest_shard = members.iter().filter(|member| member.value.is_shard()).max_by_key(|shard| shard.age())?;
    let shown = match number::sum(key, members.iter().copied(), None) {
        Number::Decimal(sum) if sum.has_fraction() || newest_shard.value.is_float_shard() => ShownValue::Float(sum),
        whole => ShownValue::Counter(whole.truncated()),
    };
    KeyValue::new(Some(shown), members, joined.unwrap_or(own))
}

/// Merges two lifetimes ([`Life`]): the latest one of a key's counter shards (`shards`), and that of `base`, a number that was
/// written as a string and that no increment had seen. Returns `None` if one had expired before the other began.
///
/// The shards take part as one unit, so the base can't hide just some of them. HTTP, which shows such a base as a separate value,
/// and the Redis port therefore agree on which shards are hidden.
fn life_with_base(shards: Life, base: &Sibling) -> Option<Life> {
    // If one op has given the same expiry to the string and the counter shards, give them one lifetime, whatever their timestamps say.
    let is_touched = base.expiry.is_set() && base.expiry == shards.expiry;
    let plain = if is_touched { shards } else { Life::of_plain(base) };
    let both = Life::last([shards, plain].into_iter())?;
    (both.since == shards.since.min(plain.since)).then_some(both)
}
