//! A node's own ext4 file system, on a loop device. It needs a mount namespace.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use causeway_testkit::succeed;
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

const BYTES: u64 = 256 << 20;

/// A frozen file system would outlive a test that is killed. So a process of its own thaws it when its input ends.
const FREEZE: &str = r#"fsfreeze --freeze "$0" || exit; echo frozen; read -r _; fsfreeze --unfreeze "$0""#;

/// `EXT4_IOC_SHUTDOWN` with `EXT4_GOING_FLAGS_NOLOGFLUSH`: nothing more reaches the device. Rust would need `unsafe`.
const SHUT_DOWN: &str =
    r#"open(my $root, "<", $ARGV[0]) or die $!; ioctl($root, 0x8004587d, my $how = pack("L", 2)) or die $!"#;

pub(super) struct Volume {
    image: PathBuf,
    root: PathBuf,
}

/// Each write to the volume waits until this is dropped. A process that waits there can't even be killed.
pub(super) struct HungDisk(Child);

impl Volume {
    /// Mounts an empty file system at `root`. Its image is beside that.
    pub(super) fn create(root: &Path) -> Self {
        let image = root.with_extension("image");
        fs::create_dir_all(root).unwrap();
        File::create(&image).unwrap().set_len(BYTES).unwrap();
        succeed(Command::new("mkfs.ext4").args(["-q", "-m", "0", "-b", "4096"]).arg(&image));
        let volume = Self { image, root: root.to_owned() };
        volume.mount();
        volume
    }

    fn mount(&self) {
        succeed(Command::new("mount").args(["-o", "loop,noatime"]).args([&self.image, &self.root]));
    }

    /// A fault must never hit the file system around the volume.
    fn mounted_root(&self) -> &Path {
        let device = |path: &Path| fs::metadata(path).unwrap().dev();
        assert_ne!(device(&self.root), device(&self.image), "the volume is not mounted");
        &self.root
    }

    pub(super) fn data(&self) -> PathBuf {
        self.root.join("data")
    }

    pub(super) fn hang(&self) -> HungDisk {
        let mut command = Command::new("sh");
        command.args(["-c", FREEZE]).arg(self.mounted_root()).process_group(0);
        let mut hung = HungDisk(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
        let line = BufReader::new(hung.0.stdout.take().unwrap()).lines().next();
        assert_eq!(line.transpose().unwrap().as_deref(), Some("frozen"));
        hung
    }

    /// Takes all free blocks.
    pub(super) fn fill(&self) {
        let ballast = File::create(self.mounted_root().join("ballast")).unwrap();
        assert_eq!(fallocate(&ballast, FallocateFlags::empty(), 0, BYTES), Err(Errno::NOSPC));
    }

    pub(super) fn free(&self) {
        fs::remove_file(self.root.join("ballast")).unwrap();
    }

    /// Loses all that was not synced, like a power cut. The node must have ended.
    pub(super) fn lose_cache(&self) {
        let canary = self.root.join("canary");
        // Ext4 would flush a file that replaces another's content.
        let _ = fs::remove_file(&canary);
        fs::write(&canary, "not synced").unwrap();
        succeed(Command::new("perl").args(["-e", SHUT_DOWN]).arg(self.mounted_root()));
        succeed(Command::new("umount").arg(&self.root));
        self.mount();
        assert_eq!(fs::read(&canary).unwrap_or_default(), b"", "the cache has survived");
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        // The end of the namespace unmounts it, too.
        let _ = Command::new("umount").arg("--lazy").arg(&self.root).status();
        let _ = fs::remove_file(&self.image);
    }
}

impl Drop for HungDisk {
    fn drop(&mut self) {
        // Waiting closes the input.
        let _ = self.0.wait();
    }
}
