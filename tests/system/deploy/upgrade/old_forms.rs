//! The counters and hashes of release 0.2.0 meet this version, which has other forms for them. Sets and messages need
//! this version on every node.

use std::path::Path;

use causeway_testkit::redis::{
    Client, RedisNode, SHORT_LOG, expect_everywhere, heal_by_state_transfer, is_error, names,
};
use causeway_testkit::{Api, Cluster, causeway_at, until};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{
    NEWEST_FORMAT, NODES, expect_refused_downgrade, format_of, old_cluster, previous, switch, switch_all,
    until_newest_format,
};

const END: u64 = 9_000_000_000;
const OLD_KEYS: [&str; 7] = ["hash", "emptied", "session", "sum", "beside", "plain", "mixed"];
const OLD_READS: &str = "HGETALL hash; HLEN hash; HGET hash gone; HSCAN hash 0; EXISTS emptied; HGETALL session; \
    EXPIRETIME session; GET sum; EXPIRETIME sum; GET beside; GET plain; TYPE mixed";

/// Writes [`OLD_KEYS`] on both sides of a partition, and leaves node 2 cut off.
async fn write_conflicts(cluster: &Cluster, ports: [u16; 3]) {
    let [mut here, _, mut there] = ports.map(Client::connect);
    here.call("HSET hash a 1 b 2 gone 3 count 10; HSET emptied a 1 b 2; INCRBY sum 10; SET plain 5");
    here.call(&format!("HSET session user ann; EXPIREAT session {END}; EXPIREAT sum {END}"));
    cluster.until_converged().await;
    cluster.cut_off(2);
    here.call("HSET hash a here; HDEL hash gone; HDEL emptied a; INCR sum; SET beside 100; INCR plain; SET mixed text");
    there.call("HSET hash b there; HDEL emptied b; INCRBY sum 100; INCRBY beside 7; INCR plain; HSET mixed a 1");
}

/// Returns what a node shows of [`OLD_KEYS`] through both ports.
async fn shown(api: &Api, mut client: Client) -> Value {
    let mut shown = client.pipeline(OLD_READS);
    for key in OLD_KEYS {
        let answer = api.get(&format!("/read?key={key}&resolve=all&values=base64")).await;
        assert_eq!(answer.status, if key == "emptied" { 404 } else { 200 }, "{key}: {}", answer.body);
        let answer = if answer.status == 200 { answer.json() } else { Value::Null };
        let fields = |sibling: &Value| json!(["base64", "counter", "map", "expires_at"].map(|field| &sibling[field]));
        let mut siblings = Vec::from_iter(answer["siblings"].as_array().into_iter().flatten().map(fields));
        siblings.sort_by_key(Value::to_string);
        shown.push(siblings.into());
    }
    shown.into()
}

/// Checks the values of [`write_conflicts`] that don't depend on which side was the newer one.
fn check_old_values(shown: &Value) {
    assert_eq!(shown[0], json!(["a", "here", "b", "there", "count", "10"]));
    let expected = json!([0, END, "111", END, "6"]);
    assert_eq!(json!([4, 6, 7, 8, 10].map(|at| &shown[at])), expected);
    assert!(shown[9] == "100" || shown[9] == "7", "{shown}");
}

async fn expect_shown(cluster: &Cluster, ports: [u16; 3], expected: &Value) {
    cluster.until_converged().await;
    for (node, port) in ports.into_iter().enumerate() {
        assert_eq!(&shown(cluster.api(node), Client::connect(port)).await, expected, "node {node}");
    }
}

/// Waits until each node knows that its peers are upgraded.
async fn until_sets_work(ports: [u16; 3]) {
    for mut client in ports.map(Client::connect) {
        let works = async || client.pipeline("SADD upgraded x").pop().filter(|reply| !is_error(reply));
        until(works, async || "sets are still refused".into()).await;
    }
}

fn back_up_with_previous(api: &Api, file: &Path) -> bool {
    causeway_at(&previous()).arg("backup").arg(file).args(["--node", &api.url("")]).output().unwrap().status.success()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of release 0.2.0"]
async fn old_values_read_the_same_and_take_new_writes() {
    let (mut cluster, ports) = old_cluster(&[SHORT_LOG]).await;
    write_conflicts(&cluster, ports).await;
    cluster.heal();
    cluster.until_converged().await;
    let before = shown(cluster.api(0), Client::connect(ports[0])).await;
    check_old_values(&before);

    let directory = TempDir::new().unwrap();
    let file = directory.path().join("backup");
    assert!(back_up_with_previous(cluster.api(0), &file));
    let restored = RedisNode::restored_from(&file).await;
    assert_eq!(shown(&restored.process.api, restored.client()).await, before);

    for node in 0..NODES {
        switch(&mut cluster, node, None).await;
        expect_shown(&cluster, ports, &before).await;
    }
    until_sets_work(ports).await;
    expect_shown(&cluster, ports, &before).await;

    let [mut here, _, mut there] = ports.map(Client::connect);
    cluster.cut_off(2);
    here.call("HDEL hash a; HINCRBY hash count 1; INCR sum; INCR plain; INCR beside; DEL session");
    there.call("HSET hash b new c 3; HINCRBY hash count 2; INCR sum; INCR plain; HSET session seen 1");
    there.call("HSET emptied c 3");
    let beside = before[9].as_str().unwrap().parse::<u64>().unwrap() + 1;
    let reads = "HGETALL hash; HLEN hash; MGET sum plain beside; EXPIRETIME sum; HKEYS session; HKEYS emptied";
    let replies =
        json!([["b", "new", "count", "13", "c", "3"], 3, ["113", "8", beside.to_string()], END, ["seen"], ["c"]]);
    expect_everywhere(&cluster, ports, reads, replies.clone()).await;
    cluster.restart(1).await;
    expect_everywhere(&cluster, ports, reads, replies).await;

    cluster.cut_off(2);
    here.call("DEL hash sum");
    there.call("HSET hash d 4; INCR sum");
    expect_everywhere(&cluster, ports, "HGETALL hash; GET sum", json!([["d", "4"], "1"])).await;
}

/// Runs each kind of write that 0.2.0 has for counters and hashes, on keys that all nodes share.
fn write_all_kinds(client: &mut Client, round: usize) {
    let commands = format!(
        "HSET h kept{round} 1 gone 1; HDEL h gone; HINCRBY h n 1; HINCRBYFLOAT h f 0.5; HSETNX h once {round}; \
        EXPIREAT h {END}; COPY h copy REPLACE; RENAME copy moved; INCR n; EXPIREAT n {END}; SET plain {round}; \
        INCR plain; DEL reset; INCR reset; INCR replaced; SET replaced text; DEL replaced; HSET emptied a 1; \
        HDEL emptied a; HSET deleted a 1; DEL deleted"
    );
    match round % 2 {
        0 => commands.split("; ").for_each(|command| drop(client.call(command))),
        _ => drop(client.call(&commands)),
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of release 0.2.0"]
async fn only_sets_are_refused_while_a_peer_is_older() {
    let (mut cluster, ports) = old_cluster(&[SHORT_LOG]).await;
    let mut rounds = 0;
    for upgraded in 0..NODES - 1 {
        switch(&mut cluster, upgraded, None).await;
        for (node, port) in ports.into_iter().enumerate() {
            write_all_kinds(&mut Client::connect(port), rounds);
            cluster.api(node).write(json!({"add": {"visits": 1}, "ttl": 3_600})).await;
            cluster.api(node).write(json!({"touch": ["visits"], "ttl": null})).await;
            rounds += 1;
            let (sum, fields) = (rounds.to_string(), rounds + 3);
            let reads = "HLEN h; HLEN moved; HGET h n; MGET n plain visits reset; EXPIRETIME h; EXPIRETIME n; \
                TTL visits; EXISTS replaced emptied deleted copy";
            let replies = json!([fields, fields, sum, [sum, sum, sum, "1"], END, END, -1, 0]);
            expect_everywhere(&cluster, ports, reads, replies).await;
        }
    }
    cluster.until_acknowledged().await;
    let mut client = Client::connect(ports[0]);
    let replies = client.pipeline("HINCRBY h n 1; SADD s x; INCR n; SCARD s");
    let refusal = replies[1].as_str().unwrap();
    assert!(refusal.starts_with("-ERR") && refusal.contains("node 2"), "{refusal}");
    assert_eq!([&replies[0], &replies[2], &replies[3]], [rounds + 1, rounds + 1, 0]);
    ["RPUSH s x", "ZADD s 1 x"].into_iter().for_each(|command| client.expect_error(command, "node 2"));

    // Nothing has a new form yet, so 0.2.0 takes the backups and the directories.
    let directory = TempDir::new().unwrap();
    assert!(back_up_with_previous(cluster.api(0), &directory.path().join("old")));
    for program in [Some(&*previous()), None] {
        switch(&mut cluster, 0, program).await;
        expect_everywhere(&cluster, ports, "GET n", json!([(rounds + 1).to_string()])).await;
    }

    switch(&mut cluster, 2, None).await;
    until_sets_work(ports).await;
    expect_everywhere(&cluster, ports, "SMEMBERS upgraded", json!([["x"]])).await;
    assert!(!back_up_with_previous(cluster.api(0), &directory.path().join("new")));
    until_newest_format(&cluster.launches[0], 0).await;
    cluster.nodes[0].crash();
    expect_refused_downgrade(&cluster.launches[0], NEWEST_FORMAT, 7).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of release 0.2.0"]
async fn state_transfers_work_in_both_directions() {
    for upgraded in [&[0, 1][..], &[2]] {
        let (mut cluster, ports) = old_cluster(&[SHORT_LOG]).await;
        for node in upgraded {
            switch(&mut cluster, *node, None).await;
        }
        write_conflicts(&cluster, ports).await;
        heal_by_state_transfer(&cluster, ports).await;
        cluster.until_converged().await;
        let received = shown(cluster.api(2), Client::connect(ports[2])).await;
        check_old_values(&received);
        expect_shown(&cluster, ports, &received).await;
    }
}

/// The old hash is one value in memory, so only CPU time shows how often a command walks over it.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of release 0.2.0"]
async fn hdel_does_not_walk_an_old_hash_for_each_field() {
    const FIELDS: usize = 20_000;
    const WALKS: usize = 10;
    let (mut cluster, ports) = old_cluster(&[]).await;
    Client::connect(ports[0]).call(&format!("HSET h {} 1; WAIT 2 0", Vec::from_iter(names(FIELDS)).join(" 1 ")));
    switch_all(&mut cluster).await;
    until_sets_work(ports).await;
    let mut client = Client::connect(ports[0]);
    let mut cost = |commands: &str| {
        let before = cluster.nodes[0].cpu_time();
        client.call(commands);
        cluster.nodes[0].cpu_time() - before
    };
    let walks = cost(&["HGETALL h"; WALKS].join("; "));
    // The second command also meets the tombstones of the first.
    for first in [0, 1] {
        let fields = Vec::from_iter(names(FIELDS).skip(first).step_by(20));
        let delete = cost(&format!("HDEL h {}", fields.join(" ")));
        assert!(delete <= 2 * walks, "HDEL took {delete:?} of CPU time, and {WALKS} HGETALLs {walks:?}");
    }
    expect_everywhere(&cluster, ports, "HLEN h; HMGET h e00021 e00022", json!([FIELDS - 2_000, [null, "1"]])).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of release 0.2.0"]
async fn publishing_is_refused_until_the_last_node_is_upgraded() {
    let (mut cluster, ports) = old_cluster(&[SHORT_LOG]).await;
    for node in 0..NODES - 1 {
        switch(&mut cluster, node, None).await;
    }
    cluster.until_acknowledged().await;
    let [mut publisher, mut subscriber] = [ports[0], ports[1]].map(Client::connect);
    subscriber.call("SUBSCRIBE news");
    // Node 0 may not have heard yet that node 1 is upgraded.
    let names_the_peer = async || publisher.pipeline("PUBLISH news a")[0].as_str()?.contains("node 2 at").then_some(());
    until(names_the_peer, async || "no refusal names node 2".into()).await;
    publisher.expect_error("MULTI; SET row 6; PUBLISH news b; EXEC", "messages need the new release");
    let replies = publisher.pipeline("INCR row; PUBLISH news c; INCR row");
    assert_eq!([&replies[0], &replies[2]], [1, 2]);
    expect_everywhere(&cluster, ports, "GET row", json!(["2"])).await;
    assert_eq!(format_of(&cluster.launches[0], 0), format_of(&cluster.launches[2], 2));

    switch(&mut cluster, 2, None).await;
    let mut last = Client::connect(ports[2]);
    last.call("SUBSCRIBE news");
    let works = async || publisher.pipeline("PUBLISH news d").pop().filter(|reply| !is_error(reply));
    until(works, async || "messages are still refused".into()).await;
    assert_eq!([subscriber.reply(), last.reply()], [(); 2].map(|()| json!(["message", "news", "d"])));
    // Release 0.2.0 can't read the message in the log, so it must refuse the directory.
    for node in [0, 2] {
        until_newest_format(&cluster.launches[node], node).await;
    }
}
