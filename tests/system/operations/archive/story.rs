//! The manual's commands undo a `FLUSHALL` while clients go on.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::Weak;
use std::thread;
use std::time::Duration;

use causeway_testkit::pages::lines_to_type;
use causeway_testkit::redis::ordered::until_primary_among;
use causeway_testkit::redis::{Client, LAYOUT, cluster, fill};
use causeway_testkit::{Cluster, Random, Run, RunningCommand, causeway, until};
use serde_json::Value;
use tempfile::TempDir;

use crate::deploy::sites::BACKUP;

const KEYS: usize = 100_000;

fn key(number: usize) -> String {
    format!("k{number:012}")
}

fn typed(line: &str, directory: &Path, cluster: &Cluster) -> Command {
    let nodes = Vec::from_iter(cluster.launches.iter().map(|launch| launch.port.to_string())).join(",");
    let mut command = causeway();
    command
        .args(line.strip_prefix("causeway ").unwrap().split_whitespace())
        .current_dir(directory)
        .env("CAUSEWAY_NODE", nodes);
    command
}

/// A client's last change of a key.
struct LastChange {
    value: Value,
    /// Whether the client's write found no value, because the key was flushed at the client's node.
    found_nothing: bool,
}

/// Writes and deletes random keys whose number modulo 3 is `third`. Picks each key at most once.
fn change_keys(port: u16, third: usize, running: &Weak<()>) -> BTreeMap<String, LastChange> {
    let mut client = Client::connect(port);
    let mut random = Random::new(third as u64);
    let mut changes = BTreeMap::new();
    while running.strong_count() > 0 {
        changes.entry(key(3 * random.below(KEYS as u64 / 3) as usize + third)).or_insert_with_key(|key| {
            let found_nothing = client.call(&format!("SET {key} new GET")).is_null();
            let deletes = random.percent(50);
            if deletes {
                client.call(&format!("DEL {key}"));
            }
            LastChange { value: (!deletes).then_some("new").into(), found_nothing }
        });
        thread::sleep(Duration::from_millis(5));
    }
    changes
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes a minute"]
async fn documented_commands_undo_a_flush_under_load() {
    let (cluster, ports) = cluster(&LAYOUT).await;
    until_primary_among(&cluster, &[0, 1, 2]).await;
    let directory = TempDir::new().unwrap();
    let run = |line: &str| Run::of(typed(line, directory.path(), &cluster), b"");
    let lines =
        ["## Continuous backup", "## Undo a flush"].into_iter().flat_map(|heading| lines_to_type(BACKUP, heading));
    let [follow, list, undo] = Vec::from_iter(lines)[..] else { panic!("the story has three commands") };
    fill(&mut Client::connect(ports[0]), "MSET", "k# old#", KEYS);
    cluster.until_equal(1).await;
    let agent = RunningCommand::of(&mut typed(follow, directory.path(), &cluster));
    agent.until_noted("took a backup").await;

    let running = Arc::new(());
    let clients = [0, 1, 2].map(|node| {
        let running = Arc::downgrade(&running);
        thread::spawn(move || change_keys(ports[node], node, &running))
    });
    Client::patient(ports[1]).call("FLUSHALL");
    let listing =
        until(async || Some(run(list).printed()).filter(|text| text.contains("FIRST DOT")), async || agent.notes())
            .await;
    let undone = run(&undo.replace(undo.rsplit(' ').next().unwrap(), listing.split_whitespace().last().unwrap()));
    assert!(undone.code == Some(0) && undone.err.starts_with("causeway: check ids, locks and queues"), "{undone:?}");
    let printed = undone.out;
    drop(running);
    let changes = BTreeMap::from_iter(clients.into_iter().flat_map(|client| client.join().unwrap()));
    println!("{}{}", run(list).printed(), printed.lines().last().unwrap());
    assert_eq!(run(list).printed().lines().skip_while(|line| !line.contains("FIRST DOT")).count(), 2);

    let named =
        |verb| BTreeSet::from_iter(printed.lines().filter_map(|line| line.strip_prefix(verb)?.split('\'').nth(1)));
    let [kept, doubtful] = ["kept", "check"].map(named);
    println!("{} kept, {} to check", kept.len(), doubtful.len());
    assert!(!kept.is_empty() && kept.union(&doubtful).all(|key| changes.contains_key(*key)));
    cluster.until_converged().await;
    let mut client = Client::connect(ports[2]);
    let keys = Vec::from_iter((0..KEYS).map(key));
    let values = keys
        .chunks(1_000)
        .flat_map(|keys| client.call(&format!("MGET {}", keys.join(" "))).as_array().unwrap().clone());
    for (number, value) in values.enumerate() {
        let key = key(number);
        match changes.get(&key) {
            None => assert_eq!(value, format!("old{number:012}"), "{key}"),
            // Only a write at another node can be concurrent with the undo.
            Some(_) if doubtful.contains(&*key) => assert_ne!(number % 3, 0, "{key}"),
            Some(change) => {
                assert!(value == change.value && (!change.found_nothing || kept.contains(&*key)), "{key} is {value}")
            }
        }
    }
    for line in lines_to_type(BACKUP, "## Check the archive").chain(lines_to_type(BACKUP, "### Point-in-time recovery"))
    {
        // A restore warns of so recent a moment, which the archive may not cover yet.
        let outcome = run(&line.replace("10m", "1s"));
        assert_eq!(outcome.code, Some(0), "{outcome:?}");
    }
}
