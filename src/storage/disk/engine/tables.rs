//! Checks of the engine's files that the engine skips when it opens them. Without them, a flipped bit could make the
//! engine load an old list of tables and delete the newer tables, or run out of memory.
//!
//! `current` has 25 bytes, little endian: the number N of the newest version (8), the checksum of the file `vN`, which
//! lists the tables (XXH3, 16), and a zero. The last 38 bytes of a table begin with `SFA!`, two bytes, a checksum (16)
//! and the offset of its table of contents (8). That begins with 4 bytes and the number of its entries (4).

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use lsm_tree::checksum::ChecksummedWriter;

use crate::StorageError;
use crate::disk::values::value_files::DIRECTORY as VALUE_FILES;
use crate::files::{self, FileResult};

pub(super) const TABLES: &str = "tables";
const CURRENT_BYTES: usize = 25;
const TRAILER_BYTES: usize = 38;
const TRAILER: &[u8] = b"SFA!";

/// Checks the engine's directory for damage that lsm-tree would not notice when it opens the directory.
pub(super) fn check(path: &Path) -> Result<(), StorageError> {
    let current = path.join("current");
    let tables = path.join(TABLES);
    // Checks the permissions here, because the errors of lsm-tree don't name a file.
    [path, &tables, &path.join(VALUE_FILES)].into_iter().try_for_each(files::check_writable)?;
    let found = match fs::read(&current) {
        // The tree does not exist yet.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        other => other.at(&current)?,
    };
    if !fits_version(path, &found)? {
        return Err(StorageError::damaged(current.display(), "it does not match the file that it names"));
    }
    for table in list(&tables)? {
        if !has_contents(&table).at(&table)? {
            return Err(StorageError::damaged(table.display(), "its table of contents is too long"));
        }
    }
    Ok(())
}

/// Returns the version number of the newest list of tables, as stored in the file `current`. Returns `None` if that file can't be
/// read.
pub(super) fn stored_version(path: &Path) -> Option<u64> {
    let current = fs::read(path.join("current")).ok()?;
    Some(u64::from_le_bytes(*current.first_chunk()?))
}

/// Adds a path to an I/O error of the engine in the directory `keys`. The path is that of a table whose permissions deny access, or
/// else that of the tables' directory.
pub(super) fn name_file(keys: &Path, error: io::Error) -> io::Error {
    let tables = keys.join(TABLES);
    let is_denied = |error: &io::Error| error.kind() == io::ErrorKind::PermissionDenied;
    let suspects = if is_denied(&error) { list(&tables).unwrap_or_default() } else { Vec::new() };
    let denied = suspects.into_iter().find(|table| File::open(table).is_err_and(|error| is_denied(&error)));
    files::named(&denied.unwrap_or(tables), error)
}

fn list(tables: &Path) -> io::Result<Vec<PathBuf>> {
    Ok(files::entries(tables)?.iter().filter(|entry| is_number(&entry.file_name())).map(|entry| entry.path()).collect())
}

/// Whether a file name is a number, like the name of a table.
pub(super) fn is_number(name: &OsStr) -> bool {
    name.to_str().is_some_and(|name| name.parse::<u64>().is_ok())
}

/// Whether the file `current` has the right checksum for the list of tables (the file `vN`) that it names. The caller passes the
/// content of `current`.
fn fits_version(path: &Path, current: &[u8]) -> io::Result<bool> {
    let Ok(current) = <[u8; CURRENT_BYTES]>::try_from(current) else { return Ok(false) };
    let (number, rest) = current.split_first_chunk::<8>().expect("the length was checked");
    let (expected, kind) = rest.split_first_chunk::<16>().expect("the length was checked");
    let number = u64::from_le_bytes(*number);
    let path = path.join(format!("v{number}"));
    let version = match fs::read(&path).at(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        other => other?,
    };
    let mut checksum = ChecksummedWriter::new(io::sink());
    checksum.write_all(&version)?;
    Ok(checksum.checksum().into_u128() == u128::from_le_bytes(*expected) && kind == [0])
}

/// Whether a table's table of contents is plausible, so that reading it takes no more memory than the file has bytes. An incomplete
/// table passes this check, because lsm-tree either does not read it or rejects it.
fn has_contents(table: &Path) -> io::Result<bool> {
    let file = File::open(table)?;
    let length = file.metadata()?.len();
    let Some(end) = length.checked_sub(TRAILER_BYTES as u64) else { return Ok(true) };
    let mut trailer = [0; TRAILER_BYTES];
    file.read_exact_at(&mut trailer, end)?;
    let begins: [u8; 8] = *trailer[22..].first_chunk().expect("the length was checked");
    let begins = u64::from_le_bytes(begins);
    if !trailer.starts_with(TRAILER) || begins.checked_add(8).is_none_or(|behind| behind > end) {
        return Ok(true);
    }
    let mut count = [0; 4];
    file.read_exact_at(&mut count, begins + 4)?;
    Ok(u64::from(u32::from_le_bytes(count)) <= end - begins)
}
