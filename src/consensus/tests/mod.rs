//! Table-driven tests of each rule, and `openraft`'s test suite for our storage. `tests/crates/consensus` simulates the whole crate.

#![allow(clippy::unwrap_used)]

mod early_apply;
mod forming;
mod group_state;
mod membership;
mod open_batches;
mod paths;
mod rivalry;
mod side;
mod storage;

use std::time::Duration;

use causeway_protocol::causality::NodeId;
use causeway_protocol::format::group::reports::{GroupPosition, GroupState, VoterReport};
use causeway_protocol::format::group::{GroupEntryId, GroupMembers, VoterId};
use causeway_protocol::replica::LinkId;

use crate::options::GroupOptions;
use crate::reports::{HeardPeers, PeerNews, VoterReports};
use crate::rules::membership::Membership;

const GROUP: u64 = 7;
const TERM: u64 = 3;

fn voter(node: u32) -> VoterId {
    VoterId { node: NodeId(node), identity: 0 }
}

fn ids(nodes: &[u32]) -> Vec<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

/// The name of a case, how it differs from a cluster that is well, and the expected result.
type Row<T> = (&'static str, fn(&mut Scene), T);

/// A cluster as one of its nodes sees it.
struct Scene {
    own: u32,
    /// The report of each node, indexed by node id. The list in the report of `own` decides which nodes are its peers.
    nodes: Vec<VoterReport>,
    unreachable: Vec<u32>,
    outsiders: Vec<u32>,
    http_only: Vec<u32>,
    removed: Vec<u32>,
    needs_majority: bool,
    members: GroupMembers,
}

impl Scene {
    /// Nodes 0 to 2 are the voters, and all is well. No node lists 3 and 4.
    fn well() -> Self {
        let position = GroupPosition { id: GROUP, last: Some(GroupEntryId { term: TERM, index: 9 }), is_doomed: false };
        let report = |node| VoterReport {
            voter: voter(node),
            list: Some(ids(&[0, 1, 2])),
            reached: ids(&[0, 1, 2, 3, 4]),
            group_state: GroupState::Led,
            is_fit: true,
            is_current: true,
            group: Some(position),
            was_member: true,
            has_confirmed_time: true,
            ..VoterReport::default()
        };
        let voters = [0, 1, 2].map(voter);
        Self {
            own: 0,
            nodes: (0..5).map(report).collect(),
            unreachable: Vec::new(),
            outsiders: Vec::new(),
            http_only: Vec::new(),
            removed: Vec::new(),
            needs_majority: false,
            members: GroupMembers {
                voters: vec![voters.into()],
                addresses: voters.map(|it| (it, String::new())).into(),
            },
        }
    }

    fn with(change: impl FnOnce(&mut Self)) -> Self {
        let mut scene = Self::well();
        change(&mut scene);
        scene
    }

    fn change(&mut self, nodes: &[usize], change: impl Fn(&mut VoterReport)) -> &mut Self {
        nodes.iter().for_each(|node| change(&mut self.nodes[*node]));
        self
    }

    fn list(&mut self, nodes: &[usize], list: &[u32]) -> &mut Self {
        self.change(nodes, |report| report.list = Some(ids(list)))
    }

    /// No node has a primary.
    fn isolate(&mut self) -> &mut Self {
        self.change(&[0, 1, 2, 3, 4], |report| {
            report.group_state = GroupState::Partitioned;
            report.vector = Some(Default::default());
        })
    }

    /// Makes `nodes` report as after the loss of their data directories: a new voter id, and no group.
    fn wipe(&mut self, nodes: &[usize]) -> &mut Self {
        self.change(nodes, |report| {
            report.voter.identity = 1;
            report.group = None;
            report.was_member = false;
        })
    }

    fn position(&mut self, node: usize) -> &mut GroupPosition {
        self.nodes[node].group.as_mut().unwrap()
    }

    fn judge<T>(&self, rule: impl FnOnce(&VoterReports<'_>) -> T) -> T {
        let own = self.nodes[self.own as usize].clone();
        let peers = Vec::from_iter(own.list.iter().flatten().copied().filter(|node| node.0 != self.own));
        let options = GroupOptions {
            peers: peers.iter().map(|node| (Some(*node), String::new())).collect(),
            removed: ids(&self.removed).into_iter().collect(),
            needs_majority: self.needs_majority,
            ..GroupOptions::new(NodeId(self.own), 0)
        };
        // No report ages while the clock is paused.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let _entered = runtime.enter();
        let mut heard = HeardPeers::new(&options);
        for (link, node) in peers.iter().enumerate().filter(|(_, node)| !self.unreachable.contains(&node.0)) {
            let report = self.nodes[node.0 as usize].clone();
            let news = if self.outsiders.contains(&node.0) {
                PeerNews::Outsider(*node)
            } else if self.http_only.contains(&node.0) {
                PeerNews::HttpOnly(*node)
            } else {
                PeerNews::Voter(report.into())
            };
            heard.hear(LinkId(link), Some((news, Duration::ZERO)));
        }
        rule(&heard.reports(&options, own))
    }

    fn judge_members<T>(&self, rule: impl FnOnce(&Membership<'_>) -> T) -> T {
        self.judge(|reports| rule(&Membership { group: GROUP, members: &self.members, reports }))
    }
}
