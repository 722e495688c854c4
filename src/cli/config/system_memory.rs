//! How much memory Linux lets this process use.
//!
//! `procfs` has no reader for the limits of control groups, so this module reads their files.

use std::fs;
use std::path::{Path, PathBuf};

use procfs_core::{FromRead, ProcessCGroup, ProcessCGroups};

/// A limit of this size or more means "unlimited". cgroups v1 show that as a number near 2⁶³, and cgroups v2 as `max`.
const UNLIMITED: u64 = 1 << 60;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SystemMemory {
    /// The memory limit of the process's own control group, such as its container. The node may plan to use all of this memory.
    pub(super) own: Option<u64>,
    /// The lowest limit of all: the host's memory, or a limit of the process's control group or of a group above it.
    pub(super) least: Option<u64>,
}

impl SystemMemory {
    /// Reads the limits from `proc` and `sys` in the directory `root`, which is `/` except in tests.
    pub(super) fn read(root: &Path) -> Self {
        let entries = ProcessCGroups::from_file(root.join("proc/self/cgroup")).into_iter().flatten();
        let groups = Vec::from_iter(entries.filter_map(|entry| ControlGroup::of_entry(root, &entry)));
        Self {
            own: groups.iter().find_map(ControlGroup::own_limit),
            least: groups.iter().flat_map(ControlGroup::all_limits).chain(host_bytes(root)).min(),
        }
    }
}

/// Returns the lowest limit for the memory of this process, if any is known.
pub(crate) fn usable_bytes() -> Option<u64> {
    SystemMemory::read(Path::new("/")).least
}

/// Returns the host's total memory. This parses the file itself, because `procfs::Meminfo` rejects a file that lacks any of the usual
/// lines, and the file in the gVisor sandbox lacks some.
fn host_bytes(root: &Path) -> Option<u64> {
    let lines = fs::read_to_string(root.join("proc/meminfo")).ok()?;
    let total = lines.lines().find_map(|line| line.strip_prefix("MemTotal:")?.strip_suffix("kB"))?;
    total.trim().parse::<u64>().ok()?.checked_mul(1_024)
}

struct ControlGroup {
    mount: PathBuf,
    directory: PathBuf,
    /// The files with the group's limits. The kernel kills a process at the limit in the first file, and throttles it at those in
    /// the others.
    files: &'static [&'static str],
}

impl ControlGroup {
    /// Returns the control group that an entry of `/proc/self/cgroup` names, or `None` if that entry is not about memory.
    fn of_entry(root: &Path, entry: &ProcessCGroup) -> Option<Self> {
        let group = entry.pathname.strip_prefix('/')?;
        let (mount, files): (_, &[_]) = match &entry.controllers[..] {
            [] => ("sys/fs/cgroup", &["memory.max", "memory.high"]),
            names if names.iter().any(|name| name == "memory") => ("sys/fs/cgroup/memory", &["memory.limit_in_bytes"]),
            _ => return None,
        };
        let mount = root.join(mount);
        // In a container, `group` may be a path that exists only on the host. The container's own control group is then the mount
        // point itself.
        let directory = if mount.join(group).is_dir() { mount.join(group) } else { mount.clone() };
        Some(Self { mount, directory, files })
    }

    fn own_limit(&self) -> Option<u64> {
        limit_in(&self.directory.join(self.files[0]))
    }

    fn all_limits(&self) -> impl Iterator<Item = u64> {
        let directories = self.directory.ancestors().take_while(|directory| directory.starts_with(&self.mount));
        directories.flat_map(|directory| self.files.iter().filter_map(|file| limit_in(&directory.join(file))))
    }
}

fn limit_in(file: &Path) -> Option<u64> {
    fs::read_to_string(file).ok()?.trim().parse().ok().filter(|bytes| *bytes < UNLIMITED)
}
