//! `COMMAND` finds the keys where Redis does.

use causeway_testkit::redis::strings;
use serde_json::{Value, json};

use super::Servers;

#[tokio::test]
#[ignore = "needs redis-server 7.0"]
async fn commands_have_the_arity_and_the_key_positions_of_redis() {
    let servers = Servers::start().await;
    let [mut node, mut redis] = servers.clients();
    let all = node.call("COMMAND");
    assert_eq!(node.call("COMMAND COUNT"), all.as_array().unwrap().len());
    let compared = |info: &Value| {
        let is_movable = strings(&info[2]).contains(&"+movablekeys".into());
        // Redis has the flags of `XGROUP` in its subcommands.
        let adds = strings(&info[2]).contains(&"+denyoom".into()) || info[0] == "xgroup";
        json!([info[0], info[1], info[3], info[4], info[5], is_movable, adds])
    };
    for ours in all.as_array().unwrap().iter().filter(|ours| ours[0] != "sentinel") {
        let theirs = &redis.call(&format!("COMMAND INFO {}", ours[0].as_str().unwrap()))[0];
        assert_eq!(compared(ours), compared(theirs));
    }
}

#[tokio::test]
#[ignore = "needs redis-server 7.0"]
async fn getkeys_finds_the_keys_that_redis_finds() {
    let servers = Servers::start().await;
    let [mut node, mut redis] = servers.clients();
    let mut names = strings(&node.call("COMMAND LIST"));
    names.retain(|name| name != "sentinel");
    names.push("unknown".into());
    for name in names {
        let has_subcommands = !redis.call(&format!("COMMAND INFO {name}"))[0][9][0].is_null();
        let beginnings: &[_] = if has_subcommands { &["help"] } else { &["x y", "1 2", "3 1", "0 0", "-1 -1"] };
        for beginning in beginnings {
            let mut command = "COMMAND GETKEYS".to_owned();
            for word in format!("{name} {beginning} a b c d e").split(' ') {
                command += &format!(" {word}");
                // Redis runs a `PFMERGE` without sources, but finds no key in it.
                if name == "pfmerge" && command.split(' ').count() == 4 {
                    continue;
                }
                assert_eq!(node.pipeline(&command), redis.pipeline(&command), "{command}");
            }
        }
    }
}
