//! The libraries of scripts: their limits, and what they keep from scripts. `differential` compares their results.

use std::cell::Cell;
use std::rc::Rc;

use causeway_redis::scripts::libraries::{compiler, new_lua};
use causeway_testkit::corpus::damaged_inputs;
use causeway_testkit::redis::{RedisNode, assert_error};
use causeway_testkit::{Random, sized};
use mlua::VmState;
use serde_json::json;

use crate::repo::corpus::libraries::libraries;

#[test]
fn the_fuzz_target_passes_with_damaged_inputs() {
    damaged_inputs(Random::seed("libraries fuzz")).take(sized(60, 300)).for_each(|input| libraries(&input));
}

/// Each step of these calls can take milliseconds for a long string, so the time limit must be checked between them.
#[test]
fn library_calls_check_the_time_at_each_of_their_steps() {
    const STEPS: u32 = 1_000;
    let (lua, checks) = (new_lua().unwrap(), Rc::new(Cell::new(0)));
    lua.sandbox(true).unwrap();
    let counter = checks.clone();
    lua.set_interrupt(move |_| {
        counter.set(counter.get() + 1);
        Ok(VmState::Continue)
    });
    let setup = format!("local many = {{{}}}", "'0',".repeat(STEPS as usize));
    for call in [
        "string.find(('a'):rep(2^14 + #many), ('a'):rep(2^14) .. 'b', 1, true)",
        "string.find(('a'):rep(2^14 + #many), ('a'):rep(2^14) .. 'b')",
        "string.gsub(('a'):rep(#many), 'a', string.upper)",
        "string.format(('%d'):rep(#many), unpack(many))",
        "string.char(unpack(many))",
        "math.max(unpack(many))",
        "math.min(unpack(many))",
        "table.sort(many)",
        "table.sort(many, getmetatable)",
        "table.foreach(many, getmetatable)",
        "table.foreachi(many, getmetatable)",
        "bit.bor(unpack(many))",
        "struct.pack(('b'):rep(#many), unpack(many))",
    ] {
        checks.set(0);
        // `getmetatable` stands for any built-in function. It returns nil for numbers, so the calls go on.
        let setup = if call.contains("getmetatable") { setup.replace("'0'", "0") } else { setup.clone() };
        lua.load(format!("{setup} {call}")).set_compiler(compiler()).exec().unwrap();
        assert!(checks.get() >= STEPS, "{call}: {} checks", checks.get());
    }
}

#[tokio::test]
async fn positions_outside_of_a_string_or_a_list_count_as_in_lua_5_1() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    assert_eq!(client.script("return ('abc'):sub(2, 2^31)"), "bc");
    assert_eq!(client.script("return {string.find('abc', '', 10)}"), json!([4, 3]));
    assert_eq!(client.script("local list = {1, 2} table.insert(list, 0, 9) return {list[0], list[3]}"), json!([9, 2]));
}

#[tokio::test]
async fn endless_library_calls_end_the_script() {
    let node = RedisNode::start(&[("CAUSEWAY_MAX_SCRIPT_MS", "50")]).await;
    let setup = "local long, tree = ('0'):rep(2^21), {} for _ = 1, 16 do tree = {tree, tree, tree, tree, tree} end";
    for call in [
        "string.find, long, long:sub(2^20) .. 'x', 1, true",
        "string.gsub, long, '0*0*0*x', ''",
        "string.gsub, long, '(x?)', ('%1'):rep(2^16)",
        "cjson.encode, tree",
        "cmsgpack.pack, tree",
        "cjson.encode, cjson.encode_sparse_array(false, 0) or {[2^31 - 1] = 1}",
    ] {
        let reply = node.client().script(&format!("{setup} pcall({call}) return 'the script went on'"));
        assert_error(&reply, "the script wrote nothing");
    }
}

#[tokio::test]
async fn library_calls_with_huge_results_end_the_script() {
    let node = RedisNode::start(&[("CAUSEWAY_MAX_SCRIPT_BYTES", "6000000")]).await;
    let setup = "local long, many = ('x'):rep(2^20), {} for i = 1, 7900 do many[i] = long end";
    for call in [
        "string.rep, long, 1000",
        "string.format, ('%s'):rep(7900), unpack(many)",
        "string.gsub, long, '.', long",
        "table.concat, many",
        "cmsgpack.pack, many",
        r"cmsgpack.unpack, '\221\255\255\255\255' .. long",
        "cjson.encode, many",
        r"cjson.encode, ('\1'):rep(2^20)",
        "cjson.decode, '[' .. ('{},'):rep(2^18)",
        "function() pcall(cjson.decode, '') return long:rep(10) end",
        "struct.pack, ('c0'):rep(7900), unpack(many)",
    ] {
        let reply = node.client().script(&format!("{setup} pcall({call}) return 'the script went on'"));
        assert_error(&reply, "CAUSEWAY_MAX_SCRIPT_BYTES");
    }
}

#[tokio::test]
async fn library_calls_with_huge_arguments_return_or_fail_at_once() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    for function in ["find", "match", "gmatch", "gsub"] {
        let script = format!("return string.{function}(('a'):rep(2^20), '[' .. ('b'):rep(2^20) .. 'a]*')");
        assert_error(&client.script(&script), "pattern too complex");
    }
    let far =
        "for _ = 1, 100 do table.insert({1}, -2^31, 1) table.insert({1}, 2^31 - 1, 1) string.rep('', 2^31 - 1) end";
    assert_eq!(client.script(&format!("{far} return 1")), 1);
    assert_error(&client.script("return table.concat({}, '', 1, 2^31 - 1)"), "invalid value");
    let overflow = client.script("return select(2, pcall(function() return unpack({}, 1, 8000) end))");
    assert_eq!(overflow, "user_script:1: too many results to unpack");
}

#[tokio::test]
async fn deep_data_overflows_no_stack() {
    let node = RedisNode::start(&[]).await;
    for (call, error) in [
        ("cjson.decode(('['):rep(n) .. (']'):rep(n))", "too many nested"),
        (r#"cjson.decode(('{"a":'):rep(n) .. 1 .. ('}'):rep(n))"#, "too many nested"),
        ("local t = 1 for _ = 1, n do t = {a = t} end cjson.encode(t)", "excessive nesting"),
        (r"cmsgpack.unpack(('\129\1'):rep(n) .. 1)", "too many nested"),
    ] {
        // Each `gsub` takes some of the thread's stack, too.
        let script = |depth: usize| {
            format!(
                "local n, calls = {depth}, 0 cjson.decode_max_depth(1e9) cjson.encode_max_depth(1e9)
                local function f() calls = calls + 1 if calls < 150 then ('a'):gsub('.', f) else {call} end end f() return 1"
            )
        };
        assert_eq!(node.client().script(&script(4_000)), 1);
        assert_error(&node.client().script(&script(4_001)), error);
    }
}

#[tokio::test]
async fn functions_of_luau_that_redis_lacks_are_missing() {
    let node = RedisNode::start(&[]).await;
    let calls = "vector.create(1,2,3) bit32.band(1) buffer.create(1) utf8.len('') os.clock() debug.traceback() typeof(1) \
        rawlen({}) table.unpack({}) table.move({},1,1,1) table.create(1) table.freeze({}) ('a'):split() math.round(1) \
        math.clamp(1,1,1) math.sign(1) math.lerp(1,1,1) math.isnan(1) getfenv() newproxy() require('a')";
    for call in calls.split(' ') {
        let reply = node.client().script(&format!("local value = {call} return 1"));
        let is_missing =
            |text: &str| ["nonexistent global", "a nil value", "missing method"].iter().any(|it| text.contains(it));
        assert!(reply.as_str().is_some_and(is_missing), "{call}: {reply}");
    }
}

#[tokio::test]
async fn seed_and_settings_end_with_their_script() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    let results = "return {math.random(1e9) .. ' ' .. math.random(1e9), cjson.encode(1 / 3)}";
    let change = "math.randomseed(1) cjson.encode_number_precision(2)";
    // A transaction runs its scripts in one interpreter.
    client.call("MULTI");
    for script in [change, results, change, results, &format!("{change} {results}")] {
        assert_eq!(client.script(script), "+QUEUED");
    }
    let replies = client.call("EXEC");
    assert_ne!(replies[1][0], replies[3][0]);
    assert_eq!(json!([replies[1][1], replies[4][1]]), json!(["0.33333333333333", "0.33"]));
}
