//! Writes an archive: appends batches of ops, and begins new *chains*. A chain is a backup and the op files that follow it.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::Path;

use causeway_protocol::causality::{Ancestry, VersionVector, WallMs};
use causeway_protocol::format::archive::{ArchivedBatch, ArchivedMoment, KeyDeletes, OpFileFrame, OpFileHead};
use causeway_protocol::format::backup::BackupHead;
use causeway_protocol::format::fetched_ops::{FetchedOps, OpSupply};

use super::op_file::OpFileReader;
use super::timeline::TOLERANCE_MS;
use super::{Archive, ArchivePlace, BACKUP, OPS, number_in, remove};
use crate::backup::{BackupError, BackupFile, BackupSummary, COMPRESSION_LEVEL};
use crate::files;

const PRIVATE: u32 = 0o600;
const LOCK: &str = "follower.lock";
const UNFINISHED_OPS: &str = "ops.unfinished";

/// An op file ends at this size or age. Files are kept small, because a tool that ships the archive resends the last file
/// whenever it grows.
const FILE_BYTES: u64 = 16 << 20;
const FILE_MS: u64 = 60 * 60 * 1_000;

/// While the node sends no ops, the writer still stores an empty batch at this interval, to record the current time. Otherwise the
/// archive of an idle cluster would look outdated to a check with `--max-age`.
const IDLE_MS: u64 = 2_000;

/// The op files after a backup may reach this size before a new backup is due, however small the last backup is. Replaying that
/// much is quick.
pub(super) const MIN_CHAIN_BYTES: u64 = 4 << 20;

pub struct ArchiveWriter {
    archive: Archive,
    /// `None` if the archive has no file that can be continued.
    last: Option<GrowingFile>,
    /// The total size of the op files since the newest backup, without the last file.
    chain_bytes: u64,
    /// The [`Ancestry`] (which earlier ops each incarnation of a node builds on) of the incarnations that are new since the last
    /// backup began.
    ancestry: Ancestry,
    _lock: File,
}

struct GrowingFile {
    number: u64,
    file: File,
    bytes: u64,
    began: WallMs,
    /// The file's header, with `start` set to the archive's version vector and times after the last ops that were appended.
    end: OpFileHead,
}

/// A new chain (a backup and the op files that follow it). Its first op file exists, but its backup is not finished yet.
pub struct BegunChain {
    pub backup: BackupFile,
    number: u64,
    start: VersionVector,
}

impl BegunChain {
    /// Checks and syncs the backup. Call after its last byte was written.
    pub fn sync(&mut self) -> Result<BackupHead, String> {
        let head = self.backup.sync().map_err(|error| error.to_string())?;
        match head.state.ancestry.includes(&head.state.vector, &self.start) {
            true => Ok(head),
            false => Err(format!(
                "the backup of node {} lacks writes that the archive has; each address must lead to one node",
                head.node
            )),
        }
    }
}

impl ArchiveWriter {
    /// Locks an archive, and creates it if it is missing.
    pub fn open(directory: &Path) -> Result<Self, BackupError> {
        let lock = open_lock(directory).map_err(BackupError::file(directory))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(BackupError::InUse { path: directory.to_owned() }),
            Err(TryLockError::Error(error)) => return Err(BackupError::file(directory)(error)),
        }
        // A killed backup agent may have left file names that are not durable. The contents are durable, because the agent syncs each
        // file before it renames it.
        files::sync_path(directory).map_err(BackupError::file(directory))?;
        for entry in files::all_entries(directory).map_err(BackupError::file(directory))? {
            if entry
                .file_name()
                .to_string_lossy()
                .strip_suffix(".unfinished")
                .is_some_and(|name| number_in(name, BACKUP).is_some())
            {
                remove(&entry.path())?;
            }
        }
        Ok(Self {
            archive: Archive::open(directory)?,
            last: None,
            chain_bytes: 0,
            ancestry: Ancestry::new(),
            _lock: lock,
        })
    }

    /// Prepares to append to the last op file. After an error, the writer is still usable, but must start over with a new backup.
    pub fn resume(&mut self) -> Result<(), BackupError> {
        if self.archive.is_empty() {
            return Ok(());
        }
        let number = self.archive.last_number();
        let path = self.archive.path(number, OPS);
        let mut reader = OpFileReader::open(path.clone())?;
        let began = reader.head.start.time;
        let mut end = reader.read_to_end()?;
        if reader.has_ended {
            return Err(BackupError::incomplete(&self.archive.path(number + 1, OPS), "is missing"));
        }
        let file = File::options().write(true).open(&path).map_err(BackupError::file(&path))?;
        file.set_len(reader.bytes).and_then(|()| file.sync_all()).map_err(BackupError::file(&path))?;
        let checked = end.backup.map_or(Ok(()), |backup| self.check_chain(backup));
        end.backup = end.backup.filter(|_| checked.is_ok());
        self.set_last(GrowingFile { number, file, bytes: reader.bytes, began, end });
        checked
    }

    fn check_chain(&self, number: u64) -> Result<(), BackupError> {
        self.archive.backup_head(number)?;
        let mut walk = self.archive.walk(ArchivePlace::start_of(number));
        while walk.advance()?.is_some() {}
        Ok(())
    }

    /// Returns the cluster that the archive belongs to.
    pub fn cluster(&self) -> Option<String> {
        let of_files = || self.archive.op_files.iter().rev().find_map(|number| self.archive.head(*number));
        self.end().cloned().or_else(of_files).map(|head| head.cluster)
    }

    /// Returns the end of the archive, as the header that the next op file would get. Returns `None` if no op file can be
    /// continued.
    pub fn end(&self) -> Option<&OpFileHead> {
        self.last.as_ref().map(|last| &last.end)
    }

    /// Begins a new op file that starts at the version vector in `answer`, a node's response. This leaves a gap in the archive: the
    /// ops between the previous end and that vector are missing.
    pub fn restart_at(&mut self, answer: &FetchedOps) -> Result<(), BackupError> {
        let start = ArchivedMoment { vector: answer.vector.clone(), time: answer.time, horizon: WallMs(0) };
        self.begin_file(OpFileHead {
            cluster: answer.cluster.clone(),
            start,
            follows: false,
            previous_bytes: 0,
            backup: None,
        })
    }

    /// Durably stores a response that continues from the archive's [end](Self::end). After an error, nothing of the
    /// response is stored.
    pub fn append(&mut self, answer: &FetchedOps) -> Result<(), BackupError> {
        let last = self.last.as_ref().expect("an answer continues an end");
        let horizon = if answer.supply == OpSupply::All { answer.horizon } else { WallMs(0) };
        let before = &last.end.start;
        if answer.ops.0.is_empty()
            && answer.time.0.abs_diff(before.time.0) < IDLE_MS
            && horizon < before.horizon.plus(IDLE_MS)
        {
            return Ok(());
        }
        // The horizon is the time up to which the archive is complete. Ignore the previous one if it lies after the response's
        // time, because it then came from a clock that was ahead.
        let known = Some(before.horizon).filter(|known| *known <= answer.time.plus(TOLERANCE_MS)).unwrap_or_default();
        let horizon = horizon.max(known).min(answer.time);
        let end = ArchivedMoment { vector: answer.vector.clone(), time: answer.time, horizon };
        if last.bytes >= FILE_BYTES || answer.time.0.abs_diff(last.began.0) >= FILE_MS {
            self.continue_in_new_file(None)?;
        }
        let batch = OpFileFrame::Batch(self.batch_of(answer, end.clone())?);
        let last = self.last.as_mut().expect("an answer continues an end");
        let path = self.archive.path(last.number, OPS);
        if files::check_same_file(&path, &last.file).is_err() {
            self.last = None;
            return Err(BackupError::incomplete(&path, "was deleted, moved or replaced"));
        }
        last.append(&batch).map_err(BackupError::file(&path))?;
        last.end.start = end;
        Ok(())
    }

    fn batch_of(&mut self, answer: &FetchedOps, end: ArchivedMoment) -> Result<ArchivedBatch, BackupError> {
        let directory = &self.archive.directory;
        let mut ranges = BTreeMap::new();
        let mut flushes = Vec::new();
        for op in answer.ops.decoded() {
            let op = op.map_err(|error| {
                BackupError::incomplete(directory, format!("needs a backup agent of the nodes' release: {error}"))
            })?;
            ranges.entry(op.dot.origin).or_insert((op.dot, 0)).1 = op.dot.counter;
            flushes.extend(KeyDeletes::of_flush(&op));
            self.ancestry.insert(op.dot.origin, &op.parents);
        }
        let compressed =
            zstd::bulk::compress(&answer.ops.0, COMPRESSION_LEVEL).map_err(BackupError::file(directory))?;
        Ok(ArchivedBatch { end, ranges: ranges.into_values().collect(), flushes, compressed })
    }

    /// Whether a new backup is due: no backup precedes the newest op files, or the op files since the last backup are larger than
    /// both that backup and `MIN_CHAIN_BYTES`.
    pub fn needs_chain(&self) -> bool {
        let Some(last) = &self.last else { return false };
        let backup = last.end.backup.and_then(|number| self.archive.path(number, BACKUP).metadata().ok());
        backup.is_none_or(|backup| self.chain_bytes + last.bytes > backup.len().max(MIN_CHAIN_BYTES))
    }

    /// Begins a new chain (a backup and the op files that follow it) at the archive's [end](Self::end). The caller must take the
    /// backup after this call, from a node that has all ops of the archive, such as the node whose response was appended last.
    pub fn begin_chain(&mut self) -> Result<BegunChain, BackupError> {
        let start = self.end().expect("a chain begins at an end").start.vector.clone();
        self.continue_in_new_file(None)?;
        self.ancestry = Ancestry::new();
        let number = self.archive.last_number();
        Ok(BegunChain { backup: BackupFile::create_compressed(&self.archive.path(number, BACKUP))?, number, start })
    }

    /// Whether the op files have caught up with the new `backup`, and so have all its ops. Until then, these ops may be lost if
    /// their node fails.
    pub fn has_reached(&self, backup: &BackupHead) -> bool {
        let mut ancestry = backup.state.ancestry.clone();
        self.ancestry.iter().for_each(|(origin, parents)| ancestry.insert(origin, parents));
        self.end().is_some_and(|end| ancestry.includes(&end.start.vector, &backup.state.vector))
    }

    /// Gives the backup its final name, and begins an op file whose header refers to the backup. Call this before
    /// [`restart_at`](Self::restart_at) leaves a gap in the archive.
    pub fn finish_chain(&mut self, chain: BegunChain) -> Result<BackupSummary, BackupError> {
        let summary = chain.backup.finish()?;
        self.archive.backups.insert(chain.number);
        self.continue_in_new_file(Some(chain.number))?;
        Ok(summary)
    }

    fn continue_in_new_file(&mut self, new_backup: Option<u64>) -> Result<(), BackupError> {
        let Some(end) = self.end().cloned() else { return Ok(()) };
        self.begin_file(OpFileHead { follows: true, backup: new_backup.or(end.backup), ..end })
    }

    fn begin_file(&mut self, head: OpFileHead) -> Result<(), BackupError> {
        let head = OpFileHead { previous_bytes: self.last.as_ref().map_or(0, |last| last.bytes), ..head };
        let number = self.archive.last_number() + 1;
        let path = self.archive.path(number, OPS);
        let bytes = OpFileFrame::Head(head.clone()).encode();
        let file = files::create_with_mode(&self.archive.directory, UNFINISHED_OPS, &path, &[&bytes], PRIVATE)
            // After an error, the writer keeps appending to the previous file, so the new file must not exist.
            .inspect_err(|_| _ = fs::remove_file(&path))
            .map_err(BackupError::file(&self.archive.directory))?;
        if let Some(last) = &mut self.last {
            // The `End` frame only lets readers notice a loss of the new file. The archive is valid without the frame, so an
            // error is ignored.
            let _ = last.append(&OpFileFrame::End);
        }
        self.archive.op_files.insert(number);
        self.set_last(GrowingFile { number, file, bytes: bytes.len() as u64, began: head.start.time, end: head });
        Ok(())
    }

    fn set_last(&mut self, last: GrowingFile) {
        let chain = last.end.backup.unwrap_or(last.number)..last.number;
        self.chain_bytes = chain.filter_map(|number| Some(self.archive.path(number, OPS).metadata().ok()?.len())).sum();
        self.last = Some(last);
    }
}

impl GrowingFile {
    fn append(&mut self, frame: &OpFileFrame) -> io::Result<()> {
        let bytes = frame.encode();
        let written = self.file.write_all_at(&bytes, self.bytes).and_then(|()| self.file.sync_data());
        // If the truncation fails, too, the bytes remain as a torn frame, which the next frame overwrites.
        written.inspect_err(|_| _ = self.file.set_len(self.bytes))?;
        self.bytes += bytes.len() as u64;
        Ok(())
    }
}

fn open_lock(directory: &Path) -> io::Result<File> {
    if !directory.exists() {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    }
    File::options().create(true).truncate(false).write(true).mode(PRIVATE).open(directory.join(LOCK))
}
