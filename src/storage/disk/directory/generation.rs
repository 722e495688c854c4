//! A *generation* is one complete copy of the keys: an engine in its own directory. The op log names the current generation. Any
//! other generation is being built, or was replaced and is still read by snapshots.
//!
//! Promises: if the log does not name a generation, its files are removed when its last reader ends. If the process is killed before
//! that, the next start removes them.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use parking_lot::Mutex;

use super::LockedDirectory;
use crate::StorageError;
use crate::damage::{DamageCount, DamageTracker};
use crate::disk::DiskOptions;
use crate::disk::caches::empty_ranges::EmptyRanges;
use crate::disk::caches::hot_keys::HotKeyCache;
use crate::disk::engine::Engine;
use crate::disk::migration::reap_index::StaleReapKeys;
use crate::disk::values::pages::PageCache;
use crate::files::{self, FileResult};

/// The name of the directory that holds the first [generation](self) of the keys.
pub(crate) const KEYS: &str = "keys";

pub(crate) struct Generation {
    pub(crate) number: u64,
    path: PathBuf,
    /// `None` only while the generation is being dropped.
    engine: Option<Engine>,
    /// Whether the op log names this generation as the current one. If not, dropping the generation removes its files.
    stays: AtomicBool,
    remover: Arc<FileRemover>,
}

/// The [generation](self) of the keys that serves reads and writes, together with its caches.
pub(crate) struct KeyStore {
    pub(crate) generation: Generation,
    pub(crate) hot: HotKeyCache,
    pub(crate) pages: PageCache,
    pub(crate) empty_ranges: Arc<EmptyRanges>,
    pub(crate) stale_reap_keys: StaleReapKeys,
}

/// Removes files on background threads. The last reader of a generation may be a thread that serves requests, which must not block.
#[derive(Default)]
pub(crate) struct FileRemover(Mutex<Vec<JoinHandle<()>>>);

/// Opens and creates the [generations](self) of the keys in the directory `store`, and holds what their engines share.
pub(crate) struct Generations {
    pub(crate) store: PathBuf,
    pub(crate) directory: Arc<LockedDirectory>,
    pub(crate) options: DiskOptions,
    pub(crate) remover: Arc<FileRemover>,
    pub(crate) found: DamageCount,
}

impl Generations {
    /// Opens the copy of the keys (the generation) that the op log names as the current one. If that is generation 0 and it does not
    /// exist, creates it.
    pub(crate) fn open(&self, number: u64) -> Result<Generation, StorageError> {
        let path = path(&self.store, number);
        if number > 0 && !path.try_exists().at(&path)? {
            return Err(StorageError::damaged("the store", format!("{} is missing", path.display())));
        }
        self.generation(number, path, true)
    }

    /// Creates an empty [generation](self). Dropping it removes its files, unless the op log has named it as the current one by then.
    pub(crate) fn create(&self, number: u64) -> Result<Generation, StorageError> {
        let path = path(&self.store, number);
        files::remove_dir(&path)?;
        let generation = self.generation(number, path, false)?;
        let _wait = self.directory.waits.begin();
        files::sync_dir(&self.store)?;
        Ok(generation)
    }

    fn generation(&self, number: u64, path: PathBuf, stays: bool) -> Result<Generation, StorageError> {
        let engine =
            Some(Engine::open(&path, self.directory.clone(), self.options, DamageTracker::new(self.found.clone()))?);
        Ok(Generation { number, path, engine, stays: AtomicBool::new(stays), remover: self.remover.clone() })
    }

    pub(crate) fn remove_others(&self, number: u64) -> io::Result<()> {
        for found in files::entries(&self.store)?.iter().map(|entry| entry.path()) {
            let other = found.extension().and_then(|number| number.to_str()?.parse().ok()).unwrap_or(0);
            if other != number && found == path(&self.store, other) {
                files::remove_dir(&found)?;
            }
        }
        Ok(())
    }
}

impl Generation {
    pub(crate) fn engine(&self) -> &Engine {
        self.engine.as_ref().expect("it is there until this is dropped")
    }

    pub(crate) fn check_in_place(&self) -> io::Result<()> {
        files::check_exists(&self.path)
    }

    /// Sets whether the op log names this copy of the keys as the current one. Only then do its files stay when it is dropped.
    pub(crate) fn stays(&self, stays: bool) {
        self.stays.store(stays, Ordering::SeqCst);
    }
}

impl Drop for Generation {
    fn drop(&mut self) {
        if self.stays.load(Ordering::SeqCst) {
            return;
        }
        let engine = self.engine.take();
        let path = self.path.clone();
        self.remover.begin(move || {
            drop(engine);
            if let Err(error) = files::remove_dir(&path) {
                tracing::warn!(path = %path.display(), "can't remove an unused directory of keys: {error}");
            }
        });
    }
}

impl KeyStore {
    pub(crate) fn new(generation: Generation, options: DiskOptions) -> Self {
        Self {
            generation,
            hot: HotKeyCache::new(options.hot_bytes),
            pages: PageCache::new(options.page_bytes),
            empty_ranges: Arc::default(),
            stale_reap_keys: StaleReapKeys::default(),
        }
    }

    pub(crate) fn engine(&self) -> &Engine {
        self.generation.engine()
    }
}

impl FileRemover {
    pub(crate) fn begin(&self, work: impl FnOnce() + Send + 'static) {
        match thread::Builder::new().name("remove".to_owned()).spawn(work) {
            Ok(thread) => {
                let mut threads = self.0.lock();
                // Forgets finished threads: a store may outlive any number of generations.
                threads.extract_if(.., |thread| thread.is_finished()).for_each(join);
                threads.push(thread);
            }
            Err(error) => tracing::warn!("unused files stay until a restart: {error}"),
        }
    }

    /// Waits for the deletions that have begun.
    pub(crate) fn wait(&self) {
        let threads = std::mem::take(&mut *self.0.lock());
        threads.into_iter().for_each(join);
    }
}

fn join(thread: JoinHandle<()>) {
    if thread.join().is_err() {
        tracing::error!("a thread that removes unused files panicked");
    }
}

fn path(store: &Path, number: u64) -> PathBuf {
    if number == 0 { store.join(KEYS) } else { store.join(format!("{KEYS}.{number}")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finished_remover_threads_are_forgotten() {
        let remover = FileRemover::default();
        for _ in 0..3 {
            remover.begin(|| {});
            while remover.0.lock().iter().any(|thread| !thread.is_finished()) {
                thread::yield_now();
            }
        }
        assert_eq!(remover.0.lock().len(), 1);
    }
}
