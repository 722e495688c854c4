//! The planted bugs that only the schedules for data types can find.

use crate::bugs::{Bug, INCOMING_STATE, OVERLAY, STAGING, STATE_MERGE, at, one};
use crate::extended::REWRITE;

const CLEANUP: &str = "protocol/src/types/cleanup.rs";
const COLLECTION: &str = "protocol/src/types/collection/mod.rs";
const COLLECTION_WRITE: &str = "protocol/src/types/collection/write.rs";
const COUNTER: &str = "protocol/src/types/counter.rs";
const DOUBLE_POPS: &str = "protocol/src/replica/double_pops.rs";
const DRAFT: &str = "protocol/src/types/collection/draft.rs";
const KEY_STATE: &str = "protocol/src/types/key_state.rs";
const LIFETIME: &str = "protocol/src/types/lifetime.rs";
const LIST: &str = "protocol/src/types/collection/list.rs";
const RESETS: &str = "protocol/src/types/resets.rs";
const SORTED_SET: &str = "protocol/src/types/collection/sorted_set.rs";
const SPAN: &str = "protocol/src/types/collection/span.rs";
const VOLUME: &str = "tests/simulation/src/volume.rs";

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
    // Sorted sets.
    one("reset-leaves-a-carried-score", &[at(SORTED_SET, "part.base.filter(|_| «undone.is_none()»)", "true")]),
    one("reset-undoes-no-score", &[at(SORTED_SET, ".map(|term| «-term»)", "term * 0.0")]),
    one("index-keeps-the-old-score", &[at(STAGING, "score_index_changes(name, «old», new)", "new")]),
    one(
        "index-lists-hidden-scores",
        &[at(SORTED_SET, "«record.score_of(|it| collection.has(it)) == Some(*score)»", "true")],
    ),
    one("index-counts-earlier-lives", &[at(SORTED_SET, "«since(it) >= life»", "since(it).is_some()")]),
    one("index-used-beside-a-clearing", &[at(SORTED_SET, "«self.cleared < Some(self.since)»", "true")]),
    one("long-members-in-hash-order", &[at(SPAN, "if «kind == SortedSet» {", "false")]),
    one("draft-keeps-the-old-score", &[at(DRAFT, "= «ordered(earlier)» {", "None")]),
    // Lists.
    one("position-without-op", &[at(OVERLAY, "«self.overlay.0.hasher().hash_one(self.position)»", "0")]),
    one("push-ignores-the-time", &[at(LIST, "«self.now().0».saturating_mul", "1_u64")]),
    one("push-goes-by-the-time-alone", &[at(LIST, "{ «step.tick >= present» }", "step.tick == present")]),
    one(
        "push-continues-the-other-end",
        &[at(LIST, "{ «step.tick <= present» }", "step.tick <= present || step.op_id == self.op_id")],
    ),
    one("pushes-of-an-op-interleave", &[at(LIST, "End::Last) if «own.op_id == self.op_id»", "false")]),
    one("insert-ignores-the-next-element", &[at(LIST, "«low == high»", "false")]),
    // Pops.
    one("draft-returns-to-popped-elements", &[at(DRAFT, "«!self.elements.contains_key(&element.address)»", "true")]),
    one("draft-skips-to-the-other-end", &[at(DRAFT, "usize::from(«range.is_reverse»)", "!range.is_reverse")]),
    one("overlay-keeps-an-old-end", &[at(OVERLAY, "«!self.range.is_before(&self.through, name)»", "false")]),
    one("double-pop-not-counted", &[at(DOUBLE_POPS, "self.count += «doubles as u64»", "0")]),
    one("every-pop-of-a-peer-is-double", &[at(DOUBLE_POPS, "«record.get(*dot).is_none()»", "true")]),
    one(
        "pop-of-a-peer-counts-as-own",
        &[at(
            STAGING,
            "«self.pops.note(entry, &old, matches!(source, OpSource::Client(..)))»",
            "self.pops.note(entry, &old, true).or_else(|| self.pops.note(entry, &old, false).filter(|_| false))",
        )],
    ),
    // State transfer.
    one("merge-forgets-the-score-index", &[at(INCOMING_STATE, "(name, &none, «&merged»)", "&none")]),
    one("replay-keeps-the-old-score", &[at(VOLUME, "(&element.name, «before», record)", "record")]),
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
