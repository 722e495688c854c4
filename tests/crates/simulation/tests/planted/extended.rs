//! The planted bugs that only extended schedules can find. Each group begins with rules that look right and are not.

use crate::bugs::{Bug, IDEMPOTENCY, INCOMING_STATE, OWN_OPS, SIBLINGS, STATE_MERGE, bug};

pub(crate) const BUILDER: &str = "src/protocol/types/write/builder.rs";
const CLUSTER_CLOCK: &str = "src/protocol/replica/cluster_clock.rs";
const EXPIRY: &str = "src/protocol/types/record/expiry.rs";
pub(crate) const KEY_WRITE: &str = "src/protocol/types/write/key.rs";
pub(crate) const NEXT_OP: &str = "src/protocol/types/write/next_op.rs";
const OLD_KEYS: &str = "src/protocol/types/view/legacy/old_keys.rs";
const OLD_KEYS_WRITE: &str = "src/protocol/types/write/legacy/old_keys.rs";
const REMOVAL: &str = "src/protocol/replica/removal.rs";

pub(crate) const EXTENDED_BUGS: &[Bug] = &[
    // Cluster time.
    bug("time-by-the-own-clock", CLUSTER_CLOCK).replace("«agreeing[(agreeing.len() - 1) / 2]»", "own"),
    bug("time-by-the-median-of-two", CLUSTER_CLOCK).replace("«largest_agreeing_group(&clocks)»", "&clocks[..]"),
    bug("time-by-the-median-of-two", CLUSTER_CLOCK).replace("«agreeing[(agreeing.len() - 1) / 2]»", "median"),
    bug("end-by-the-own-clock", OWN_OPS).replace("now: «cluster_time»", "wall"),
    bug("removal-by-the-own-clock", REMOVAL)
        .replace("Horizon::new(«time.at(*moment)»,", "WallMs(now.wall.0 - now.mono.since(*moment))"),
    bug("removal-before-clocks-agree", REMOVAL).replace("«time.is_agreed».then", "true"),
    // Removal.
    bug("removal-at-once", EXPIRY).replace("«self.ttl_ms.clamp(MIN_GRACE_MS, MAX_GRACE_MS)»", "0"),
    bug("removal-by-a-node-that-is-cut-off", REMOVAL).replace("Horizon::new(«time.at(*moment)»,", "time.at(now.mono)"),
    bug("removal-by-a-restored-node", REMOVAL)
        .replace("if «has_all(statement)» {", "self.reached.is_none() || has_all(statement)"),
    bug("removal-before-awaited-ops-came", REMOVAL).replace("«has_all(awaited)»", "true"),
    bug("values-of-one-writer-only-removed", REMOVAL).replace("«writers.dedup()»", "writers.truncate(1)"),
    bug("removal-leaves-a-part-that-inherits", OLD_KEYS)
        .replace("«expiry_of(key, sibling)».removable_at()", "expiry_of(key, sibling).min(sibling.expiry)"),
    // Renewals.
    bug("renewal-writes-the-value-again", KEY_WRITE).replace(
        "..«Entry::new(entry.key, None, Vec::new())»",
        "match values.iter().find(|value| value.combined.is_none()).map(|value| value.newest) {
            Some(old) => Entry::new(entry.key, Some(old.value.clone()), vec![old.dot]),
            None => Entry::new(entry.key, None, Vec::new()),
        }",
    ),
    bug("renewal-of-what-has-expired", BUILDER)
        .replace("values.retain(|value| value.is_live(«self.next.now»))", "crate::causality::WallMs(0)"),
    bug("last-renewal-to-arrive-wins", SIBLINGS).replace("«sibling.expiry.max(entry.expiry)»", "entry.expiry"),
    bug("stamp-not-raised", NEXT_OP).replace("«self.hlc.max(Hlc(replaced.stamp.0.saturating_add(1)))»", "self.hlc"),
    bug("merge-keeps-the-own-expiry", STATE_MERGE).replace("«sibling.expiry.max(other.expiry)»", "sibling.expiry"),
    bug("merge-takes-the-other-expiry", STATE_MERGE).replace("«sibling.expiry.max(other.expiry)»", "other.expiry"),
    // Counters in the old form.
    bug("sum-taken-over-after-a-restart", OWN_OPS).replace(
        "origin: «last.map(|last| last.origin)»,",
        "last.or(log.staged().vector.entries_of(self.node).next()).map(|last| last.origin)",
    ),
    bug("sum-taken-over-from-an-earlier-incarnation", OLD_KEYS_WRITE)
        .replace("«next.is_own(sibling.dot)»", "next.origin.is_some_and(|own| own.node == sibling.dot.origin.node)"),
    bug("add-to-a-plain-number", OLD_KEYS_WRITE).replace(
        "false => «Err(ChangeError::NotACounter(entry.key))»",
        "match entry.siblings.iter().find_map(|sibling| sibling.value.base(Precision::Whole)) {
            Some(number) => Ok(add_to_part(entry, Add { amount: add.amount + number, ..add })),
            None => Err(ChangeError::NotACounter(entry.key)),
        }",
    ),
    bug("add-forgets-the-expiry", OLD_KEYS_WRITE).replace("ttl.map_or(«newest»,", "Expiry::UNSET"),
    bug("add-revives-a-part-that-inherits", OLD_KEYS_WRITE)
        .replace("has_live_part && «sibling.expiry.is_set()»", "true"),
    bug("part-inherits-no-expiry", OLD_KEYS).replace("«key.parts().map(|part| part.expiry).max()»", "None"),
    bug("expired-parts-are-summed", OLD_KEYS_WRITE)
        .replace("let live = unexpired(siblings, «next.now»)", "crate::causality::WallMs(0)"),
    bug("expired-parts-are-shown", OLD_KEYS).replace("let parts: Vec<_> = unexpired(key, «now»)", "WallMs(0)"),
    bug("add-of-a-transaction-leaves-other-values", OLD_KEYS_WRITE).replace(
        "(None, _) | (_, false) => «entry.replaces.push(sibling.dot)»",
        "if sibling.value.is_part() || !expiry_of(siblings, sibling).is_live(next.now) {
            entry.replaces.push(sibling.dot)
        }",
    ),
    bug("merge-counts-parts-as-values", INCOMING_STATE).replace(
        "self.open.take() else { return Ok(()) };\n        self.totals.add(«siblings.value_count()»)",
        "siblings.len()",
    ),
    bug("repeat-answered-without-sums", IDEMPOTENCY).replace("«&request.sums»", "&request.sums[..0]"),
    bug("repeated-add-counts-twice", IDEMPOTENCY).replace(
        "«self.entries.get(key).cloned()»",
        "self.entries.get(key).filter(|it| it.results.as_ref().is_none_or(|it| it.sums.is_empty())).cloned()",
    ),
];
