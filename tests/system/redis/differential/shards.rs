//! Shards and the masters of a Redis Cluster get the same bytes. The shards' map has the addresses of those masters, so that
//! redirections are equal, too.

use causeway_testkit::Random;
use causeway_testkit::redis::shards::{RedisCluster, as_shard};
use causeway_testkit::redis::{Client, Generator, RedisNode};
use serde_json::Value;

use super::{COMMANDS, compare_random_commands, name_of};

/// The generator's usual keys. They get one tag, so that most commands with several keys have one slot.
const TAGGED: &str = "a b s t l m z y x w bits names 2.1 2.2";

/// Whether docs/redis/sharding.md lists the command as a difference.
fn differs(command: &str) -> bool {
    let words = Vec::from_iter(command.split(' ').map(str::to_lowercase));
    let has = |word: &str| words.iter().any(|found| found == word);
    match &*name_of(command) {
        "select" | "move" | "publish" => true,
        "copy" => has("db"),
        "config" => has("databases"),
        "sort" | "sort_ro" => has("get"),
        "object" => words.len() != 3,
        "memory" => words.len() < 3,
        _ => false,
    }
}

fn with_tags(command: &str) -> String {
    let tagged =
        |word: &str| if TAGGED.split(' ').any(|key| key == word) { format!("{{b}}{word}") } else { word.into() };
    Vec::from_iter(command.split(' ').map(tagged)).join(" ")
}

async fn start() -> (RedisCluster, [RedisNode; 2]) {
    let redis = RedisCluster::start(2).await;
    let shard = async |index| RedisNode::start_with(|launch| as_shard(launch, index, &redis.ports)).await;
    let shards = [shard(0).await, shard(1).await];
    (redis, shards)
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn random_commands_get_the_replies_and_redirections_of_redis_cluster() {
    let (redis, shards) = start().await;
    let adapt = |round: &mut Vec<String>| {
        // Redis queues nothing once a watched key has changed, and so finds no second slot. Both abort the transaction.
        if name_of(&round[0]) == "watch" {
            round.remove(1);
        }
        for command in round {
            *command = if differs(command) { "ping".to_owned() } else { with_tags(command) };
        }
    };
    // The tag belongs to the first shard, so the second one mostly redirects.
    let pairs = [(0, COMMANDS / 2), (1, COMMANDS / 10)];
    let [succeeded, _] = pairs
        .map(|(at, count)| compare_random_commands(count, adapt, || [shards[at].client(), redis.masters[at].client()]));
    for name in
        ["mset", "rename", "zunionstore", "lmove", "pfmerge", "bitop", "xreadgroup", "xgroup", "exec", "spublish"]
    {
        assert!(succeeded.contains(name), "{name}");
    }
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn random_scripts_get_the_replies_and_redirections_of_redis_cluster() {
    const SHEBANGS: [&str; 5] = ["", "", "#!lua\n", "#!lua flags=allow-cross-slot-keys\n", "#!lua flags=no-cluster\n"];
    const BODY: &str = "local replies = {} for at, command in ipairs(ARGV) do \
        local words = {} for word in command:gmatch('%S+') do words[#words + 1] = word end \
        replies[at] = redis.pcall(unpack(words)) or 'none' end return replies";
    const FORMS: &str =
        "get|incr|del|spublish+c b|c|a|{b}1, set b|c|a|{b}1 1, mget|exists|rename b|c|a|{b}1 b|c|d|{b}2, dbsize";
    let (redis, shards) = start().await;
    let mut clients = [shards[0].client(), redis.masters[0].client()];
    let mut generator = Generator::new(Random::seed("scripts of shards"));
    for round in 0..5_000 {
        let script = [SHEBANGS[round % SHEBANGS.len()], BODY].concat();
        let keys = generator.one_of("0, 1 b|c|a, 2 b {b}1|c|a");
        let commands = [(); 2].map(|()| generator.one_of(FORMS));
        let words = ["EVAL", &script].into_iter().chain(keys.split(' ')).chain(commands.iter().map(String::as_str));
        let words = Vec::from_iter(words.map(str::as_bytes));
        let [ours, theirs] = clients.each_mut().map(|client| client.ask(&words));
        assert_eq!(ours, theirs, "{keys}, {commands:?}, {script:.40}");
    }
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn map_and_subcommands_have_the_form_of_redis_cluster() {
    let (redis, shards) = start().await;
    let mut clients = [shards[1].client(), redis.masters[1].client()];
    // The ids differ, and Redis lists its masters in any order.
    let without_ids = |client: &mut Client, command: &str| {
        let texts = client.call(command).as_array().unwrap().iter().map(Value::to_string).collect::<Vec<_>>();
        let is_id = |word: &&str| word.len() == 40;
        let mut texts = Vec::from_iter(
            texts.iter().map(|text| Vec::from_iter(text.split('"').filter(|word| !is_id(word))).concat()),
        );
        texts.sort();
        texts
    };
    for hello in ["HELLO 2", "HELLO 3"] {
        for command in ["CLUSTER SLOTS", "CLUSTER SHARDS"] {
            let [ours, theirs] = clients.each_mut().map(|client| {
                client.call(hello);
                without_ids(client, command)
            });
            assert_eq!(ours, theirs);
        }
    }
    let [ours, theirs] = &mut clients;
    ours.call("HELLO 2");
    theirs.call("HELLO 2");
    for name in ["memory", "object", "xgroup", "xinfo"] {
        for entry in ours.call(&format!("COMMAND INFO {name}"))[0][9].as_array().unwrap() {
            let expected = &theirs.call(&format!("COMMAND INFO {}", entry[0].as_str().unwrap()))[0];
            assert_eq!([1, 3, 4, 5].map(|at| &entry[at]), [1, 3, 4, 5].map(|at| &expected[at]), "{entry}");
        }
    }
}
