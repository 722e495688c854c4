//! `causeway backup --follow`, and the restore of a moment.

mod times;

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;

use causeway_storage::backup::archive::Archive;
use causeway_testkit::redis::{RedisNode, SHORT_LOG, SHORT_LOG_BYTES, fill};
use causeway_testkit::{BackupAgent, Launch, ask, back_up, restore, tree, until};
use serde_json::{Value, json};
use tempfile::TempDir;

#[tokio::test]
async fn moments_are_restored_by_dot_and_by_time() {
    let node = RedisNode::start(&[]).await;
    let api = &node.process.api;
    api.set("k", "in the backup").await;
    let mut agent = BackupAgent::start(&[node.launch.port], &[]).await;
    let first = api.set("k", "first").await.dot();
    let second = api.set("k", "second").await.dot();
    agent.until_current().await;
    let time = agent.listed("covered", &[])[0]["until"].as_str().unwrap().to_owned();
    agent.restart();
    api.set("k", "last").await;
    agent.until_current().await;

    assert_eq!(agent.listed("covered", &[]).len(), 1);
    let moments: [(&[&str], _); 4] = [
        (&["--before", &first], "in the backup"),
        (&["--before", &second], "first"),
        (&["--until", &time], "second"),
        (&[], "last"),
    ];
    for (options, value) in moments {
        assert_eq!(agent.restored(options).await.client().call("GET k"), value);
    }
    let data = node.launch.directory.join("never");
    for options in [["--until", "1d"], ["--before", "0.00c0ffee00c0ffee.7"]] {
        assert!(agent.restore_to(&data, &options).failed(1).contains("does not cover") && !data.exists());
    }
    assert!(agent.run("backup", &["--check"]).printed().ends_with("all files are intact\n"));
    assert!(agent.restore_to(&data, &["--until", "2999-01-01 10:00"]).err.contains("is in the future"));
    assert!(tree(&agent.archive).iter().all(|path| path.metadata().unwrap().permissions().mode() & 0o077 == 0));
    assert_eq!(agent.command.stop().await.code, Some(0));
    assert!(agent.run("backup", &["--max-age", "0s"]).failed(1).contains("is too old"));
}

#[tokio::test]
async fn restored_node_gives_the_replayed_writes_to_its_peers() {
    let node = RedisNode::start(&[]).await;
    let agent = BackupAgent::start(&[node.launch.port], &[]).await;
    node.process.api.set("k", "replayed").await;
    agent.until_current().await;
    let [restored, empty] = Launch::pair();
    let data = restored.directory.join("restored");
    agent.restore_to(&data, &[]).printed();
    let _restored = restored.with_path("CAUSEWAY_DATA_DIR", &data).start_ready().await;
    empty.start_ready().await.api.until_reads("k", "replayed").await;
}

#[tokio::test]
async fn restore_does_not_count_expired_keys() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    let [file, data] = ["backup", "restored"].map(|name| node.launch.directory.join(name));
    let end = client.call("SET lasting v; SET brief v PX 2000; PEXPIRETIME brief").as_u64().unwrap();
    back_up(node.launch.port, &file);
    let was_live = client.call("EXISTS brief") == 1;
    client.until_after(end + 50).await;
    let printed = restore(&file, &data, 0).printed();
    assert!(printed.contains(": 1 key, "), "{printed}");
    assert!(!was_live || printed.ends_with("expired since then, and not counted: 1 key\n"), "{printed}");
}

#[tokio::test]
async fn flush_of_many_ops_is_one_line() {
    let node = RedisNode::start(&[]).await;
    let agent = BackupAgent::start(&[node.launch.port], &[]).await;
    let mut client = node.client();
    fill(&mut client, "MSET", "k# v", 3_000);
    for command in "SELECT 3; SET a v; FLUSHALL; SET a v; DEL a; SET b v; FLUSHDB; FLUSHDB".split("; ") {
        client.call(command);
    }
    agent.until_current().await;
    let facts = |flush: &Value| json!([flush["databases"], flush["keys"], flush["node"]]);
    assert_eq!(
        Value::from_iter(agent.listed("deletes", &[]).iter().map(facts)),
        json!([[[0, 3], 3_001, 0], [[3], 1, 0]])
    );
}

#[tokio::test]
async fn archive_belongs_to_one_cluster_and_one_agent() {
    let node = RedisNode::start(&[]).await;
    let other = RedisNode::start(&[("CAUSEWAY_CLUSTER", "other")]).await;
    let mut agent = BackupAgent::start(&[node.launch.port], &[]).await;
    node.process.api.set("k", "v").await;
    agent.until_current().await;
    let archive = agent.archive.to_str().unwrap();
    assert!(ask(node.launch.port, &["backup", "--follow", archive]).failed(2).contains("another backup agent"));
    agent.command.kill();
    let same_name = RedisNode::start(&[]).await;
    assert!(ask(same_name.launch.port, &["backup", "--follow", archive]).failed(2).contains("shares no write"));
    assert!(
        ask(same_name.launch.port, &["undo", archive, "0.00c0ffee00c0ffee.7"]).failed(2).contains("shares no write")
    );
    for arguments in [["backup", "--follow", archive], ["undo", archive, "0.00c0ffee00c0ffee.7"]] {
        assert!(ask(other.launch.port, &arguments).failed(2).contains("belongs to the cluster 'other'"));
    }
}

#[tokio::test]
async fn cluster_that_was_restored_to_its_past_begins_a_new_chain() {
    let mut node = RedisNode::start(&[]).await;
    let agent = BackupAgent::start(&[node.launch.port], &["--patience", "1s"]).await;
    node.process.api.set("early", "v").await;
    let dropped = node.process.api.set("dropped", "v").await.dot();
    let later = node.process.api.set("later", "v").await.dot();
    agent.until_current().await;
    node.process.crash();
    fs::remove_dir_all(node.launch.data_dir(0)).unwrap();
    agent.restore_to(&node.launch.data_dir(0), &["--before", &dropped]).printed();
    node.process = node.launch.start_ready().await;
    node.process.api.set("new", "v").await;
    agent.until_current().await;

    assert!(agent.run("backup", &["--list"]).printed().contains("  gap\n"));
    assert_eq!(agent.restored(&[]).await.client().call("KEYS *"), json!(["early", "new"]));
    assert_eq!(agent.restored(&["--before", &later]).await.client().call("KEYS *"), json!(["dropped", "early"]));
}

/// Returns a port that leads to a node. Until `gate` is set, it passes on only the first bytes of a backup.
fn stalling_backups(port: u16, gate: Arc<OnceLock<()>>, has_stalled: Arc<AtomicBool>) -> u16 {
    let pass = move |mut from: TcpStream, mut to: TcpStream| {
        let mut bytes = [0; 4_096];
        while let Ok(read @ 1..) = from.read(&mut bytes)
            && to.write_all(&bytes[..read]).is_ok()
        {
            if String::from_utf8_lossy(&bytes[..read]).contains("vnd.causeway.backup") {
                has_stalled.store(true, Ordering::SeqCst);
                gate.wait();
            }
        }
    };
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let own = listener.local_addr().unwrap().port();
    thread::spawn(move || {
        for client in listener.incoming().take(100).map(Result::unwrap) {
            let node = TcpStream::connect(("127.0.0.1", port)).unwrap();
            for ends in [[&client, &node], [&node, &client]] {
                let [from, to] = ends.map(|stream| stream.try_clone().unwrap());
                let pass = pass.clone();
                thread::spawn(move || pass(from, to));
            }
        }
    });
    own
}

#[tokio::test]
async fn backup_that_outlasts_the_log_begins_a_chain() {
    let node = RedisNode::start(&[SHORT_LOG]).await;
    let api = &node.process.api;
    let value = "v".repeat(1 << 20);
    api.set("old", &value).await;
    let has_stalled = Arc::new(AtomicBool::new(false));
    let gate = Arc::new(OnceLock::new());
    let port = stalling_backups(node.launch.port, gate.clone(), has_stalled.clone());
    let agent = BackupAgent::spawn(Path::new("archive"), &[port], &[]);
    until(async || has_stalled.load(Ordering::SeqCst).then_some(()), async || agent.command.notes()).await;

    let first = api.set("first", "v").await.dot();
    for _ in 0..10 {
        let dot = api.set("filler", &value).await.dot();
        let end = || Archive::open(&agent.archive).unwrap().end().unwrap().start.vector;
        until(async || end().entries().find(|last| last.to_string() == dot), async || agent.command.notes()).await;
    }
    api.until_trimmed(SHORT_LOG_BYTES).await;
    assert!(agent.run("backup", &["--max-age", "1h"]).failed(1).contains("no complete backup"));
    gate.set(()).unwrap();
    agent.until_current().await;
    assert_eq!(agent.restored(&["--before", &first]).await.client().call("KEYS *"), json!(["old"]));
    assert_eq!(agent.listed("covered", &[]).len(), 1);
}

#[tokio::test]
async fn single_backup_deletes_only_older_backups_of_its_cluster() {
    let node = RedisNode::start(&[]).await;
    let other = RedisNode::start(&[("CAUSEWAY_CLUSTER", "other")]).await;
    let directory = TempDir::new().unwrap();
    let path = |name: &str| directory.path().join(name);
    back_up(node.launch.port, &path("old.backup"));
    back_up(node.launch.port, &path("old.kept"));
    back_up(other.launch.port, &path("other.backup"));
    fs::write(path("text.backup"), "no backup").unwrap();
    let take =
        |keep| ask(node.launch.port, &["backup", path("new.backup").to_str().unwrap(), "--force", "--keep", keep]);
    take("1h").printed();
    assert_eq!(take("0s").err, format!("causeway: deleted {}\n", path("old.backup").display()));
    assert_eq!(fs::read_dir(&directory).unwrap().count(), 4);
}

#[tokio::test]
async fn single_backup_spares_another_cluster_of_the_same_name() {
    let [node, same_name] = [RedisNode::start(&[]).await, RedisNode::start(&[]).await];
    let directory = TempDir::new().unwrap();
    let path = |name: &str| directory.path().join(name);
    for (source, file) in [(&node, "old.backup"), (&same_name, "namesake.backup")] {
        source.client().call("SET k v");
        back_up(source.launch.port, &path(file));
    }
    let take = |keep| ask(node.launch.port, &["backup", path("new.backup").to_str().unwrap(), "--keep", keep]);
    assert!(take("1M15d").err.contains("minutes or months"));
    assert!(take("0s").err.contains("namesake.backup, which shares no write"));
    assert_eq!(["old.backup", "namesake.backup"].map(|name| path(name).exists()), [false, true]);
}
