//! Concurrent writes on top of the counters and hashes of release 0.2.0, and of the collections of 0.3.0.

use causeway_testkit::redis::{Client, RedisNode, expect_everywhere, names, until_newer};
use causeway_testkit::{backup_bytes, until_done};
use serde_json::json;

use super::{END, cluster_on, unpack};

#[tokio::test(flavor = "multi_thread")]
async fn old_counters_and_hashes_merge_with_new_writes() {
    let fixture = unpack("0.2.0");
    let (mut cluster, ports) = cluster_on(&fixture, &[]).await;
    cluster.until_converged().await;
    let [mut here, _, mut there] = ports.map(Client::connect);
    cluster.isolate(2);
    here.call("HDEL hash a; HINCRBY hash count 1; INCR sum; INCR plain; DEL session");
    there.call("HSET hash b new c 3; HINCRBY hash count 2; INCR sum; INCR plain; HSET session seen 1");
    there.call("HSET emptied c 3");
    let reads = "HGETALL hash; HLEN hash; MGET sum plain; EXPIRETIME sum; HKEYS session; HKEYS emptied";
    let replies = json!([["b", "new", "count", "13", "c", "3"], 3, ["113", "8"], END, ["seen"], ["c"]]);
    expect_everywhere(&cluster, ports, reads, replies.clone()).await;
    cluster.restart(1).await;
    expect_everywhere(&cluster, ports, reads, replies).await;

    cluster.isolate(2);
    here.call("DEL hash sum");
    there.call("HSET hash d 4; INCR sum");
    expect_everywhere(&cluster, ports, "HGETALL hash; GET sum", json!([["d", "4"], "1"])).await;
}

/// The old hash is one value in memory, so only CPU time shows how often a command walks over it.
#[tokio::test]
async fn hdel_does_not_walk_an_old_hash_for_each_field() {
    const FIELDS: usize = 20_000;
    const WALKS: usize = 10;
    let fixture = unpack("0.2.0");
    let node = RedisNode::restored_from(&fixture.path().join("backup")).await;
    let mut client = node.client();
    let mut cost = |commands: &str| {
        let before = node.process.cpu_time();
        client.call(commands);
        node.process.cpu_time() - before
    };
    let walks = cost(&["HGETALL wide"; WALKS].join("; "));
    // The second command also meets the tombstones of the first.
    for first in [0, 1] {
        let fields = Vec::from_iter(names(FIELDS).skip(first).step_by(20));
        let delete = cost(&format!("HDEL wide {}", fields.join(" ")));
        assert!(delete <= 2 * walks, "HDEL took {delete:?} of CPU time, and {WALKS} HGETALLs {walks:?}");
    }
    node.client().expect("HLEN wide; HMGET wide e00021 e00022", json!([FIELDS - 2_000, [null, "1"]]));
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_increments_are_deleted_exactly_and_clearings_end() {
    let fixture = unpack("0.3.0");
    let (cluster, ports) = cluster_on(&fixture, &[]).await;
    cluster.until_converged().await;
    let [mut here, mut there, _] = ports.map(Client::connect);
    cluster.isolate(0);
    for key in ["large", "small"] {
        // One field was deleted, one overwritten, and one only incremented.
        let increments = format!("HINCRBY {key} e00000 1; HINCRBY {key} e00100 2; HINCRBY {key} e00199 3");
        there.expect(&increments, json!([1, 7, 103]));
    }
    until_newer(&mut here, &mut there).await;
    here.call("DEL large small long");
    let left = ["e00100", "2", "e00199", "3", "e00000", "1"];
    expect_everywhere(&cluster, ports, "HGETALL large; HGETALL small; HLEN large", json!([left, left, 3])).await;

    // The resets of the deleted increments stay. The elements beneath the clearings take megabytes.
    for launch in &cluster.launches {
        until_done(async || backup_bytes(launch.port), |bytes| *bytes < 100_000).await;
    }
    expect_everywhere(
        &cluster,
        ports,
        "HKEYS h; SMEMBERS s; ZRANGE z 0 -1; LRANGE l 0 -1",
        vec![json!(["new"]); 4].into(),
    )
    .await;
}
