//! Hashes and sets: large ones, unusual names, and the order of small ones, which `differential` compares with Redis.

use std::collections::BTreeSet;

use causeway_testkit::redis::{BINARY, Client, EMPTY, RedisNode, cluster, expect_everywhere, strings, until_newer};
use causeway_testkit::{Api, sized, until_few_records};
use serde_json::json;

/// The most that a write of one short element may add to the log.
const MAX_OP_BYTES: usize = 300;
/// One op names at most 10,000 deleted elements.
const MORE_THAN_ONE_OP: usize = 12_000;

fn names(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|number| format!("name{number:05}"))
}

/// Writes a hash `h` and a set `s` with these names.
fn fill(client: &mut Client, names: impl Iterator<Item = String>) {
    let names = Vec::from_iter(names);
    client.call_in_batches("HSET h", names.iter().map(|name| format!("{name} 1")));
    client.call_in_batches("SADD s", names);
}

async fn log_bytes(api: &Api) -> usize {
    api.metric("causeway_log_bytes").await.unwrap() as usize
}

#[tokio::test]
async fn write_of_one_element_logs_few_bytes() {
    let node = RedisNode::start(&[]).await;
    let (api, mut client) = (&node.process.api, node.client());
    fill(&mut client, names(MORE_THAN_ONE_OP));
    let writes = "EXPIRE h 9000, HSET h new 1, HSET h name00007 2, HINCRBY h name00008 1, HINCRBY h name00008 1, \
        HDEL h name00009, PERSIST h, EXPIRE s 9000, SADD s new, SREM s name00007, SPOP s, SMOVE s other new";
    for write in writes.split(", ") {
        // `SPOP` may have taken this member.
        client.call("SADD s new");
        let before = log_bytes(api).await;
        client.call(write);
        let logged = log_bytes(api).await - before;
        assert!((1..MAX_OP_BYTES).contains(&logged), "{write}: {logged} bytes");
    }
}

#[tokio::test]
#[ignore = "takes long"]
async fn hash_written_field_by_field_logs_each_field_once() {
    const FIELDS: usize = 10_000;
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    names(FIELDS).for_each(|name| assert_eq!(client.call(&format!("HSET h {name} twelve-bytes")), 1));
    assert_eq!(node.process.api.metric("causeway_log_ops").await, Some(FIELDS as f64));
    let logged = log_bytes(&node.process.api).await;
    assert!(logged < FIELDS * MAX_OP_BYTES, "{logged} bytes");
    assert_eq!(client.call("HLEN h"), FIELDS);
}

#[tokio::test]
async fn deleted_fields_leave_nothing() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    client.call("HSET kept field 1");
    for round in 0..sized(4, 40) {
        let fields = Vec::from_iter(names(500).map(|name| format!("{round:060}{name}")));
        for key in ["emptied", "kept"] {
            // In one pipeline, the two commands of a field would cancel each other.
            client.call(&format!("HSET {key} {} 1", fields.join(" 1 ")));
            assert_eq!(client.call(&format!("HDEL {key} {}", fields.join(" "))), fields.len());
        }
    }
    client.expect("KEYS *; HLEN kept; HSET emptied new 1", json!([["kept"], 1, 1]));
    until_few_records(node.launch.port).await;
}

/// Gitea adds the name of each cached key to one hash, and reads all names to empty the cache.
#[tokio::test]
async fn index_of_a_cache_grows_past_the_limit_of_a_value() {
    const CACHED: usize = 15_000;
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    client.call_in_batches("HSET index", (0..CACHED).map(|number| format!("last_commit:{number:064x} 0")));
    client.expect("SET page text EX 9000; HSET index page 0; HLEN index", json!(["+OK", 1, CACHED + 1]));
    client.expect("DEL page; HDEL index page", json!([1, 1]));
    assert_eq!(strings(&client.call("HKEYS index")).len(), CACHED);
    client.expect("DEL index; HSET index page 0; HKEYS index", json!([1, 1, ["page"]]));
}

#[tokio::test(flavor = "multi_thread")]
async fn large_delete_hides_at_once_and_keeps_later_writes() {
    let (mut cluster, ports) = cluster(&[]).await;
    let [mut here, _, mut there] = ports.map(Client::connect);
    fill(&mut here, names(MORE_THAN_ONE_OP));
    cluster.until_converged().await;
    cluster.isolate(2);
    assert_eq!(here.call("DEL h s"), 2);
    let reads = "KEYS *; HLEN h; HGET h name11999; HGETALL h; SISMEMBER s name11999; SRANDMEMBER s; SSCAN s 0";
    here.expect(reads, json!([[], 0, null, [], 0, null, ["0", []]]));
    here.expect("HINCRBY h name11999 5; SADD s name11999; HLEN h; SCARD s", json!([5, 1, 1, 1]));
    cluster.restart(0).await;
    until_newer(&mut there, &mut Client::connect(ports[0])).await;
    there.call("HSET h later 1 name00000 2; SADD s later name00000");

    let reads = "HGETALL h; HLEN h; SMEMBERS s; SCARD s";
    let members = ["later", "name00000", "name11999"];
    let replies = json!([["name00000", "2", "name11999", "5", "later", "1"], 3, members, 3]);
    expect_everywhere(&cluster, ports, reads, replies.clone()).await;
    for launch in &cluster.launches {
        until_few_records(launch.port).await;
    }
    expect_everywhere(&cluster, ports, reads, replies).await;
}

#[tokio::test]
async fn large_collections_can_be_replaced_and_flushed() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    fill(&mut client, names(MORE_THAN_ONE_OP));
    client.expect("COPY s copy; SINTERCARD 2 s copy", json!([1, MORE_THAN_ONE_OP]));
    client.call("SET h text; SADD one x");
    client.expect("SUNIONSTORE s one; SMEMBERS s; GET h", json!([1, ["x"], "text"]));
    client.expect("DEL h; HSET h f v; HLEN h", json!([1, 1, 1]));
    client.expect("FLUSHALL; DBSIZE; SCARD copy", json!(["+OK", 0, 0]));
    until_few_records(node.launch.port).await;
}

#[tokio::test]
async fn scans_return_each_element_once_page_by_page() {
    let node = RedisNode::start(&[]).await;
    let long = (0..50).map(|number| format!("{}{number}", "name005".repeat(200)));
    let all: BTreeSet<_> = names(1_000).chain(long).collect();
    fill(&mut node.client(), all.iter().cloned());
    for (scan, remove, step) in [("HSCAN h", "HDEL h", 2), ("SSCAN s", "SREM s", 1)] {
        for (pattern, removes) in [("*7", false), ("*", true)] {
            let (mut cursor, mut found, mut pages) = ("0".to_owned(), Vec::new(), 0);
            while pages == 0 || cursor != "0" {
                // A pool may continue on another connection, and a program may delete what it finds.
                let page = node.client().call(&format!("{scan} {cursor} MATCH {pattern} COUNT 100"));
                let names = Vec::from_iter(strings(&page[1]).into_iter().step_by(step));
                // The rest comes at once when the collection has become small.
                let most = if page[0] == "0" { 512 } else { 100 };
                assert!(names.len() <= most && pages < 20, "{scan}: {} names on page {pages}", names.len());
                if removes && !names.is_empty() {
                    node.client().call(&format!("{remove} {}", names.join(" ")));
                }
                (cursor, pages) = (page[0].as_str().unwrap().to_owned(), pages + 1);
                found.extend(names);
            }
            found.sort();
            assert!(found.iter().eq(all.iter().filter(|name| name.ends_with(&pattern[1..]))), "{scan} {pattern}");
        }
    }
    assert_eq!(node.client().call("DBSIZE"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn names_can_be_any_bytes_up_to_the_limit_of_a_value() {
    let (mut cluster, ports) = cluster(&[]).await;
    let mut client = Client::connect(ports[0]);
    // Each pair differs only in its last byte.
    let lengths = (0..300).chain([1_023, 1_024, 70_000, (1 << 20) - 1]);
    let mut all = Vec::from_iter(lengths.flat_map(|length| ["a", "b"].map(|last| "n".repeat(length) + last)));
    fill(&mut client, all.iter().cloned().chain([EMPTY, BINARY].map(str::to_owned)));
    let removed = Vec::from_iter(all.extract_if(.., |name| name.ends_with('a'))).join(" ");
    for (remove, count) in [("HDEL h", "HLEN h"), ("SREM s", "SCARD s")] {
        client.expect(&format!("{remove} {removed}; {count}"), json!([all.len(), all.len() + 2]));
    }
    let long = "n".repeat(70_000);
    client.expect(&format!("HINCRBY h {long}b 2; SMISMEMBER s {long}a {long}b {BINARY}"), json!([3, [0, 1, 1]]));
    cluster.until_converged().await;
    cluster.restart(2).await;
    let expected: BTreeSet<_> = all.into_iter().chain(["", r"\xff\x00\r\n"].map(str::to_owned)).collect();
    for mut client in ports.map(Client::connect) {
        for read in ["HKEYS h", "SMEMBERS s"] {
            let mut names = strings(&client.call(read));
            names.sort();
            assert!(names.iter().eq(&expected), "{read}");
        }
        assert_eq!(client.call(&format!("HGET h {long}b")), "3");
    }
}

#[tokio::test]
async fn random_elements_of_large_collections_exist_and_vary() {
    const COUNT: usize = 2_000;
    let node = RedisNode::start(&[]).await;
    let (mut client, all) = (node.client(), BTreeSet::from_iter(names(COUNT)));
    fill(&mut client, names(COUNT));
    for command in ["SRANDMEMBER s", "HRANDFIELD h"] {
        for count in [1, 10, 499, 1_999, 5_000, -10, -5_000_i64] {
            let names = strings(&client.call(&format!("{command} {count}")));
            let distinct = BTreeSet::from_iter(names.iter().cloned());
            let expected = if count < 0 { count.unsigned_abs() as usize } else { COUNT.min(count as usize) };
            assert_eq!(names.len(), expected, "{command} {count}");
            assert!(distinct.is_subset(&all) && (count < 0 || distinct.len() == expected), "{command} {count}");
        }
        // These names share a prefix, as the names of most programs do.
        let drawn = BTreeSet::from_iter(strings(&client.pipeline(&[command; 200].join("; ")).into()));
        assert!(drawn.is_subset(&all) && drawn.len() > 50, "{command}: {drawn:?}");
    }
    let mut popped = strings(&client.pipeline(&["SPOP s"; 100].join("; ")).into());
    for count in [1, 10, 100, 1_000, 700, 1_000] {
        let names = strings(&client.call(&format!("SPOP s {count}")));
        assert_eq!(names.len(), count.min(COUNT - popped.len()));
        popped.extend(names);
        assert_eq!(client.call("SCARD s"), COUNT - popped.len());
    }
    popped.sort();
    assert!(popped.iter().eq(&all));
    assert_eq!(client.call("EXISTS s"), 0);
}

#[tokio::test]
async fn limiter_that_reads_fields_by_position_keeps_its_limit() {
    const LIMITER: &str = "
        if redis.call('EXISTS', 'b') == 0 then redis.call('HSET', 'b', 'tokens', 5, 'filled', 1700000000) end
        local tokens = tonumber(redis.call('HGETALL', 'b')[2])
        if tokens < 1 then return 0 end
        redis.call('HSET', 'b', 'filled', 1700000001, 'tokens', tokens - 1)
        return 1";
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    assert_eq!((0..20).filter(|_| client.script(LIMITER) == 1).count(), 5);
}

#[tokio::test]
async fn only_small_collections_are_sorted() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    let numbers = Vec::from_iter((0..512).map(|number| number.to_string()));
    client.call_in_batches("HSET h", numbers.iter().map(|number| format!("{number} v")));
    client.call_in_batches("SADD s", numbers.iter().rev().cloned());
    client.expect("HKEYS h; SMEMBERS s; SSCAN s 0", json!([numbers, numbers, ["0", numbers]]));
    for commands in ["HSET h 512 v; HKEYS h", "SADD s 512; SMEMBERS s"] {
        let names = strings(&client.call(commands));
        assert!(names.len() == 513 && names.is_sorted(), "{commands}");
    }
    let long = "v".repeat((256 << 10) - 3);
    assert_eq!(client.call(&format!("HSET long z {long} a v; HKEYS long")), json!(["z", "a"]));
    assert_eq!(client.call("HSET long a vv; HKEYS long"), json!(["a", "z"]));
}

/// The node walks an operand of up to four times the size of the first operand. It looks members up in a larger operand, and in
/// each operand after the ninth. The sizes here are on both sides of these limits.
#[tokio::test]
async fn combinations_agree_with_a_model_by_walks_and_by_lookups() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    let mut random = fastrand::Rng::with_seed(1);
    let name = |number: usize| format!("{}{number}", "x".repeat([0, 30, 254, 300][number % 4]));
    for (size, operands) in [(5, 1), (20, 1), (80, 1), (81, 1), (80, 10)] {
        let mut expected = [(); 2].map(|()| BTreeSet::from_iter((0..20).map(|number| name(3 * number))));
        client.call("FLUSHDB");
        client.call_in_batches("SADD 0", expected[0].clone());
        let mut keys = "0".to_owned();
        for key in 1..=operands {
            let members = Vec::from_iter(random.choose_multiple(0..90, size).into_iter().map(name));
            expected[0].retain(|member| members.contains(member));
            expected[1].retain(|member| !members.contains(member));
            client.call_in_batches(&format!("ZADD {key}"), members.iter().map(|member| format!("0 {member}")));
            keys += &format!(" {key}");
        }
        for (command, expected) in ["ZINTER", "ZDIFF"].into_iter().zip(expected) {
            let arguments = format!("{} {keys}", operands + 1);
            let commands = format!("{command} {arguments}; {command}STORE result {arguments}; ZRANGE result 0 -1");
            client.expect(&commands, json!([expected, expected.len(), expected]));
        }
    }
}
