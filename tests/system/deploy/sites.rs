//! docs/operating/sites.md on hosts that are network namespaces. `sites/walk.sh` types the page's commands.

use std::os::unix::fs::symlink;
use std::process::Command;

use causeway_testkit::pages::lines_to_type;
use causeway_testkit::{HANG_TIMEOUT, causeway};
use tempfile::TempDir;

pub(super) const SITES: &str = include_str!("../../../docs/operating/sites.md");

#[test]
#[ignore = "needs namespaces, iproute2, curl, openssl and redis-cli"]
fn five_documented_commands_lead_to_a_replicated_write() {
    assert_eq!(lines_to_type(SITES, "## Start").count(), 5);
    let directory = TempDir::new().unwrap();
    symlink(std::path::absolute(causeway().get_program()).unwrap(), directory.path().join("causeway")).unwrap();
    let mut shell = Command::new("unshare");
    // The nodes end with the namespace of process ids.
    shell.args(["--map-root-user", "--net", "--mount", "--pid", "--mount-proc", "--kill-child"]);
    shell.args(["bash", "-c", include_str!("sites/walk.sh")]).current_dir(&directory).env_clear();
    shell.env("PATH", format!("{}:{}", directory.path().display(), std::env::var("PATH").unwrap()));
    shell.args(["walk.sh", &HANG_TIMEOUT.as_secs().to_string()]);
    for heading in ["## Start", "## Clients", "## Add a host", "## Renew the certificates"] {
        shell.arg(lines_to_type(SITES, heading).collect::<Vec<_>>().join("\n"));
    }
    let output = shell.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}
