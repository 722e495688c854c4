//! Walks every row of the table of commands, with its example in `rows.txt`.
//!
//! Each example runs in a local database, in a cache, and at a follower of an ordered database, with RESP2 and RESP3. Its replies,
//! keyspace notifications and invalidations must be those of `redis-server`, and so must `COMMAND INFO` and `COMMAND GETKEYS`.
//! Tokens that lack a scope or a prefix must be refused.

use std::collections::BTreeSet;

use causeway_testkit::redis::ordered::OrderedNodes;
use causeway_testkit::redis::{Client, RealRedis, RedisNode, encode, is_error, next_message, strings};
use serde_json::{Value, json};

use super::current::{REDIS_8, VALKEY_9};
use super::{agree, name_of};

const FIXTURE: &str = "SET str 10; SET str2 abc; SET ttl v EXAT 9000000000; HSET hash f 1 g 2; SADD set 1 2; SADD set2 2 3; \
    SADD one 1; ZADD zset 1 a 2 b; ZADD zset2 2 b 3 c; RPUSH list 2 1 3; RPUSH list2 x; PFADD hll a; PFCOUNT hll; PFADD hll2 b; \
    XADD stream 1-0 f v; XADD stream 2-0 f v; XGROUP CREATE stream g 0; XREADGROUP GROUP g c COUNT 1 STREAMS stream >; \
    GEOADD geo 13.361389 38.115556 palermo 15.087269 37.502669 catania";
const KEYS: &str = "str str2 ttl hash set set2 one zset zset2 list list2 hll hll2 stream geo new new2";
const SCRIPT: &str = "return(redis.call('get',KEYS[1]))";
const SCRIPT_SHA: &str = "c77382aa965ed715a9230ae8a1d2409e254c2b00";

struct Example {
    marks: &'static str,
    commands: String,
    own_events: Option<&'static str>,
}

impl Example {
    fn all() -> Vec<Self> {
        let lines = include_str!("rows.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        let example = |line: &'static str| {
            let mut columns = line.split('|').map(str::trim);
            let marks = columns.next().unwrap();
            Self { marks, commands: columns.next().unwrap().replace("{sha}", SCRIPT_SHA), own_events: columns.next() }
        };
        lines.map(example).collect()
    }

    /// Redis lacks `SENTINEL`.
    fn comparable() -> impl Iterator<Item = Self> {
        Self::all().into_iter().filter(|example| name_of(example.last()) != "sentinel")
    }

    fn last(&self) -> &str {
        self.commands.rsplit("; ").next().unwrap()
    }
}

/// Redis 7.2, and the servers that have the later commands.
struct ReferenceServers([RealRedis; 3]);

impl ReferenceServers {
    async fn start(options: &[&str]) -> Self {
        let later = |program| RealRedis::start_program(program, options);
        Self(tokio::join!(RealRedis::start(options), later(REDIS_8), later(VALKEY_9)).into())
    }

    fn of(&self, example: &Example) -> &RealRedis {
        let [redis_7, redis_8, valkey_9] = &self.0;
        match example.marks.chars().last() {
            Some('8') => redis_8,
            Some('9') => valkey_9,
            _ => redis_7,
        }
    }
}

fn fill(client: &mut Client, database: usize) {
    client.call(&format!("SELECT 3; FLUSHDB; SELECT {database}; FLUSHDB; SCRIPT LOAD {SCRIPT}; {FIXTURE}"));
}

/// What the clients of one server see of an example.
#[derive(Debug)]
struct Observation {
    replies: Vec<Value>,
    /// Sorted, because pubsub.md allows another order for two keys.
    events: Vec<String>,
    /// The keys that it invalidates at another client, and those that it makes its own client track. `*` stands for all.
    changed: BTreeSet<String>,
    tracked: BTreeSet<String>,
}

/// Returns the replies, and adds the keys of the invalidations before them.
fn exchange(client: &mut Client, commands: &str, invalidated: &mut BTreeSet<String>) -> Vec<Value> {
    client.send(&encode(commands));
    let mut replies = Vec::new();
    while replies.len() < commands.split("; ").count() {
        let reply = client.reply();
        match &reply[">"] {
            push if push[0] != "invalidate" => replies.push(reply),
            push if push[1] == "_" => _ = invalidated.insert("*".to_owned()),
            push => invalidated.extend(strings(&push[1])),
        }
    }
    replies
}

fn observe(port: u16, database: usize, resp: u8, example: &Example) -> Observation {
    let [mut other, mut listener, mut watcher, mut client] = [port; 4].map(Client::connect);
    fill(&mut other, database);
    listener.call(&format!("PSUBSCRIBE __keyevent@{database}__:*; SUBSCRIBE end"));
    watcher.call(&format!("HELLO 3; CLIENT TRACKING ON; EXISTS {KEYS}"));
    client.call(&format!("HELLO {resp}; SELECT {database}; CLIENT TRACKING ON"));
    let mut tracked = BTreeSet::new();
    let replies = exchange(&mut client, &example.commands, &mut tracked);

    other.call("PUBLISH end .");
    let event =
        |message: Value| Some(format!("{} {}", message[0].as_str()?.split_once("__:")?.1, message[1].as_str()?));
    let mut events = Vec::from_iter(std::iter::from_fn(|| event(next_message(&mut listener))));
    events.sort();
    let mut changed = BTreeSet::new();
    exchange(&mut watcher, "PING", &mut changed);
    if !example.marks.contains('e') {
        other.call(&format!("MSET {} changed", KEYS.replace(' ', " changed ")));
        exchange(&mut client, "PING", &mut tracked);
    }
    Observation { replies, events, changed, tracked }
}

fn is_like_redis(example: &Example, ours: &Observation, theirs: &Observation) -> bool {
    let mut replies = example.commands.split("; ").zip(ours.replies.iter().zip(&theirs.replies));
    let events = example.own_events.map_or(theirs.events.join(", "), str::to_owned);
    let mut changed = theirs.changed.clone();
    changed.extend(example.marks.contains('i').then(|| "stream".to_owned()));
    replies.all(|(command, (ours, theirs))| agree(command, ours, theirs))
        && ours.events.join(", ") == events
        && ours.changed == changed
        && ours.tracked == theirs.tracked
}

#[tokio::test]
#[ignore = "takes long"]
async fn every_row_has_an_example() {
    let node = RedisNode::start(&[]).await;
    let names = Vec::from_iter(Example::all().iter().map(|example| name_of(example.last())));
    assert_eq!(names, strings(&node.client().call("COMMAND LIST")));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-server 7.2"]
async fn every_row_has_the_replies_events_and_invalidations_of_redis_in_each_kind_of_database() {
    let settings = [
        ("CAUSEWAY_REDIS_ORDERED", "0"),
        ("CAUSEWAY_REDIS_CACHE", "1"),
        ("CAUSEWAY_REDIS_SESSIONS", "3"),
        ("CAUSEWAY_REDIS_NOTIFY_KEYSPACE_EVENTS", "EAn"),
    ];
    let nodes = OrderedNodes::start(&settings).await;
    let servers = ReferenceServers::start(&["--notify-keyspace-events", "EAn"]).await;
    let mut differences = Vec::new();
    for example in Example::comparable() {
        for (database, resp) in [0, 1, 2, 3].into_iter().flat_map(|database| [(database, 2), (database, 3)]) {
            let ports = [nodes.ports[nodes.followers[0]], servers.of(&example).port];
            let [ours, theirs] = ports.map(|port| observe(port, database, resp, &example));
            if !is_like_redis(&example, &ours, &theirs) {
                differences.push(format!("{} in {database}, RESP{resp}:\n  {ours:?}\n  {theirs:?}", example.commands));
                break;
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn every_row_has_the_description_and_the_keys_of_redis() {
    const FLAGS: [&str; 7] = ["write", "readonly", "denyoom", "blocking", "movablekeys", "no_auth", "pubsub"];
    let (process, servers) = tokio::join!(RedisNode::start(&[]), ReferenceServers::start(&[]));
    let mut node = process.client();
    assert_eq!(node.call("COMMAND COUNT"), node.call("COMMAND").as_array().unwrap().len());
    let flags = |info: &Value| FLAGS.map(|flag| strings(&info[2]).contains(&format!("+{flag}")).then_some(flag));
    let tips = |info: &Value| BTreeSet::from_iter(strings(&info[7]));
    let mut differences = Vec::new();
    for example in Example::comparable() {
        let mut redis = servers.of(&example).client();
        let words = Vec::from_iter(example.last().split(' '));
        let [ours, theirs] = [&mut node, &mut redis].map(|it| it.call(&format!("COMMAND INFO {}", words[0]))[0].take());
        // Redis has the flags of a command with subcommands in these.
        let has_subcommands = !theirs[9][0].is_null();
        let of_subcommand =
            has_subcommands.then(|| redis.call(&format!("COMMAND INFO {}|{}", words[0], words[1]))[0].take());
        let getkeys = format!("COMMAND GETKEYS {}", example.last());
        let describe = |info: &Value, flags, client: &mut Client| {
            json!([info[0], info[1], info[3], info[4], info[5], tips(info), flags, client.pipeline(&getkeys)])
        };
        for subcommand in ours[9].as_array().unwrap() {
            let expected = redis.call(&format!("COMMAND INFO {}", subcommand[0].as_str().unwrap()))[0].take();
            let [found, expected] = [subcommand, &expected].map(|info| json!([info[0], info[1], info[3], tips(info)]));
            assert_eq!(found, expected);
        }
        let ours = describe(&ours, flags(&ours), &mut node);
        let theirs = describe(&theirs, flags(of_subcommand.as_ref().unwrap_or(&theirs)), &mut redis);
        differences.extend((ours != theirs).then(|| format!("{ours}\n{theirs}")));
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[tokio::test]
#[ignore = "takes long"]
async fn every_row_needs_its_scopes_and_a_prefix_of_its_keys() {
    let tokens = [
        "all --scope read,write",
        "reader --scope read",
        "writer --scope write",
        "other --scope read,write --prefix other/",
    ];
    let (node, [all, reader, writer, other]) = RedisNode::with_tokens(tokens).await;
    let mut filler = node.client_with(&all);
    let mut differences = Vec::new();
    for example in Example::all() {
        let names_keys = filler.pipeline(&format!("COMMAND GETKEYS {}", example.last()))[0].is_array();
        let is_marked = |mark| example.marks.contains(mark);
        for (issued, must_refuse) in [
            (&all, false),
            (&reader, is_marked('w')),
            (&writer, is_marked('r')),
            (&other, names_keys || is_marked('p')),
        ] {
            fill(&mut filler, 0);
            let replies = node.client_with(issued).pipeline(&example.commands.replace("{token}", &issued.token));
            let is_refused = replies.iter().any(|reply| is_error(reply) && reply.to_string().contains("NOPERM"));
            differences.extend((is_refused != must_refuse).then(|| format!("{}: {replies:?}", example.commands)));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
