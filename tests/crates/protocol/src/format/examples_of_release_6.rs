//! The examples of what release 0.6.0 adds: fields that release 0.5.0 skips, and the forms of protocol 7 and directory format 11.

use causeway_protocol::causality::{Hlc, NodeId, WallMs};
use causeway_protocol::format::group::reports::{SideReport, WriterClaim};
use causeway_protocol::format::identity::{StoredIdentity, StoredRemovals};
use causeway_protocol::format::report::{MembersReport, NodeReport, Symptom};
use causeway_protocol::format::role::RoleReport;
use causeway_protocol::replica::{CacheCapacity, Checkpoint, Op, PushAnswer, Rejection, Suspects};
use causeway_protocol::types::{
    CounterShard, Decimal, Entry, Invalidation, KeyCause, Number, Sibling, Siblings, Value,
};

use super::examples::{self, dot};
use super::examples_of_protocol_6::{report_with_group, role_reports_with_voter};

pub(super) const AGREED_REMOVAL: Rejection = Rejection::Removed { by: NodeId(1), is_agreed: true };

pub(super) fn answer_with_removed() -> PushAnswer {
    let mut answer = examples::answer();
    answer.receiver.confirmed_time = Some(WallMs(1_000));
    answer.receiver.removed = [NodeId(4)].into();
    answer
}

pub(super) fn identity_with_removals() -> StoredIdentity {
    let removals =
        StoredRemovals { others: [NodeId(4)].into(), refusing_peers: ["http://node1:8000".to_owned()].into() };
    StoredIdentity { removals, ..examples::identity() }
}

pub(super) fn role_report_with_side() -> RoleReport {
    let mut report = role_reports_with_voter().remove(0);
    let voter = report.voter.as_mut().unwrap();
    let supported = Some(WriterClaim { voter: voter.voter, number: 2 });
    voter.is_stopping = true;
    voter.has_confirmed_time = true;
    voter.unanswered_term = Some(3);
    voter.side = Some(SideReport { needed: voter.vector.clone().unwrap(), supported, has_written: true });
    report
}

/// A role report with the fields that release 0.6.0 skips.
pub(super) fn role_report_with_voters() -> RoleReport {
    let mut report = role_report_with_side();
    let voter = report.voter.as_mut().unwrap();
    voter.voters = Some(vec![vec![voter.voter]]);
    voter.is_suspended = true;
    report
}

pub(super) fn report_with_obstacle() -> NodeReport {
    let mut report = report_with_group();
    let group = report.group.as_mut().unwrap();
    group.obstacle = Some("an obstacle".to_owned());
    group.warnings = vec!["a warning".to_owned()];
    NodeReport { members: MembersReport { is_removed: true, ..MembersReport::default() }, ..report }
}

pub(super) fn report_with_symptoms() -> NodeReport {
    let symptom = Symptom {
        kind: "double-pops".to_owned(),
        node: 1,
        database: Some(2),
        text: "a text".to_owned(),
        keys: vec!["db2/jobs".to_owned()],
        count: Some(3),
        since_ms: Some(1_000),
    };
    let settings = [("CAUSEWAY_MAX_ENTRIES".to_owned(), "9".to_owned())].into();
    NodeReport { symptoms: vec![symptom], settings, ..NodeReport::default() }
}

pub(super) fn answer_with_cache_limit() -> PushAnswer {
    let mut answer = examples::answer_with_caches();
    answer.receiver.caches.max_bytes = 1 << 30;
    answer.receiver.cache_capacity = CacheCapacity::Exhausted;
    answer
}

pub(super) fn identity_with_cache_limits() -> StoredIdentity {
    StoredIdentity { peer_cache_bytes: [("http://a".to_owned(), 1 << 30)].into(), ..examples::identity_with_caches() }
}

pub(super) fn invalidations() -> Op {
    let delete =
        Entry { invalidation: Some(Invalidation::Key), ..Entry::new("db1/k".into(), None, vec![dot(1, 2, 3)]) };
    let flush = Entry {
        cause: Some(KeyCause::Flush),
        invalidation: Some(Invalidation::Database),
        ..Entry::new("db1/".into(), None, Vec::new())
    };
    Op::new(dot(4, 5, 7), Hlc(99), vec![delete, flush])
}

pub(super) fn checkpoint_with_suspects() -> Checkpoint {
    let checkpoint = examples::checkpoint();
    let flushed = [(1, [dot(1, 2, 3)].into_iter().collect())].into();
    Checkpoint {
        suspects: Suspects { flushed, merged: Some(checkpoint.vector.clone()), ..Suspects::default() },
        ..checkpoint
    }
}

/// A record with a counter shard from each of five incarnations of one node.
/// The totals include a small, a large and a decimal number.
pub(super) fn counter_with_many_shards() -> Siblings {
    let amounts =
        [Number::Whole(-7), Number::Whole(1 << 100), Number::Decimal(Decimal { units: 5 }), 1.into(), 2.into()];
    let shard = |(start, amount): (u64, Number)| {
        Sibling::new(
            dot(1, start, 9),
            Hlc(100 - start),
            start,
            Value::CounterShard(CounterShard::empty(3).plus(amount).into()),
        )
    };
    Siblings::new((1..).zip(amounts).map(shard).collect())
}

pub(super) fn counter_with_archive() -> Siblings {
    let mut counter = counter_with_many_shards();
    counter.pack(None, 2);
    counter
}
