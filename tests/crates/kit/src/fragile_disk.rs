//! A model of a disk that promises only what POSIX does: a power cut may drop any name and any page that was not synced.
//!
//! The process preloads a library that replaces each sync by a *record*: a copy of the file, or a list of the directory. A record has the
//! name of its file's id, which outlasts a rename. A [power cut](FragileDisk::cut_power) builds new files from the records and the present files.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use tempfile::TempDir;

use crate::disk::tree;
use crate::process::Launch;
use crate::random::Random;
use crate::slow_disk::build_library;

const PAGE_BYTES: usize = 4 << 10;

pub struct FragileDisk {
    directory: TempDir,
    library: PathBuf,
}

/// The sync before which the process is killed. The first one has the number 1.
#[derive(Clone, Copy, Debug)]
pub enum FatalSync {
    OfDirectory(u64),
    OfFile(u64),
}

impl FragileDisk {
    pub fn install() -> Self {
        let directory = TempDir::new().unwrap();
        let library = build_library(directory.path(), include_str!("fragile_disk.c"));
        let disk = Self { directory, library };
        [disk.root(), disk.records()].iter().for_each(|path| fs::create_dir(path).unwrap());
        disk
    }

    fn root(&self) -> PathBuf {
        self.directory.path().join("root")
    }

    fn records(&self) -> PathBuf {
        self.directory.path().join("records")
    }

    /// Gives the node a data directory on this disk. The node must create it, and the directory above it.
    pub fn attach(&self, launch: Launch) -> Launch {
        let launch = launch.preloading(&self.library).with_path("FRAGILE_DISK_RECORDS", &self.records());
        launch.with_path("CAUSEWAY_DATA_DIR", &self.data_dir())
    }

    pub fn data_dir(&self) -> PathBuf {
        self.root().join("volume/data")
    }

    pub fn killing_before(launch: Launch, sync: FatalSync) -> Launch {
        match sync {
            FatalSync::OfDirectory(number) => launch.with("FRAGILE_DISK_KILLS_AT_DIRECTORY", &number.to_string()),
            FatalSync::OfFile(number) => launch.with("FRAGILE_DISK_KILLS_AT_FILE", &number.to_string()),
        }
    }

    /// Plants a bug: the node behaves as if its code had no sync of the directories whose path has this ending.
    pub fn without_syncs_of(launch: Launch, ending: &str) -> Launch {
        launch.with("FRAGILE_DISK_IGNORES", ending)
    }

    /// Drops all unsynced names and pages, or a random part of them. No process may use the disk.
    pub fn cut_power(&self, random: &mut Random) {
        let (root, rebuilt) = (self.root(), self.directory.path().join("rebuilt"));
        let present = tree(&root).into_iter().map(|path| (id_of(&path), path)).collect();
        let kept_percent = *random.pick(&[0, 50, 90]).unwrap();
        let mut cut = PowerCut { records: self.records(), present, built: BTreeMap::new(), kept_percent, random };
        cut.build(&id_of(&root), &rebuilt);
        [&root, &self.records()].into_iter().for_each(|path| fs::remove_dir_all(path).unwrap());
        fs::rename(rebuilt, &root).unwrap();
        // All that has survived is durable.
        fs::create_dir(self.records()).unwrap();
        for path in tree(&root) {
            let record = self.records().join(id_of(&path));
            if path.is_dir() {
                let lines = names_in(&path).into_iter().map(|(name, id)| format!("{id} {name}\n"));
                fs::write(record, String::from_iter(lines)).unwrap();
            } else {
                fs::copy(path, record).unwrap();
            }
        }
    }
}

/// Returns the same id as the library.
fn id_of(path: &Path) -> String {
    let metadata = path.metadata().unwrap();
    let created =
        metadata.created().expect("the file system must store times of creation").duration_since(UNIX_EPOCH).unwrap();
    let kind = if metadata.is_dir() { 'd' } else { 'f' };
    format!("{kind}{}-{}.{:09}", metadata.ino(), created.as_secs(), created.subsec_nanos())
}

/// Returns the id for each name in a directory.
fn names_in(directory: &Path) -> BTreeMap<String, String> {
    let entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
    entries.map(|entry| (entry.file_name().into_string().unwrap(), id_of(&entry.path()))).collect()
}

struct PowerCut<'a> {
    records: PathBuf,
    /// The path of each file that still has one, by its id.
    present: BTreeMap<String, PathBuf>,
    /// The new path of each file that is built already. A further name becomes a hard link.
    built: BTreeMap<String, PathBuf>,
    /// The chance that an unsynced change survives.
    kept_percent: u64,
    random: &'a mut Random,
}

impl PowerCut<'_> {
    fn build(&mut self, id: &str, target: &Path) {
        let synced = fs::read(self.records.join(id)).unwrap_or_default();
        if id.starts_with('d') {
            self.build_directory(id, &String::from_utf8(synced).unwrap(), target);
        } else if let Some(other_name) = self.built.get(id) {
            fs::hard_link(other_name, target).unwrap();
        } else {
            let present = self.present.get(id).map_or_else(|| synced.clone(), |path| fs::read(path).unwrap());
            fs::write(target, self.mix(synced, &present)).unwrap();
            self.built.insert(id.to_owned(), target.to_owned());
        }
    }

    fn build_directory(&mut self, id: &str, list: &str, target: &Path) {
        fs::create_dir(target).unwrap();
        let entries = list.lines().map(|line| line.split_once(' ').unwrap());
        let synced = BTreeMap::from_iter(entries.map(|(id, name)| (name.to_owned(), id.to_owned())));
        let present = self.present.get(id).map(|path| names_in(path)).unwrap_or_default();
        for name in BTreeSet::from_iter(synced.keys().chain(present.keys())) {
            let names = if self.random.percent(self.kept_percent) { &present } else { &synced };
            if let Some(id) = names.get(name) {
                self.build(id, &target.join(name));
            }
        }
    }

    /// Takes the length and each page from either version.
    fn mix(&mut self, mut synced: Vec<u8>, present: &[u8]) -> Vec<u8> {
        if self.random.percent(self.kept_percent) {
            synced.resize(present.len(), 0);
        }
        for (old, new) in synced.chunks_mut(PAGE_BYTES).zip(present.chunks(PAGE_BYTES)) {
            if self.random.percent(self.kept_percent) {
                let length = old.len().min(new.len());
                old[..length].copy_from_slice(&new[..length]);
            }
        }
        synced
    }
}
