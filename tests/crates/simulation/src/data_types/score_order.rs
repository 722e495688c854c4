//! Checks the order by score. The oracle judges the members that a node lists by name, so the order must be that of these.
//!
//! | property | what must hold |
//! |---|---|
//! | `score-index` | The stored index is the one that follows from the records of the members. |
//! | `score-order` | A read by score, from either end, lists exactly the shown members, in order. |

use std::collections::BTreeMap;
use std::fmt::Debug;

use causeway_checker::Violation;
use causeway_protocol::causality::WallMs;
use causeway_protocol::types::CollectionType::SortedSet;
use causeway_protocol::types::{
    Element, End, KeyStates, Keyspace, NameRange, ShownValue, Siblings, Span, score_index_changes,
};

use super::Judgement;
use super::ports::{LIMITS, READABLE, named_value};

/// Checks a key before any end has passed, on both ports.
pub(super) fn check_records(records: &dyn KeyStates, key: &str) -> Judgement {
    let members = records.elements(key, &NameRange::of(SortedSet)).flatten();
    let derived = members.flat_map(|(name, record)| score_index_changes(&name, &Siblings::default(), &record));
    let stored = BTreeMap::from_iter(records.elements(key, &NameRange::in_order(SortedSet)).flatten());
    compare("score-index", &stored, &derived.collect())?;
    if stored.is_empty() {
        return Ok(());
    }
    for sibling in records.siblings(key).expect(READABLE).show(WallMs(0)).iter() {
        let ShownValue::Collection(collection) = &sibling.value else { continue };
        if collection.kind == SortedSet {
            let read = |range| Vec::from_iter(collection.elements(key, records, &range).flatten());
            // Long names have the order of their addresses here.
            let mut members = read(NameRange::of(SortedSet));
            members.sort_by(|one, other| one.score().get().total_cmp(&other.score().get()));
            check_both_ways(members, |end| read(NameRange::in_order(SortedSet).read_from(end)))?;
        }
    }
    check_spans(&Keyspace::new(records, LIMITS, WallMs(0)), key)
}

/// Checks a key as commands see it, if it is a sorted set.
pub(super) fn check_spans(keys: &Keyspace<'_>, key: &str) -> Judgement {
    let Ok(members) = keys.elements(key, SortedSet, &NameRange::of(SortedSet)) else { return Ok(()) };
    let mut members = Vec::from_iter(members.flatten());
    members.sort_by_key(|member| (named_value(member).1, member.name.clone()));
    check_both_ways(members, |end| keys.span(key, &Span::all(SortedSet), end).expect(READABLE).flatten().collect())
}

fn check_both_ways(mut expected: Vec<Element>, read: impl Fn(End) -> Vec<Element>) -> Judgement {
    let named = |members: &[Element]| Vec::from_iter(members.iter().map(named_value));
    for end in [End::First, End::Last] {
        compare("score-order", &(end, named(&read(end))), &(end, named(&expected)))?;
        expected.reverse();
    }
    Ok(())
}

fn compare<T: PartialEq + Debug>(property: &'static str, found: &T, expected: &T) -> Judgement {
    if found == expected {
        return Ok(());
    }
    Err(Violation { property, events: Vec::new(), message: format!("found {found:?}, expected {expected:?}") })
}
