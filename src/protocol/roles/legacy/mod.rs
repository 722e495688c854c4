//! Ordered writes as release 0.4.0 makes them, for as long as a peer may run that release: under *tenures*, and with witnesses.
//! They are not exact through faults. [`handover`] has their rules, which add two to those of the choice:
//!
//! 4. A node that uses tenures counts only the claims of *linked* peers: those that it reaches, and that reach it.
//!    Its writes travel one way, and their ops the other.
//! 5. A primary has two *duties*: Sentinel clients need its address, and ordered writes need its tenure. A node counts only
//!    claims with all duties that it has itself, and a claim with more duties is always stronger.
//!
//! A node uses tenures while a peer does, or while a peer that last spoke the protocol of 0.4.0 does not answer. It never does so once
//! it, or a peer that answers, has been in a group. When all peers are upgraded, the nodes *retire* in two steps:
//!
//! 1. Each lets the writes of its own clients finish, and holds new ones back. It still serves as a primary or a witness.
//! 2. When all have done so, each gives its tenure up. A group can then form, which begins with the ops of all.

mod handover;

pub(super) use handover::Handover;
pub use handover::{HeldOps, ReplyVerdict, Route, Routing, WriteTicket};

use super::{PeerRole, RoleChoice, RoleView};
use crate::format::role::{OrderedSettings, RoleReport};

/// The newest protocol of release 0.4.0.
const PROTOCOL_WITH_TENURES: u32 = 5;

impl RoleChoice {
    /// Begins or ends the use of tenures. `boot` are random bits of this process, and `spoken` is the newest protocol that each peer
    /// last spoke. Call it before each [`decide`](Self::decide).
    pub fn follow_upgrade(&mut self, settings: OrderedSettings, boot: u64, spoken: &[Option<u32>]) {
        let view = &self.view;
        let peers = || view.peers.iter().zip(spoken.iter().copied());
        let is_needed = peers().any(|(peer, spoken)| match peer {
            PeerRole::Answered { report, .. } => report.order.as_ref().is_some_and(|it| it.is_retired != Some(true)),
            PeerRole::Unasked | PeerRole::Away { .. } => spoken == Some(PROTOCOL_WITH_TENURES),
        });
        let are_all_upgraded = peers().all(|(peer, spoken)| match peer {
            PeerRole::Answered { report, .. } if report.order.is_some() => report.voter.is_some(),
            PeerRole::Answered { .. } => spoken > Some(PROTOCOL_WITH_TENURES),
            PeerRole::Unasked | PeerRole::Away { .. } => false,
        });
        let knows_group = view.all_reports().filter_map(|report| report.voter.as_ref()).any(|voter| voter.was_member);
        if knows_group || (!is_needed && self.handover.is_idle()) {
            self.give_up_tenures();
            return;
        }
        if self.view.own.order.is_none() {
            self.use_tenures(settings, boot);
        }
        self.set_retiring(are_all_upgraded || !is_needed);
    }

    pub fn uses_tenures(&self) -> bool {
        self.view.own.order.is_some()
    }
}

impl RoleView {
    /// Returns a peer of release 0.3.0. It knows neither rule 4 nor rule 5, so no node applies them beside it.
    fn older_peer(&self) -> Option<&RoleReport> {
        self.peer_reports().find(|peer| peer.reached.is_none())
    }

    pub(super) fn uses_tenures(&self, node: &RoleReport) -> bool {
        node.order.is_some() && self.older_peer().is_none()
    }

    fn is_linked(&self, node: &RoleReport) -> bool {
        node.node == self.own.node || node.reaches(self.own.node)
    }

    /// Rules 4 and 5.
    pub(super) fn suits_tenures(&self, claim: &RoleReport) -> bool {
        !self.uses_tenures(&self.own) || (self.uses_tenures(claim) && self.is_linked(claim))
    }

    /// Ordered writes wait for a claim, so all peers share one delay. The handover makes a needless claim harmless.
    pub(super) fn sharers_of_delay(&self) -> u64 {
        if self.uses_tenures(&self.own) { self.peers.len().max(1) as u64 } else { 1 }
    }
}
