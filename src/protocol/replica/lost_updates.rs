//! Lost updates: a command has computed a value from what its node showed, while another node wrote the same record. Readers see
//! only one of the two. No node can prevent that, but each can tell its operator.
//!
//! A node counts one if such a write of a peer leaves a concurrent value in place. Two values that depend on no read are no lost
//! update: the newer one has overwritten the other, as it would at one node.

use super::apply::KeyBefore;
use crate::causality::Dot;
use crate::types::{CollectionType, ElementEntry, Entry, KeyCause, Sibling, Siblings, Value};

/// Returns the lost updates that an entry of a peer reveals.
pub(super) fn count(entry: &Entry, before: &KeyBefore) -> u64 {
    use KeyCause::{Append, IncrByFloat, SetBit, SetRange};
    if matches!(entry.cause, Some(Append | SetRange | SetBit | IncrByFloat)) && is_string(entry.value.as_ref()) {
        return concurrent(&before.siblings, &entry.replaces).next().is_some().into();
    }
    let elements = entry.elements.iter().zip(&before.elements);
    elements.filter(|(element, record)| is_lost(element, entry.cause, record)).count() as u64
}

fn is_lost(element: &ElementEntry, cause: Option<KeyCause>, record: &Siblings) -> bool {
    let mut others = concurrent(record, &element.replaces);
    match element.name.kind() {
        _ if !is_string(element.value.as_ref()) => false,
        CollectionType::Hash => cause == Some(KeyCause::HIncrByFloat) && others.next().is_some(),
        // Each node has checked that the id is new. Only copies of one entry are equal, because an entry names its lane.
        CollectionType::Stream if !element.name.is_note() => {
            others.any(|other| Some(&other.value) != element.value.as_ref())
        }
        _ => false,
    }
}

fn is_string(value: Option<&Value>) -> bool {
    value.is_some_and(Value::is_string)
}

/// Iterates over the values of a record that a write has not seen.
fn concurrent<'a>(record: &'a Siblings, replaced: &'a [Dot]) -> impl Iterator<Item = &'a Sibling> {
    let values = record.iter().filter(|sibling| !sibling.value.is_tombstone() && !sibling.value.is_renewal());
    values.filter(|sibling| !replaced.contains(&sibling.dot))
}
