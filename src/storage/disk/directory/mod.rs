//! The data directory: its identity, its lock, and durable changes to its files.

pub(super) mod generation;
mod membership;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use causeway_protocol::format::identity::{self, StoredIdentity, StoredRemovals};
use causeway_protocol::replica::{ClusterId, DatabaseSet};
use parking_lot::Mutex;

use super::journal::JOURNAL;
use super::{STORE, migration};
use crate::files::{self, FileResult};
use crate::oplog::LogSyncs;
use crate::{
    DiskSpace, DiskWaits, LogId, OpenError, REDIS_FILE_REMEDY, ReadSpeed, StorageError, StoreIdentity, has_redis_name,
};

pub(super) const IDENTITY: &str = "identity";
const UNFINISHED_IDENTITY: &str = "identity.new";
const LOCK: &str = "lock";
/// The subdirectory in which a backup is restored.
pub(super) const RESTORING: &str = "causeway-restoring";

/// The files that a start leaves if it is interrupted before it writes the identity. A directory with no others counts as unused.
const IGNORED_NAMES: [&str; 2] = [LOCK, UNFINISHED_IDENTITY];

/// A directory that this process has locked.
pub(crate) struct LockedDirectory {
    path: PathBuf,
    /// The content of the identity file.
    pub(super) identity: Mutex<StoredIdentity>,
    /// Held while the identity file is written, so that readers of `identity` never wait for the disk.
    updating: Mutex<()>,
    /// Whether this process has found the directory unused. No older release has then written to it.
    pub(super) was_unused: bool,
    /// Whether the options allow compressed tables, and all members could open them.
    pub(super) may_begin_compression: AtomicBool,
    pub(super) waits: Arc<DiskWaits>,
    pub(super) read_speed: Arc<ReadSpeed>,
    has_hard_links: OnceLock<bool>,
    /// The syncs of the op log. The log and the engines of all generations share this state.
    pub(super) log_syncs: Arc<LogSyncs>,
    /// The lock file. The directory stays locked while this file is open.
    lock: File,
}

/// Locks the directory for this process, if it belongs to `identity`. An unused directory gets that identity.
pub(super) fn claim(path: &Path, identity: &StoreIdentity) -> Result<LockedDirectory, OpenError> {
    // Checks before the lock file is created, so that a rejected directory stays unchanged.
    check(path, identity)?;
    let lock = lock(path)?;
    let existing = check(path, identity)?;
    let was_unused = existing.is_none();
    let stored = match existing {
        Some(found) => {
            remove_restored(path).map_err(|error| io_error(path, error))?;
            if let Some(file) = redis_file(path) {
                tracing::warn!("{} is ignored. It {REDIS_FILE_REMEDY}", file.display());
            }
            found
        }
        None => begin(path, identity).map_err(|error| io_error(path, error))?,
    };
    let waits = Arc::<DiskWaits>::default();
    Ok(LockedDirectory {
        path: path.to_owned(),
        identity: Mutex::new(stored),
        updating: Mutex::default(),
        was_unused,
        may_begin_compression: AtomicBool::new(false),
        read_speed: ReadSpeed::new(waits.clone()).into(),
        waits,
        has_hard_links: OnceLock::new(),
        log_syncs: Arc::default(),
        lock,
    })
}

/// Locks a directory in which a backup can be restored: an unused one, or one with an [unfinished
/// restore](super::rebuild::directory_builder).
pub(super) fn reserve(path: &Path) -> Result<File, OpenError> {
    let check = || match check_empty(path) {
        Err(OpenError::Restoring { .. }) => Ok(()),
        other => other,
    };
    check()?;
    let lock = lock(path)?;
    check()?;
    Ok(lock)
}

/// Drops the cluster id of a stopped node's directory, and keeps its data. Returns the dropped id.
pub fn reset_cluster_id(path: &Path) -> Result<Option<ClusterId>, OpenError> {
    let file = path.join(IDENTITY);
    let read = || migration::read_identity(path, &fs::read(&file).map_err(|error| io_error(&file, error))?);
    // Reads the identity before the lock file is created, so that a directory that is no data directory stays unchanged.
    read()?;
    let _lock = lock(path)?;
    let stored = read()?;
    let changed = StoredIdentity { cluster_id: None, is_restored: false, ..stored.clone() };
    write_identity(path, &changed).map_err(|error| io_error(path, error))?;
    Ok(stored.cluster_id)
}

/// Returns the session databases with which a node last ran on a directory. Ignores errors, because opening the
/// directory reports them.
pub fn stored_sessions(path: &Path) -> DatabaseSet {
    let stored = fs::read(path.join(IDENTITY)).ok().and_then(|bytes| identity::decode(&bytes).ok());
    DatabaseSet(stored.and_then(|stored| stored.sessions).unwrap_or(0))
}

/// Removes the subdirectory in which a backup was restored.
pub(super) fn remove_restored(path: &Path) -> io::Result<()> {
    files::remove_dir(&path.join(RESTORING))
}

impl LockedDirectory {
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn log_id(&self) -> LogId {
        LogId(self.identity.lock().log)
    }

    /// Whether the file system has hard links that [value files](super::values::value_files) can use. The first call tests it.
    pub(super) fn has_hard_links(&self) -> bool {
        *self.has_hard_links.get_or_init(|| are_links_coherent(&self.path.join(STORE)))
    }

    pub(super) fn sync_log(&self) -> io::Result<()> {
        let _wait = self.waits.begin();
        self.log_syncs.sync()
    }

    pub(super) fn check_in_place(&self) -> io::Result<()> {
        files::check_exists(&self.path.join(IDENTITY))?;
        self.check_lock()
    }

    /// Checks that the path still leads to the directory that this process has locked.
    pub(super) fn check_lock(&self) -> io::Result<()> {
        files::check_same_file(&self.path.join(LOCK), &self.lock)
    }

    pub(super) fn is_new(&self) -> bool {
        self.identity.lock().is_new
    }

    pub(super) fn set_new(&self, is_new: bool) -> io::Result<()> {
        if self.is_new() == is_new { Ok(()) } else { self.update(|identity| identity.is_new = is_new) }
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut StoredIdentity)) -> io::Result<()> {
        let _updating = self.updating.lock();
        let _wait = self.waits.begin();
        let mut changed = self.identity.lock().clone();
        change(&mut changed);
        write_identity(&self.path, &changed)?;
        *self.identity.lock() = changed;
        Ok(())
    }
}

/// Checks that the directory belongs to `identity`. Returns the content of its identity file, or `None` if the directory is unused.
fn check(path: &Path, identity: &StoreIdentity) -> Result<Option<StoredIdentity>, OpenError> {
    let bytes = match fs::read(path.join(IDENTITY)) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return check_empty(path).map(|()| None);
        }
        Err(error) => return Err(io_error(&path.join(IDENTITY), error)),
    };
    let stored = migration::read_identity(path, &bytes)?;
    let found = StoreIdentity { cluster: stored.cluster.clone(), node: stored.node };
    if found != *identity {
        return Err(OpenError::OtherIdentity { path: path.to_owned(), found, expected: identity.clone() });
    }
    Ok(Some(stored))
}

/// Checks that a directory without an identity is unused.
fn check_empty(path: &Path) -> Result<(), OpenError> {
    let entries = files::entries(path).map_err(|error| io_error(path, error))?;
    let names: BTreeSet<_> = entries.iter().map(|entry| entry.file_name()).collect();
    let path = path.to_owned();
    let has = |wanted: &str| names.iter().any(|name| name == wanted);
    let restored: &[&str] = if has(RESTORING) { &[RESTORING, STORE] } else { &[] };
    let foreign = names.iter().find(|name| !restored.iter().chain(&IGNORED_NAMES).any(|known| name == known));
    match foreign {
        _ if has(IDENTITY) => Err(OpenError::NotEmpty { path }),
        Some(name) => match redis_file(&path) {
            Some(file) => Err(OpenError::RedisFile { file }),
            None => Err(OpenError::Foreign { path, name: name.into() }),
        },
        None if has(RESTORING) => Err(OpenError::Restoring { path }),
        None => Ok(()),
    }
}

fn redis_file(directory: &Path) -> Option<PathBuf> {
    files::entries(directory).ok()?.iter().map(fs::DirEntry::path).find(|path| has_redis_name(path))
}

/// Creates the directory if it is missing, locks it, and syncs all its data. A killed process may have left file names and contents
/// that are only in the page cache. A power cut would lose them, and with them all later writes that depend on them.
fn lock(path: &Path) -> Result<File, OpenError> {
    fs::create_dir_all(path).and_then(|()| files::check_writable(path)).map_err(|error| io_error(path, error))?;
    let lock = path.join(LOCK);
    let open = File::options().create(true).truncate(false).write(true).open(&lock);
    let file = open.map_err(|error| io_error(&lock, error))?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => return Err(OpenError::InUse { path: path.to_owned() }),
        Err(TryLockError::Error(error)) => return Err(io_error(&lock, error)),
    }
    let synced = [IDENTITY, JOURNAL, STORE].iter().try_for_each(|name| files::sync_all(&path.join(name)));
    synced.and_then(|()| files::sync_path(path)).map_err(|error| io_error(path, error))?;
    Ok(file)
}

/// Writes the identity file of a new directory, with a new random id for the log.
fn begin(path: &Path, identity: &StoreIdentity) -> io::Result<StoredIdentity> {
    let log = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
    let StoreIdentity { cluster, node } = identity.clone();
    let stored = StoredIdentity {
        format: migration::BASE_FORMAT,
        cluster,
        node,
        log,
        peer_versions: BTreeMap::new(),
        is_new: true,
        peer_caches: BTreeMap::new(),
        peer_sessions: BTreeMap::new(),
        peer_cache_bytes: BTreeMap::new(),
        removals: StoredRemovals::default(),
        awaits_first_start: false,
        is_loading: true,
        cluster_id: None,
        is_restored: false,
        sessions: None,
    };
    write_identity(path, &stored)?;
    Ok(stored)
}

/// Writes the identity atomically.
fn write_identity(path: &Path, stored: &StoredIdentity) -> io::Result<()> {
    files::create(path, UNFINISHED_IDENTITY, &path.join(IDENTITY), &identity::encode(stored)).map(drop)
}

/// How many times the test of hard links writes and reads. A file system's stale cache may expire just before one read by chance, but
/// not before all reads.
const LINK_TEST_ROUNDS: u8 = 8;

/// Returns whether both names of a hard link show each write at once. Logs the reason if not.
/// FUSE file systems such as bindfs and mergerfs cache the length and the content of each name separately, so a reader of one name
/// misses what the log appends under the other.
fn are_links_coherent(directory: &Path) -> bool {
    let names = ["link-test.1", "link-test.2"].map(|name| directory.join(name));
    let remove = || names.iter().try_for_each(|name| files::remove_file(name));
    let outcome = remove().and_then(|()| shows_writes(&names[0], &names[1]));
    let problem = match remove().and(outcome) {
        Ok(true) => return true,
        Ok(false) => "this file system does not show a write under both names".to_owned(),
        Err(error) => error.to_string(),
    };
    tracing::warn!("can't make a hard link to the op log, so large values are written twice: {problem}");
    false
}

fn shows_writes(written: &Path, link: &Path) -> io::Result<bool> {
    let file = files::create_empty(written)?;
    fs::hard_link(written, link)?;
    for round in 1..=LINK_TEST_ROUNDS {
        // Like a commit, this overwrites a part of the file, and lengthens it.
        let bytes = vec![round; round.into()];
        file.write_all_at(&bytes, 0).at(written)?;
        let mut found = vec![0; bytes.len()];
        match File::open(link).and_then(|link| link.read_exact_at(&mut found, 0)) {
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => return Err(error).at(link),
            Ok(()) if found == bytes => {}
            _ => return Ok(false),
        }
    }
    Ok(true)
}

/// The disk space that the store in a directory takes. A file with several names counts once.
pub(super) fn bytes(path: &Path) -> io::Result<u64> {
    bytes_without(&path.join(STORE), &mut BTreeSet::new())
}

fn bytes_without(path: &Path, counted: &mut BTreeSet<u64>) -> io::Result<u64> {
    let mut total = 0;
    for entry in files::entries(path)? {
        // The engine may remove files meanwhile.
        let inside = entry.metadata().and_then(|metadata| match metadata {
            _ if metadata.is_dir() => bytes_without(&entry.path(), counted),
            _ if metadata.nlink() > 1 && !counted.insert(metadata.ino()) => Ok(0),
            _ => Ok(metadata.blocks() * BLOCK_BYTES),
        });
        total += match inside {
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            other => other.at(&entry.path())?,
        };
    }
    Ok(total)
}

/// The unit of `st_blocks` in POSIX, whatever the file system's block size.
const BLOCK_BYTES: u64 = 512;

/// The size and free space of the file system that holds a directory.
pub(super) fn space(path: &Path) -> io::Result<DiskSpace> {
    let found = rustix::fs::statvfs(path).at(path)?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
    Ok(DiskSpace { size: bytes(found.f_blocks), free: bytes(found.f_bavail) })
}

/// Converts an I/O error into an `OpenError`. The result names `path`, unless the error already names a file.
pub(super) fn io_error(path: &Path, error: io::Error) -> OpenError {
    OpenError::Io { source: files::named(path, error) }
}

/// Converts a `StorageError` that occurred while the store at `path` was opened into an `OpenError`.
pub(super) fn unusable(path: &Path, error: StorageError) -> OpenError {
    let path = path.to_owned();
    match error {
        StorageError::Engine(problem) | StorageError::Unfit(problem) => OpenError::Engine { path, problem },
        StorageError::ReadLimit => OpenError::Engine { path, problem: error.to_string() },
        StorageError::File(error) => io_error(&path, error),
        damaged @ StorageError::Damaged { .. } => OpenError::Damaged { path, problem: damaged.to_string() },
    }
}
