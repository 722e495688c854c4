//! Whether this node *may be behind*: whether another member may have ops that this node lacks.
//!
//! Writes need no quorum, so even a majority of the members may not know the latest writes: only the writer is sure to have them. A
//! node's *horizon* for a peer is the latest moment for which the node is sure to have all ops that the peer had at that moment.
//! The node may lack anything that happened later.
//!
//! | time | event | horizon |
//! |---|---|---|
//! | 10 | this node sends a push | none, as after each start |
//! | 11 | the answer names ops that this node lacks; it *awaits* them | none |
//! | 40 | the last of them arrives | 10 |
//! | 41 | it sends a push, and has all ops that the answer names | 41 |
//!
//! The horizon of a healthy peer is less than a second old. An older one means that this node waits for the peer. How long
//! it waits depends on the harm of a mistake:
//!
//! - Urgent work, such as an eviction, waits only while the peer may still send ([`PeerFlow`], [`View::present`]). If a peer stops
//!   sending during the catch-up after a start, the node knows that its state is old, and waits some minutes more.
//! - Work that can lose acknowledged writes waits for all members ([`reaping`](super::reaping)).

use super::Replica;
use super::effect::{MonoMs, OpRange};
use super::log::LogState;
use super::members::majority;
use super::message::{Echo, PeerState};
use super::view::View;
use crate::causality::{Dot, WallMs};

/// The horizon for a healthy peer lags behind the present by at most one digest interval plus this time. The value matches the 2 s
/// after which a peer aborts a stalled push.
const LAG_MS: u64 = 2_000;

/// If a peer pushes nothing for this long, this node assumes that the peer can't reach it.
pub const SILENCE_MS: u64 = 5_000;

/// The times up to which a node has all ops of other members, in [cluster time](super::cluster_clock).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Horizon {
    pub majority: WallMs,
    /// The time up to which the node has the ops of all members; 0 until it has caught up with each member.
    pub all: WallMs,
}

/// Whether a peer has ops for this node, as far as this node can tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerFlow {
    /// This node has all ops that the peer had a moment ago.
    Current,
    /// The peer may be sending ops that this node lacks.
    Sending,
    /// The peer answers, but does not send the ops that this node lacks: it can't reach this node, or does not have this node in
    /// its list of members.
    Stalled,
    Unreachable,
    /// This node has not tried to reach the peer lately, as after its start or after its process was paused.
    Unknown,
}

/// The times of this node's last contacts with a peer. They are timestamps and not flags, so that a view that was published before
/// the process was paused does not look current afterwards.
#[derive(Clone, Copy, Debug, Default)]
pub struct PeerContact {
    /// Whether this node has caught up with the peer since its start: it has had all ops that one peer state listed.
    pub has_caught_up: bool,
    /// The horizon for this peer. `None` if there is none yet, or if cluster time has jumped forward since, as after a suspension
    /// of the host.
    pub horizon: Option<MonoMs>,
    /// The last moment up to which this node has the peer's ops, and the peer has this node's ops. Unless its disk is low, the node
    /// does not [reap](super::reaping) anything that expired after this moment.
    pub shared: Option<MonoMs>,
    /// Since when this node has been waiting for ops that the peer is known to have.
    pub awaits_since: Option<MonoMs>,
    /// When the peer last pushed to this node. The peer's first answer after a silence counts as a push, too.
    pub pushed: Option<MonoMs>,
    /// When this node sent the last push that the peer answered.
    pub answered: Option<MonoMs>,
    /// The time at which this node sent its last failed push. Set only while the peer is unreachable, and has sent nothing since
    /// that failure.
    pub failed: Option<MonoMs>,
    /// The interval at which this node sends a digest to the peer, if it has nothing else to send.
    pub interval_ms: u64,
}

impl PeerContact {
    pub fn flow(&self, now: MonoMs) -> PeerFlow {
        let is_within = |moment: Option<MonoMs>, ms| moment.is_some_and(|moment| now.since(moment) < ms);
        let may_send = self.awaits_since.is_some() || self.failed.is_none();
        if is_within(self.horizon, self.interval_ms + LAG_MS) {
            PeerFlow::Current
        } else if may_send && is_within(self.pushed, SILENCE_MS) {
            PeerFlow::Sending
        } else if is_within(self.failed, 2 * SILENCE_MS) {
            PeerFlow::Unreachable
        } else if is_within(self.answered, self.interval_ms + SILENCE_MS) {
            PeerFlow::Stalled
        } else {
            PeerFlow::Unknown
        }
    }
}

impl View {
    /// Returns the cluster time up to which this node has the ops of all peers, ignoring the peers for which it no longer waits.
    /// That is the time `now`, unless the node [may be behind](Self::may_be_behind).
    pub fn present(&self, now: MonoMs) -> WallMs {
        let horizons =
            self.awaited_peers(now).map(|peer| peer.horizon.map_or(WallMs(0), |moment| self.time.at(moment)));
        horizons.fold(self.time.at(now), Ord::min)
    }

    /// Whether this node still waits for some peer, which may have ops that are missing here. The normal replication lag of a
    /// healthy peer does not count.
    pub fn may_be_behind(&self, now: MonoMs) -> bool {
        self.awaited_peers(now).next().is_some()
    }

    fn awaited_peers(&self, now: MonoMs) -> impl Iterator<Item = &PeerContact> {
        self.links.iter().map(|link| &link.contact).filter(move |peer| {
            let is_in_wait = |since: MonoMs| now.since(since) < self.expiry_wait_ms;
            let owes_backlog = !peer.has_caught_up && peer.awaits_since.is_some_and(is_in_wait);
            owes_backlog || matches!(peer.flow(now), PeerFlow::Sending | PeerFlow::Unknown)
        })
    }
}

impl Replica {
    /// Returns the horizon that backups and metrics report. Returns `None` until the members' clocks have agreed on a cluster time,
    /// and this node has caught up with a majority of the members.
    pub(super) fn horizon(&self) -> Option<Horizon> {
        let time = self.cluster_clock.time();
        let peers = self.links.horizons().map(|peer| Some(time.at(peer.reached?)));
        let mut members = Vec::from_iter(peers.chain([Some(self.cluster_time())]));
        members.sort_unstable();
        let majority = members[members.len() - majority(members.len())].filter(|_| time.is_agreed)?;
        Some(Horizon { majority, all: members[0].unwrap_or_default() })
    }
}

/// A peer state that lists ops that this node still lacks.
#[derive(Clone, Debug)]
struct AwaitedPeerState {
    peer_state: PeerState,
    /// The peer made `peer_state` at this moment, or later.
    asked: MonoMs,
    arrived: MonoMs,
}

/// Tracks the horizon for one peer.
#[derive(Clone, Debug, Default)]
pub(super) struct PeerHorizon {
    pub(super) reached: Option<MonoMs>,
    /// The newest peer state whose ops have all arrived at this node.
    pub(super) received: Option<PeerState>,
    /// The peer state whose ops this node waits for. It is kept even when newer peer states arrive. Under load, the newest one
    /// always lists ops that are still on their way, so a node that always waited for the newest would never advance its horizon.
    awaited: Option<AwaitedPeerState>,
    /// The peer is known to have all ops that this node had written up to this moment.
    delivered: Option<MonoMs>,
    /// A moment, and the last op that this node had written by then, which the peer still lacks. Once the peer has that op,
    /// `delivered` advances to that moment.
    delivering: Option<(MonoMs, Dot)>,
    /// Lets this node prove that a push of the peer is recent. Each push names (*echoes*) the last peer state that its sender got
    /// from this node. For example, a push arrives at time 10, and the next peer state of this node will have the number 7. This
    /// field then holds (7, 10): a push that echoes 7 or more must have been sent after time 10.
    next_echo: Option<(Echo, MonoMs)>,
    pushed: Option<MonoMs>,
    answered: Option<MonoMs>,
    failed: Option<MonoMs>,
}

impl PeerHorizon {
    pub(super) fn contact(&self, interval_ms: u64, steady_since: MonoMs) -> PeerContact {
        PeerContact {
            has_caught_up: self.reached.is_some(),
            horizon: self.reached.filter(|reached| *reached >= steady_since),
            shared: self.shared().filter(|shared| *shared >= steady_since),
            awaits_since: self.awaited.as_ref().map(|awaited| awaited.arrived),
            pushed: self.pushed,
            answered: self.answered,
            failed: self.failed,
            interval_ms,
        }
    }

    /// Records the answer to a push that was sent at `sent`. If this is the peer's first answer after a silence or a failure, the
    /// peer counts as [sending](PeerFlow::Sending) for a while, so that it has time to begin its own pushes.
    pub(super) fn record_answer(&mut self, sent: MonoMs, now: MonoMs, interval_ms: u64) {
        let has_paused = self.answered.is_none_or(|answered| now.since(answered) >= interval_ms + SILENCE_MS);
        if self.failed.take().is_some() || has_paused {
            self.pushed = Some(now);
        }
        self.answered = self.answered.max(Some(sent));
    }

    /// Returns the last moment up to which both nodes have each other's ops: this node has the peer's, and the peer has those that
    /// this node wrote.
    pub(super) fn shared(&self) -> Option<MonoMs> {
        self.reached.min(self.delivered)
    }

    /// Advances the moment up to which the peer is known to have this node's own ops. `lacks` has those of these ops that the peer
    /// lacks, according to its answer to a push that was sent at `sent`.
    pub(super) fn record_delivery(&mut self, sent: MonoMs, lacks: &[OpRange]) {
        let Some(newest) = lacks.last() else {
            (self.delivered, self.delivering) = (self.delivered.max(Some(sent)), None);
            return;
        };
        let has_arrived = |(_, last): &mut (MonoMs, Dot)| {
            lacks.iter().all(|ops| ops.origin == last.origin && ops.first > last.counter)
        };
        if let Some((moment, _)) = self.delivering.take_if(has_arrived) {
            self.delivered = self.delivered.max(Some(moment));
        }
        // To measure progress, this node waits for one chosen op to reach the peer. After a restart of either node, the peer can
        // lack ops of several incarnations of this node. The chosen op must then belong to the last incarnation in `lacks`, so drop
        // a choice from any other. The op's arrival proves nothing about the other incarnations, so the check above also requires
        // that the peer lacks none of their ops.
        self.delivering.take_if(|(_, last)| last.origin != newest.origin);
        self.delivering.get_or_insert((sent, newest.origin.dot(newest.last)));
    }

    /// Records that a push that was sent at `sent` has failed, and that the peer is unreachable.
    pub(super) fn record_failure(&mut self, sent: MonoMs) {
        self.failed = Some(sent);
    }

    /// Records a push that the peer has sent to this node. `next` identifies the next peer state that this node makes.
    ///
    /// The age of a push is unknown: it may have waited in the network for hours. But if the push *echoes* (names) the peer state
    /// in an answer of this node, the peer sent it after that answer. In that case, this function returns a lower bound for the
    /// time at which the peer sent the push.
    pub(super) fn record_push(&mut self, now: MonoMs, echo: Option<Echo>, next: Echo) -> Option<MonoMs> {
        self.pushed = Some(now);
        self.failed = None;
        let is_echoed = |(wanted, _): &mut (Echo, MonoMs)| {
            echo.is_some_and(|echo| echo.boot == wanted.boot && echo.number >= wanted.number)
        };
        let echoed = self.next_echo.take_if(is_echoed);
        self.next_echo.get_or_insert((next, now));
        echoed.map(|(_, moment)| moment)
    }

    /// Records that a push is arriving slowly, and that its sender is not known yet. If this node waits for ops of this peer, it
    /// assumes that the peer is the sender.
    pub(super) fn record_slow_push(&mut self, now: MonoMs) {
        if self.awaited.is_some() {
            self.pushed = Some(now);
        }
    }

    /// Records a peer state that the peer made at the moment `asked`, or later.
    pub(super) fn record_peer_state(&mut self, asked: MonoMs, now: MonoMs, peer_state: &PeerState, log: &LogState) {
        if has_all(log, peer_state) {
            self.awaited = None;
            return self.reach(asked, peer_state.clone());
        }
        self.check_awaited(log);
        // Keep waiting for the ops of the earlier peer state, unless the peer has restarted: it may then have lost these ops.
        if self.awaited.as_ref().is_none_or(|awaited| awaited.peer_state.boot != peer_state.boot) {
            self.awaited = Some(AwaitedPeerState { peer_state: peer_state.clone(), asked, arrived: now });
        }
    }

    /// Advances the horizon if the ops that this node was waiting for have become visible. It does so only while the node's
    /// readiness depends on it: until the node has caught up with a peer state in which the peer was not loading. After that, the
    /// horizon advances when the next peer state arrives, which is soon enough.
    pub(super) fn record_ops(&mut self, log: &LogState) {
        if self.received.as_ref().is_none_or(|received| received.is_loading) {
            self.check_awaited(log);
        }
    }

    fn check_awaited(&mut self, log: &LogState) {
        if let Some(awaited) = self.awaited.take_if(|awaited| has_all(log, &awaited.peer_state)) {
            self.reach(awaited.asked, awaited.peer_state);
        }
    }

    fn reach(&mut self, moment: MonoMs, peer_state: PeerState) {
        self.reached = self.reached.max(Some(moment));
        // This node handles answers in the order in which it sent the pushes. If a push has overtaken another in the network, the
        // answer that is handled later has the older peer state. Keep the newer one.
        let is_newer = |known: &PeerState| known.boot == peer_state.boot && known.number > peer_state.number;
        if !self.received.as_ref().is_some_and(is_newer) {
            self.received = Some(peer_state);
        }
    }
}

fn has_all(log: &LogState, peer_state: &PeerState) -> bool {
    log.ancestry().includes(&log.applied().vector, &peer_state.vector)
}
