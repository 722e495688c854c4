//! The file `slots` records which hash slots a shard owns, as a line such as `0-8191`. A directory's slots must never change: if the
//! shard gave up a slot, the keys of that slot would stay here, where no client could reach them.

use std::ops::RangeInclusive;
use std::{fs, io};

use super::DiskStorage;
use super::directory::io_error;
use crate::{OpenError, files};

const SLOTS: &str = "slots";
const UNFINISHED_SLOTS: &str = "slots.new";
const ALL: &str = "0-16383";

impl DiskStorage {
    /// Records the node's slots, or fails if the directory already owns other slots. `None` stands for a node without a shard map,
    /// which owns all slots. A directory without the file `slots` counts as owning all slots, too. But such a directory accepts any
    /// slots if it has no keys, or was just restored from a backup.
    pub fn claim_slots(&self, slots: Option<&RangeInclusive<u16>>, has_keys: bool) -> Result<(), OpenError> {
        let directory = &self.generations.directory;
        let path = directory.path().join(SLOTS);
        let failed = |error| io_error(&path, error);
        let recorded = match fs::read(&path) {
            Ok(bytes) => Some(String::from_utf8_lossy(&bytes).trim().to_owned()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(failed(error)),
        };
        let is_restored = directory.identity.lock().awaits_first_start;
        let wanted = slots.map_or(ALL.to_owned(), |slots| format!("{}-{}", slots.start(), slots.end()));
        let owned = recorded.as_deref().or((has_keys && !is_restored).then_some(ALL));
        if let Some(owned) = owned.filter(|owned| *owned != wanted) {
            return Err(OpenError::OtherSlots { path: directory.path().to_owned(), owned: owned.to_owned(), wanted });
        }
        if slots.is_some() && recorded.is_none() {
            files::create(directory.path(), UNFINISHED_SLOTS, &path, format!("{wanted}\n").as_bytes())
                .map_err(failed)?;
        }
        if is_restored {
            directory.update(|identity| identity.awaits_first_start = false).map_err(failed)?;
        }
        Ok(())
    }
}
