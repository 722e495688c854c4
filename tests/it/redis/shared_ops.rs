//! Short writes of several clients share an op, and each still has its own reply, refusal and events.

use causeway_testkit::Process;
use causeway_testkit::redis::events::Listener;
use causeway_testkit::redis::ordered::OrderedNodes;
use causeway_testkit::redis::{Client, RedisNode, assert_error, cluster, encode, fill, start_with_full_disk, strings};
use itertools::Itertools;
use serde_json::{Value, json};

const ROUNDS: usize = 20;

/// Returns enough clients that many write at the same time.
fn connect(port: u16) -> Vec<Client> {
    (0..48).map(|_| Client::connect(port)).collect()
}

/// Lets each client send the command for its number before any reads its reply.
fn at_once(clients: &mut [Client], command: impl Fn(usize) -> String) -> Vec<Value> {
    let commands = Vec::from_iter((0..clients.len()).map(|client| encode(&command(client))));
    clients.iter_mut().zip(commands).for_each(|(client, command)| client.send(&command));
    clients.iter_mut().map(Client::reply).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_share_ops_and_each_has_its_reply_and_its_event_at_each_node() {
    let (cluster, ports) = cluster(&[("CAUSEWAY_REDIS_NOTIFY_KEYSPACE_EVENTS", "EA")]).await;
    let (listeners, mut clients) = (ports.map(Listener::connect), connect(ports[0]));
    let key = |client: usize| if client.is_multiple_of(5) { "common".to_owned() } else { format!("own{client}") };
    let (mut common_sums, mut expected_events) = (Vec::new(), Vec::new());
    for round in 1..=ROUNDS {
        for (client, sum) in at_once(&mut clients, |client| format!("INCR {}", key(client))).iter().enumerate() {
            expected_events.push(format!("incrby {}", key(client)));
            if key(client) == "common" { common_sums.push(sum.as_u64().unwrap()) } else { assert_eq!(sum, round) }
        }
    }
    common_sums.sort_unstable();
    assert_eq!(common_sums, Vec::from_iter(1..=common_sums.len() as u64));
    assert!(cluster.api(0).metric("causeway_commit_ops_sum").await.unwrap() < expected_events.len() as f64);
    expected_events.sort();
    clients[0].call("PUBLISH end .");
    for mut listener in listeners {
        let mut events = Vec::from_iter(std::iter::from_fn(|| listener.next_event()));
        events.sort();
        assert_eq!(events, expected_events);
    }
}

#[tokio::test]
async fn a_refused_or_heavy_command_changes_nothing_for_the_others() {
    let node = RedisNode::start(&[("CAUSEWAY_MAX_VALUE_BYTES", "100000")]).await;
    let mut clients = connect(node.port);
    for client in 0..clients.len() {
        let length = [0, 50_000, 100_000][client % 3];
        clients[0].ask(&[b"SET", client.to_string().as_bytes(), &vec![b'v'; length]]);
    }
    for round in 1..=ROUNDS {
        for (client, reply) in at_once(&mut clients, |client| format!("APPEND {client} v")).iter().enumerate() {
            match client % 3 {
                0 => assert_eq!(reply, round),
                1 => assert_eq!(reply, 50_000 + round),
                _ => assert_error(reply, "CAUSEWAY_MAX_VALUE_BYTES"),
            }
        }
    }
}

#[tokio::test]
async fn only_short_commands_with_light_writes_share_an_op() {
    let node = RedisNode::start(&[]).await;
    let mut clients = connect(node.port);
    let ops = async || node.process.api.metric("causeway_commit_ops_sum").await.unwrap();
    let (value, members) = (|bytes| "v".repeat(bytes), |count| (0..count).join(" "));
    for (prepare, command, shares) in [
        ("DEL #".to_owned(), format!("SET # {}", value(1_900)), true),
        ("DEL #".to_owned(), format!("SET # {}", value(2_100)), false),
        (format!("SET # {}", value(15_000)), "APPEND # v".to_owned(), true),
        (format!("SET # {}", value(17_000)), "APPEND # v".to_owned(), false),
        (format!("DEL #; SADD # {}", members(64)), "DEL #".to_owned(), true),
        (format!("SADD # {}", members(65)), "DEL #".to_owned(), false),
    ] {
        let mut has_shared = false;
        for _ in 0..ROUNDS / 2 {
            let all = (0..clients.len()).map(|client| prepare.replace('#', &format!("k{client}"))).join("; ");
            clients[0].call(&all);
            let before = ops().await;
            at_once(&mut clients, |client| command.replace('#', &format!("k{client}")));
            has_shared |= ops().await - before < clients.len() as f64;
        }
        assert_eq!(has_shared, shares, "{prepare:.20}, then {command:.20}");
    }
}

#[tokio::test]
async fn a_full_disk_refuses_only_the_writes_among_deletes() {
    let mut node = RedisNode::start(&[]).await;
    let count = ROUNDS * connect(node.port).len();
    fill(&mut node.client(), "MSET", "# v", count);
    let keys = strings(&node.client().call("KEYS *"));
    node.process.crash();
    node.process = start_with_full_disk(&node.launch).await;
    let mut clients = connect(node.port);
    for keys in keys.chunks(clients.len()) {
        let command = |client: usize| format!("{}{}", ["DEL ", "INCR new:"][client % 2], keys[client]);
        for pair in at_once(&mut clients, command).chunks(2) {
            assert_eq!(pair[0], 1);
            assert_error(&pair[1], "-OOM");
        }
    }
    assert_eq!(node.client().call("DBSIZE"), count / 2);
}

async fn ops_of(node: &Process) -> usize {
    node.api.metric("causeway_commit_ops_sum").await.unwrap() as usize
}

fn sorted_numbers(replies: Vec<Value>) -> Vec<u64> {
    replies.iter().map(|reply| reply.as_u64().or_else(|| reply.as_str()?.parse().ok()).unwrap()).sorted().collect()
}

#[tokio::test]
async fn commands_for_one_key_share_ops_on_a_single_node_without_events() {
    for (events, shares) in [("", true), ("EA", false)] {
        let node = RedisNode::start(&[]).await;
        let mut clients = connect(node.port);
        clients[0].ask(&[b"CONFIG", b"SET", b"notify-keyspace-events", events.as_bytes()]);
        let count = clients.len();
        for round in 0..ROUNDS {
            let from = |first: usize| Vec::from_iter((first..first + count).map(|number| number as u64));
            assert_eq!(sorted_numbers(at_once(&mut clients, |_| "INCR n".into())), from(round * count + 1));
            assert_eq!(sorted_numbers(at_once(&mut clients, |client| format!("LPUSH jobs {client}"))), from(1));
            assert_eq!(sorted_numbers(at_once(&mut clients, |_| "RPOP jobs".into())), from(0));
        }
        assert_eq!(ops_of(&node.process).await < 3 * ROUNDS * count, shares, "with the events '{events}'");
        clients[0].expect("GET n; EXISTS jobs", json!([(ROUNDS * count).to_string(), 0]));
    }
}

#[tokio::test]
async fn a_failing_command_changes_nothing_for_the_others_of_its_key() {
    let node = RedisNode::start(&[]).await;
    let mut clients = connect(node.port);
    clients[0].call("SET n 0");
    for _ in 0..ROUNDS {
        let replies = at_once(&mut clients, |client| ["INCR n", "LPUSH n v"][client % 2].into());
        replies.iter().skip(1).step_by(2).for_each(|reply| assert_error(reply, "WRONGTYPE"));
    }
    assert_eq!(clients[0].call("GET n"), (ROUNDS * clients.len() / 2).to_string());
}

#[tokio::test(flavor = "multi_thread")]
async fn ordered_writes_share_ops_unless_their_client_must_recognize_its_own() {
    let nodes = OrderedNodes::start(&[]).await;
    let mut clients = connect(nodes.ports[nodes.followers[0]]);
    for (prepare, shares) in [("PING", true), ("HELLO 3; CLIENT TRACKING ON NOLOOP", false)] {
        clients.iter_mut().for_each(|client| drop(client.call(prepare)));
        let before = ops_of(&nodes.cluster.nodes[nodes.followers[0]]).await;
        for round in 1..=ROUNDS {
            let sums = at_once(&mut clients, |client| format!("INCR {shares}{client}"));
            assert!(sums.iter().all(|sum| sum == round), "{sums:?}");
        }
        let ops = ops_of(&nodes.cluster.nodes[nodes.followers[0]]).await - before;
        assert_eq!(ops < ROUNDS * clients.len(), shares, "{ops} ops after {prepare}");
    }
}
