//! What has happened since the node's start: the findings that have ended, and the changes of the primary. Both are kept only in
//! memory. The node computes its findings periodically, so the recorded end of a finding can be up to one interval late.

use std::collections::VecDeque;

use causeway_protocol::causality::WallMs;

use super::{Finding, FindingKind};

/// The node keeps this many findings, and as many changes of the primary.
const MAX_EVENTS: usize = 200;
/// A finding that lasts less than this is not recorded. Reports that arrive a moment apart cause such findings.
const MIN_DURATION_MS: u64 = 2_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndedFinding {
    /// The version of the finding that lasted longest. A finding's message and nodes can change while it lasts, for example because
    /// a partition begins and ends link by link.
    pub finding: Finding,
    pub began: WallMs,
    pub ended: WallMs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PrimaryChange {
    pub at: WallMs,
    /// `None` if this node has lost its primary.
    pub primary: Option<u32>,
}

/// Both lists have the oldest event first.
#[derive(Clone, Debug, Default)]
pub struct PastEvents {
    pub findings: VecDeque<EndedFinding>,
    pub primaries: VecDeque<PrimaryChange>,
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
}

#[derive(Default)]
pub(super) struct FindingHistory {
    open: Vec<OpenFinding>,
    pub(super) past: PastEvents,
}

impl FindingHistory {
    pub(super) fn record(&mut self, findings: &[Finding], primary: Option<u32>, now: WallMs) {
        for open in self.open.extract_if(.., |open| open.latest.is_over(findings)) {
            if open.last_seen.0.saturating_sub(open.began.0) >= MIN_DURATION_MS {
                let ended = EndedFinding { finding: open.longest, began: open.began, ended: now.max(open.last_seen) };
                push_bounded(&mut self.past.findings, ended);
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
        if self.past.primaries.back().and_then(|change| change.primary) != primary {
            push_bounded(&mut self.past.primaries, PrimaryChange { at: now, primary });
        }
    }

    fn beginning(&self, new: &Finding, now: WallMs) -> WallMs {
        let since = new.since_ms.map_or(now, WallMs).min(now);
        let is_cut = |finding: &Finding| finding.kind == FindingKind::Unreachable;
        let is_cut_known = self.open.iter().any(|open| is_cut(&open.latest))
            || self.past.findings.iter().any(|past| is_cut(&past.finding) && past.ended > since);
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

fn push_bounded<T>(events: &mut VecDeque<T>, event: T) {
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
mod tests {
    use super::*;

    fn at(node: u32, kind: FindingKind) -> Finding {
        Finding::new(kind, vec![node], String::new())
    }

    fn cut(nodes: &[u32]) -> Finding {
        Finding::new(FindingKind::Unreachable, nodes.into(), format!("{nodes:?}"))
    }

    #[test]
    fn another_setting_is_another_fault_but_another_figure_is_not() {
        let reworded = |kind| at(1, kind).is_same_fault(&Finding { message: "other".to_owned(), ..at(1, kind) });
        assert!(!reworded(FindingKind::SettingsDiffer) && reworded(FindingKind::DiskLow));
    }

    #[test]
    fn fault_is_not_over_while_its_node_is_unreachable() {
        let draining = at(1, FindingKind::Draining);
        assert!(!draining.is_over(&[at(1, FindingKind::Unreachable)]));
        assert!(draining.is_over(&[at(2, FindingKind::Unreachable), at(2, FindingKind::Draining)]));
    }

    #[test]
    fn partition_that_begins_and_ends_link_by_link_is_one_event() {
        let mut history = FindingHistory::default();
        let first = Finding { since_ms: Some(500), ..cut(&[2]) };
        let samples =
            [vec![first], vec![cut(&[1]), cut(&[2])], vec![cut(&[1, 2])], vec![cut(&[1, 2])], vec![cut(&[1])], vec![]];
        for (second, findings) in (1..).zip(samples) {
            assert!(history.past.findings.is_empty());
            history.record(&findings, None, WallMs(1_000 * second));
        }
        assert_eq!(
            history.past.findings,
            [EndedFinding { finding: cut(&[1, 2]), began: WallMs(500), ended: WallMs(6_000) }]
        );
    }

    #[test]
    fn other_side_of_a_partition_is_no_second_event() {
        let of_other_side = Finding { since_ms: Some(1_000), ..cut(&[1]) };
        for at_healing in [vec![of_other_side.clone()], vec![cut(&[0]), of_other_side]] {
            let mut history = FindingHistory::default();
            for (second, findings) in [(1, vec![cut(&[0])]), (8, vec![cut(&[0])]), (9, at_healing), (10, vec![])] {
                history.record(&findings, None, WallMs(1_000 * second));
            }
            assert_eq!(Vec::from_iter(history.past.findings.iter().map(|past| &past.finding)), [&cut(&[0])]);
        }
    }

    #[test]
    fn lag_does_not_begin_with_its_oldest_write() {
        let mut history = FindingHistory::default();
        history.record(&[Finding { since_ms: Some(0), ..at(1, FindingKind::ReplicationLags) }], None, WallMs(60_000));
        history.record(&[], None, WallMs(61_000));
        assert!(history.past.findings.is_empty());
    }

    #[test]
    fn findings_of_two_seconds_stay_until_two_hundred_more_have_ended() {
        let mut history = FindingHistory::default();
        for round in 0..=MAX_EVENTS as u64 {
            for (began, lasted_ms) in [(10_000 * round, 1_999), (10_000 * round + 5_000, 2_000)] {
                history.record(&[cut(&[1])], None, WallMs(began));
                history.record(&[cut(&[1])], Some(0), WallMs(began + lasted_ms));
                history.record(&[], Some(0), WallMs(began + 3_000));
            }
        }
        let PastEvents { findings, primaries } = history.past;
        assert_eq!([findings.len(), primaries.len()], [MAX_EVENTS; 2]);
        assert_eq!([findings[0].began, findings[1].began], [WallMs(15_000), WallMs(25_000)]);
    }
}
