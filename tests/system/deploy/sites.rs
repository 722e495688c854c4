//! The pages for operators, on hosts that are namespaces with a real systemd. `sites/walk.sh` types the pages' commands.

use std::fs;
use std::process::Command;

use causeway_testkit::pages::{lines_to_type, section};
use causeway_testkit::{HANG_TIMEOUT, causeway};
use tempfile::TempDir;

const INSTALL: &str = include_str!("../../../docs/operating/install.md");
pub(super) const SITES: &str = include_str!("../../../docs/operating/sites.md");
pub(super) const BACKUP: &str = include_str!("../../../docs/operating/backup.md");

/// The script finds the commands of each section in a file that has the name of its heading.
const TYPED_SECTIONS: [(&str, &[&str]); 3] = [
    (INSTALL, &["## The binary", "## A node with systemd", "## Start and stop"]),
    (
        SITES,
        &[
            "## Start",
            "## Clients",
            "## Change a setting",
            "## Add a host",
            "## Replace a dead host",
            "## Remove a host",
            "## Renew the certificates",
        ],
    ),
    (BACKUP, &["## Take a backup", "## Open a backup", "## Bring a prefix back", "### One node"]),
];

#[test]
#[ignore = "needs root, systemd, rsync, iproute2, curl, openssl and redis-cli"]
fn documented_cluster_is_installed_grown_and_repaired_under_load() {
    assert_eq!(lines_to_type(SITES, "## Start").count(), 5);
    let directory = TempDir::new().unwrap();
    let write = |name: &str, text: &str| fs::write(directory.path().join(name), text).unwrap();
    fs::create_dir(directory.path().join("typed")).unwrap();
    for (page, headings) in TYPED_SECTIONS {
        for heading in headings {
            let lines = Vec::from_iter(lines_to_type(page, heading));
            assert!(!lines.is_empty(), "no command under '{heading}'");
            write(&format!("typed/{}", heading.trim_start_matches(['#', ' '])), &lines.join("\n"));
        }
    }
    let (_, crontab) = section(BACKUP, "## Take a backup").split_once("```crontab\n0 3 * * * ").unwrap();
    write("typed/crontab", &crontab.lines().next().unwrap().replace(r"\%", "%"));
    write("hosts.sh", include_str!("sites/hosts.sh"));
    write("walk.sh", include_str!("sites/walk.sh"));

    let mut shell = Command::new("unshare");
    // The hosts end with the namespace of process ids.
    shell.args(["--net", "--mount", "--cgroup", "--pid", "--mount-proc", "--kill-child", "bash", "walk.sh"]);
    shell.arg(std::path::absolute(causeway().get_program()).unwrap()).arg(HANG_TIMEOUT.as_secs().to_string());
    let output = shell.current_dir(&directory).env_clear().env("PATH", "/usr/sbin:/usr/bin").output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}
