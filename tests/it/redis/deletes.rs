//! A delete takes what its node had seen, and nothing else, at any size.
//!
//! In these tests, node 0 deletes while it is partitioned. So it has not seen the writes of node 1, although they are older.

use causeway_testkit::redis::{Client, cluster, expect_everywhere, names, write_unseen};
use serde_json::json;

/// Counts and deletes lists in one transaction, while another node pushes to each.
#[tokio::test(flavor = "multi_thread")]
async fn harvest_of_lists_keeps_unseen_jobs() {
    let (cluster, ports) = cluster(&[]).await;
    let mut here = Client::connect(ports[0]);
    for (name, lists, jobs, job_bytes) in [("small", 30, 500, 8), ("large", 1, 2_000, 10_000)] {
        let keys = Vec::from_iter((0..lists).map(|list| format!("{name}{list}")));
        let for_each = |commands: &str| Vec::from_iter(keys.iter().map(|key| commands.replace('#', key))).join("; ");
        for key in &keys {
            here.call_in_batches(&format!("RPUSH {key}"), vec!["j".repeat(job_bytes); jobs]);
        }
        write_unseen(&cluster, ports, &for_each("RPUSH # unseen")).await;
        let harvest = here.call(&format!("MULTI; {}; EXEC", for_each("LLEN #; DEL #")));
        assert_eq!(harvest, json!([jobs, 1].repeat(lists)), "{name}");
        expect_everywhere(&cluster, ports, &for_each("LRANGE # 0 -1"), json!(vec![["unseen"]; lists])).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn trim_keeps_unseen_elements_inside_its_range() {
    let (cluster, ports) = cluster(&[]).await;
    let mut here = Client::connect(ports[0]);
    // An op names up to 1,024 trimmed elements, and has a range for more.
    for (before, after) in [(512, 512), (512, 513), (1_025, 3), (3, 1_025), (1_500, 1_500)] {
        here.call("DEL l");
        here.call_in_batches("RPUSH l", names(before).chain(["kept".to_owned()]).chain(names(after)));
        let unseen = "LSET l -2 changed; LINSERT l AFTER e00001 inserted; LPUSH l first; RPUSH l last";
        write_unseen(&cluster, ports, unseen).await;
        here.expect(&format!("LTRIM l {before} {before}; LRANGE l 0 -1"), json!(["+OK", ["kept"]]));
        let replies = json!([["first", "inserted", "kept", "changed", "last"], 5, "changed"]);
        expect_everywhere(&cluster, ports, "LRANGE l 0 -1; LLEN l; LINDEX l -2", replies).await;
    }
}
