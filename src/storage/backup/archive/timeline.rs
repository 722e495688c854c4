//! Assigns a time, its *date*, to each op of an archive. The list of database flushes, the time ranges that the archive covers, and a
//! restore to a point in time all use these dates, so they agree.
//!
//! Here a *batch* is a set of ops that the backup agent appends to the archive together.
//!
//! An op carries only the time of its writer's clock, which may be wrong. But the op reached the archive within a *window* of
//! *cluster time*, the time on which most nodes' clocks agree. The window begins at the *horizon* of the previous batch: the time
//! up to which the archive then had all ops that a majority of the nodes had. It ends at the end time of the op's own batch. The
//! op's date is its writer's time, clamped to that window.
//!
//! Cluster time can be wrong, too, if most clocks jump. The end times of the batches then step back once: when a jump ahead ends,
//! or when a jump back begins. The batches on one side of that step are wrong, and get the time of the nearest batch on the other
//! side:
//!
//! ```text
//! a jump ahead   10  12  7213  7214  15  17     becomes   10  12  15  15  15  17
//! a jump back    10  12 -7187 -7186  15  17     becomes   10  12  12  12  15  17
//! ```

use std::ops::{Range, RangeInclusive};

use causeway_protocol::causality::WallMs;
use causeway_protocol::format::archive::ArchivedMoment;

use super::{Archive, ArchiveEvent, ArchivePlace, ArchiveWalk};
use crate::backup::{BackupError, has_op};

/// Two nodes can disagree on the [cluster time](causeway_protocol::replica::ClusterTime) by this much.
pub(super) const TOLERANCE_MS: u64 = 1_000;
/// A clock that jumps and is later corrected leaves two marks in the times of the archive's batches of ops: a leap forward and a step
/// back, of about the same size. A leap matches a step if it is larger by at most this much. It is larger because real time also
/// passes between two batches, usually two seconds.
const MAX_SURPLUS_MS: u64 = 10_000;

/// Consecutive batches of ops in the archive whose times contradict the times of the batches around them.
#[derive(Debug)]
struct ClockJump {
    places: Range<ArchivePlace>,
    time: WallMs,
    /// The true times of these batches of ops lie in this range.
    doubt: RangeInclusive<WallMs>,
}

#[derive(Debug, Default)]
pub(super) struct ArchiveTimeline {
    jumps: Vec<ClockJump>,
}

impl ArchiveTimeline {
    /// Finds the clock jumps in all of the archive's files of ops. Ignores faults in these files, because the caller reads them, too,
    /// and then finds the faults again.
    pub(super) fn of(archive: &Archive) -> Self {
        let mut walk = archive.walk(ArchivePlace::start_of(archive.first_number().unwrap_or(1)));
        let mut times = Vec::new();
        while let Some(event) = walk.advance().transpose() {
            times.extend(event.map(|event| (walk.place(), event.moment().time)));
        }
        Self::of_times(times)
    }

    fn of_times(mut times: Vec<(ArchivePlace, WallMs)>) -> Self {
        let mut jumps = Vec::new();
        for step in 1..times.len() {
            if times[step].1.plus(TOLERANCE_MS) >= times[step - 1].1 {
                continue;
            }
            let (wrong, time) = wrong_side(&times, step);
            let first_time = wrong.start.checked_sub(1).map_or(WallMs(0), |before| times[before].1);
            let (end, last_time) = times.get(wrong.end).copied().unwrap_or((ArchivePlace::END, WallMs::NEVER));
            jumps.push(ClockJump { places: times[wrong.start].0..end, time, doubt: first_time..=last_time });
            times[wrong].iter_mut().for_each(|(_, wrong_time)| *wrong_time = time);
        }
        Self { jumps }
    }

    /// Returns the cluster time `time`, which the archive's files store at the location `place`. If that time was written during a
    /// clock jump, returns the corrected time instead.
    pub(super) fn time_at(&self, place: ArchivePlace, time: WallMs) -> WallMs {
        self.jumps.iter().rfind(|jump| jump.places.contains(&place)).map_or(time, |jump| jump.time)
    }

    pub(super) fn has_jump_at(&self, time: WallMs) -> bool {
        self.jumps.iter().any(|jump| (*jump.doubt.start()..*jump.doubt.end()).contains(&time))
    }
}

/// Handles a step back in time: `times[step]` is earlier than the time before it. Either the times before the step are too late, or
/// those from the step on are too early. Returns the indices of the wrong times, and the time that replaces them.
///
/// A clock jump that has ended also leaves a leap forward of about the same size as the step. So the wrong times are on the side
/// that has the nearest such leap. Without a leap, this chooses the side on which fewer times need a correction.
fn wrong_side(times: &[(ArchivePlace, WallMs)], step: usize) -> (Range<usize>, WallMs) {
    let high = times[step - 1].1;
    let low = times[step].1;
    let too_late = times[..step].iter().rev().take_while(|(_, time)| *time > low).count();
    let too_early = times[step..].iter().take_while(|(_, time)| *time < high).count();
    let step_ms = high.0 - low.0;
    let is_leap = |pair: &[(ArchivePlace, WallMs)]| {
        (step_ms..=step_ms + MAX_SURPLUS_MS).contains(&pair[1].1.0.saturating_sub(pair[0].1.0))
    };
    let was_ahead = match (times[..step].windows(2).rev().position(is_leap), times[step..].windows(2).position(is_leap))
    {
        (Some(before), Some(after)) => before <= after,
        (Some(_), None) => true,
        (None, Some(_)) => false,
        (None, None) => too_late <= too_early,
    };
    if was_ahead { (step - too_late..step, low) } else { (step..step + too_early, high) }
}

/// The period, in [cluster time](causeway_protocol::replica::ClusterTime), in which one batch of ops has reached the archive.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct BatchWindow {
    pub(super) earliest: WallMs,
    pub(super) latest: WallMs,
}

impl BatchWindow {
    /// Returns an op's *date*: `written`, its time by its writer's clock, clamped to this period.
    pub(super) fn date(self, written: WallMs) -> WallMs {
        written.clamp(self.earliest, self.latest)
    }
}

/// An [`ArchiveWalk`] that tracks when each batch of ops has reached the archive, and up to which time the archive is complete. It
/// corrects both for clock jumps.
pub(super) struct DatedWalk<'a> {
    pub(super) files: ArchiveWalk<'a>,
    timeline: &'a ArchiveTimeline,
    /// The period in which the last batch of ops that the walk has read reached the archive.
    pub(super) window: BatchWindow,
    /// The latest time for which the archive is complete so far: the walk has passed every op that a majority of the nodes had at
    /// that time.
    pub(super) horizon: WallMs,
}

impl<'a> DatedWalk<'a> {
    pub(super) fn new(archive: &'a Archive, timeline: &'a ArchiveTimeline, file: u64) -> Self {
        let files = archive.walk(ArchivePlace::start_of(file));
        Self { files, timeline, window: BatchWindow::default(), horizon: WallMs(0) }
    }

    pub(super) fn advance(&mut self) -> Result<Option<ArchiveEvent>, BackupError> {
        let event = self.files.advance()?;
        if let Some(ArchivedMoment { time, horizon, .. }) = event.as_ref().map(ArchiveEvent::moment) {
            let latest = self.timeline.time_at(self.files.place(), *time);
            self.window = BatchWindow { earliest: self.horizon.min(latest), latest };
            self.horizon = latest.min(*horizon);
        }
        Ok(event)
    }
}

impl Archive {
    /// Returns the earliest time that can be restored from the backup `number`. That is the time of the backup, or later: the
    /// backup agent may have received the backup's last ops a little after the backup was taken, and the archive then assigns later
    /// times to these ops.
    pub(super) fn beginning(&self, number: u64, timeline: &ArchiveTimeline) -> Result<WallMs, BackupError> {
        let head = self.backup_head(number)?;
        let mut beginning = timeline.time_at(ArchivePlace::start_of(number), head.taken);
        let mut walk = DatedWalk::new(self, timeline, number);
        while let Ok(Some(event)) = walk.advance() {
            match event {
                ArchiveEvent::File { head, is_after_gap } if is_after_gap || head.backup >= Some(number) => break,
                ArchiveEvent::File { .. } => {}
                ArchiveEvent::Batch(batch) => {
                    if batch.ranges.iter().any(|(first, _)| has_op(&head, *first)) {
                        beginning = beginning.max(walk.window.latest);
                    }
                }
            }
        }
        Ok(beginning)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds that batches with these seconds get.
    fn corrected(seconds: &[u64]) -> Vec<u64> {
        let times = Vec::from_iter((0..).map(ArchivePlace::start_of).zip(seconds.iter().map(|at| WallMs(at * 1_000))));
        let timeline = ArchiveTimeline::of_times(times.clone());
        times.into_iter().map(|(place, time)| timeline.time_at(place, time).0 / 1_000).collect()
    }

    #[test]
    fn short_jump_changes_only_its_own_batches() {
        assert_eq!(corrected(&[510, 512, 913, 914, 515, 517]), [510, 512, 515, 515, 515, 517]);
        assert_eq!(corrected(&[510, 512, 113, 114, 515, 517]), [510, 512, 512, 512, 515, 517]);
    }

    #[test]
    fn long_jump_changes_only_its_own_batches() {
        assert_eq!(corrected(&[10, 12, 20, 22, 24, 26, 28, 24, 26]), [10, 12, 20, 22, 24, 24, 24, 24, 26]);
        assert_eq!(corrected(&[10, 12, 14, 10, 12, 14, 16, 24, 26]), [10, 12, 14, 14, 14, 14, 16, 24, 26]);
    }

    #[test]
    fn without_a_leap_the_fewer_batches_are_wrong() {
        assert_eq!(corrected(&[910, 512, 514]), [512, 512, 514]);
        assert_eq!(corrected(&[510, 512, 114]), [510, 512, 512]);
    }

    #[test]
    fn step_back_by_a_second_is_no_jump() {
        assert_eq!(corrected(&[12, 11, 13]), [12, 11, 13]);
        assert_eq!(corrected(&[12, 10, 13]), [12, 12, 13]);
    }
}
