//! Long histories of streams, which the mix of all commands seldom reaches.

use std::iter::repeat_with;

use causeway_testkit::Random;
use causeway_testkit::redis::Generator;
use serde_json::{Value, json};

use super::{Servers, compare};

/// The generator's idle times are multiples of this.
const TIME_UNIT_MS: u64 = 1_000_000;

/// Rounds the times in a reply of `XPENDING`.
pub(super) fn with_rounded_idle_times(reply: &Value) -> Value {
    let mut reply = reply.clone();
    for idle in reply.as_array_mut().into_iter().flatten().filter_map(|row| row.get_mut(2)) {
        *idle = idle.as_u64().map_or(idle.clone(), |ms| json!(ms / TIME_UNIT_MS));
    }
    reply
}

/// After a command with one of these words, Redis can be wrong about the lag of a group.
const SPOIL_LAG: [&str; 7] = ["xdel", "xtrim", "maxlen", "minid", "xsetid", "entriesread", "lastid"];

/// Drops the times and the size of Redis' tree from a reply of `XINFO`. It also drops the lag: see [`SPOIL_LAG`].
pub(super) fn without_times_and_tree(reply: &Value) -> Value {
    let field = |name: &str, value| match name {
        "idle" | "radix-tree-keys" | "radix-tree-nodes" => json!(Value::is_u64(value)),
        // A consumer has one time, so these two never say that it has had no entry.
        "inactive" | "active-time" => json!(Value::is_i64(value)),
        "entries-read" | "lag" => Value::Null,
        _ => without_times_and_tree(value),
    };
    match reply {
        Value::Array(items) => {
            let earlier = std::iter::once(&Value::Null).chain(items);
            earlier.zip(items).map(|(name, value)| field(name.as_str().unwrap_or(""), value)).collect()
        }
        Value::Object(pairs) => pairs.iter().map(|(name, value)| (name, field(name, value))).collect(),
        Value::Number(ms) if ms.as_u64() > Some(TIME_UNIT_MS) => json!("time"),
        other => other.clone(),
    }
}

async fn compare_histories(commands: usize) {
    let servers = Servers::start().await;
    let mut clients = servers.clients();
    let mut generator = Generator::new(Random::seed("streams"));
    // Redis keeps each of these streams in one block, which decides what `~` trims.
    for episode in 0..commands / 200 {
        let mut history =
            vec![format!("hello {}", 2 + episode % 2), "flushall".into(), "xgroup create x g 0 mkstream".into()];
        compare(&mut clients, &history, false).unwrap();
        let compares_lag = episode % 3 == 0;
        let is_wanted = |command: &String| {
            !compares_lag || !command.split(' ').any(|word| SPOIL_LAG.contains(&&*word.to_lowercase()))
        };
        for length in [1, 1, 3, 15].repeat(10) {
            let commands =
                repeat_with(|| generator.stream_command()).filter(is_wanted).take(length).collect::<Vec<_>>();
            if let Err(difference) = compare(&mut clients, &commands, false) {
                panic!("{difference}\nafter {history:?}");
            }
            history.extend(commands);
            if compares_lag {
                let [ours, theirs] = clients.each_mut().map(|client| client.pipeline("XINFO GROUPS x; XINFO GROUPS w"));
                assert_eq!(ours, theirs, "after {history:?}");
            }
        }
    }
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn histories_get_the_replies_of_redis() {
    compare_histories(30_000).await;
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn endurance_run_of_histories_gets_the_replies_of_redis() {
    compare_histories(super::COMMANDS).await;
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn chosen_ids_trims_and_scripts_get_the_replies_of_redis() {
    let servers = Servers::start().await;
    let mut commands = vec!["XADD x 9000000000000 f v", "XGROUP CREATE x g 0"];
    commands.extend(["XADD w 1-* f v"].repeat(100));
    commands.extend(["XTRIM w MINID ~ 1-50", "XADD w 2 f v", "XTRIM w MINID ~ 2"]);
    commands.extend(["XADD x MAXLEN ~ 150 * f v", "XLEN x"].repeat(400));
    commands.extend(["XADD x * f v"].repeat(5_000));
    commands.extend([
        "XREADGROUP GROUP g c COUNT 700 STREAMS x >",
        "XTRIM x MAXLEN ~ 0 LIMIT 300",
        "XTRIM x MAXLEN 3877",
        "XTRIM x MAXLEN 2852",
        "XTRIM x MINID 9000000000000-4000",
        "XAUTOCLAIM x g d 0 0",
        "EVAL return(redis.call('xreadgroup','group','g','c','count',2,'streams','x','x','>',0)) 0",
        "EVAL return(redis.pcall('xread','block',1,'streams','x',0)) 0",
        "XINFO STREAM x FULL",
        "XTRIM x MAXLEN 0",
        "XINFO GROUPS x",
        "XSETID x 18446744073709551615-18446744073709551614",
        "XADD x * f v",
        "XADD x * f v",
        "XREADGROUP GROUP g c STREAMS x x > >",
        "COMMAND GETKEYS XREADGROUP GROUP streams streams COUNT 1 STREAMS a b 0 0",
    ]);
    let mut clients = servers.clients();
    for part in commands.chunks(4) {
        compare(&mut clients, &Vec::from_iter(part.iter().map(ToString::to_string)), false).unwrap();
    }
}
