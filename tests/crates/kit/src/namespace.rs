//! Runs tests in Linux namespaces. A test that uses fixed ports, iptables or mounts then can't affect the rest of the
//! machine.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::command::succeed;

/// Set for a test that runs inside a namespace.
const INSIDE: &str = "CAUSEWAY_TEST_INSIDE_NAMESPACE";

struct Kind {
    /// The option of `unshare`.
    option: &'static str,
    /// A shell command that fails if such a namespace can't be used.
    trial: &'static str,
    needs: &'static str,
}

const NETWORK: Kind = Kind {
    option: "--net",
    trial: "ip link set lo up && iptables -A INPUT -p tcp --dport 1 -j DROP && iptables -F",
    needs: "needs root or user namespaces, util-linux's unshare, iproute2 and iptables",
};

const MOUNTS: Kind = Kind {
    option: "--mount",
    trial: "at=$(mktemp -d) && mount -t tmpfs none $at; status=$?; umount $at; rmdir $at; exit $status",
    needs: "needs root or user namespaces, and util-linux's unshare and mount",
};

const NETWORK_AND_MOUNTS: Kind = Kind {
    option: "-nm",
    trial: "iptables -A OUTPUT -m owner --gid-owner 1 -j DROP && setpriv --regid 1 --clear-groups losetup --find",
    needs: "needs root, loop devices, util-linux, iproute2 and iptables",
};

/// Returns `true` inside a network namespace. Outside, runs the test again in a new one and returns `false`.
pub fn enter() -> bool {
    let inside = enter_one_of(&NETWORK);
    if inside {
        run("ip", &["link", "set", "lo", "up"]);
    }
    inside
}

/// Does the same as [`enter`] with a mount namespace.
pub fn enter_mounts() -> bool {
    enter_one_of(&MOUNTS)
}

/// Does the same as [`enter`] with both namespaces, and with the right to use loop devices and other groups.
pub fn enter_both_as_root() -> bool {
    let inside = enter_one_of(&NETWORK_AND_MOUNTS);
    if inside {
        run("ip", &["link", "set", "lo", "up"]);
    }
    inside
}

fn enter_one_of(kind: &Kind) -> bool {
    if std::env::var_os(INSIDE).is_some() {
        return true;
    }
    // The test harness names each thread after its test.
    let thread = std::thread::current();
    let test = thread.name().unwrap();
    let mut inside = unshare(kind);
    inside.arg(std::env::current_exe().unwrap()).args(["--exact", test, "--include-ignored", "--nocapture"]);
    inside.env(INSIDE, "1");
    let output = inside.output().unwrap();
    let text = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
    assert!(output.status.success(), "inside the namespace:\n{text}");
    assert!(text.contains("test result: ok. 1 passed"), "{test} did not run inside the namespace:\n{text}");
    eprint!("{}", String::from_utf8_lossy(&output.stderr));
    false
}

/// Returns an `unshare` command that was tried successfully, as root or in a user namespace.
fn unshare(kind: &Kind) -> Command {
    let mut why = String::new();
    for options in [&[kind.option][..], &[kind.option, "--map-root-user"]] {
        match Command::new("unshare").args(options).args(["sh", "-c", kind.trial]).output() {
            Ok(output) if output.status.success() => {
                let mut command = Command::new("unshare");
                command.args(options);
                return command;
            }
            Ok(output) => why = String::from_utf8_lossy(&output.stderr).trim().to_owned(),
            Err(error) => why = error.to_string(),
        }
    }
    panic!("this test {}: {why}", kind.needs)
}

/// An in-memory file system of a limited size, unmounted on drop. It needs a mount namespace.
pub struct SmallDisk(PathBuf);

impl SmallDisk {
    pub fn mount(at: &Path, bytes: u64) -> Self {
        fs::create_dir_all(at).unwrap();
        run("mount", &["-t", "tmpfs", "-o", &format!("size={bytes}"), "none", at.to_str().unwrap()]);
        Self(at.to_owned())
    }

    pub fn free(&self) -> u64 {
        let space = rustix::fs::statvfs(&self.0).unwrap();
        space.f_bavail * space.f_frsize
    }

    /// Resizes the file `ballast` so that `free` bytes are left. Fewer stay if the other files are too large for that, as
    /// they may be during a compaction.
    pub fn leave(&self, ballast: &Path, free: u64) {
        let file = fs::OpenOptions::new().create(true).append(true).open(ballast).unwrap();
        for _ in 0..1_000 {
            let allocated = file.metadata().unwrap().len();
            // `fallocate` refuses a length of 0.
            let length = (allocated + self.free()).saturating_sub(free).max(1);
            file.set_len(length.min(allocated)).unwrap();
            match rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, length) {
                // A node has taken some of the free space meanwhile.
                Err(rustix::io::Errno::NOSPC) => {}
                result => return result.unwrap(),
            }
        }
        panic!("the free space does not come to rest");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Lazily, because processes that use it may still be ending.
        run("umount", &["--lazy", self.0.to_str().unwrap()]);
    }
}

/// Drops all packets to and from the port, like `block` in docs/tutorial/partitions.md.
pub fn block(port: u16) {
    for (chain, side) in [("INPUT", "--dport"), ("OUTPUT", "--sport")] {
        for protocol in ["tcp", "udp"] {
            run("iptables", &["-A", chain, "-p", protocol, side, &port.to_string(), "-j", "DROP"]);
        }
    }
}

pub fn heal() {
    run("iptables", &["-F"]);
}

fn run(command: &str, arguments: &[&str]) {
    succeed(Command::new(command).args(arguments));
}
