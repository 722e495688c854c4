//! Backups of nodes in use, and nodes restored while the others go on. These get later writes from the others, and
//! nothing is duplicated. Runs real processes.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use causeway_protocol::format::backup::{BackupFrame, BackupReader};
use causeway_testkit::redis::SHORT_LOG_BYTES;
use causeway_testkit::{Api, Cluster, Process, back_up, send_ok, sized};
use serde_json::{Value, json};

/// Replaces a node's directory with a backup, and starts the node.
async fn restore(cluster: &mut Cluster, node: usize, from: &Path) {
    let data = cluster.launches[node].data_dir(node as u32);
    fs::remove_dir_all(&data).unwrap();
    causeway_testkit::restore(from, &data, node as u32).printed();
    cluster.put_back(node).await;
}

/// These nodes write a key while none can reach another.
async fn conflict(cluster: &Cluster, key: &str, nodes: &[usize]) {
    cluster.cut_all();
    for node in nodes {
        cluster.api(*node).set(key, &format!("by {node}")).await;
    }
    cluster.heal();
}

/// Writes pairs until `stop` is set: `a/N` on one node, then `z/N` on another with the context of `a/N`.
async fn write_pairs(first: Api, second: Api, stop: Arc<AtomicBool>) -> usize {
    for number in 0.. {
        if stop.load(Ordering::SeqCst) {
            return number;
        }
        let answer = first.set(&format!("a/{number:06}"), "cause").await;
        let context = answer.header("causal-context").unwrap();
        let effect = second.patch("", &json!({format!("z/{number:06}"): "effect"}));
        let effect = effect.header("causal-context", context).header("prefer", "wait=20");
        send_ok(effect).await;
    }
    unreachable!()
}

/// The keys in a backup.
fn keys(file: &Path) -> BTreeSet<String> {
    let mut reader = BackupReader::default();
    reader.add(&fs::read(file).unwrap());
    let mut keys = BTreeSet::new();
    while let Some(part) = reader.next_frame().unwrap() {
        if let BackupFrame::Keys(found) = part {
            keys.extend(found.into_iter().map(|(address, _)| address.key.to_string()));
        }
    }
    reader.check_whole().unwrap();
    keys
}

#[tokio::test(flavor = "multi_thread")]
async fn no_backup_has_an_effect_without_its_cause() {
    let cluster = Cluster::mesh().await;
    // These keys are between `a/` and `z/`, so reading both takes time.
    for number in 0..30 {
        cluster.api(2).set(&format!("m/{number}"), &"v".repeat(256 << 10)).await;
    }
    let stop = Arc::new(AtomicBool::new(false));
    let writing = tokio::spawn(write_pairs(cluster.api(0).clone(), cluster.api(1).clone(), stop.clone()));
    let (mut taken, mut last) = (Vec::new(), 0);
    while taken.len() < sized(3, 8) {
        let file = cluster.directory.path().join(format!("backup-{}", taken.len()));
        let (port, path) = (cluster.launches[taken.len() % 3].port, file.clone());
        tokio::task::spawn_blocking(move || back_up(port, &path)).await.unwrap();
        let found = keys(&file);
        let effects: Vec<_> = found.iter().filter_map(|key| key.strip_prefix("z/")).collect();
        for number in &effects {
            assert!(found.contains(&format!("a/{number}")), "{number}");
        }
        // Only a backup with new pairs counts.
        if effects.len() > last {
            last = effects.len();
            taken.push(file);
        } else {
            fs::remove_file(&file).unwrap();
        }
    }
    stop.store(true, Ordering::SeqCst);
    assert!(writing.await.unwrap() >= last);
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_node_catches_up_without_duplicates() {
    let mut cluster = Cluster::linked().await;
    let file = cluster.directory.path().join("backup");
    for (node, key) in ["kept", "changed", "gone"].into_iter().enumerate() {
        cluster.api(node).set(key, "before").await;
    }
    conflict(&cluster, "conflict", &[0, 1]).await;
    conflict(&cluster, "settled", &[1, 2]).await;
    cluster.until_equal(7).await;
    back_up(cluster.launches[1].port, &file);

    // After the backup: writes of node 1 that reached others, writes of others, and one that only node 1 had.
    cluster.api(1).set("by itself", "since").await;
    cluster.api(1).set("changed", "by itself").await;
    cluster.api(0).set("by another", "since").await;
    cluster.api(2).delete("gone").await;
    cluster.until_equal(11).await;
    cluster.api(0).set("settled", "at last").await;
    cluster.until_equal(12).await;
    conflict(&cluster, "new conflict", &[0, 1, 2]).await;
    cluster.until_equal(15).await;
    cluster.nodes.remove(2).kill();
    cluster.nodes.remove(0).kill();
    cluster.api(0).set("unheard", "lost with the disk").await;
    cluster.nodes.remove(0).kill();
    for other in [0, 2] {
        cluster.nodes.push(cluster.launches[other].start_ready().await);
    }
    cluster.api(0).set("while it was away", "more").await;

    restore(&mut cluster, 1, &file).await;
    // The restored node accepts writes at once, before it has heard from the others, in a new incarnation.
    let dot = cluster.api(1).set("at once", "after").await.dot();
    cluster.verify(&["--wait", "30"]);
    let known = cluster.api(0).get(&format!("/writes/{dot}")).await;
    assert_eq!(known.status, 200, "{}", known.body);
    for node in 0..3 {
        let api = cluster.api(node);
        for (key, value) in [
            ("kept", "before"),
            ("changed", "by itself"),
            ("by itself", "since"),
            ("by another", "since"),
            ("settled", "at last"),
            ("while it was away", "more"),
            ("at once", "after"),
        ] {
            assert_eq!(api.values(key).await, [value], "{key} at {node}");
        }
        assert_eq!(api.read("gone").await, None);
        assert_eq!(api.read("unheard").await, None);
        assert_eq!(api.values("conflict").await, ["by 0", "by 1"]);
        assert_eq!(api.values("new conflict").await, ["by 0", "by 1", "by 2"]);
        assert_eq!(api.status().await["twins"], json!([]));
    }
    // Its writes replace the values that it shows.
    cluster.api(1).set("conflict", "settled").await;
    cluster.verify(&["--wait", "30"]);
    assert_eq!(cluster.api(0).values("conflict").await, ["settled"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_node_recovers_trimmed_writes() {
    let mut cluster = Cluster::mesh_with(|_, launch| {
        launch.with("CAUSEWAY_LOG_MAX_BYTES", &SHORT_LOG_BYTES.to_string()).with("CAUSEWAY_MIN_FREE_BYTES", "0")
    })
    .await;
    let file = cluster.directory.path().join("backup");
    for key in ["kept", "changed", "gone"] {
        cluster.api(1).set(key, "before").await;
    }
    cluster.until_equal(3).await;
    // A backup of another node works as well.
    back_up(cluster.launches[0].port, &file);
    cluster.api(1).set("by itself", "since").await;
    cluster.api(1).set("changed", "since").await;
    cluster.api(0).delete("gone").await;
    cluster.until_equal(6).await;
    cluster.nodes.remove(1).kill();
    for number in 0..40 {
        cluster.api(0).set(&format!("large/{number}"), &"v".repeat(256 << 10)).await;
    }
    for api in [cluster.api(0), cluster.api(1)] {
        api.until_trimmed(SHORT_LOG_BYTES).await;
    }
    restore(&mut cluster, 1, &file).await;
    cluster.api(1).set("at once", "after").await;
    cluster.verify(&["--wait", "30"]);
    for node in 0..3 {
        let api = cluster.api(node);
        for (key, value) in [("kept", "before"), ("changed", "since"), ("by itself", "since"), ("at once", "after")] {
            assert_eq!(api.values(key).await, [value], "{key} at {node}");
        }
        assert_eq!(api.read("gone").await, None);
    }
    // By state transfer: no log had the writes.
    let log = cluster.nodes[1].log();
    assert!(log.contains("a peer's state was merged into this node's"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_whole_cluster_is_restored_from_one_backup() {
    let mut cluster = Cluster::linked().await;
    let file = cluster.directory.path().join("backup");
    cluster.api(0).set("key", "value").await;
    conflict(&cluster, "conflict", &[0, 2]).await;
    cluster.until_equal(3).await;
    back_up(cluster.launches[0].port, &file);
    cluster.api(1).set("later", "forgotten").await;
    cluster.until_equal(4).await;
    let vector = |status: Value| status["vector"].clone();

    cluster.nodes.drain(..).for_each(Process::kill);
    for node in 0..3 {
        restore(&mut cluster, node, &file).await;
    }
    cluster.verify(&["--wait", "30"]);
    let restored = vector(cluster.api(0).status().await);
    for node in 0..3 {
        assert_eq!(vector(cluster.api(node).status().await), restored);
        assert_eq!(cluster.api(node).read("later").await, None);
        assert_eq!(cluster.api(node).values("conflict").await, ["by 0", "by 2"]);
    }
    for node in 0..3 {
        cluster.api(node).set(&format!("by {node}"), "after").await;
        cluster.api(node).set("turns", &format!("of {node}")).await;
        cluster.verify(&["--wait", "30"]);
    }
    for node in 0..3 {
        assert_eq!(cluster.api(node).values("turns").await, ["of 2"]);
        assert_eq!(cluster.api(node).status().await["twins"], json!([]));
    }
}
