//! The planted bugs that only the schedules for data types can find.

use crate::bugs::{Bug, INCOMING_STATE, STATE_MERGE, at, one};
use crate::extended::REWRITE;

const CLEANUP: &str = "protocol/src/types/cleanup.rs";
const COLLECTION: &str = "protocol/src/types/collection/mod.rs";
const COLLECTION_WRITE: &str = "protocol/src/types/collection/write.rs";
const COUNTER: &str = "protocol/src/types/counter.rs";
const KEY_STATE: &str = "protocol/src/types/key_state.rs";
const LIFETIME: &str = "protocol/src/types/lifetime.rs";
const RESETS: &str = "protocol/src/types/resets.rs";

pub(crate) const TYPES_BUGS: &[Bug] = &[
    // The rules of release 0.2.0.
    one("delete-undoes-no-increments", &[at(RESETS, "«!self.is_own(sibling.dot)» &&", "false")]),
    one(
        "increment-of-a-plain-number-overwrites-it",
        &[at(
            REWRITE,
            "Change::Add(add) if «is_old» =>",
            "is_old || siblings.only_string().is_some_and(|_| !siblings.has_new_forms())",
        )],
    ),
    one(
        "increment-of-a-field-overwrites-it",
        &[at(COLLECTION_WRITE, "let (value, replacement) = match «edit» {", "ElementEdit::Write")],
    ),
    one("renewal-is-lost-to-a-write", &[at(REWRITE, "filter(|_| «siblings.has_new_forms()»).filter_map", "false")]),
    one(
        "hash-is-written-whole",
        &[at(
            REWRITE,
            "Change::Elements(changes, life) if «is_old» =>",
            "changes.kind == CollectionType::Hash && !siblings.has_new_forms()",
        )],
    ),
    one(
        "older-value-outlives-the-newest",
        &[at(
            KEY_STATE,
            "«values.into_iter().max_by_key(|value| value.newest.age())».filter",
            "values.into_iter().filter(|value| value.is_live(now)).max_by_key(|value| value.newest.age())",
        )],
    ),
    // Simpler rules that look right.
    one("reset-without-runs", &[at(RESETS, "«self.run == part.run»", "true")]),
    one("resets-not-carried-on", &[at(RESETS, "«self.now.0 < reset.at.0.saturating_add(RESET_TTL_MS)»", "false")]),
    one("newest-end-alone", &[at(LIFETIME, "«head.expiry.at > written» ||", "true")]),
    one("one-life-for-all-heads", &[at(LIFETIME, "«next < life.expiry.at» ||", "true")]),
    one("write-does-not-copy-the-end", &[at(REWRITE, "has_new_forms() => «value.life.expiry»,", "Expiry::UNSET")]),
    one("touch-moves-a-plain-number", &[at(LIFETIME, "let since = if «wall < expiry.at»", "false")]),
    one("base-is-written-with-its-parts", &[at(COUNTER, "«own.written.min(part.written)»", "part.written")]),
    // Numbers.
    one("oldest-reset-counts", &[at(RESETS, "max_by_key(|reset| «reset.part.counter»)", "!reset.part.counter")]),
    one("reset-leaves-a-carried-base", &[at(COUNTER, "part.base.filter(|_| «undone.is_none()»)", "true")]),
    one("context-write-becomes-a-base", &[at(COUNTER, "«!it.meta().is_apart»", "true")]),
    // Collections.
    one("elements-of-earlier-lives-shown", &[at(COLLECTION, "«meta.since >= self.since»", "true")]),
    one("length-counts-earlier-lives", &[at(COLLECTION, "|since| «since >= life.since»", "since >= WallMs(0)")]),
    one("clearing-hides-nothing", &[at(COLLECTION, "«Some(meta.written) > self.cleared»", "true")]),
    one("clearing-hides-the-next-life", &[at(REWRITE, "«cleared.0.saturating_add(1)»", "cleared.0")]),
    one("empty-collection-hides-other-values", &[at(KEY_STATE, "«collection.is_empty(key, records)?»", "false")]),
    // State transfer.
    one("merge-forgets-the-tally", &[at(INCOMING_STATE, "«siblings.tally.add(name, &merged)»;", "()")]),
    one(
        "merge-drops-tombstones",
        &[at(
            STATE_MERGE,
            "|sibling| «!has(own, sibling)» &&",
            "!has(own, sibling) && sibling.value != crate::types::Value::Tombstone",
        )],
    ),
    // Removal.
    one("newest-value-removed-first", &[at(CLEANUP, "«Some(value.newest.age()) == newest»", "false")]),
    one("collection-removed-by-a-majority", &[at(CLEANUP, "«matches!(self.garbage, Garbage::Lives(..))»", "false")]),
    one("collection-removed-at-once", &[at(CLEANUP, "after(expiry.at, «MIN_GRACE_MS»)", "0")]),
    one("tombstones-of-elements-stay", &[at(CLEANUP, "RecordClass::Dead(at) if «!has_old_map»", "false")]),
];
