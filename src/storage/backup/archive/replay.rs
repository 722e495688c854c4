//! Restores a node's data from an archive, as it was at a given moment.

use std::collections::BTreeSet;

use causeway_protocol::causality::{Dot, WallMs};
use causeway_protocol::replica::Op;

use super::timeline::{ArchiveTimeline, DatedWalk};
use super::{Archive, ArchiveEvent, ArchivePlace, BACKUP, ChainCut};
use crate::DiskOptions;
use crate::backup::restore::Restoration;
use crate::backup::{
    BackupError, RestoreTarget, RestoredCluster, RestoredState, TemporaryState, check, has_op, system_time,
};

/// The memory for the caches and for one write buffer of a [`TemporaryState`]. Both are small, because `causeway undo` needs most
/// of its memory for its list of keys.
const TEMPORARY_CACHE_BYTES: u64 = 8 << 20;
const TEMPORARY_BUFFER_BYTES: u64 = 4 << 20;

/// The subdirectory for a [`TemporaryState`].
const TEMPORARY: &str = "undo.tmp";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestorePoint {
    Before(Dot),
    /// The moment before the first op whose [corrected timestamp](super::timeline) is after this time.
    Until(WallMs),
}

/// A backup and the op files that follow it, all intact up to a [`RestorePoint`].
pub struct ArchiveChain {
    pub number: u64,
    point: RestorePoint,
    pub cut: ChainCut,
    /// The errors that made the search skip newer backups.
    pub bypassed: Vec<BackupError>,
}

impl Archive {
    /// Finds the newest chain (a backup and the op files that follow it) from which `point` can be restored. If a chain's backup is
    /// damaged, falls back to an older chain, unless the op files have a gap between the two.
    pub fn chain_to(&self, point: RestorePoint) -> Result<ArchiveChain, BackupError> {
        let timeline = if matches!(point, RestorePoint::Until(_)) {
            ArchiveTimeline::of(self)
        } else {
            ArchiveTimeline::default()
        };
        self.find_chain(point, &timeline, &mut BTreeSet::new())
    }

    /// For each dot, finds a backup and op files that restore the state just before that op. Reads each intact backup only once.
    pub fn chains_before(&self, dots: &[Dot]) -> Result<Vec<ArchiveChain>, BackupError> {
        let mut intact_backups = BTreeSet::new();
        dots.iter()
            .map(|dot| self.find_chain(RestorePoint::Before(*dot), &ArchiveTimeline::default(), &mut intact_backups))
            .collect()
    }

    fn find_chain(
        &self,
        point: RestorePoint,
        timeline: &ArchiveTimeline,
        intact_backups: &mut BTreeSet<u64>,
    ) -> Result<ArchiveChain, BackupError> {
        let mut faults = Vec::new();
        // The number of the newest damaged backup. An older backup can replace it only if the op files have no gap from the older
        // backup to the op file with this number.
        let mut needed_file = 0;
        // The op files from this number on were already searched for the dot, without success.
        let mut searched_from = u64::MAX;
        for number in self.chains().into_iter().rev() {
            let cut = match point {
                RestorePoint::Until(time) => {
                    // If the backup can't be read, assume that it was taken when the op file with its number began.
                    let of_file = |_| self.head(number).map_or(WallMs(0), |head| head.start.time);
                    let beginning = self.beginning(number, timeline).unwrap_or_else(of_file);
                    if beginning > time {
                        continue;
                    }
                    self.cut_at(number, beginning, time, timeline)?
                }
                RestorePoint::Before(dot) if self.backup_head(number).is_ok_and(|head| has_op(&head, dot)) => continue,
                RestorePoint::Before(dot) => match self.cut_before(number, dot, searched_from) {
                    Ok(Some(cut)) => cut,
                    outcome => {
                        faults.extend(outcome.err());
                        searched_from = number;
                        continue;
                    }
                },
            };
            if cut.place.file < needed_file {
                break;
            }
            if !intact_backups.contains(&number)
                && let Err(fault) = self.backup_head(number).and_then(|_| check(&self.path(number, BACKUP)))
            {
                faults.push(fault);
                needed_file = needed_file.max(number);
                continue;
            }
            intact_backups.insert(number);
            return Ok(ArchiveChain { number, point, cut, bypassed: faults });
        }
        Err(faults.pop().unwrap_or_else(|| self.lacks(point)))
    }

    fn lacks(&self, point: RestorePoint) -> BackupError {
        let moment = match point {
            _ if self.backups.is_empty() => return self.no_chain(),
            RestorePoint::Before(dot) => format!("the moment before the write {dot}"),
            RestorePoint::Until(time) => text_of(time),
        };
        BackupError::incomplete(
            &self.directory,
            format!("does not cover {moment}; 'causeway backup --list' shows what it has"),
        )
    }

    /// Returns where a restore from the backup `number` must stop replaying, so that it ends just before the op `dot`. Searches
    /// only the op files with numbers below `end`.
    fn cut_before(&self, number: u64, dot: Dot, end: u64) -> Result<Option<ChainCut>, BackupError> {
        let timeline = ArchiveTimeline::default();
        let mut walk = DatedWalk::new(self, &timeline, number);
        let mut covered = self.beginning(number, &timeline).unwrap_or_default();
        loop {
            let place = walk.files.place();
            match walk.advance().map_err(|fault| self.fault_after(covered, &fault))? {
                Some(ArchiveEvent::File { is_after_gap: false, .. }) if walk.files.place().file < end => {}
                Some(ArchiveEvent::Batch(batch)) if batch.has(dot) => {
                    let ops = walk.files.ops(&batch)?;
                    let written = ops.iter().find(|op| op.dot == dot).map_or(WallMs::NEVER, |op| op.hlc.wall());
                    return Ok(Some(ChainCut {
                        place,
                        next: Some(dot),
                        time: walk.window.date(written),
                        doubts: Vec::new(),
                    }));
                }
                Some(ArchiveEvent::Batch(_)) => covered = covered.max(walk.horizon),
                _ => return Ok(None),
            }
        }
    }

    pub(super) fn fault_after(&self, covered: WallMs, fault: &BackupError) -> BackupError {
        let problem = format!("has a fault: {fault}. 'restore --until {}' stops before it", text_of(covered));
        BackupError::incomplete(&self.directory, problem)
    }

    /// Builds a data directory with the state at the restore point for which `chain` was found.
    pub fn restore(
        &self,
        chain: &ArchiveChain,
        target: RestoreTarget<'_>,
        now: WallMs,
    ) -> Result<RestoredState, BackupError> {
        let ChainCut { place, next, time, .. } = chain.cut;
        let mut state = Restoration::begin(&self.path(chain.number, BACKUP), target, DiskOptions::default(), |_| true)?;
        state.time = time;
        let mut walk = self.walk(ArchivePlace::start_of(chain.number));
        while walk.place() < place || next.is_some() {
            let ArchiveEvent::Batch(batch) = walk.advance()?.ok_or_else(|| self.lacks(chain.point))? else { continue };
            let mut ops = walk.ops(&batch)?;
            if let Some(index) = ops.iter().position(|op| next == Some(op.dot)) {
                ops.truncate(index);
                state.apply(ops)?;
                break;
            }
            state.apply(ops)?;
        }
        state.finish(now)
    }

    /// Builds a temporary store with the keys that `has_key` accepts. `filter` may remove entries from each op before it is
    /// applied. Replays the op files after the backup until it has applied all `wanted` ops, or reaches a gap in the archive.
    /// `deletes` is a subset of `wanted` that is mandatory: the call fails if one of these ops lies beyond a gap.
    pub fn temporary_state(
        &self,
        chain: &ArchiveChain,
        has_key: impl Fn(&str) -> bool,
        deletes: &BTreeSet<Dot>,
        mut wanted: BTreeSet<Dot>,
        mut filter: impl FnMut(&mut Op),
    ) -> Result<TemporaryState, BackupError> {
        let target =
            RestoreTarget { directory: &self.directory.join(TEMPORARY), node: 0, cluster: RestoredCluster::OfBackup };
        let options = DiskOptions::with_caches(TEMPORARY_CACHE_BYTES).with_write_buffer(TEMPORARY_BUFFER_BYTES);
        let mut state = Restoration::begin(&self.path(chain.number, BACKUP), target, options, has_key)?;
        let mut walk = self.walk(ArchivePlace::start_of(chain.number));
        while !wanted.is_empty() {
            let mut ops = match (walk.advance(), wanted.intersection(deletes).next()) {
                (Ok(Some(ArchiveEvent::Batch(batch))), _) => walk.ops(&batch)?,
                (Ok(Some(ArchiveEvent::File { is_after_gap: false, .. })), _) => continue,
                (_, None) => break,
                (Err(fault), Some(_)) => return Err(fault),
                (Ok(_), Some(lacking)) => {
                    let problem = format!("has a gap before {lacking}: undo it separately");
                    return Err(BackupError::incomplete(&self.directory, problem));
                }
            };
            for op in &mut ops {
                wanted.remove(&op.dot);
                filter(op);
            }
            state.apply(ops)?;
        }
        state.into_temporary(target.directory)
    }
}

fn text_of(time: WallMs) -> String {
    humantime::format_rfc3339_millis(system_time(time)).to_string()
}
