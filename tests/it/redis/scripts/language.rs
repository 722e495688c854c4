//! Valid Lua 5.1 runs. These are the cases that don't fit into a line of `differential/libraries/cases.txt`.

use causeway_testkit::redis::{RedisNode, assert_error};
use serde_json::json;

use super::MIB;

#[tokio::test]
async fn forms_that_luau_lacks_run() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    assert_eq!(client.script("return {(function(...) return unpack(arg) end)(1, 2)}"), json!([1, 2]));
    assert_eq!(client.script(r"return 'App\user'"), "Appuser");
    assert_eq!(client.script("return {pcall(error, 'not enough memory')}"), json!([null, "not enough memory"]));
    assert_eq!(client.script("-- \0\nreturn\x0b{'\x001', '\\\0', [[\0]]}"), json!(["\x001", "\0", "\0"]));
}

#[tokio::test]
async fn syntax_of_luau_is_a_compile_error() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    assert_error(&client.script("local n = 1 n += 1 return n"), "user_script:1: '=' expected near '+'");
    for script in [
        "return `text`",
        "return 1_000",
        "return 7 // 2",
        "return if true then 1 else 2",
        "local n: number = 1 return n",
        "for n = 1, 2 do continue end",
    ] {
        assert_error(&client.script(script), "Error compiling script");
    }
}

#[tokio::test]
async fn each_kind_of_line_break_counts_once() {
    let node = RedisNode::start(&[]).await;
    let lines =
        ["-- a", "local s = [[", "b", "]] ..", "'c\\", "' --[[", "]]", "return {s, pcall(function() error('x') end)}"];
    for line_break in ["\n", "\r", "\r\n", "\n\r"] {
        assert_eq!(node.client().script(&lines.join(line_break)), json!(["b\nc\n", null, "user_script:8: x"]));
    }
}

#[tokio::test]
async fn chains_have_no_limit_beside_200_locals() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    let locals =
        format!("{} local t = {{n = 0}} t.t = t function t:f() t.n = t.n + 1 return t end", "local a = 1 ".repeat(199));
    for links in [15, 16, 17, 32, 33, 3_000] {
        let branches =
            |count| String::from_iter((1..=count).map(|n| format!("elseif {n} >= {links} then t.n = t.n + {n} ")));
        for script in [
            format!("return {}{}", 2 * links, " - a".repeat(links)),
            format!("return (0{} .. '' == '{links}'{}) and {links}", " + a".repeat(links), " and a".repeat(links)),
            format!("return nil{} or {links}{}", " or false".repeat(links), " or error()".repeat(links)),
            format!("t{} return t.n", "\n:f()".repeat(links)),
            format!("t{}.n = {links} return t.n", ".t".repeat(links)),
            format!("if false then {} else error() end return t.n", branches(2 * links)),
            format!("if false then {} else return {links} end", branches(links - 1)),
        ] {
            assert_eq!(client.script(&format!("{locals} {script}")), links, "{script:.80}");
        }
    }
}

fn padded(script: &str, length: usize) -> String {
    script.to_owned() + &" ".repeat(length - script.len())
}

#[tokio::test]
async fn a_script_may_have_one_mib() {
    let node = RedisNode::start(&[]).await;
    let mut client = node.client();
    let line = "counts['queue:' .. name] = (counts['queue:' .. name] or 0) + tonumber('1')\n";
    let lines = MIB / line.len() - 1;
    let script = format!("local counts, name = {{}}, 'a'\n{}error('' .. counts['queue:a'])", line.repeat(lines));
    let command = client.loaded(&padded(&script, MIB));
    client.expect_error(&command, &format!("user_script:{}: {lines} ", lines + 2));
    assert_error(&client.script(&padded(&script, MIB + 1)), "bytes in a script");
    let loads = "return {type(loadstring((' '):rep(2^20))), type(loadstring((' '):rep(2^20 + 1)))}";
    assert_eq!(client.script(loads), json!(["function", "nil"]));
}

/// The translation of each `#` has 13 bytes, and 4 MiB bound the memory of the compiler.
#[tokio::test]
#[ignore = "takes long"]
async fn a_translation_may_have_four_mib() {
    let node = RedisNode::start(&[]).await;
    let operators = format!("{}__len,", "#".repeat(100));
    let script = |count| format!("return 1 or {{{}}}", operators.repeat(count));
    assert_eq!(node.client().script(&script(3_200)), 1);
    assert_error(&node.client().script(&script(3_210)), "too many operators");
}
