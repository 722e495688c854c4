//! A node and a real Redis 7.2 get the same bytes, and must give the same replies. [`current`] has the commands of later releases.

mod connections;
mod current;
mod dumps;
mod full_disk;
mod geo;
mod hyperloglogs;
mod key_positions;
mod libraries;
mod pubsub;
mod rows;
mod scripts;
mod shards;
mod small_collections;
mod streams;
mod tracking;

use std::collections::BTreeSet;

use causeway_testkit::redis::ordered::OrderedNodes;
use causeway_testkit::redis::{Client, Generator, RealRedis, RedisNode, clients, encode, info, is_error};
use causeway_testkit::{HANG_TIMEOUT, Random};
use serde_json::{Value, json};

const COMMANDS: usize = 200_000;
const MAX_DIFFERENCES: usize = 20;
const ROUNDS: usize = 40;

struct Servers {
    node: RedisNode,
    redis: RealRedis,
}

impl Servers {
    async fn start() -> Self {
        Self { node: RedisNode::start(&[]).await, redis: RealRedis::start(&[]).await }
    }

    /// Connects to the node and to Redis, in this order.
    fn clients(&self) -> [Client; 2] {
        [self.node.client(), self.redis.client()]
    }
}

fn name_of(command: &str) -> String {
    command.split(' ').next().unwrap().to_lowercase()
}

/// Sorts an array in chunks of `group` elements, such as pairs of a field and its value.
fn sorted(reply: &Value, group: usize) -> Value {
    let Some(items) = reply.as_array() else { return reply.clone() };
    json!(items.chunks(group).map(|group| json!(group).to_string()).collect::<BTreeSet<_>>())
}

/// Keeps only the types and the lengths of arrays.
fn shape(reply: &Value) -> Value {
    match reply {
        Value::Array(items) => items.iter().map(shape).collect(),
        Value::Object(pairs) => pairs.iter().map(|(name, value)| (name, shape(value))).collect(),
        Value::String(text) if text != "_" => json!(text.starts_with(['=', ','])),
        Value::Number(_) => json!(0),
        null => null.clone(),
    }
}

/// Replaces -0 by 0, because Redis keeps a score of -0 only in a sorted set that has outgrown its compact encoding.
fn without_negative_zero(reply: &Value) -> Value {
    match reply {
        Value::Array(items) => items.iter().map(without_negative_zero).collect(),
        Value::String(text) if text == "-0" || text == ",-0" => text.replace('-', "").into(),
        other => other.clone(),
    }
}

/// Gives the scores of a `ZSCAN` page one format. Redis prints the fewest digits or 17, depending on the encoding of the sorted set.
fn with_uniform_scores(page: &Value) -> Value {
    let uniform = |(index, item): (usize, &Value)| match item.as_str().map(str::parse::<f64>) {
        Some(Ok(score)) if index % 2 == 1 && score.is_finite() => json!(score),
        _ => item.clone(),
    };
    page.as_array().into_iter().flatten().enumerate().map(uniform).collect()
}

/// Removes from a reply what Redis does not promise. That includes the order of elements, which only small collections keep;
/// [`small_collections`] compares that order.
fn normalized(command: &str, reply: &Value) -> Value {
    let name = name_of(command);
    let reply =
        &if name.trim_start_matches('b').starts_with('z') { without_negative_zero(reply) } else { reply.clone() };
    match &*name {
        _ if is_error(reply) || reply == "+QUEUED" => reply.clone(),
        "spop" if command.contains("urn") => shape(reply),
        "keys" | "hkeys" | "hvals" | "smembers" | "sinter" | "sunion" | "sdiff" | "spop" => {
            json!([shape(reply), sorted(reply, 1)])
        }
        "xpending" => streams::with_rounded_idle_times(reply),
        "xinfo" => streams::without_times_and_tree(reply),
        "hgetall" => json!([shape(reply), sorted(reply, 2)]),
        "scan" | "sscan" => json!([shape(reply), reply[0], sorted(&reply[1], 1)]),
        "zscan" => json!([shape(reply), reply[0], sorted(&with_uniform_scores(&reply[1]), 2)]),
        "hscan" => json!([shape(reply), reply[0], sorted(&reply[1], 2)]),
        "hrandfield" | "srandmember" | "zrandmember" | "randomkey" | "time" | "role" | "hello" | "command" | "info" => {
            shape(reply)
        }
        // The payloads differ.
        "dump" => shape(reply),
        // Redis has no replicas.
        "waitaof" => shape(reply),
        "wait" if reply.as_u64().is_some_and(|peers| peers <= 2) => shape(reply),
        // The estimates differ, and the encoding of Redis depends on the history of a key.
        "memory" | "object" => shape(reply),
        "client" if reply.is_number() => shape(reply),
        _ => reply.clone(),
    }
}

fn agree(command: &str, ours: &Value, theirs: &Value) -> bool {
    /// Only expiries before this Unix second come from a time to live, and so depend on when the command ran.
    const FIXED_ENDS: u64 = 9_000_000_000;
    let name = name_of(command);
    let per_second = if name.starts_with('p') { 1_000 } else { 1 };
    match (ours.as_u64(), theirs.as_u64()) {
        (Some(ours), Some(theirs))
            if name.ends_with("ttl") || (name.ends_with("expiretime") && theirs / per_second < FIXED_ENDS) =>
        {
            ours.abs_diff(theirs) / per_second <= 4 * HANG_TIMEOUT.as_secs()
        }
        _ => normalized(command, ours) == normalized(command, theirs),
    }
}

/// Sends commands to both servers. Returns the names of those that succeeded, or the first difference.
fn compare(clients: &mut [Client; 2], commands: &[String], is_inline: bool) -> Result<Vec<String>, String> {
    let bytes = if is_inline { (commands.join("\r\n") + "\n").into() } else { encode(&commands.join("; ")) };
    clients.iter_mut().for_each(|client| client.send(&bytes));
    let (mut succeeded, mut queued) = (Vec::new(), Vec::new());
    for command in commands {
        let [ours, theirs] = clients.each_mut().map(Client::reply);
        let pairs = match (ours.as_array(), theirs.as_array()) {
            (Some(ours), Some(theirs)) if name_of(command) == "exec" && ours.len() == theirs.len() => {
                queued.drain(..).zip(ours.iter().zip(theirs)).collect()
            }
            _ => vec![(command, (&ours, &theirs))],
        };
        if let Some((command, (ours, theirs))) = pairs.iter().find(|(it, (ours, theirs))| !agree(it, ours, theirs)) {
            return Err(format!("{command}: the node says {ours}, Redis {theirs}; in {commands:?}"));
        }
        if theirs == "+QUEUED" {
            queued.push(command);
        } else if !is_error(&theirs) {
            let inside = pairs.iter().filter(|(_, (_, theirs))| !is_error(theirs)).map(|(command, _)| *command);
            succeeded.extend(inside.chain([command]).map(|command| name_of(command)));
        }
    }
    Ok(succeeded)
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn random_commands_get_the_replies_of_redis() {
    let servers = Servers::start().await;
    let succeeded = compare_random_commands(COMMANDS, |_| {}, || servers.clients());
    let all: BTreeSet<String> = serde_json::from_value(servers.node.client().call("COMMAND LIST")).unwrap();
    // Redis refuses the commands of Redis Cluster, too, and lacks `SENTINEL`. Subscriptions, scripts, geo, dumps, `MONITOR` and
    // `SLOWLOG` have tests of their own.
    let missing = all
        .difference(&succeeded)
        .filter(|name| !name.ends_with("subscribe") && !name.starts_with("eval") && *name != "script")
        .filter(|name| !name.starts_with("geo") && !current::COMMANDS.contains(&name.as_str()));
    let expected = "asking cluster dump latency monitor readonly readwrite restore sentinel slowlog";
    assert_eq!(Vec::from_iter(missing.cloned()).join(" "), expected);
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn random_commands_get_the_replies_of_redis_in_session_databases() {
    let node = RedisNode::start(&[("CAUSEWAY_REDIS_SESSIONS", "all")]).await;
    let redis = RealRedis::start(&[]).await;
    compare_random_commands(COMMANDS, |_| {}, || [node.client(), redis.client()]);
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn forwarded_commands_and_scripts_get_the_replies_of_redis() {
    compare_at_follower(COMMANDS / 20).await;
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn endurance_run_of_forwarded_commands_gets_the_replies_of_redis() {
    compare_at_follower(COMMANDS).await;
}

/// This test needs a Redis of its own: after any float out of range, Redis refuses to sort numbers until it has parsed another float.
#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn numbers_are_sorted_as_in_redis() {
    const FORMS: &str = "rpush|sadd numbers J J [J], del numbers, set 1.1|1.2|1.-3 J|J|0.5|x,
        sort|sort_ro numbers [desc|asc|alpha|limit+I+I|get+#|store+bits|limit+1], lrange bits 0 -1,
        sort numbers by X|X|nothing [desc|get+X|limit+I+I]";
    let servers = Servers::start().await;
    let (mut clients, mut generator) = (servers.clients(), Generator::new(Random::seed("sort")));
    for _ in 0..300 {
        compare(&mut clients, &[(); 10].map(|()| generator.one_of(FORMS)), false).unwrap();
    }
}

/// Of the generator's databases, 0 and 15 are ordered, and 1 is local.
async fn compare_at_follower(commands: usize) {
    let nodes = OrderedNodes::start(&[("CAUSEWAY_REDIS_ORDERED", "0,2,15")]).await;
    let redis = RealRedis::start(&[]).await;
    let connect = || [nodes.follower(), redis.client()];
    let adapt = |round: &mut Vec<String>| {
        if round.contains(&"multi".to_owned()) {
            // A transaction with `AUTH` and an ordered write is refused, unlike in Redis.
            round.retain(|command| name_of(command) != "auth");
        }
        // The ids get explicit sequence numbers: only node 0 generates the same ones as Redis, and any node may be the primary.
        for command in round.iter_mut().filter(|command| name_of(command) == "xadd") {
            *command = command.replace("-*", "-0");
        }
    };
    compare_random_commands(commands, adapt, connect);
    scripts::compare(connect());
}

/// Returns the names of the commands that succeeded.
fn compare_random_commands(
    count: usize,
    adapt: fn(&mut Vec<String>),
    connect: impl Fn() -> [Client; 2],
) -> BTreeSet<String> {
    let mut generator = Generator::new(Random::seed("differential"));
    let (mut succeeded, mut differences, mut sent) = (BTreeSet::new(), Vec::new(), 0);
    for episode in 0.. {
        if sent >= count || differences.len() == MAX_DIFFERENCES {
            break;
        }
        let mut clients = connect();
        let mut rounds = vec![vec![format!("hello {}", 2 + episode % 2), "flushall".to_owned()]];
        rounds.extend((0..ROUNDS).map(|_| generator.commands()));
        rounds.iter_mut().for_each(adapt);
        rounds.push(vec!["quit".to_owned()]);
        let outcome = rounds.iter().try_for_each(|commands| {
            sent += commands.len();
            compare(&mut clients, commands, episode % 3 == 0).map(|names| succeeded.extend(names))
        });
        differences.extend(outcome.err());
    }
    eprintln!("{sent} commands");
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    succeeded
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn info_has_the_names_and_the_counts_of_redis() {
    let servers = Servers::start().await;
    let reads = "GET #; MGET # # none; EXISTS # none; TYPE #; TTL #; STRLEN #; GETRANGE # 0 1; GETEX #; HGET # f; \
        HGET # none; HMGET # f g; HGETALL #; HLEN #; HRANDFIELD #; SCARD #; SMEMBERS #; SMISMEMBER # a b; WATCH #; \
        MULTI; GET #; EXEC; GETDEL #; INCR #; DEL #";
    let [(ours, our_client), (theirs, their_client)] = servers.clients().map(|mut client| {
        client.call("SET string v; HSET hash f v; SADD set a; SET kept v");
        for key in ["string", "hash", "set", "none"] {
            client.pipeline(&reads.replace('#', key));
        }
        (info(&mut client, "INFO all"), clients(&mut client, "CLIENT INFO").remove(0))
    });
    let own_names = Vec::from_iter(ours.keys().filter(|name| !theirs.contains_key(*name)).cloned()).join(" ");
    let expected = "causeway_available causeway_boot causeway_cluster causeway_complete_ms causeway_databases causeway_node \
        causeway_peers causeway_state causeway_sync causeway_version server_name";
    assert_eq!(own_names, expected);
    let counts = "keyspace_hits keyspace_misses total_commands_processed total_error_replies total_net_input_bytes db0";
    for name in counts.split(' ') {
        assert_eq!(ours[name], theirs[name], "{name}");
    }
    let missing = Vec::from_iter(their_client.keys().filter(|name| !our_client.contains_key(*name)));
    assert_eq!(missing, ["events", "rbp", "rbs"]);
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn unusual_bytes_get_the_replies_of_redis() {
    let servers = Servers::start().await;
    let cases = [
        "\r\n\n  \t PING \r\n*0\r\n*-1\r\n",
        r#"ECHO "a b\t\x41\xzz\q\"\\""#,
        r"ECHO 'it\'s \n'",
        r#"ECHO a"b c""#,
        r#"ECHO "a"b"#,
        r#"ECHO "open"#,
        "ECHO 'open",
        "*x\r\n",
        "*2147483648\r\n",
        "*1\r\n*1\r\n",
        "*1\r\n$-1\r\n",
        "*1\r\n$04\r\nPING\r\n",
        "*1\r\n$0\r\n\r\n",
        "*2\r\n$4\r\na\r\nb\r\n$1\r\nc\r\n",
        &format!("{0} {0} b", "long".repeat(50)),
        "MULTI\nQUIT",
        "HSET e '' ''\nHGETALL e\nHDEL e ''",
        "SET a 1 PXAT 1\nGET a\nSET a 2\nGETEX a EXAT 1\nEXISTS a",
        "INCRBYFLOAT f 0.1\nINCRBYFLOAT f 0.2\nINCRBYFLOAT f 10.2\nINCRBYFLOAT g 1e-20\nINCRBYFLOAT g 1e22",
        "SADD m ''\nSMOVE m m ''\nSMOVE m n ''\nEXISTS m\nSRANDMEMBER n -2\nSPOP n\nEXISTS n",
        r#"FLUSHALL
           MSET "\xac\xed\x00\x05t" 1 "\x1aAC" 2 "\xc3" 3 "\xc3\xa9t" 4 db1/x 5 "" 6
           KEYS "\xac\xed*"
           KEYS "\x1a*"
           KEYS "\xc3?t"
           KEYS ?
           KEYS db1/*
           GET """#,
        "RPUSH w a b c d\nMSET wa x wb '' wc y\nSORT w BY w* ALPHA\nHSET hb f -1\nSORT w BY h*->f DESC\nSORT w BY w*",
        "HSET h a 1\nHDEL h a\nWATCH h\nDEL h\nMULTI\nEXEC",
    ];
    let mut differences = Vec::new();
    for case in cases {
        let [ours, theirs] = servers.clients().map(|mut client| {
            client.send(format!("{case}\r\nQUIT\r\n").as_bytes());
            client.last_replies()
        });
        differences.extend((ours != theirs).then_some((case, ours, theirs)));
    }
    assert_eq!(differences, []);
}
