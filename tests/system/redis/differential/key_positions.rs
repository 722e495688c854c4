//! `COMMAND GETKEYS` finds the keys where Redis does, also among invalid arguments.

use causeway_testkit::redis::strings;

use super::{Servers, current};

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn getkeys_finds_the_keys_that_redis_finds() {
    let servers = Servers::start().await;
    let [mut node, mut redis] = servers.clients();
    let mut names = strings(&node.call("COMMAND LIST"));
    names.retain(|name| name != "sentinel" && !current::COMMANDS.contains(&name.as_str()));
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
