//! Frees the [value files](super::value_files) that are [sparse](Engine::sparse_files): copies their remaining values into the
//! tables, and then deletes them. This runs between commits, in short rounds.

use causeway_protocol::format;
use causeway_protocol::replica::Checkpoint;
use causeway_protocol::types::Value;

use crate::disk::directory::generation::FileRemover;
use crate::disk::engine::Engine;
use crate::oplog::LogFileReader;
use crate::{StorageError, files};

/// Commits help to empty the queued files only if more than this many are queued. Waiting often pays off: clients may soon overwrite
/// a file's remaining values, and the file can then be deleted without being read.
const MAX_WAITING_FILES: usize = 4;

#[derive(Default)]
pub(crate) struct ValueFileGc {
    /// The files to empty, in descending order of their used bytes. The last one is emptied first.
    queue: Vec<u64>,
    current: Option<(u64, LogFileReader)>,
}

impl ValueFileGc {
    /// Deletes the files that nothing needs any more, and chooses the next ones to empty.
    pub(crate) fn plan(&mut self, engine: &Engine, log_start: u64, checkpoint: &Checkpoint, remover: &FileRemover) {
        let (unused, mut sparse): (Vec<_>, Vec<_>) =
            engine.sparse_files(log_start).into_iter().partition(|(_, usage)| usage.used == 0);
        sparse.sort_by_key(|(_, usage)| std::cmp::Reverse(usage.used));
        self.queue = sparse.into_iter().map(|(file, _)| file).collect();

        if unused.iter().any(|(_, usage)| engine.buffer().has_write(usage.lowered)) {
            engine.seal_for_maintenance(checkpoint);
        }
        let settled = engine.settled();
        let mut paths = Vec::new();
        for (file, _) in unused.into_iter().filter(|(_, usage)| usage.lowered <= settled) {
            // Closes the file, because a deleted file keeps its disk space while it is open.
            self.current.take_if(|(current, _)| *current == file);
            engine.files.forget(file);
            paths.push(engine.files.path(file));
        }
        if !paths.is_empty() {
            remover.begin(move || {
                for error in paths.iter().filter_map(|path| files::remove_file(path).err()) {
                    tracing::warn!("an unused file of large values stays until a restart: {error}");
                }
            });
        }
    }

    pub(crate) fn is_behind(&self) -> bool {
        self.queue.len() > MAX_WAITING_FILES
    }

    /// Copies the live values from about `bytes` of the queued files into the engine. Stops early when the write buffer is full. A
    /// file that can't be read stays until clients have replaced its values.
    pub(crate) fn advance(&mut self, engine: &Engine, mut bytes: usize) {
        while bytes > 0 && !engine.is_full() {
            let Some(file) = self.current.as_ref().map(|(file, _)| *file).or_else(|| self.queue.pop()) else { return };
            match self.copy_next_op(engine, file) {
                Ok(Some(read)) => bytes = bytes.saturating_sub(read),
                ended => {
                    if let Err(error) = ended {
                        tracing::warn!("can't free a file of large values: {error}");
                    }
                    engine.files.record_searched(file);
                    self.queue.retain(|queued| *queued != file);
                    self.current = None;
                }
            }
        }
    }

    /// Reads the next op of a value file (a segment of the log), and copies its large values that are still in use into the engine.
    /// Returns the size of that op, or `None` if the file is done.
    fn copy_next_op(&mut self, engine: &Engine, file: u64) -> Result<Option<usize>, StorageError> {
        if !engine.files.is_used(file) {
            return Ok(None);
        }
        let (_, reader) = match &mut self.current {
            Some(current) => current,
            none => none.insert((file, LogFileReader::open(&engine.files.path(file), file)?)),
        };
        let copy = |bytes: &[u8]| {
            if bytes.len() >= Value::LARGE_BYTES {
                let op = format::op::decode(bytes).map_err(|error| StorageError::damaged("an op", error))?;
                for entry in &op.entries {
                    if let Some(value) = entry.value.as_ref().filter(|value| value.large_bytes().is_some()) {
                        engine.replace_pointer(&entry.key, op.dot, value)?;
                    }
                }
            }
            Ok(bytes.len())
        };
        reader.next_op(copy)?.transpose()
    }
}
