//! The examples of what release 0.9.0 adds: relayed calls, and fields that release 0.8.0 skips.

use causeway_protocol::causality::NodeId;
use causeway_protocol::format::group::VoterId;
use causeway_protocol::format::group::calls::{GroupAnswer, GroupCall, GroupRequest, RelayCall};
use causeway_protocol::format::group::reports::{RelayedReport, VoterReport};
use causeway_protocol::format::identity::StoredIdentity;
use causeway_protocol::format::report::NodeReport;
use causeway_protocol::format::role::RoleReport;
use causeway_protocol::replica::{ClusterId, ForeignCluster, PushAnswer, Rejection, WithoutClusterId};

use super::examples;
use super::examples_of_protocol_5::role_report_with_peers;

pub(super) const RELAY_ANSWERS: [GroupAnswer; 2] = [GroupAnswer::RelayNotDelivered, GroupAnswer::RelayUnanswered];

pub(super) fn relay_request() -> GroupRequest {
    let [from, to] = [0, 1].map(|node| VoterId { node: NodeId(node), identity: 0 });
    let call = RelayCall { target: NodeId(2), timeout_ms: 1_000, request: vec![1, 2, 3].into() };
    GroupRequest { from, to, group: None, call: GroupCall::Relay(call) }
}

pub(super) fn role_report_of_a_relay() -> RoleReport {
    let voter = VoterReport {
        relays_to: vec![NodeId(1)],
        reached_by_relay: vec![NodeId(2)],
        relayed_reports: vec![RelayedReport::new(&VoterReport::default(), 30)],
        http_only_peers: vec![NodeId(3)],
        ..VoterReport::default()
    };
    RoleReport { voter: Some(voter), ..role_report_with_peers() }
}

pub(super) fn role_report_without_a_port() -> RoleReport {
    RoleReport { is_http_only: true, ..role_report_with_peers() }
}

pub(super) fn report_without_a_port() -> NodeReport {
    NodeReport { is_http_only: true, ..NodeReport::default() }
}

pub(super) const ID: ClusterId = ClusterId(0x1234_5678_9abc_def0);
pub(super) const OTHER_CLUSTER: Rejection = Rejection::OtherCluster(ForeignCluster { id: Some(ID) });

pub(super) fn identity_with_cluster_id() -> StoredIdentity {
    StoredIdentity {
        is_loading: true,
        cluster_id: Some(ID),
        is_restored: true,
        sessions: Some(8),
        ..examples::identity()
    }
}

pub(super) fn answer_with_cluster_id() -> PushAnswer {
    let mut answer = examples::answer();
    answer.receiver.is_loading = true;
    answer.receiver.is_receiving_state = true;
    answer.receiver.cluster_id = Some(ID);
    answer
}

pub(super) fn answer_without_cluster_id() -> PushAnswer {
    let mut answer = examples::answer();
    let members = [0, 1].map(NodeId).into();
    answer.receiver.without_cluster_id = Some(WithoutClusterId { members, restored_ops: [examples::op().dot].into() });
    answer
}
