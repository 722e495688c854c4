//! The peers that are catching up through a state transfer, and the ops that they still lack: their *backlogs*.
//!
//! Clients may write more than the log's limit during one transfer. If a node then trimmed these ops, the peer would need another
//! transfer, and would never catch up. So every node keeps a peer's backlog from the start of the transfer until the backlog is
//! small, even if another node sends the state. A node drops the backlog early if the peer makes no progress, or if the disk runs
//! short of space.

use std::time::{Duration, Instant};

use causeway_protocol::causality::Dot;
use causeway_protocol::replica::{LinkView, View};
use causeway_storage::LogSection;

/// If a peer makes no progress for this long, the log returns to its size limit, even if that drops ops that the peer lacks. The
/// timeout outlasts a short partition or a restart.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(20);

/// For each peer that is catching up through a state transfer, its *backlog*: the ops that it still lacks, which the log keeps for
/// it. The peers are in the configured order.
#[derive(Default)]
pub(crate) struct PeerBacklogs(Vec<Option<PeerBacklog>>);

struct PeerBacklog {
    /// For each origin, the oldest of the ops that the peer lacked at the last check.
    awaited: Vec<Dot>,
    advanced: Instant,
}

impl PeerBacklogs {
    /// Updates the backlogs from the peers' progress. `sections` are the parts of the log that could be trimmed. The node stops
    /// keeping a peer's backlog once the sections with ops that the peer lacks have at most `small_bytes` in total.
    pub(crate) fn update(&mut self, view: &View, sections: &[LogSection], small_bytes: u64, now: Instant) {
        self.0.resize_with(view.links.len(), || None);
        for (backlog, link) in self.0.iter_mut().zip(&view.links) {
            if link.is_receiving_state && link.unreachable_since.is_none() {
                *backlog = Some(PeerBacklog { awaited: awaited(view, link), advanced: now });
            } else if let Some(known) = backlog {
                let before = std::mem::replace(&mut known.awaited, awaited(view, link));
                if before.iter().any(|dot| !known.awaited.contains(dot)) {
                    known.advanced = now;
                }
                let lacked = sections.iter().rev().take_while(|section| !view.has(link, &section.vector));
                let is_small =
                    !link.is_receiving_state && lacked.map(|section| section.bytes).sum::<u64>() <= small_bytes;
                backlog.take_if(|known| is_small || now - known.advanced >= PROGRESS_TIMEOUT);
            }
        }
    }

    /// Iterates over the indexes of the links whose peers are catching up.
    pub(crate) fn links(&self) -> impl Iterator<Item = usize> {
        self.0.iter().enumerate().filter(|(_, backlog)| backlog.is_some()).map(|(link, _)| link)
    }

    pub(crate) fn include(&self, section: &LogSection, view: &View) -> bool {
        self.links().any(|link| !view.has(&view.links[link], &section.vector))
    }
}

fn awaited(view: &View, link: &LinkView) -> Vec<Dot> {
    view.lacks(link).iter().map(|ops| ops.origin.dot(ops.first)).collect()
}
