//! Detects ops that no correct node can have made. Decoding rejects them.

use crate::format::{ancestry, bulk_delete, dto};
use crate::replica::Op;
use crate::types::{CreationDotChange, Entry, MAX_KEY_BYTES, MinProtocol, Value};

pub(super) fn problem(op: &Op) -> Option<&'static str> {
    let of_elements = op.entries.iter().flat_map(|entry| &entry.elements).flat_map(|element| &element.replaces);
    let replaced = op.entries.iter().flat_map(|entry| entry.replaces.iter().chain(&entry.touches)).chain(of_elements);
    let mut dots = op.parents.iter().chain(&op.deps).chain(replaced).chain([&op.dot]);
    if dots.any(|dot| !dto::is_counter(dot.counter)) {
        return Some("a counter is out of range");
    }
    if op.dot.counter > 1 && !op.parents.is_empty() {
        return Some("only the first op of an incarnation has parents");
    }
    if let Some(problem) = ancestry::problem(op.dot.origin, &op.parents) {
        return Some(problem);
    }
    if !dto::has_one_dot_an_origin(&op.deps) {
        return Some("its dependencies are not in order");
    }
    if op.deps.iter().any(|dep| dep.origin == op.dot.origin) {
        return Some("it depends on its own origin");
    }
    if op.publication.is_some() && op.messages().is_empty() {
        return Some("its list of messages is empty");
    }
    if op.publication.is_some() && op.idempotency_key.is_some() {
        return Some("it has messages and an idempotency key");
    }
    let adds = || op.entries.iter().filter(|entry| entry.is_add()).count();
    let expected_sums = (op.idempotency_key.is_some() && op.min_protocol() > MinProtocol::V1).then(adds);
    if op.request.as_ref().map(|request| request.sums.len()) != expected_sums {
        return Some("its record of the request does not match its entries");
    }
    entries_problem(op)
}

fn entries_problem(op: &Op) -> Option<&'static str> {
    if op.entries.is_empty() && op.publication.is_none() {
        return Some("it writes nothing");
    }
    for entry in &op.entries {
        if entry.key.is_empty() {
            return Some("a key is empty");
        }
        if entry.key.len() > MAX_KEY_BYTES {
            return Some("a key is too long");
        }
        if dto::has_one_twice(entry.replaces.iter()) {
            return Some("it replaces a sibling twice");
        }
        if entry.is_touch() && entry.value.is_none() && !entry.replaces.is_empty() {
            return Some("a touch replaces a sibling");
        }
        if entry.replaces.contains(&op.dot) {
            return Some("it replaces itself");
        }
        if dto::has_one_twice(entry.elements.iter().map(|element| &element.name)) {
            return Some("it writes an element twice");
        }
        if dto::has_one_twice(entry.bulk_deletes.iter().map(|delete| delete.kind)) {
            return Some("it removes a collection twice");
        }
        if let Some(problem) = entry.bulk_deletes.iter().find_map(|delete| bulk_delete::problem(delete, op.dot)) {
            return Some(problem);
        }
        if let Some(problem) = creation_dots_problem(entry) {
            return Some(problem);
        }
    }
    dto::has_one_twice(op.entries.iter().map(|entry| &entry.key)).then_some("it writes a key twice")
}

fn creation_dots_problem(entry: &Entry) -> Option<&'static str> {
    let mut metas = entry.elements.iter().map(|element| &element.meta).chain([&entry.meta]).flatten();
    if metas.any(|meta| !meta.creation_dots.is_empty()) {
        return Some("its metadata names creation dots");
    }
    let CreationDotChange { ended, named, is_creation } = entry.creation_dots.as_deref()?;
    if ended.iter().chain(named.iter()).any(|creation_dot| !dto::is_counter(creation_dot.counter)) {
        return Some("a counter is out of range");
    }
    if *is_creation && !named.is_empty() {
        return Some("a creation names other creation dots");
    }
    let is_session = entry.value.as_ref().is_some_and(Value::names_creation_dots);
    (!is_session && (*is_creation || !named.is_empty())).then_some("it names creation dots without a string or a hash")
}
