//! Updates a link from the outcome of its oldest message in flight (an answer or a failure), and from the peer's pushes.

use super::{FIRST_RETRY_MS, FORWARD_STAGGER_MS, Links, MAX_FORWARD_STAGGER_MS, SentOps, pause_ms};
use crate::causality::{Dot, NodeId};
use crate::replica::ReplicaOptions;
use crate::replica::cluster_clock::ClusterClock;
use crate::replica::effect::{Effect, LinkId, MonoMs, Now, OpRange, PeerChange};
use crate::replica::log::LogState;
use crate::replica::message::{Echo, PeerState, Push, PushAnswer, Rejection};
use crate::replica::peer_progress::{self, PeerProgress};
use crate::replica::window::PushPayload;

/// After a single failed push, the peer counts as unreachable if the push took at least this long to fail.
const SILENT_MS: u64 = 1_500;

/// How long this node waits before it offers a chunk of a state transfer again to a peer that did not take the last one.
const TRANSFER_RETRY_MS: u64 = 1_000;

impl Links {
    /// Records which node has answered. Returns whether it is the expected peer; if not, the caller must treat the message as
    /// failed.
    pub(in crate::replica) fn identify(&mut self, id: LinkId, answering: &PeerState) -> bool {
        let link = &mut self.links[id.0];
        let PeerState { node, boot, number, .. } = *answering;
        link.echo = Some(Echo { boot, number });
        node != self.options.node && *link.node.get_or_insert(node) == node
    }

    pub(in crate::replica) fn record_chunk(&mut self, now: MonoMs, id: LinkId, accepted: bool) {
        let link = &mut self.links[id.0];
        if accepted {
            // A peer with a full disk rejects ops but accepts chunks. The backoff after rejected pushes must not delay the chunks.
            link.refusals = 0;
        } else {
            link.state_at = MonoMs(now.0 + TRANSFER_RETRY_MS);
        }
    }

    /// Handles the answer of an [identified](Self::identify) peer. Returns when its message was sent.
    pub(in crate::replica) fn answered(
        &mut self,
        now: Now,
        id: LinkId,
        carried: &[Dot],
        answer: PushAnswer,
        log: &LogState,
        effects: &mut Vec<Effect>,
    ) -> MonoMs {
        let period_ms = self.digest_period_ms();
        let link = &mut self.links[id.0];
        let message = link.window.answered(now.mono, carried);
        link.horizon.record_answer(message.sent, now.mono, period_ms);
        link.horizon.record_peer_state(message.sent, now.mono, &answer.receiver, log);
        self.ended(id, 0);
        let link = &mut self.links[id.0];
        link.record_push(&message, !carried.is_empty());
        // Keep backing off if the last pushes of ops have failed, even if this answer is to a digest: a peer may answer digests,
        // and still reject all ops.
        link.retry_at = MonoMs(now.mono.0 + pause_ms(link.refusals));
        if !message.follows_gap {
            for dot in carried {
                let sent = link.sent.entry(dot.origin).or_insert(SentOps { last: 0, since: now.mono });
                sent.last = dot.counter.max(sent.last);
            }
        }
        if answer.redundant > 0 {
            // The peer already had some ops of the push, so it also gets them from another node. Stop forwarding them.
            for dot in carried.iter().filter(|dot| dot.origin.node != self.options.node) {
                link.forward.remove(&dot.origin);
                link.lags.remove(&dot.origin);
            }
        }
        if !answer.missing.is_empty() {
            // The peer has rejected ops because its buffer for ops with missing dependencies was full. Send all ops again,
            // beginning with the dependencies that it lacks. If this link was already forwarding all those dependencies, a retry
            // changes nothing, so pause before it. Otherwise retry at once.
            link.sent.clear();
            link.window.fall_back();
            if answer.missing.iter().all(|dot| link.forward.contains(&dot.origin)) {
                link.retry_at = MonoMs(now.mono.0 + FIRST_RETRY_MS);
            }
        }
        let is_full = answer.receiver.is_full;
        self.learn(now, id, answer.receiver, Some(answer.implied), log, effects);
        let link = &mut self.links[id.0];
        // This node normally reaps an expired value only after each peer has received this node's ops. But a peer with a full disk
        // counts as if it had them all, so that it does not block the reaping. That peer accepts no writes of clients, so it can't
        // extend an expiry. And to recover, it may need a state transfer that no longer contains the expired values.
        let is_undelivered = |ops: &OpRange| ops.origin.node == self.options.node && !is_full;
        let undelivered = Vec::from_iter(link.lacks(log).iter().copied().filter(is_undelivered));
        link.horizon.record_delivery(message.sent, &undelivered);
        link.rejection = None;
        link.forward.extend(answer.missing.iter().map(|dot| dot.origin));
        if let Some(since) = link.unreachable.take() {
            let lacks = link.lacks(log).iter().map(OpRange::count).sum();
            let change = PeerChange::Back { unreachable_ms: now.mono.since(since.mono), lacks };
            effects.push(Effect::Peer { link: id, node: link.node, change });
        }
        message.sent
    }

    pub(in crate::replica) fn send_failed(
        &mut self,
        now: Now,
        id: LinkId,
        rejection: Option<Rejection>,
        random: u64,
        effects: &mut Vec<Effect>,
    ) {
        let link = &mut self.links[id.0];
        let message = link.window.failed();
        self.ended(id, message.failures.saturating_add(1));
        let link = &mut self.links[id.0];
        link.record_push(&message, false);
        if message.payload == PushPayload::Chunk {
            link.state_at = MonoMs(now.mono.0 + TRANSFER_RETRY_MS);
        }
        link.sent.clear();
        link.back_off(now.mono, random);
        link.rejection = rejection;
        if matches!(link.rejection, Some(Rejection::Misdirected { .. })) && !link.configured {
            // Another node has that address now. Its next answer shows its id.
            link.node = None;
            link.progress = None;
            link.lags.clear();
            link.forward.clear();
        }
        // A single quick failure may be due to a stale connection.
        let silent = now.mono.since(message.sent) >= SILENT_MS;
        if (link.failures >= 2 || silent) && link.unreachable.is_none() {
            link.unreachable = Some(now);
            effects.push(Effect::Peer { link: id, node: link.node, change: PeerChange::Unreachable });
        }
        if link.unreachable.is_some() {
            link.horizon.record_failure(message.sent);
        }
    }

    /// Updates the horizon for a peer that has pushed to this node. `next` identifies the next peer state that this node makes. The
    /// horizon normally advances with the peer's answers, because only an answer proves which process is at the peer's address. The
    /// peer state in a push is used only while the peer is unreachable, and so gives no answers.
    pub(in crate::replica) fn record_push_of_peer(&mut self, now: MonoMs, push: &Push, next: Echo, log: &LogState) {
        let Some(link) = self.links.iter_mut().find(|link| link.node == Some(push.sender.node)) else { return };
        if let Some(asked) = link.horizon.record_push(now, push.echo, next)
            && link.unreachable.is_some()
        {
            link.horizon.record_peer_state(asked, now, &push.sender, log);
        }
    }

    /// Handles the peer state in a peer's push. If the last message to that peer has failed, the link retries at once.
    pub(in crate::replica) fn heard_from(
        &mut self,
        now: Now,
        peer_state: PeerState,
        log: &LogState,
        clock: &mut ClusterClock,
        effects: &mut Vec<Effect>,
    ) {
        let Some(index) = self.links.iter().position(|link| link.node == Some(peer_state.node)) else { return };
        let link = &mut self.links[index];
        link.make_due();
        if link.failures > 0 {
            link.retry_at = now.mono;
        }
        if let Some(wall) = peer_state.clock.filter(|_| link.is_newer(&peer_state, false)) {
            clock.read_push(LinkId(index), wall, now.mono);
        }
        self.learn(now, LinkId(index), peer_state, None, log, effects);
    }

    /// Stores a peer state, and reports which of this node's own ops the peer has newly received. `implied` is
    /// [`PushAnswer::implied`]: ops that the peer has although its version vector no longer lists their origin. It is `None` if the
    /// peer state came in a push, and not in an answer.
    fn learn(
        &mut self,
        now: Now,
        id: LinkId,
        peer_state: PeerState,
        implied: Option<Vec<Dot>>,
        log: &LogState,
        effects: &mut Vec<Effect>,
    ) {
        let stagger_ms = self.forward_stagger_ms(peer_state.node);
        let ReplicaOptions { node: own, forward_after_ms, .. } = self.options;
        let link = &mut self.links[id.0];
        link.heard = Some(now.wall);
        if !link.is_newer(&peer_state, implied.is_some()) {
            return;
        }
        let before = link.lacks(log);
        let peer = peer_state.node;
        link.sessions = peer_state.sessions;
        link.replace_progress(peer_state, implied, log.ancestry());
        link.update_caches(log);
        let lacks = link.lacks(log);
        link.record_lags(now.mono, &lacks, own, forward_after_ms + stagger_ms);
        let is_clear = |progress: &PeerProgress| progress.unclear(&log.applied().vector, log.ancestry()).is_empty();
        link.stuck = !link.progress.as_ref().is_none_or(is_clear)
            || lacks.iter().any(|range| !peer_progress::has_progressed(range, &before));
        let owned = before.iter().filter(|range| range.origin.node == own);
        let ops: Vec<OpRange> = owned.filter_map(|range| peer_progress::acknowledged_range(range, &lacks)).collect();
        if !ops.is_empty() {
            let by_state =
                link.in_state_transfer && peer_progress::is_trimmed(&ops, log.log_start_vector(), log.ancestry());
            effects.push(Effect::Acknowledged { peer, ops, by_state });
        }
    }

    /// Returns how much longer than usual this node waits before it forwards other nodes' ops to `peer`. Nodes with higher ids wait
    /// longer, so that few forward at once.
    fn forward_stagger_ms(&self, peer: NodeId) -> u64 {
        let own = self.options.node;
        let before = self.links.iter().filter_map(|link| link.node).filter(|node| *node != peer && *node < own).count();
        // Subtract one, because one of the other nodes has written the ops, and so does not forward them.
        (before.saturating_sub(1) as u64 * FORWARD_STAGGER_MS).min(MAX_FORWARD_STAGGER_MS)
    }

    /// Records that a message was answered or has failed. `failures` is the new number of consecutive failures.
    fn ended(&mut self, id: LinkId, failures: u32) {
        let link = &mut self.links[id.0];
        link.make_due();
        let before = std::mem::replace(&mut link.failures, failures);
        if (before == 0) != (failures == 0) {
            // The peer has begun or stopped to answer. The digest interval of all links depends on the number of answering peers.
            self.make_all_due();
        }
    }
}
