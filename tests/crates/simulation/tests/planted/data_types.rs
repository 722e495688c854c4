//! The planted bugs that only the schedules for data types, or those for HyperLogLogs, can find.

use crate::bugs::{Bug, INCOMING_STATE, OVERLAY, STATE_MERGE, bug};
use crate::extended::{BUILDER, KEY_WRITE, NEXT_OP};

const APPLY: &str = "src/protocol/replica/apply.rs";
const PACKED_SHARDS: &str = "src/protocol/types/record/packed_shards.rs";
const LEGACY_WRITE: &str = "src/protocol/types/write/legacy.rs";
const COLLECTION: &str = "src/protocol/types/view/collection.rs";
const COLLECTION_WRITE: &str = "src/protocol/types/write/collection.rs";
const COUNTER: &str = "src/protocol/types/view/counter.rs";
const DEFERRED: &str = "src/protocol/replica/deferred.rs";
const DUPLICATE_DELIVERIES: &str = "src/protocol/replica/duplicate_deliveries.rs";
const HYPERLOGLOG: &str = "src/protocol/types/view/hyperloglog.rs";
const DRAFT: &str = "src/protocol/types/transaction/collection_draft.rs";
const GARBAGE: &str = "src/protocol/types/view/garbage.rs";
const LIFE: &str = "src/protocol/types/view/life.rs";
const LIST: &str = "src/protocol/types/transaction/list.rs";
const MASK: &str = "src/protocol/types/record/bulk_delete.rs";
const NUMBER: &str = "src/protocol/types/view/number.rs";
const PACKING: &str = "src/protocol/types/view/packing.rs";
const SHARD: &str = "src/protocol/types/record/counter_shard.rs";
const DELETE_WRITE: &str = "src/protocol/types/write/delete.rs";
const SCAN: &str = "src/protocol/replica/delete_scan.rs";
const SCORES: &str = "src/protocol/types/view/scores.rs";
const SEEN: &str = "src/protocol/types/write/seen.rs";
const SPAN: &str = "src/protocol/types/transaction/span.rs";
const STABLE: &str = "src/protocol/types/view/stable.rs";
const VALUES: &str = "src/protocol/types/view/values.rs";
const STATISTICS: &str = "src/protocol/replica/statistics.rs";
const WRITER: &str = "src/protocol/types/write/writer.rs";

pub(crate) const TYPES_BUGS: &[Bug] = &[
    // The rules of release 0.2.0.
    bug("delete-undoes-no-increments", NEXT_OP).replace("|_| «!self.is_own(sibling.dot)»", "false"),
    bug("increment-of-a-plain-number-overwrites-it", WRITER).replace(
        "«counter::add(entry, add)?»",
        "match siblings.only_string().and_then(|_| siblings.latest()?.value.base(add.amount.precision())) {
            Some(base) if add.replaces_others => {
                key::set(entry, (base + add.amount).to_string().into(), super::change::ExpiryChange::UNLIMITED)?
            }
            _ => counter::add(entry, add)?,
        }",
    ),
    bug("increment-of-a-field-overwrites-it", COLLECTION_WRITE).replace(
        "«element_entry(entry.next, changes.continued.as_ref(), address, &change, times)»",
        "{
            let written = ElementChange { edit: ElementEdit::Write, ..*change.clone() };
            element_entry(entry.next, changes.continued.as_ref(), address, &written, times)
        }",
    ),
    bug("renewal-is-lost-to-a-write", KEY_WRITE).replace("if «has_heads» =>", "false"),
    bug("older-value-outlives-the-newest", VALUES).replace(
        "«values.into_iter().max_by_key(|value| value.newest.age())».filter",
        "values.into_iter().filter(|value| value.is_live(now)).max_by_key(|value| value.newest.age())",
    ),
    // Simpler rules that look right.
    bug("reset-without-runs", SHARD).replace("«self.run == shard.run»", "true"),
    bug("resets-not-carried-on", NEXT_OP).replace("«self.resets_end < reset.kept_until()»", "false"),
    bug("newest-end-alone", LIFE).replace("«head.expiry.at > written» ||", "true"),
    bug("one-life-for-all-heads", LIFE).replace("«next < self.expiry.at» ||", "true"),
    bug("write-does-not-copy-the-end", BUILDER).replace("unwrap_or(«value.life.expiry»)", "Expiry::UNSET"),
    bug("touch-moves-a-plain-number", LIFE).replace("let since = if «wall < expiry.at»", "false"),
    bug("base-is-written-with-its-parts", COUNTER).replace("«own.written.min(shard.written)»", "shard.written"),
    // Numbers.
    bug("oldest-reset-counts", NUMBER).replace("max_by_key(|reset| «reset.shard.counter»)", "!reset.shard.counter"),
    bug("reset-leaves-a-carried-base", NUMBER)
        .replace("«resets.carried_base(member)»", "RecordResets::of(&Siblings::default()).carried_base(member)"),
    bug("context-write-becomes-a-base", COUNTER).replace("«!number.meta().ignores_shards»", "true"),
    // Collections.
    bug("elements-of-earlier-lives-shown", COLLECTION).replace("«since >= beginning»", "true"),
    bug("length-counts-earlier-lives", COLLECTION).replace("element_counts.values_since(kind, «since»)", "WallMs(0)"),
    bug("clearing-hides-nothing", COLLECTION).replace("«!self.legacy.hides(sibling)»", "true"),
    bug("clearing-hides-the-next-life", LEGACY_WRITE).replace("now.max(«cleared.plus(1)»)", "cleared"),
    bug("empty-collection-hides-other-values", VALUES).replace("«collection.is_empty(key, records)?»", "false"),
    // Sorted sets.
    bug("reset-leaves-a-carried-score", SCORES)
        .replace("«resets.carried_base(sibling)»", "RecordResets::of(&Siblings::default()).carried_base(sibling)"),
    bug("reset-undoes-no-score", SCORES).replace("«ScoreChange::of_total(total).negated()»", "ScoreChange::default()"),
    bug("index-keeps-the-old-score", APPLY).replace("score_index_diff(name, «&indexed», &after)", "&after"),
    bug("index-lists-hidden-scores", COLLECTION).replace("«self.score(record) != Some(score)»", "false"),
    bug("index-counts-earlier-lives", SCORES).replace("«sibling.meta().since >= life»", "true"),
    bug("index-used-beside-a-clearing", COLLECTION).replace("«self.legacy.hides_some_of(self.since)»", "false"),
    bug("long-members-in-hash-order", SPAN).replace("if «kind == SortedSet» {", "false"),
    bug("draft-keeps-the-old-score", DRAFT).replace("|earlier| «element(&address, earlier)»", "None"),
    // Lists.
    bug("position-without-op", OVERLAY).replace("«self.overlay.0.hasher().hash_one(self.position)»", "0"),
    bug("push-ignores-the-time", LIST).replace("«self.now().0».saturating_mul", "1_u64"),
    bug("push-goes-by-the-time-alone", LIST)
        .replace("«self.tick.max(other.tick.saturating_add(distance))»", "self.tick"),
    bug("push-continues-the-other-end", LIST).replace(
        "«self.tick.min(other.tick.saturating_sub(distance))»",
        "if distance == 0 { other.tick } else { self.tick.min(other.tick - 1) }",
    ),
    bug("pushes-of-an-op-interleave", LIST).replace("«other.op_id != self.op_id»", "true"),
    bug("insert-ignores-the-next-element", LIST).replace("«low == high»", "false"),
    bug("lists-of-an-op-share-positions", LIST).replace(
        "«self.next_level(end)».beyond(outermost.as_ref(), end);\n        self.put_at",
        "{
            let earlier = self.positions;
            if let super::draft::Edit::Nothing = self.edit_of(key) {
                self.positions = 0;
            }
            let step = self.next_level(end);
            self.positions = earlier + 1;
            step
        }",
    ),
    // Pops.
    bug("draft-returns-to-popped-elements", DRAFT)
        .replace("«!self.changes.elements.contains_key(&element.address)»", "true"),
    bug("draft-skips-to-the-other-end", DRAFT).replace("usize::from(«range.is_reverse»)", "!range.is_reverse"),
    bug("overlay-keeps-an-old-end", OVERLAY).replace("«!self.range.is_before(&self.through, name)»", "false"),
    bug("double-pop-not-counted", DUPLICATE_DELIVERIES).replace("self.count += «duplicates as u64»", "0"),
    bug("every-pop-of-a-peer-is-double", DUPLICATE_DELIVERIES).replace("«record.get(*dot).is_none()»", "true"),
    bug("pop-of-a-peer-counts-as-own", STATISTICS).replace(
        "«self.pops.record(entry, &key.elements, is_own)»",
        "self.pops.record(entry, &key.elements, true).or_else(|| self.pops.record(entry, &key.elements, false).and(None))",
    ),
    // State transfer.
    bug("merge-forgets-the-score-index", INCOMING_STATE).replace("(name, &none, «&merged»)", "&none"),
    bug("replay-keeps-the-old-score", INCOMING_STATE).replace(
        "Ok(«update»)",
        "{
            update.elements.retain(|change| !change.name.is_by_score() || !change.after.is_empty());
            update
        }",
    ),
    bug("merge-forgets-the-tally", INCOMING_STATE)
        .replace("«siblings.element_counts.change(name.kind(), None, merged.class(name))»;", "()"),
    bug("merge-drops-tombstones", STATE_MERGE).replace(
        "|sibling| «!has(own, sibling)» &&",
        "!has(own, sibling) && sibling.value != crate::types::Value::Tombstone",
    ),
    // Reaping.
    bug("newest-value-removed-first", GARBAGE).replace("if «is_newest» ||", "false"),
    bug("collection-removed-at-once", GARBAGE).replace("value.life.expiry.at.plus(«MIN_GRACE_MS»)", "0"),
    bug("tombstones-of-elements-stay", GARBAGE).replace("&& «!legacy::needs_tombstones(key)»", "false"),
    // Writing bulk deletes.
    bug("bulk-removal-records-no-resets", DELETE_WRITE).replace("«self.remover == Remover::Client»", "false"),
    bug("bulk-removal-carries-no-resets", DELETE_WRITE)
        .replace("«self.name_with(ResetNeed::Carried, entry)?»", "false"),
    bug("bulk-removal-ignores-the-context", SEEN).replace("= «self.context» else", "self.context.filter(|_| false)"),
    bug("trim-ignores-an-earlier-trim", DRAFT).replace("Some(earlier) = «&self.changes.trim»", "&None::<ListTrim>"),
    // Masks.
    bug("mask-takes-unseen-values", MASK).replace("«!self.has_seen(sibling)»", "false"),
    bug("mask-takes-tombstones", MASK).replace("«sibling.value.is_tombstone()»", "false"),
    bug("trim-ignores-its-range", MASK).replace("«spared.contains(name)»", "false"),
    bug("overlay-does-not-mask-the-store", OVERLAY).replace("«delete.mask.apply(name, record)»", "record"),
    bug("overlay-does-not-mask-staged-elements", OVERLAY)
        .replace("«delete.mask.apply(name, std::mem::take(record))»", "record.clone()"),
    // Scans.
    bug("scan-skipped-despite-an-unseen-head", SCAN).replace("«self.mask.has_seen(sibling)»", "true"),
    bug("scan-ignores-concurrent-changes", DEFERRED).replace("«scan.record(update)»", "()"),
    bug("scan-ignores-another-removal", SCAN).replace("«!update.bulk_deletes.is_empty()»", "false"),
    bug("skipped-scan-ignores-changes", SCAN).replace("«self.progress == ScanProgress::Skipped» ||", "false"),
    bug("gap-not-split", SCAN).replace("«self.split_gap(name)»", "()"),
    bug("surviving-score-not-indexed", SCAN).replace("«self.rescored.insert(name.clone())»", "false"),
    bug("archive-stays-for-an-op-that-names-its-part", PACKED_SHARDS)
        .replace("«has_new_reset || !names.all(is_loose)»", "false"),
    bug("undone-part-is-packed", PACKING).replace("«resets.undone(sibling.dot, shard).is_none()»", "true"),
    bug("parts-of-two-lives-share-an-archive", PACKING).replace("«shard.is_like(first)»", "true"),
    bug("reset-is-spent-before-the-peers-have-it", STABLE).replace("«self.has(sibling.dot)»", "true"),
];

pub(crate) const HYPERLOGLOG_BUGS: &[Bug] = &[
    bug("newest-hyperloglog-wins", HYPERLOGLOG).replace("if «strings.clone().count() < 2» {", "true"),
    bug("expired-hyperloglog-is-united", HYPERLOGLOG).replace("«head.meta().since >= life.since»", "true"),
    bug("expire-is-lost-to-pfadd", KEY_WRITE).replace("|| «value.is_hyperloglog()»", "false"),
    bug("new-hyperloglog-continues-the-old", KEY_WRITE).replace("«write.is_continued»", "true"),
];
