//! Hides foreign files from lsm-tree while it opens its directory, by renaming them. lsm-tree rejects any unknown name
//! in the directory of its tables, and deletes each unknown file in its main directory whose name begins with `v`. It
//! skips names that begin with `._`.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::tables::{self, TABLES};
use crate::files::{self, FileResult};

/// The prefix that a foreign file's name gets while lsm-tree opens its directory, so that lsm-tree skips the file.
const HIDDEN: &str = "._causeway-hid-";

/// A guard that gives foreign files their original names back when it is dropped. They were renamed to hide them from lsm-tree. This
/// includes files that a killed process left renamed.
pub(super) struct HiddenStrays([PathBuf; 2]);

impl HiddenStrays {
    pub(super) fn hide(keys: &Path) -> io::Result<Self> {
        let hidden = Self([keys.to_owned(), keys.join(TABLES)]);
        let is_version =
            |name: &OsStr| name.as_bytes().strip_prefix(b"v").map(OsStr::from_bytes).map(tables::is_number);
        hide(keys, |name| is_version(name) == Some(false))?;
        hide(&hidden.0[1], |name| {
            !tables::is_number(name) && name != ".DS_Store" && !name.as_bytes().starts_with(b"._")
        })?;
        Ok(hidden)
    }
}

fn hide(directory: &Path, disturbs: impl Fn(&OsStr) -> bool) -> io::Result<()> {
    for entry in files::all_entries(directory)?.into_iter().filter(|entry| disturbs(&entry.file_name())) {
        let hidden = OsString::from_iter([HIDDEN.into(), entry.file_name()]);
        match fs::rename(entry.path(), directory.join(hidden)) {
            // The file may be gone already, because NFS removes its temporary files once they are closed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            other => other.at(&entry.path())?,
        }
    }
    Ok(())
}

impl Drop for HiddenStrays {
    fn drop(&mut self) {
        for entry in self.0.iter().flat_map(|directory| files::all_entries(directory).unwrap_or_default()) {
            if let Some(name) = entry.file_name().as_bytes().strip_prefix(HIDDEN.as_bytes()).map(OsStr::from_bytes)
                && let Err(error) = fs::rename(entry.path(), entry.path().with_file_name(name)).at(&entry.path())
            {
                tracing::warn!("another program's file keeps a changed name: {error}");
            }
        }
    }
}
