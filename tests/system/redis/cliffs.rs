//! The large commands of real programs pass with the default limits on sizes, on nodes with 1 GiB of memory.

mod storms;

use std::thread;
use std::time::Instant;

use causeway_testkit::redis::{Client, DELETE_SCANNED, encode, fill, read_long_array};
use serde_json::{Value, json};

use super::capped_node::{CappedNode, check_nodes_survive};

/// Moves all due jobs to their queue, and announces each, like Laravel.
const MIGRATE: &str = "
    local due = redis.call('ZRANGEBYSCORE', 'delayed', '-inf', 9)
    redis.call('ZREMRANGEBYRANK', 'delayed', 0, #due - 1)
    for first = 1, #due, 100 do redis.call('RPUSH', 'queue', unpack(due, first, math.min(first + 99, #due))) end
    for _ = 1, #due do redis.call('RPUSH', 'notify', 1) end
    return due";

const RESERVE: &str = "
    local job = redis.call('LPOP', 'queue')
    local fields = cjson.decode(job)
    fields.attempts = fields.attempts + 1
    local reserved = cjson.encode(fields)
    redis.call('ZADD', 'reserved', 9, reserved)
    return {job, reserved}";

const DELETE_TAGGED: &str = "
    local deleted = 0
    for _, key in ipairs(redis.call('SMEMBERS', 'tag')) do deleted = deleted + redis.call('DEL', key) end
    return deleted";

/// Prints how long a command took, and the node's peak of memory.
fn measured<T>(node: &CappedNode, command: &str, read: impl FnOnce(&mut Client) -> T) -> T {
    let mut client = node.client();
    let began = Instant::now();
    client.send(&encode(command));
    let reply = read(&mut client);
    let took = began.elapsed();
    eprintln!("{command}: {took:.1?}, peak {} MiB", node.peak_bytes() >> 20);
    reply
}

#[tokio::test]
#[ignore = "needs Docker"]
async fn long_script_moves_25_000_jobs_and_reserves_one_of_8_mb() {
    let nodes = CappedNode::cluster().await;
    let mut client = nodes[0].client();
    fill(&mut client, "ZADD delayed", &format!("1 #{}", "j".repeat(1_100)), 25_000);
    assert_eq!(measured(&nodes[0], &client.loaded(MIGRATE), read_long_array), 25_000);
    let job = json!({"attempts": 0, "data": r#"s:4:"mail";s:9:"a@bc.org";"#.repeat(8_000_000 / 30)}).to_string();
    assert_eq!(client.ask(&[b"LPUSH", b"queue", job.as_bytes()]), 25_001);
    assert_eq!(measured(&nodes[0], &client.loaded(RESERVE), read_long_array), 2);
    check_nodes_survive(&nodes, "LLEN queue", 25_000).await;
}

#[tokio::test]
#[ignore = "needs Docker"]
async fn long_script_deletes_200_000_keys_by_a_tag_or_a_scan() {
    let nodes = CappedNode::cluster().await;
    let mut client = nodes[0].client();
    fill(&mut client, "SADD tag", "cache:posts:#", 200_000);
    for script in [DELETE_TAGGED, DELETE_SCANNED] {
        fill(&mut client, "MSET", &format!("cache:posts:# {}", "v".repeat(200)), 200_000);
        assert_eq!(measured(&nodes[0], &client.loaded(script), Client::reply), 200_000);
    }
    check_nodes_survive(&nodes, "DBSIZE", 2).await;
}

#[tokio::test]
#[ignore = "needs Docker"]
async fn long_clients_read_1_000_000_elements_at_once() {
    const COUNT: usize = 1_000_000;
    let nodes = CappedNode::cluster().await;
    for (command, item) in [("SADD s", "#"), ("RPUSH l", "#"), ("HSET h", "# value-of-32-bytes-::#")] {
        fill(&mut nodes[0].client(), command, item, COUNT);
    }
    let reads = [("SMEMBERS s", COUNT), ("SUNION s s", COUNT), ("LRANGE l 0 -1", COUNT), ("HGETALL h", 2 * COUNT)];
    let check = |(command, strings)| assert_eq!(measured(&nodes[0], command, read_long_array), strings);
    reads.into_iter().for_each(check);
    thread::scope(|scope| {
        for read in reads.repeat(4) {
            scope.spawn(move || check(read));
        }
    });
}

#[tokio::test]
#[ignore = "needs Docker"]
async fn long_commands_write_300_000_elements() {
    const COUNT: usize = 300_000;
    let nodes = CappedNode::cluster().await;
    for (command, item) in
        [("SADD s", "#"), ("RPUSH l", "#"), ("ZADD z", "1# #"), ("HSET h", "# value-of-32-bytes-::#")]
    {
        fill(&mut nodes[0].client(), command, item, COUNT);
    }
    let run = |command: &str| -> Value { measured(&nodes[0], command, Client::reply) };
    for store in ["SUNIONSTORE to s", "SINTERSTORE to s s", "SDIFFSTORE to s x", "ZRANGESTORE to z 0 -1"] {
        assert_eq!(run(store), COUNT);
    }
    thread::scope(|scope| {
        for store in ["ZUNIONSTORE to 2 z s", "ZINTERSTORE to 2 z s", "ZDIFFSTORE to 2 z x"] {
            scope.spawn(move || assert_eq!(run(store), COUNT));
        }
    });
    for key in ["s", "l", "h", "z"] {
        assert_eq!(run(&format!("RENAME {key} to")), "+OK");
    }
    check_nodes_survive(&nodes, "ZCARD to", COUNT).await;
}

#[tokio::test]
#[ignore = "needs Docker"]
async fn long_writes_of_each_shape_fit_the_memory_at_their_limit() {
    let nodes = CappedNode::cluster().await;
    let mut client = nodes[0].client();
    let shapes = [
        ("'SET', 's' .. i, long, 'EX', 999", 320 + 7 + 240),
        ("'ZADD', 'z' .. i, 1, 'm'", 320 + 7 + 192 + 9),
        ("'RPUSH', 'list', long:rep(1e3)", 192 + 20 + 240_000),
        ("'ZINCRBY', 'short', i, i", 192 + 6 + 8),
        ("'ZADD', 'long', i, i .. long", 192 + 246 + 8),
    ];
    for (command, bytes) in shapes {
        let count = ((80 << 20) - 400) / bytes;
        let script = format!("local long = ('v'):rep(240) for i = 1, {count} do redis.call({command}) end return 1");
        assert_eq!(measured(&nodes[0], &client.loaded(&script), Client::reply), 1);
    }
    check_nodes_survive(&nodes, "LLEN list", 349).await;
}
