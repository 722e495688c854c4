//! Nodes as Redis Sentinels. tests/suites/redis has the libraries of other languages.

use causeway_testkit::redis::ordered::{MAJORITY, ORDERED, until_named};
use causeway_testkit::redis::{ACTIVE_ACTIVE, Client, RedisNode, cluster, with_all, with_port};
use causeway_testkit::{Cluster, ask, free_ports, until};
use redis::TypedCommands;
use redis::sentinel::{SentinelClient, SentinelServerType};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::blocking::waiters;

struct Sentinels {
    cluster: Cluster,
    ports: [u16; 3],
    /// The ports that are only a Sentinel.
    sentinel_ports: [u16; 3],
}

impl Sentinels {
    async fn start() -> Self {
        Self::with(&[]).await
    }

    /// The nodes choose their primary without Raft.
    async fn without_group() -> Self {
        Self::with(&[ACTIVE_ACTIVE]).await
    }

    async fn with(settings: &[(&str, &str)]) -> Self {
        let ports: [u16; 3] = free_ports();
        let sentinel_ports: [u16; 3] = free_ports();
        let advertising = |id, launch| {
            let port = ports[id as usize];
            with_port(with_all(launch, settings), port)
                .with("CAUSEWAY_REDIS_ADVERTISE", &format!("localhost:{port}"))
                .with("CAUSEWAY_SENTINEL_LISTEN", &format!("127.0.0.1:{}", sentinel_ports[id as usize]))
        };
        let cluster = Cluster::linked_with(advertising).await;
        cluster.until_acknowledged().await;
        let sentinels = Self { cluster, ports, sentinel_ports };
        // A node that first hears a peer after a client has asked for `primary` closes its connections.
        for node in 0..3 {
            sentinels.until_listed(node, "sentinel").await;
            // With ordered databases, a node catches up until it has joined their group.
            sentinels.cluster.api(node).until_status(|status| status["state"] == "serving").await;
        }
        sentinels
    }

    /// Waits until a node lists both its peers with these flags.
    async fn until_listed(&self, node: usize, flags: &str) {
        let listed = || self.sentinel(node).call("SENTINEL sentinels nearest");
        let has_both = async || Some(listed()).filter(|peers| peers[0][9] == flags && peers[1][9] == flags);
        until(has_both, async || listed().to_string()).await;
    }

    fn client(&self, node: usize) -> Client {
        Client::connect(self.ports[node])
    }

    /// The node does not close this connection at a switch.
    fn sentinel(&self, node: usize) -> Client {
        Client::connect(self.sentinel_ports[node])
    }

    /// Returns the node that `asked` names, if any.
    fn named(&self, asked: usize, name: &str) -> Option<usize> {
        let reply = self.sentinel(asked).pipeline(&format!("SENTINEL get-master-addr-by-name {name}")).pop()?;
        self.ports.iter().position(|port| reply == json!(["localhost", port.to_string()]))
    }

    /// Waits until these nodes name the same one of them, which says so itself.
    async fn until_primary_among(&self, nodes: &[usize]) -> usize {
        let named = || nodes.iter().map(|node| self.named(*node, "primary")).collect::<Vec<_>>();
        let agreed = async || {
            let named = named();
            let primary =
                named[0].filter(|primary| nodes.contains(primary) && named.iter().all(|it| *it == named[0]))?;
            (self.cluster.api(primary).metric("causeway_primary").await == Some(1.0)).then_some(primary)
        };
        until(agreed, async || format!("the nodes {nodes:?} name {:?}", named())).await
    }

    /// Returns a connection that waits for a job.
    async fn consumer(&self, node: usize) -> Client {
        let [client] = waiters(self.ports[node], ["BLPOP jobs 0"]).await;
        client
    }

    fn switch(&self, name: &str, from: usize, to: usize) -> Value {
        let payload = format!("{name} localhost {} localhost {}", self.ports[from], self.ports[to]);
        json!(["message", "+switch-master", payload])
    }
}

fn others(node: usize) -> Vec<usize> {
    (0..3).filter(|other| *other != node).collect()
}

#[tokio::test]
async fn without_raft_the_log_names_the_primary_only_for_sentinel_clients() {
    let address = ("CAUSEWAY_REDIS_ADVERTISE", "localhost:6379");
    // With the default settings, a single node has ordered databases, but needs no Raft.
    for settings in [vec![address], vec![address, ACTIVE_ACTIVE]] {
        let node = RedisNode::start(&settings).await;
        let is_primary = async || (node.process.api.metric("causeway_primary").await == Some(1.0)).then_some(());
        until(is_primary, async || node.process.log()).await;
        assert_eq!(node.process.times_logged("is the primary"), 0);

        node.client().pipeline("SENTINEL get-master-addr-by-name primary");
        assert_eq!(until_named(&node.process, |_| true).await, 0);
    }
}

#[tokio::test]
async fn without_an_address_there_is_no_primary() {
    let node = RedisNode::start(&[]).await;
    let (mut client, port) = (node.client(), node.port.to_string());
    client.expect(
        "SENTINEL GET-MASTER-ADDR-BY-NAME nearest; sentinel get-master-addr-by-name mymaster; SENTINEL slaves nearest; \
         SENTINEL sentinels nearest",
        json!([["127.0.0.1", port], "*-1", [], []]),
    );
    let masters = client.call("HELLO 3; SENTINEL masters");
    assert_eq!(masters, json!([client.call("SENTINEL master nearest"), client.call("SENTINEL master local")]));
    let fields = ["name", "ip", "port", "flags"].map(|field| &masters[0][field]);
    assert_eq!(fields, ["nearest", "127.0.0.1", &port, "master"]);
    client.expect_error("SENTINEL get-master-addr-by-name primary", "CAUSEWAY_REDIS_ADVERTISE");
    client.expect_error("SENTINEL master mymaster", "'nearest' and 'primary'");
    client.expect_error("SENTINEL get-master-addr-by-name", "wrong number of arguments");
    client.expect_error("SENTINEL failover nearest", "unknown subcommand");

    ask(node.launch.port, &["drain", "--wait", "0"]);
    assert_eq!(client.next_reply(), None);
    let master = node.client().call("HELLO 3; SENTINEL master nearest");
    assert_eq!(["port", "flags"].map(|field| &master[field]), [&port[..], "s_down,master"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_an_address_a_draining_node_leaves_the_answer_to_its_peers() {
    let (cluster, ports) = cluster(&[]).await;
    cluster.nodes[0].drain();
    Client::connect(ports[0]).expect_error("SENTINEL get-master-addr-by-name nearest", "-IDONTKNOW");
}

#[tokio::test]
async fn first_question_waits_for_the_first_primary() {
    let node = RedisNode::start(&[("CAUSEWAY_REDIS_ADVERTISE", "localhost:1")]).await;
    assert_eq!(node.client().call("PING; SENTINEL get-master-addr-by-name primary"), json!(["localhost", "1"]));
}

#[tokio::test]
async fn any_token_hears_sentinel_events_and_none_can_forge_them() {
    let tokens = ["narrow --scope read,write --prefix shop/", "wide --scope read,write"];
    let (node, [narrow, wide]) = RedisNode::with_tokens(tokens).await;
    node.client_with(&narrow).call("SENTINEL masters; SUBSCRIBE +switch-master; PSUBSCRIBE [-+]sdown");
    node.client_with(&narrow).expect_error("PSUBSCRIBE +*", "-NOPERM");
    let of_rueidis = "+sentinel +slave -sdown +sdown +switch-master +reboot";
    let of_lettuce = "failover-end failover-end-for-timeout fix-slave-config +convert-to-slave +role-change \
                      +elected-leader +reset-master -odown";
    for channel in of_rueidis.split(' ').chain(of_lettuce.split(' ')) {
        node.client_with(&narrow).call(&format!("SUBSCRIBE {channel}"));
        node.client_with(&wide).expect_error(&format!("PUBLISH {channel} forged"), "reserved");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn primary_moves_after_a_crash_or_a_stop_and_stays() {
    let mut sentinels = Sentinels::without_group().await;
    for signal in [Signal::KILL, Signal::TERM] {
        let old = sentinels.until_primary_among(&[0, 1, 2]).await;
        let mut listener = sentinels.sentinel(others(old)[0]);
        listener.call("SUBSCRIBE +switch-master");
        sentinels.cluster.nodes[old].signal(signal);
        sentinels.cluster.nodes[old].ended().await;
        let new = sentinels.until_primary_among(&others(old)).await;
        assert_eq!(listener.reply(), sentinels.switch("primary", old, new));

        sentinels.cluster.restart(old).await;
        assert_eq!(sentinels.until_primary_among(&[0, 1, 2]).await, new);
        assert_eq!(sentinels.named(old, "nearest"), Some(old));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_side_has_a_primary_and_the_loser_sends_its_clients_away() {
    let sentinels = Sentinels::without_group().await;
    let old = sentinels.until_primary_among(&[0, 1, 2]).await;
    let (mut consumer, mut listener) = (sentinels.consumer(old).await, sentinels.client(old));
    listener.call("SUBSCRIBE +switch-master");
    let mut subscriber = sentinels.client(old);
    subscriber.call("SUBSCRIBE news");
    sentinels.cluster.isolate(old);
    let new = sentinels.until_primary_among(&others(old)).await;
    let mut winner = sentinels.client(new);
    sentinels.until_listed(old, "s_down,sentinel,disconnected").await;
    assert_eq!(["primary", "nearest"].map(|name| sentinels.named(old, name)), [Some(old); 2]);

    sentinels.cluster.heal();
    assert_eq!((consumer.next_reply(), subscriber.next_reply()), (None, None));
    assert_eq!(listener.reply(), sentinels.switch("primary", old, new));
    assert_eq!(sentinels.until_primary_among(&[0, 1, 2]).await, new);
    assert_eq!(winner.call("PING"), "+PONG");
}

#[tokio::test(flavor = "multi_thread")]
async fn draining_node_names_a_peer_and_sends_its_clients_there() {
    let sentinels = Sentinels::start().await;
    let primary = sentinels.until_primary_among(&[0, 1, 2]).await;
    let node = others(primary)[0];
    let (mut consumer, mut listener) = (sentinels.consumer(node).await, sentinels.client(node));
    listener.call("SUBSCRIBE +switch-master");

    sentinels.cluster.nodes[node].drain();
    assert_eq!(consumer.next_reply(), None);
    let named_peer = async || sentinels.named(node, "nearest").filter(|named| *named != node);
    let substitute = until(named_peer, async || "the node names no peer".into()).await;
    assert_eq!(listener.reply(), sentinels.switch("nearest", node, substitute));
    assert_eq!(listener.reply(), sentinels.switch("local", node, substitute));
    assert_eq!(sentinels.cluster.api(node).metric(r#"causeway_service_state{state="draining"}"#).await, Some(1.0));

    ask(sentinels.cluster.launches[node].port, &["drain", "--undo"]).printed();
    assert_eq!(listener.reply(), sentinels.switch("nearest", substitute, node));
    sentinels.cluster.nodes[primary].drain();
    sentinels.until_primary_among(&others(primary)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_without_a_majority_stands_for_local_until_it_drains() {
    let sentinels = Sentinels::with(&[ORDERED, MAJORITY, ("CAUSEWAY_SENTINEL_NAMES", "sessions=local")]).await;
    let node = others(sentinels.until_primary_among(&[0, 1, 2]).await)[0];
    let flags =
        |name: &str| sentinels.sentinel(node).call(&format!("HELLO 3; SENTINEL master {name}"))["flags"].clone();
    sentinels.cluster.isolate(node);
    until(async || (flags("nearest") == "s_down,master").then_some(()), async || flags("nearest").to_string()).await;
    assert_eq!(
        ["local", "sessions"].map(|name| (sentinels.named(node, name), flags(name))),
        [0; 2].map(|_| (Some(node), json!("master")))
    );

    // The node closes its connections for a moment, because clients of the other names must leave.
    let served = async || {
        let mut client = sentinels.client(node);
        ["SELECT 1", "SET cart 1"]
            .iter()
            .all(|it| client.try_call(it).is_ok_and(|reply| reply == "+OK"))
            .then_some(client)
    };
    let mut client = until(served, async || "the node takes no write".into()).await;
    sentinels.cluster.nodes[node].api.set_draining(true).await;
    assert_eq!(client.next_reply(), None);
    assert_eq!(flags("local"), "s_down,master");
    assert_eq!(sentinels.client(node).call("ROLE")[0], "slave");
    sentinels.cluster.heal();
    let is_replaced = async || sentinels.named(node, "local").filter(|named| *named != node);
    until(is_replaced, async || "the node names no peer".into()).await;
}

#[tokio::test]
async fn setting_may_give_local_another_meaning() {
    let node = RedisNode::start(&[("CAUSEWAY_SENTINEL_NAMES", "local=primary")]).await;
    node.client().expect_error("SENTINEL master local", "'primary' needs CAUSEWAY_REDIS_ADVERTISE");
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_with_one_address_warn_once() {
    let (cluster, _) = cluster(&[("CAUSEWAY_REDIS_ADVERTISE", "same:6379")]).await;
    let warnings = || cluster.nodes[0].times_logged("the same CAUSEWAY_REDIS_ADVERTISE");
    assert_eq!(until(async || Some(warnings()).filter(|count| *count > 0), async || "no warning".into()).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn frozen_primary_returns_as_a_follower() {
    let sentinels = Sentinels::without_group().await;
    let old = sentinels.until_primary_among(&[0, 1, 2]).await;
    let mut consumer = sentinels.consumer(old).await;
    sentinels.cluster.nodes[old].signal(Signal::STOP);
    let new = sentinels.until_primary_among(&others(old)).await;
    sentinels.cluster.nodes[old].signal(Signal::CONT);
    assert_eq!(sentinels.until_primary_among(&[0, 1, 2]).await, new);
    assert_eq!(consumer.next_reply(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn sentinel_port_has_no_keys_and_no_messages_of_clients() {
    let sentinels = Sentinels::start().await;
    let mut sentinel = sentinels.sentinel(0);
    assert_eq!(sentinel.call("ROLE"), json!(["sentinel", ["nearest", "primary", "local"]]));
    let info = sentinel.call("INFO").to_string();
    let nearest =
        format!("master0:name=nearest,status=ok,address=localhost:{},slaves=0,sentinels=3", sentinels.ports[0]);
    assert!(info.contains("redis_mode:sentinel") && info.contains(&nearest) && !info.contains("role:"), "{info}");
    assert_eq!(sentinel.call("SENTINEL sentinels nearest")[0][5], sentinels.sentinel_ports[1].to_string());
    assert_eq!(sentinels.client(0).call("SENTINEL sentinels nearest")[0][5], sentinels.ports[1].to_string());
    for command in ["GET k", "SET k v", "MULTI", "EVAL return 0", "PUBLISH news 1"] {
        sentinel.expect_error(command, "only a Sentinel");
    }
    assert_eq!(sentinels.sentinel(0).call("HELLO 3")["mode"], "sentinel");

    sentinel.call("PSUBSCRIBE *");
    assert_eq!(sentinels.client(0).call("PUBLISH news 1"), 0);
    sentinels.cluster.nodes[0].drain();
    assert!(sentinel.reply()[2].as_str().unwrap().starts_with('+'));
}

#[tokio::test(flavor = "multi_thread")]
async fn redis_rs_fails_over_by_the_sentinel_port() {
    let mut sentinels = Sentinels::start().await;
    let old = sentinels.until_primary_among(&[0, 1, 2]).await;
    let urls = sentinels.sentinel_ports.map(|port| format!("redis://127.0.0.1:{port}")).to_vec();
    let mut client = SentinelClient::build(urls, "primary".to_owned(), None, SentinelServerType::Master).unwrap();
    let mut write = || -> redis::RedisResult<Option<usize>> {
        let mut connection = client.get_connection()?;
        connection.set("key", "value")?;
        Ok(redis::cmd("INFO").query::<redis::InfoDict>(&mut connection)?.get("causeway_node"))
    };
    assert_eq!(write().unwrap(), Some(old));
    sentinels.cluster.nodes[old].crash();
    let new = sentinels.until_primary_among(&others(old)).await;
    assert_eq!(write().unwrap(), Some(new));
}

#[tokio::test(flavor = "multi_thread")]
async fn configured_name_follows_the_name_that_it_stands_for() {
    let sentinels = Sentinels::with(&[("CAUSEWAY_SENTINEL_NAMES", "mymaster=primary,cache=nearest")]).await;
    let primary = sentinels.until_primary_among(&[0, 1, 2]).await;
    let asked = others(primary)[0];
    assert_eq!(["mymaster", "cache"].map(|name| sentinels.named(asked, name)), [Some(primary), Some(asked)]);
    let masters = sentinels.sentinel(asked).call("SENTINEL masters");
    let names: Vec<_> = masters.as_array().unwrap().iter().map(|master| &master[1]).collect();
    assert_eq!(names, ["nearest", "primary", "cache", "mymaster", "local"]);

    let mut listener = sentinels.sentinel(asked);
    listener.call("SUBSCRIBE +switch-master");
    sentinels.cluster.nodes[primary].drain();
    let switch = std::iter::repeat_with(|| listener.reply()).find(|it| it[2].as_str().unwrap().starts_with("mymaster"));
    assert!(others(primary).iter().any(|next| switch == Some(sentinels.switch("mymaster", primary, *next))));
}

#[tokio::test]
async fn unknown_name_is_logged_once() {
    let node = RedisNode::start(&[]).await;
    let secret = "s".repeat(33);
    for name in ["redis-1", "redis-1", &secret] {
        assert_eq!(node.client().call(&format!("SENTINEL get-master-addr-by-name {name}")), "*-1");
    }
    let log = node.process.log();
    assert_eq!(log.matches("add redis-1=primary to CAUSEWAY_SENTINEL_NAMES").count(), 1, "{log}");
    assert!(log.contains("add NAME=primary") && !log.contains(&secret), "{log}");
}
