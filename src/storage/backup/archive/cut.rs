//! Finds the *cut* for a restore to a given moment: the restore ends before the first op of the chain whose
//! [date](super::timeline) is later.
//!
//! The archive has the ops in the order of their arrival, and a restore must replay a prefix of them. So a restore never includes
//! an op with a later date, but it can lack an op with an earlier date that arrived late.

use std::collections::BTreeSet;

use causeway_protocol::causality::{Dot, Origin, WallMs};
use causeway_protocol::format::archive::ArchivedBatch;

use super::op_file::OpFileReader;
use super::timeline::{ArchiveTimeline, BatchWindow, DatedWalk, TOLERANCE_MS};
use super::{Archive, ArchiveEvent, ArchivePlace, OPS};
use crate::backup::BackupError;

/// The backup agent fetches ops in batches, and a [`BatchWindow`] is the period in which one batch has reached the archive. This is
/// the longest window while the agent keeps up. A restore dates an op by its writer's timestamp, clamped to that window. A longer
/// window lets a wrong clock shift the date further, so the restore checks the ops of such a batch for wrong clocks.
const USUAL_WINDOW_MS: u64 = 3_000;
/// A node counts as partitioned if its horizon (the time up to which it has its peers' ops) is more than this behind its own clock.
pub const PARTITIONED_MS: u64 = 10_000;

/// Why a restore may differ from the cluster at the moment that was asked for.
#[derive(Debug)]
pub enum RestoreDoubt {
    /// The backup and its op files have all writes only up to this time, which is before the requested one.
    Uncovered(WallMs),
    /// The last op file says that another one follows, but that file is missing. This happens if the archive was copied just when a
    /// new file began.
    Unfinished(BackupError),
    /// The restore leaves out an op although, by its writer's clock, it was written before the requested moment. This is that op's
    /// time.
    EarlierWrite(WallMs),
    /// The clocks contradict each other around the requested moment.
    WrongClock,
}

/// The point at which a restore stops replaying the ops of a [chain](super) (a backup and the op files that follow it).
#[derive(Debug)]
pub struct ChainCut {
    /// The place in the op files after the last batch (the ops of one response to the backup agent) that the restore includes
    /// completely.
    pub place: ArchivePlace,
    /// The first op that the restore leaves out, if the op files have one.
    pub next: Option<Dot>,
    /// The moment that the restore reaches: the requested one, or an earlier one if the op files have all writes only up to then.
    pub(super) time: WallMs,
    pub doubts: Vec<RestoreDoubt>,
}

struct CutSearch<'a> {
    walk: DatedWalk<'a>,
    moment: WallMs,
    next: Option<Dot>,
    /// The origins of which the restore already leaves out an op. Their further ops have even later times, so the search need not
    /// decode these ops.
    passed: BTreeSet<Origin>,
    earlier_write: Option<WallMs>,
    has_wrong_clock: bool,
    /// The origin of the newest op that the restore includes, and that op's time by its writer's clock.
    newest: Option<(Origin, WallMs)>,
    /// The latest time at which the last included op can really have been written. `None` unless its writer's clock
    /// [may have been slow](Self::record_included).
    slow_op_before: Option<WallMs>,
}

impl CutSearch<'_> {
    /// Processes the next batch of ops or op file of the archive. Returns `false` at the end of the archive, or at a gap in its op
    /// files.
    fn advance(&mut self) -> Result<bool, BackupError> {
        match self.walk.advance()? {
            Some(ArchiveEvent::Batch(batch)) => self.record(&batch).map(|()| true),
            Some(ArchiveEvent::File { is_after_gap, .. }) => Ok(!is_after_gap),
            None => Ok(false),
        }
    }

    fn record(&mut self, batch: &ArchivedBatch) -> Result<(), BackupError> {
        let window = self.walk.window;
        let has_new_origin = batch.ranges.iter().any(|(first, _)| !self.passed.contains(&first.origin));
        let is_vague = window.earliest <= self.moment && window.latest > window.earliest.plus(USUAL_WINDOW_MS);
        if (self.next.is_some() || window.latest > self.moment) && (has_new_origin || is_vague) {
            for op in self.walk.files.ops(batch)? {
                self.record_op(op.dot, op.hlc.wall(), window);
                self.has_wrong_clock |= is_vague && op.hlc.wall() > window.latest.plus(TOLERANCE_MS);
            }
        }
        Ok(())
    }

    fn record_op(&mut self, dot: Dot, written: WallMs, window: BatchWindow) {
        if self.next.is_none() && window.date(written) <= self.moment {
            return self.record_included(dot.origin, written, window);
        }
        self.slow_op_before = self.slow_op_before.map(|time| time.min(window.date(written)));
        self.next.get_or_insert(dot);
        self.passed.insert(dot.origin);
        let earliest = written.min(window.latest);
        if earliest <= self.moment {
            self.earlier_write.get_or_insert(earliest);
        }
    }

    /// Records an op that the restore includes, and whether its writer's clock may have been slow. A node whose clock is behind
    /// gives its ops the time of the last op that it has seen. So the op's time is suspect if it equals that of another origin's
    /// op, or lies before `window`, the period in which the op reached the archive. Such an op may really have been written as late
    /// as the end of `window`.
    fn record_included(&mut self, origin: Origin, written: WallMs, window: BatchWindow) {
        let is_borrowed = self.newest.is_some_and(|(other, time)| other != origin && time == written);
        self.slow_op_before = (is_borrowed || written <= window.earliest).then_some(window.latest);
        if self.newest.is_none_or(|(_, time)| time < written) {
            self.newest = Some((origin, written));
        }
    }

    fn doubts_the_clocks(&self) -> bool {
        self.has_wrong_clock || self.slow_op_before.is_some_and(|time| time > self.moment.plus(TOLERANCE_MS))
    }
}

impl Archive {
    /// Returns where a restore to `moment` must stop replaying the op files that follow the backup `number`. `moment` must not be
    /// before `beginning`, the earliest time to which that backup can restore.
    pub(super) fn cut_at(
        &self,
        number: u64,
        beginning: WallMs,
        moment: WallMs,
        timeline: &ArchiveTimeline,
    ) -> Result<ChainCut, BackupError> {
        let mut search = CutSearch {
            walk: DatedWalk::new(self, timeline, number),
            moment,
            next: None,
            passed: BTreeSet::new(),
            earlier_write: None,
            has_wrong_clock: timeline.has_jump_at(moment),
            newest: None,
            slow_op_before: None,
        };
        let mut place = ArchivePlace::start_of(number);
        let mut doubts = Vec::new();
        let mut covered = beginning;
        let mut last_time = beginning;
        loop {
            match search.advance() {
                Ok(true) => {}
                Ok(false) => break,
                Err(_) if moment <= covered || search.next.is_some() => break,
                Err(fault) if self.lacks_only_the_next_file(&search.walk) => {
                    doubts.push(RestoreDoubt::Unfinished(fault));
                    break;
                }
                Err(fault) => return Err(self.fault_after(covered, &fault)),
            }
            if search.next.is_none() {
                place = search.walk.files.place();
            }
            covered = covered.max(search.walk.horizon);
            last_time = search.walk.window.latest;
        }
        let is_covered =
            if moment == WallMs::NEVER { last_time <= covered.plus(PARTITIONED_MS) } else { moment <= covered };
        doubts.extend((!is_covered).then_some(RestoreDoubt::Uncovered(covered)));
        doubts.extend(search.earlier_write.map(RestoreDoubt::EarlierWrite));
        doubts.extend(search.doubts_the_clocks().then_some(RestoreDoubt::WrongClock));
        Ok(ChainCut { place, next: search.next, time: moment.min(covered), doubts })
    }

    /// Whether reading the op files has failed only because the last one, which is intact, names a successor that is missing.
    fn lacks_only_the_next_file(&self, walk: &DatedWalk<'_>) -> bool {
        let last = self.last_number();
        let is_whole = |mut reader: OpFileReader| reader.read_to_end().is_ok() && reader.has_ended;
        walk.files.place().file == last && OpFileReader::open(self.path(last, OPS)).is_ok_and(is_whole)
    }
}
