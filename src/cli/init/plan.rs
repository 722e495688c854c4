//! Writes the files of an action without losing any existing file. A new file never overwrites one, and a replaced or removed
//! file is saved first.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use causeway_net::security::secrets::write_atomically;

use super::backup_agent;
use super::folder::{CA, CERTIFICATE, COMPOSE, CONFIG, UNIT};
use crate::failure::CliError;
use crate::output;

/// The directory that keeps replaced files, in one numbered folder for each action. Its name can't collide with a host's folder.
const REPLACED: &str = ".replaced";

/// The files that everybody may read. All other files are readable only by their owner.
const PUBLIC: [&str; 6] = [CA, CERTIFICATE, COMPOSE, CONFIG, UNIT, backup_agent::UNIT];

/// The files that an action will write, and the folders that it will remove. Paths are relative to the cluster's directory.
pub(super) struct FilePlan {
    dir: PathBuf,
    new: BTreeMap<PathBuf, String>,
    replacements: BTreeMap<PathBuf, String>,
    removed_folders: Vec<PathBuf>,
}

impl FilePlan {
    pub(super) fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), new: BTreeMap::new(), replacements: BTreeMap::new(), removed_folders: Vec::new() }
    }

    pub(super) fn create(&mut self, file: impl Into<PathBuf>, text: impl Into<String>) {
        self.new.insert(file.into(), text.into());
    }

    pub(super) fn replace(&mut self, file: impl Into<PathBuf>, text: String) {
        self.replacements.insert(file.into(), text);
    }

    pub(super) fn remove(&mut self, folder: &Path) {
        self.removed_folders.push(folder.to_owned());
    }

    /// Writes the files, and prints each change, so that the user knows the state after a failure.
    pub(super) fn write(&self) -> Result<(), CliError> {
        let entries: BTreeSet<PathBuf> =
            self.new.keys().filter_map(|file| file.iter().next()).map(|name| self.dir.join(name)).collect();
        if let Some(taken) = entries.iter().find(|entry| entry.symlink_metadata().is_ok()) {
            return Err(CliError::Usage(format!("{} exists, and nothing was changed: move it away", taken.display())));
        }
        let mut numbered = (1..=u32::MAX).map(|number| self.dir.join(REPLACED).join(number.to_string()));
        let archive = numbered.find(|folder| !folder.exists()).expect("no directory has that many entries");
        self.save_replaced(&archive)?;
        for (file, text) in &self.new {
            let path = self.dir.join(file);
            create_parent(&path)?;
            // Use a hard link instead of a rename, because a link fails if the file already exists.
            write_atomically(&path, text, mode(file), |new| fs::hard_link(new, &path))
                .map_err(CliError::file(&path))?;
        }
        for entry in entries.iter().filter(|entry| entry.is_dir()) {
            output::note(format!("wrote {}", entry.display()));
        }
        for (file, text) in &self.replacements {
            let path = self.dir.join(file);
            write_atomically(&path, text, mode(file), |new| fs::rename(new, &path)).map_err(CliError::file(&path))?;
            output::note(format!("updated {}", path.display()));
        }
        for folder in &self.removed_folders {
            let path = self.dir.join(folder);
            let saved = archive.join(folder);
            fs::rename(&path, &saved).map_err(CliError::file(&path))?;
            output::note(format!("moved {} to {}", path.display(), saved.display()));
        }
        Ok(())
    }

    fn save_replaced(&self, folder: &Path) -> Result<(), CliError> {
        if self.replacements.is_empty() {
            return Ok(());
        }
        for file in self.replacements.keys().filter(|file| self.dir.join(file).exists()) {
            let saved = folder.join(file);
            create_parent(&saved)?;
            fs::hard_link(self.dir.join(file), &saved).map_err(CliError::file(&saved))?;
        }
        output::note(format!("saved the previous files in {}", folder.display()));
        Ok(())
    }
}

fn mode(file: &Path) -> u32 {
    let is_for_haproxy = file.extension().is_some_and(|extension| extension == "cfg");
    if is_for_haproxy || PUBLIC.iter().any(|name| file.ends_with(name)) { 0o644 } else { 0o600 }
}

fn create_parent(file: &Path) -> Result<(), CliError> {
    let parent = file.parent().expect("the file is in the cluster's directory");
    DirBuilder::new().recursive(true).mode(0o700).create(parent).map_err(CliError::file(parent))
}
