//! Lists and sorted sets: large ones, and queues across nodes.

use std::collections::BTreeSet;
use std::thread;

use causeway_testkit::redis::{Client, RedisNode, cluster, expect_everywhere, strings};
use causeway_testkit::sized;
use serde_json::json;

/// With this limit, one op deletes about 400 elements.
const SMALL_OPS: [(&str, &str); 2] = [("CAUSEWAY_MAX_RESULT_BYTES", "327680"), ("CAUSEWAY_MAX_VALUE_BYTES", "4096")];
const DUPLICATE_DELIVERIES: &str = "causeway_double_pops_total";

fn fill(client: &mut Client, elements: u64) {
    for first in (0..elements).step_by(100) {
        let numbers = || first..first + 100;
        client.call(&numbers().fold("RPUSH l".to_owned(), |text, it| format!("{text} {}", it % 1_000)));
        client.call(&numbers().fold("ZADD z".to_owned(), |text, it| format!("{text} {it} {it:05}")));
    }
}

#[tokio::test]
async fn long_walks_and_trims_of_several_ops_are_exact() {
    let mut node = RedisNode::start(&SMALL_OPS).await;
    let mut client = node.client();
    fill(&mut client, 10_000);
    let walks = "LINDEX l 5001; LPOS l 7 RANK -9; ZRANK z 04999; ZCOUNT z 1 (9000; ZRANGE z 0 inf BYSCORE LIMIT 7000 1";
    client.expect(walks, json!(["1", 1_007, 4_999, 8_999, ["07000"]]));
    client.expect_error("MULTI; ZREMRANGEBYRANK z 0 -2; EXEC", "bytes in one write");
    let list_trims =
        "LTRIM l 500 -501; LTRIM l 1000 -1001; LLEN l; LRANGE l 0 0; LRANGE l -1 -1; LREM l -2 499; LREM l 0 500";
    client.expect(list_trims, json!(["+OK", "+OK", 7_000, ["500"], ["499"], 2, 7]));
    let set_trims = "ZREMRANGEBYRANK z 1 2000; ZREMRANGEBYSCORE z (7000 +inf; ZREMRANGEBYLEX z [02002 (07000";
    client.expect(set_trims, json!([2_000, 2_999, 4_998]));
    // After a crash, the node must rebuild the order by score from its log.
    node.process.crash();
    node.process = node.launch.start_ready().await;
    node.client().expect("ZREVRANGE z 0 -1; LLEN l", json!([["07000", "02001", "00000"], 6_991]));
}

#[tokio::test]
#[ignore = "takes long"]
async fn inserts_at_one_place_are_refused_when_no_position_is_left() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    client.call("RPUSH l 0 1");
    let insert = |new: u64| format!("LINSERT l {} {} {new}", ["BEFORE", "AFTER"][new as usize % 2], new - 1);
    let replies = client.pipeline(&Vec::from_iter((2..600).map(insert)).join("; "));
    let inserted = replies.iter().take_while(|reply| reply.is_u64()).count();
    assert!(inserted >= 300 && replies[inserted].to_string().contains("rewrite the list"), "{}", replies[inserted]);
    let (even, odd): (Vec<_>, Vec<_>) = (0..inserted + 2).partition(|number| number % 2 == 0);
    let expected = Vec::from_iter(even.iter().chain(odd.iter().rev()).map(usize::to_string));
    assert_eq!(strings(&client.call("LRANGE l 0 -1")), expected);
}

#[tokio::test]
async fn long_members_with_one_beginning_are_in_order() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    let members = Vec::from_iter((0..300).map(|number| format!("{}{number:03}", "m".repeat(256))));
    let add = |members: &[String]| format!("ZADD z 1 {}", members.join(" 1 "));
    client.call(&add(&members[..256]));
    assert_eq!(strings(&client.call("ZRANGE z 0 -1")), members[..256]);
    assert_eq!(strings(&client.call(&format!("ZRANGE z ({} [{} BYLEX", members[7], members[9]))), members[8..10]);
    client.expect(&format!("ZRANK z {}; ZPOPMAX z", members[200]), json!([200, [members[255], "1"]]));
    // If more than 256 members share their first 256 bytes, they are not sorted by name. But `ZREVRANGE` still mirrors `ZRANGE`.
    client.call(&add(&members));
    let (all, mut reversed) = (strings(&client.call("ZRANGE z 0 -1")), strings(&client.call("ZREVRANGE z 0 -1")));
    reversed.reverse();
    assert_eq!((BTreeSet::from_iter(&all), &all), (BTreeSet::from_iter(&members), &reversed));
    client.expect("ZREMRANGEBYRANK z 10 29; ZREMRANGEBYSCORE z 1 1", json!([20, 280]));
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_at_one_node_get_each_job_once() {
    let count = sized(50, 300);
    let (cluster, ports) = cluster(&[]).await;
    let taken = thread::scope(|scope| {
        for port in ports {
            let mut client = Client::connect(port);
            scope.spawn(move || (0..count).for_each(|job| drop(client.call(&format!("LPUSH q {port}/{job:03}")))));
        }
        let consume = || {
            let mut client = Client::connect(ports[0]);
            Vec::from_iter((0..count).map(|_| client.call("BRPOP q 0")[1].as_str().unwrap().to_owned()))
        };
        [(); 3].map(|()| scope.spawn(consume)).map(|consumer| consumer.join().unwrap())
    });
    assert_eq!(BTreeSet::from_iter(taken.iter().flatten()).len(), 3 * count);
    for (jobs, port) in taken.iter().flat_map(|jobs| ports.map(|port| (jobs, port))) {
        assert!(jobs.iter().filter(|job| job.starts_with(&format!("{port}/"))).is_sorted(), "{jobs:?}");
    }
    expect_everywhere(&cluster, ports, "EXISTS q", json!([0])).await;
    for node in 0..3 {
        assert_eq!(cluster.api(node).metric(DUPLICATE_DELIVERIES).await, Some(0.0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn duplicate_deliveries_are_counted_and_logged_without_their_keys() {
    let (cluster, ports) = cluster(&[]).await;
    let [mut one, _, mut other] = ports.map(Client::connect);
    one.call("RPUSH jobs a b c d; ZADD due 1 a 2 b; RPUSH purged a; RPUSH ends a b");
    cluster.until_converged().await;
    cluster.isolate(2);
    let pops = |client: &mut Client| ["LPOP jobs", "LPOP jobs 2", "ZPOPMIN due"].map(|pop| client.call(pop));
    assert_eq!(pops(&mut one), pops(&mut other));
    one.call("DEL purged; LPOP ends");
    other.call("LPOP purged; RPOP ends");
    expect_everywhere(&cluster, ports, "LRANGE jobs 0 -1; ZRANGE due 0 -1", json!([["d"], ["b"]])).await;
    for (node, pops) in [(0, 4.0), (1, 0.0), (2, 4.0)] {
        assert_eq!(cluster.api(node).metric(DUPLICATE_DELIVERIES).await, Some(pops));
    }
    assert_eq!(cluster.api(0).until_finding("double-pops").await["keys"], json!(["jobs", "due"]));
    for node in [&cluster.nodes[0], &cluster.nodes[2]] {
        node.until_logged("got the same element").await;
        assert_eq!([node.times_logged("got the same element"), node.times_logged("\"jobs")], [1, 0]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_that_a_group_delivers_at_two_nodes_are_duplicate_deliveries() {
    let (cluster, ports) = cluster(&[]).await;
    let [mut one, _, mut other] = ports.map(Client::connect);
    for key in ["jobs", "unacked", "own", "groups"] {
        one.call(&format!("XADD {key} 1 f v; XADD {key} 2 f v; XADD {key} 3 f v; XGROUP CREATE {key} g 0"));
    }
    one.call("XGROUP CREATE groups h 0; XREADGROUP GROUP g c STREAMS own >");
    cluster.until_converged().await;
    cluster.isolate(2);
    one.call("XREADGROUP GROUP g c STREAMS jobs groups > >");
    other.call("XREADGROUP GROUP g d COUNT 2 STREAMS jobs >; XREADGROUP GROUP h d STREAMS groups >");
    for _ in 0..2 {
        for client in [&mut one, &mut other] {
            client.call("XACK jobs g 1 2; XREADGROUP GROUP g c COUNT 1 NOACK STREAMS unacked >");
            client.call("XADD own * f v; XREADGROUP GROUP g c STREAMS own >");
        }
    }
    cluster.heal();
    cluster.until_converged().await;
    for (node, pops) in [(0, 4.0), (1, 0.0), (2, 4.0)] {
        assert_eq!(cluster.api(node).metric(DUPLICATE_DELIVERIES).await, Some(pops), "node {node}");
    }
    assert_eq!(cluster.api(1).until_finding_at("double-pops", &[0, 2]).await["keys"], json!(["jobs", "unacked"]));
}
