//! A `dump.rdb` that is given to a command, or put into a data directory.

use std::fs;

use causeway_testkit::redis::copy::{copy, until_info, url};
use causeway_testkit::redis::{RealRedis, RedisNode};
use causeway_testkit::{Run, causeway, until};
use tempfile::TempDir;

use super::MOVING;

const REMEDY: &str = "start redis-server with it, and run `causeway copy";

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn dump_gets_a_remedy_that_works() {
    let directory = TempDir::new().unwrap();
    let (folder, dump) = (directory.path().to_str().unwrap(), directory.path().join("dump.rdb"));
    RealRedis::start(&["--dir", folder]).await.client().call("SET k v; SAVE");
    fs::copy(&dump, directory.path().join("any")).unwrap();
    let mut node = RedisNode::start(&[]).await;
    for (line, code) in [
        ("restore any --node-id 0 --data-dir data", 1),
        ("backup --check dump.rdb", 1),
        ("backup --from dump.rdb backup", 1),
        (&format!("copy dump.rdb {}", url(node.port)), 2),
    ] {
        let mut command = causeway();
        command.args(line.split(' ')).current_dir(folder);
        assert!(Run::of(command, b"").failed(code).contains(REMEDY), "{line}");
    }

    node.process.crash();
    let log = node.launch.clone().with("CAUSEWAY_DATA_DIR", folder).failed_start().await;
    assert!(log.contains(REMEDY), "{log}");

    fs::copy(&dump, node.launch.data_dir(0).join("dump.rdb")).unwrap();
    node.process = node.launch.start_ready().await;
    let warned = async || node.process.log_of_this_start().contains(REMEDY).then_some(());
    until(warned, async || node.process.log()).await;

    let options = MOVING.split_once("`redis-server ").unwrap().1.split('`').next().unwrap();
    let options: Vec<_> = options.split(' ').map(|word| if word == "DIRECTORY" { folder } else { word }).collect();
    let redis = RealRedis::start(&options).await;
    until_info(redis.port, "loading", |loading| loading == "0").await;
    copy(redis.port, node.port).printed();
    assert_eq!(node.client().call("GET k"), "v");
}
