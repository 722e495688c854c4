//! What an archive covers, which flushes it has, and what is wrong with it.

use std::ops::RangeInclusive;

use causeway_protocol::causality::WallMs;
use causeway_protocol::format::archive::{ArchivedBatch, KeyDeletes};
use causeway_protocol::types::key_name::name_of;

use super::{Archive, ArchiveEvent, ArchivePlace, ArchiveWalk, BACKUP};
use crate::backup::{BackupError, check};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SurveyDepth<'a> {
    /// Finds the flushes. It unpacks no ops, and reads only the heads of backups.
    Flushes,
    /// Finds all ops that have deleted a key with this prefix, in any database.
    Deletes(&'a str),
    /// Reads and checks everything.
    AllBytes,
}

#[derive(Default)]
pub struct ArchiveSurvey {
    /// The time ranges that can be restored, with a gap between each range and the next.
    pub covered: Vec<RangeInclusive<WallMs>>,
    pub deletes: Vec<KeyDeletes>,
    pub faults: Vec<BackupError>,
    /// Whether further batches extend the last range in `covered`.
    is_in_chain: bool,
}

impl Archive {
    pub fn survey(&self, depth: SurveyDepth<'_>) -> ArchiveSurvey {
        let chains = self.chains();
        let mut survey = ArchiveSurvey::default();
        let mut walk = self.walk(ArchivePlace::start_of(self.first_number().unwrap_or(1)));
        while let Some(event) = walk.advance().transpose() {
            let number = walk.place().file;
            let noted = event.and_then(|event| match event {
                ArchiveEvent::File { is_after_gap, .. } => {
                    survey.is_in_chain &= !is_after_gap;
                    if chains.contains(&number) { survey.note_backup(self, number, depth) } else { Ok(()) }
                }
                ArchiveEvent::Batch(batch) => {
                    survey.note_batch(&walk, batch, depth).inspect_err(|_| survey.is_in_chain = false)
                }
            });
            survey.faults.extend(noted.err());
        }
        if survey.covered.is_empty() && survey.faults.is_empty() {
            survey.faults.push(self.no_chain());
        }
        // If the follower has dropped old files during the survey, that may have caused the faults. Then survey the remaining files again.
        match Self::open(&self.directory) {
            Ok(rest) if !survey.faults.is_empty() && rest.first_number() > self.first_number() => rest.survey(depth),
            _ => survey,
        }
    }
}

impl ArchiveSurvey {
    fn note_backup(&mut self, archive: &Archive, number: u64, depth: SurveyDepth<'_>) -> Result<(), BackupError> {
        // A missing backup is no fault if an older chain covers its moments and a newer backup exists.
        if self.is_in_chain && !archive.backups.contains(&number) && archive.backups.last() > Some(&number) {
            return Ok(());
        }
        let taken = archive.backup_head(number)?.taken;
        if depth == SurveyDepth::AllBytes {
            check(&archive.path(number, BACKUP))?;
        }
        if !std::mem::replace(&mut self.is_in_chain, true) {
            self.covered.push(taken..=taken);
        }
        Ok(())
    }

    fn note_batch(
        &mut self,
        walk: &ArchiveWalk<'_>,
        batch: ArchivedBatch,
        depth: SurveyDepth<'_>,
    ) -> Result<(), BackupError> {
        let ops = if depth == SurveyDepth::Flushes { Vec::new() } else { walk.ops(&batch)? };
        if let SurveyDepth::Deletes(prefix) = depth {
            let matches = |key: &str| key.starts_with(prefix) || name_of(key).starts_with(prefix.as_bytes());
            let found =
                ops.iter().filter(|op| op.entries.iter().any(|entry| entry.deletes_key() && matches(&entry.key)));
            self.deletes.extend(found.filter_map(|op| KeyDeletes::of(op, |_| true)));
        } else {
            batch.flushes.into_iter().for_each(|deletes| self.note_flush(deletes));
        }
        if let Some(times) = self.covered.last_mut().filter(|_| self.is_in_chain) {
            *times = *times.start()..=batch.end.time.max(*times.end());
        }
        Ok(())
    }

    fn note_flush(&mut self, deletes: KeyDeletes) {
        let last = self.deletes.iter_mut().rev().find(|flush| flush.dot.origin == deletes.dot.origin);
        if !last.is_some_and(|flush| flush.extend(&deletes)) {
            self.deletes.push(deletes);
        }
    }
}
