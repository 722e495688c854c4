//! File operations whose results, with the names of the files, survive a power cut.

use std::fs::{self, File};
use std::io::{self, IoSlice, Write};
use std::path::Path;

/// Creates a file with these bytes atomically: writes it under the name `unfinished`, then renames it. Returns it open
/// for reading and writing.
pub(super) fn create(directory: &Path, unfinished: &str, path: &Path, bytes: &[u8]) -> io::Result<File> {
    let unfinished = directory.join(unfinished);
    let mut file = File::options().create(true).truncate(true).read(true).write(true).open(&unfinished)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&unfinished, path)?;
    sync_dir(directory)?;
    Ok(file)
}

/// Writes several buffers one after the other, from `offset` on. Does not sync them.
pub(super) fn write_all_at(file: &File, mut parts: &mut [IoSlice], mut offset: u64) -> io::Result<()> {
    while !parts.is_empty() {
        let written = rustix::io::retry_on_intr(|| rustix::io::pwritev(file, parts, offset))?;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        IoSlice::advance_slices(&mut parts, written);
        offset += written as u64;
    }
    Ok(())
}

/// Removes a directory with everything in it, if it exists.
pub(super) fn remove_dir(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Removes a file, if it exists.
pub(super) fn remove_file(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Makes the file names in a directory durable.
pub(super) fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Makes everything in a directory durable: names and contents.
pub(super) fn sync_all(path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            sync_all(&entry.path())?;
        } else {
            File::open(entry.path())?.sync_all()?;
        }
    }
    sync_dir(path)
}
