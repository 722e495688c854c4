//! `causeway copy --follow` between nodes. `tests/system` has it with Redis and Valkey.

use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use causeway_testkit::redis::copy::{
    add_entries, copy_with, end_following, follow, linked_cluster, until_copied, until_following, until_info,
    until_source_is_refused, url,
};
use causeway_testkit::redis::ordered::OrderedNodes;
use causeway_testkit::redis::{ACTIVE_ACTIVE, BusyClient, Client, RedisNode, assert_same_contents, contents_of, fill};
use causeway_testkit::{KillOnDrop, Link, RunningCommand, causeway, copy_directory, until};
use rustix::process::Signal;
use serde_json::{Value, json};

async fn two_nodes() -> (RedisNode, RedisNode) {
    tokio::join!(RedisNode::start(&[]), RedisNode::start(&[]))
}

async fn until_replies(node: &RedisNode, commands: &str, reply: Value, command: &RunningCommand) {
    until(async || (node.client().call(commands) == reply).then_some(()), async || command.notes()).await;
}

#[tokio::test]
async fn each_kind_of_change_reaches_the_target() {
    let (from, to) = two_nodes().await;
    let mut client = from.client();
    client
        .call("MSET changed 1 deleted 1 renewed 1 retyped 1 moved 1; RPUSH list a b; ZADD zset 1 a; HSET hash a 1 b 2");
    fill(&mut client, "SADD large", "#", 600);
    add_entries(&mut client, "stream", 300);
    let command = follow(&[&url(from.port), &url(to.port)]).await;
    client.call(
        "INCR changed; DEL deleted retyped; SADD retyped a; EXPIRE renewed 999; MOVE moved 7; LMOVE list list LEFT RIGHT; ZINCRBY zset 0.1 a; \
         HSET hash a 2 b 1; SPOP large; XGROUP CREATE stream g 0; XREADGROUP GROUP g ann COUNT 5 STREAMS stream >",
    );
    until_replies(&to, "SCARD large", json!(599), &command).await;
    client.call("XACK stream g 2-1; SPOP large; SET last v");
    end_following(command).await;
    for database in [0, 7] {
        assert_same_contents(&contents_of(to.port, database), &contents_of(from.port, database));
    }
}

#[tokio::test]
async fn only_followed_keys_are_deleted_and_only_if_handed_over() {
    let (from, to) = two_nodes().await;
    from.client().call("SET cart/0 v; SELECT 1; MSET cart/1 v other v");
    to.client().call("SET cart/kept v; SELECT 2; MSET cart/old v kept v");
    let urls = [url(from.port) + "/1", url(to.port) + "/2"];
    let arguments = ["--follow", "--take-over", "--prefix", "cart/", &urls[0], &urls[1]];
    assert!(copy_with(&[&arguments[..1], &arguments[2..]].concat()).failed(2).contains("'cart/old' in database 2"));
    assert!(copy_with(&["--follow", "--take-over", &urls[0], &urls[0]]).failed(2).contains("hold the same data"));
    assert!(copy_with(&["--follow", "--prefix", "cart/*", &urls[0], &urls[1]]).failed(1).contains("wildcards"));
    assert!(copy_with(&["--follow", "--take-over", &(url(from.port) + "/9"), &urls[1]]).failed(2).contains("swapped"));
    assert!(copy_with(&["--follow", &urls[0], &(url(from.port) + "/9")]).failed(2).contains("needs two servers"));
    let command = follow(&[&arguments[1..], &["--delete-surplus"]].concat()).await;
    from.client().call("FLUSHALL; SET cart/0 v; SELECT 1; MSET cart/2 v other v");
    end_following(command).await;
    to.client().expect("KEYS *; SELECT 2; KEYS *", json!([["cart/kept"], "+OK", ["cart/2", "kept"]]));
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_changes_make_it_compare_again_and_write_only_differences() {
    let (from, to) = two_nodes().await;
    let mut client = from.client();
    client.call("MSET same v deleted v");
    fill(&mut client, "ZADD large", "0.# #", 600);
    let link = Link::to(from.port).await;
    let command = follow(&[&url(link.port), &url(to.port), "--max-behind", "10KB"]).await;
    let mut watcher = to.client();
    watcher.call("WATCH same large");
    fill(&mut client, "MSET", "k# v", 1_000);
    until_following(&command, "--max-behind").await;

    link.lead_to(causeway_testkit::free_port());
    command.until_noted("connecting and comparing").await;
    client.call("DEL deleted; SET new v");
    link.lead_to(from.port);
    end_following(command).await;
    assert_same_contents(&contents_of(to.port, 0), &contents_of(from.port, 0));
    assert_eq!(watcher.call("MULTI; PING; EXEC"), json!(["+PONG"]));
}

#[tokio::test]
async fn keys_that_are_still_being_written_are_named() {
    let (from, to) = two_nodes().await;
    let mut client = from.client();
    client.call("SET quiet v");
    let mut command = follow(&[&(url(from.port) + "/0"), &url(to.port)]).await;
    command.signal(Signal::INT);
    let write = async || {
        ["INCR busy", "SET lock v", "DEL lock"].into_iter().for_each(|write| drop(client.call(write)));
        command.notes().contains("is incomplete").then_some(())
    };
    until(write, async || command.notes()).await;
    let run = command.ended().await;
    assert_eq!((run.code, &*run.out), (Some(1), "still being written: 'busy'\nstill being written: 'lock'\n"));
}

#[tokio::test]
async fn keys_that_expire_are_no_writes() {
    let (from, to) = two_nodes().await;
    let command = follow(&[&url(from.port), &url(to.port)]).await;
    let writes = (1..500).map(|at| format!("SELECT 0; SET k{at} v PX {}; SELECT 1; SET k{at} lasting", at * 20));
    from.client().call(&Vec::from_iter(writes).join("; "));
    end_following(command).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_that_expire_during_the_last_comparison_do_not_differ() {
    let (from, to) = two_nodes().await;
    // A comparison at the target then takes longer than the time between two expiries.
    let link = Link::distant(to.port, Duration::from_millis(60)).await;
    let command = follow(&[&url(from.port), &url(link.port)]).await;
    from.client().call(&Vec::from_iter((1..100).map(|at| format!("SET k{at} v PX {}", at * 100))).join("; "));
    end_following(command).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_take_over_destroys_no_write_at_the_target() {
    let (old, new) = two_nodes().await;
    old.client().call("SET cart/kept v; SET cart/visits 0");
    let arguments = ["--follow", "--take-over", "--prefix", "cart/", &url(old.port), &url(new.port)];
    end_following(follow(&arguments[1..]).await).await;
    fill(&mut new.client(), "MSET", "cart/new# v", 500);
    let refusal = copy_with(&arguments).failed(2);
    assert!(refusal.contains("TO has 500 keys that FROM lacks") && refusal.contains("--delete-surplus"), "{refusal}");

    let deleting = [&arguments[..], &["--delete-surplus"]].concat();
    let application = BusyClient::start(new.port, "INCR cart/visits");
    let expect_refusal_for = |key: &str| {
        let run = copy_with(&deleting);
        assert!(run.code == Some(2) && run.err.contains(&format!("a client is writing '{key}'")), "{run:?}");
    };
    expect_refusal_for("cart/visits");
    let visits = application.stop().rounds.to_string();
    new.client().expect("DBSIZE; GET cart/visits", json!([502, visits]));

    let worker = BusyClient::start(new.port, "RPUSH cart/jobs job; WAIT 0 0; LPOP cart/jobs");
    expect_refusal_for("cart/jobs");
    worker.stop();

    let other = BusyClient::start(new.port, "INCR other");
    end_following(follow(&deleting[1..]).await).await;
    other.stop();
    assert_eq!(new.client().call("KEYS cart/*"), json!(["cart/kept", "cart/visits"]));
}

#[tokio::test]
async fn take_over_asks_at_a_terminal() {
    let (from, to) = two_nodes().await;
    from.client().call("SET k v");
    to.client().call("SET surplus v");
    for (answer, is_confirmed) in [("\n", false), ("y\n", true)] {
        let program = causeway().get_program().to_str().unwrap().to_owned();
        let copy = format!("exec '{program}' copy --follow --take-over {} {}", url(from.port), url(to.port));
        let mut terminal = Command::new("script");
        terminal.args(["--quiet", "--return", "--command", &copy, "/dev/null"]);
        let mut command = KillOnDrop(terminal.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap());
        command.0.stdin.as_ref().unwrap().write_all(answer.as_bytes()).unwrap();
        if is_confirmed {
            let is_replaced = async || (to.client().call("KEYS *") == json!(["k"])).then_some(());
            until(is_replaced, async || "the key stays".into()).await;
        } else {
            assert_eq!((command.0.wait().unwrap().code(), to.client().call("KEYS *")), (Some(2), json!(["surplus"])));
        }
    }
}

#[tokio::test]
async fn refused_key_and_other_writer_of_the_target_are_named() {
    let from = RedisNode::start(&[]).await;
    let to = RedisNode::start(&[("CAUSEWAY_MAX_VALUE_BYTES", "100")]).await;
    let long = "v".repeat(101);
    from.client().call(&format!("MSET long {long} mended {long}"));
    let arguments = [&url(from.port), &url(to.port), "--take-over", "--delete-surplus"];
    let mut command = follow(&arguments).await;
    command.until_noted("2 omissions, such as 'long'").await;
    from.client().call("SET mended v");
    let run = command.stop().await;
    assert!(run.code == Some(1) && run.out.starts_with("left out 'long'") && run.out.lines().count() == 1, "{run:?}");

    from.client().call("DEL long");
    let mut command = follow(&arguments).await;
    to.client().call("SET stray v");
    assert_eq!(command.stop().await.out, "database 0 has 1 keys without an expiry at FROM, but 2 at TO\n");

    from.client().call("SET session v EX 999");
    let mut command = follow(&arguments).await;
    to.client().call("DEL session");
    assert!(command.stop().await.out.starts_with("'session' in database 0 differs"));
}

#[tokio::test(flavor = "multi_thread")]
async fn end_needs_the_peers_of_both_sides() {
    let (cluster, ports) = linked_cluster().await;
    let single = RedisNode::start(&[ACTIVE_ACTIVE]).await;
    let outward = [url(ports[0]) + "/1", url(single.port)];
    let command = follow(&[&outward[0], &outward[1]]).await;
    Client::connect(ports[2]).call("SELECT 1; SET far v");
    end_following(command).await;
    assert_eq!(single.client().call("SELECT 1; GET far"), "v");

    let mut outward = follow(&[&outward[0], &outward[1], "--take-over"]).await;
    let mut inward = follow(&[&(url(single.port) + "/2"), &url(ports[0])]).await;
    cluster.isolate(2);
    let (outward, inward) = tokio::join!(outward.stop(), inward.stop());
    assert!(outward.code == Some(1) && outward.out.contains("FROM has missed"), "{outward:?}");
    assert!(inward.code == Some(1) && inward.out.contains("the peers of TO lack"), "{inward:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_move_into_a_default_cluster_and_back() {
    let (nodes, old) = tokio::join!(OrderedNodes::start(&[]), RedisNode::start(&[]));
    let port = nodes.ports[nodes.followers[0]];
    until_info(port, "causeway_sync", |sync| sync == "ok").await;
    old.client().call("SET text v EX 999; INCR id; RPUSH list a b; ZADD zset 1 a; HSET hash a 1");
    fill(&mut old.client(), "SADD large", "#", 600);
    add_entries(&mut old.client(), "stream", 300);
    old.client().call("XGROUP CREATE stream g 0; XREADGROUP GROUP g ann COUNT 9 STREAMS stream >");
    nodes.follower().call("SET surplus v");
    for (from, to) in [(old.port, port), (port, old.port)] {
        let command = follow(&[&url(from), &url(to), "--take-over", "--delete-surplus"]).await;
        Client::connect(from).call("INCR id; LPOP list; XADD stream * f v");
        end_following(command).await;
        assert_same_contents(&contents_of(to, 0), &contents_of(from, 0));
    }
    assert_eq!(nodes.follower().call("INCR id"), 4);
}

#[tokio::test]
async fn search_for_surplus_keys_shows_its_progress() {
    let (from, to) = two_nodes().await;
    for node in [&from, &to] {
        fill(&mut node.client(), "MSET", "k# v", 5_000);
    }
    // With this delay, the search for surplus keys in the target takes more than one time slice, so the command prints its progress.
    let link = Link::distant(from.port, Duration::from_millis(100)).await;
    let command = RunningCommand::start(&["copy", "--follow", "--take-over", &url(link.port), &url(to.port)]);
    command.until_noted("keep the writers running").await;
    let notes = command.notes();
    assert!(notes.contains("keys of TO so far") && !notes.contains(": 0 keys"), "{notes}");
}

#[tokio::test]
async fn node_that_restarts_without_its_writes_does_not_take_them_from_the_target() {
    for has_old_copy in [false, true] {
        let (mut from, to) = two_nodes().await;
        let (data, old_copy) = (from.launch.data_dir(0), from.launch.directory.join("old"));
        let command = follow(&[&url(from.port), &url(to.port)]).await;
        from.process.crash();
        copy_directory(&data, &old_copy);
        from.process = from.launch.start_ready().await;
        from.client().call("SET k v");
        until_copied(to.port, "k", &command).await;

        from.process.crash();
        fs::remove_dir_all(&data).unwrap();
        if has_old_copy {
            fs::rename(&old_copy, &data).unwrap();
        }
        from.process = from.launch.start_ready().await;
        until_source_is_refused(command, to.port, "k").await;
    }
}

#[tokio::test]
async fn two_signals_within_a_moment_are_one() {
    let (from, to) = two_nodes().await;
    // If the machine is so busy that the signals are not within a moment, the test tries again.
    let stop_twice = async || {
        let mut command = follow(&[&url(from.port), &url(to.port)]).await;
        let began = Instant::now();
        command.signal(Signal::TERM);
        // The system merges a signal with one that is still pending.
        let status = || fs::read_to_string(format!("/proc/{}/status", command.id())).unwrap();
        let is_handled = |status: String| status.contains("ShdPnd:\t0000000000000000") && status.contains("State:\tS");
        until(async || is_handled(status()).then_some(()), async || status()).await;
        command.signal(Signal::TERM);
        let is_within_a_moment = began.elapsed() < Duration::from_millis(500);
        Some(command.ended().await).filter(|_| is_within_a_moment)
    };
    let run = until(stop_twice, async || "the signals are too far apart".into()).await;
    assert_eq!(run.code, Some(0), "{run:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn later_signal_gives_up() {
    let (from, to) = two_nodes().await;
    let link = Link::to(to.port).await;
    let mut command = follow(&[&url(from.port), &url(link.port)]).await;
    link.cut();
    let has_given_up = async || {
        command.signal(Signal::TERM);
        command.notes().contains("stopped before TO had all keys").then_some(())
    };
    until(has_given_up, async || command.notes()).await;
    assert_eq!(command.ended().await.code, Some(3));
}
