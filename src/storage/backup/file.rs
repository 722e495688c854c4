//! Writes a backup to a file.

use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use causeway_protocol::format::backup::BackupHead;

use super::{BackupCheck, BackupError, BackupSummary, COMPRESSION_LEVEL};

/// A backup that is being written to `PATH.unfinished`. Dropping it before [`finish`](Self::finish) removes that file.
pub struct BackupFile {
    path: PathBuf,
    unfinished: PathBuf,
    file: File,
    /// The compressor, which writes to `file`. `None` if the backup is not compressed.
    encoder: Option<zstd::Encoder<'static, File>>,
    checked: BackupCheck,
    replaces: bool,
    is_finished: bool,
}

impl BackupFile {
    /// Creates the unfinished file. With `replaces`, the backup replaces an existing file at `path`, and also an
    /// unfinished one that another backup left. Only the owner can read the file: it has all data, unencrypted.
    pub fn create(path: &Path, replaces: bool) -> Result<Self, BackupError> {
        let mut unfinished = OsString::from(path);
        unfinished.push(".unfinished");
        let unfinished = PathBuf::from(unfinished);
        if replaces {
            remove(&unfinished).map_err(BackupError::file(&unfinished))?;
        } else {
            check_absent(path)?;
        }
        let file = match File::options().write(true).create_new(true).mode(0o600).open(&unfinished) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                return Err(BackupError::Exists { path: unfinished });
            }
            Err(error) => return Err(BackupError::file(&unfinished)(error)),
        };
        let checked = BackupCheck::new(path);
        Ok(Self { path: path.to_owned(), unfinished, file, encoder: None, checked, replaces, is_finished: false })
    }

    /// Like [`create`](Self::create), for a file that Zstandard compresses.
    pub(super) fn create_compressed(path: &Path) -> Result<Self, BackupError> {
        let mut created = Self::create(path, true)?;
        let encoder = created.file.try_clone().and_then(|file| zstd::Encoder::new(file, COMPRESSION_LEVEL));
        created.encoder = Some(encoder.map_err(BackupError::file(path))?);
        Ok(created)
    }

    /// Checks and writes the next bytes.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), BackupError> {
        self.checked.add(bytes, |_| Ok(()))?;
        let written = match &mut self.encoder {
            Some(encoder) => encoder.write_all(bytes),
            None => self.file.write_all(bytes),
        };
        written.map_err(BackupError::file(&self.unfinished))
    }

    /// Checks that the backup is complete, and syncs it under its unfinished name.
    pub fn sync(&mut self) -> Result<BackupHead, BackupError> {
        let head = self.checked.whole_head()?.clone();
        let ended = self.encoder.take().map(zstd::Encoder::finish).transpose();
        ended.and_then(|_| self.file.sync_all()).map_err(BackupError::file(&self.unfinished))?;
        Ok(head)
    }

    /// Checks that the backup is complete, and gives the file its final name. When this returns, the file is safe from
    /// a power cut.
    pub fn finish(mut self) -> Result<BackupSummary, BackupError> {
        self.sync()?;
        let summary = self.checked.summary()?;
        if !self.replaces {
            check_absent(&self.path)?;
        }
        if !self.is_own() {
            return Err(BackupError::Superseded { path: self.path.clone() });
        }
        let directory = self.path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        fs::rename(&self.unfinished, &self.path).map_err(BackupError::file(&self.path))?;
        self.is_finished = true;
        File::open(directory).and_then(|directory| directory.sync_all()).map_err(BackupError::file(directory))?;
        Ok(summary)
    }

    /// Whether the unfinished path still leads to this backup's file. Another backup with `replaces` may have replaced
    /// that file with its own.
    fn is_own(&self) -> bool {
        let id = |file: Metadata| (file.dev(), file.ino());
        let found = fs::symlink_metadata(&self.unfinished).map(id);
        self.file.metadata().map(id).is_ok_and(|own| found.is_ok_and(|found| found == own))
    }
}

impl Drop for BackupFile {
    fn drop(&mut self) {
        if !self.is_finished && self.is_own() {
            // If this fails, the next backup to this path reports the file that is left.
            let _ = fs::remove_file(&self.unfinished);
        }
    }
}

fn check_absent(path: &Path) -> Result<(), BackupError> {
    match fs::symlink_metadata(path) {
        Ok(_) => Err(BackupError::Exists { path: path.to_owned() }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(BackupError::file(path)(error)),
    }
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
