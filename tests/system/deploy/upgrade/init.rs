//! The upgrade of a cluster from `causeway init`, on hosts with systemd.

use std::os::unix::fs::symlink;

use super::previous;
use crate::deploy::sites::{run_on_hosts, typed_sections};

#[test]
#[ignore = "needs the binary of a release, root, systemd, rsync, iproute2 and redis-cli"]
fn hosts_of_the_last_release_are_upgraded_without_a_lost_write() {
    let directory = typed_sections();
    symlink(previous(), directory.path().join("previous")).unwrap();
    run_on_hosts(directory.path(), include_str!("../sites/upgrade.sh"));
}
