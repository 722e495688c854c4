//! Trimming: decides when ops leave the log. Ops leave when every configured node has them, and no client is likely to need them to
//! resume an interrupted `GET /watch`. They leave earlier if the log would exceed its size limit. But while a peer catches up
//! through a state transfer, the [ops that it lacks](crate::peers::peer_backlogs) stay even beyond that limit. The log consists of
//! *sections*. Ops are appended to the one *open* section, and trimming drops only whole, closed sections.
//!
//! On a disk that is low on space, the log keeps nothing for watches, and its limit is the total size of the keys. If a peer lacks
//! more than that, a state transfer needs fewer bytes than the log.

use std::time::{Duration, Instant};

use causeway_protocol::causality::{Hlc, WallMs};
use causeway_protocol::replica::View;
use causeway_storage::LogSection;

use crate::peers::peer_backlogs::PeerBacklogs;

/// Even if every node has an op, the log keeps it for `KEEP_MS`, or until `KEEP_BYTES` of newer ops follow it. So a client can
/// resume an interrupted `GET /watch`, which streams the changes from the log.
const KEEP_MS: u64 = 10 * 60 * 1_000;
const KEEP_BYTES: u64 = 64 << 20;

/// The log's open section, to which ops are appended, must be closed before it can be trimmed. This policy closes it only if it has
/// at least this size, because closing a section needs a flush.
const MIN_SECTION_BYTES: u64 = 1 << 20;

pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct TrimPolicy {
    max_bytes: u64,
    /// Whether the log keeps the ops that a peer lacks even beyond its size limit. That is needed while this node's keys are
    /// damaged, because the log may then be the only intact copy of these writes.
    pub(crate) keeps_what_peers_lack: bool,
    /// While the disk is low on space, the lower size limit that then applies to the log: the total size of the stored keys.
    pub(crate) low_on_space: Option<u64>,
    /// Whether the disk has enough free space to let the log exceed its size limit for a peer that is catching up.
    pub(crate) has_capacity_for_backlogs: bool,
    pub(crate) backlogs: PeerBacklogs,
    /// Whether the last check closed the section of the log to which ops were appended. The next check must then trim, even if the
    /// new section is already large enough to close.
    has_closed: bool,
    next_check: Instant,
    /// Whether the last trim failed.
    failed: bool,
}

impl TrimPolicy {
    /// Returns a policy that limits the log to about `max_bytes`.
    pub(crate) fn new(max_bytes: u64) -> Self {
        Self {
            max_bytes,
            keeps_what_peers_lack: false,
            low_on_space: None,
            has_capacity_for_backlogs: true,
            backlogs: PeerBacklogs::default(),
            has_closed: false,
            next_check: Instant::now(),
            failed: false,
        }
    }

    /// Whether to close the section of the log to which ops are appended, so that it can be trimmed. `bytes` is its size, and
    /// `last` is the timestamp of its last op.
    pub(crate) fn closes(&mut self, bytes: u64, last: Hlc, now: WallMs) -> bool {
        self.has_closed = !self.has_closed && bytes >= MIN_SECTION_BYTES && self.is_old(last, now);
        self.has_closed
    }

    fn is_old(&self, written: Hlc, now: WallMs) -> bool {
        self.low_on_space.is_some() || now.0.saturating_sub(written.wall().0) >= KEEP_MS
    }

    /// Whether the next check of the log is due. If it is, the next interval begins.
    pub(crate) fn is_due(&mut self) -> bool {
        let now = Instant::now();
        let is_due = self.next_check <= now;
        if is_due {
            self.next_check = now + CHECK_INTERVAL;
        }
        is_due
    }

    /// Records the outcome of a trim. Returns `true` if the caller should log a failure, which is only for the first of several
    /// failures in a row.
    pub(crate) fn is_news(&mut self, failed: bool) -> bool {
        let failed_before = std::mem::replace(&mut self.failed, failed);
        failed && !failed_before
    }

    pub(crate) fn follow_peers(&mut self, sections: &[LogSection], view: &View, now: Instant) {
        self.backlogs.update(view, sections, self.max_bytes / 2, now);
    }

    /// Returns the position up to which the log can be dropped, if any of it can. `sections` are the parts of the log to which no
    /// more ops are appended, oldest first. Each is dropped only as a whole.
    pub(crate) fn through(&self, sections: &[LogSection], view: &View, now: WallMs) -> Option<u64> {
        let mut bytes: u64 = sections.iter().map(|section| section.bytes).sum();
        // Trimming drops only closed sections, but the log's size limit also covers the open section, to which ops are appended. So
        // this subtracts an allowance for the open section from the limit.
        let open_bytes = (self.max_bytes / 16).max(MIN_SECTION_BYTES);
        let max_bytes = self.max_bytes.saturating_sub(open_bytes).min(self.low_on_space.unwrap_or(u64::MAX));
        let gone = sections.iter().take_while(|section| {
            let keeps_backlogs = self.has_capacity_for_backlogs && self.low_on_space.is_none();
            let is_needed = || self.keeps_what_peers_lack || (keeps_backlogs && self.backlogs.include(section, view));
            let is_too_much = bytes > max_bytes && !is_needed();
            bytes -= section.bytes;
            let is_old = self.is_old(section.ended, now) || bytes >= KEEP_BYTES;
            is_too_much || (is_old && view.all_have(&section.vector))
        });
        gone.last().map(|section| section.last)
    }
}

#[cfg(test)]
mod tests {
    use causeway_protocol::causality::{Incarnation, NodeId, Origin, VersionVector};
    use causeway_protocol::replica::LinkView;

    use super::*;

    const MIB: u64 = 1 << 20;
    const NOW: WallMs = WallMs(100_000_000);

    fn vector(counter: u64) -> VersionVector {
        VersionVector::from_iter([Origin::new(NodeId(0), Incarnation(7)).dot(counter)])
    }

    /// Sections of ten ops each, with these sizes. The last ended `ended_ago` milliseconds ago, each other one a second
    /// before the next.
    fn sections(bytes: &[u64], ended_ago: u64) -> Vec<LogSection> {
        let count = bytes.len() as u64;
        let section = |(index, bytes): (usize, &u64)| {
            let index = index as u64;
            let ended = Hlc::at(WallMs(NOW.0 - ended_ago - 1_000 * (count - index - 1)));
            LogSection { last: 10 * (index + 1), bytes: *bytes, ended, vector: vector(10 * (index + 1)) }
        };
        bytes.iter().enumerate().map(section).collect()
    }

    /// A view of peers that have the ops up to these counters.
    fn peers(have: &[Option<u64>]) -> View {
        let link = |have: &Option<u64>| LinkView { vector: have.map(vector), ..LinkView::default() };
        View { vector: vector(1_000), links: have.iter().map(link).collect(), ..View::default() }
    }

    fn through(max_mib: u64, sections: &[LogSection], view: &View) -> Option<u64> {
        TrimPolicy::new(max_mib * MIB).through(sections, view, NOW)
    }

    #[test]
    fn replicated_ops_are_trimmed_by_age_or_distance() {
        let all = peers(&[Some(25), Some(30)]);
        assert_eq!(
            through(1_024, &sections(&[MIB, MIB, MIB], KEEP_MS - 1), &all),
            Some(20),
            "a second before the last"
        );
        assert_eq!(through(1_024, &sections(&[MIB, MIB, MIB], 0), &all), None, "young");
        let large = sections(&[MIB, MIB, 64 * MIB], 0);
        assert_eq!(through(1_024, &large, &all), Some(20), "64 MiB behind it");
        assert_eq!(through(1_024, &large, &peers(&[Some(25), Some(15)])), Some(10), "one lacks the second");
        assert_eq!(through(1_024, &large, &peers(&[Some(25), None])), None, "one was never heard");
        assert_eq!(through(1_024, &large, &peers(&[])), Some(20), "alone");
    }

    #[test]
    fn log_over_the_limit_is_trimmed_despite_lagging_peers() {
        let none = peers(&[None]);
        let many = sections(&[10 * MIB; 5], 0);
        assert_eq!(through(64, &many, &none), None);
        assert_eq!(through(32, &many, &none), Some(20));
        assert_eq!(through(4, &many, &none), Some(50));
        assert_eq!(through(4, &[], &none), None);
        let mut keeping = TrimPolicy::new(4 * MIB);
        keeping.keeps_what_peers_lack = true;
        assert_eq!(keeping.through(&many, &none, NOW), None);
        assert_eq!(keeping.through(&sections(&[64 * MIB, 64 * MIB], 0), &peers(&[Some(10)]), NOW), Some(10));
    }

    /// Returns a policy with a limit of 32 MiB, whose peer has begun a state transfer at `start`.
    fn during_a_transfer(log: &[LogSection], start: Instant) -> TrimPolicy {
        let mut trimming = TrimPolicy::new(32 * MIB);
        let mut view = peers(&[Some(0)]);
        view.links[0].is_receiving_state = true;
        trimming.follow_peers(log, &view, start);
        assert_eq!(trimming.through(log, &view, NOW), None);
        trimming
    }

    #[test]
    fn backlog_stays_after_a_transfer_until_it_has_half_of_the_limit() {
        let (log, start) = (sections(&[8 * MIB; 8], 0), Instant::now());
        let mut trimming = during_a_transfer(&log, start);
        for (second, has, through, backlogs) in [(19, 10, 10, 1), (38, 50, 50, 1), (39, 60, 50, 0)] {
            let view = peers(&[Some(has)]);
            trimming.follow_peers(&log, &view, start + Duration::from_secs(second));
            assert_eq!(
                (trimming.through(&log, &view, NOW), trimming.backlogs.links().count()),
                (Some(through), backlogs)
            );
        }
    }

    #[test]
    fn backlog_goes_after_twenty_seconds_without_progress_or_if_the_disk_lacks_capacity() {
        let (log, start, view) = (sections(&[8 * MIB; 8], 0), Instant::now(), peers(&[Some(0)]));
        let mut trimming = during_a_transfer(&log, start);
        for (ms, through) in [(19_999, None), (20_000, Some(50))] {
            trimming.follow_peers(&log, &view, start + Duration::from_millis(ms));
            assert_eq!(trimming.through(&log, &view, NOW), through);
        }
        let mut trimming = during_a_transfer(&log, start);
        trimming.has_capacity_for_backlogs = false;
        assert_eq!(trimming.through(&log, &view, NOW), Some(50));
    }

    #[test]
    fn low_disk_keeps_only_what_peers_lack_and_not_more_than_the_keys() {
        let young = sections(&[10 * MIB; 5], 0);
        let mut trimming = TrimPolicy::new(1_024 * MIB);
        trimming.low_on_space = Some(50 * MIB);
        assert_eq!(trimming.through(&young, &peers(&[Some(35)]), NOW), Some(30));
        assert_eq!(trimming.through(&young, &peers(&[None]), NOW), None);
        trimming.low_on_space = Some(15 * MIB);
        assert_eq!(trimming.through(&young, &peers(&[None]), NOW), Some(40));
    }

    #[test]
    fn open_section_is_closed_when_old_or_on_a_low_disk() {
        let mut trimming = TrimPolicy::new(1_024 * MIB);
        let ago = |ms| Hlc::at(WallMs(NOW.0 - ms));
        assert!(!trimming.closes(MIB, ago(KEEP_MS - 1), NOW));
        assert!(!trimming.closes(MIB - 1, ago(KEEP_MS), NOW));
        assert!(trimming.closes(MIB, ago(KEEP_MS), NOW));
        trimming.low_on_space = Some(0);
        assert_eq!([(); 3].map(|()| trimming.closes(MIB, ago(0), NOW)), [false, true, false]);
    }

    #[test]
    fn only_first_consecutive_failure_is_reported() {
        let mut trimming = TrimPolicy::new(4 * MIB);
        let news = [true, true, false, true, true].map(|failed| trimming.is_news(failed));
        assert_eq!(news, [true, false, false, true, false]);
    }
}
