//! Where the writes of ordered databases run, and how that passes from one primary to the next.
//!
//! A node *follows* one [`Tenure`] at a time, and sends its ordered writes there. A write is *open* until its client has the reply.
//!
//! 1. A node replies only when it has all ops that the primary had after the write.
//! 2. The primary replies to its own clients only when a follower, the *witness*, has these ops. So they are on two disks.
//! 3. A new primary runs nothing until each peer that it reaches follows it, and it has all that the peer had then.
//! 4. A node that follows a new tenure gives up its open writes. It first lets them finish if the old primary still answers.
//! 5. Only reports about the primary's present tenure count.

use super::{PeerRole, RoleChoice, RoleView};
use crate::causality::{Ancestry, VersionVector};
use crate::format::role::{OrderReport, OrderedSettings, RoleReport, Tenure};
use crate::replica::{LinkId, MonoMs};

/// How long the open writes of a tenure may delay the next one.
const FINISH_MS: u64 = 2_000;

/// What a node does with a new ordered write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Route {
    #[default]
    Wait,
    Here,
    Peer(LinkId),
    /// The write is refused.
    NoMajority,
    /// The write is refused, because the node with this id can't take part.
    OlderPeer(u32),
}

/// The ops that a node has on its disk.
#[derive(Clone, Copy)]
pub struct HeldOps<'a> {
    pub vector: &'a VersionVector,
    pub ancestry: &'a Ancestry,
}

impl HeldOps<'_> {
    fn include(self, other: &VersionVector) -> bool {
        self.ancestry.includes(self.vector, other)
    }
}

/// Stands for the open writes of a node while it follows one tenure without a break.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteTicket {
    pub tenure: Tenure,
    round: u64,
}

/// What a node does with a reply that is ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplyVerdict {
    Send,
    Wait,
    /// The write is in doubt: the node closes the client's connection.
    GiveUp,
}

/// All that the ordered writes of a node depend on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    pub route: Route,
    /// `None` while the node follows no tenure.
    pub ticket: Option<WriteTicket>,
    /// The peers that follow this node.
    pub witnesses: Vec<LinkId>,
    needs_majority: bool,
}

impl Standing {
    /// Decides about a write that has run at a peer, which then had the ops of `primary`. A witness decides in the same way.
    pub fn at_follower(&self, ticket: WriteTicket, own: HeldOps, primary: &VersionVector) -> ReplyVerdict {
        if self.ticket != Some(ticket) {
            ReplyVerdict::GiveUp
        } else if own.include(primary) {
            ReplyVerdict::Send
        } else {
            ReplyVerdict::Wait
        }
    }

    /// Decides about a write of the primary's own client, for as long as no witness has confirmed it.
    pub fn without_witness(&self, ticket: WriteTicket) -> ReplyVerdict {
        if self.ticket != Some(ticket) {
            ReplyVerdict::GiveUp
        } else if !self.witnesses.is_empty() {
            ReplyVerdict::Wait
        } else if self.needs_majority {
            ReplyVerdict::GiveUp
        } else {
            ReplyVerdict::Send
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Handover {
    standing: Standing,
    rounds: u64,
    open_writes: usize,
    /// Since when the followed tenure is not that of the chosen primary.
    finishing_since: Option<MonoMs>,
    /// Whether rule 3 has let this node's tenure begin.
    has_begun: bool,
}

impl RoleChoice {
    /// Turns ordered databases on. `boot` are random bits of this process.
    pub fn order(&mut self, settings: OrderedSettings, boot: u64) {
        self.view.own.order = Some(OrderReport { settings, boot, followed: None, had: VersionVector::new() });
        self.handover.standing.needs_majority = settings.needs_majority;
    }

    pub fn standing(&self) -> &Standing {
        &self.handover.standing
    }

    /// Opens a write, if its route leads to a node. [`close_write`](Self::close_write) must follow.
    pub fn open_write(&mut self) -> Option<WriteTicket> {
        let Standing { route: Route::Here | Route::Peer(_), ticket, .. } = self.handover.standing else { return None };
        self.handover.open_writes += 1;
        ticket
    }

    pub fn close_write(&mut self, ticket: WriteTicket) {
        if self.handover.standing.ticket == Some(ticket) {
            self.handover.open_writes -= 1;
        }
    }

    /// Whether this node or a peer that it reaches still follows this node.
    pub fn is_followed(&self) -> bool {
        self.view.all_reports().filter_map(RoleReport::followed).any(|tenure| tenure.node == self.view.own.node)
    }

    /// Applies the rules. It must be called after each [`decide`](Self::decide).
    pub fn hand_over(&mut self, now: MonoMs, held: HeldOps) {
        let Self { view, handover, .. } = self;
        if view.own.order.is_none() {
            return;
        }
        let chosen = view.all_reports().find(|it| Some(it.node) == view.own.primary).and_then(RoleReport::tenure);
        if view.own.followed() == chosen {
            handover.finishing_since = None;
        } else if handover.may_leave(now, view) {
            handover.follow(chosen, view, held);
        }
        let own_tenure = view.own.followed().filter(|tenure| tenure.node == view.own.node);
        handover.standing.witnesses = links(view, |peer| own_tenure.is_some() && peer.followed() == own_tenure);
        handover.has_begun |= own_tenure.is_some_and(|tenure| may_begin(tenure, view, held));
        handover.standing.route = handover.route(view);
    }
}

impl Handover {
    fn may_leave(&mut self, now: MonoMs, view: &RoleView) -> bool {
        let Some(old) = view.own.followed() else { return true };
        let since = *self.finishing_since.get_or_insert(now);
        let is_its_process = |it: &&RoleReport| it.order.as_ref().is_some_and(|order| order.boot == old.boot);
        let Some(primary) = view.all_reports().find(is_its_process) else { return true };
        let needs_witness = primary.node != view.own.node && primary.followed() == Some(old);
        (self.open_writes == 0 && !needs_witness) || now.since(since) >= FINISH_MS
    }

    fn follow(&mut self, tenure: Option<Tenure>, view: &mut RoleView, held: HeldOps) {
        if let Some(order) = &mut view.own.order {
            order.followed = tenure;
            order.had = held.vector.clone();
        }
        self.rounds += 1;
        self.standing.ticket = tenure.map(|tenure| WriteTicket { tenure, round: self.rounds });
        self.open_writes = 0;
        self.finishing_since = None;
        self.has_begun = false;
    }

    fn route(&self, view: &RoleView) -> Route {
        if let Some(older) = view.peer_reports().find(|peer| peer.reached.is_none()) {
            return Route::OlderPeer(older.node);
        }
        let Some(tenure) = view.own.followed().filter(|_| self.finishing_since.is_none()) else { return Route::Wait };
        match links(view, |peer| peer.node == tenure.node).first() {
            Some(link) => Route::Peer(*link),
            None if !self.has_begun => Route::Wait,
            None if self.standing.needs_majority && !view.has_majority(&view.own) => Route::NoMajority,
            None => Route::Here,
        }
    }
}

/// Rule 3.
fn may_begin(tenure: Tenure, view: &RoleView, held: HeldOps) -> bool {
    view.peer_reports().all(|peer| match &peer.order {
        Some(order) => order.followed == Some(tenure) && held.include(&order.had),
        None => true,
    })
}

fn links(view: &RoleView, is_wanted: impl Fn(&RoleReport) -> bool) -> Vec<LinkId> {
    let is_wanted =
        |index: &usize| matches!(&view.peers[*index], PeerRole::Answered { report, .. } if is_wanted(report));
    (0..view.peers.len()).filter(is_wanted).map(LinkId).collect()
}
