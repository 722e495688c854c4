//! What the configured peers have said about themselves.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use causeway_protocol::causality::NodeId;
use causeway_protocol::format::group::VoterId;
use causeway_protocol::format::group::reports::VoterReport;
use causeway_protocol::replica::LinkId;
use tokio::time::Instant;

use crate::options::GroupOptions;

/// A peer's answer counts for this long after the request. So answers from before a long freeze of this node don't count.
pub(crate) const MAX_AGE: Duration = Duration::from_secs(2);

/// The timeouts of elections and heartbeats hold up to this round trip.
pub(crate) const MAX_ROUND_TRIP: Duration = Duration::from_millis(350);
/// So many slower answers in a row show a long link, and not a busy moment.
const SLOW_ANSWERS: u32 = 10;

/// A peer's answer to a request for its report.
#[derive(Clone, Debug)]
pub enum PeerNews {
    Voter(Arc<VoterReport>),
    /// The peer has no ordered databases.
    Outsider(NodeId),
}

impl PeerNews {
    fn report(&self) -> Option<&VoterReport> {
        if let Self::Voter(report) = self { Some(report) } else { None }
    }
}

#[derive(Clone, Default)]
struct HeardPeer {
    node: Option<NodeId>,
    last: Option<PeerNews>,
    /// When `last` was asked for; `None` if the peer has failed to answer since.
    asked: Option<Instant>,
    /// How many of the last answers in a row took longer than [`MAX_ROUND_TRIP`].
    slow_answers: u32,
}

/// The last answer of each peer, in the configured order.
pub(crate) struct HeardPeers(Vec<HeardPeer>);

impl HeardPeers {
    pub(crate) fn new(options: &GroupOptions) -> Self {
        Self(options.peers.iter().map(|(node, _)| HeardPeer { node: *node, ..HeardPeer::default() }).collect())
    }

    pub(crate) fn hear(&mut self, link: LinkId, answer: Option<(PeerNews, Duration)>) {
        let peer = &mut self.0[link.0];
        peer.asked = answer.as_ref().and_then(|(_, took)| Instant::now().checked_sub(*took));
        if let Some((news, took)) = answer {
            peer.slow_answers = if took > MAX_ROUND_TRIP { peer.slow_answers.saturating_add(1) } else { 0 };
            peer.node = Some(match &news {
                PeerNews::Voter(report) => report.voter.node,
                PeerNews::Outsider(node) => *node,
            });
            peer.last = Some(news);
        }
    }

    pub(crate) fn link_to(&self, node: NodeId) -> Option<LinkId> {
        self.0.iter().position(|peer| peer.node == Some(node)).map(LinkId)
    }

    /// Whether the node of this voter answers as another voter, or as none.
    pub(crate) fn is_replaced(&self, voter: VoterId) -> bool {
        match self.link_to(voter.node).and_then(|link| self.0[link.0].answer()) {
            Some(PeerNews::Voter(report)) => report.voter != voter,
            Some(PeerNews::Outsider(_)) => true,
            None => false,
        }
    }

    pub(crate) fn answering(&self) -> impl Iterator<Item = &VoterReport> {
        self.0.iter().filter_map(|peer| peer.answer()?.report())
    }

    /// Returns the lowest of the peers' limits for the weight of a write. A peer that is away counts with its last report.
    pub(crate) fn largest_write(&self) -> usize {
        let reports = self.0.iter().filter_map(|peer| peer.last.as_ref()?.report());
        reports.map(|report| report.largest_write).min().unwrap_or(usize::MAX)
    }

    /// Returns the reports that count now. `own` is this node's last report; the result updates its `list` and `reached`.
    pub(crate) fn reports<'a>(&self, options: &'a GroupOptions, mut own: VoterReport) -> VoterReports<'a> {
        let mut peers = Vec::new();
        let mut outsiders = Vec::new();
        for answer in self.0.iter().filter_map(HeardPeer::answer) {
            match answer {
                PeerNews::Voter(report) => peers.push(report.clone()),
                PeerNews::Outsider(node) => outsiders.push(*node),
            }
        }
        let nodes: Option<BTreeSet<_>> = self.0.iter().map(|peer| peer.node).chain([Some(options.node)]).collect();
        own.list = nodes.map(Vec::from_iter);
        own.reached = peers.iter().map(|peer| peer.voter.node).collect();
        let lists_outsider = self.0.iter().any(|peer| matches!(peer.last, Some(PeerNews::Outsider(_))));
        let listed = self.0.iter().filter_map(|peer| peer.node).collect();
        let distant =
            self.0.iter().filter(|peer| peer.slow_answers >= SLOW_ANSWERS).filter_map(|peer| peer.node).collect();
        VoterReports { options, own, peers, outsiders, listed, lists_outsider, distant }
    }
}

impl HeardPeer {
    fn answer(&self) -> Option<&PeerNews> {
        self.last.as_ref().filter(|_| self.asked.is_some_and(|asked| asked.elapsed() < MAX_AGE))
    }
}

/// The reports of one moment.
pub(crate) struct VoterReports<'a> {
    pub(crate) options: &'a GroupOptions,
    pub(crate) own: VoterReport,
    /// The peers that answer, and have ordered databases.
    pub(crate) peers: Vec<Arc<VoterReport>>,
    /// The other peers that answer.
    pub(crate) outsiders: Vec<NodeId>,
    /// The peers whose id is known.
    pub(crate) listed: Vec<NodeId>,
    /// Whether a peer was an outsider when it last answered.
    pub(crate) lists_outsider: bool,
    /// The peers whose round trip is above [`MAX_ROUND_TRIP`].
    pub(crate) distant: Vec<NodeId>,
}

impl VoterReports<'_> {
    pub(crate) fn peers(&self) -> impl Iterator<Item = &VoterReport> {
        self.peers.iter().map(|report| &**report)
    }

    /// Iterates over the reports of this node and of its peers.
    pub(crate) fn all(&self) -> impl Iterator<Item = &VoterReport> {
        self.peers().chain([&self.own])
    }

    pub(crate) fn report_of(&self, voter: VoterId) -> Option<&VoterReport> {
        self.all().find(|report| report.voter == voter)
    }

    /// Whether all listed nodes answer, and have ordered databases.
    pub(crate) fn is_complete(&self) -> bool {
        self.peers.len() == self.options.peers.len()
    }

    /// Whether this node's list has a node. One whose id is not known yet does not count.
    pub(crate) fn lists(&self, node: NodeId) -> bool {
        node == self.options.node || self.listed.contains(&node)
    }

    /// Whether a peer has a confirmed time that this node has not adopted yet.
    /// A node adopts that time before it runs ordered writes. So it can be the primary, whatever its own clock says.
    pub(crate) fn lacks_confirmed_time(&self) -> bool {
        !self.own.has_confirmed_time && self.peers().any(|peer| peer.has_confirmed_time)
    }

    /// Whether a voter of a group can never vote in it again. One that does not answer may come back.
    pub(crate) fn is_dead(&self, voter: VoterId, group: u64) -> bool {
        let is_successor = |report: &VoterReport| {
            report.voter.node == voter.node
                && (report.voter != voter || report.group.is_some_and(|position| position.id != group))
        };
        self.options.removed.contains(&voter.node)
            || self.outsiders.contains(&voter.node)
            || self.all().any(is_successor)
    }
}
