//! Restores a moment of an archive.

use std::collections::BTreeSet;

use causeway_protocol::causality::{Dot, WallMs};
use causeway_protocol::types::Key;

use super::{Archive, ArchiveEvent, ArchivePlace, BACKUP};
use crate::backup::restore::Restoration;
use crate::backup::{BackupError, RestoreTarget, RestoredState, TemporaryState, check, system_time};

/// The subdirectory for a [`TemporaryState`].
const TEMPORARY: &str = "undo.tmp";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestorePoint {
    Before(Dot),
    /// The last archived moment that is not after this time.
    Until(WallMs),
}

/// A chain whose files are intact up to a [`RestorePoint`].
pub struct ArchiveChain {
    pub number: u64,
    point: RestorePoint,
    /// The place after the last batch that lies before the point as a whole.
    pub place: ArchivePlace,
    /// Why newer backups were of no use.
    pub bypassed: Vec<BackupError>,
}

impl Archive {
    /// Finds the newest chain that leads to a point. An older chain can replace a damaged backup, unless a gap lies between them.
    pub fn chain_to(&self, point: RestorePoint) -> Result<ArchiveChain, BackupError> {
        self.find_chain(point, &mut BTreeSet::new())
    }

    /// Finds a chain to the moment before each dot, and reads each intact backup only once.
    pub fn chains_before(&self, dots: &[Dot]) -> Result<Vec<ArchiveChain>, BackupError> {
        let mut intact_backups = BTreeSet::new();
        dots.iter().map(|dot| self.find_chain(RestorePoint::Before(*dot), &mut intact_backups)).collect()
    }

    fn find_chain(&self, point: RestorePoint, intact_backups: &mut BTreeSet<u64>) -> Result<ArchiveChain, BackupError> {
        let mut faults = Vec::new();
        // The number of the newest damaged backup. An older chain can replace it only if that chain reaches the op file with this number.
        let mut needed_file = 0;
        // The op files from this number on were already searched for the dot, without success.
        let mut searched_from = u64::MAX;
        for number in self.chains().into_iter().rev().filter(|number| self.begins_before(*number, point)) {
            let place = match (self.find(number, point, searched_from), point) {
                (Ok(Some(place)), _) => place,
                (Err(fault), RestorePoint::Until(_)) => return Err(fault),
                (outcome, _) => {
                    faults.extend(outcome.err());
                    searched_from = number;
                    continue;
                }
            };
            if place.file < needed_file {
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
            return Ok(ArchiveChain { number, point, place, bypassed: faults });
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

    /// Whether backup `number` was taken before the point. An unreadable backup counts, unless its op file begins after the point's time.
    fn begins_before(&self, number: u64, point: RestorePoint) -> bool {
        match (self.backup_head(number), point) {
            (Ok(head), RestorePoint::Before(dot)) => !head.state.ancestry.covers(&head.state.vector, dot),
            (Ok(head), RestorePoint::Until(time)) => head.taken <= time,
            (Err(_), RestorePoint::Before(_)) => true,
            (Err(_), RestorePoint::Until(time)) => self.head(number).is_none_or(|head| head.start.time <= time),
        }
    }

    /// Returns the place of a point in chain `number`. Searches only the op files with numbers below `end`.
    fn find(&self, number: u64, point: RestorePoint, end: u64) -> Result<Option<ArchivePlace>, BackupError> {
        let mut walk = self.walk(ArchivePlace::start_of(number));
        let mut reached = self.backup_head(number).map(|head| head.taken).unwrap_or_default();
        loop {
            let place = walk.place();
            match (walk.advance(), point) {
                (Ok(Some(ArchiveEvent::File { is_after_gap: false, .. })), _) if walk.place().file < end => {}
                (Ok(Some(ArchiveEvent::Batch(batch))), RestorePoint::Before(dot)) if batch.has(dot) => {
                    return Ok(Some(place));
                }
                (Ok(Some(ArchiveEvent::Batch(batch))), RestorePoint::Until(time)) if batch.end.time > time => {
                    return Ok(Some(place));
                }
                (Ok(Some(ArchiveEvent::Batch(batch))), _) => reached = reached.max(batch.end.time),
                (Ok(_), RestorePoint::Before(_)) => return Ok(None),
                (Ok(_), RestorePoint::Until(_)) => return Ok(Some(place)),
                (Err(_), RestorePoint::Until(time)) if time <= reached => return Ok(Some(place)),
                (Err(fault), _) => {
                    let problem =
                        format!("has a fault: {fault}. 'restore --until {}' stops before it", text_of(reached));
                    return Err(BackupError::incomplete(&self.directory, problem));
                }
            }
        }
    }

    /// Makes a data directory with the state at the chain's point.
    pub fn restore(
        &self,
        chain: &ArchiveChain,
        target: RestoreTarget<'_>,
        now: WallMs,
    ) -> Result<RestoredState, BackupError> {
        let mut state = Restoration::begin(&self.path(chain.number, BACKUP), target, |_| true)?;
        let mut walk = self.walk(ArchivePlace::start_of(chain.number));
        while walk.place() < chain.place || matches!(chain.point, RestorePoint::Before(_)) {
            let ArchiveEvent::Batch(batch) = walk.advance()?.ok_or_else(|| self.lacks(chain.point))? else { continue };
            let mut ops = walk.ops(&batch)?;
            if let Some(index) = ops.iter().position(|op| chain.point == RestorePoint::Before(op.dot)) {
                state.time = state.time.max(ops[index].hlc.wall().min(batch.end.time));
                ops.truncate(index);
                state.apply(ops)?;
                break;
            }
            state.time = state.time.max(batch.end.time);
            state.apply(ops)?;
        }
        state.finish(now)
    }

    /// Restores only the keys for which `delete_of` names an op, each as it was just before that op. `deletes` has all these ops.
    pub fn keys_before(
        &self,
        chain: &ArchiveChain,
        mut deletes: BTreeSet<Dot>,
        delete_of: impl Fn(&str) -> Option<Dot>,
    ) -> Result<TemporaryState, BackupError> {
        let target = RestoreTarget { directory: &self.directory.join(TEMPORARY), node: 0, cluster: None };
        let mut state = Restoration::begin(&self.path(chain.number, BACKUP), target, |key| delete_of(key).is_some())?;
        let mut walk = self.walk(ArchivePlace::start_of(chain.number));
        while let Some(lacking) = deletes.first() {
            let mut ops = match walk.advance()? {
                Some(ArchiveEvent::Batch(batch)) => walk.ops(&batch)?,
                Some(ArchiveEvent::File { is_after_gap: false, .. }) => continue,
                _ => {
                    return Err(BackupError::incomplete(
                        &self.directory,
                        format!("has a gap before {lacking}: undo it separately"),
                    ));
                }
            };
            for op in &mut ops {
                deletes.remove(&op.dot);
                let is_before_delete = |key: &Key| delete_of(key).is_some_and(|dot| deletes.contains(&dot));
                op.entries.retain(|entry| is_before_delete(&entry.key));
            }
            state.apply(ops)?;
        }
        state.into_temporary(target.directory)
    }
}

fn text_of(time: WallMs) -> String {
    humantime::format_rfc3339_millis(system_time(time)).to_string()
}
