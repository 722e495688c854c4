//! Outages: the periods in which a peer was unreachable from this node.
//!
//! The node computes its findings periodically, so a short partition can begin and end between two checks. The replica reports each
//! change of a link as an event, so this record misses none. A peer that has not responded since this node's start has no outage,
//! because it may still be starting.

use std::collections::{BTreeMap, VecDeque};

use causeway_protocol::causality::{NodeId, WallMs};
use causeway_protocol::members::nodes;
use causeway_protocol::replica::{LinkId, PeerChange};

use super::history::push_bounded;
use super::{EndedFinding, Finding, FindingKind};

#[derive(Clone, Default)]
pub(crate) struct Outages {
    /// The peers that have responded since this node's start.
    peers: BTreeMap<LinkId, RespondingPeer>,
    /// The last outages that have ended, in the order of their ends.
    ended: VecDeque<Outage>,
}

#[derive(Clone)]
struct RespondingPeer {
    node: NodeId,
    first_response: WallMs,
    last_error: Option<String>,
    unreachable_since: Option<WallMs>,
}

#[derive(Clone)]
pub(super) struct Outage {
    pub(super) peer: u32,
    pub(super) began: WallMs,
    pub(super) ended: WallMs,
    error: Option<String>,
}

impl Outages {
    pub(crate) fn record_response(&mut self, link: LinkId, node: NodeId, now: WallMs) {
        let new = RespondingPeer { node, first_response: now, last_error: None, unreachable_since: None };
        self.peers.entry(link).or_insert(new).node = node;
    }

    pub(crate) fn record_error(&mut self, link: LinkId, error: &str) {
        if let Some(peer) = self.peers.get_mut(&link) {
            peer.last_error = Some(error.to_owned());
        }
    }

    pub(crate) fn record_change(&mut self, link: LinkId, change: PeerChange, now: WallMs) {
        let Some(peer) = self.peers.get_mut(&link) else { return };
        if change == PeerChange::Unreachable {
            peer.unreachable_since = Some(now);
        } else if let Some(began) = peer.unreachable_since.take() {
            let outage = Outage { peer: peer.node.0, began, ended: now.max(began), error: peer.last_error.take() };
            push_bounded(&mut self.ended, outage);
        }
    }

    pub(super) fn ended(&self) -> impl Iterator<Item = &Outage> {
        self.ended.iter()
    }

    /// Whether an outage of any of these nodes is going on.
    pub(super) fn is_ongoing(&self, ids: &[u32]) -> bool {
        self.peers.values().any(|peer| peer.unreachable_since.is_some() && ids.contains(&peer.node.0))
    }

    /// Whether all `peer_count` peers had responded at least once by the time `at`.
    pub(super) fn had_all_responded(&self, peer_count: usize, at: WallMs) -> bool {
        self.peers.values().filter(|peer| peer.first_response <= at).count() >= peer_count
    }
}

/// Returns a finding for each group of overlapping outages. A partition interrupts several links at about the same time.
pub(super) fn findings(own: NodeId, mut outages: Vec<&Outage>) -> Vec<EndedFinding> {
    outages.sort_by_key(|outage| outage.began);
    let mut groups: Vec<Vec<&Outage>> = Vec::new();
    for outage in outages {
        match groups.last_mut() {
            Some(group) if group.iter().any(|earlier| earlier.ended >= outage.began) => group.push(outage),
            _ => groups.push(vec![outage]),
        }
    }
    groups.iter().map(|group| finding(own, group)).collect()
}

/// `group` has at least one outage, and the earliest is first.
fn finding(own: NodeId, group: &[&Outage]) -> EndedFinding {
    let began = group[0].began;
    let ended = group.iter().map(|outage| outage.ended).fold(began, WallMs::max);
    let mut peers = Vec::from_iter(group.iter().map(|outage| outage.peer));
    peers.sort_unstable();
    peers.dedup();
    let verb = if peers.len() == 1 { "was" } else { "were" };
    let message = format!("From node {own}, {} {verb} unreachable.", nodes(&peers));
    let error =
        |outage: &&Outage| Some(format!("The last error for node {}: {}.", outage.peer, outage.error.as_ref()?));
    let finding = Finding {
        detail: group.iter().find_map(error),
        since_ms: Some(began.0),
        ..Finding::new(FindingKind::Unreachable, peers, message)
    };
    EndedFinding { finding, began, ended }
}
