//! Value files: a large value is written only once, to the op log, and its key's record points there. The directory of the keys has a
//! hard link to each such log segment. That link is a *value file*, and it outlives the trimming of the log.
//!
//! The store counts the bytes of each file that records point to, and saves the counts with each checkpoint. A count may
//! be too high if a record was damaged, but never too low. [`value_file_gc`](super::value_file_gc) frees the files with low counts.

use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use causeway_protocol::causality::Dot;
use causeway_protocol::format;
use causeway_protocol::format::siblings::ValuePointer;
use parking_lot::Mutex;

use crate::batch::{CommitBatch, LargeValue};
use crate::disk::engine::SeqNo;
use crate::oplog::DurableCommit;
use crate::read_speed::USUAL_LOOKUP;
use crate::{ReadSpeed, StorageError, files};

pub(crate) const DIRECTORY: &str = "large";
const UNFINISHED: &str = "new";
/// This many of the newest files stay open, so that a backup can read them even if another process has deleted the data directory.
const MAX_OPEN_FILES: usize = 64;

/// The pointers to the large values of a commit, keyed by the dot of the op and the client's key.
pub(crate) type NewPointers<'a> = HashMap<(Dot, &'a str), ValuePointer>;

pub(crate) fn pointers<'a>(batch: &'a CommitBatch, commit: &DurableCommit) -> NewPointers<'a> {
    let pointers = batch.large_values.iter().map(|value| {
        let LargeValue { op, offset, length, checksum, .. } = *value;
        let dot = batch.ops[op].dot;
        let (file, _) = commit.file();
        ((dot, &*value.key), ValuePointer { dot, file, offset: commit.offset(op) + offset, length, checksum })
    });
    pointers.collect()
}

pub(crate) struct ValueFiles {
    directory: PathBuf,
    state: Mutex<ValueFileState>,
    speed: Arc<ReadSpeed>,
}

#[derive(Default)]
struct ValueFileState {
    /// The usage of each file, keyed by the position of the file's first op.
    files: BTreeMap<u64, FileUsage>,
    /// The last log segment to which this process tried to create a hard link, and whether that worked.
    last_link: Option<(u64, bool)>,
    open: BTreeMap<u64, Arc<File>>,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct FileUsage {
    /// How many bytes of the file are in use: the total size of the values that the current records of keys point to.
    pub(crate) used: u64,
    /// The sequence number of the last write that lowered `used`. 0 if no write has lowered it since the store was opened.
    pub(crate) lowered: SeqNo,
    /// The length of the file, once it is known to be final.
    pub(crate) length: Option<u64>,
    /// Whether [`value_file_gc`](super::value_file_gc) is done copying values from this file: it has reached the end, or an error.
    pub(crate) is_searched: bool,
}

impl ValueFiles {
    /// Finds the value files in the engine's directory `keys`. All files count as unused until the call of
    /// [`restore`](Self::restore).
    pub(crate) fn open(keys: &Path, speed: Arc<ReadSpeed>) -> io::Result<Self> {
        let directory = keys.join(DIRECTORY);
        let mut state = ValueFileState::default();
        for entry in files::entries(&directory)? {
            let file = entry.file_name().to_str().and_then(|name| name.parse::<u64>().ok());
            state.files.extend(file.map(|file| (file, FileUsage::default())));
        }
        let newest: Vec<u64> = state.files.keys().rev().take(MAX_OPEN_FILES).copied().collect();
        let files = Self { directory, state: state.into(), speed };
        newest.into_iter().for_each(|file| files.keep_open(file));
        Ok(files)
    }

    /// Opens a file and keeps its handle. Ignores an error, because a later read of the file reports it.
    fn keep_open(&self, file: u64) {
        let Ok(handle) = File::open(self.path(file)) else { return };
        let open = &mut self.state.lock().open;
        open.insert(file, handle.into());
        if open.len() > MAX_OPEN_FILES {
            open.pop_first();
        }
    }

    /// Opens a file for a read. If that fails because the whole directory of the keys was deleted, uses the handle from
    /// [`keep_open`](Self::keep_open). If only this file is missing, returns the error, so that the store counts as damaged and a
    /// peer repairs it.
    fn handle(&self, file: u64) -> io::Result<Arc<File>> {
        File::open(self.path(file)).map(Arc::new).or_else(|error| {
            let are_keys_gone = self.directory.parent().is_some_and(|keys| !keys.exists());
            self.state.lock().open.get(&file).filter(|_| are_keys_gone).cloned().ok_or(error)
        })
    }

    /// Returns the used bytes of each file, encoded to be stored with a checkpoint. Returns `None` if there are no files.
    pub(crate) fn save(&self) -> Option<Vec<u8>> {
        let files = &self.state.lock().files;
        let used = files.iter().map(|(file, usage)| (*file, usage.used)).filter(|(_, used)| *used > 0);
        (!files.is_empty()).then(|| format::file_usage::encode(&used.collect()))
    }

    pub(crate) fn restore(&self, saved: &[u8]) -> Result<(), StorageError> {
        let saved = format::file_usage::decode(saved).map_err(|error| StorageError::damaged("the store", error))?;
        self.state
            .lock()
            .files
            .extend(saved.into_iter().map(|(file, used)| (file, FileUsage { used, ..Default::default() })));
        Ok(())
    }

    /// Creates a hard link to the log segment of a commit. Returns whether records may point into the segment, which they can't on a
    /// file system without hard links.
    pub(crate) fn link(&self, commit: &DurableCommit) -> bool {
        let (file, source) = commit.file();
        let last = self.state.lock().last_link;
        if let Some((_, worked)) = last.filter(|(last, _)| *last == file) {
            return worked;
        }
        let outcome = self.create_link(source, &self.path(file)).map_err(|error| files::named(&self.path(file), error));
        if let (Err(error), None | Some((_, true))) = (&outcome, last) {
            tracing::warn!("can't make a hard link to the op log, so large values are written twice: {error}");
        }
        self.keep_open(file);
        let mut state = self.state.lock();
        state.files.entry(file).or_default();
        state.last_link = Some((file, outcome.is_ok()));
        outcome.is_ok()
    }

    fn create_link(&self, source: &Path, link: &Path) -> io::Result<()> {
        fs::create_dir_all(&self.directory)?;
        // The link may already exist as a separate file, if the data directory was copied. That file would miss all later commits to
        // the segment, so replace it with a real link.
        let inode = fs::metadata(source)?.ino();
        if !fs::metadata(link).is_ok_and(|found| found.ino() == inode) {
            let unfinished = self.directory.join(UNFINISHED);
            files::remove_file(&unfinished)?;
            fs::hard_link(source, &unfinished)?;
            fs::rename(&unfinished, link)?;
        }
        self.directory.ancestors().take(2).try_for_each(files::sync_dir)
    }

    /// Updates the usage of the files, after the write `seqno` has changed the pointers of a record from `before` to `after`.
    pub(crate) fn count(&self, before: &[ValuePointer], after: &[ValuePointer], seqno: SeqNo) {
        let files = &mut self.state.lock().files;
        for added in after.iter().filter(|pointer| !before.contains(pointer)) {
            files.entry(added.file).or_default().used += u64::from(added.length);
        }
        for removed in before.iter().filter(|pointer| !after.contains(pointer)) {
            let usage = files.entry(removed.file).or_default();
            usage.used = usage.used.checked_sub(removed.length.into()).expect("the pointer was counted");
            usage.lowered = seqno;
        }
    }

    pub(super) fn read(&self, key: &str, pointer: ValuePointer) -> Result<Vec<u8>, StorageError> {
        let path = self.path(pointer.file);
        let mut bytes = vec![0; pointer.length as usize];
        // The time that this read takes if it does not reach the disk: the kernel copies at least one byte per nanosecond from the
        // page cache.
        let usual = USUAL_LOOKUP + Duration::from_nanos(pointer.length.into());
        let read = || self.handle(pointer.file)?.read_exact_at(&mut bytes, pointer.offset);
        let problem = match self.speed.read(usual, read) {
            Ok(()) if crc32fast::hash(&bytes) == pointer.checksum => return Ok(bytes),
            Ok(()) => "does not match its checksum",
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof) => {
                "is missing"
            }
            Err(error) => return Err(StorageError::File(files::named(&path, error))),
        };
        Err(StorageError::damaged_key(key, "a key", format!("its value in {} {problem}", path.display())))
    }

    /// Returns the *sparse* files, which are worth freeing. A file is sparse if it was trimmed from the log, which starts after the
    /// position `log_start`, and more than half of it is garbage. For a file with at most `spare_bytes` of live values, a sixteenth
    /// of garbage is enough.
    pub(crate) fn sparse(&self, log_start: u64, spare_bytes: u64) -> Vec<(u64, FileUsage)> {
        let mut state = self.state.lock();
        let sparse = state.files.range_mut(..=log_start).filter_map(|(file, usage)| {
            usage.length = usage.length.or_else(|| Some(fs::metadata(self.path(*file)).ok()?.len()));
            let min_unused = if usage.used <= spare_bytes { usage.used / 15 } else { usage.used };
            let is_sparse = !usage.is_searched && Some(usage.used + min_unused) < usage.length;
            (usage.used == 0 || is_sparse).then_some((*file, *usage))
        });
        sparse.collect()
    }

    pub(crate) fn used_bytes(&self) -> u64 {
        self.state.lock().files.values().map(|usage| usage.used).sum()
    }

    pub(crate) fn is_used(&self, file: u64) -> bool {
        self.state.lock().files.get(&file).is_some_and(|usage| usage.used > 0)
    }

    pub(crate) fn record_searched(&self, file: u64) {
        self.state.lock().files.entry(file).and_modify(|usage| usage.is_searched = true);
    }

    /// Forgets an unused file. If the caller does not remove it, the next start finds it again.
    pub(crate) fn forget(&self, file: u64) {
        let mut state = self.state.lock();
        state.files.remove(&file);
        state.open.remove(&file);
    }

    pub(crate) fn path(&self, file: u64) -> PathBuf {
        self.directory.join(format!("{file:020}"))
    }
}
