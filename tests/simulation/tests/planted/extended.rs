//! The planted bugs that only extended schedules can find. Each group begins with rules that look right and are not.

use crate::bugs::{Bug, IDEMPOTENCY, INCOMING_STATE, OWN_OPS, SIBLINGS, STATE_MERGE, at, one};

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
    one("time-by-the-own-clock", &[at(CLUSTER_CLOCK, "«agreeing[(agreeing.len() - 1) / 2]»", "own")]),
    Bug {
        name: "time-by-the-median-of-two",
        places: &[
            at(CLUSTER_CLOCK, "«largest_agreeing_group(&clocks)»", "&clocks[..]"),
            at(CLUSTER_CLOCK, "«agreeing[(agreeing.len() - 1) / 2]»", "median"),
        ],
    },
    one("end-by-the-own-clock", &[at(OWN_OPS, "now: «cluster_time»", "wall")]),
    one(
        "removal-by-the-own-clock",
        &[at(REMOVAL, "Horizon::new(«time.at(*moment)»,", "WallMs(now.wall.0 - now.mono.since(*moment))")],
    ),
    one("removal-before-clocks-agree", &[at(REMOVAL, "«time.is_agreed».then", "true")]),
    // Removal.
    one("removal-at-once", &[at(EXPIRY, "«self.ttl_ms.clamp(MIN_GRACE_MS, MAX_GRACE_MS)»", "0")]),
    one("removal-by-a-node-that-is-cut-off", &[at(REMOVAL, "Horizon::new(«time.at(*moment)»,", "time.at(now.mono)")]),
    one(
        "removal-by-a-restored-node",
        &[at(REMOVAL, "if «has_all(statement)» {", "self.reached.is_none() || has_all(statement)")],
    ),
    one("removal-before-awaited-ops-came", &[at(REMOVAL, "«has_all(awaited)»", "true")]),
    one("values-of-one-writer-only-removed", &[at(REMOVAL, "«writers.dedup()»", "writers.truncate(1)")]),
    one(
        "removal-leaves-a-part-that-inherits",
        &[at(OLD_KEYS, "«expiry_of(key, sibling)».removable_at()", "expiry_of(key, sibling).min(sibling.expiry)")],
    ),
    // Renewals.
    one(
        "renewal-writes-the-value-again",
        &[at(
            KEY_WRITE,
            "..«Entry::new(entry.key, None, Vec::new())»",
            "match values.iter().find(|value| value.combined.is_none()).map(|value| value.newest) {
                Some(old) => Entry::new(entry.key, Some(old.value.clone()), vec![old.dot]),
                None => Entry::new(entry.key, None, Vec::new()),
            }",
        )],
    ),
    one(
        "renewal-of-what-has-expired",
        &[at(BUILDER, "values.retain(|value| value.is_live(«self.next.now»))", "crate::causality::WallMs(0)")],
    ),
    one("last-renewal-to-arrive-wins", &[at(SIBLINGS, "«sibling.expiry.max(entry.expiry)»", "entry.expiry")]),
    one("stamp-not-raised", &[at(NEXT_OP, "«self.hlc.max(Hlc(replaced.stamp.0.saturating_add(1)))»", "self.hlc")]),
    one("merge-keeps-the-own-expiry", &[at(STATE_MERGE, "«sibling.expiry.max(other.expiry)»", "sibling.expiry")]),
    one("merge-takes-the-other-expiry", &[at(STATE_MERGE, "«sibling.expiry.max(other.expiry)»", "other.expiry")]),
    // Counters in the old form.
    one(
        "sum-taken-over-after-a-restart",
        &[at(
            OWN_OPS,
            "origin: «last.map(|last| last.origin)»,",
            "last.or(log.staged().vector.entries_of(self.node).next()).map(|last| last.origin)",
        )],
    ),
    one(
        "sum-taken-over-from-an-earlier-incarnation",
        &[at(
            OLD_KEYS_WRITE,
            "«next.is_own(sibling.dot)»",
            "next.origin.is_some_and(|own| own.node == sibling.dot.origin.node)",
        )],
    ),
    one(
        "add-to-a-plain-number",
        &[at(
            OLD_KEYS_WRITE,
            "false => «Err(ChangeError::NotACounter(entry.key))»",
            "match entry.siblings.iter().find_map(|sibling| sibling.value.base(Precision::Whole)) {
                Some(number) => Ok(add_to_part(entry, Add { amount: add.amount + number, ..add })),
                None => Err(ChangeError::NotACounter(entry.key)),
            }",
        )],
    ),
    one("add-forgets-the-expiry", &[at(OLD_KEYS_WRITE, "ttl.map_or(«newest»,", "Expiry::UNSET")]),
    one(
        "add-revives-a-part-that-inherits",
        &[at(OLD_KEYS_WRITE, "has_live_part && «sibling.expiry.is_set()»", "true")],
    ),
    one("part-inherits-no-expiry", &[at(OLD_KEYS, "«key.parts().map(|part| part.expiry).max()»", "None")]),
    one(
        "expired-parts-are-summed",
        &[at(OLD_KEYS_WRITE, "let live = unexpired(siblings, «next.now»)", "crate::causality::WallMs(0)")],
    ),
    one("expired-parts-are-shown", &[at(OLD_KEYS, "let parts: Vec<_> = unexpired(key, «now»)", "WallMs(0)")]),
    one(
        "add-of-a-transaction-leaves-other-values",
        &[at(
            OLD_KEYS_WRITE,
            "(None, _) | (_, false) => «entry.replaces.push(sibling.dot)»",
            "if sibling.value.is_part() || !expiry_of(siblings, sibling).is_live(next.now) {
                entry.replaces.push(sibling.dot)
            }",
        )],
    ),
    one(
        "merge-counts-parts-as-values",
        &[at(
            INCOMING_STATE,
            "self.open.take() else { return Ok(()) };\n        self.totals.add(«siblings.value_count()»)",
            "siblings.len()",
        )],
    ),
    one("repeat-answered-without-sums", &[at(IDEMPOTENCY, "«&request.sums»", "&request.sums[..0]")]),
    one(
        "repeated-add-counts-twice",
        &[at(
            IDEMPOTENCY,
            "«self.entries.get(key).cloned()»",
            "self.entries.get(key).filter(|it| it.results.as_ref().is_none_or(|it| it.sums.is_empty())).cloned()",
        )],
    ),
];
