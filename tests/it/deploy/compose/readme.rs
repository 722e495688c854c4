//! Runs the commands for containers from the README and the pages of docs/ in a fresh clone.
//!
//! The test runs with `CAUSEWAY_TEST_CLONE` set to a clone's directory, and `CAUSEWAY_TEST_COMPOSE_COMMAND` to the
//! command for `docker compose` (as `tests/run dockerfile` does).

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

use super::cluster::{NODES, docker, succeed, until_healthy, until_jaeger_has};
use crate::repo::readme::{README, TUTORIAL, lines_to_type, run_sections};
use crate::support::{setting, until};

const FAILOVER: &str = include_str!("../../../../docs/redis/failover.md");
const GUIDE: &str = include_str!("../../../../docs/http/guide.md");
const OPERATIONS: &str = include_str!("../../../../docs/operating/operations.md");
const REDIS: &str = include_str!("../../../../docs/redis/overview.md");
const SECURITY: &str = include_str!("../../../../docs/operating/security.md");

/// A fresh clone of the repository.
struct Clone {
    directory: PathBuf,
    /// The command to use for `docker compose`.
    compose: String,
}

impl Clone {
    fn fresh() -> Self {
        Self { directory: setting("CAUSEWAY_TEST_CLONE").into(), compose: setting("CAUSEWAY_TEST_COMPOSE_COMMAND") }
    }

    /// Runs a line of the documentation, which must succeed.
    fn types(&self, line: &str) {
        let began = Instant::now();
        let line = line.replace("docker compose", &self.compose);
        succeed(Command::new("bash").args(["-c", &line]).current_dir(&self.directory));
        println!("{:5.1} s  {line}", began.elapsed().as_secs_f64());
    }

    fn adds(&self, file: &str, line: &str) {
        let mut file = OpenOptions::new().append(true).open(self.directory.join(file)).unwrap();
        writeln!(file, "{line}").unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn one_command_in_a_fresh_clone_starts_the_cluster() {
    let clone = Clone::fresh();
    let image = setting("CAUSEWAY_IMAGE");
    // The command has to build the image.
    drop(Command::new("docker").args(["rmi", "--force", &image]).output());
    let up = lines_to_type(README, "## Run it").find(|line| line.starts_with("docker compose up")).unwrap();
    clone.types(up);
    until_healthy();
    until_jaeger_has("/", "<title>Jaeger UI</title>").await;

    type_sections(README, &["## Run it", "## Try a partition", "## Connect a Redis client"]).await;
    until_jaeger_has("/api/traces?service=node0&limit=20", "\"PUT /keys/{key}\"").await;
    type_sections(GUIDE, &["## Recipes"]).await;
    lines_to_type(TUTORIAL, "### Containers").for_each(|line| clone.types(line));
    until_healthy();
    type_sections(TUTORIAL, &["### Containers", "## Write and read"]).await;
    until_jaeger_has("/api/traces?service=node1&operation=PATCH%20%2Fset&limit=20", "\"replicate node0\"").await;
    type_sections(FAILOVER, &["## Setting it up"]).await;
    lines_to_type(REDIS, "## Tools").for_each(|line| clone.types(line));

    stopped_and_started(&clone);
    built_anew(&clone, &image);
    with_another_secret(&clone).await;
    with_a_new_disk(&clone).await;
    with_ordered_databases(&clone).await;
    clone.types("docker compose down -v");
    let ours = format!("label=com.docker.compose.project={}", setting("COMPOSE_PROJECT_NAME"));
    for what in ["container", "volume", "network"] {
        assert_eq!(docker(&[what, "ls", "--quiet", "--filter", &ours]), "", "a {what} is left");
    }
}

async fn type_sections(document: &'static str, headings: &'static [&'static str]) {
    tokio::task::spawn_blocking(move || run_sections(document, headings, &mut Command::new("bash"))).await.unwrap();
}

/// The ids of the nodes' containers. They change if Compose replaces the containers.
fn containers() -> String {
    docker(&[&["inspect", "-f", "{{.Id}}"], &NODES[..]].concat())
}

/// Checks that every node has the key with which the tutorial ended.
fn has_its_data() {
    until_healthy();
    for port in [8000, 8001, 8002] {
        let read = format!("http://127.0.0.1:{port}/read?key=cart");
        assert_eq!(succeed(Command::new("curl").args(["-s", &read])).stdout, b"both", "{read}");
    }
}

fn stopped_and_started(clone: &Clone) {
    let before = containers();
    for lines in [&["docker compose up -d"][..], &["docker compose stop", "docker compose start"]] {
        lines.iter().for_each(|line| clone.types(line));
        has_its_data();
        assert_eq!(containers(), before, "{lines:?}");
    }
}

/// A change of the image reaches one node, as docs/operating/upgrading.md upgrades them, and then all.
fn built_anew(clone: &Clone, image: &str) {
    clone.adds("Dockerfile", "LABEL edited=yes");
    ["docker compose build", "docker compose up -d node0"].iter().for_each(|line| clone.types(line));
    let of_node = |node| docker(&["inspect", "-f", "{{.Image}}", node]);
    let have_it = || NODES.map(|node| of_node(node) == docker(&["inspect", "-f", "{{.Id}}", image]));
    assert_eq!(have_it(), [true, false, false]);
    clone.types("docker compose up -d --build");
    assert_eq!(have_it(), [true; 3]);
    has_its_data();
}

/// Replaces the secret as docs/operating/security.md says, without a restart.
async fn with_another_secret(clone: &Clone) {
    let before = containers();
    lines_to_type(SECURITY, "### With Compose").for_each(|line| clone.types(line));
    let file = clone.directory.join("deploy/secrets/cluster");
    let old = fs::read_to_string(&file).unwrap();
    let new = format!("{}\n", "new".repeat(20));
    for (step, secrets) in [format!("{old}{new}"), format!("{new}{old}"), new].iter().enumerate() {
        fs::write(&file, secrets).unwrap();
        clone.types("docker compose up -d");
        for node in NODES {
            let times = async || {
                let output = Command::new("docker").args(["logs", node]).output().unwrap();
                let log = [output.stdout, output.stderr].concat();
                String::from_utf8_lossy(&log).matches("secrets were reloaded").count()
            };
            let taken = async || (times().await == step + 1).then_some(());
            until(taken, async || format!("{node} did not take the secrets of step {}", step + 1)).await;
        }
    }
    assert_eq!(containers(), before);
}

/// A node that has lost its disk gets all data from the others, with the commands of docs/operating/operations.md.
async fn with_a_new_disk(clone: &Clone) {
    lines_to_type(OPERATIONS, "## Replacing a dead node").for_each(|line| clone.types(line));
    until_healthy();
    let read = ["-s", "http://127.0.0.1:8001/read?key=cart"];
    let has_it = async || (succeed(Command::new("curl").args(read)).stdout == b"both").then_some(());
    until(has_it, async || "node1 did not get the data again".to_owned()).await;
}

/// A running cluster gets ordered databases with the README's command.
async fn with_ordered_databases(clone: &Clone) {
    const HEADING: &str = "## Exact ids, locks and queues";
    lines_to_type(README, HEADING).for_each(|line| clone.types(line));
    has_its_data();
    type_sections(README, &[HEADING]).await;
    // A local database would usually give the same replies. At most one of the two nodes is the primary.
    let pages = ["-s", "http://127.0.0.1:8001/metrics", "http://127.0.0.1:8002/metrics"];
    let metrics = String::from_utf8(succeed(Command::new("curl").args(pages)).stdout).unwrap();
    assert!(metrics.contains("causeway_redis_ordered_batches_total{outcome=\"forwarded\"} 1"), "{metrics}");
}
