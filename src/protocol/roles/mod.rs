//! The rule by which a node chooses the primary, from the [`RoleReport`]s of its peers. It has no votes and no quorum.
//!
//! 1. A node *claims* the role of primary if it reaches no node that does. The others follow that claim for as long as it lasts.
//! 2. Of two claims, the one with more followers is stronger, then the newer one. A node counts the followers of both in
//!    the reports that it has itself, because a rival that was frozen still believes in its followers.
//! 3. A node gives its claim up for a stronger one if their nodes reach each other, or if a majority follows that claim.
//!
//! So the choice converges under any stable pattern of broken links. A node makes a new claim only if it reaches no rival. So no
//! rival yields to that claim until a majority follows it, and then no claim is stronger. Without the condition in rule 3, one-way
//! link failures in a ring would pass the role around forever: node 0 yields to node 1, so node 2 reaches no claim and makes one,
//! to which node 1 yields.
//!
//! A node with ordered databases does not choose: the consensus group [appoints](RoleChoice::appoint) its primary. Such a claim is
//! stronger than all others.
//!
//! The result is the [`Directory`], from which a node answers Sentinel clients.

mod directory;
#[cfg(test)]
mod network;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::time::Duration;

use directory::Announcer;
pub use directory::{Directory, ListedPeer, Primary};

use crate::causality::NodeId;
use crate::format::group::reports::{GroupState, GroupStatus, VoterReport};
use crate::format::role::{ClientAddress, RoleReport, SentinelDemand};
use crate::replica::{LinkId, MonoMs};

/// Enough time for all nodes to exchange their [`RoleReport`]s once. A node claims the role of primary only after it has been
/// available for this long, so that its peers know of the node. It waits this long again for each peer that should claim the role
/// first, or that still names a primary.
const CLAIM_DELAY_MS: u64 = 1_000;

/// If `decide` was not called for this long, the process was frozen. Its reports from peers are then too old to justify claiming
/// the role of primary.
const FROZEN_MS: u64 = 2_000;

/// What a node can do for clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fitness {
    Serving,
    /// The node serves reads, but its disk is full, broken or stalled, or it catches up with a peer that has responded late.
    /// Clients are sent to it only if no node is serving, so that they can still read, and free a full disk.
    LastResort,
    /// The node accepts reads and writes, but rejects the writes of ordered databases.
    Local,
    /// Both `LastResort` and `Local` apply. The clients of the Sentinel name `local` use the node only if no peer is available.
    LocalLastResort,
    /// Clients should not use the node: it is catching up with its peers, draining or stopping.
    Unfit,
}

#[derive(Clone, Debug)]
enum PeerRole {
    Unasked,
    Unreachable { last: Option<RoleReport> },
    Answered { report: RoleReport, round_trip: Duration },
}

impl PeerRole {
    fn last_report(&self) -> Option<&RoleReport> {
        match self {
            Self::Unasked => None,
            Self::Unreachable { last } => last.as_ref(),
            Self::Answered { report, .. } => Some(report),
        }
    }
}

/// The role reports that a node has: its own, and those of its peers.
#[derive(Clone, Debug)]
struct RoleView {
    own: RoleReport,
    /// In the configured order.
    peers: Vec<PeerRole>,
}

impl RoleView {
    fn answers(&self) -> impl Iterator<Item = (&RoleReport, Duration)> {
        self.peers.iter().filter_map(|peer| match peer {
            PeerRole::Answered { report, round_trip } => Some((report, *round_trip)),
            PeerRole::Unasked | PeerRole::Unreachable { .. } => None,
        })
    }

    fn peer_reports(&self) -> impl Iterator<Item = &RoleReport> {
        self.answers().map(|(report, _)| report)
    }

    fn all_reports(&self) -> impl Iterator<Item = &RoleReport> {
        self.peer_reports().chain([&self.own])
    }

    fn unasked(&self) -> usize {
        self.peers.iter().filter(|peer| matches!(peer, PeerRole::Unasked)).count()
    }

    /// Whether clients should use a node: it accepts reads and writes, or it is read-only while no other node accepts writes.
    fn is_available(&self, node: &RoleReport) -> bool {
        let is_better = |other: &RoleReport| other.is_serving && other.takes_part();
        let is_last_resort = || self.unasked() == 0 && !self.all_reports().any(is_better);
        node.is_serving || (node.is_read_only && is_last_resort())
    }

    fn is_eligible(&self, node: &RoleReport) -> bool {
        node.takes_part() && self.is_available(node)
    }

    fn followers(&self, of: &RoleReport) -> usize {
        self.all_reports().filter(|report| report.node != of.node && report.primary == Some(of.node)).count()
    }

    fn has_majority(&self, claim: &RoleReport) -> bool {
        2 * (self.followers(claim) + 1) > self.peers.len() + 1
    }

    fn may_follow(&self, node: &RoleReport) -> bool {
        let suits_sentinel = self.own.address.is_none() || node.address.is_some();
        suits_sentinel && self.is_eligible(node)
    }

    /// Returns how long this node waits for a peer to claim a vacant role, before it claims the role itself.
    fn claim_delay_ms(&self) -> u64 {
        // Wait for each peer with a lower id, which should claim the role first. Also wait for each peer that still names a
        // primary, because that primary may be alive.
        let goes_first =
            |peer: &&RoleReport| peer.primary.is_some() || (self.may_follow(peer) && peer.node < self.own.node);
        CLAIM_DELAY_MS * self.peer_reports().filter(goes_first).count() as u64
    }

    /// Returns the report of the node that this node accepts as the primary, among the nodes that claim that role. It may be this
    /// node's own report.
    fn best_claim(&self) -> Option<&RoleReport> {
        let claims = || self.all_reports().filter(|report| report.claims() && self.may_follow(report));
        let duties = |claim: &RoleReport| (claim.address.is_some(), is_appointed(claim));
        let strength = |claim: &&RoleReport| (duties(claim), self.followers(claim), claim.term, Reverse(claim.node));
        match claims().find(|claim| Some(claim.node) == self.own.primary) {
            None => claims().max_by_key(strength),
            // A follower keeps following the same node for as long as that node claims to be the primary. If followers switched to the
            // claimant with more followers, two claimants could each see the other as stronger, and both would step down.
            Some(followed) if followed.node != self.own.node => Some(followed),
            Some(own) => {
                let rivals = claims().filter(|rival| rival.reaches(own.node) || self.has_majority(rival));
                rivals.chain([own]).max_by_key(strength)
            }
        }
    }
}

/// Whether the consensus group, and not this module's rule, decides which primary a node reports. That is also the case while the
/// node has no quorum.
fn is_appointed(node: &RoleReport) -> bool {
    let group_state = node.voter.as_ref().map(|voter| voter.group_state);
    matches!(
        group_state,
        Some(GroupState::Searching | GroupState::Led | GroupState::Partitioned | GroupState::WithoutQuorum)
    )
}

/// One node's state in the choice of the primary. Changes take effect at the next call of [`decide`](Self::decide).
#[derive(Clone, Debug)]
pub struct RoleChoice {
    view: RoleView,
    announcer: Announcer,
    decided: MonoMs,
    available_since: Option<MonoMs>,
    /// Since when the role of primary has been vacant, with this node able to claim it.
    vacant_since: Option<MonoMs>,
    /// The primary that the consensus group has appointed, and its term.
    appointed: (Option<NodeId>, u64),
}

impl RoleChoice {
    pub fn new(own: NodeId, peers: usize) -> Self {
        let own = RoleReport { node: own.0, ..RoleReport::default() };
        let view = RoleView { own, peers: vec![PeerRole::Unasked; peers] };
        Self {
            announcer: Announcer::new(peers),
            view,
            decided: MonoMs(0),
            available_since: None,
            vacant_since: None,
            appointed: (None, 0),
        }
    }

    /// Sets the addresses of the node's Redis port and Sentinel port. Only then does the node take part in choosing the primary.
    pub fn advertise(&mut self, redis: ClientAddress, sentinel: Option<ClientAddress>) {
        self.view.own.address = Some(redis);
        self.view.own.sentinel = sentinel;
    }

    /// Records that the node has no Redis port.
    pub fn set_http_only(&mut self) {
        self.view.own.is_http_only = true;
    }

    /// Sets the state that this node reports as a Raft voter, and the primary that its group has appointed. Only a node with
    /// ordered databases calls this.
    pub fn appoint(&mut self, report: VoterReport, status: &GroupStatus) {
        self.view.own.voter = Some(report);
        // Keep the last primary while this node briefly has no primary, so that a short delay does not close the connections of
        // Sentinel clients.
        if status.primary.is_some() || status.group_state != GroupState::Searching {
            self.appointed = (status.primary, status.term);
        }
    }

    pub fn record_demand(&mut self, demand: SentinelDemand) {
        self.view.own.demand = self.view.own.demand.max(demand);
    }

    /// Records a peer's report and its round-trip time. `answer` is `None` if the peer is unreachable.
    pub fn hear(&mut self, link: LinkId, answer: Option<(RoleReport, Duration)>) {
        self.view.peers[link.0] = match answer {
            Some((report, round_trip)) if report.node != self.view.own.node => {
                self.record_demand(report.demand);
                PeerRole::Answered { report, round_trip }
            }
            _ => PeerRole::Unreachable { last: self.view.peers[link.0].last_report().cloned() },
        };
    }

    pub fn report(&self) -> &RoleReport {
        &self.view.own
    }

    pub fn directory(&self) -> &Directory {
        &self.announcer.directory
    }

    /// Chooses the primary by the rule at the top of this module, and updates the `Directory` from which the node answers Sentinel
    /// clients. Call this several times a second.
    pub fn decide(&mut self, now: MonoMs, fitness: Fitness) {
        self.view.own.is_serving = fitness == Fitness::Serving;
        self.view.own.is_read_only = fitness == Fitness::LastResort;
        self.view.own.reached = self.view.peer_reports().map(|peer| peer.node).collect();
        self.view.own.followers = self.view.followers(&self.view.own) as u32;
        let was_frozen = now.since(self.decided) >= FROZEN_MS;
        let since = self.available_since.filter(|_| !was_frozen).unwrap_or(now);
        self.available_since = self.view.is_available(&self.view.own).then_some(since);
        self.decided = now;
        if self.follows_appointment() {
            let own = &mut self.view.own;
            (own.primary, own.term) = (self.appointed.0.map(|node| node.0), self.appointed.1);
            own.last_primary = own.named();
        } else if self.view.own.takes_part() {
            self.choose_primary(now);
        }
        self.announcer.update(now, &self.view, fitness);
    }

    /// Whether this node takes the consensus group's primary as its primary for Sentinel clients, too. It does not if this node has
    /// an address for Sentinel clients but that primary has none, because clients could not be sent there.
    fn follows_appointment(&self) -> bool {
        let own = &self.view.own;
        let primary = self.view.peer_reports().find(|peer| Some(NodeId(peer.node)) == self.appointed.0);
        let lacks_address = own.address.is_some() && primary.is_some_and(|primary| primary.address.is_none());
        is_appointed(own) && !lacks_address
    }

    fn choose_primary(&mut self, now: MonoMs) {
        let view = &mut self.view;
        view.own.primary = view.best_claim().map(|claim| claim.node);
        if !view.own.claims() {
            view.own.term = view.peer_reports().map(|peer| peer.term).fold(view.own.term, Ord::max);
        }
        let is_known = self.available_since.is_some_and(|since| now.since(since) >= CLAIM_DELAY_MS);
        let may_claim = view.own.primary.is_none() && is_known && view.unasked() == 0;
        self.vacant_since = may_claim.then(|| self.vacant_since.unwrap_or(now));
        if self.vacant_since.take_if(|since| now.since(*since) >= view.claim_delay_ms()).is_some() {
            view.own.primary = Some(view.own.node);
            view.own.term = view.own.term.saturating_add(1);
        }
        view.own.last_primary = view.own.named();
        debug_assert!(!view.own.claims() || view.is_eligible(&view.own));
    }
}
