//! The rule by which a node chooses the primary. It has no votes and no quorum.
//!
//! A serving node that reaches no *claim* to the role makes one, and the others follow it for as long as it lasts. A node
//! gives its claim up when it reaches a stronger one. More followers are stronger, so the larger side keeps its primary
//! when a partition ends. Among equals the newer claim wins, so a primary that was cut off does not take the role back.

use std::cmp::Reverse;
use std::time::Duration;

use super::{Directory, Primary};
use crate::causality::NodeId;
use crate::format::role::{ClientAddress, RoleReport, SentinelDemand};
use crate::replica::{LinkId, MonoMs};

/// Time enough for a round of reports. A node claims the role only when it has served for so long, so that its peers
/// know of it. It also waits so long for each peer that may make its claim needless.
pub(super) const CLAIM_DELAY_MS: u64 = 1_000;

#[derive(Clone, Debug)]
enum PeerRole {
    Unasked,
    Away,
    Answered { report: RoleReport, round_trip: Duration },
}

#[derive(Clone, Debug)]
pub(in crate::node) struct RoleChoice {
    pub(super) own: RoleReport,
    pub(super) directory: Directory,
    /// In the configured order.
    peers: Vec<PeerRole>,
    serving_since: Option<MonoMs>,
    /// Since when this node could claim the role.
    vacant_since: Option<MonoMs>,
}

impl RoleChoice {
    pub(super) fn new(own: NodeId, peers: usize) -> Self {
        let (own, peers) = (RoleReport { node: own.0, ..RoleReport::default() }, vec![PeerRole::Unasked; peers]);
        Self { own, directory: Directory::default(), peers, serving_since: None, vacant_since: None }
    }

    pub(super) fn hear(&mut self, link: LinkId, answer: Option<(RoleReport, Duration)>) {
        let answer = answer.filter(|(report, _)| report.node != self.own.node);
        self.peers[link.0] =
            answer.map_or(PeerRole::Away, |(report, round_trip)| PeerRole::Answered { report, round_trip });
    }

    pub(super) fn decide(&mut self, now: MonoMs, is_serving: bool) {
        let before = self.own.clone();
        self.own.is_serving = is_serving;
        self.serving_since = is_serving.then(|| self.serving_since.unwrap_or(now));
        self.own.followers = self.reports().filter(|peer| peer.primary == Some(before.node)).count() as u32;
        self.own.demand = self.reports().map(|peer| peer.demand).fold(before.demand, Ord::max);
        if before.address.is_some() {
            self.choose_primary(now);
        }
        // A follower may have sent clients here until it changed its mind, so each one that leaves counts.
        let has_lost_role = !claims(&self.own) && (claims(&before) || self.own.followers < before.followers);
        let is_dismissal = (has_lost_role && self.own.demand >= SentinelDemand::Primary)
            || (before.is_serving && !is_serving && self.own.demand >= SentinelDemand::Nearest);
        self.directory = Directory {
            own: self.own.address.clone(),
            is_serving,
            substitute: self.substitute().filter(|_| !is_serving),
            primary: self.primary(),
            peers: self.reports().filter_map(|peer| peer.address.clone()).collect(),
            dismissals: self.directory.dismissals + u64::from(is_dismissal),
        };
    }

    fn choose_primary(&mut self, now: MonoMs) {
        let claims_made = self.reports().chain([&self.own]).filter(|report| claims(report) && is_eligible(report));
        // If followers moved to the stronger claim, two nodes could each see the other ahead, and both give up.
        let is_followed = |report: &RoleReport| !claims(&self.own) && self.own.primary == Some(report.node);
        let best = claims_made.max_by_key(|it| (is_followed(it), it.followers, it.term, Reverse(it.node)));
        self.own.primary = best.map(|report| report.node);
        if !claims(&self.own) {
            self.own.term = self.reports().map(|peer| peer.term).fold(self.own.term, Ord::max);
        }
        let has_asked_all = !self.peers.iter().any(|peer| matches!(peer, PeerRole::Unasked));
        let is_known = self.serving_since.is_some_and(|since| now.0 >= since.0 + CLAIM_DELAY_MS);
        let may_claim = self.own.primary.is_none() && is_known && has_asked_all;
        self.vacant_since = may_claim.then(|| self.vacant_since.unwrap_or(now));
        // A peer with a lower id comes first. A peer that still has a primary may be right.
        let goes_first =
            |peer: &&RoleReport| peer.primary.is_some() || (is_eligible(peer) && peer.node < self.own.node);
        let delay_ms = CLAIM_DELAY_MS * self.reports().filter(goes_first).count() as u64;
        if self.vacant_since.take_if(|since| now.0 >= since.0 + delay_ms).is_some() {
            (self.own.primary, self.own.term) = (Some(self.own.node), self.own.term.saturating_add(1));
        }
    }

    fn primary(&self) -> Option<Primary> {
        let named = self.reports().chain([&self.own]).find(|report| Some(report.node) == self.own.primary);
        let Some(RoleReport { address: Some(address), term, .. }) = named.cloned() else {
            return self.directory.primary.clone().map(|last| Primary { is_down: true, ..last });
        };
        Some(Primary { address, term, is_down: false })
    }

    /// Returns the serving peer that answers fastest. An earlier choice stays while that peer serves.
    fn substitute(&self) -> Option<ClientAddress> {
        let eligible = self.answers().filter(|(report, _)| is_eligible(report));
        let best = eligible.min_by_key(|(report, took)| (report.address != self.directory.substitute, *took));
        best.and_then(|(report, _)| report.address.clone())
    }

    fn answers(&self) -> impl Iterator<Item = (&RoleReport, Duration)> {
        self.peers.iter().filter_map(|peer| match peer {
            PeerRole::Answered { report, round_trip } => Some((report, *round_trip)),
            PeerRole::Unasked | PeerRole::Away => None,
        })
    }

    fn reports(&self) -> impl Iterator<Item = &RoleReport> {
        self.answers().map(|(report, _)| report)
    }
}

pub(super) fn claims(report: &RoleReport) -> bool {
    report.primary == Some(report.node)
}

fn is_eligible(report: &RoleReport) -> bool {
    report.is_serving && report.address.is_some()
}
