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
    /// The times that can be restored. A gap lies between two of them.
    pub covered: Vec<RangeInclusive<WallMs>>,
    pub deletes: Vec<KeyDeletes>,
    pub faults: Vec<BackupError>,
    /// Whether further batches extend the last of the covered times.
    is_in_chain: bool,
}

impl Archive {
    pub fn survey(&self, depth: SurveyDepth<'_>) -> ArchiveSurvey {
        let chains = self.chains();
        let mut survey = ArchiveSurvey::default();
        let mut walk = self.walk(ArchivePlace::start_of(self.first_number().unwrap_or(1)));
        while let Some(step) = walk.advance().transpose() {
            let number = walk.place().file;
            let noted = step.and_then(|step| match step {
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
        // The follower may have dropped old files meanwhile.
        match Self::open(&self.directory) {
            Ok(rest) if !survey.faults.is_empty() && rest.first_number() > self.first_number() => rest.survey(depth),
            _ => survey,
        }
    }
}

impl ArchiveSurvey {
    fn note_backup(&mut self, archive: &Archive, number: u64, depth: SurveyDepth<'_>) -> Result<(), BackupError> {
        // No moment needs a deleted backup that lies within an older chain.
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
            batch.flushes.into_iter().for_each(|part| self.note_flush(part));
        }
        if let Some(times) = self.covered.last_mut().filter(|_| self.is_in_chain) {
            *times = *times.start()..=batch.end.time.max(*times.end());
        }
        Ok(())
    }

    fn note_flush(&mut self, part: KeyDeletes) {
        let last = self.deletes.iter_mut().rev().find(|flush| flush.dot.origin == part.dot.origin);
        if !last.is_some_and(|flush| flush.extend(&part)) {
            self.deletes.push(part);
        }
    }
}
