//! The data directory: its identity, its lock, and durable changes to its files.

use std::cell::Cell;
use std::ffi::OsString;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use super::STORE;
use crate::format::FormatError;
use crate::format::identity::{self, StoredIdentity};
use crate::storage::{DiskSpace, LogId, OpenError, StorageError, StoreIdentity, files};

/// The format of the directory: its files and their records.
///
/// Formats 1 and 2 were never released. Logs of format 3 were never trimmed, and its keys had one generation. Format 4
/// had all values of a key in one record.
pub(super) const FORMAT: u32 = 5;
/// The oldest format that can be opened, which upgrades it to the newest.
pub(super) const OLDEST_FORMAT: u32 = 3;

pub(super) const IDENTITY: &str = "identity";
const UNFINISHED_IDENTITY: &str = "identity.new";
const LOCK: &str = "lock";
/// The subdirectory in which a backup is restored.
pub(super) const RESTORING: &str = "causeway-restoring";

/// Names that an unused directory may have: from a start that was interrupted before it wrote the identity, or from
/// file systems, at the root of a volume.
const IGNORED_NAMES: [&str; 3] = [LOCK, UNFINISHED_IDENTITY, "lost+found"];

/// A directory that this process has locked.
pub(super) struct LockedDirectory {
    /// Holds the lock while it is open.
    pub(super) lock: Arc<File>,
    pub(super) log: LogId,
    /// The format that its identity names.
    format: Cell<u32>,
}

/// Locks the directory for this process, if it belongs to `identity`. An unused directory gets that identity.
pub(super) fn claim(path: &Path, identity: &StoreIdentity) -> Result<LockedDirectory, OpenError> {
    // Checked before the lock is created, so that a refused directory stays as it was.
    check(path, identity)?;
    create_dir_durably(path).map_err(|error| io_error(path, error))?;
    let lock = lock(path)?;
    let (log, format) = match check(path, identity)? {
        Some(found) => {
            remove_restored(path).map_err(|error| io_error(path, error))?;
            found
        }
        None => (begin(path, identity).map_err(|error| io_error(path, error))?, FORMAT),
    };
    Ok(LockedDirectory { lock: Arc::new(lock), log, format: Cell::new(format) })
}

/// Locks a directory in which a backup can be restored: an unused one, or one with an [unfinished
/// restore](super::directory_builder).
pub(super) fn reserve(path: &Path) -> Result<File, OpenError> {
    let check = || match check_empty(path) {
        Err(OpenError::Restoring { .. }) => Ok(()),
        other => other,
    };
    check()?;
    create_dir_durably(path).map_err(|error| io_error(path, error))?;
    let lock = lock(path)?;
    check()?;
    Ok(lock)
}

/// Removes the subdirectory in which a backup was restored.
pub(super) fn remove_restored(path: &Path) -> io::Result<()> {
    files::remove_dir(&path.join(RESTORING))
}

impl LockedDirectory {
    /// Makes the identity name the newest format. Must be called before the first file is written that only this format
    /// has.
    pub(super) fn upgrade(&self, path: &Path, identity: &StoreIdentity) -> io::Result<()> {
        let from = self.format.replace(FORMAT);
        if from != FORMAT {
            write_identity(path, identity, self.log)?;
            tracing::info!(from, to = FORMAT, "upgraded the data directory to the newest format");
        }
        Ok(())
    }
}

/// Checks that the directory belongs to `identity`. Returns its log's id and its format, or `None` if it is unused.
fn check(path: &Path, identity: &StoreIdentity) -> Result<Option<(LogId, u32)>, OpenError> {
    let bytes = match fs::read(path.join(IDENTITY)) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return check_empty(path).map(|()| None);
        }
        Err(error) => return Err(io_error(path, error)),
    };
    let newer = |found| OpenError::NewerFormat { path: path.to_owned(), found, newest: FORMAT };
    let StoredIdentity { format, cluster, node, log } = identity::decode(&bytes).map_err(|error| match error {
        FormatError::Version { found, .. } => newer(found.into()),
        other => OpenError::Damaged { path: path.to_owned(), problem: other.to_string() },
    })?;
    if format > FORMAT {
        return Err(newer(format));
    }
    if format < OLDEST_FORMAT {
        return Err(OpenError::OldFormat { path: path.to_owned(), found: format, oldest: OLDEST_FORMAT });
    }
    let found = StoreIdentity { cluster, node };
    if found != *identity {
        return Err(OpenError::OtherIdentity { path: path.to_owned(), found, expected: identity.clone() });
    }
    Ok(Some((LogId(log), format)))
}

/// Checks that a directory without an identity is unused.
fn check_empty(path: &Path) -> Result<(), OpenError> {
    let names = match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => Err(error),
    };
    let names = names.map_err(|error| io_error(path, error))?;
    let path = path.to_owned();
    let has = |wanted: &str| names.iter().any(|name| name == wanted);
    let has_others = |known: &[&str]| {
        let is_known = |name: &&OsString| known.iter().chain(&IGNORED_NAMES).any(|known| **name == **known);
        names.iter().any(|name| !is_known(&name))
    };
    if has(IDENTITY) {
        Err(OpenError::NotEmpty { path })
    } else if has(RESTORING) && !has_others(&[RESTORING, STORE]) {
        Err(OpenError::Restoring { path })
    } else if has_others(&[]) {
        Err(OpenError::Foreign { path })
    } else {
        Ok(())
    }
}

fn lock(path: &Path) -> Result<File, OpenError> {
    let open = File::options().create(true).truncate(false).write(true).open(path.join(LOCK));
    let file = open.map_err(|error| io_error(path, error))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(OpenError::InUse { path: path.to_owned() }),
        Err(TryLockError::Error(error)) => Err(io_error(path, error)),
    }
}

/// Writes the identity, with a new id for the log.
fn begin(path: &Path, identity: &StoreIdentity) -> io::Result<LogId> {
    let log = LogId(getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?);
    write_identity(path, identity, log)?;
    Ok(log)
}

/// Writes the identity atomically.
fn write_identity(path: &Path, identity: &StoreIdentity, LogId(log): LogId) -> io::Result<()> {
    let StoreIdentity { cluster, node } = identity.clone();
    let bytes = identity::encode(&StoredIdentity { format: FORMAT, cluster, node, log });
    files::create(path, UNFINISHED_IDENTITY, &path.join(IDENTITY), &bytes).map(drop)
}

/// Creates a directory and all missing ones above it, durably.
fn create_dir_durably(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    create_dir_durably(parent)?;
    match fs::create_dir(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => files::sync_dir(parent),
    }
}

/// The disk space that the files in a directory take.
pub(super) fn bytes(path: &Path) -> io::Result<u64> {
    let mut total = 0;
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        // The engine may remove files meanwhile.
        let inside = entry.metadata().and_then(|metadata| {
            if metadata.is_dir() { bytes(&entry.path()) } else { Ok(metadata.blocks() * BLOCK_BYTES) }
        });
        total += match inside {
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            other => other?,
        };
    }
    Ok(total)
}

/// The unit of `st_blocks` in POSIX, whatever the file system's block size.
const BLOCK_BYTES: u64 = 512;

/// The size and free space of the file system that holds a directory.
pub(super) fn space(path: &Path) -> io::Result<DiskSpace> {
    let found = rustix::fs::statvfs(path)?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
    Ok(DiskSpace { size: bytes(found.f_blocks), free: bytes(found.f_bavail) })
}

pub(super) fn io_error(path: &Path, source: io::Error) -> OpenError {
    OpenError::Io { path: path.to_owned(), source }
}

/// Converts an error of a store into one of opening it.
pub(super) fn unusable(path: &Path, error: StorageError) -> OpenError {
    let path = path.to_owned();
    match error {
        StorageError::Engine(problem) | StorageError::Unfit(problem) => OpenError::Engine { path, problem },
        StorageError::Log(source) => OpenError::Io { path, source },
        damaged @ StorageError::Damaged { .. } => OpenError::Damaged { path, problem: damaged.to_string() },
    }
}
