//! Scripts that try to hurt the node.

use std::thread;
use std::time::Instant;

use causeway_testkit::redis::{Client, RedisNode, assert_error, cluster, encode, info, is_error};
use serde_json::{Value, json};

use super::{MIB, read_only};

const ENDLESS: &str = "while true do end";
const TIME: &str = "CAUSEWAY_MAX_SCRIPT_MS";
const MEMORY: &str = "CAUSEWAY_MAX_SCRIPT_BYTES";

/// Ways to catch the error of the function `f`.
const CATCHERS: [&str; 9] = [
    "f()",
    "pcall(f)",
    "xpcall(f, function() end)",
    "xpcall(error, f)",
    "coroutine.resume(coroutine.create(f))",
    "pcall(coroutine.wrap(f))",
    "load(f)",
    "pcall(error, 'not enough memory') pcall(f)",
    "xpcall(function() error('not enough memory', 0) end, f)",
];

const BOMBS: [&str; 5] = [
    "local s = 'x' while true do s = s .. s end",
    "local t = {} while true do t[#t + 1] = {} end",
    "return ('x'):rep(1e9)",
    "local t = {} while true do t[#t + 1] = redis.call('GET', 'large') .. #t end",
    "local t = {} while true do t[#t + 1] = coroutine.create(function() end) end",
];

const RECURSIONS: [&str; 5] = [
    "local function f() return 1 + f() end return f()",
    "local function f() return (('x'):gsub('.', f)) end return f()",
    "local t = setmetatable({}, {__index = function(t, k) return t[k + 1] end}) return t[1]",
    "local function f() return coroutine.wrap(f)() end return f()",
    "local function f() error(select(2, pcall(f)), 0) end return f()",
];

async fn stopped(node: &RedisNode, limit: &str) -> f64 {
    let series = format!(r#"causeway_redis_stopped_scripts_total{{limit="{limit}"}}"#);
    node.process.api.metric(&series).await.unwrap_or_default()
}

/// Runs `body` after a write, inside each of the catchers.
fn expect_stop(client: &mut Client, body: &str, limit: &str) {
    for catcher in CATCHERS {
        let script = format!("redis.call('SET', 'a', 1) local function f() {body} end {catcher} return 1");
        let reply = client.script(&script);
        assert!(is_error(&reply) && reply.to_string().contains(limit), "{script}: {reply}");
    }
    client.expect("EXISTS a", json!([0]));
}

#[tokio::test]
async fn no_script_catches_the_time_limit() {
    let node = RedisNode::start(&[(TIME, "20")]).await;
    let mut client = node.client();
    let backtracks = "return ('a'):rep(60):find(('a*'):rep(20) .. 'b')";
    // Each minus reads the whole string, and there is no call or loop between them.
    let straight = format!("local s = ('0'):rep(4e6) return {{{}}}", "-s,".repeat(20_000));
    for body in [ENDLESS, backtracks, &straight, "while true do redis.pcall('GET', 'b') end"] {
        expect_stop(&mut client, body, TIME);
    }
    let before = stopped(&node, "time").await;
    let endless = client.loaded(ENDLESS);
    let replies =
        client.pipeline(&format!("INCR n; {endless}; {}; INCR n; MULTI; INCR n; {endless}; EXEC", read_only(&endless)));
    [1, 2, 7].into_iter().for_each(|at| assert_error(&replies[at], TIME));
    client.expect("GET n", json!(["2"]));
    assert_eq!(stopped(&node, "time").await - before, 3.0, "each ran into the limit once");
}

#[tokio::test]
async fn the_scripts_of_a_transaction_share_the_time_limit() {
    let node = RedisNode::start(&[(TIME, "20")]).await;
    let mut client = node.client();
    let short = client.loaded("redis.call('INCR', 'n') for _ = 1, 2e4 do end");
    client.expect_error(&format!("MULTI; {}EXEC", format!("{short}; ").repeat(2_000)), TIME);
    client.expect("EXISTS n", json!([0]));
}

#[tokio::test]
async fn garbage_does_not_count_as_memory() {
    let node = RedisNode::start(&[]).await;
    assert_eq!(node.client().script("for i = 1, 100 do local s = ('a'):rep(2e6 + i) end return 1"), 1);
}

#[tokio::test]
async fn a_client_that_asks_for_the_debugger_writes_nothing() {
    let node = RedisNode::start(&[]).await;
    let (mut client, eval) = (node.client(), "EVAL return(redis.call('INCR','n')) 0");
    let evalsha = client.loaded("return redis.call('INCR', 'n')");
    for command in [eval, &evalsha, &read_only(&evalsha)] {
        client.expect_error(&format!("SCRIPT DEBUG YES; {command}"), "no debugger");
    }
    client.expect(&format!("SCRIPT DEBUG NO; {eval}"), json!(["+OK", 1]));
}

#[tokio::test]
async fn no_script_catches_the_memory_limit() {
    let node = RedisNode::start(&[(MEMORY, "1048576")]).await;
    let mut client = node.client();
    client.call(&format!("SET large {}", "v".repeat(200_000)));
    for bomb in BOMBS {
        expect_stop(&mut client, bomb, MEMORY);
    }
    assert_eq!(stopped(&node, "memory").await, (BOMBS.len() * CATCHERS.len()) as f64);
    assert_error(&client.ask(&[b"EVAL", b"return 1", b"0", &[0; 2 * MIB]]), MEMORY);
    for huge in [
        "local t = {} t[1], t[2], t[3] = text, t, t return t",
        "local t = {text} for _ = 1, 60 do t = {t, t} end return t",
    ] {
        assert_error(&client.script(&format!("local text = ('x'):rep(1e4) {huge}")), MEMORY);
    }
    // Neither the garbage of other scripts counts, nor much of its own.
    for _ in 0..10 {
        assert_eq!(client.script("return #('x'):rep(900000)"), 900_000);
    }
    assert_eq!(client.script("for n = 1, 2e4 do local t = {('x'):rep(500) .. n} end return 1"), 1);
}

#[tokio::test]
async fn deep_code_and_deep_data_overflow_no_stack() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    for script in RECURSIONS {
        let reply = client.script(script);
        let is_stopped = ["overflow", MEMORY].iter().any(|it| reply.to_string().contains(it));
        assert!(is_error(&reply) && is_stopped, "{reply:.200}");
    }
    let nests =
        [("(", ")"), ("{", "}"), ("-", ""), ("1 ..", ""), ("1 +", ""), ("function() return ", " end"), ("type(", ")")];
    for (command, (opening, closing)) in ["EVAL", "EVAL_RO"].into_iter().flat_map(|it| nests.map(|nest| (it, nest))) {
        for depth in [90, 330, 490, 990, 2_000] {
            let script =
                format!("local _ = {}1{} return 1", format!("{opening} ").repeat(depth), closing.repeat(depth));
            let reply = client.ask(&[command.as_bytes(), script.as_bytes(), b"0"]);
            let is_too_deep = depth > 200 && reply.to_string().contains("Error compiling");
            assert!(reply == 1 || is_too_deep, "{opening}: {reply:.200}");
        }
    }
    assert!(client.script("local t = {} t[1] = t return t").to_string().contains("-ERR reached lua stack limit"));
    assert_error(&client.script("local t = {} t[1] = t return redis.call('GET', t)"), "must be strings or integers");
    assert_error(&client.script("redis.call(('x'):rep(1e5):byte(1, -1))"), "-ERR");
}

#[tokio::test]
async fn constants_do_not_multiply_in_the_compiler() {
    let node = RedisNode::start(&[]).await;
    let (mut client, sums) = (node.client(), String::from_iter((0..4_000).map(|number| format!("a..'{number}',"))));
    let script =
        client.loaded(&format!("--!optimize 2\nlocal a = '{}' return #ARGV > 0 and {{{sums}}}", "x".repeat(4_000)));
    client.expect(&script, json!([null]));
    assert!(info(&mut client, "INFO memory")["used_memory_scripts"].parse::<usize>().unwrap() < MIB);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes 15 s"]
async fn hostile_scripts_stop_neither_peers_nor_other_clients() {
    const CLIENTS: usize = 200;
    /// Two scripts, the cache, the idle interpreters and the connections; and as much for half-used pages.
    const MAX_GROWTH: usize = 2 * 48 * MIB;
    // By default the allocator keeps all that was freed in the last second, so a faster machine would need more.
    let (cluster, ports) = cluster(&[(TIME, "1000"), (MEMORY, "12582912"), ("MIMALLOC_PURGE_DELAY", "0")]).await;
    let (mut client, mut peer) = (Client::connect(ports[0]), Client::connect(ports[1]));
    client.call(&format!("SET large {}", "v".repeat(MIB)));
    let hostile = BOMBS.into_iter().chain(RECURSIONS).map(|script| client.loaded(script)).collect::<Vec<_>>();
    let (endless, quick) = (client.loaded(ENDLESS), client.loaded("return redis.call('INCR', 'quick')"));
    let (before, unreachable) = (cluster.nodes[0].most_memory(), cluster.times_unreachable());
    let commands = hostile.iter().cycle().take(40).chain([&endless].repeat(CLIENTS));
    let send = |(number, command): (usize, &String)| {
        let mut client = Client::connect(ports[0]);
        client.send(&encode(&if number % 3 == 0 { read_only(command) } else { command.clone() }));
        client
    };
    let flood: Vec<_> = commands.enumerate().map(send).collect();
    let flood = thread::spawn(|| flood.into_iter().map(|mut client| client.reply()).collect::<Vec<Value>>());
    let (mut rounds, mut longest) = (0, Default::default());
    while !flood.is_finished() {
        let began = Instant::now();
        rounds += 1;
        client.expect(&format!("INCR plain; {quick}"), json!([rounds, rounds]));
        longest = began.elapsed().max(longest);
        peer.expect("INCR remote; WAIT 2 0", json!([rounds, 2]));
    }
    assert!(flood.join().unwrap().iter().all(is_error));
    let growth = cluster.nodes[0].most_memory() - before;
    println!("{rounds} rounds, the longest {longest:?}; memory grew by {} MiB", growth / MIB);
    assert!(growth < MAX_GROWTH, "{growth}");
    assert_eq!(cluster.times_unreachable(), unreachable);
}
