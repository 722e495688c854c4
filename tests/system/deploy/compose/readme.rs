//! Runs the commands for containers from the README and the pages of docs/ in a fresh clone.
//!
//! The test runs with `CAUSEWAY_TEST_CLONE` set to a clone's directory, and `CAUSEWAY_TEST_COMPOSE_COMMAND` to the
//! command for `docker compose` (as `tests/run dockerfile` does).

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;

use causeway_testkit::{Api, docker, setting, succeed, until};
use serde_json::Value;

use super::super::sites::APPLICATION;
use super::cluster::{NODES, log, until_healthy, until_jaeger_has, volume_at};
use crate::repo::readme::{README, Shell, TUTORIAL};

const CLI: &str = include_str!("../../../../docs/operating/cli.md");
const FAILOVER: &str = include_str!("../../../../docs/redis/failover.md");
const GUIDE: &str = include_str!("../../../../docs/http/guide.md");
const OBSERVABILITY: &str = include_str!("../../../../docs/operating/observability.md");
const OPERATIONS: &str = include_str!("../../../../docs/operating/operations.md");
const ORDERED: &str = include_str!("../../../../docs/redis/ordered.md");
const REDIS: &str = include_str!("../../../../docs/redis/overview.md");
const SECURITY: &str = include_str!("../../../../docs/operating/security.md");
const TROUBLESHOOTING: &str = include_str!("../../../../docs/help/troubleshooting.md");

/// A fresh clone of the repository, and a shell in it.
struct Clone {
    directory: PathBuf,
    shell: Shell,
}

impl Clone {
    fn fresh() -> Self {
        // The project name must be set: with the default name, the commands would delete the data of a user's cluster.
        setting("COMPOSE_PROJECT_NAME");
        let directory = PathBuf::from(setting("CAUSEWAY_TEST_CLONE"));
        let mut shell = Shell::start(Command::new("bash").current_dir(&directory));
        let compose = setting("CAUSEWAY_TEST_COMPOSE_COMMAND");
        shell.run(&format!(
            r#"docker() {{ if [ "$1" = compose ]; then command {compose} "${{@:2}}"; else command docker "$@"; fi; }}"#
        ));
        shell.run("docker compose down -v");
        Self { directory, shell }
    }

    fn adds(&self, file: &str, line: &str) {
        let mut file = OpenOptions::new().append(true).open(self.directory.join(file)).unwrap();
        writeln!(file, "{line}").unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn pasted_readme_leads_to_the_trace_of_the_partition() {
    let mut clone = Clone::fresh();
    paste_readme(&mut clone).await;
    clone.shell.paste(ORDERED, &["## An example"]);
    clone.shell.paste(APPLICATION, &["## The layout"]);
    assert_eq!(clone.shell.run("git status --porcelain"), "", "git must ignore a user's settings");
    let with_layout = containers();
    clone.shell.run("docker compose up -d");
    assert_eq!(containers(), with_layout, "a later start keeps the settings");
    clone.shell.paste(APPLICATION, &["## Install the shop", "## Run it on one machine"]);
    clone.shell.run("cd ../..");
    misspelt_settings_are_reported(&mut clone).await;
    clone.shell.run("docker compose down -v");
}

/// A node names each unknown setting in its log, whether the setting is in the override file or in `.env`.
async fn misspelt_settings_are_reported(clone: &mut Clone) {
    clone.shell.run("sed -i s/CAUSEWAY_REDIS_CACHE/CAUSEWAY_REDIS_CASH/ docker-compose.override.yml");
    clone.adds(".env", "CAUSEWAY_RESOLV=newest");
    clone.shell.run("docker compose up -d --no-deps node0");
    for name in ["CAUSEWAY_REDIS_CASH ", "CAUSEWAY_RESOLV "] {
        until(async || log("node0").contains(name).then_some(()), async || log("node0")).await;
    }
    // The step `artefacts` builds a release in this clone.
    clone.shell.run("git checkout .env && rm docker-compose.override.yml");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn one_command_in_a_fresh_clone_starts_the_cluster() {
    let mut clone = Clone::fresh();
    let image = setting("CAUSEWAY_IMAGE");
    // Removes the image, so that the README's command has to build it.
    drop(Command::new("docker").args(["rmi", "--force", &image]).output());
    paste_readme(&mut clone).await;
    clone.shell.paste(TUTORIAL, &["### Containers", "## Write and read"]);
    until_jaeger_has("/api/traces?service=node1&operation=PATCH%20%2Fset&limit=20", "\"replicate node0\"").await;
    clone.shell.paste(GUIDE, &["## A first write and read", "## Recipes"]);
    clone.shell.paste(FAILOVER, &["## Setting it up"]);
    clone.shell.paste(REDIS, &["## Tools"]);
    clone.shell.paste(CLI, &["## A first example"]);
    clone.shell.paste(OPERATIONS, &["## Check a node"]);
    clone.shell.paste(OBSERVABILITY, &["## A first look"]);
    clone.shell.paste(TROUBLESHOOTING, &["## Reading the log"]);

    stopped_and_started(&mut clone);
    built_anew(&mut clone, &image);
    with_another_secret(&mut clone).await;
    with_a_new_disk(&mut clone).await;
    clone.shell.run("docker compose down -v");
    let ours = format!("label=com.docker.compose.project={}", setting("COMPOSE_PROJECT_NAME"));
    for what in ["container", "volume", "network"] {
        assert_eq!(docker(&[what, "ls", "--quiet", "--filter", &ours]), "", "a {what} is left");
    }
}

async fn paste_readme(clone: &mut Clone) {
    clone.shell.paste(README, &["## Run it"]);
    for (id, node) in NODES.into_iter().enumerate() {
        let last_line =
            format!("the console is at http://127.0.0.1:800{id} and the traces are at http://127.0.0.1:16686");
        let started = until(async || Some(log(node)).filter(|log| log.contains(&last_line)), async || log(node)).await;
        assert!(!started.contains("no tokens"), "{started}");
    }
    clone.shell.paste(README, &["## Try a partition"]);
    until_jaeger_shows_the_partition().await;
    clone.shell.paste(README, &["## Connect a Redis client"]);
    // An active-active database would usually give the same replies, so a metric must prove that the writes were ordered. At least one
    // of the two nodes is not the primary, and has forwarded its write.
    let metrics = clone.shell.run("curl -sS 'http://127.0.0.1:800[1-2]/metrics'");
    assert!(metrics.contains("causeway_redis_ordered_batches_total{outcome=\"forwarded\"} 1"), "{metrics}");
}

/// Reloads the README's link until the newest trace has the spans of its picture.
async fn until_jaeger_shows_the_partition() {
    let (_, link) = README.split_once("(http://127.0.0.1:16686/search?").unwrap();
    let url = format!("http://127.0.0.1:16686/api/traces?{}", link.split(')').next().unwrap());
    let newest = || {
        let answer = Command::new("curl").args(["-s", &url]).output().unwrap().stdout;
        let answer: Value = serde_json::from_slice(&answer).ok()?;
        let traces = answer["data"].as_array()?.iter().filter_map(|trace| trace["spans"].as_array());
        traces.max_by_key(|spans| spans.iter().filter_map(|span| span["startTime"].as_u64()).min()).cloned()
    };
    let is_whole = async || {
        let spans = newest()?;
        let named = |name| spans.iter().filter(move |span| span["operationName"] == name);
        let has_failed = |name| named(name).any(|span| span["tags"].to_string().contains("error.type"));
        // A span that covers the cut lasts at least as long as the README's `sleep`. Durations are in microseconds.
        let covers_cut = |name| named(name).any(|span| span["duration"].as_u64() >= Some(3_000_000));
        let is_whole = ["replicate node1", "replicate node2"].into_iter().all(covers_cut)
            && ["push node1", "push node2"].into_iter().all(has_failed)
            && named("apply").count() == 2;
        is_whole.then_some(())
    };
    until(is_whole, async || format!("the newest trace is {:?}", newest())).await;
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

fn stopped_and_started(clone: &mut Clone) {
    let before = containers();
    for lines in [&["docker compose up -d"][..], &["docker compose stop", "docker compose start"]] {
        lines.iter().for_each(|line| drop(clone.shell.run(line)));
        has_its_data();
        assert_eq!(containers(), before, "{lines:?}");
    }
}

/// An edit of the sources builds no dependency again. The new image reaches one node, as docs/operating/upgrading.md
/// upgrades them, and then all.
fn built_anew(clone: &mut Clone, image: &str) {
    clone.adds("Dockerfile", "LABEL edited=yes");
    clone.adds("src/redis/lib.rs", "// An edit.");
    let log = clone.shell.run("docker compose build 2>&1");
    let compiled = Vec::from_iter(log.split("Compiling").skip(1).filter_map(|rest| rest.split(' ').nth(1)));
    assert!(compiled.contains(&"causeway-redis") && compiled.iter().all(|name| name.starts_with("causeway")), "{log}");
    clone.shell.run("docker compose up -d node0");
    let of_node = |node| docker(&["inspect", "-f", "{{.Image}}", node]);
    let have_it = || NODES.map(|node| of_node(node) == docker(&["inspect", "-f", "{{.Id}}", image]));
    assert_eq!(have_it(), [true, false, false]);
    clone.shell.run("docker compose up -d --build");
    assert_eq!(have_it(), [true; 3]);
    has_its_data();
}

/// Replaces the secret as docs/operating/security.md says, without a restart.
async fn with_another_secret(clone: &mut Clone) {
    let before = containers();
    clone.shell.paste(SECURITY, &["### With Compose"]);
    let file = clone.directory.join("deploy/secrets/cluster");
    let old = fs::read_to_string(&file).unwrap();
    let new = format!("{}\n", "new".repeat(20));
    for (step, secrets) in [format!("{old}{new}"), format!("{new}{old}"), new].iter().enumerate() {
        fs::write(&file, secrets).unwrap();
        clone.shell.run("docker compose up -d");
        for node in NODES {
            let taken = async || (log(node).matches("secrets were reloaded").count() == step + 1).then_some(());
            until(taken, async || format!("{node} did not take the secrets of step {}", step + 1)).await;
        }
    }
    assert_eq!(containers(), before);
}

/// A node that has lost its disk gets all data from the others, with the commands of docs/operating/operations.md.
async fn with_a_new_disk(clone: &mut Clone) {
    let of_another_project = format!("{}-other_node1-data", setting("COMPOSE_PROJECT_NAME"));
    docker(&["volume", "create", &of_another_project]);
    let created = || docker(&["volume", "inspect", "-f", "{{.CreatedAt}}", &volume_at("node1", "/data")]);
    let before = created();
    clone.shell.paste(OPERATIONS, &["## Replacing a dead node"]);
    // This fails if the page has deleted the volume.
    docker(&["volume", "rm", &of_another_project]);
    assert_ne!(created(), before);
    until_healthy();
    Api::new(8001).until_reads("cart", "both").await;
}
