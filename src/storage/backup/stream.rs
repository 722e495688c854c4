//! Writes a backup to standard output, a pipe or a device.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use super::{BackupCheck, BackupError, BackupSummary};

/// The path that stands for standard output.
const STANDARD_OUTPUT: &str = "-";

/// A backup that is checked while it is written to a stream. If the backup turns out to be incomplete, the reader has already
/// received a part of it, and only the exit code reports the failure.
pub struct BackupStream {
    path: PathBuf,
    to: Box<dyn Write + Send>,
    checked: BackupCheck,
}

impl BackupStream {
    /// Opens standard output for `-`, or an existing pipe, socket or device. Returns `None` if `path` stands for a
    /// regular file.
    pub fn open(path: &Path) -> Result<Option<Self>, BackupError> {
        let to: Box<dyn Write + Send> = if path == Path::new(STANDARD_OUTPUT) {
            Box::new(io::stdout())
        } else if is_stream(path) {
            Box::new(File::options().write(true).open(path).map_err(BackupError::file(path))?)
        } else {
            return Ok(None);
        };
        Ok(Some(Self { path: path.to_owned(), to, checked: BackupCheck::new(path) }))
    }

    /// Checks and writes the next bytes.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), BackupError> {
        self.checked.add(bytes, |_| Ok(()))?;
        self.to.write_all(bytes).map_err(BackupError::file(&self.path))
    }

    /// Checks that the backup is complete, and returns its summary.
    pub fn finish(mut self) -> Result<BackupSummary, BackupError> {
        self.to.flush().map_err(BackupError::file(&self.path))?;
        self.checked.summary()
    }
}

/// Whether the path is a pipe, a socket or a device, or leads to a file that this process has open, as `/dev/stdout`
/// does.
fn is_stream(path: &Path) -> bool {
    let is_special =
        |kind: fs::FileType| kind.is_fifo() || kind.is_char_device() || kind.is_block_device() || kind.is_socket();
    let leads_to_own = path == Path::new("/dev/stdout") || path.starts_with("/dev/fd") || path.starts_with("/proc");
    fs::metadata(path).is_ok_and(|found| is_special(found.file_type()) || leads_to_own)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn regular_files_are_never_streams() {
        for directory in [std::env::temp_dir(), PathBuf::from("/dev/shm")].iter().filter(|path| path.exists()) {
            let file = tempfile::NamedTempFile::new_in(directory).unwrap();
            assert!(!is_stream(file.path()), "{}", file.path().display());
        }
        assert!(is_stream(Path::new("/dev/null")) && !is_stream(Path::new("/dev/nothing of that name")));
    }
}
