//! Surveys an archive: which times it covers, which database flushes (`FLUSHDB`, `FLUSHALL`) it contains, and which faults it has.

use std::ops::RangeInclusive;

use causeway_protocol::causality::WallMs;
use causeway_protocol::format::archive::{ArchivedBatch, KeyDeletes};
use causeway_protocol::types::key_name::name_of;
use causeway_protocol::types::{Entry, Key};

use super::timeline::{ArchiveTimeline, DatedWalk};
use super::{Archive, ArchiveEvent, BACKUP};
use crate::backup::{BackupError, check};

/// How many keys the survey lists as examples for each delete.
const NAMED_KEYS: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SurveyDepth<'a> {
    /// Finds the ops of `FLUSHDB` and `FLUSHALL`. Decompresses no ops, and reads only the headers of backups.
    Flushes,
    /// Finds all ops that have deleted a key with this prefix, in any database.
    Deletes(&'a str),
    /// Reads and checks everything.
    AllBytes,
}

/// A flush of a database, or another op that has deleted keys.
pub struct ListedDelete {
    pub summary: KeyDeletes,
    /// The [time](super::timeline) of the delete. If the delete took several ops, this is the time of the first.
    pub date: WallMs,
    /// Examples of the deleted keys: the first few that have the prefix given in [`SurveyDepth::Deletes`].
    pub names: Vec<Key>,
}

#[derive(Default)]
pub struct ArchiveSurvey {
    /// The time ranges for which the archive has all writes that a majority of the nodes had. The archive has a gap
    /// between each range and the next.
    pub covered: Vec<RangeInclusive<WallMs>>,
    pub deletes: Vec<ListedDelete>,
    pub faults: Vec<BackupError>,
    /// Whether the survey has found a backup since the last gap or unreadable ops. Only then can the following ops be restored, so
    /// only then do they extend the last range in `covered`.
    is_in_chain: bool,
}

impl Archive {
    pub fn survey(&self, depth: SurveyDepth<'_>) -> ArchiveSurvey {
        let chains = self.chains();
        let mut survey = ArchiveSurvey::default();
        let timeline = ArchiveTimeline::of(self);
        let mut walk = DatedWalk::new(self, &timeline, self.first_number().unwrap_or(1));
        while let Some(event) = walk.advance().transpose() {
            let number = walk.files.place().file;
            let noted = event.and_then(|event| match event {
                ArchiveEvent::File { is_after_gap, .. } => {
                    survey.is_in_chain &= !is_after_gap;
                    if chains.contains(&number) { survey.record_backup(self, number, &timeline, depth) } else { Ok(()) }
                }
                ArchiveEvent::Batch(batch) => {
                    survey.record_batch(&walk, batch, depth).inspect_err(|_| survey.is_in_chain = false)
                }
            });
            survey.faults.extend(noted.err());
        }
        if survey.covered.is_empty() && survey.faults.is_empty() {
            survey.faults.push(self.no_chain());
        }
        // If the backup agent has dropped old files during the survey, that may have caused the faults. Then survey the
        // remaining files again.
        match Self::open(&self.directory) {
            Ok(rest) if !survey.faults.is_empty() && rest.first_number() > self.first_number() => rest.survey(depth),
            _ => survey,
        }
    }
}

impl ArchiveSurvey {
    fn record_backup(
        &mut self,
        archive: &Archive,
        number: u64,
        timeline: &ArchiveTimeline,
        depth: SurveyDepth<'_>,
    ) -> Result<(), BackupError> {
        // A missing backup is not a fault if the archive has a newer backup, and also an older one whose op files reach this point
        // without a gap. A restore can then begin at that older backup.
        if self.is_in_chain && !archive.backups.contains(&number) && archive.backups.last() > Some(&number) {
            return Ok(());
        }
        let beginning = archive.beginning(number, timeline)?;
        if depth == SurveyDepth::AllBytes {
            check(&archive.path(number, BACKUP))?;
        }
        if !std::mem::replace(&mut self.is_in_chain, true) {
            self.covered.push(beginning..=beginning);
        }
        Ok(())
    }

    fn record_batch(
        &mut self,
        walk: &DatedWalk<'_>,
        batch: ArchivedBatch,
        depth: SurveyDepth<'_>,
    ) -> Result<(), BackupError> {
        let ops = if depth == SurveyDepth::Flushes { Vec::new() } else { walk.files.ops(&batch)? };
        let listed =
            |summary: KeyDeletes, names| ListedDelete { date: walk.window.date(summary.times.0), summary, names };
        if let SurveyDepth::Deletes(prefix) = depth {
            let has_prefix = |key: &str| key.starts_with(prefix) || name_of(key).starts_with(prefix.as_bytes());
            let matches = |entry: &&Entry| entry.deletes_key() && has_prefix(&entry.key);
            for op in &ops {
                let names =
                    Vec::from_iter(op.entries.iter().filter(matches).take(NAMED_KEYS).map(|entry| entry.key.clone()));
                if !names.is_empty() {
                    self.deletes.extend(KeyDeletes::of(op, |_| true).map(|summary| listed(summary, names)));
                }
            }
        } else {
            batch.flushes.into_iter().for_each(|summary| self.record_flush(listed(summary, Vec::new())));
        }
        if let Some(times) = self.covered.last_mut().filter(|_| self.is_in_chain) {
            *times = *times.start()..=walk.horizon.max(*times.end());
        }
        Ok(())
    }

    fn record_flush(&mut self, next: ListedDelete) {
        let last = self.deletes.iter_mut().rev().find(|flush| flush.summary.dot.origin == next.summary.dot.origin);
        if !last.is_some_and(|flush| flush.summary.extend(&next.summary)) {
            self.deletes.push(next);
        }
    }
}
