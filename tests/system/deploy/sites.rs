//! The pages for operators, on hosts that are namespaces with a real systemd. The scripts in `sites` type the pages' commands.

use std::fs;
use std::path::Path;
use std::process::Command;

use causeway_testkit::pages::{lines_to_type, section};
use causeway_testkit::{HANG_TIMEOUT, causeway, scaled, succeed};
use tempfile::TempDir;

pub(super) const APPLICATION: &str = include_str!("../../../docs/redis/application.md");
const INSTALL: &str = include_str!("../../../docs/operating/install.md");
const MEMBERS: &str = include_str!("../../../docs/operating/members.md");
pub(super) const SITES: &str = include_str!("../../../docs/operating/sites.md");
pub(crate) const BACKUP: &str = include_str!("../../../docs/operating/backup.md");

/// The script finds the commands of each section in a file that has the name of its heading.
const TYPED_SECTIONS: [(&str, &[&str]); 5] = [
    (APPLICATION, &["## Install the shop", "## Run it at three sites"]),
    (INSTALL, &["## The binary", "## A node with systemd", "## Start and stop"]),
    (SITES, &["## Start", "## Clients", "## Change a setting", "## Renew the certificates"]),
    (MEMBERS, &["## Add a host", "## Replace a dead host", "## Remove a host"]),
    (
        BACKUP,
        &[
            "## The backup agent as a service",
            "## Take a backup",
            "## Open a backup",
            "## Bring a prefix back",
            "### One node",
        ],
    ),
];

#[test]
#[ignore = "needs root, systemd, rsync, iproute2, curl, openssl, zstd, age and redis-cli"]
fn documented_cluster_is_installed_grown_and_repaired_under_load() {
    assert_eq!(lines_to_type(SITES, "## Start").count(), 5);
    let directory = typed_sections();
    run_on_hosts(directory.path(), include_str!("sites/walk.sh"));
}

#[test]
#[ignore = "needs root, systemd, rsync, iproute2, curl, redis-cli, and Python with its index of packages"]
fn documented_application_works_at_three_sites_through_a_partition() {
    let directory = installed_shop();
    let (_, settings) = section(APPLICATION, "## With failover").split_once("```python\n").unwrap();
    let settings = settings
        .split("```")
        .next()
        .unwrap()
        .replace("c.example", "x")
        .replace("a.example", "c.example")
        .replace("\"x", "\"a.example");
    let failover = format!("token = open('shop.token').read().strip()\n{settings}assert sessions.set('cart', 'tea')\n");
    fs::write(directory.path().join("failover.py"), failover).unwrap();
    run_on_hosts(directory.path(), include_str!("sites/partition.sh"));
}

#[test]
#[ignore = "takes ten minutes; needs root, systemd, rsync, iproute2, curl, and Python with its index of packages"]
fn endurance_run_of_the_application_gives_no_finding() {
    let directory = installed_shop();
    fs::write(directory.path().join("seconds"), scaled(600).to_string()).unwrap();
    run_on_hosts(directory.path(), include_str!("sites/healthy.sh"));
}

fn installed_shop() -> TempDir {
    let directory = typed_sections();
    let shop = directory.path().join("examples/shop");
    fs::create_dir_all(&shop).unwrap();
    for file in ["shop.py", "start", "requirements.txt"] {
        fs::copy(Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/shop").join(file), shop.join(file)).unwrap();
    }
    // The hosts reach no index of packages, so they share one installation.
    succeed(Command::new("bash").args(["-e", "typed/Install the shop"]).current_dir(&directory));
    fs::write(directory.path().join("shop.sh"), include_str!("sites/shop.sh")).unwrap();
    directory
}

pub(super) fn typed_sections() -> TempDir {
    let directory = TempDir::new().unwrap();
    let typed = directory.path().join("typed");
    fs::create_dir(&typed).unwrap();
    for (page, headings) in TYPED_SECTIONS {
        for heading in headings {
            let lines = Vec::from_iter(lines_to_type(page, heading));
            assert!(!lines.is_empty(), "no command under '{heading}'");
            fs::write(typed.join(heading.trim_start_matches(['#', ' '])), lines.join("\n")).unwrap();
        }
    }
    directory
}

pub(super) fn run_on_hosts(directory: &Path, script: &str) {
    fs::write(directory.join("hosts.sh"), include_str!("sites/hosts.sh")).unwrap();
    fs::write(directory.join("script.sh"), script).unwrap();
    let mut shell = Command::new("unshare");
    // The script gets its own PID namespace, so that the processes of all hosts end with it.
    shell.args(["--net", "--mount", "--cgroup", "--pid", "--mount-proc", "--kill-child", "bash", "script.sh"]);
    shell.arg(std::path::absolute(causeway().get_program()).unwrap()).arg(HANG_TIMEOUT.as_secs().to_string());
    let output = shell.current_dir(directory).env_clear().env("PATH", "/usr/sbin:/usr/bin").output().unwrap();
    println!("{}", String::from_utf8_lossy(&output.stdout));
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
