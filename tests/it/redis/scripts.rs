//! Lua scripts. `differential/scripts.rs` compares their conversions and errors with those of Redis.

mod cache;
mod language;
mod libraries;
mod limits;

use causeway_testkit::redis::{Client, LAYOUT, RedisNode, assert_error, cluster, expect_everywhere};
use serde_json::{Value, json};

const MIB: usize = 1 << 20;
/// Takes longer than a trial, on any machine.
const SLOW: &str = "for _ = 1, 3e5 do end";

fn read_only(command: &str) -> String {
    command.replace("EVALSHA", "EVALSHA_RO")
}

#[tokio::test]
async fn the_script_of_the_docs_counts_hits() {
    let (_, example) = include_str!("../../../docs/redis/scripts.md").split_once("```lua").unwrap();
    let (script, _) = example.split_once("```").unwrap();
    let (_cluster, ports) = cluster(&LAYOUT).await;
    let mut client = Client::connect(ports[0]);
    for hits in 1..=2 {
        assert_eq!(client.ask(&[b"EVAL", script.as_bytes(), b"1", b"hits", b"9000"]), hits);
    }
    client.expect("PERSIST hits", json!([1]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_is_one_op_and_its_increments_add_up() {
    let (cluster, ports) = cluster(&[]).await;
    cluster.isolate(2);
    for port in ports {
        let script = "for _ = 1, 5 do redis.call('INCR', 'n') redis.call('HINCRBY', 'h', 'f', 2) end";
        assert_eq!(Client::connect(port).script(script), Value::Null);
    }
    expect_everywhere(&cluster, ports, "GET n; HGET h f", json!(["15", "30"])).await;
    cluster.until_equal(3).await;
}

#[tokio::test]
async fn an_error_keeps_earlier_writes_and_a_refusal_keeps_none() {
    let node = RedisNode::start(&[("CAUSEWAY_MAX_VALUE_BYTES", "1024")]).await;
    let mut client = node.client();
    assert_error(&client.script("redis.call('SET', 'kept', 1) error('late')"), "late");
    let refused = "redis.call('SET', 'lost', 1) pcall(redis.pcall, 'SET', 'large', ('x'):rep(2000)) return 1";
    let refused = client.loaded(refused);
    let replies = client.pipeline(&format!("INCR n; {refused}; INCR n; MGET kept lost"));
    assert_error(&replies[1], "CAUSEWAY_MAX_VALUE_BYTES");
    assert_eq!(json!([replies[0], replies[2], replies[3]]), json!([1, 2, ["1", null]]));
}

#[tokio::test]
async fn slow_scripts_write_once_in_pipelines_and_transactions() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    let slow = client.loaded(&format!("local n = redis.call('INCR', 'n') {SLOW} return n"));
    client.expect(&format!("INCR n; {slow}; {slow}; INCR n; {slow}"), json!([1, 2, 3, 4, 5]));
    assert_eq!(client.call(&format!("WATCH n; MULTI; INCR n; {slow}; {slow}; EXEC")), json!([6, 7, 8]));
    assert_eq!(node.process.api.metric("causeway_redis_slow_scripts_total").await, Some(4.0));
}

#[tokio::test]
async fn walks_over_keys_see_the_writes_of_their_script() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    client.call_in_batches("MSET", (0..2_000).map(|key| format!("old{key} 1")));
    let script = "redis.call('SET', 'a', 1) local all = redis.call('DBSIZE') redis.call('FLUSHALL') redis.call('SET', 'b', 1) \
        return {all, redis.call('DBSIZE'), redis.call('KEYS', '*'), redis.call('SCAN', 0)}";
    assert_eq!(client.script(script), json!([2_001, 1, ["b"], ["0", ["b"]]]));
    client.expect("DBSIZE", json!([1]));
}

#[tokio::test]
async fn a_token_holds_for_each_command_of_a_script() {
    let tenant = "tenant --scope read,write --prefix a:";
    let tokens = [tenant, "reader --scope read", "monitor --scope status", "all --scope read,write"];
    let (node, issued) = RedisNode::with_tokens(tokens).await;
    let [mut tenant, mut reader, mut monitor, mut all] = issued.map(|issued| node.client_with(&issued));
    assert_eq!(tenant.script("return redis.call('INCR', 'a:n')"), 1);
    assert_error(&tenant.script("redis.call('INCR', 'a:n') return redis.pcall('GET', 'b:n')"), "-NOPERM");
    assert_error(&tenant.script("redis.call('SELECT', 1) return redis.call('GET', 'a:n')"), "-NOPERM");
    assert_error(&reader.script("return redis.call('INCR', 'a:n')"), "-NOPERM");
    assert_eq!(reader.script("return redis.call('GET', 'a:n')"), "1");
    let check = "local may = redis.acl_check_cmd return {may('GET', 'b:'), may('MSET', 'a:', 1), may('MSET', 'a:', 1, 'b:', 2)}";
    assert_eq!([tenant.script(check), reader.script(check)], [json!([null, 1, null]), json!([1, null, null])]);
    assert_error(&monitor.script("return 1"), "-NOPERM");
    for client in [&mut tenant, &mut reader, &mut monitor] {
        client.expect_error("SCRIPT FLUSH", "-NOPERM");
    }
    all.call("SCRIPT FLUSH");
}

#[tokio::test]
async fn a_draining_node_runs_scripts_that_only_read() {
    let node = RedisNode::start(&[]).await;
    node.client().call("SET a 1");
    node.process.api.set_draining(true).await;
    let read = node.client().loaded(&format!("{SLOW} return redis.call('GET', 'a')"));
    node.client().expect(&format!("{read}; {}", read_only(&read)), json!(["1", "1"]));
    for script in ["return redis.pcall('INCR', 'a')", "#!lua\nreturn 1"] {
        assert_error(&node.client().script(script), "-READONLY");
    }
}

#[tokio::test]
async fn a_script_leaves_nothing_for_the_next_and_reaches_nothing_outside() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    // Counts the tables that a script can reach, and those of them that it can change.
    let walk = "local seen, tables, writable = {}, 0, 0
        local function walk(value)
            if type(value) ~= 'table' or seen[value] then return end
            seen[value], tables = true, tables + 1
            if pcall(rawset, value, 'mark', 1) or pcall(setmetatable, value, nil) then writable = writable + 1 end
            walk(getmetatable(value))
            for _, inner in pairs(value) do walk(inner) end
        end
        walk(_G) walk(getmetatable('')) walk(getmetatable(cjson.null))
        return {tables >= 10, writable}";
    assert_eq!(client.script(walk), json!([1, 0]));
    for name in ["os", "io", "debug", "require", "dofile", "getfenv", "setfenv", "newproxy", "print"] {
        assert_error(&client.script(&format!("return {name}")), "nonexistent global variable");
    }
    for bytecode in ["\x1bLuaQ\0\x01\x04", "\x06\x03\0\0\x01\x01"] {
        assert_error(&client.script(bytecode), "Error compiling script");
        assert_eq!(client.ask(&[b"EVAL", b"return type(loadstring(ARGV[1]))", b"0", bytecode.as_bytes()]), "nil");
    }
    assert_error(&client.script("loadstring('return debug')()"), "nonexistent global variable");
    assert_error(&client.script("loadstring('mark = 1')()"), "readonly table");
    let changes = client.loaded("redis.setresp(3) redis.call('SELECT', 1) redis.call('SET', 'a', 1) ARGV[1] = 1");
    let looks = client.loaded("return {type(redis.call('GET', 'a')), #ARGV}");
    assert_eq!(client.call(&format!("MULTI; {changes}; {looks}; GET a; EXEC")), json!([null, ["boolean", 0], null]));
}

#[tokio::test]
async fn a_script_logs_few_lines() {
    let node = RedisNode::start(&[]).await;
    node.client().script("for line = 1, 100 do redis.log(redis.LOG_WARNING, 'line', line, 'of\\nmany') end");
    node.process.until_logged("line 16 of").await;
    assert!(!node.process.log().contains("line 17 of"));
}
