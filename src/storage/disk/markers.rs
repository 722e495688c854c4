//! Empty files in the data directory, each of which makes the node reject client writes, also after a restart.

use std::fs;
use std::io::ErrorKind;

use super::DiskStorage;
use crate::StorageError;
use crate::files::{self, FileResult};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Marker {
    /// An operator has fenced the node.
    Fenced,
    /// The directory was new, and a peer had other slots.
    SlotsDiffer,
}

impl Marker {
    fn file_name(self) -> &'static str {
        match self {
            Self::Fenced => "fenced",
            Self::SlotsDiffer => "slots.differ",
        }
    }
}

impl DiskStorage {
    pub fn has_marker(&self, marker: Marker) -> bool {
        self.generations.directory.path().join(marker.file_name()).exists()
    }

    /// Creates or removes a marker, durably.
    pub fn set_marker(&self, marker: Marker, is_set: bool) -> Result<(), StorageError> {
        let directory = self.generations.directory.path();
        let path = directory.join(marker.file_name());
        if is_set {
            files::create_empty(&path)?;
        } else {
            match fs::remove_file(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                removed => removed.at(&path)?,
            }
        }
        Ok(files::sync_dir(directory)?)
    }
}
