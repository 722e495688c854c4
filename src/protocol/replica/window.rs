//! The send window of a link: the messages in flight, and when a further one may leave.
//!
//! A *short* link has one message in flight. Ops that become durable meanwhile share the next push, which saves work on
//! both nodes. On a *long* link they would wait for the network, so further pushes follow at even intervals:
//!
//! ```text
//! round trip 40 ms    durable   0: op 1    1: ops 2, 3    9: op 4
//!                     pushed    0: op 1    2: ops 2, 3    9: op 4
//! ```
//!
//! Each push continues where the previous [`SendOrder`](super::SendOrder) ended. If it overtakes that push, its ops wait in the
//! peer's delivery buffer, and the answer to the overtaken push acknowledges both. If a push leaves a gap, the link [falls
//! back](SendWindow::fall_back) to one message at a time. It also falls back after a failure. Messages that were in flight together
//! count as one failure.
//!
//! Pushes are spaced so that the window lasts for 1.25 round trips. So with [`MAX_IN_FLIGHT`] messages, an op waits up to 2 ms
//! on a link with a round trip of 40 ms, and up to 7 ms on one of 160 ms.
//!
//! The smallest recent round trip tells whether a link is long. Every answer can lower it. Only the
//! [samples](super::Input::RoundTrip) of digests can raise it, because their answers wait for no disk.
//! So a short link that gets slower counts as long after eight digests, or after a failure.
//!
//! A push costs both nodes as much as many ops do. So a link whose last push had many writes is *busy*, and delays the next push
//! until the next *beat*, a tick of a fixed timer, unless [a client waits](super::Input::Hurry). All links of a node have the same
//! beats. Otherwise one peer would often depend on ops that another has not got yet.

use std::collections::VecDeque;
use std::mem;

use super::effect::{MonoMs, OpRange};
use super::peer_progress::range_of;
use crate::causality::{Dot, Origin};

/// The maximum number of messages in flight on one link.
pub const MAX_IN_FLIGHT: usize = 32;

/// The time between two *beats*: the ticks of the fixed timer at which busy links send their pushes.
pub const BEAT_MS: u64 = 10;
/// For how long an [`Input::Hurry`](super::Input::Hurry), which says that a client waits for peers, keeps links from delaying their
/// pushes. It is twice [`BEAT_MS`], so one such input every `BEAT_MS` is enough for all waiting clients.
pub const HURRY_MS: u64 = 2 * BEAT_MS;
/// A push with at least this many writes makes its link *busy*: the link delays its next push until the next tick of the
/// [`BEAT_MS`] timer, to batch more ops. The number of writes is that of the push's ops or, if greater, that of the keys that this
/// node's clients have written since the last push, because several clients may share one op. A push with a single op never makes
/// its link busy.
const BUSY_WRITES: u64 = 16;

/// A link is *long*, and may have several messages in flight, if its round trip takes at least this long.
const LONG_ROUND_TRIP_MS: u64 = 8;
const MIN_SPACING_MS: u64 = 2;

/// How often a link that has a long round trip and is sending ops also sends a digest, to sample its round-trip time. The link
/// keeps the last `SAMPLES` samples.
const SAMPLE_INTERVAL_MS: u64 = 1_000;
const SAMPLES: usize = 8;

#[derive(Debug, Default)]
pub(super) struct SendWindow {
    /// The messages in flight, oldest first. The replica learns their outcomes in this order.
    in_flight: VecDeque<InFlight>,
    has_fallen_back: bool,
    /// The recent samples of the round-trip time. Each begins as the round trip of a digest. Until the next sample, any message
    /// that is answered faster lowers it.
    round_trips_ms: VecDeque<u64>,
    sample_at: MonoMs,
    /// If the last push had [many writes](BUSY_WRITES), the time until which the link delays the next push: the first tick of the
    /// [`BEAT_MS`] timer after the last push.
    held_until: Option<MonoMs>,
    /// How many keys this node's clients have written since the last push.
    pub(super) new_keys: u64,
}

/// A message whose outcome is not known yet.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    pub(super) sent: MonoMs,
    pub(super) payload: PushPayload,
    /// The link's number of consecutive failures when the message was sent. The link uses it to count only one failure when several
    /// messages that were in flight together fail.
    pub(super) failures: u32,
    /// Whether the link [fell back](SendWindow::fall_back) while this message was in flight, for example because an earlier message
    /// failed. The peer may then lack ops that come before those of this message.
    pub(super) follows_gap: bool,
    /// The ops that the replica told the sender to push. The message may carry fewer.
    ops: Vec<OpRange>,
    /// Whether this message is a digest that was sent to sample the round-trip time. It does not delay the next push.
    is_sample: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum PushPayload {
    #[default]
    Digest,
    Ops,
    Chunk,
}

impl InFlight {
    fn is_complete(&self, carried: &[Dot]) -> bool {
        let ends_range = |dot: &Dot| range_of(&self.ops, dot.origin).is_some_and(|range| range.last == dot.counter);
        carried.len() == self.ops.len() && carried.iter().all(ends_range)
    }
}

impl SendWindow {
    pub(super) fn is_empty(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// Returns when the next message may be sent; `None` if it must wait until a message in flight is answered or fails.
    pub(super) fn opens_at(&self, max_in_flight: usize) -> Option<MonoMs> {
        if self.is_empty() {
            return Some(MonoMs(0));
        }
        let round_trip_ms = *self.round_trips_ms.iter().min()?;
        if round_trip_ms < LONG_ROUND_TRIP_MS || self.has_fallen_back || self.in_flight.len() >= max_in_flight {
            return None;
        }
        // Spread the allowed messages evenly over the time until the first answer comes, so that the link does not reach
        // `max_in_flight` earlier. That time is one round trip, plus a quarter of one for the peer's commit.
        let spacing_ms = (round_trip_ms + round_trip_ms / 4).div_ceil(max_in_flight as u64);
        let newest = self.in_flight.iter().rfind(|message| !message.is_sample);
        Some(MonoMs(newest.map_or(0, |message| message.sent.0 + spacing_ms.max(MIN_SPACING_MS))))
    }

    /// Returns the time until which a [busy](BUSY_WRITES) link delays its next push to batch more ops. A link that has [fallen
    /// back](Self::fall_back) to one message at a time does not delay it, because it already has enough ops for a full push.
    pub(super) fn held_until(&self) -> Option<MonoMs> {
        self.held_until.filter(|_| !self.has_fallen_back)
    }

    /// Returns when the next sample of the round-trip time is due.
    pub(super) fn sample_at(&self) -> MonoMs {
        self.sample_at
    }

    /// Returns the counter of the last op of `origin` that the messages in flight were meant to carry; 0 if there is no such op.
    /// The sender may have put fewer ops into these messages than the replica told it to.
    pub(super) fn last_ordered(&self, origin: Origin) -> u64 {
        self.in_flight.iter().rev().find_map(|message| range_of(&message.ops, origin)).map_or(0, |range| range.last)
    }

    pub(super) fn send(&mut self, now: MonoMs, payload: PushPayload, ops: Vec<OpRange>, failures: u32) {
        if payload == PushPayload::Chunk {
            debug_assert!(self.is_empty(), "a chunk travels alone");
            self.fall_back();
        }
        let is_sample = payload == PushPayload::Digest && self.sample_at <= now;
        if payload == PushPayload::Digest {
            self.sample_at = MonoMs(now.0 + SAMPLE_INTERVAL_MS);
        }
        let count = ops.iter().map(OpRange::count).fold(0, u64::saturating_add);
        let keys = mem::take(&mut self.new_keys);
        let is_busy = payload == PushPayload::Ops && count > 1 && count.max(keys) >= BUSY_WRITES;
        self.held_until = is_busy.then(|| MonoMs((now.0 + 1).next_multiple_of(BEAT_MS)));
        self.in_flight.push_back(InFlight { sent: now, payload, failures, follows_gap: false, ops, is_sample });
    }

    /// Takes out the oldest message, which the peer has answered.
    pub(super) fn answered(&mut self, now: MonoMs, carried: &[Dot]) -> InFlight {
        let message = self.in_flight.pop_front().unwrap_or_default();
        if let Some(smallest) = self.round_trips_ms.back_mut() {
            *smallest = now.since(message.sent).min(*smallest);
        }
        if !message.is_complete(carried) {
            self.fall_back();
        } else if !message.follows_gap {
            self.has_fallen_back = false;
        }
        message
    }

    /// Takes out the oldest message, which has failed.
    pub(super) fn failed(&mut self) -> InFlight {
        let message = self.in_flight.pop_front().unwrap_or_default();
        self.fall_back();
        // Forget the round-trip times, because the peer may next be reached over another network route. The message after a failure
        // is a digest, which measures the round trip again.
        self.round_trips_ms.clear();
        message
    }

    /// Records that the peer may lack ops that the replica told the sender to push. The link then sends one message at a time,
    /// until a new message has carried all ops of its [`SendOrder`](super::SendOrder).
    pub(super) fn fall_back(&mut self) {
        self.has_fallen_back = true;
        self.in_flight.iter_mut().for_each(|message| message.follows_gap = true);
    }

    pub(super) fn add_sample(&mut self, took_ms: u64) {
        self.round_trips_ms.push_back(took_ms);
        if self.round_trips_ms.len() > SAMPLES {
            self.round_trips_ms.pop_front();
        }
    }
}
