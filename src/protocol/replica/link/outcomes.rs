//! The outcome of a link's oldest message: an answer or a failure.

use super::{FIRST_RETRY_MS, SentOps, pause_ms};
use crate::causality::Dot;
use crate::replica::Replica;
use crate::replica::effect::{Effect, LinkId, MonoMs, Now, OpRange, PeerChange};
use crate::replica::message::{Echo, PushAnswer, Rejection, Statement};
use crate::replica::state_transfer::TRANSFER_RETRY_MS;
use crate::replica::window::PushPayload;

/// After a single failed push, the peer counts as away if it took at least this long.
const SILENT_MS: u64 = 1_500;

impl Replica {
    pub(in crate::replica) fn answered(
        &mut self,
        now: Now,
        id: LinkId,
        carried: &[Dot],
        answer: PushAnswer,
        effects: &mut Vec<Effect>,
    ) {
        let Some(link) = self.links.get_mut(id.0) else { return };
        let Statement { node, boot, number, .. } = answer.receiver;
        link.echo = Some(Echo { boot, number });
        if node == self.options.node || link.node.is_some_and(|expected| expected != node) {
            self.answered_by_own_id(now, &answer.receiver, effects);
            self.send_failed(now, id, Some(Rejection::Misdirected { actual: node }), effects);
            return;
        }
        link.node = Some(node);
        let message = link.window.answered(now.mono, carried);
        self.horizons[id.0].answered(message.sent, &answer.receiver, &self.applied, &self.ancestry);
        if let Some(wall) = answer.receiver.clock {
            self.cluster_clock.read_answer(id, wall, message.sent, now.mono);
        }
        self.ended(id, 0);
        let link = &mut self.links[id.0];
        link.note_push(&message, !carried.is_empty());
        // A peer may answer digests but take no ops, so the answer to a digest does not end the pauses.
        link.retry_at = MonoMs(now.mono.0 + pause_ms(link.refusals));
        if !message.follows_gap {
            for dot in carried {
                let sent = link.sent.entry(dot.origin).or_insert(SentOps { last: 0, since: now.mono });
                sent.last = dot.counter.max(sent.last);
            }
        }
        if answer.redundant > 0 {
            // Another node also brings these ops to the peer.
            for dot in carried.iter().filter(|dot| dot.origin.node != self.options.node) {
                link.forward.remove(&dot.origin);
                link.lags.remove(&dot.origin);
            }
        }
        if !answer.missing.is_empty() {
            // The peer's buffer was full. Send everything again, missing ops first: at once, or after a pause if that
            // did not help.
            link.sent.clear();
            link.window.fall_back();
            if answer.missing.iter().all(|dot| link.forward.contains(&dot.origin)) {
                link.retry_at = MonoMs(now.mono.0 + FIRST_RETRY_MS);
            }
        }
        self.learn(now, id, answer.receiver, Some(answer.implied), effects);
        if let Some(age_ms) = answer.duplicate_ms {
            self.duplicate_id_reported(now, age_ms, effects);
        }
        let link = &mut self.links[id.0];
        link.forward.extend(answer.missing.iter().map(|dot| dot.origin));
        if let Some(since) = link.away.take() {
            let lacks = link.lacks(&self.applied, &self.ancestry).iter().map(OpRange::count).sum();
            let change = PeerChange::Back { away_ms: now.mono.since(since.mono), lacks };
            effects.push(Effect::Peer { link: id, node: link.node, change });
        }
    }

    pub(in crate::replica) fn send_failed(
        &mut self,
        now: Now,
        id: LinkId,
        rejection: Option<Rejection>,
        effects: &mut Vec<Effect>,
    ) {
        let random = self.random.next();
        let Some(link) = self.links.get_mut(id.0) else { return };
        let message = link.window.failed();
        self.ended(id, message.failures.saturating_add(1));
        let link = &mut self.links[id.0];
        link.note_push(&message, false);
        if message.payload == PushPayload::Chunk {
            link.state_at = MonoMs(now.mono.0 + TRANSFER_RETRY_MS);
        }
        link.sent.clear();
        link.back_off(now.mono, random);
        if matches!(rejection, Some(Rejection::Misdirected { .. })) && !link.configured {
            // Another node has that address now. Its next answer tells which.
            link.node = None;
            link.progress = None;
            link.lags.clear();
            link.forward.clear();
        }
        // A single quick failure may be due to a stale connection.
        let silent = now.mono.since(message.sent) >= SILENT_MS;
        if (link.failures >= 2 || silent) && link.away.is_none() {
            link.away = Some(now);
            effects.push(Effect::Peer { link: id, node: link.node, change: PeerChange::Away });
        }
    }

    /// A message was answered or failed. `failures` counts failures in a row.
    fn ended(&mut self, id: LinkId, failures: u32) {
        let link = &mut self.links[id.0];
        link.make_due();
        let before = std::mem::replace(&mut link.failures, failures);
        if (before == 0) != (failures == 0) {
            // The number of answering peers decides how often each of them is asked.
            self.make_all_links_due();
        }
    }
}
