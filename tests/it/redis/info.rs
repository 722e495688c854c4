//! `INFO`, `CLIENT INFO` and `CLIENT LIST`.

use causeway_testkit::redis::{Fields, RedisNode, clients, encode, fields, info};
use causeway_testkit::until;
use serde_json::json;

fn number(fields: &Fields, name: &str) -> u64 {
    fields[name].parse().unwrap()
}

/// Expects the fields of `name=value name=value`.
#[track_caller]
fn assert_has(found: &Fields, expected: &str) {
    for (name, value) in fields(expected.split(' '), '=') {
        assert_eq!(found.get(&name), Some(&value), "{name} in {found:?}");
    }
}

#[tokio::test]
async fn info_counts_commands_bytes_and_errors() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    let commands = "SET a 1; GET a; GET b; MGET a b c; HSET h f v; HGET h missing; HLEN none; INCR h; INCR a; nothing";
    let replies = client.pipeline(commands);
    let found = info(&mut client, "INFO all");
    assert_has(&found, "total_commands_processed=9 keyspace_hits=3 keyspace_misses=4 total_error_replies=2");
    assert_has(&found, "errorstat_ERR=count=1 errorstat_WRONGTYPE=count=1 total_connections_received=1");
    assert_eq!(number(&found, "total_net_input_bytes"), encode(&format!("{commands}; INFO all")).len() as u64);
    let error_bytes: usize = [7, 9].map(|at| replies[at].as_str().unwrap().len() + 2).iter().sum();
    let other_replies = "+OK\r\n$1\r\n1\r\n$-1\r\n*3\r\n$1\r\n1\r\n$-1\r\n$-1\r\n:1\r\n$-1\r\n:0\r\n:2\r\n";
    assert_eq!(number(&found, "total_net_output_bytes"), (error_bytes + other_replies.len()) as u64);
    client.call(&["GET a"; 998].join("; "));
    let get = fields(info(&mut client, "INFO commandstats")["cmdstat_get"].split(','), '=');
    assert!(get["calls"] == "1000" && number(&get, "usec") > 0, "{get:?}");
    assert!(!found.contains_key("cmdstat_del") && !info(&mut client, "INFO").contains_key("cmdstat_get"));
}

#[tokio::test]
async fn info_describes_the_process_and_its_connections() {
    let node = RedisNode::start(&[("CAUSEWAY_REDIS_MAX_CONNECTIONS", "16")]).await;
    let [mut client, mut waiting, mut others @ ..] = [(); 16].map(|()| node.client());
    others.iter_mut().for_each(|other| other.expect("PING", json!(["+PONG"])));
    node.client().expect_error("PING", "max number of clients");
    waiting.send(&encode("WAIT 1 0"));
    let mut until_info = async |name: &str, value: &str| {
        let found = async || Some(info(&mut client, "INFO")).filter(|found| found[name] == value);
        until(found, async || format!("{name} is not {value}")).await
    };
    let found = until_info("blocked_clients", "1").await;
    assert_has(&found, "connected_clients=16 maxclients=16 rejected_connections=1");
    assert_has(&found, &format!("process_id={} tcp_port={}", node.process.id(), node.port));
    // The kernel's counts of pages lag a little.
    let peak = 2 * node.process.most_memory() as u64;
    assert!(["used_memory", "used_memory_peak"].iter().all(|name| (1 << 20..peak).contains(&number(&found, name))));
    assert!(found["used_cpu_user"].parse::<f64>().unwrap() < 1e3 && found["run_id"].len() == 40, "{found:?}");
    drop((waiting, others));
    assert_has(&until_info("connected_clients", "1").await, "blocked_clients=0");
    assert_eq!(client.call("CONFIG GET maxclients"), json!(["maxclients", "16"]));
}

#[tokio::test]
async fn info_counts_the_keys_of_each_database() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    client.call("MSET a 1 db3/a 1; SADD s x y; SET gone 1 PX 1; SELECT 3; SET a 1 EX 9000; SET b 1");
    let now = client.time_ms();
    client.until_after(now + 1).await;
    let found = info(&mut client, "INFO keyspace");
    assert_eq!((found.len(), &*found["db0"]), (2, "keys=3,expires=0,avg_ttl=0"));
    let third = fields(found["db3"].split(','), '=');
    assert_has(&third, "keys=2 expires=1");
    assert!((8_000_000..=9_000_000).contains(&number(&third, "avg_ttl")), "{third:?}");
}

#[tokio::test]
async fn client_list_shows_what_each_connection_does() {
    let node = RedisNode::start(&[]).await;
    let (mut client, mut other) = (node.client(), node.client());
    let setup = "CLIENT SETNAME web; CLIENT SETINFO LIB-NAME a\nb; CLIENT SETINFO lib-ver 1.2; SELECT 2";
    let own = clients(&mut other, &format!("{setup}; CLIENT INFO")).remove(0);
    let (remote, local) = (other.stream.local_addr().unwrap(), other.stream.peer_addr().unwrap());
    let settings = format!("addr={remote} laddr={local} name=web db=2 user=default resp=2 lib-name=a_b lib-ver=1.2");
    assert_has(&own, &format!("{settings} id={} flags=N multi=-1 cmd=client|info", other.call("CLIENT ID")));
    let by_id = format!("CLIENT LIST ID {} 999", own["id"]);
    assert_eq!(clients(&mut client, "CLIENT LIST").len(), 2);
    let by_type = ["normal", "pubsub"].map(|kind| clients(&mut client, &format!("CLIENT LIST TYPE {kind}")).len());
    assert_eq!(by_type, [2, 0]);
    let mut until_listed = async |what: &str, holds: &dyn Fn(&Fields) -> bool| {
        until(async || clients(&mut client, &by_id).pop().filter(holds), async || format!("not listed: {what}")).await
    };

    other.call(&format!("MULTI; SET a {}; GET a", "v".repeat(1 << 20)));
    let queuing = until_listed("two queued commands", &|it| it["multi"] == "2").await;
    assert_has(&queuing, &format!("{settings} flags=x cmd=get"));
    assert!(number(&queuing, "multi-mem") > 1 << 20 && number(&queuing, "tot-mem") > 1 << 20, "{queuing:?}");
    other.call("EXEC");

    // These replies are more than the kernel's buffers take.
    other.send(&encode(&["GET a"; 24].join("; ")));
    until_listed("unread replies", &|it| number(it, "omem") > 1 << 20 && number(it, "oll") > 0).await;
    (0..24).for_each(|_| drop(other.reply()));
    assert_has(&until_listed("no memory", &|it| it["tot-mem"] == "0").await, "flags=N multi=-1 omem=0 oll=0");

    other.send(&encode("WAIT 1 0"));
    assert_has(&until_listed("the wait", &|it| it["flags"] == "b").await, "cmd=wait");
}

#[tokio::test]
async fn info_and_client_list_show_only_what_the_token_covers() {
    let shop = "shop --scope read,write --prefix db2/ --prefix cart/";
    let tokens = [shop, "status --scope status", "read --scope read", "write --scope write"];
    let (node, [shop, monitor, reader, writer]) = RedisNode::with_tokens(tokens).await;
    let mut all = [&shop, &shop, &monitor, &reader, &writer].map(|issued| node.client_with(issued));
    let mut stranger = node.client();
    stranger.expect_error("CLIENT LIST", "-NOAUTH");
    let [shop, _, monitor, reader, writer] = &mut all;
    let by_id = format!("CLIENT LIST ID {}", writer.call("SET a 1; SELECT 2; SET a 1; CLIENT ID"));
    assert_eq!([clients(shop, &by_id).len(), clients(monitor, &by_id).len()], [0, 1]);
    for (client, databases, users, has_status) in [
        (shop, "db2", "shop shop", false),
        (monitor, "db0 db2", "shop shop status read write default", true),
        (reader, "db0 db2", "read", false),
        (writer, "", "write", false),
    ] {
        assert_eq!(Vec::from_iter(info(client, "INFO keyspace").into_keys()).join(" "), databases);
        assert_eq!(Vec::from_iter(clients(client, "CLIENT LIST").iter().map(|it| &*it["user"])).join(" "), users);
        let found = info(client, "INFO everything");
        assert_has(&found, "redis_version=7.2.0 loading=0 role=master maxmemory_policy=noeviction");
        for name in ["connected_clients", "used_memory", "keyspace_hits", "cmdstat_set", "errorstat_NOAUTH", "os"] {
            assert_eq!(found.contains_key(name), has_status, "{name} for {users}");
        }
    }
}
