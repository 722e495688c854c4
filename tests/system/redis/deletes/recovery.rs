//! Restarts, state transfers and backups right after a large delete, while the nodes still free its space.

use causeway_testkit::back_up;
use causeway_testkit::redis::{
    Client, RedisNode, SHORT_LOG, cluster, expect_everywhere, heal_by_state_transfer, until_newer, write_unseen,
};
use serde_json::json;
use tempfile::TempDir;

use super::{READ_ALL_TYPES, WRITE_SURVIVORS, fill_all_types, survivors};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn large_delete_is_exact_after_a_kill() {
    let (mut cluster, ports) = cluster(&[]).await;
    fill_all_types(&mut Client::connect(ports[0]));
    write_unseen(&cluster, ports, WRITE_SURVIVORS).await;
    Client::connect(ports[0]).call("DEL h s z l");
    cluster.restart(0).await;
    Client::connect(ports[0]).expect(READ_ALL_TYPES, json!([[], 0, [], 0, [], 0, [], 0]));
    cluster.heal();
    cluster.until_equal(1).await;
    cluster.restart(1).await;
    expect_everywhere(&cluster, ports, READ_ALL_TYPES, survivors()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn large_delete_is_exact_after_a_state_transfer() {
    let (cluster, ports) = cluster(&[SHORT_LOG]).await;
    let [mut sender, _, mut receiver] = ports.map(Client::connect);
    fill_all_types(&mut sender);
    cluster.until_equal(1).await;
    cluster.isolate(2);
    // Each side deletes two collections, and writes to the other two.
    sender.call("HSET h e00007 2 new 3; LPUSH l first; RPUSH l last");
    receiver.call("SADD s e00007 new; ZADD z 3 e00007 2 new");
    until_newer(&mut sender, &mut receiver).await;
    sender.call("DEL s z");
    receiver.call("DEL h l");
    heal_by_state_transfer(&cluster).await;
    expect_everywhere(&cluster, ports, READ_ALL_TYPES, survivors()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn backup_and_verify_see_only_the_survivors() {
    let (cluster, ports) = cluster(&[]).await;
    fill_all_types(&mut Client::connect(ports[0]));
    write_unseen(&cluster, ports, WRITE_SURVIVORS).await;
    Client::connect(ports[0]).call("DEL h s z l");
    cluster.heal();
    cluster.until_equal(1).await;

    let directory = TempDir::new().unwrap();
    let backup = directory.path().join("backup");
    back_up(cluster.launches[1].port, &backup);
    let verdict = cluster.verify(&["--wait", "30"]);
    RedisNode::restored_from(&backup).await.client().expect(READ_ALL_TYPES, survivors());
    assert!(verdict.starts_with("equal: 3 nodes, 4 keys"), "{verdict}");
    let backup_bytes = backup.metadata().unwrap().len();
    assert!(backup_bytes < 10_000, "the backup has {backup_bytes} bytes");
}
