//! The file `group`, which is the journal (the Raft log and state) of a member of the consensus group. This module does
//! not interpret its records.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::sync::Arc;

use bytes::Bytes;

use super::directory::LockedDirectory;
use super::{DiskStorage, STORE};
use crate::files::{self, FileResult};

pub(super) const JOURNAL: &str = "group";
const UNFINISHED_JOURNAL: &str = "group.new";
/// A *retired* journal, under whose voter id the node never votes again. The node recovers the last ordered writes from this file,
/// and then empties it. The empty file is a marker, which says that the node once had a journal.
const RETIRED_JOURNAL: &str = "group.removed";
/// An empty marker file, which says that the node last used its journal with settings that don't require a quorum. Releases up to
/// 0.8.0 don't write this file.
const NO_MAJORITY_MARK: &str = "group.no-majority";

/// The file is extended with this many zeros at a time. Most appends then keep its length, so their sync need not write its metadata.
const GROWTH_BYTES: u64 = 64 << 10;

pub struct JournalFile {
    directory: Arc<LockedDirectory>,
    /// The file, open for appends. `None` until this process has called `replace`.
    open: Option<OpenJournal>,
    /// Whether the marker file [`NO_MAJORITY_MARK`] is missing, and must be created before the journal is next replaced.
    is_mark_due: bool,
}

struct OpenJournal {
    file: File,
    /// The offset for the next record. From there up to `length`, the file has zeros.
    end: u64,
    length: u64,
}

impl DiskStorage {
    /// Returns a handle of the journal. A node must use only one handle at a time.
    pub fn journal(&self) -> JournalFile {
        JournalFile { directory: self.generations.directory.clone(), open: None, is_mark_due: false }
    }
}

impl JournalFile {
    /// Reads the whole journal. Returns `None` if the file does not exist.
    pub fn read(&self) -> io::Result<Option<Vec<u8>>> {
        self.read_file(JOURNAL)
    }

    /// Reads the whole retired journal. The result is empty if there is none.
    pub fn read_retired(&self) -> io::Result<Vec<u8>> {
        Ok(self.read_file(RETIRED_JOURNAL)?.unwrap_or_default())
    }

    fn read_file(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        let path = self.directory.path().join(name);
        match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            other => other.at(&path).map(Some),
        }
    }

    /// Durably retires the journal, if it exists. Returns whether the node once had a journal. Works on a full disk.
    pub fn retire(&self) -> io::Result<bool> {
        let directory = self.directory.path();
        if self.has(JOURNAL)? {
            let path = directory.join(JOURNAL);
            fs::rename(&path, directory.join(RETIRED_JOURNAL)).at(&path)?;
            files::sync_dir(directory)?;
        }
        self.has(RETIRED_JOURNAL)
    }

    /// Deletes the retired journal, if there is one. With `keeps_mark`, only empties it.
    pub fn clear_retired(&self, keeps_mark: bool) -> io::Result<()> {
        let path = self.directory.path().join(RETIRED_JOURNAL);
        if keeps_mark && self.has(RETIRED_JOURNAL)? {
            fs::write(&path, []).at(&path)
        } else {
            files::remove_file(&path)
        }
    }

    /// Whether the node may have run with settings that require a quorum. That is so if it has or once had a journal, and the marker
    /// file `group.no-majority` does not exist.
    pub fn may_have_needed_majority(&self) -> io::Result<bool> {
        Ok((self.has(JOURNAL)? || self.has(RETIRED_JOURNAL)?) && !self.has(NO_MAJORITY_MARK)?)
    }

    /// Stores whether the node's settings require a quorum. Works on a full disk: if the marker file can't be written now, the next
    /// [`replace`](Self::replace) writes it.
    pub fn set_needs_majority(&mut self, needs_majority: bool) -> io::Result<()> {
        let has_mark = self.has(NO_MAJORITY_MARK)?;
        self.is_mark_due = !needs_majority && !has_mark;
        if needs_majority && has_mark {
            files::remove_file(&self.directory.path().join(NO_MAJORITY_MARK))?;
            files::sync_dir(self.directory.path())?;
        } else if self.has(JOURNAL)? {
            self.write_due_mark().or_else(|error| if files::is_out_of_space(&error) { Ok(()) } else { Err(error) })?;
        }
        Ok(())
    }

    fn write_due_mark(&mut self) -> io::Result<()> {
        if self.is_mark_due {
            let mark = self.directory.path().join(NO_MAJORITY_MARK);
            fs::write(&mark, []).at(&mark)?;
            files::sync_dir(self.directory.path())?;
            self.is_mark_due = false;
        }
        Ok(())
    }

    fn has(&self, name: &str) -> io::Result<bool> {
        let path = self.directory.path().join(name);
        fs::exists(&path).at(&path)
    }

    /// Replaces the content of the journal with `pieces`, atomically and durably.
    pub fn replace(&mut self, pieces: &[Bytes]) -> io::Result<()> {
        let waits = self.directory.waits.clone();
        let _wait = waits.begin();
        self.open = None;
        self.directory.check_in_place()?;
        self.write_due_mark()?;
        let directory = self.directory.path();
        // The journal contains clients' values, so it gets the permissions of the store's directory.
        let store = directory.join(STORE);
        let mode = fs::metadata(&store).at(&store)?.mode();
        let file = files::create_with_mode(directory, UNFINISHED_JOURNAL, &directory.join(JOURNAL), pieces, mode)?;
        let end = pieces.iter().map(|piece| piece.len() as u64).sum();
        self.open = Some(OpenJournal { file, end, length: end });
        Ok(())
    }

    /// Appends durably to the file that [`replace`](Self::replace) has made.
    pub fn append(&mut self, pieces: &[Bytes]) -> io::Result<()> {
        let _wait = self.directory.waits.begin();
        let path = self.directory.path().join(JOURNAL);
        let OpenJournal { file, mut end, mut length } = self.open.take().ok_or(io::ErrorKind::NotFound).at(&path)?;
        for piece in pieces {
            file.write_all_at(piece, end).at(&path)?;
            end += piece.len() as u64;
        }
        if end > length {
            file.write_all_at(&vec![0; GROWTH_BYTES as usize], end).at(&path)?;
            length = end + GROWTH_BYTES;
        }
        file.sync_data().at(&path)?;
        self.open = Some(OpenJournal { file, end, length });
        Ok(())
    }
}
