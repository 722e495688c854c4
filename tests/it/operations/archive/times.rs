//! A restore knows its moment.

use std::fs;
use std::time::{Duration, SystemTime};

use causeway_testkit::redis::{Client, RedisNode, cluster};
use causeway_testkit::{BackupAgent, run_with_variables, tree, until};

/// Returns a time after the writes so far, and before any later one.
async fn moment_between_writes(client: &mut Client) -> String {
    /// Cluster time can differ a little from the clock that dates a write.
    const MARGIN_MS: u64 = 50;
    let moment = client.time_ms() + MARGIN_MS;
    client.until_after(moment + MARGIN_MS).await;
    humantime::format_rfc3339_millis(SystemTime::UNIX_EPOCH + Duration::from_millis(moment)).to_string()
}

#[tokio::test]
async fn moment_while_the_agent_was_down_is_restored() {
    let node = RedisNode::start(&[]).await;
    let mut agent = BackupAgent::start(&[node.launch.port], &[]).await;
    let mut client = node.client();
    agent.command.kill();
    (0..50).for_each(|key| drop(client.call(&format!("SET early{key} v"))));
    let moment = moment_between_writes(&mut client).await;
    client.call("FLUSHDB");
    agent.restart();
    agent.until_current().await;
    let restore = agent.restore_to(&node.launch.directory.join("restored"), &["--until", &moment]);
    assert!(restore.out.contains(&format!("50 keys as of {moment}")) && restore.err.is_empty(), "{restore:?}");
}

#[tokio::test]
async fn moment_past_the_end_gets_a_warning() {
    let node = RedisNode::start(&[]).await;
    let mut agent = BackupAgent::start(&[node.launch.port], &[]).await;
    agent.command.kill();
    let moment = moment_between_writes(&mut node.client()).await;
    let restore = agent.restore_to(&node.launch.directory.join("restored"), &["--until", &moment]);
    assert!(restore.code == Some(0) && restore.err.contains("may lack the writes since"), "{restore:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn time_in_which_the_followed_node_was_partitioned_is_not_covered() {
    let (cluster, ports) = cluster(&[]).await;
    let agent = BackupAgent::start(&[cluster.launches[0].port], &[]).await;
    let [mut alone, mut majority, _] = ports.map(Client::connect);
    cluster.isolate(0);
    majority.call("SET of-majority v; WAIT 1 0");
    let moment = moment_between_writes(&mut majority).await;
    alone.call("SET alone v");
    alone.call("DEL alone");
    let is_archived = async || agent.listed("deletes", &["--deleted", "alone"]).pop();
    until(is_archived, async || agent.command.notes()).await;
    assert!(agent.listed("covered", &[])[0]["until"].as_str() < Some(&moment));
    let restore = |name| agent.restore_to(&cluster.directory.path().join(name), &["--until", &moment]);
    assert!(restore("cut").err.contains("may lack the writes since"));

    cluster.heal();
    agent.until_current().await;
    let healed = restore("healed");
    assert!(healed.err.contains("reached the archive later") && healed.err.contains("--before DOT"), "{healed:?}");
}

#[tokio::test]
async fn zone_that_the_machine_lacks_is_refused() {
    let node = RedisNode::start(&[]).await;
    let agent = BackupAgent::start(&[node.launch.port], &[]).await;
    let data = node.launch.directory.join("restored");
    let restore = |time| {
        let [archive, data] = [&agent.archive, &data].map(|path| path.to_str().unwrap());
        let arguments = ["restore", archive, "--until", time, "--data-dir", data, "--node-id", "0"];
        run_with_variables(&arguments, &[("TZ", "Europe/Nowhere")])
    };
    assert!(restore("2020-01-31 14:05").err.contains("lacks the time zone TZ=Europe/Nowhere"));
    assert!(restore("2020-01-31 14:05+01:00").failed(1).contains("does not cover"));
    assert_eq!(restore("0s").code, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_agent_has_the_last_write_of_each_node_or_fails() {
    let (mut cluster, ports) = cluster(&[]).await;
    let mut agent = BackupAgent::start(&[cluster.launches[0].port], &[]).await;
    for (round, port) in ports.into_iter().enumerate() {
        Client::connect(port).call(&format!("SET last {round}"));
        assert_eq!(agent.command.stop().await.code, Some(0));
        assert_eq!(agent.restored(&[]).await.client().call("GET last"), round.to_string());
        agent.restart();
        agent.command.until_noted("following").await;
    }
    cluster.nodes[0].crash();
    let stop = agent.command.stop().await;
    assert!(stop.code == Some(1) && stop.err.contains("may lack the writes since"), "{stop:?}");
}

#[tokio::test]
async fn copy_that_was_made_while_a_file_began_is_restored() {
    let node = RedisNode::start(&[]).await;
    node.client().call("SET k v");
    let mut agent = BackupAgent::start(&[node.launch.port], &[]).await;
    agent.command.kill();
    let newest = tree(&agent.archive).into_iter().filter(|path| path.extension().is_some_and(|end| end == "ops")).max();
    fs::remove_file(newest.unwrap()).unwrap();
    let restore = agent.restore_to(&node.launch.directory.join("restored"), &[]);
    assert!(restore.out.contains(": 1 key as of") && restore.err.contains("copy it again"), "{restore:?}");
    assert!(agent.run("backup", &["--check"]).err.contains("is missing"));
}
