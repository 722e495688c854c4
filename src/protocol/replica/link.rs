//! The link to one peer: it tracks the peer's progress, and decides what to send and when.
//!
//! A link has no queue. When its [window](super::window) allows another message, the replica compares its own version vector with
//! the newest peer state. It sends the missing ops from the log, or a chunk of a state transfer if the log no longer has them. If
//! nothing is missing, it sends a digest from time to time.
//!
//! After a failure, the link sends only digests, with exponential backoff, until the peer answers.

mod caches;
mod outcomes;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::caches::CacheSettings;
use super::effect::{Effect, LinkId, MonoMs, Now, OpRange, SendOrder};
use super::horizon::{PeerContact, PeerFlow, PeerHorizon};
use super::log::LogState;
use super::message::{Echo, PeerState, Push, Rejection};
use super::peer_progress::{self, PeerProgress};
use super::view::LinkView;
use super::window::{BEAT_MS, HURRY_MS, InFlight, PushPayload, SendWindow};
use super::{ReplicaOptions, TICK_MS};
use crate::causality::{Ancestry, Dot, NodeId, Origin, WallMs};
use crate::types::DatabaseSet;

/// The maximum and the initial backoff between attempts to reach a peer.
const MAX_RETRY_MS: u64 = 400;
const FIRST_RETRY_MS: u64 = 50;

/// A time that never comes: nothing is due until an event.
const NEVER: MonoMs = MonoMs(u64::MAX);

/// A peer keeps ops that wait for their dependencies only in memory, and may lose them. So this node sends such ops again if the
/// peer has made no progress on them for this long.
const RESEND_AFTER_MS: u64 = 1_000;

/// When a peer lacks the ops of a third node, any node that has them may forward them. Nodes with higher ids wait longer first, by
/// multiples of this time, so that few send the same ops at once.
const FORWARD_STAGGER_MS: u64 = 100;
const MAX_FORWARD_STAGGER_MS: u64 = 1_000;

/// After an [`Input::Relaying`](super::Input::Relaying), this node forwards the ops of other nodes without the usual delay for this
/// long.
const RELAYING_MS: u64 = 1_000;

/// How many earlier processes of a peer are remembered, so that delayed peer states from those processes are recognized.
const MAX_OLD_BOOTS: usize = 8;

/// The links to all configured peers.
#[derive(Debug)]
pub(super) struct Links {
    links: Vec<Link>,
    options: ReplicaOptions,
    /// When a client last began to wait for peers to have this node's ops ([`Input::Hurry`](super::Input)).
    hurried: Option<MonoMs>,
    /// Until this time, the links forward the ops that other nodes wrote without the usual delay, because this node is a relay.
    relays_until: MonoMs,
    /// The cache databases that the last received push has reported for its sender. This is a fallback: as long as no link knows
    /// the cache settings of its peer, this node assumes that its peers have these caches.
    caches_of_sender: Option<DatabaseSet>,
}

#[derive(Debug, Default)]
struct Link {
    node: Option<NodeId>,
    /// Whether the settings give the peer's node id. If not, `node` is the id in the first answer from the peer's address.
    configured: bool,
    progress: Option<PeerProgress>,
    horizon: PeerHorizon,
    old_boots: VecDeque<u64>,
    /// The ops that the peer has received, but that its newest peer state does not include yet. They may be waiting there for their
    /// dependencies.
    sent: BTreeMap<Origin, SentOps>,
    window: SendWindow,
    /// Whether a request at this node, such as a client's, waits for the peer to send a new peer state
    /// ([`Input::Ask`](super::Input)).
    is_asked: bool,
    /// Whether the last message asked the peer for a sync.
    has_asked_for_sync: bool,
    /// The cache settings in the last peer state, which may be from before this node's start. `None` if there is no peer state, or
    /// if its settings are [void](caches).
    caches: Option<CacheSettings>,
    /// The session databases in the last peer state, which may be from before this node's start.
    sessions: DatabaseSet,
    failures: u32,
    /// The number of consecutive failed attempts to push ops to the peer; the backoff grows with it. An attempt also counts as
    /// failed if the sender put no op into the push. A digest between two attempts neither adds to this number nor resets it.
    refusals: u32,
    retry_at: MonoMs,
    /// The earliest time at which this node may offer the peer a chunk of a state transfer.
    state_at: MonoMs,
    /// Whether the last message to the peer, not counting digests, was a chunk of a state transfer.
    in_state_transfer: bool,
    /// When something was last sent.
    last_sent: Option<MonoMs>,
    /// The next time at which the link may have something to send. Any event after which it may have to send sooner resets this
    /// time.
    due: MonoMs,
    /// Since when the peer is unreachable. A single quick failure does not count.
    unreachable: Option<Now>,
    heard: Option<WallMs>,
    /// Why the node at the peer's address has rejected the last attempt, if it has.
    rejection: Option<Rejection>,
    /// Identifies the last peer state that came in an answer from the peer's address. The next push carries this id, as proof that
    /// this node sent the push after that answer.
    echo: Option<Echo>,
    /// For each origin of which the peer lacks ops: the peer's last op of that origin, and since when the peer has got no further.
    lags: BTreeMap<Origin, OriginLag>,
    /// Whether the peer lacks ops of some origin, and has received none of them between the last two peer states.
    stuck: bool,
    /// Other nodes' origins whose ops this node forwards, because the peer doesn't get them directly.
    forward: BTreeSet<Origin>,
}

#[derive(Clone, Copy, Debug)]
struct SentOps {
    last: u64,
    /// When the peer received the first of the ops that were sent to it, but that it has not applied yet. The resend timer starts
    /// here. If it started at the peer's last progress ([`OriginLag::since`]), which may be long ago, it could have run out already,
    /// and each answer would cause a resend.
    since: MonoMs,
}

#[derive(Clone, Copy, Debug)]
struct OriginLag {
    have: u64,
    since: MonoMs,
}

enum LinkAction {
    /// Send these ops. Send a digest instead if the list is empty, or if the peer does not answer.
    Send(Vec<OpRange>),
    /// Send a chunk of a state transfer: the log lacks some of these ops, or the peer has asked for a state transfer.
    State(Vec<OpRange>),
    /// Send nothing before this time, unless something happens.
    Wait(MonoMs),
}

impl Link {
    fn view(&self, contact: PeerContact) -> LinkView {
        let progress = self.progress.as_ref();
        let peer_state = progress.map(|progress| &progress.peer_state);
        // The view must show only ops that the peer has synced. `implied` lists ops that the peer's vector covers only indirectly,
        // through a later incarnation of their node. While the peer has unsynced ops, it is unknown whether the implied ops are
        // synced, so leave them out.
        let implied = progress.filter(|_| !self.has_unsynced_ops()).map(|progress| progress.implied.clone());
        LinkView {
            node: self.node,
            unreachable_since: self.unreachable.map(|since| since.wall),
            heard: self.heard,
            foreign: if let Some(Rejection::OtherCluster(foreign)) = self.rejection { Some(foreign) } else { None },
            rejects_as_removed: matches!(self.rejection, Some(Rejection::Removed { .. })),
            contact,
            has_answered: progress.is_some_and(|progress| progress.answered),
            vector: peer_state.map(|peer_state| peer_state.synced.as_ref().unwrap_or(&peer_state.vector).clone()),
            implied: implied.unwrap_or_default(),
            protocol: peer_state.map(|peer_state| peer_state.protocol),
            wants_state: self.wants_state(),
            is_receiving_state: peer_state.is_some_and(|peer_state| peer_state.is_receiving_state),
            caches: self.caches,
            sessions: self.sessions,
            cache_capacity: peer_state.map(|peer_state| peer_state.cache_capacity).unwrap_or_default(),
        }
    }

    fn lacks_sync_request(&self) -> bool {
        self.has_unsynced_ops() && self.may_skip_syncs() && !self.has_asked_for_sync
    }

    fn has_unsynced_ops(&self) -> bool {
        self.progress.as_ref().is_some_and(|progress| progress.peer_state.synced.is_some())
    }

    fn lacks(&mut self, log: &LogState) -> Arc<[OpRange]> {
        self.progress
            .as_mut()
            .map_or_else(Default::default, |progress| progress.lacks(&log.applied().vector, log.ancestry()))
    }

    /// Whether `peer_state` is newer than the one that the link has. A peer state from an earlier process of the peer counts as
    /// newer only if it came in an answer (`answers`), because only an answer proves which process is at the peer's address.
    fn is_newer(&self, peer_state: &PeerState, answers: bool) -> bool {
        match &self.progress {
            Some(progress) if progress.peer_state.boot == peer_state.boot => {
                progress.peer_state.number < peer_state.number
            }
            _ => answers || !self.old_boots.contains(&peer_state.boot),
        }
    }

    /// Replaces the peer state with a newer one. `implied` is [`PushAnswer::implied`](super::PushAnswer::implied): ops that the
    /// peer has, but that its vector covers only indirectly. Unless the peer has restarted, the link also keeps the implied ops of
    /// earlier answers.
    fn replace_progress(&mut self, peer_state: PeerState, implied: Option<Vec<Dot>>, ancestry: &Ancestry) {
        let mut answered = implied.is_some();
        let mut implied = implied.unwrap_or_default();
        if let Some(old) = self.progress.take_if(|old| old.peer_state.boot == peer_state.boot) {
            answered |= old.answered;
            let newer: BTreeSet<Origin> = implied.iter().map(|dot| dot.origin).collect();
            implied.extend(old.implied.into_iter().filter(|dot| !newer.contains(&dot.origin)));
            // `implied` lists ops that the peer has, but that its vector covers only through a later incarnation of their node. Drop
            // each op for which this node knows enough about the incarnations to derive that by itself.
            implied.retain(|dot| !ancestry.covers(&peer_state.vector, *dot));
        }
        let boot = peer_state.boot;
        // If an old peer state is still there, it comes from another process: the peer has restarted.
        if let Some(old) = self.progress.replace(PeerProgress::new(peer_state, implied, answered)) {
            self.old_boots.retain(|old| *old != boot);
            self.old_boots.push_back(old.peer_state.boot);
            if self.old_boots.len() > MAX_OLD_BOOTS {
                self.old_boots.pop_front();
            }
            self.window.fall_back();
            self.sent.clear();
            self.lags.clear();
            self.forward.clear();
        }
    }

    /// Records, for each origin, since when the peer has made no progress on the ops that it `lacks`. If the peer is stuck for too
    /// long, the link begins to forward that origin's ops, or sends them again.
    fn record_lags(&mut self, now: MonoMs, lacks: &[OpRange], own: NodeId, forward_after_ms: u64) {
        let lacked: BTreeSet<Origin> = lacks.iter().map(|range| range.origin).collect();
        self.lags.retain(|origin, _| lacked.contains(origin));
        self.forward.retain(|origin| lacked.contains(origin));
        self.sent.retain(|origin, _| lacked.contains(origin));
        for range in lacks {
            let have = range.first - 1;
            let lag = self.lags.entry(range.origin).or_insert(OriginLag { have, since: now });
            if lag.have != have {
                *lag = OriginLag { have, since: now };
            }
            let stuck_ms = now.since(lag.since);
            if range.origin.node != own && stuck_ms >= forward_after_ms {
                self.forward.insert(range.origin);
            }
            let is_due = |sent: &SentOps| now.since(sent.since) >= RESEND_AFTER_MS;
            if stuck_ms >= RESEND_AFTER_MS && self.sent.get(&range.origin).is_some_and(is_due) {
                self.sent.remove(&range.origin);
                self.window.fall_back();
            }
        }
    }

    fn wants_state(&self) -> bool {
        self.progress.as_ref().is_some_and(|progress| progress.peer_state.wants_state)
    }

    /// Returns those of the peer's missing ops that this node must send: its own, and those that it forwards.
    fn wanted(&self, lacks: &[OpRange], own: NodeId, is_relaying: bool) -> Vec<OpRange> {
        let is_wanted = |range: &&OpRange| range.origin.node == own || self.forwards(range.origin, is_relaying);
        lacks.iter().filter(is_wanted).copied().collect()
    }

    /// Whether this node sends the peer the ops of `origin`, which belongs to another node. While this node is a relay, it forwards
    /// all ops without the usual delay. The exception is the ops of the consensus group, because the relayed Raft calls already
    /// carry them.
    fn forwards(&self, origin: Origin, is_relaying: bool) -> bool {
        self.forward.contains(&origin) || (is_relaying && origin.node != NodeId::GROUP)
    }

    /// Returns the ops of `wanted` that were not sent yet.
    fn unsent(&self, wanted: Vec<OpRange>) -> Vec<OpRange> {
        let rest = wanted.into_iter().map(|range| {
            let sent = self.sent.get(&range.origin).map_or(0, |sent| sent.last);
            let sent = sent.max(self.window.last_ordered(range.origin));
            OpRange { first: range.first.max(sent + 1), ..range }
        });
        rest.filter(|range| range.count() > 0).collect()
    }

    /// Returns when the link next needs an [`Input::Tick`](super::Input::Tick). The time is rounded up to a multiple of
    /// [`TICK_MS`], unless a message is in flight or the link is delaying a push to batch more ops.
    fn due(&self) -> Option<MonoMs> {
        let is_spaced = !self.window.is_empty() || self.window.held_until() == Some(self.due);
        let resolution_ms = if is_spaced { 1 } else { TICK_MS };
        (self.due < NEVER).then(|| MonoMs(self.due.0.next_multiple_of(resolution_ms)))
    }

    fn make_due(&mut self) {
        self.due = MonoMs(0);
    }

    /// Decides what to send while other messages are in flight. Nothing is sent before `opens_at`.
    fn next_in_window(&self, now: MonoMs, opens_at: MonoMs, ops: Vec<OpRange>) -> LinkAction {
        let sample_at = self.window.sample_at();
        let send_at = if ops.is_empty() && !self.is_asked { opens_at.max(sample_at) } else { opens_at };
        if now < send_at {
            return LinkAction::Wait(send_at);
        }
        // When a new sample of the round-trip time is due, send a digest in place of the ops. Only a digest measures the network
        // alone, because the peer answers other pushes after it has written them to disk. Without digests, a busy link to a peer
        // with a slow disk could be mistaken forever for a link with a high network latency.
        LinkAction::Send(if sample_at <= now { Vec::new() } else { ops })
    }

    fn record_push(&mut self, message: &InFlight, took_ops: bool) {
        if message.payload == PushPayload::Ops && !message.follows_gap {
            self.refusals = if took_ops { 0 } else { self.refusals.saturating_add(1) };
        }
    }

    fn back_off(&mut self, now: MonoMs, random: u64) {
        // Each pause is shortened by up to a quarter, so that nodes don't all retry at the same moment.
        let pause = pause_ms(self.failures);
        let jitter = if pause == 0 { 0 } else { random % (pause / 4) };
        self.retry_at = MonoMs(now.0 + pause - jitter);
    }
}

impl Links {
    pub(super) fn new(options: ReplicaOptions) -> Self {
        let link = |(index, node): (usize, &Option<NodeId>)| {
            let caches = options.caches_of_peers.get(index).copied().flatten();
            let sessions = options.sessions_of_peers.get(index).copied().unwrap_or_default();
            Link { node: *node, configured: node.is_some(), caches, sessions, ..Link::default() }
        };
        let links = options.peers.iter().enumerate().map(link).collect();
        Self { links, options, hurried: None, relays_until: MonoMs(0), caches_of_sender: None }
    }

    /// Iterates over the session databases that each peer last reported.
    pub(super) fn sessions(&self) -> impl Iterator<Item = DatabaseSet> {
        self.links.iter().map(|link| link.sessions)
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = Option<NodeId>> {
        self.links.iter().map(|link| link.node)
    }

    /// Iterates over the newest peer state of each link that has one.
    pub(super) fn peer_states(&self) -> impl Iterator<Item = &PeerState> {
        self.links.iter().filter_map(|link| Some(&link.progress.as_ref()?.peer_state))
    }

    /// Like [`peer_states`](Self::peer_states), without the peers that are unreachable.
    pub(super) fn answering_peer_states(&self) -> impl Iterator<Item = &PeerState> {
        self.links
            .iter()
            .filter(|link| link.unreachable.is_none())
            .filter_map(|link| Some(&link.progress.as_ref()?.peer_state))
    }

    /// Yields one item for each peer. If this node has all ops that the peer had a moment ago ([`PeerFlow::Current`]), the item is
    /// the peer's newest peer state whose ops have all arrived here. Otherwise the item is `None`.
    pub(super) fn current_peer_states(&self, now: MonoMs) -> impl Iterator<Item = Option<&PeerState>> {
        let period_ms = self.digest_period_ms();
        self.links.iter().map(move |link| {
            let is_current = link.horizon.contact(period_ms, MonoMs(0)).flow(now) == PeerFlow::Current;
            link.horizon.received.as_ref().filter(|_| is_current && link.unreachable.is_none())
        })
    }

    pub(super) fn views(&self, steady_since: MonoMs) -> Vec<LinkView> {
        let period_ms = self.digest_period_ms();
        self.links.iter().map(|link| link.view(link.horizon.contact(period_ms, steady_since))).collect()
    }

    pub(super) fn due(&self) -> Option<MonoMs> {
        self.links.iter().filter_map(Link::due).min()
    }

    pub(super) fn horizons(&self) -> impl ExactSizeIterator<Item = &PeerHorizon> {
        self.links.iter().map(|link| &link.horizon)
    }

    pub(super) fn record_slow_push(&mut self, now: MonoMs) {
        self.links.iter_mut().for_each(|link| link.horizon.record_slow_push(now));
    }

    /// Advances the horizons, because ops have become visible.
    pub(super) fn record_ops(&mut self, log: &LogState) {
        self.links.iter_mut().for_each(|link| link.horizon.record_ops(log));
    }

    /// Records that ops of these origins are visible now and may have to be sent.
    pub(super) fn make_due_for(&mut self, now: MonoMs, applied: &BTreeSet<Origin>) {
        let is_relaying = now < self.relays_until;
        let own = applied.iter().any(|origin| origin.node == self.options.node);
        for link in &mut self.links {
            if own || applied.iter().any(|origin| link.forwards(*origin, is_relaying)) {
                link.make_due();
            }
        }
    }

    pub(super) fn record_own_keys(&mut self, count: usize) {
        self.links.iter_mut().for_each(|link| link.window.new_keys += count as u64);
    }

    /// Makes the replica decide again, for each link, what to send.
    pub(super) fn make_all_due(&mut self) {
        self.links.iter_mut().for_each(Link::make_due);
    }

    pub(super) fn record_round_trip(&mut self, id: LinkId, took_ms: u64) {
        let link = &mut self.links[id.0];
        link.window.add_sample(took_ms);
        link.make_due();
    }

    pub(super) fn ask(&mut self, id: LinkId) {
        let link = &mut self.links[id.0];
        link.is_asked = true;
        link.make_due();
    }

    pub(super) fn hurry(&mut self, now: MonoMs) {
        self.hurried = Some(now);
        self.make_all_due();
    }

    pub(super) fn begin_relaying(&mut self, now: MonoMs) {
        self.relays_until = MonoMs(now.0 + RELAYING_MS);
        self.make_all_due();
    }

    /// Sends every peer what it should get now. This runs after almost every input, so it must be very cheap for links whose `due`
    /// time has not come. If `is_damaged` is set, it sends no chunks of a state transfer, because a node whose own keys are damaged
    /// can't send them.
    pub(super) fn offer_all(
        &mut self,
        now: MonoMs,
        log: &LogState,
        is_damaged: bool,
        mut peer_state: impl FnMut() -> PeerState,
        effects: &mut Vec<Effect>,
    ) {
        for index in 0..self.links.len() {
            let id = LinkId(index);
            while self.links[index].due <= now {
                match self.next(id, now, log, is_damaged) {
                    LinkAction::Send(ops) => effects.push(self.send(id, now, ops, false, peer_state())),
                    LinkAction::State(ops) => effects.push(self.send(id, now, ops, true, peer_state())),
                    LinkAction::Wait(until) => self.links[index].due = until,
                }
            }
            if cfg!(debug_assertions) {
                let next = self.next(id, now, log, is_damaged);
                assert!(matches!(next, LinkAction::Wait(_)), "not found due: {:?}", self.links[index]);
            }
        }
    }

    fn next(&mut self, id: LinkId, now: MonoMs, log: &LogState, is_damaged: bool) -> LinkAction {
        let link = &mut self.links[id.0];
        let Some(opens_at) = link.window.opens_at(self.options.max_in_flight) else { return LinkAction::Wait(NEVER) };
        if now < link.retry_at {
            return LinkAction::Wait(link.retry_at);
        }
        let is_awaited = link.is_asked || self.hurried.is_some_and(|at| now.0 < at.0 + HURRY_MS);
        if let Some(beat) = link.window.held_until()
            && now < beat
            && !is_awaited
        {
            return LinkAction::Wait(beat);
        }
        let lacks = link.lacks(log);
        let link = &self.links[id.0];
        let wanted = link.wanted(&lacks, self.options.node, now < self.relays_until);
        if link.failures > 0 {
            return LinkAction::Send(link.unsent(wanted));
        }
        let digest_at = self.digest_at(link);
        let state_at = if link.progress.is_some() && !is_damaged { link.state_at } else { NEVER };
        let is_trimmed = peer_progress::is_trimmed(&wanted, log.log_start_vector(), log.ancestry());
        let needs_state = is_trimmed || link.wants_state();
        if !link.window.is_empty() {
            // A chunk of a state transfer is sent only when no other message is in flight.
            return if needs_state {
                LinkAction::Wait(NEVER)
            } else {
                link.next_in_window(now, opens_at, link.unsent(wanted))
            };
        }
        if needs_state && state_at <= now {
            return LinkAction::State(wanted);
        }
        // If the peer lacks trimmed ops, send no later ops: they depend on the trimmed ones, so the peer could not apply them.
        let ops = if is_trimmed { Vec::new() } else { link.unsent(wanted) };
        if !ops.is_empty() || link.is_asked || digest_at <= now {
            return LinkAction::Send(ops);
        }
        LinkAction::Wait(if needs_state { state_at.min(digest_at) } else { digest_at })
    }

    /// Returns when to ask a reachable peer for a new peer state, if nothing else is sent to it.
    fn digest_at(&self, link: &Link) -> MonoMs {
        let Some(last_sent) = link.last_sent else { return MonoMs(0) };
        let interval_ms = self.options.digest_interval_ms;
        // If ops had to wait for their dependencies at the peer, the peer sends no message when it applies them later. So while a
        // client waits for peers to have its write, poll the peer with a digest every `BEAT_MS`.
        if !link.sent.is_empty() && self.hurried.is_some_and(|at| last_sent.0 < at.0 + interval_ms) {
            return MonoMs(last_sent.0 + BEAT_MS);
        }
        // A client has begun to wait for peers to have its write on disk. The peer has unsynced ops, and the last message, sent
        // before that wait, did not ask it for a sync. Ask for one at once.
        if link.lacks_sync_request() && self.hurried.is_some_and(|at| last_sent <= at) {
            return MonoMs(0);
        }
        if link.stuck {
            return MonoMs(last_sent.0 + interval_ms);
        }
        MonoMs(last_sent.0 + self.digest_period_ms())
    }

    /// Returns the time between two digests to an idle peer.
    pub(super) fn digest_period_ms(&self) -> u64 {
        let share = self.options.digests_per_interval;
        let answering = self.links.iter().filter(|link| link.failures == 0).count();
        self.options.digest_interval_ms * answering.max(share) as u64 / share as u64
    }

    fn send(&mut self, id: LinkId, now: MonoMs, ops: Vec<OpRange>, state: bool, sender: PeerState) -> Effect {
        let link = &mut self.links[id.0];
        let probe = link.failures > 0 || (ops.is_empty() && !state);
        let payload = match (state, probe) {
            (true, _) => PushPayload::Chunk,
            (false, true) => PushPayload::Digest,
            (false, false) => PushPayload::Ops,
        };
        link.window.send(now, payload, ops.clone(), link.failures);
        let is_hurried = self.hurried.is_some_and(|at| now.0 < at.0 + self.options.digest_interval_ms);
        link.has_asked_for_sync = (link.is_asked || is_hurried) && link.may_skip_syncs();
        let sender = PeerState { wants_sync: link.has_asked_for_sync, ..sender };
        link.is_asked = false;
        link.in_state_transfer = state || (link.in_state_transfer && probe);
        link.last_sent = Some(now);
        let push =
            Push { cluster: self.options.cluster.clone(), to: link.node, sender, ops: Vec::new(), echo: link.echo };
        Effect::Send(SendOrder { link: id, push, ops, probe, state })
    }
}

/// Returns the pause after `failures` failures in a row. The first retry is immediate, on a new connection.
fn pause_ms(failures: u32) -> u64 {
    match failures {
        0 | 1 => 0,
        more => (FIRST_RETRY_MS << (more - 2).min(8)).min(MAX_RETRY_MS),
    }
}
