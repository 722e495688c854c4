//! The planted bugs that only extended schedules can find. Each group begins with rules that look right and are not.

use crate::bugs::{Bug, IDEMPOTENCY, INCOMING_STATE, OWN_OPS, SIBLINGS, STATE_MERGE, bug};

pub(crate) const BUILDER: &str = "src/protocol/types/write/builder.rs";
const CLUSTER_CLOCK: &str = "src/protocol/replica/cluster_clock.rs";
const EXPIRY: &str = "src/protocol/types/record/expiry.rs";
const HORIZON: &str = "src/protocol/replica/horizon.rs";
pub(crate) const KEY_WRITE: &str = "src/protocol/types/write/key.rs";
pub(crate) const NEXT_OP: &str = "src/protocol/types/write/next_op.rs";
pub(crate) const REAPING: &str = "src/protocol/replica/reaping.rs";

pub(crate) const EXTENDED_BUGS: &[Bug] = &[
    // Cluster time.
    bug("time-by-the-own-clock", CLUSTER_CLOCK).replace("«agreeing[(agreeing.len() - 1) / 2]»", "own"),
    bug("time-by-the-median-of-two", CLUSTER_CLOCK).replace("«largest_agreeing_group(&clocks)»", "&clocks[..]"),
    bug("time-by-the-median-of-two", CLUSTER_CLOCK).replace("«agreeing[(agreeing.len() - 1) / 2]»", "median"),
    bug("end-by-the-own-clock", OWN_OPS).replace("now: «cluster_time»", "wall"),
    bug("removal-by-the-own-clock", REAPING)
        .replace("at: «shared?»,", "WallMs((self.now.wall.0 + shared?.0).saturating_sub(self.cluster_time().0))"),
    // Reaping.
    bug("removal-at-once", EXPIRY).replace("«self.ttl_ms.clamp(MIN_GRACE_MS, MAX_GRACE_MS)»", "0"),
    bug("removal-by-a-node-that-is-cut-off", REAPING)
        .replace("«time.of_past(peer.shared()?)»", "peer.shared().map(|_| self.cluster_time())"),
    bug("removal-by-a-restored-node", HORIZON)
        .replace("if «has_all(log, peer_state)» {", "self.reached.is_none() || has_all(log, peer_state)"),
    bug("removal-before-awaited-ops-came", HORIZON).replace("«has_all(log, &awaited.peer_state)»", "true"),
    bug("values-of-one-writer-only-removed", REAPING).replace("«writers.dedup()»", "writers.truncate(1)"),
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
    // Counters.
    bug("sum-taken-over-after-a-restart", OWN_OPS).replace(
        "origin: «last.map(|last| last.origin)»,",
        "last.or(log.staged().vector.entries_of(self.node).next()).map(|last| last.origin)",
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
