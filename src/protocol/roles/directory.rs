//! What a node tells Sentinel clients, and when it disconnects its own clients.
//!
//! Most libraries ask a Sentinel only when they connect. So a node *dismisses* its clients, by closing their connections, when it
//! stops giving out its own address. Another node that has not noticed the change may send the clients back. So the node dismisses
//! them again shortly after the last peer has stopped giving out its address.

use super::{Fitness, PeerRole, RoleView};
use crate::format::role::{ClientAddress, RoleReport, SentinelDemand};
use crate::replica::MonoMs;

/// How long a client may take to connect after it has got an address.
const CONNECT_MS: u64 = 1_000;

/// How long partitioned nodes may take to choose a primary of their own, and to announce it.
const SECESSION_MS: u64 = 3_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Directory {
    /// This node's configured address.
    pub own: Option<ClientAddress>,
    /// Whether clients should use this node: it accepts reads and writes, or it is read-only while no other node accepts writes.
    pub is_available: bool,
    /// Whether the clients of active-active databases and caches should use this node. These databases need no quorum.
    pub serves_locally: bool,
    /// The peer whose address this node gives out for the Sentinel name `nearest` while this node is not available.
    pub substitute: Option<ClientAddress>,
    /// The last known primary.
    pub primary: Option<Primary>,
    /// The peers that have reported their address, in the configured order.
    pub peers: Vec<ListedPeer>,
    pub demand: SentinelDemand,
    /// Increases each time this node must close its client connections, so that the clients ask a Sentinel again.
    pub dismissals: u64,
    /// Increases each time this node must announce again that it is the primary. A partitioned node that still reaches clients may
    /// announce another primary, and some client libraries trust whichever announcement came last.
    pub reminders: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Primary {
    pub node: u32,
    pub address: ClientAddress,
    pub term: u64,
    /// Whether this primary has lost the role, and no other node has taken the role yet.
    pub is_down: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedPeer {
    pub redis: ClientAddress,
    pub sentinel: Option<ClientAddress>,
    pub is_down: bool,
}

/// Keeps the [`Directory`], from which this node answers Sentinel clients, up to date.
#[derive(Clone, Debug)]
pub(super) struct Announcer {
    pub(super) directory: Directory,
    /// For each peer, whether it may give this node's address to clients that ask for the Sentinel name `primary`. At first this is
    /// true for every peer, because a peer may still take this node's previous process for the primary.
    referrers: Vec<bool>,
    /// The number of this node's followers at the last update.
    followers: u32,
    dismiss_at: Option<MonoMs>,
    remind_at: Option<MonoMs>,
}

impl Announcer {
    pub(super) fn new(peers: usize) -> Self {
        let directory = Directory::default();
        Self { directory, referrers: vec![true; peers], followers: 0, dismiss_at: None, remind_at: None }
    }

    pub(super) fn update(&mut self, now: MonoMs, view: &RoleView, fitness: Fitness) {
        let is_available = view.is_available(&view.own);
        let substitute = if is_available { None } else { self.substitute(view) };
        let serves_locally = match fitness {
            Fitness::Local => true,
            Fitness::LocalLastResort => !view.peer_reports().any(|peer| view.is_available(peer)),
            Fitness::Serving | Fitness::LastResort | Fitness::Unfit => is_available,
        };
        let mut next = Directory {
            own: view.own.address.clone(),
            is_available,
            serves_locally,
            substitute,
            primary: self.primary(view),
            peers: view.peers.iter().filter_map(listed).collect(),
            demand: view.own.demand,
            ..self.directory
        };
        next.dismissals += u64::from(self.must_dismiss(now, view, &next));
        next.reminders += u64::from(self.must_remind(now, view));
        self.directory = next;
    }

    fn must_dismiss(&mut self, now: MonoMs, view: &RoleView, next: &Directory) -> bool {
        let before = &self.directory;
        let has_failed = (before.is_available && !next.is_available) || (before.serves_locally && !next.serves_locally);
        let has_found_substitute = before.substitute.is_none() && next.substitute.is_some();
        // Disconnect the clients of the Sentinel name `nearest` only if clients had asked for that name before this update. A
        // starting node learns in a single update both that clients use the name, and that it can send them to a peer (its
        // *substitute*). That node has not given out its own address yet, so it has no such clients to disconnect.
        let leaves_nearest = before.demand >= SentinelDemand::Nearest && (has_failed || has_found_substitute);
        let names_itself =
            |directory: &Directory| directory.primary.as_ref().is_some_and(|it| it.node == view.own.node);
        let leaves_primary = next.demand >= SentinelDemand::Primary && names_itself(before) && !names_itself(next);

        let has_lost_referrer = self.update_referrers(view) && next.demand >= SentinelDemand::Primary;
        if view.own.claims() {
            self.dismiss_at = None;
        } else if leaves_primary || has_lost_referrer {
            self.dismiss_at = Some(MonoMs(now.0 + CONNECT_MS));
        }
        let is_due = self.dismiss_at.take_if(|at| *at <= now).is_some();
        leaves_nearest || leaves_primary || is_due
    }

    /// Updates which peers may give this node's address to Sentinel clients. Returns whether some peer has stopped doing so.
    fn update_referrers(&mut self, view: &RoleView) -> bool {
        let mut has_lost_one = false;
        for (peer, refers) in view.peers.iter().zip(&mut self.referrers) {
            let has_referred = *refers;
            *refers = match peer {
                // While this node claims the role of primary, any peer may follow it, even one that has not reported so.
                _ if view.own.claims() => true,
                PeerRole::Answered { report, .. } => {
                    // A peer that has lost its primary may yet begin to follow this node. The peer may still receive a delayed
                    // report in which this node claimed to be the primary.
                    let is_undecided = report.primary.is_none() && report.last_primary.is_some();
                    report.named() == Some(view.own.node) || (has_referred && is_undecided)
                }
                PeerRole::Unasked | PeerRole::Unreachable { .. } => has_referred,
            };
            has_lost_one |= has_referred && !*refers;
        }
        has_lost_one
    }

    fn must_remind(&mut self, now: MonoMs, view: &RoleView) -> bool {
        if view.own.followers < std::mem::replace(&mut self.followers, view.own.followers) {
            self.remind_at = Some(MonoMs(now.0 + SECESSION_MS));
        }
        let is_due = self.remind_at.take_if(|at| *at <= now).is_some();
        is_due && view.own.claims() && view.has_majority(&view.own)
    }

    fn primary(&self, view: &RoleView) -> Option<Primary> {
        match view.all_reports().find(|report| Some(report.node) == view.own.primary) {
            Some(RoleReport { node, address: Some(address), term, .. }) => {
                Some(Primary { node: *node, address: address.clone(), term: *term, is_down: false })
            }
            _ => self.directory.primary.clone().map(|last| Primary { is_down: true, ..last }),
        }
    }

    /// Returns the available peer that answers fastest. An earlier choice stays while that peer is available.
    fn substitute(&self, view: &RoleView) -> Option<ClientAddress> {
        let eligible = view.answers().filter(|(report, _)| report.address.is_some() && view.is_available(report));
        let best = eligible.min_by_key(|(report, took)| (report.address != self.directory.substitute, *took));
        best.and_then(|(report, _)| report.address.clone())
    }
}

fn listed(peer: &PeerRole) -> Option<ListedPeer> {
    let report = peer.last_report()?;
    let is_down = matches!(peer, PeerRole::Unreachable { .. });
    Some(ListedPeer { redis: report.address.clone()?, sentinel: report.sentinel.clone(), is_down })
}
