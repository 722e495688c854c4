//! An undo accounts for every key of the mistake.

use std::fs;

use causeway_testkit::redis::events::Listener;
use causeway_testkit::redis::{Client, RedisNode, SHORT_LOG, SHORT_LOG_BYTES, cluster, expect_everywhere, fill};
use causeway_testkit::{BackupAgent, Cluster, ask, run};
use serde_json::json;

use super::{agent_of, followed};

#[tokio::test]
async fn flush_in_a_pipeline_has_an_op_of_its_own() {
    let (node, agent) = followed(&[]).await;
    let mut client = node.client();
    client.call("INCRBY id 41; RPUSH jobs a b c; SET other v");
    client.call("INCR id; RPUSH jobs d; FLUSHDB; SET other new");
    let flush = agent.last_flush().await;
    assert_eq!(agent.restored(&["--before", &flush]).await.client().call("GET id"), "42");
    assert!(agent.undo(&[&flush]).printed().ends_with("restored 2 keys; 1 changed since, 0 expired\n"));
    client.expect("GET id; LRANGE jobs 0 -1; GET other", json!(["42", ["a", "b", "c", "d"], "new"]));
}

#[tokio::test]
async fn other_deletes_of_a_transaction_stay_and_are_named() {
    let (node, agent) = followed(&[]).await;
    let mut client = node.client();
    client.call("MSET session ann back v written old; INCR id; SELECT 1; RPUSH jobs a; SELECT 0");
    client.call("MULTI; SELECT 1; RPUSH jobs b; SELECT 0; DEL session; INCR id; FLUSHALL; SET written new; EXEC");
    let flush = agent.last_flush().await;
    let printed = agent.undo(&[&flush]).printed();
    let lines = Vec::from_iter(printed.lines().map(|line| line.split(" in database").next().unwrap()));
    let summary = "restored 1 key; 1 changed since, 0 expired, 3 left out";
    assert_eq!(lines, ["left out 'jobs'", "left out 'id'", "left out 'session'", "kept 'written'", summary]);
    assert!(printed.contains(&format!("--before {flush}")), "{printed}");
    assert_eq!(client.call("KEYS *"), json!(["back", "written"]));
}

#[tokio::test]
async fn result_is_checked_for_the_longest_keys_that_json_escapes() {
    let (node, agent) = followed(&[("CAUSEWAY_MAX_KEY_BYTES", "65534")]).await;
    let mut client = node.client();
    for number in 0..3 {
        client.ask(&[b"SET", &[number + 1; 65_534][..], b"v"]);
    }
    client.call("FLUSHDB");
    let flush = agent.last_flush().await;
    assert!(agent.undo(&[&flush]).printed().contains("restored 3 keys"));
}

async fn heal(cluster: &Cluster) {
    cluster.heal();
    cluster.until_converged().await;
    for (node, peer) in [(0, 2), (1, 2), (2, 0), (2, 1)] {
        cluster.api(node).until_peer(peer, |peer| peer["away_since"].is_null()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn collections_come_back_without_what_another_site_has_removed() {
    let (cluster, ports) = cluster(&[]).await;
    let agent = agent_of(&cluster).await;
    let [mut here, _, mut there] = ports.map(Client::connect);
    fill(&mut here, "RPUSH jobs", "#", 5_000);
    here.call("HSET hash a 1 b 2; SADD set a b; SADD emptied a; SET renewed v EX 600; WAIT 2 0");
    cluster.isolate(2);
    here.call("FLUSHDB; WAIT 1 0");
    for command in ["LPOP jobs", "LPOP jobs", "HDEL hash a", "SREM set a", "SREM emptied a", "PERSIST renewed"] {
        there.call(command);
    }
    let flush = agent.last_flush().await;
    heal(&cluster).await;
    assert!(agent.undo(&[&flush]).printed().ends_with("restored 4 keys; 1 changed since, 0 expired\n"));
    let read = "LLEN jobs; LINDEX jobs 0; HKEYS hash; SMEMBERS set; EXISTS emptied; TTL renewed";
    expect_everywhere(&cluster, ports, read, json!([4_998, "000000000002", ["b"], ["b"], 0, -1])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn undo_of_one_of_two_concurrent_flushes_prints_the_command_for_both() {
    let (cluster, ports) = cluster(&[]).await;
    let agent = agent_of(&cluster).await;
    let [mut here, _, mut there] = ports.map(Client::connect);
    fill(&mut here, "MSET", "k# v", 3_000);
    here.call("WAIT 2 0");
    cluster.isolate(2);
    here.call("FLUSHDB; WAIT 1 0");
    there.call("FLUSHDB");
    heal(&cluster).await;
    agent.until_current().await;
    let flushes = Vec::from_iter(agent.listed("deletes", &[]).iter().map(|it| it["dot"].as_str().unwrap().to_owned()));
    let [first, second] = &flushes[..] else { panic!("{flushes:?}") };
    let mut command = String::new();
    for (named, other) in [(first, second), (second, first)] {
        let failure = agent.undo(&[named]);
        assert_eq!(failure.code, Some(1), "{failure:?}");
        command = failure.err.trim_end().split_once("undoes both: causeway ").expect(&failure.err).1.to_owned();
        assert!(command.contains(named) && command.ends_with(other), "{command}");
    }
    let both = run(&Vec::from_iter(command.split(' ')));
    assert!(both.code == Some(0) && both.out.starts_with("restored 3000 keys"), "{both:?}");
    expect_everywhere(&cluster, ports, "DBSIZE", json!([3_000])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_flush_is_found_although_a_worker_has_changed_the_only_key() {
    for (change, code) in [("LPOP jobs", 1), ("RPUSH jobs d", 0)] {
        let (cluster, ports) = cluster(&[]).await;
        let agent = agent_of(&cluster).await;
        let [mut here, _, mut there] = ports.map(Client::connect);
        here.call("RPUSH jobs a b c; WAIT 2 0");
        cluster.isolate(2);
        here.call("FLUSHDB; WAIT 1 0");
        let first = agent.last_flush().await;
        there.call(&format!("{change}; FLUSHDB"));
        heal(&cluster).await;
        let undone = agent.undo(&[&agent.last_flush().await]);
        assert!(undone.code == Some(code) && (undone.out + &undone.err).contains(&first), "after {change}");
    }
}

#[tokio::test]
async fn key_that_was_written_between_two_named_flushes_is_named() {
    let (node, agent) = followed(&[]).await;
    let mut client = node.client();
    client.call("INCRBY id 100; SET other v; FLUSHDB");
    let first = agent.last_flush().await;
    client.call("INCR id; FLUSHDB");
    let printed = agent.undo(&[&first, &agent.last_flush().await]).printed();
    assert!(printed.starts_with("check 'id'") && printed.contains(&format!("--before {first},")), "{printed}");
    assert_eq!(client.call("MGET id other"), json!(["1", "v"]));
}

#[tokio::test]
async fn low_counter_is_named_although_a_set_has_written_it() {
    let (node, agent) = followed(&[]).await;
    node.client().call("SET was-set 1000; INCRBY is-set 100; FLUSHDB; INCR was-set; SET is-set 0 NX");
    let printed = agent.undo(&[&agent.last_flush().await]).printed();
    assert!(printed.contains("It is 0, and was 100,") && printed.contains("It is 1, and was 1000,"), "{printed}");
}

#[tokio::test]
async fn keys_come_back_again_after_a_restore_to_before_their_undo() {
    let mut node = RedisNode::start(&[]).await;
    let agent = BackupAgent::start(&[node.launch.port], &["--patience", "1s"]).await;
    node.client().call("SET k v; RPUSH jobs a b");
    node.client().call("FLUSHDB");
    let flush = agent.last_flush().await;
    let mark = node.process.api.set("mark", "v").await.dot();
    agent.undo(&[&flush]).printed();
    agent.until_current().await;
    node.process.crash();
    fs::remove_dir_all(node.launch.data_dir(0)).unwrap();
    agent.restore_to(&node.launch.data_dir(0), &["--before", &mark]).printed();
    node.process = node.launch.start_ready().await;
    agent.until_current().await;
    assert_eq!(agent.undo(&[&flush, "--allow-gaps"]).printed(), "restored 2 keys; 0 changed since, 0 expired\n");
    node.client().expect("GET k; LLEN jobs", json!(["v", 2]));
}

/// No op in the archive tells of the delete, so only the read at the end can find it.
#[tokio::test]
async fn key_that_has_vanished_in_a_gap_is_named_as_lost() {
    let (node, mut agent) = followed(&[SHORT_LOG]).await;
    let mut client = node.client();
    client.call("MSET stays v vanishes v");
    client.call("FLUSHDB");
    let flush = agent.last_flush().await;
    agent.undo(&[&flush]).printed();
    agent.until_current().await;
    agent.command.kill();
    client.call("DEL vanishes");
    for _ in 0..10 {
        client.call(&format!("SET filler {}", "v".repeat(1 << 20)));
    }
    node.process.api.until_trimmed(SHORT_LOG_BYTES).await;
    agent.restart();
    agent.until_current().await;
    let second = agent.undo(&[&flush, "--allow-gaps"]);
    assert!(
        second.out.starts_with("lost 'vanishes'") && second.out.ends_with("1 already restored, 1 lost\n"),
        "{second:?}"
    );
    assert_eq!(second.code, Some(1));
}

#[tokio::test]
async fn delete_of_a_database_over_http_is_listed_and_keeps_its_events() {
    let settings = [("CAUSEWAY_MAX_ENTRIES", "2"), ("CAUSEWAY_REDIS_NOTIFY_KEYSPACE_EVENTS", "EA")];
    let (node, agent) = followed(&settings).await;
    let mut client = node.client();
    client.call("SELECT 3; SET a 1; SET b 2; SET c 3");
    let mut listener = Listener::connect(node.port);
    listener.subscriber.call("SUBSCRIBE __keyevent@3__:del");
    ask(node.launch.port, &["delete", "--prefix", "db3/"]).printed();
    assert_eq!(listener.subscriber.reply(), json!(["message", "__keyevent@3__:del", "a"]));
    let flush = agent.last_flush().await;
    assert_eq!(agent.listed("deletes", &[])[0]["keys"], 3);
    agent.undo(&[&flush]).printed();
    assert_eq!(client.call("DBSIZE"), 3);
}

#[tokio::test]
async fn list_of_deletes_names_keys_and_notices_a_wildcard() {
    let (node, agent) = followed(&[]).await;
    node.client().call("MSET a v cart:1 v cart:2 v cart:3 v cart:4 v");
    node.client().call("DEL a cart:1 cart:2 cart:3 cart:4");
    agent.until_current().await;
    assert!(agent.run("backup", &["--list", "--deleted", "cart:"]).printed().ends_with("cart:1 cart:2 cart:3\n"));
    assert!(agent.run("backup", &["--list", "--deleted", "cart:*"]).err.contains("leave out the wildcards"));
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_and_delete_of_a_prefix_warn_at_a_node_that_is_partitioned() {
    let (cluster, _) = cluster(&[]).await;
    let file = cluster.directory.path().join("backup");
    let commands = [vec!["backup", "--force", file.to_str().unwrap()], vec!["delete", "--prefix", "cart/"]];
    let warns = |command: &Vec<&str>| ask(cluster.launches[0].port, command).err.contains("may lack");
    cluster.api(0).set("k", "v").await;
    heal(&cluster).await;
    cluster.api(0).until_peer(1, |peer| peer["away_since"].is_null()).await;
    assert!(!commands.iter().any(warns));
    cluster.isolate(0);
    cluster.api(0).until_peer(1, |peer| peer["away_since"].is_string()).await;
    assert!(commands.iter().all(warns));
}

#[tokio::test]
async fn mistake_that_needs_too_much_memory_is_refused_before_any_write() {
    let (node, agent) = followed(&[]).await;
    let mut client = node.client();
    fill(&mut client, "MSET", "k# v", 10_000);
    client.call("FLUSHDB");
    let flush = agent.last_flush().await;
    assert!(agent.undo(&[&flush, "--max-memory", "65MiB"]).failed(3).contains("one --database at a time"));
    assert_eq!(client.call("DBSIZE"), 0);
    agent.undo(&[&flush, "--max-memory", "66MiB"]).printed();
    assert_eq!(client.call("DBSIZE"), 10_000);
}
