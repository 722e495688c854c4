//! What has happened since the node's start: the findings, and the changes of the primary. Both are kept only in memory.
//!
//! The node computes its findings periodically, so the recorded end of a finding can be up to one interval late, and a short finding
//! is missed. But even a short partition explains a conflict. So the history adds each [outage](super::outages) that no recorded
//! finding covers.

use std::collections::VecDeque;

use causeway_protocol::causality::{NodeId, WallMs};

use super::outages::{self, Outage, Outages};
use super::{Finding, FindingKind};

/// The node keeps this many findings, and as many changes of the primary.
const MAX_EVENTS: usize = 200;
/// A finding that lasts less than this is not recorded. Reports that arrive a moment apart cause such findings.
const MIN_DURATION_MS: u64 = 2_000;
/// Nodes that are started together may take this long to reach each other. Waiting for them is no event.
const MAX_START_UP_MS: u64 = 60_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndedFinding {
    /// The version of the finding that lasted longest. A finding's message and nodes can change while it lasts, for example because
    /// a partition begins and ends link by link.
    pub finding: Finding,
    pub began: WallMs,
    pub ended: WallMs,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OngoingFinding {
    /// The latest version of the finding.
    pub finding: Finding,
    pub began: WallMs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PrimaryChange {
    pub at: WallMs,
    /// `None` if this node has lost its primary.
    pub primary: Option<u32>,
}

/// All lists have the oldest event first.
#[derive(Clone, Debug)]
pub struct PastEvents {
    pub findings: Vec<EndedFinding>,
    pub ongoing: Vec<OngoingFinding>,
    pub primaries: Vec<PrimaryChange>,
}

/// A finding that has not ended.
struct OpenFinding {
    began: WallMs,
    last_seen: WallMs,
    latest: Finding,
    /// When the finding began, or its message last changed.
    latest_since: WallMs,
    longest: Finding,
    longest_ms: u64,
}

impl OpenFinding {
    fn new(finding: &Finding, began: WallMs, now: WallMs) -> Self {
        Self {
            began,
            last_seen: now,
            latest: finding.clone(),
            latest_since: now,
            longest: finding.clone(),
            longest_ms: 0,
        }
    }

    fn record(&mut self, finding: &Finding, now: WallMs) {
        if finding.message != self.latest.message {
            self.latest_since = now;
        }
        self.latest = finding.clone();
        self.last_seen = now;
        let lasted_ms = now.0.saturating_sub(self.latest_since.0);
        if lasted_ms >= self.longest_ms {
            self.longest = finding.clone();
            self.longest_ms = lasted_ms;
        }
    }

    fn has_lasted(&self) -> bool {
        self.last_seen.0.saturating_sub(self.began.0) >= MIN_DURATION_MS
    }
}

pub(super) struct FindingHistory {
    own: NodeId,
    peer_count: usize,
    started: WallMs,
    open: Vec<OpenFinding>,
    ended: VecDeque<EndedFinding>,
    primaries: VecDeque<PrimaryChange>,
    /// A copy of the recorder's outages, so that the node's threads never wait for the history.
    pub(super) outages: Outages,
}

impl FindingHistory {
    pub(super) fn new(own: NodeId, peer_count: usize, started: WallMs) -> Self {
        let (open, ended, primaries, outages) = Default::default();
        Self { own, peer_count, started, open, ended, primaries, outages }
    }

    pub(super) fn record(&mut self, findings: &[Finding], primary: Option<u32>, now: WallMs) {
        for open in Vec::from_iter(self.open.extract_if(.., |open| open.latest.is_over(findings))) {
            if open.has_lasted() && !self.is_start_up(&open) {
                let ended = EndedFinding { finding: open.longest, began: open.began, ended: now.max(open.last_seen) };
                push_bounded(&mut self.ended, ended);
            }
        }
        for finding in findings {
            // A finding can match several open ones, as when a partition spreads. They merge into the one that began first.
            let mut same = Vec::from_iter(self.open.extract_if(.., |open| open.latest.is_same_fault(finding)));
            same.sort_by_key(|open| open.began);
            let new = || OpenFinding::new(finding, self.beginning(finding, now), now);
            let mut open = same.into_iter().next().unwrap_or_else(new);
            open.record(finding, now);
            self.open.push(open);
        }
        if self.primaries.back().and_then(|change| change.primary) != primary {
            push_bounded(&mut self.primaries, PrimaryChange { at: now, primary });
        }
    }

    pub(super) fn events(&self) -> PastEvents {
        let is_listed = |open: &&OpenFinding| {
            let is_outage = open.latest.kind == FindingKind::Unreachable && self.outages.is_ongoing(&open.latest.nodes);
            is_outage || (open.has_lasted() && !self.is_start_up(open))
        };
        let listed = self.open.iter().filter(is_listed);
        let mut ongoing =
            Vec::from_iter(listed.map(|open| OngoingFinding { finding: open.latest.clone(), began: open.began }));
        ongoing.sort_by_key(|ongoing| ongoing.began);

        let is_covered = |outage: &Outage| {
            self.ended.iter().any(|past| past.ended >= outage.began && past.finding.explains(past.began, outage))
                || ongoing.iter().any(|ongoing| ongoing.finding.explains(ongoing.began, outage))
        };
        let missed = self.outages.ended().filter(|outage| !is_covered(outage)).collect();
        let mut findings = Vec::from_iter(self.ended.iter().cloned().chain(outages::findings(self.own, missed)));
        findings.sort_by_key(|past| past.ended);
        findings.drain(..findings.len().saturating_sub(MAX_EVENTS));
        PastEvents { findings, ongoing, primaries: self.primaries.iter().copied().collect() }
    }

    /// Whether the finding only says that the node has waited for its peers to start.
    fn is_start_up(&self, open: &OpenFinding) -> bool {
        use FindingKind::{CatchUpStalled, Loading, NoMajority, NoReport, Unordered, Unreachable};
        let since = open.latest.since_ms.map_or(open.began, WallMs);
        matches!(open.latest.kind, Unreachable | NoReport | Loading | CatchUpStalled | NoMajority | Unordered)
            && !self.outages.had_all_responded(self.peer_count, since)
            && open.last_seen.0.saturating_sub(self.started.0) < MAX_START_UP_MS
    }

    fn beginning(&self, new: &Finding, now: WallMs) -> WallMs {
        let since = new.since_ms.map_or(now, WallMs).min(now);
        let is_cut = |finding: &Finding| finding.kind == FindingKind::Unreachable;
        let is_cut_known = self.open.iter().any(|open| is_cut(&open.latest))
            || self.ended.iter().any(|past| is_cut(&past.finding) && past.ended > since)
            || self.outages.ended().any(|outage| outage.ended > since);
        match new.kind {
            // This node has already recorded a partition. When that partition ends, reports from the other side arrive, and
            // describe it again with its old start time. Use the current time instead, so that the same period is not recorded
            // twice.
            FindingKind::Unreachable if is_cut_known => now,
            // The finding's `since_ms` is the time of the oldest write that the peer lacks. If the peer was wiped or partitioned,
            // that write was made long before the lag began. So use the current time.
            FindingKind::ReplicationLags => now,
            _ => since,
        }
    }
}

pub(super) fn push_bounded<T>(events: &mut VecDeque<T>, event: T) {
    if events.len() == MAX_EVENTS {
        events.pop_front();
    }
    events.push_back(event);
}

impl Finding {
    /// Whether this earlier finding has ended, given the current `findings`. While one of its nodes is unreachable or sends no
    /// report, the finding counts as not ended.
    pub fn is_over(&self, findings: &[Self]) -> bool {
        let silent =
            findings.iter().filter(|finding| matches!(finding.kind, FindingKind::Unreachable | FindingKind::NoReport));
        !self.is_among(findings) && !silent.flat_map(|finding| &finding.nodes).any(|node| self.nodes.contains(node))
    }

    pub fn is_among(&self, others: &[Self]) -> bool {
        others.iter().any(|other| self.is_same_fault(other))
    }

    /// Whether this finding names the outage or its cause, and `began` before the outage ended.
    fn explains(&self, began: WallMs, outage: &Outage) -> bool {
        use FindingKind::{DiskSlow, DiskStalled, Unreachable};
        matches!(self.kind, Unreachable | DiskSlow | DiskStalled)
            && self.nodes.contains(&outage.peer)
            && began <= outage.ended
    }

    fn is_same_fault(&self, other: &Self) -> bool {
        if self.kind != other.kind || self.database != other.database {
            return false;
        }
        match self.kind {
            // For these kinds, only the message says which setting, file or other node is meant. So two findings are the same fault
            // only if their messages are equal.
            FindingKind::SettingsDiffer
            | FindingKind::LimitRefusals
            | FindingKind::InvalidFile
            | FindingKind::Removed
            | FindingKind::RemovedSender => self.message == other.message,
            // The messages of the other kinds have figures that change, so compare the nodes. One common node is enough: a fault that
            // spreads to further nodes stays the same fault.
            _ => self.nodes == other.nodes || self.nodes.iter().any(|node| other.nodes.contains(node)),
        }
    }
}

#[cfg(test)]
mod tests;
