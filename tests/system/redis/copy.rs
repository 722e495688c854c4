//! `causeway copy`, between nodes and a real Redis.

mod dumps;
mod field_expiries;
mod follow;
mod identity;
mod servers;
mod streams;

use std::fs;
use std::process::Command;

use causeway_testkit::pages::lines_to_type;
use causeway_testkit::redis::copy::{assert_stale, copy, copy_with, end_following, follow, until_info, url};
use causeway_testkit::redis::hyperloglogs::{COUNTS, add};
use causeway_testkit::redis::ordered::until_primary_among;
use causeway_testkit::redis::{BINARY, Client, EMPTY, LAYOUT, RealRedis, RedisNode, cluster};
use causeway_testkit::tokens::{self, issue};
use causeway_testkit::{Authority, Cluster, Run, TlsFiles, causeway, free_ports, run_with_variables, until};
use serde_json::{Value, json};
use tempfile::TempDir;

const MOVING: &str = include_str!("../../../docs/redis/migration.md");
const DEBUG: [&str; 2] = ["--enable-debug-command", "yes"];
/// In the year 2100.
const END: u64 = 4_102_444_800_123;

/// Starts nodes with the databases that the docs advise, and waits until they can be the source of a copy.
async fn layout_cluster() -> (Cluster, [u16; 3]) {
    let (cluster, ports) = cluster(&LAYOUT).await;
    until_primary_among(&cluster, &[0, 1, 2]).await;
    for port in ports {
        until_info(port, "causeway_peers", |peers| !peers.contains('?')).await;
        until_info(port, "causeway_sync", |sync| sync == "ok").await;
    }
    (cluster, ports)
}

/// Writes small and large keys of each type, and returns how many.
fn fill(client: &mut Client) -> usize {
    let small = format!(
        "SET text {BINARY}; SET {BINARY} {EMPTY}; SET {EMPTY} v; SET db1/x v; INCRBY n -7; HSET hash f {BINARY} {EMPTY} 2; \
         SADD set 1 2 {EMPTY}; ZADD zset 0.1 a -inf b inf c 1e-300 d; RPUSH list a a {EMPTY} b; PEXPIREAT list {END}; \
         PEXPIREAT n {END}"
    );
    client.call(&format!("SELECT 15; {small}; SELECT 0; {small}"));
    let numbers = |count: usize, words: fn(usize) -> String| (0..count).map(words);
    client.call_in_batches("MSET", numbers(500, |at| format!("key{at} {at}")));
    client.call_in_batches("HSET large-hash", numbers(1_500, |at| format!("f{at} {at}")));
    client.call_in_batches("SADD large-set", numbers(1_500, |at| format!("m{at}")));
    client.call_in_batches("ZADD large-zset", numbers(1_500, |at| format!("{} m{at}", at as f64 / 7.0)));
    // Its pages end exactly with its last element.
    client.call_in_batches("RPUSH large-list", numbers(256 + 512, |at| (at % 5).to_string()));
    client.call(&format!("PEXPIREAT large-hash {END}"));
    2 * 9 + 500 + 4
}

/// Returns a digest of all keys with their databases and values, and the expiries that [`fill`] sets.
fn contents(redis: &RealRedis) -> Vec<Value> {
    redis.client().pipeline("DEBUG DIGEST; PEXPIRETIME large-hash; PEXPIRETIME n; SELECT 15; PEXPIRETIME list")
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn all_types_go_there_and_back_twice() {
    let (from, node, back) =
        (RealRedis::start(&DEBUG).await, RedisNode::start(&[]).await, RealRedis::start(&DEBUG).await);
    let keys = fill(&mut from.client());
    node.client().call("SET list other; SADD large-set other; INCRBY n 100; SET text old EX 1000");
    for _ in 0..2 {
        for (from, to) in [(from.port, node.port), (node.port, back.port)] {
            let printed = copy(from, to).printed();
            assert!(printed.starts_with(&format!("copied {keys} keys in ")), "{printed}");
        }
        assert_eq!(contents(&back), contents(&from));
    }
    assert_eq!(contents(&back)[1..], [json!(END), json!(END), json!("+OK"), json!(END)]);
    assert_eq!(node.client().call("INCR n"), -6);
    assert_eq!(back.client().call("HKEYS hash"), json!(["f", ""]));
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn collections_larger_than_a_request_or_a_reply_are_copied() {
    let (from, back) = (RealRedis::start(&DEBUG).await, RealRedis::start(&DEBUG).await);
    let (node, mut client, value) = (RedisNode::start(&[]).await, from.client(), vec![b'v'; 1 << 20]);
    for at in (0..20).map(|at| at.to_string().into_bytes()) {
        client.ask(&[b"RPUSH", b"list", &value]);
        client.ask(&[b"HSET", b"hash", &at, &value]);
        client.ask(&[b"SET", &at, &value]);
        client.ask(&[b"XADD", b"stream", b"*", b"f", &value]);
    }
    copy(from.port, node.port).printed();
    copy(node.port, back.port).printed();
    assert_eq!(contents(&back), contents(&from));
    back.client().expect("LLEN list; XLEN stream", json!([20, 20]));
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn what_is_left_out_is_named_and_the_rest_is_copied() {
    // Like a Redis before 7.0, this one tells only the time that is left.
    let from = RealRedis::start(&["--databases", "17", "--rename-command", "PEXPIRETIME", ""]).await;
    let (node, mut client) = (RedisNode::start(&[("CAUSEWAY_MAX_VALUE_BYTES", "100")]).await, from.client());
    let long = "v".repeat(101);
    client.call_in_batches("RPUSH half", (0..1_000).map(|at| at.to_string()).chain([long.clone()]));
    client.call(&format!("SET {BINARY} {long}; SET fine v EX 1000; SELECT 16; SET far v"));
    let Run { code, out, err } = copy(from.port, node.port);
    let mut lines: Vec<_> = out.lines().collect();
    lines.sort_unstable();
    let over = "in database 0: ERR over the limit of 100 bytes in a value (CAUSEWAY_MAX_VALUE_BYTES)";
    let expected = [
        &format!(r"left out '\xff\x00\r\n' {over}"),
        &format!("left out 'half' {over}"),
        "left out database 16 with 1 key: ERR DB index is out of range",
    ];
    assert!(lines[0].starts_with("copied 1 key in "), "{out}");
    assert_eq!((code, &lines[1..]), (Some(1), &expected[..]));
    assert_eq!(err, "causeway: the copy is incomplete: 3 omissions\n");
    assert_eq!(node.client().call("KEYS *"), json!(["fine"]));
    assert!((900..=1_000).contains(&node.client().call("TTL fine").as_i64().unwrap()));
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn passwords_and_certificates_are_used_on_both_sides() {
    let (directory, authority, [tls_port]) = (TempDir::new().unwrap(), Authority::new("test"), free_ports());
    let files = TlsFiles::new(directory.path(), "any", &authority.issue(), &[&authority]);
    let [tokens, password, saved] = ["tokens", "password", "saved.pem"].map(|name| directory.path().join(name));
    let (issued, pems) =
        (issue(&["mover", "--scope", "read,write"]), [&files.certificate, &files.key, &files.authorities]);
    tokens::write(&tokens, &[&issued]);
    fs::write(&password, format!("\u{feff}{}\r\n", issued.token)).unwrap();
    let utf16 = format!("\u{feff}{}", authority.pem().replace('\n', "\r\n"));
    fs::write(&saved, utf16.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()).unwrap();
    let [tokens, password, saved] = [&tokens, &password, &saved].map(|path| path.to_str().unwrap());
    let [certificate, key, ca] = pems.map(|path| path.to_str().unwrap());
    let tls = ["--tls-cert-file", certificate, "--tls-key-file", key, "--tls-ca-cert-file", ca];
    let from =
        RealRedis::start(&[&tls[..], &["--tls-port", &tls_port.to_string(), "--requirepass", "p/w"]].concat()).await;
    from.client().call("AUTH p/w; SET k v");
    let node =
        RedisNode::start_with(|launch| files.of(launch, &[authority.pem()]).with("CAUSEWAY_TOKENS_FILE", tokens)).await;

    let (source, target) =
        (format!("rediss://:p%2Fw@localhost:{tls_port}"), format!("rediss://127.0.0.1:{}", node.port));
    let trust = ["--from-ca-file", ca, "--to-ca-file", saved, "--cert-file", certificate, "--key-file", key];
    let with = |arguments: &[&str]| copy_with(&[arguments, &trust].concat());
    assert!(with(&[&source, &target, "--to-password-file", password]).printed().starts_with("copied 1 key"));
    let wrong = with(&[&source.replace("p%2Fw", "hush"), &target]).failed(3);
    assert!(wrong.contains("WRONGPASS") && !wrong.contains("hush"), "{wrong}");
    assert!(with(&[&source, &target]).failed(3).contains("NOAUTH"));
    assert!(with(&[&source, &url(node.port)]).failed(2).contains("no TLS"));
    for port in [tls_port, node.port] {
        assert!(copy(port, port).failed(3).contains("rediss://"));
    }
    assert!(copy_with(&[&source, &target]).failed(3).contains("--from-ca-file"));
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn master_of_a_redis_cluster_is_a_source() {
    let [bus, other_bus] = free_ports().map(|port| port.to_string());
    let start = async |bus| RealRedis::start(&["--cluster-enabled", "yes", "--cluster-port", bus]).await;
    let (master, other, node) = (start(&bus).await, start(&other_bus).await, RedisNode::start(&[]).await);
    // The master has only the slot of the key `b`, so it sends the command's probes elsewhere.
    other.client().call("CLUSTER ADDSLOTSRANGE 0 3299 3301 16383");
    master.client().call(&format!("CLUSTER ADDSLOTS 3300; CLUSTER MEET 127.0.0.1 {} {other_bus}", other.port));
    let written = async || (master.client().pipeline(&format!("SET b v PXAT {END}")) == ["+OK"]).then_some(());
    until(written, async || "the cluster does not form".into()).await;
    let Run { code, err, .. } = copy(master.port, node.port);
    assert!(code == Some(0) && err.contains("covers only the slots 3300-3300"), "{err}");
    node.client().expect("KEYS *; PEXPIRETIME b", json!([["b"], END]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-server 7.2, and util-linux's script"]
async fn the_page_moves_a_redis_in_and_back() {
    let (redis, (_cluster, ports)) = (RealRedis::start(&DEBUG).await, layout_cluster().await);
    let (keys, program) = (fill(&mut redis.client()), causeway().get_program().to_str().unwrap().to_owned());
    let before = contents(&redis);
    let mut screen = String::new();
    let headings = ["## Migrate from Redis", "## Migrate back to Redis", "## Only some keys"];
    for line in headings.into_iter().flat_map(|heading| lines_to_type(MOVING, heading)) {
        let word = |word: &str| match word {
            "causeway" => program.clone(),
            _ if word.ends_with("6379") => word.replace("6379", &redis.port.to_string()),
            _ => word.replace("6390", &ports[0].to_string()),
        };
        let line = line.split_whitespace().map(word).collect::<Vec<_>>().join(" ");
        if let Some((_, arguments)) = line.split_once(" copy --follow ") {
            end_following(follow(&Vec::from_iter(arguments.split(' '))).await).await;
            // The way back must bring all keys.
            if arguments.ends_with(&ports[0].to_string()) {
                redis.client().call("FLUSHALL");
            }
            continue;
        }
        // `script` gives the command a terminal.
        let output = Command::new("script")
            .env("TERM", "xterm")
            .args(["--quiet", "--return", "--command", &line, "/dev/null"])
            .output()
            .unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        screen += &String::from_utf8_lossy(&output.stdout);
    }
    assert_eq!(contents(&redis), before);
    assert_eq!(screen.matches(&format!("\r\x1b[2Kcopied {keys} keys")).count(), 1, "{screen}");
    assert!(screen.contains(&format!("[{}]   0 %  0 of {keys} keys", "-".repeat(24))), "{screen}");
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn missing_commands_and_eviction_are_named() {
    let (redis, node) = (RealRedis::start(&["--maxmemory-policy", "allkeys-lru"]).await, RedisNode::start(&[]).await);
    redis.client().call("SETBIT flags 7 1; LASTSAVE; CLIENT ID");
    copy(redis.port, node.port).printed();
    redis.client().call("GEOADD places 13 52 Berlin; LCS a b; FUNCTION LIST; CONFIG SET maxmemory 1gb");
    let run = copy(redis.port, node.port);
    assert!(run.err.contains("Causeway does not support: FUNCTION, LCS\n"), "{run:?}");
    assert!(run.err.contains("evicts keys (allkeys-lru)") && run.code == Some(0), "{run:?}");
    assert!(run.err.contains("CAUSEWAY_REDIS_CACHE"), "{run:?}");
    node.client().expect("GETBIT flags 7; ZCARD places", json!([1, 1]));
}

/// HyperLogLogs are copied as strings.
#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn hyperloglogs_go_on_counting_after_a_copy_each_way() {
    let (redis, node) = (RealRedis::start(&[]).await, RedisNode::start(&[]).await);
    for (size, count) in COUNTS {
        add(&mut redis.client(), "h", 0..size / 3);
        let cached = redis.client().call("PFCOUNT h");
        copy(redis.port, node.port).printed();
        assert_eq!(node.client().call("PFCOUNT h"), cached);
        add(&mut node.client(), "h", size / 3..size / 2);
        copy(node.port, redis.port).printed();
        add(&mut redis.client(), "h", size / 2..size);
        assert_eq!(redis.client().call("PFCOUNT h"), count);
    }
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn settings_of_the_other_commands_apply() {
    let (directory, authority) = (TempDir::new().unwrap(), Authority::new("test"));
    let files = TlsFiles::new(directory.path(), "any", &authority.issue(), &[&authority]);
    let paths = ["tokens", "token", "other.pem"].map(|name| directory.path().join(name));
    let [tokens, token, other_ca] = paths.each_ref().map(|path| path.to_str().unwrap());
    let (issued, ca) = (issue(&["mover", "--scope", "read,write"]), files.authorities.to_str().unwrap());
    tokens::write(&paths[0], &[&issued]);
    fs::write(token, format!("{}\r\n", issued.token)).unwrap();
    fs::write(other_ca, Authority::new("other").pem()).unwrap();
    let node =
        RedisNode::start_with(|launch| files.of(launch, &[authority.pem()]).with("CAUSEWAY_TOKENS_FILE", tokens)).await;
    let redis = RealRedis::start(&[]).await;
    redis.client().call("SET k v; ACL SETUSER reader on nopass ~* +@read +info +select");
    let run = |user: &str, settings: &[(&str, &str)]| {
        let from = format!("redis://{user}:@127.0.0.1:{}?protocol=3", redis.port);
        run_with_variables(&["copy", &from, &format!("rediss://{user}:@127.0.0.1:{}", node.port)], settings)
    };

    let trust = ("CAUSEWAY_TLS_CA_FILE", ca);
    assert!(run("default", &[trust, ("CAUSEWAY_TOKEN", &issued.token)]).printed().starts_with("copied 1 key"));
    let commands = redis.client().call("INFO commandstats").to_string();
    assert!(!commands.contains("cmdstat_auth"), "Redis got the token: {commands}");
    let by_system = [("CAUSEWAY_TLS_CA_FILE", other_ca), ("SSL_CERT_FILE", ca), ("CAUSEWAY_TOKEN_FILE", token)];
    assert!(run("reader", &by_system).printed().starts_with("copied 1 key"));
    assert!(run("default", &[("CAUSEWAY_TLS_CA_FILE", "")]).failed(3).contains("CAUSEWAY_TLS_CA_FILE"));
    assert!(run("default", &[trust]).failed(3).contains("Set CAUSEWAY_TOKEN"));
    let wrong = run("default", &[trust, ("CAUSEWAY_TOKEN", "hush")]).failed(3);
    assert!(wrong.contains("rejects CAUSEWAY_TOKEN") && !wrong.contains("hush"), "{wrong}");
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn port_without_tls_is_named() {
    let (redis, node) = (RealRedis::start(&["--requirepass", "p"]).await, RedisNode::start(&[]).await);
    for port in [redis.port, node.port] {
        let message = copy_with(&[&format!("rediss://127.0.0.1:{port}"), &url(port)]).failed(3);
        assert!(message.contains("does not speak TLS: use redis://"), "{message}");
    }
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn replica_is_complete_only_with_a_link() {
    let master = RealRedis::start(&["--repl-diskless-sync", "no", "--repl-ping-replica-period", "1"]).await;
    master.client().call("SET k v; ACL SETUSER default -psync -sync");
    let replica = RealRedis::start(&["--replicaof", "127.0.0.1", &master.port.to_string()]).await;
    let node = RedisNode::start(&[]).await;
    assert_stale(&copy(replica.port, node.port), 0, "copy from the master");

    master.client().call("ACL SETUSER default +psync");
    until_info(replica.port, "master_link_status", |status| status == "up").await;
    assert!(copy(replica.port, node.port).printed().starts_with("copied 1 key"));

    master.client().call("ACL SETUSER default -psync; CLIENT KILL TYPE replica");
    until_info(replica.port, "master_link_status", |status| status == "down").await;
    assert_stale(&copy(replica.port, node.port), 1, "copy from the master");
    assert!(copy(replica.port, master.port).failed(2).contains("FROM is a replica of TO"));
}

/// Starts a Redis in which the second command of each pair answers in place of the first.
async fn redis_replacing(commands: &[(&str, &str)]) -> RealRedis {
    let options = commands.iter().flat_map(|&(old, new)| ["--rename-command", old, "", "--rename-command", new, old]);
    RealRedis::start(&options.collect::<Vec<_>>()).await
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn databases_are_found_without_info() {
    let (from, node) = (redis_replacing(&[("INFO", "LOLWUT")]).await, RedisNode::start(&[]).await);
    from.client().call("SET a 0; SELECT 15; SET b 15");
    copy(from.port, node.port).printed();
    node.client().expect("GET a; SELECT 15; GET b", json!(["0", "+OK", "15"]));
    let named = copy_with(&[&format!("{}?db=15", url(from.port)), &url(node.port)]);
    assert!(named.printed().starts_with("copied 1 key "));

    let ignores_select = redis_replacing(&[("INFO", "LOLWUT"), ("SELECT", "ECHO")]).await;
    ignores_select.client().call("SET c 0");
    assert!(copy(ignores_select.port, node.port).printed().starts_with("copied 1 key "));
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn database_0_needs_no_info_select_or_dbsize() {
    let hidden = ["INFO", "SELECT", "DBSIZE"].map(|command| ["--rename-command", command, ""]).concat();
    let (from, node, back) =
        (RealRedis::start(&hidden).await, RedisNode::start(&[]).await, RealRedis::start(&hidden).await);
    assert!(copy(from.port, node.port).printed().starts_with("copied 0 keys"));
    from.client().call("SET a 0; RPUSH list a b");
    assert!(copy(from.port, node.port).printed().starts_with("copied 2 keys"));
    assert!(copy(node.port, back.port).printed().starts_with("copied 2 keys"));
    back.client().expect("GET a; LRANGE list 0 -1", json!(["0", ["a", "b"]]));
    assert!(copy_with(&[&format!("{}/1", url(from.port)), &url(node.port)]).failed(3).contains("rejects database 1"));

    let guarded = RealRedis::start(&[]).await;
    guarded.client().call("SET b 1; ACL SETUSER default -info -select -dbsize");
    assert!(copy(guarded.port, node.port).failed(3).contains("name one, such as /0"));
    assert!(copy_with(&[&format!("{}/0", url(guarded.port)), &url(node.port)]).printed().starts_with("copied 1 key"));
}
