//! An *archive* is the directory of a continuous backup. It has numbered op files, and a backup for some of the numbers.
//!
//! ```text
//! 7.backup.zst   7.ops   8.ops   9.backup.zst   9.ops   10.ops   |   11.backup.zst   11.ops
//! \----------- chain 7 ------------------------------------/   gap  \------ chain 11 -----
//!                                \--------- chain 9 --------/
//! ```
//!
//! A *chain* is a backup with the op files from its number up to the next gap. The backup is taken after the op file with its number
//! has begun. So the backup has all earlier ops, and may have the first ops of that file. The ops are in causal order. So the backup
//! plus any prefix of the ops is a state that a node could have shown.
//!
//! Only the last op file grows. The backup agent appends ops to it in batches, and syncs each before it writes the next, so a crash
//! can tear only the last batch. A new op file gets its final name after its head is on the disk. A backup gets its final name
//! after the op files have all of its ops.

mod cut;
mod op_file;
mod replay;
mod survey;
#[cfg(test)]
mod tests;
mod timeline;
mod walk;
mod writer;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use causeway_protocol::causality::{Dot, WallMs};
use causeway_protocol::format::archive::OpFileHead;
use causeway_protocol::format::backup::BackupHead;
pub use cut::{ChainCut, PARTITIONED_MS, RestoreDoubt};
pub use replay::{ArchiveChain, RestorePoint};
pub use survey::{ArchiveSurvey, ListedDelete, SurveyDepth};
pub use walk::{ArchiveEvent, ArchivePlace, ArchiveWalk};
pub use writer::{ArchiveWriter, BegunChain};

use self::op_file::OpFileReader;
use super::{BackupError, check, first_ops, read_head};
use crate::files;

const OPS: &str = ".ops";
const BACKUP: &str = ".backup.zst";
const DIGITS: usize = 10;

/// The files that an archive had when it was opened. A backup agent may add to the archive meanwhile.
pub struct Archive {
    directory: PathBuf,
    op_files: BTreeSet<u64>,
    backups: BTreeSet<u64>,
}

impl Archive {
    pub fn open(directory: &Path) -> Result<Self, BackupError> {
        let mut archive = Self { directory: directory.to_owned(), op_files: BTreeSet::new(), backups: BTreeSet::new() };
        for entry in fs::read_dir(directory).map_err(BackupError::file(directory))? {
            let name = entry.map_err(BackupError::file(directory))?.file_name();
            archive.op_files.extend(number_in(&name.to_string_lossy(), OPS));
            archive.backups.extend(number_in(&name.to_string_lossy(), BACKUP));
        }
        Ok(archive)
    }

    /// Whether the directory has no file of an archive.
    pub fn is_empty(&self) -> bool {
        self.first_number().is_none()
    }

    /// Returns the end of the archive, as the header that the next op file would get. Reads only the last op file.
    pub fn end(&self) -> Result<OpFileHead, BackupError> {
        let last = self.op_files.last().ok_or_else(|| self.no_chain())?;
        let mut end = OpFileReader::open(self.path(*last, OPS))?.read_to_end()?;
        end.backup = end.backup.filter(|number| self.path(*number, BACKUP).exists());
        Ok(end)
    }

    /// Returns when the last op file was last written, by the clock of its file system.
    pub fn modified(&self) -> Result<SystemTime, BackupError> {
        let path = self.path(*self.op_files.last().ok_or_else(|| self.no_chain())?, OPS);
        path.metadata().and_then(|metadata| metadata.modified()).map_err(BackupError::file(&path))
    }

    /// Returns the start of the op file that has the same number as the newest intact backup, and the header of that backup. If an
    /// op is in the archive before that file, but not in that backup, the cluster has lost it, for example when all nodes were
    /// restored.
    pub fn newest_backup(&self) -> Option<(ArchivePlace, BackupHead)> {
        let head = |number: &u64| Some((ArchivePlace::start_of(*number), self.backup_head(*number).ok()?));
        self.backups.iter().rev().find_map(head)
    }

    /// Deletes the files that are not needed to restore `time` or a later moment. Before that, fully verifies the
    /// backup that will become the oldest.
    pub fn drop_before(self, time: WallMs) -> Result<(), BackupError> {
        let heads = self.backups.iter().filter_map(|number| Some((*number, self.backup_head(*number).ok()?)));
        let needed = heads.take_while(|(_, head)| head.taken <= time).last().map(|(number, _)| number);
        let Some(needed) = needed.filter(|needed| self.first_number() < Some(*needed)) else { return Ok(()) };
        check(&self.path(needed, BACKUP))?;
        for number in self.op_files.union(&self.backups).take_while(|number| **number < needed) {
            remove(&self.path(*number, BACKUP))?;
            remove(&self.path(*number, OPS))?;
        }
        Ok(())
    }

    /// Returns ops that identify the archive's cluster: every node of that cluster has at least one of them, unless the node is
    /// empty. They are the earliest ops that the newest backup includes. If that backup includes no op, they are the first ops in
    /// the op files after it.
    pub fn first_ops(&self) -> Result<BTreeSet<Dot>, BackupError> {
        let Some(newest) = self.backups.last() else { return Ok(BTreeSet::new()) };
        let mut first = first_ops(&self.backup_head(*newest)?);
        let mut walk = self.walk(ArchivePlace::start_of(*newest));
        while first.is_empty()
            && let Some(event) = walk.advance()?
        {
            if let ArchiveEvent::Batch(batch) = event {
                first.extend(batch.ranges.iter().map(|(dot, _)| *dot));
            }
        }
        Ok(first)
    }

    fn first_number(&self) -> Option<u64> {
        self.op_files.union(&self.backups).next().copied()
    }

    fn last_number(&self) -> u64 {
        self.op_files.last().max(self.backups.last()).copied().unwrap_or(0)
    }

    fn path(&self, number: u64, suffix: &str) -> PathBuf {
        self.directory.join(format!("{number:0DIGITS$}{suffix}"))
    }

    fn head(&self, number: u64) -> Option<OpFileHead> {
        Some(OpFileReader::open(self.path(number, OPS)).ok()?.head)
    }

    fn backup_head(&self, number: u64) -> Result<BackupHead, BackupError> {
        read_head(&existing(self.path(number, BACKUP))?)
    }

    /// Returns the numbers of all backups, including missing ones that the header of an op file refers to.
    fn chains(&self) -> BTreeSet<u64> {
        let named = self.op_files.iter().filter_map(|number| self.head(*number)?.backup);
        named.filter(|number| Some(*number) >= self.first_number()).chain(self.backups.iter().copied()).collect()
    }

    fn no_chain(&self) -> BackupError {
        BackupError::incomplete(&self.directory, "has no complete backup from 'causeway backup --follow'")
    }
}

fn number_in(name: &str, suffix: &str) -> Option<u64> {
    name.strip_suffix(suffix).filter(|digits| digits.len() == DIGITS)?.parse().ok()
}

fn existing(path: PathBuf) -> Result<PathBuf, BackupError> {
    match path.try_exists().map_err(BackupError::file(&path))? {
        true => Ok(path),
        false => Err(BackupError::incomplete(&path, "is missing")),
    }
}

fn remove(path: &Path) -> Result<(), BackupError> {
    files::remove_file(path).map_err(BackupError::file(path))
}
