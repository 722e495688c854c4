//! The planted bugs that only the schedules for data types can find.

use crate::bugs::{Bug, INCOMING_STATE, OVERLAY, STATE_MERGE, at, one};
use crate::extended::{BUILDER, KEY_WRITE, NEXT_OP};

const APPLY: &str = "src/protocol/replica/apply.rs";
const CLEARING_WRITE: &str = "src/protocol/types/write/legacy/clearing.rs";
const COLLECTION: &str = "src/protocol/types/view/collection.rs";
const COLLECTION_WRITE: &str = "src/protocol/types/write/collection.rs";
const COUNTER: &str = "src/protocol/types/view/counter.rs";
const DEFERRED: &str = "src/protocol/replica/deferred.rs";
const DOUBLE_POPS: &str = "src/protocol/replica/double_pops.rs";
const DRAFT: &str = "src/protocol/types/transaction/collection_draft.rs";
const GARBAGE: &str = "src/protocol/types/view/garbage.rs";
const LIFE: &str = "src/protocol/types/view/life.rs";
const LIST: &str = "src/protocol/types/transaction/list.rs";
const MASK: &str = "src/protocol/types/record/bulk_removal.rs";
const NUMBER: &str = "src/protocol/types/view/number.rs";
const PART: &str = "src/protocol/types/record/part.rs";
const REMOVAL_WRITE: &str = "src/protocol/types/write/removal.rs";
const SCAN: &str = "src/protocol/replica/removal_scan.rs";
const SCORES: &str = "src/protocol/types/view/scores.rs";
const SEEN: &str = "src/protocol/types/write/seen.rs";
const SPAN: &str = "src/protocol/types/transaction/span.rs";
const VALUES: &str = "src/protocol/types/view/values.rs";
const STATISTICS: &str = "src/protocol/replica/statistics.rs";
const WRITER: &str = "src/protocol/types/write/writer.rs";

pub(crate) const TYPES_BUGS: &[Bug] = &[
    // The rules of release 0.2.0.
    one("delete-undoes-no-increments", &[at(NEXT_OP, "&& «!self.is_own(sibling.dot)»", "false")]),
    one(
        "increment-of-a-plain-number-overwrites-it",
        &[at(
            WRITER,
            "Change::Add(add) if «is_legacy» =>",
            "is_legacy || (siblings.only_string().is_some() && !siblings.has_new_forms())",
        )],
    ),
    one(
        "increment-of-a-field-overwrites-it",
        &[at(
            COLLECTION_WRITE,
            "«element_entry(entry.next, changes.continued.as_ref(), address, &change, times)»",
            "{
                let written = ElementChange { edit: ElementEdit::Write, ..*change.clone() };
                element_entry(entry.next, changes.continued.as_ref(), address, &written, times)
            }",
        )],
    ),
    one("renewal-is-lost-to-a-write", &[at(KEY_WRITE, "if «has_heads» =>", "false")]),
    one(
        "hash-is-written-whole",
        &[at(
            WRITER,
            "Change::Elements(changes, expiry) if «is_legacy» =>",
            "changes.kind == crate::types::CollectionType::Hash && !siblings.has_new_forms()",
        )],
    ),
    one(
        "older-value-outlives-the-newest",
        &[at(
            VALUES,
            "«values.into_iter().max_by_key(|value| value.newest.age())».filter",
            "values.into_iter().filter(|value| value.is_live(now)).max_by_key(|value| value.newest.age())",
        )],
    ),
    // Simpler rules that look right.
    one("reset-without-runs", &[at(PART, "«self.run == part.run»", "true")]),
    one("resets-not-carried-on", &[at(NEXT_OP, "«self.now < reset.kept_until()»", "false")]),
    one("newest-end-alone", &[at(LIFE, "«head.expiry.at > written» ||", "true")]),
    one("one-life-for-all-heads", &[at(LIFE, "«next < self.expiry.at» ||", "true")]),
    one("write-does-not-copy-the-end", &[at(BUILDER, "unwrap_or(«value.life.expiry»)", "Expiry::UNSET")]),
    one("touch-moves-a-plain-number", &[at(LIFE, "let since = if «wall < expiry.at»", "false")]),
    one("base-is-written-with-its-parts", &[at(COUNTER, "«own.written.min(part.written)»", "part.written")]),
    // Numbers.
    one("oldest-reset-counts", &[at(NUMBER, "max_by_key(|reset| «reset.part.counter»)", "!reset.part.counter")]),
    one(
        "reset-leaves-a-carried-base",
        &[at(NUMBER, "«resets.carried_base(member)»", "RecordResets::of(&Siblings::default()).carried_base(member)")],
    ),
    one("context-write-becomes-a-base", &[at(COUNTER, "«!number.meta().is_apart»", "true")]),
    // Collections.
    one("elements-of-earlier-lives-shown", &[at(COLLECTION, "«sibling.meta().since >= self.since»", "true")]),
    one("length-counts-earlier-lives", &[at(COLLECTION, "tally.values_since(kind, «since»)", "WallMs(0)")]),
    one("clearing-hides-nothing", &[at(COLLECTION, "«!self.legacy.hides(sibling)»", "true")]),
    one("clearing-hides-the-next-life", &[at(CLEARING_WRITE, "now.max(«cleared.plus(1)»)", "cleared")]),
    one("empty-collection-hides-other-values", &[at(VALUES, "«collection.is_empty(key, records)?»", "false")]),
    // Sorted sets.
    one(
        "reset-leaves-a-carried-score",
        &[at(SCORES, "«resets.carried_base(sibling)»", "RecordResets::of(&Siblings::default()).carried_base(sibling)")],
    ),
    one("reset-undoes-no-score", &[at(SCORES, "«ScoreChange::of_total(total).negated()»", "ScoreChange::default()")]),
    one("index-keeps-the-old-score", &[at(APPLY, "score_index_diff(name, «&indexed», &after)", "&after")]),
    one("index-lists-hidden-scores", &[at(COLLECTION, "«collection.score(&record) != Some(score)»", "false")]),
    one("index-counts-earlier-lives", &[at(SCORES, "«sibling.meta().since >= life»", "true")]),
    one("index-used-beside-a-clearing", &[at(COLLECTION, "«self.legacy.hides_some_of(self.since)»", "false")]),
    one("long-members-in-hash-order", &[at(SPAN, "if «kind == SortedSet» {", "false")]),
    one("draft-keeps-the-old-score", &[at(DRAFT, "= «element(&address, earlier)» {", "None")]),
    // Lists.
    one("position-without-op", &[at(OVERLAY, "«self.overlay.0.hasher().hash_one(self.position)»", "0")]),
    one("push-ignores-the-time", &[at(LIST, "«self.now().0».saturating_mul", "1_u64")]),
    one(
        "push-goes-by-the-time-alone",
        &[at(LIST, "«self.tick.max(other.tick.saturating_add(distance))»", "self.tick")],
    ),
    one(
        "push-continues-the-other-end",
        &[at(
            LIST,
            "«self.tick.min(other.tick.saturating_sub(distance))»",
            "if distance == 0 { other.tick } else { self.tick.min(other.tick - 1) }",
        )],
    ),
    one("pushes-of-an-op-interleave", &[at(LIST, "«other.op_id != self.op_id»", "true")]),
    one("insert-ignores-the-next-element", &[at(LIST, "«low == high»", "false")]),
    one(
        "lists-of-an-op-share-positions",
        &[at(
            LIST,
            "«self.next_step(end)».beyond",
            "{
                let earlier = self.positions;
                if let super::draft::Edit::Nothing = self.edit_of(key) {
                    self.positions = 0;
                }
                let step = self.next_step(end);
                self.positions = earlier + 1;
                step
            }",
        )],
    ),
    // Pops.
    one(
        "draft-returns-to-popped-elements",
        &[at(DRAFT, "«!self.changes.elements.contains_key(&element.address)»", "true")],
    ),
    one("draft-skips-to-the-other-end", &[at(DRAFT, "usize::from(«range.is_reverse»)", "!range.is_reverse")]),
    one("overlay-keeps-an-old-end", &[at(OVERLAY, "«!self.range.is_before(&self.through, name)»", "false")]),
    one("double-pop-not-counted", &[at(DOUBLE_POPS, "self.count += «doubles as u64»", "0")]),
    one("every-pop-of-a-peer-is-double", &[at(DOUBLE_POPS, "«record.get(*dot).is_none()»", "true")]),
    one(
        "pop-of-a-peer-counts-as-own",
        &[at(
            STATISTICS,
            "«self.pops.note(entry, &key.elements, is_own)»",
            "self.pops.note(entry, &key.elements, true).or_else(|| self.pops.note(entry, &key.elements, false).and(None))",
        )],
    ),
    // State transfer.
    one("merge-forgets-the-score-index", &[at(INCOMING_STATE, "(name, &none, «&merged»)", "&none")]),
    one(
        "replay-keeps-the-old-score",
        &[at(
            INCOMING_STATE,
            "Ok(«update»)",
            "{
                update.elements.retain(|change| !change.name.is_by_score() || !change.after.is_empty());
                update
            }",
        )],
    ),
    one(
        "merge-forgets-the-tally",
        &[at(INCOMING_STATE, "«siblings.tally.change(name.kind(), None, merged.class(name))»;", "()")],
    ),
    one(
        "merge-drops-tombstones",
        &[at(
            STATE_MERGE,
            "|sibling| «!has(own, sibling)» &&",
            "!has(own, sibling) && sibling.value != crate::types::Value::Tombstone",
        )],
    ),
    // Removal.
    one("newest-value-removed-first", &[at(GARBAGE, "if «is_newest» ||", "false")]),
    one("collection-removed-by-a-majority", &[at(GARBAGE, "«matches!(self, Self::Lives { .. })»", "false")]),
    one("collection-removed-at-once", &[at(GARBAGE, "value.life.expiry.at.plus(«MIN_GRACE_MS»)", "0")]),
    one("tombstones-of-elements-stay", &[at(GARBAGE, "&& «!legacy::needs_tombstones(key)»", "false")]),
    // Writing bulk removals.
    one(
        "clearing-by-time",
        &[at(REMOVAL_WRITE, "if «!entry.writable.max(self.kind.min_protocol()).has(Form::BulkRemoval)»", "true")],
    ),
    one("bulk-removal-records-no-resets", &[at(REMOVAL_WRITE, "«self.remover == Remover::Client»", "false")]),
    one(
        "bulk-removal-carries-no-resets",
        &[at(REMOVAL_WRITE, "«self.name_with(ResetNeed::Carried, entry)?»", "false")],
    ),
    one("bulk-removal-ignores-the-context", &[at(SEEN, "= «self.context» else", "self.context.filter(|_| false)")]),
    one("trim-ignores-an-earlier-trim", &[at(DRAFT, "Some(earlier) = «&self.changes.trim»", "&None::<ListTrim>")]),
    // Masks.
    one("mask-takes-unseen-values", &[at(MASK, "«!self.has_seen(sibling)»", "false")]),
    one("mask-takes-tombstones", &[at(MASK, "«sibling.value.is_tombstone()»", "false")]),
    one("trim-ignores-its-range", &[at(MASK, "«spared.contains(name)»", "false")]),
    one("overlay-does-not-mask-the-store", &[at(OVERLAY, "«removal.mask.apply(name, record)»", "record")]),
    one(
        "overlay-does-not-mask-staged-elements",
        &[at(OVERLAY, "«removal.mask.apply(name, std::mem::take(record))»", "record.clone()")],
    ),
    // Scans.
    one("scan-skipped-despite-an-unseen-head", &[at(SCAN, "«self.mask.has_seen(sibling)»", "true")]),
    one("scan-ignores-concurrent-changes", &[at(DEFERRED, "«scan.note(update)»", "()")]),
    one("scan-ignores-another-removal", &[at(SCAN, "«!update.removals.is_empty()»", "false")]),
    one("skipped-scan-ignores-changes", &[at(SCAN, "«self.progress == ScanProgress::Skipped» ||", "false")]),
    one("gap-not-split", &[at(SCAN, "«self.split_gap(name)»", "()")]),
    one("surviving-score-not-indexed", &[at(SCAN, "«self.rescored.insert(name.clone())»", "false")]),
];
