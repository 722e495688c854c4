//! The latest reports of the configured peers about themselves. A report arrives directly, or through a peer that
//! [relays](crate::paths) it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use causeway_protocol::causality::NodeId;
use causeway_protocol::format::group::VoterId;
use causeway_protocol::format::group::reports::{RelayedReport, VoterReport};
use causeway_protocol::replica::LinkId;
use tokio::time::Instant;

use crate::options::GroupOptions;
use crate::paths::{CallPath, FailedPaths};

/// A peer's report is valid for this long, measured from when this node sent the request for it. So if this node's process is
/// paused for long, it does not take the responses to its earlier requests as current.
pub(crate) const MAX_AGE: Duration = Duration::from_secs(2);

/// The longest round trip for which the timeouts of elections and heartbeats work.
pub(crate) const MAX_ROUND_TRIP: Duration = Duration::from_millis(350);
/// If this many responses of a peer in a row take longer than [`MAX_ROUND_TRIP`], the node concludes that the link has a high
/// latency. Fewer slow responses could be due to a short overload.
const SLOW_ANSWERS: u32 = 10;

/// A peer's response to a request for its report.
#[derive(Clone, Debug)]
pub enum PeerNews {
    Voter(Arc<VoterReport>),
    /// The peer has no ordered databases, and may have Redis clients. Such a peer prevents the other nodes from forming a group.
    Outsider(NodeId),
    /// The peer has no Redis port. The other nodes form a group without it.
    HttpOnly(NodeId),
}

impl PeerNews {
    fn report(&self) -> Option<&Arc<VoterReport>> {
        if let Self::Voter(report) = self { Some(report) } else { None }
    }

    fn node(&self) -> NodeId {
        match self {
            Self::Voter(report) => report.voter.node,
            Self::Outsider(node) | Self::HttpOnly(node) => *node,
        }
    }
}

#[derive(Clone, Default)]
struct HeardPeer {
    node: Option<NodeId>,
    last: Option<PeerNews>,
    /// When this node sent the request to which `last` is the response. `None` if a later request got no response.
    asked: Option<Instant>,
    /// The reports of other nodes that this peer relayed in its last response, each with its age when this node sent the request.
    relayed: Vec<(Arc<VoterReport>, Duration)>,
    /// How many of the last responses in a row took longer than [`MAX_ROUND_TRIP`].
    slow_answers: u32,
}

impl HeardPeer {
    fn answer(&self) -> Option<&PeerNews> {
        self.last.as_ref().filter(|_| self.asked.is_some_and(|asked| asked.elapsed() < MAX_AGE))
    }

    fn report(&self) -> Option<&Arc<VoterReport>> {
        self.answer()?.report()
    }

    /// Returns the report of `node` that this peer has relayed, and its current age.
    fn relayed_report(&self, node: NodeId) -> Option<(&Arc<VoterReport>, Duration)> {
        let (report, age) = self.relayed.iter().find(|(report, _)| report.voter.node == node)?;
        Some((report, age.saturating_add(self.asked?.elapsed()))).filter(|(_, age)| *age < MAX_AGE)
    }
}

pub(crate) struct HeardPeers {
    /// The last response of each peer, in the configured order.
    peers: Vec<HeardPeer>,
    pub(crate) failed_paths: FailedPaths,
}

impl HeardPeers {
    pub(crate) fn new(options: &GroupOptions) -> Self {
        let peers = options.peers.iter().map(|(node, _)| HeardPeer { node: *node, ..HeardPeer::default() }).collect();
        Self { peers, failed_paths: FailedPaths::default() }
    }

    pub(crate) fn hear(&mut self, link: LinkId, answer: Option<(PeerNews, Duration)>) {
        let peer = &mut self.peers[link.0];
        let was_unreachable = peer.answer().is_none();
        peer.asked = answer.as_ref().and_then(|(_, took)| Instant::now().checked_sub(*took));
        let Some((news, took)) = answer else { return };
        if was_unreachable {
            self.failed_paths.forget(news.node(), CallPath::Direct);
        }
        let relayed = news.report().into_iter().flat_map(|report| &report.relayed_reports);
        peer.relayed = relayed.filter_map(|it| Some((it.report()?.into(), Duration::from_millis(it.age_ms)))).collect();
        peer.slow_answers = if took > MAX_ROUND_TRIP { peer.slow_answers.saturating_add(1) } else { 0 };
        peer.node = Some(news.node());
        peer.last = Some(news);
    }

    pub(crate) fn link_to(&self, node: NodeId) -> Option<LinkId> {
        self.peers.iter().position(|peer| peer.node == Some(node)).map(LinkId)
    }

    /// Returns the path for the next call to a node.
    pub(crate) fn path_to(&self, target: NodeId) -> CallPath {
        // This node requests reports only from its configured peers. It can't know whether any other member is reachable, so it
        // tries the direct path.
        let may_answer = self.link_to(target).is_none_or(|link| self.peers[link.0].answer().is_some());
        let relays = self.answering().filter(|peer| peer.relays_to.contains(&target));
        let relayed = relays.map(|relay| CallPath::Through(relay.voter.node));
        self.failed_paths.choose(target, may_answer.then_some(CallPath::Direct).into_iter().chain(relayed))
    }

    /// Returns a peer's own response, or else the newest of its reports that other peers have relayed.
    fn news_of(&self, peer: &HeardPeer) -> Option<PeerNews> {
        if let Some(answer) = peer.answer() {
            return Some(answer.clone());
        }
        let node = peer.node?;
        let relayed = self.peers.iter().filter_map(|relay| relay.relayed_report(node));
        relayed.min_by_key(|(_, age)| *age).map(|(report, _)| PeerNews::Voter(report.clone()))
    }

    /// Whether the node of `voter` now reports a different voter id, or none.
    pub(crate) fn is_replaced(&self, voter: VoterId) -> bool {
        let news = self.link_to(voter.node).and_then(|link| self.news_of(&self.peers[link.0]));
        news.is_some_and(|news| news.report().is_none_or(|report| report.voter != voter))
    }

    /// Whether `voter` has a current report that meets `condition`. Also true if that voter is not among the configured peers,
    /// because this node never asks it for a report.
    pub(crate) fn confirms(&self, voter: VoterId, condition: impl Fn(&VoterReport) -> bool) -> bool {
        let Some(link) = self.link_to(voter.node) else { return true };
        let news = self.news_of(&self.peers[link.0]);
        news.as_ref().and_then(PeerNews::report).is_some_and(|report| report.voter == voter && condition(report))
    }

    /// Iterates over the reports of the peers that answer directly.
    pub(crate) fn answering(&self) -> impl Iterator<Item = &VoterReport> {
        self.peers.iter().filter_map(HeardPeer::report).map(|report| &**report)
    }

    /// Whether no peer's last report forbids [early apply](crate::early_apply).
    pub(crate) fn allow_early_apply(&self) -> bool {
        let mut news = self.peers.iter().filter_map(|peer| self.last_news_of(peer));
        news.all(|news| news.report().is_none_or(|report| report.allows_early_apply))
    }

    /// Returns the lowest limit that any peer reports for the weight of a write (its bytes, plus an overhead for each key and
    /// element). For an unreachable peer, its last report counts.
    pub(crate) fn largest_write(&self) -> usize {
        let reports = self.peers.iter().filter_map(|peer| peer.last.as_ref()?.report());
        reports.map(|report| report.largest_write).min().unwrap_or(usize::MAX)
    }

    /// Returns the reports that this node should pass on: the report of each peer that at least one other peer can't reach
    /// directly.
    fn reports_to_relay(&self) -> Vec<RelayedReport> {
        let if_wanted = |peer: &HeardPeer| {
            let report = peer.report()?;
            let lacks_it =
                |other: &VoterReport| other.voter != report.voter && !other.reached.contains(&report.voter.node);
            let age_ms = peer.asked?.elapsed().as_millis() as u64;
            self.answering().any(lacks_it).then(|| RelayedReport::new(report, age_ms))
        };
        self.peers.iter().filter_map(if_wanted).collect()
    }

    /// Returns a peer's last response, however old. If the peer has not responded since this node's start, returns
    /// [`PeerNews::HttpOnly`] if another peer reports that it has no Redis port, and `None` otherwise.
    fn last_news_of(&self, peer: &HeardPeer) -> Option<PeerNews> {
        let is_http_only = |node: &NodeId| self.answering().any(|other| other.http_only_peers.contains(node));
        let last = self.news_of(peer).or_else(|| peer.last.clone());
        last.or_else(|| peer.node.filter(is_http_only).map(PeerNews::HttpOnly))
    }

    /// Returns the peers' reports that have not expired, together with `own`, this node's last report about itself. First updates
    /// the fields of `own` that say which peers this node knows and reaches.
    pub(crate) fn reports<'a>(&self, options: &'a GroupOptions, own: VoterReport) -> VoterReports<'a> {
        let mut reports = VoterReports {
            options,
            own,
            peers: Vec::new(),
            non_voters: Vec::new(),
            outsiders: Vec::new(),
            silent: Vec::new(),
            listed: self.peers.iter().filter_map(|peer| peer.node).collect(),
            distant: Vec::new(),
        };
        let mut list = vec![Some(options.node)];
        for (link, peer) in self.peers.iter().enumerate() {
            let news = self.news_of(peer);
            match &news {
                Some(PeerNews::Voter(report)) => reports.peers.push(report.clone()),
                Some(PeerNews::Outsider(node) | PeerNews::HttpOnly(node)) => reports.non_voters.push(*node),
                None => {}
            }
            match self.last_news_of(peer) {
                Some(PeerNews::HttpOnly(_)) => continue,
                Some(PeerNews::Outsider(node)) => reports.outsiders.push(node),
                Some(PeerNews::Voter(_)) | None => {}
            }
            list.push(peer.node);
            reports.silent.extend(news.is_none().then_some((peer.node, options.peers[link].1.as_str())));
            reports.distant.extend(peer.node.filter(|_| peer.slow_answers >= SLOW_ANSWERS));
        }
        reports.own.list = list.into_iter().collect::<Option<BTreeSet<_>>>().map(Vec::from_iter);
        self.describe_links(&mut reports);
        reports
    }

    fn describe_links(&self, reports: &mut VoterReports<'_>) {
        let VoterReports { own, peers, .. } = reports;
        own.reached = self.answering().map(|peer| peer.voter.node).collect();
        own.reached_by_relay =
            peers.iter().map(|peer| peer.voter.node).filter(|node| !own.reached.contains(node)).collect();
        own.relays_to.clone_from(&own.reached);
        own.relayed_reports = self.reports_to_relay();
        let http_only = self.peers.iter().filter(|peer| matches!(peer.last, Some(PeerNews::HttpOnly(_))));
        own.http_only_peers = http_only.filter_map(|peer| peer.node).collect();
    }
}

/// The reports of this node and of its peers at one moment: the input of the [rules](crate::rules).
pub(crate) struct VoterReports<'a> {
    pub(crate) options: &'a GroupOptions,
    pub(crate) own: VoterReport,
    /// The peers that answer, directly or through a relay, and have ordered databases.
    pub(crate) peers: Vec<Arc<VoterReport>>,
    /// The peers that answer, but have no ordered databases or no Redis port.
    pub(crate) non_voters: Vec<NodeId>,
    /// The peers that had no ordered databases, but may have had Redis clients, when they last answered ([`PeerNews::Outsider`]).
    pub(crate) outsiders: Vec<NodeId>,
    /// The peers that don't answer, and may have a Redis port: the id if it is known, and the URL.
    pub(crate) silent: Vec<(Option<NodeId>, &'a str)>,
    /// The ids of the configured peers, as far as they are known.
    pub(crate) listed: Vec<NodeId>,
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

    /// Whether all configured peers with a Redis port answer, and have ordered databases.
    pub(crate) fn is_complete(&self) -> bool {
        self.silent.is_empty() && self.outsiders.is_empty()
    }

    /// Whether no peer has a Redis port.
    pub(crate) fn is_alone(&self) -> bool {
        self.is_complete() && self.peers.is_empty()
    }

    /// Whether `node` is this node or one of its configured peers. A peer whose id is not known yet does not count.
    pub(crate) fn lists(&self, node: NodeId) -> bool {
        node == self.options.node || self.listed.contains(&node)
    }

    /// Whether this node has yet to adopt a confirmed [cluster time](causeway_protocol::replica::ClusterTime) that a peer already
    /// has. The cluster time decides when values expire, and is *confirmed* once the clocks of a majority have agreed on it. A node
    /// adopts the confirmed time before it accepts writes as the primary, so expiries are right even if the primary's own clock is
    /// wrong.
    pub(crate) fn lacks_confirmed_time(&self) -> bool {
        !self.own.has_confirmed_time && self.peers().any(|peer| peer.has_confirmed_time)
    }

    /// Whether `voter` can never vote in `group` again. A voter that is only unreachable is not dead, because it may return.
    pub(crate) fn is_dead(&self, voter: VoterId, group: u64) -> bool {
        let is_successor = |report: &VoterReport| {
            report.voter.node == voter.node
                && (report.voter != voter || report.group.is_some_and(|position| position.id != group))
        };
        self.options.removed.contains(&voter.node)
            || self.non_voters.contains(&voter.node)
            || self.all().any(is_successor)
    }
}
