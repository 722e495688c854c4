//! File operations whose results, including the file names, survive a power cut. Each error names its file and a remedy.

use std::ffi::OsStr;
use std::fs::{self, DirBuilder, DirEntry, File};
use std::io::{self, ErrorKind, IoSlice, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, AtFlags, CWD};
use rustix::io::Errno;

/// The names that file systems, file servers and desktops leave in directories, besides names that begin with a dot.
const STRAY_NAMES: [&str; 8] = [
    "lost+found",
    "@eaDir",
    "#recycle",
    "#snapshot",
    "$RECYCLE.BIN",
    "System Volume Information",
    "Thumbs.db",
    "desktop.ini",
];

/// The permissions of a new file, before the umask.
const USUAL_MODE: u32 = 0o666;

#[derive(Debug, thiserror::Error)]
#[error("{path}: {error}; {}", remedy(error))]
struct FileError {
    path: PathBuf,
    error: io::Error,
}

fn remedy(error: &io::Error) -> String {
    let remedy = match (error.kind(), Errno::from_io_error(error)) {
        (ErrorKind::PermissionDenied, _) => {
            let user = rustix::process::geteuid().as_raw();
            return format!(
                "let user {user}, who runs this process, read and write it and its directory (chown, chmod)"
            );
        }
        (ErrorKind::ReadOnlyFilesystem, _) => "mount its file system for writing, or choose another data directory",
        (ErrorKind::StorageFull, _) => "free space on its file system, or enlarge it",
        (ErrorKind::QuotaExceeded, _) => "free space on its file system, or raise the quota",
        (ErrorKind::FileTooLarge, _) => "raise the limit for the size of files (ulimit -f)",
        (_, Some(Errno::MFILE | Errno::NFILE)) => "raise the limit for open files (ulimit -n)",
        (ErrorKind::NotFound, _) => "restore it, and keep other programs from changing the data directory",
        (ErrorKind::NotADirectory | ErrorKind::IsADirectory | ErrorKind::AlreadyExists, _) => {
            "remove what is in its place, or choose another data directory"
        }
        (ErrorKind::ResourceBusy | ErrorKind::DirectoryNotEmpty, _) => "stop the other program that uses it",
        (ErrorKind::Unsupported, _) | (_, Some(Errno::NOLCK)) => "move the data directory to a local file system",
        _ => "check its disk and its mount (dmesg)",
    };
    remedy.to_owned()
}

/// Whether the disk is full, or a quota is used up.
pub(super) fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

/// Adds the path and a remedy to an error, unless the error already has them. Keeps the error's kind.
pub(super) fn named(path: &Path, error: io::Error) -> io::Error {
    if error.get_ref().is_some_and(|inner| inner.is::<FileError>()) {
        return error;
    }
    io::Error::new(error.kind(), FileError { path: path.to_owned(), error })
}

pub(super) trait FileResult<T> {
    /// See [`named`].
    fn at(self, path: &Path) -> io::Result<T>;
}

impl<T, E: Into<io::Error>> FileResult<T> for Result<T, E> {
    fn at(self, path: &Path) -> io::Result<T> {
        self.map_err(|error| named(path, error.into()))
    }
}

/// Whether a file name is a *stray*: a name that other software, such as a file server or a desktop, leaves in directories.
pub(super) fn is_stray(name: &OsStr) -> bool {
    name.as_encoded_bytes().starts_with(b".") || STRAY_NAMES.iter().any(|stray| name == *stray)
}

/// Returns all entries of a directory; none if it does not exist.
pub(super) fn all_entries(path: &Path) -> io::Result<Vec<DirEntry>> {
    match fs::read_dir(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries.and_then(Iterator::collect).at(path),
    }
}

/// Like [`all_entries`], without the [strays](is_stray).
pub(super) fn entries(path: &Path) -> io::Result<Vec<DirEntry>> {
    let mut entries = all_entries(path)?;
    entries.retain(|entry| !is_stray(&entry.file_name()));
    Ok(entries)
}

/// Checks that this process may list a directory and create files in it, if it exists.
pub(super) fn check_writable(path: &Path) -> io::Result<()> {
    let wanted = Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK;
    match rustix::fs::accessat(CWD, path, wanted, AtFlags::EACCESS) {
        refused @ Err(Errno::ACCESS | Errno::ROFS) => refused.at(path),
        _ => Ok(()),
    }
}

/// Checks that a file or directory still exists at this path, so that the node's next start would find it.
pub(super) fn check_exists(path: &Path) -> io::Result<()> {
    // Uses `access` instead of `stat`. Once a `stat` has read a file's timestamps, Linux updates them at the next write to the file,
    // and that extra change of metadata slows a short commit down.
    check_found(path, rustix::fs::access(path, Access::EXISTS).map(|()| true).map_err(Into::into))
}

/// Checks that the path still leads to the file `open`. Writes would not reveal that the file was deleted or replaced, because writes
/// to a deleted file succeed.
pub(super) fn check_same_file(path: &Path, open: &File) -> io::Result<()> {
    check_found(path, fs::metadata(path).and_then(|found| Ok(found.ino() == open.metadata()?.ino())))
}

/// Fails if `is_found` says that the file is missing. Ignores other errors, and leaves them to the next read or write.
fn check_found(path: &Path, is_found: io::Result<bool>) -> io::Result<()> {
    let is_missing = |error: io::Error| {
        matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::StaleNetworkFileHandle)
    };
    if is_found.unwrap_or_else(|error| !is_missing(error)) {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "{} was deleted, moved or replaced under the running node, so a restart may lose its data: run `causeway backup` first",
        path.display()
    )))
}

/// Atomically creates a file with these bytes: writes the file under the name `unfinished`, then renames it. Returns the file, open
/// for reading and writing.
pub(super) fn create(directory: &Path, unfinished: &str, path: &Path, bytes: &[u8]) -> io::Result<File> {
    create_with_mode(directory, unfinished, path, &[bytes], USUAL_MODE)
}

/// Like [`create`], but takes the content in pieces. The file gets at most the permissions in `mode`.
pub(super) fn create_with_mode(
    directory: &Path,
    unfinished: &str,
    path: &Path,
    pieces: &[impl AsRef<[u8]>],
    mode: u32,
) -> io::Result<File> {
    let unfinished = directory.join(unfinished);
    let mut file = open_empty(&unfinished, mode & USUAL_MODE)?;
    pieces
        .iter()
        .try_for_each(|piece| file.write_all(piece.as_ref()))
        .and_then(|()| file.sync_all())
        .at(&unfinished)?;
    fs::rename(&unfinished, path).at(path)?;
    sync_dir(directory)?;
    Ok(file)
}

/// Creates or empties a file, and returns it open for reading and writing.
pub(super) fn create_empty(path: &Path) -> io::Result<File> {
    open_empty(path, USUAL_MODE)
}

fn open_empty(path: &Path, mode: u32) -> io::Result<File> {
    File::options().create(true).truncate(true).read(true).write(true).mode(mode).open(path).at(path)
}

/// Creates a directory that only its owner can enter.
pub(super) fn create_private_dir(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(path).at(path)
}

/// Writes several buffers one after the other, from `offset` on. Does not sync them. The caller names the file in an error.
pub(super) fn write_all_at(file: &File, mut buffers: &mut [IoSlice], mut offset: u64) -> io::Result<()> {
    while !buffers.is_empty() {
        let written = rustix::io::retry_on_intr(|| rustix::io::pwritev(file, buffers, offset))?;
        if written == 0 {
            return Err(ErrorKind::WriteZero.into());
        }
        IoSlice::advance_slices(&mut buffers, written);
        offset += written as u64;
    }
    Ok(())
}

/// Removes a directory with all its content, if it exists. A [stray](is_stray) file that can't be removed stays, and so
/// do its parent directories.
pub(super) fn remove_dir(path: &Path) -> io::Result<()> {
    if fs::remove_dir_all(path).is_ok() {
        return Ok(());
    }
    // The error of `remove_dir_all` does not name the file, so this removes the entries one by one.
    for entry in entries(path)? {
        let inside = entry.path();
        if entry.file_type().at(&inside)?.is_dir() { remove_dir(&inside)? } else { remove_file(&inside)? }
    }
    match fs::remove_dir(path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::DirectoryNotEmpty) => Ok(()),
        other => other.at(path),
    }
}

/// Removes a file, if it exists.
pub(super) fn remove_file(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        other => other.at(path),
    }
}

/// Makes the file names in a directory durable.
pub(super) fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path).and_then(|directory| directory.sync_all()).at(path)
}

/// Syncs a file, or recursively syncs a directory with all names and contents in it. Does nothing if the path is neither.
pub(super) fn sync_all(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        entries(path)?.iter().try_for_each(|entry| sync_all(&entry.path()))?;
    } else if !path.is_file() {
        return Ok(());
    }
    File::open(path).and_then(|file| file.sync_all()).at(path)
}

/// Syncs a directory and its ancestors, because a killed process may have just created any of them.
pub(super) fn sync_path(directory: &Path) -> io::Result<()> {
    sync_dir(directory)?;
    let device = fs::metadata(directory).at(directory)?.dev();
    let path = directory.canonicalize().at(directory)?;
    // Stops at an ancestor that is on another file system, or is not writable: an earlier process of this user can't have created a
    // directory in it.
    let may_have_changed = |parent: &&Path| {
        fs::metadata(parent).is_ok_and(|found| found.dev() == device) && check_writable(parent).is_ok()
    };
    path.ancestors().skip(1).take_while(may_have_changed).try_for_each(sync_dir)
}
