//! Clusters of the same name exchange nothing.

use std::path::{Path, PathBuf};

use causeway_protocol::format::backup::{BackupFrame, BackupHead, BackupReader, BackupWriter};
use causeway_protocol::format::siblings;
use causeway_testkit::redis::{Client, default_cluster, expect_everywhere};
use causeway_testkit::{Api, Cluster, back_up, restore, run, run_with_variables, until};
use serde_json::json;

async fn cluster_id(api: &Api) -> String {
    api.until_status(|status| status["cluster_id"].is_string()).await["cluster_id"].as_str().unwrap().to_owned()
}

/// Starts a cluster with a counter of 5, and returns it with its Redis ports and a backup.
async fn cluster_with_data(key: &str) -> (Cluster, [u16; 3], PathBuf) {
    let (cluster, ports) = default_cluster(&[]).await;
    Client::connect(ports[0]).call(&format!("INCRBY counter 5; SET {key} 1; WAIT 2 0"));
    let id = cluster_id(cluster.api(0)).await;
    assert_eq!([cluster_id(cluster.api(1)).await, cluster_id(cluster.api(2)).await], [id.clone(), id]);
    let backup = cluster.directory.path().join("backup");
    back_up(cluster.launches[0].port, &backup);
    (cluster, ports, backup)
}

async fn restore_at(cluster: &mut Cluster, node: usize, backup: &Path) {
    cluster.wipe(node);
    restore(backup, &cluster.launches[node].data_dir(node as u32), node as u32).printed();
    cluster.nodes[node] = cluster.launches[node].start();
    until(async || cluster.api(node).probe("/livez").await, async || cluster.nodes[node].log()).await;
}

/// Rewrites a backup as release 0.8.0 would have written it.
fn drop_id(backup: &Path) {
    let mut reader = BackupReader::default();
    reader.add(&std::fs::read(backup).unwrap());
    let Some(BackupFrame::Head(head)) = reader.next_frame().unwrap() else { panic!("a backup begins with its head") };
    let (mut writer, mut bytes) = BackupWriter::begin(&BackupHead { cluster_id: None, ..*head });
    while let Some(BackupFrame::Keys(keys)) = reader.next_frame().unwrap() {
        let keys = Vec::from_iter(keys.into_iter().map(|(key, record)| (key, siblings::encode(&record))));
        bytes.extend(writer.keys(&keys).unwrap());
    }
    bytes.extend(writer.end());
    std::fs::write(backup, bytes).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_of_another_cluster_stays_apart_until_its_id_is_reset() {
    for has_id in [true, false] {
        let (other, _, backup) = cluster_with_data("foreign").await;
        let theirs = if has_id { cluster_id(other.api(0)).await } else { "a backup without a cluster id".to_owned() };
        let (mut cluster, ports, _) = cluster_with_data("own").await;
        let ours = cluster_id(cluster.api(0)).await;
        if !has_id {
            drop_id(&backup);
        }
        restore_at(&mut cluster, 0, &backup).await;
        for node in 0..3 {
            let finding = cluster.api(node).until_finding_says("cluster-ids-differ", &theirs).await;
            assert!(finding["message"].as_str().unwrap().contains(&ours) && finding["severity"] == "critical");
            assert_eq!(cluster.api(node).is_ready().await, node > 0);
        }
        assert_eq!(cluster.api(0).read("own").await, None);
        Client::connect(ports[1]).expect("GET counter; GET foreign", json!(["5", null]));

        let directory = cluster.launches[0].data_dir(0);
        let reset = || run(&["reset-cluster-id", "--data-dir", directory.to_str().unwrap()]);
        assert!(reset().failed(2).contains("in use"));
        cluster.nodes[0].crash();
        reset().printed();
        cluster.restart(0).await;
        expect_everywhere(&cluster, ports, "GET counter; EXISTS own foreign", json!(["10", 2])).await;
        assert_eq!(cluster_id(cluster.api(0)).await, ours);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn own_backup_joins_with_and_without_its_id() {
    let (mut cluster, ports, backup) = cluster_with_data("own").await;
    let id = cluster_id(cluster.api(0)).await;
    Client::connect(ports[0]).call("INCR counter; WAIT 2 0");
    restore_at(&mut cluster, 0, &backup).await;
    expect_everywhere(&cluster, ports, "GET counter", json!(["6"])).await;
    drop_id(&backup);
    restore_at(&mut cluster, 0, &backup).await;
    expect_everywhere(&cluster, ports, "GET counter", json!(["6"])).await;
    assert_eq!(cluster_id(cluster.api(0)).await, id);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_projects_at_one_address_do_not_merge() {
    let (one, one_ports, _) = cluster_with_data("one").await;
    let (other, other_ports, _) = cluster_with_data("other").await;
    one.links[&(0, 1)].lead_to(other.launches[1].port);
    one.links[&(0, 1)].break_connections();
    one.api(0).until_finding("cluster-ids-differ").await;
    assert!(one.api(0).is_ready().await);
    Client::connect(one_ports[0]).call("FLUSHALL");
    one.until_equal(0).await;
    expect_everywhere(&other, other_ports, "DBSIZE; GET counter", json!([2, "5"])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_option_renames_a_cluster() {
    let (mut cluster, ports, backup) = cluster_with_data("own").await;
    let id = cluster_id(cluster.api(0)).await;
    (0..3).for_each(|node| cluster.wipe(node));
    for node in 0..3 {
        let directory = cluster.launches[node].data_dir(node as u32);
        let [backup, directory] = [&backup, &directory].map(|path| path.to_str().unwrap());
        let command = ["restore", backup, "--data-dir", directory, "--node-id", &node.to_string()];
        let refusal = run_with_variables(&command, &[("CAUSEWAY_CLUSTER", "copy")]).failed(2);
        assert!(refusal.contains("--cluster copy"), "{refusal}");
        run(&[&command[..], &["--cluster", "copy"]].concat()).printed();
        cluster.launches[node] = cluster.launches[node].clone().with("CAUSEWAY_CLUSTER", "copy");
        cluster.restart(node).await;
    }
    cluster.api(0).write(json!({"add": {"counter": 1}})).await;
    expect_everywhere(&cluster, ports, "GET counter", json!(["6"])).await;
    assert_ne!(cluster_id(cluster.api(2)).await, id);
}
