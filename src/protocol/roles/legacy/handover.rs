//! Where the writes of ordered databases run, and how that passes from one primary to the next.
//!
//! A node *follows* one [`Tenure`] at a time, and sends its ordered writes there. A write is *open* until its client has the reply.
//!
//! 1. A node replies only when it has all ops that the primary had after the write.
//! 2. The primary replies to its own clients only when a follower, the *witness*, has these ops. So they are on two disks.
//! 3. A new primary runs nothing until each peer that it reaches follows it, and it has all that the peer had then.
//! 4. A node that follows a new tenure gives up its open writes. It first lets them finish if the old primary still answers.
//! 5. Only reports about the primary's present tenure count.
//!
//! Rules 2 and 3 make an exception for a peer that is *apart*: it is not linked with this node, or it keeps a primary that
//! reaches other nodes than this node does. That is a partition. But old reports look the same after a crash or a restart.
//! So rule 3 makes the exception only when this node has seen no link change for [`SETTLE_MS`], or for the last primary if that is away.
//!
//! A tenure ends when its primary was frozen, because another may have written. With the majority setting, it also ends
//! when no majority follows it any more. The claim stays, and its next tenure begins by rule 3.

#[cfg(test)]
mod tests;

use crate::causality::{Ancestry, VersionVector};
use crate::format::role::{OrderReport, OrderedSettings, RoleReport, Tenure};
use crate::replica::{LinkId, MonoMs};
use crate::roles::{FROZEN_MS, Fitness, PeerRole, RoleChoice, RoleView};

/// How long after its start a node may be stranded at the earliest.
const CATCH_UP_MS: u64 = 2_000;

/// How long the open writes of a tenure may delay the next one, while its primary is linked. A script can take 5 s.
const FINISH_MS: u64 = 10_000;

/// How long they may delay it otherwise. The closed port of a primary that has stopped refuses them, so they are not in doubt.
const REFUSAL_MS: u64 = 200;

/// Time for a call that was under way to fail, and for the next one to bring a report.
const SETTLE_MS: u64 = 1_500;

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
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplyVerdict {
    Send,
    #[default]
    Wait,
    /// The write is in doubt: the node closes the client's connection.
    GiveUp,
}

/// All that the ordered writes of a node depend on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Routing {
    pub route: Route,
    /// `None` while the node follows no tenure.
    pub ticket: Option<WriteTicket>,
    /// The peers that follow this node and store its ops.
    pub witnesses: Vec<LinkId>,
    /// Whether new writes of this node's own clients wait for the group.
    pub is_retiring: bool,
    unwitnessed: ReplyVerdict,
}

impl Routing {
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
        if self.ticket == Some(ticket) { self.unwitnessed } else { ReplyVerdict::GiveUp }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PeerReach {
    Unknown,
    Away,
    OneWay,
    /// With the number of nodes that it reaches. It may notice a change before this node does.
    Linked(usize),
}

#[derive(Clone, Debug, Default)]
pub(in crate::roles) struct Handover {
    routing: Routing,
    is_catching_up: bool,
    is_stranded: bool,
    needs_majority: bool,
    refuses_ops: bool,
    rounds: u64,
    open_writes: usize,
    /// Since when the followed tenure is not that of the chosen primary.
    finishing_since: Option<MonoMs>,
    /// Whether rule 3 has let this node's tenure begin.
    has_begun: bool,
    /// The last peer that this node has followed.
    predecessor: Option<u32>,
    /// For each peer, as of the last update.
    reach: Vec<PeerReach>,
    reach_changed: MonoMs,
    updated: MonoMs,
}

impl RoleChoice {
    pub(super) fn use_tenures(&mut self, settings: OrderedSettings, boot: u64) {
        // An earlier tenure of this process must not come back. Each of them has added at most one to the boot.
        let (boot, had) = (boot.wrapping_add(self.handover.rounds << 32), VersionVector::new());
        let order = OrderReport { settings, boot, followed: None, had, is_lagging: false, is_retired: None };
        self.view.own.order = Some(order);
        self.handover.needs_majority = settings.needs_majority;
    }

    pub(super) fn set_retiring(&mut self, is_retiring: bool) {
        self.handover.routing.is_retiring = is_retiring;
        if let Some(order) = &mut self.view.own.order {
            // At the primary, the writes of peers go on afterwards.
            let has_finished = order.is_retired == Some(true) || self.handover.is_idle();
            order.is_retired = (is_retiring && has_finished).then_some(true);
        }
    }

    pub(super) fn give_up_tenures(&mut self) {
        if self.view.own.order.take().is_some() {
            self.handover = Handover { rounds: self.handover.rounds, ..Handover::new(self.view.peers.len()) };
        }
    }

    /// Says whether this node can't store the ops of its peers at present. No primary then waits for it as a witness.
    pub fn set_lagging(&mut self, is_lagging: bool) {
        self.handover.refuses_ops = is_lagging;
    }

    /// Whether the node was frozen since it last applied the rules. It must apply them before it opens a write.
    pub fn is_stale(&self, now: MonoMs) -> bool {
        now.since(self.handover.updated) >= FROZEN_MS
    }

    pub fn routing(&self) -> &Routing {
        &self.handover.routing
    }

    /// Opens a write, if its route leads to a node. [`close_write`](Self::close_write) must follow.
    pub fn open_write(&mut self) -> Option<WriteTicket> {
        let Routing { route: Route::Here | Route::Peer(_), ticket, .. } = self.handover.routing else { return None };
        self.handover.open_writes += 1;
        ticket
    }

    pub fn close_write(&mut self, ticket: WriteTicket) {
        if self.handover.routing.ticket == Some(ticket) {
            self.handover.open_writes -= 1;
        }
    }

    /// Whether this node or a peer that it reaches still follows this node.
    pub fn is_followed(&self) -> bool {
        self.view.all_reports().filter_map(RoleReport::followed).any(|tenure| tenure.node == self.view.own.node)
    }

    /// Applies the rules. It must be called after each [`decide`](Self::decide), and both ten times a second while a write
    /// waits for a route. A node that was frozen must call both before it opens a write.
    pub fn hand_over(&mut self, now: MonoMs, held: HeldOps) {
        let Self { view, handover, .. } = self;
        let Some(order) = &mut view.own.order else { return };
        // A primary that needs a majority rather waits for a follower that catches up than refuses writes.
        order.is_lagging = handover.refuses_ops || (handover.is_catching_up && !handover.needs_majority);
        handover.note_reach(now, view);
        handover.end_if_replaceable(now, view);
        handover.updated = now;
        let chosen = view.primary_of(&view.own).and_then(RoleReport::tenure);
        if view.own.followed() == chosen {
            handover.finishing_since = None;
        } else if handover.may_leave(now, view) {
            handover.follow(chosen, view, held);
        }
        handover.routing.witnesses.clear();
        handover.routing.witnesses.extend(view.witnesses());
        if view.own_tenure().is_some() {
            handover.has_begun = handover.has_begun || handover.may_begin(view, held);
            handover.routing.unwitnessed = handover.unwitnessed(view);
        }
        handover.routing.route = handover.route(view);
    }
}

impl Handover {
    pub(in crate::roles) fn new(peers: usize) -> Self {
        Self { reach: vec![PeerReach::Unknown; peers], ..Self::default() }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.open_writes == 0
    }

    /// Whether the node has had no linked peer that serves while it catches up. It then counts as serving, or its ordered writes
    /// would have no primary. A joining node is never stranded.
    pub(in crate::roles) fn is_stranded(&mut self, now: MonoMs, fitness: Fitness, view: &RoleView) -> bool {
        self.is_catching_up = matches!(fitness, Fitness::CatchingUp | Fitness::Joining);
        let has_no_help = view.uses_tenures(&view.own) && !view.peer_reports().any(|peer| view.may_follow(peer));
        self.is_stranded = fitness == Fitness::CatchingUp && now.0 >= CATCH_UP_MS && (self.is_stranded || has_no_help);
        self.is_stranded
    }

    fn note_reach(&mut self, now: MonoMs, view: &RoleView) {
        for (peer, before) in view.peers.iter().zip(&mut self.reach) {
            let reach = match peer {
                PeerRole::Unasked => PeerReach::Unknown,
                PeerRole::Away { .. } => PeerReach::Away,
                PeerRole::Answered { report, .. } if view.is_linked(report) => {
                    PeerReach::Linked(report.reached.as_ref().map_or(0, Vec::len))
                }
                PeerRole::Answered { .. } => PeerReach::OneWay,
            };
            if std::mem::replace(before, reach) != reach {
                self.reach_changed = now;
            }
        }
    }

    fn is_settled(&self) -> bool {
        self.updated.since(self.reach_changed) >= SETTLE_MS
    }

    fn are_enough(&self, followers: usize) -> bool {
        !self.needs_majority || 2 * (followers + 1) > self.reach.len() + 1
    }

    /// Ends this node's tenure as a restart would. A higher term would make its claim stronger.
    fn end_if_replaceable(&self, now: MonoMs, view: &mut RoleView) {
        if view.own_tenure().is_none() {
            return;
        }
        let was_frozen = now.since(self.updated) >= FROZEN_MS;
        if (was_frozen || (self.has_begun && !self.are_enough(view.witnesses().count())))
            && let Some(order) = &mut view.own.order
        {
            order.boot = order.boot.wrapping_add(1);
        }
    }

    /// Rule 4.
    fn may_leave(&mut self, now: MonoMs, view: &RoleView) -> bool {
        let Some(old) = view.own.followed() else { return true };
        let since = *self.finishing_since.get_or_insert(now);
        let is_its_process =
            |it: &&RoleReport| it.node == old.node && it.order.as_ref().is_some_and(|order| order.boot == old.boot);
        let Some(primary) = view.all_reports().find(is_its_process).filter(|it| view.is_linked(it)) else {
            return old.node == view.own.node || self.open_writes == 0 || now.since(since) >= REFUSAL_MS;
        };
        let is_finishing = primary.followed() == Some(old) && primary.tenure() != Some(old);
        let needs_witness = primary.node != view.own.node && is_finishing;
        (self.open_writes == 0 && !needs_witness) || now.since(since) >= FINISH_MS
    }

    fn follow(&mut self, tenure: Option<Tenure>, view: &mut RoleView, held: HeldOps) {
        if let Some(order) = &mut view.own.order {
            order.followed = tenure;
            order.had = held.vector.clone();
        }
        if let Some(tenure) = tenure.filter(|tenure| tenure.node != view.own.node) {
            self.predecessor = Some(tenure.node);
        }
        self.rounds += 1;
        self.routing.ticket = tenure.map(|tenure| WriteTicket { tenure, round: self.rounds });
        self.open_writes = 0;
        self.finishing_since = None;
        self.has_begun = false;
    }

    /// Rule 3.
    fn may_begin(&self, view: &RoleView, held: HeldOps) -> bool {
        let is_ready = |peer: &PeerRole| match peer {
            PeerRole::Unasked => false,
            PeerRole::Away { last } => {
                self.is_settled() || last.as_ref().is_some_and(|last| Some(last.node) == self.predecessor)
            }
            PeerRole::Answered { report, .. } => match &report.order {
                None => true,
                Some(order) if view.is_follower(report) => held.include(&order.had),
                Some(_) => self.is_settled() && view.is_apart(report),
            },
        };
        view.peers.iter().all(is_ready) && self.are_enough(self.routing.witnesses.len())
    }

    /// Rule 2.
    fn unwitnessed(&self, view: &RoleView) -> ReplyVerdict {
        if !self.routing.witnesses.is_empty() {
            ReplyVerdict::Wait
        } else if view.possible_witnesses() == 0 {
            ReplyVerdict::Send
        } else if self.finishing_since.is_none() {
            ReplyVerdict::Wait
        } else if view.own.is_serving {
            // It has given way to a rival, which may have written.
            ReplyVerdict::GiveUp
        } else {
            // No peer will follow it any more, but the next primary waits for its ops.
            ReplyVerdict::Send
        }
    }

    /// A linked peer that keeps another primary gets more time, because it may not have noticed the change yet.
    fn lacks_majority(&self, view: &RoleView) -> bool {
        let linked = view.peer_reports().filter(|peer| can_witness(peer) && view.is_linked(peer)).count();
        let timeout_ms = if self.are_enough(linked) { 2 * SETTLE_MS } else { SETTLE_MS };
        self.updated.since(self.reach_changed) >= timeout_ms && !self.are_enough(view.possible_witnesses())
    }

    fn route(&self, view: &RoleView) -> Route {
        if let Some(older) = view.older_peer() {
            return Route::OlderPeer(older.node);
        }
        let Some(tenure) = view.own.followed().filter(|_| self.finishing_since.is_none()) else { return Route::Wait };
        match view.links(|peer| peer.node == tenure.node).next() {
            Some(link) => Route::Peer(link),
            None if self.has_begun => Route::Here,
            None if self.lacks_majority(view) => Route::NoMajority,
            None => Route::Wait,
        }
    }
}

impl RoleView {
    fn primary_of(&self, node: &RoleReport) -> Option<&RoleReport> {
        self.all_reports().find(|report| Some(report.node) == node.primary)
    }

    fn own_tenure(&self) -> Option<Tenure> {
        self.own.followed().filter(|tenure| tenure.node == self.own.node)
    }

    /// Rule 5.
    fn is_follower(&self, peer: &RoleReport) -> bool {
        self.own_tenure().is_some_and(|tenure| peer.followed() == Some(tenure))
    }

    /// Of two rivals that reach the same nodes, one gives way. Other rivals may each count more followers for themselves.
    fn is_apart(&self, peer: &RoleReport) -> bool {
        let reaches_the_same = |rival: &RoleReport| {
            rival.reached.as_ref().map(Vec::len) == Some(self.peer_reports().count())
                && self.all_reports().all(|other| other.node == rival.node || rival.reaches(other.node))
        };
        !self.is_linked(peer) || (peer.primary.is_some() && !self.primary_of(peer).is_some_and(reaches_the_same))
    }

    fn witnesses(&self) -> impl Iterator<Item = LinkId> {
        self.links(|peer| self.is_follower(peer) && can_witness(peer))
    }

    /// Counts the witnesses, and the peers that may soon be some.
    fn possible_witnesses(&self) -> usize {
        self.peer_reports().filter(|peer| can_witness(peer) && !self.is_apart(peer)).count()
    }

    fn links(&self, is_wanted: impl Fn(&RoleReport) -> bool) -> impl Iterator<Item = LinkId> {
        let is_wanted =
            move |index: &usize| matches!(&self.peers[*index], PeerRole::Answered { report, .. } if is_wanted(report));
        (0..self.peers.len()).filter(is_wanted).map(LinkId)
    }
}

fn can_witness(peer: &RoleReport) -> bool {
    peer.order.as_ref().is_some_and(|order| !order.is_lagging)
}
