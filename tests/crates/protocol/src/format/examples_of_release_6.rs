//! The examples of the fields that release 0.6.0 adds to protocol 6 and directory format 10. Release 0.5.0 skips them.

use causeway_protocol::causality::{NodeId, WallMs};
use causeway_protocol::format::group::reports::{SideReport, WriterClaim};
use causeway_protocol::format::identity::{StoredIdentity, StoredRemovals};
use causeway_protocol::format::report::{MembersReport, NodeReport};
use causeway_protocol::format::role::RoleReport;
use causeway_protocol::replica::{PushAnswer, Rejection};

use super::examples;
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

pub(super) fn report_with_obstacle() -> NodeReport {
    let mut report = report_with_group();
    let group = report.group.as_mut().unwrap();
    group.obstacle = Some("an obstacle".to_owned());
    group.warnings = vec!["a warning".to_owned()];
    NodeReport { members: Some(MembersReport { is_removed: true, ..MembersReport::default() }), ..report }
}
