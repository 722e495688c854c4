//! Tells the operator what is wrong with the group, and what to do. The log, `causeway status` and the console show these texts.

use causeway_protocol::causality::NodeId;
use causeway_protocol::format::group::reports::{GroupState, VoterReport};

use super::rivalry::{RivalGroup, is_in_living_group};
use crate::reports::{MAX_ROUND_TRIP, VoterReports};

pub(crate) const REMOVED: &str =
    "the other nodes have this one in CAUSEWAY_REMOVED, so it is not a member of their Raft group";

pub(crate) const OUTLIVED: &str =
    "most voters are in CAUSEWAY_REMOVED, but still run: stop them, so that the others can accept ordered writes";

pub(crate) fn raft_failure(error: &str) -> String {
    format!(
        "Raft has stopped, and this node does not vote: restart it. If Raft stops again, and the others have a primary, stop this \
         node, rename the file 'group' in its data directory to 'group.removed', and start it. The error was: {error}"
    )
}

pub(crate) fn rivalry(rival: &RivalGroup) -> String {
    let nodes = ids(&rival.nodes);
    if rival.supersedes {
        return format!(
            "the Raft group of this node is superseded by that of the nodes {nodes}, and accepts no writes. This node joins that group \
             when it has a primary: start its voters, or add those that are permanently lost to CAUSEWAY_REMOVED on all nodes"
        );
    }
    format!(
        "there are two Raft groups, and this node's group accepts no writes while the group of the nodes {nodes} exists. Dissolve one \
         of them, usually that of the hosts that have returned: stop its nodes, rename the file 'group' in their data directories to \
         'group.removed', and start them"
    )
}

/// Returns why this node would stay without a primary even on a healthy network, if the reports show a reason. `forgotten` are the
/// voters that the group needs for a quorum, but that this node's settings [don't
/// name](super::membership::Membership::forgotten_voters).
pub(crate) fn obstacle(reports: &VoterReports<'_>, forgotten: &[NodeId]) -> Option<String> {
    let own = &reports.own;
    if !matches!(own.group_state, GroupState::Partitioned | GroupState::WithoutQuorum) {
        return None;
    }
    let has_other_list = |peer: &&VoterReport| own.list.is_some() && peer.list.is_some() && peer.list != own.list;
    if is_in_living_group(own) {
        (!forgotten.is_empty()).then(|| {
            format!(
                "the Raft group has no quorum without the voters {}, which are not in CAUSEWAY_PEERS. If they are permanently lost, add \
                 them to CAUSEWAY_REMOVED on all nodes",
                ids(forgotten)
            )
        })
    } else if let Some(peer) = reports.peers().find(has_other_list) {
        Some(format!(
            "this node can't form or join a Raft group, because CAUSEWAY_PEERS has {} here, and {} at node {}. Give all nodes the same list",
            ids(own.list.as_ref()?),
            ids(peer.list.as_ref()?),
            peer.voter.node
        ))
    } else if reports.peers().any(|peer| peer.group_state == GroupState::Led) {
        None
    } else if let Some(peer) = reports.peers().find(|peer| is_in_living_group(peer)) {
        Some(format!(
            "the Raft group of node {} has no quorum, and can't admit this node. Start its voters, or add those that are permanently \
             lost to CAUSEWAY_REMOVED on all nodes",
            peer.voter.node
        ))
    } else if !reports.outsiders.is_empty() {
        Some(format!(
            "no Raft group can form, because the nodes {} have no ordered databases. Give all nodes this release, and the \
             same CAUSEWAY_REDIS_ORDERED",
            ids(&reports.outsiders)
        ))
    } else if !reports.silent.is_empty() {
        let name = |(node, url): &(Option<NodeId>, &str)| {
            node.map_or_else(|| format!("the peer at {url}"), |id| format!("node {id}"))
        };
        Some(format!(
            "no Raft group can form until all nodes in CAUSEWAY_PEERS respond. Start {}, or move nodes that are permanently lost to CAUSEWAY_REMOVED",
            Vec::from_iter(reports.silent.iter().map(name)).join(" and ")
        ))
    } else {
        None
    }
}

pub(crate) fn warnings(reports: &VoterReports<'_>) -> Vec<String> {
    let mut warnings = Vec::new();
    let takes_writes = matches!(reports.own.group_state, GroupState::Led | GroupState::WithoutQuorum);
    if takes_writes && !reports.all().any(|report| report.has_confirmed_time) {
        warnings.push(
            "expiries in ordered databases may be wrong, because no majority of the clocks has agreed within a second. Check the time \
             synchronization of all nodes"
                .to_owned(),
        );
    }
    for node in &reports.distant {
        warnings.push(format!(
            "a round trip to node {node} takes more than {} ms, which is the limit for ordered databases. Their writes can pause, run \
             without a quorum, or be rejected",
            MAX_ROUND_TRIP.as_millis()
        ));
    }
    warnings
}

fn ids(nodes: &[NodeId]) -> String {
    Vec::from_iter(nodes.iter().map(NodeId::to_string)).join(",")
}
