//! Tests whether a file system has hard links that [value files](crate::disk::values::value_files) can use. FUSE file systems such as bindfs
//! and mergerfs cache the length and the content of each name apart, so a reader of one name misses what the log appends
//! under the other.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::files::{self, FileResult};

/// A cache may expire between a write and its read. It will not do so in each round.
const ROUNDS: u8 = 8;

/// Returns whether both names of a hard link show each write at once. Logs the reason if not.
pub(super) fn are_coherent(directory: &Path) -> bool {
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
    for round in 1..=ROUNDS {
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
