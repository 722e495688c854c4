//! A node with a full disk runs what Redis runs at `maxmemory`.

use causeway_testkit::redis::{is_error, start_with_full_disk};

use super::Servers;

const KEYS: &str = "MSET lock v a v b v c v d v e v f v g v h v; SADD set m n; RPUSH list a b; ZADD hits 1 old";

const COMMANDS: [&str; 11] = [
    "PUBLISH channel message",
    "SPUBLISH channel message",
    "RENAME a renamed",
    "RENAMENX b unused",
    "MOVE c 1",
    "SMOVE set other m",
    "COPY d copied",
    "LMOVE list other-list LEFT LEFT",
    "SET new v",
    // Only the commands that add are refused, also in one pipeline.
    "RENAME d piped; SET new v; PUBLISH channel message",
    "DEL e; SET e v",
];

const SCRIPTS: [&str; 9] = [
    "redis.call('DEL', 'lock') return redis.call('PUBLISH', 'channel', 'unlocked')",
    "redis.call('PUBLISH', 'channel', 'unlocking') return redis.call('DEL', 'f')",
    "redis.call('GET', 'g') redis.call('DEL', 'g') return redis.call('SET', 'done', 1)",
    "redis.call('ZREMRANGEBYSCORE', 'hits', 5, 6) return redis.call('ZADD', 'hits', 2, 'new')",
    "redis.call('SET', 'first', 1) return redis.call('DEL', 'h')",
    "redis.call('PUBLISH', 'channel', 'message') return redis.call('SET', 'second', 1)",
    "#!lua\nredis.call('DEL', 'h') return redis.call('SET', 'declared', 1)",
    "#!lua flags=allow-oom\nreturn redis.call('SET', 'allowed', 1)",
    "#!lua flags=no-writes\nreturn redis.call('GET', 'h')",
];

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn full_node_runs_what_redis_runs_at_maxmemory() {
    let mut servers = Servers::start().await;
    for mut client in servers.clients() {
        client.call(KEYS);
    }
    servers.redis.client().call("CONFIG SET maxmemory 1");
    servers.node.process.crash();
    servers.node.process = start_with_full_disk(&servers.node.launch).await;

    let [ours, theirs] = servers.clients().map(|mut client| {
        let mut outcomes = Vec::new();
        for commands in COMMANDS {
            outcomes.extend(client.pipeline(commands).into_iter().map(|reply| (commands, reply)));
        }
        outcomes.extend(SCRIPTS.map(|script| (script, client.script(script))));
        outcomes.push(("DBSIZE", client.call("DBSIZE")));
        outcomes
    });
    for ((command, ours), (_, theirs)) in ours.into_iter().zip(theirs) {
        let are_refused = [&ours, &theirs].iter().all(|reply| is_error(reply) && reply.to_string().contains("OOM"));
        assert!(ours == theirs || are_refused, "{command}: the node says {ours}, Redis {theirs}");
    }
}
