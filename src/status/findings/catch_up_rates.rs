//! Says why a peer can't catch up: it receives less than the clients write, or this node's disk has no space for the peer's
//! backlog.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use causeway_node::{NodeHandle, peer_name};
use causeway_protocol::format::report::Symptom;
use causeway_protocol::replica::View;
use parking_lot::Mutex;

use super::FindingKind;

/// The rates are averages over at least this time.
const WINDOW: Duration = Duration::from_secs(10);

/// Measures, for each peer that is catching up, how fast the peer receives data and how fast clients write.
#[derive(Default)]
pub(crate) struct CatchUpRates {
    links: Mutex<BTreeMap<usize, RateMeasurement>>,
}

#[derive(Default)]
struct RateMeasurement {
    /// The bytes that clients had written when the measurement began.
    first_written: Option<u64>,
    last: Option<ByteCounts>,
    /// The bytes per second that the peer has received, and that clients have written, over the last [`WINDOW`] or more.
    rates: Option<[f64; 2]>,
}

#[derive(Clone, Copy)]
struct ByteCounts {
    at: Instant,
    written: u64,
    phase: CatchUpPhase,
}

#[derive(Clone, Copy)]
enum CatchUpPhase {
    /// This node sends the peer a state transfer, and has sent this many bytes of it.
    State(u64),
    /// The peer gets ops, and still lacks this many bytes of ops.
    Ops(u64),
    /// This node can't measure the peer's progress. For example, the peer gets a state transfer from another node, or has received
    /// all keys of a transfer and now replays its own writes on top of them.
    Unknown,
}

impl CatchUpRates {
    /// Chooses the links to measure: those whose peers are catching up. Drops the measurements of all other links.
    pub(crate) fn follow(&self, links: impl Iterator<Item = usize>) {
        let mut known = self.links.lock();
        *known = links.map(|link| (link, known.remove(&link).unwrap_or_default())).collect();
    }

    /// Returns a symptom for each peer that can't catch up. May read from the disk.
    pub(super) fn symptoms(&self, node: &NodeHandle, view: &View) -> Vec<Symptom> {
        let links = Vec::from_iter(self.links.lock().keys().copied());
        links.into_iter().filter_map(|link| self.symptom(node, view, link)).collect()
    }

    fn symptom(&self, node: &NodeHandle, view: &View, link: usize) -> Option<Symptom> {
        let counts =
            ByteCounts { at: Instant::now(), written: node.disk().appended_bytes(), phase: phase(node, view, link) };
        let mut links = self.links.lock();
        let measurement = links.get_mut(&link)?;
        let written_bytes = counts.written - *measurement.first_written.get_or_insert(counts.written);
        measurement.add(counts);
        let [received, written] = measurement.rates?;
        let cause = if written_bytes > node.max_log_bytes() && !node.has_capacity_for_backlogs() {
            "the disk has no space for the writes that it needs"
        } else if received < written {
            "its backlog grows"
        } else {
            return None;
        };
        let peer = peer_name(&view.links[link], &node.members().addresses[link]);
        let [received, written] = [received, written].map(|rate| rate / f64::from(1 << 20));
        let text = format!(
            "{peer} can't catch up, because {cause}: it receives {received:.2} MiB/s, and clients write {written:.2} MiB/s"
        );
        Some(FindingKind::CatchUpTooSlow.at(node.members().own.0, text))
    }
}

fn phase(node: &NodeHandle, view: &View, link: usize) -> CatchUpPhase {
    let peer = &view.links[link];
    match node.transfers().sending()[link] {
        Some(transfer) if transfer.keys < transfer.all_keys => CatchUpPhase::State(transfer.bytes),
        None if !peer.is_receiving_state && node.health().disk_stall().is_none() => {
            node.disk().op_bytes(&view.lacks(peer)).map_or(CatchUpPhase::Unknown, CatchUpPhase::Ops)
        }
        _ => CatchUpPhase::Unknown,
    }
}

impl RateMeasurement {
    fn add(&mut self, now: ByteCounts) {
        let last = *self.last.get_or_insert(now);
        if now.at.saturating_duration_since(last.at) < WINDOW {
            return;
        }
        let written = now.written.saturating_sub(last.written);
        let received = match (last.phase, now.phase) {
            (CatchUpPhase::State(before), CatchUpPhase::State(after)) => after.checked_sub(before),
            (CatchUpPhase::Ops(before), CatchUpPhase::Ops(after)) => Some((before + written).saturating_sub(after)),
            _ => None,
        };
        // If the peer has switched between a state transfer and ops since the last sample, the byte counts of the two samples can't
        // be compared. The same holds if either count is unknown. The previous rates then stay.
        let rates =
            received.map(|received| [received, written].map(|bytes| bytes as f64 / (now.at - last.at).as_secs_f64()));
        (self.last, self.rates) = (Some(now), rates.or(self.rates));
    }
}
