//! A disk whose reads are slow, or hang, for the processes that preload a small library. `strace` could delay them, too, but it takes more
//! CPU time for a read than the server does.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use crate::command::succeed;
use crate::process::Launch;

const CONTROL_VARIABLE: &str = "SLOW_DISK_FILE";
const HANG: u32 = u32::MAX;

pub struct SlowDisk {
    library: PathBuf,
    control_path: PathBuf,
    /// Has the delay in microseconds.
    control: File,
    _directory: TempDir,
}

/// Compiles a library from C, and returns its path.
pub(crate) fn build_library(directory: &Path, code: &str) -> PathBuf {
    let [source, library] = ["source.c", "library.so"].map(|name| directory.join(name));
    fs::write(&source, code).unwrap();
    succeed(
        Command::new("cc")
            .args(["-shared", "-fPIC", "-O", "-Wall", "-Wextra", "-Werror", "-o"])
            .args([&library, &source]),
    );
    library
}

impl SlowDisk {
    /// Returns a disk without a delay.
    pub fn install() -> Self {
        let directory = TempDir::new().unwrap();
        let library = build_library(directory.path(), include_str!("slow_disk.c"));
        let control_path = directory.path().join("control");
        let control = File::create_new(&control_path).unwrap();
        control.set_len(size_of::<u32>() as u64).unwrap();
        Self { library, control_path, control, _directory: directory }
    }

    pub fn attach(&self, launch: Launch) -> Launch {
        launch.preloading(&self.library).with_path(CONTROL_VARIABLE, &self.control_path)
    }

    /// Returns a command that runs another program on this disk.
    pub fn wrapper(&self) -> Vec<String> {
        let control = format!("{CONTROL_VARIABLE}={}", self.control_path.display());
        vec!["env".to_owned(), format!("LD_PRELOAD={}", self.library.display()), control]
    }

    /// Also lets the reads go on that hang.
    pub fn set_delay(&self, delay: Duration) {
        self.control.write_all_at(&(delay.as_micros() as u32).to_ne_bytes(), 0).unwrap();
    }

    pub fn hang(&self) {
        self.control.write_all_at(&HANG.to_ne_bytes(), 0).unwrap();
    }
}
