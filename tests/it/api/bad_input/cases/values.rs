//! Invalid bytes, times to live, adds, keys in paths, prefixes, and pages of elements.

use super::{Case, case, message, plain, set};

pub(super) fn all() -> Vec<Case> {
    [fields(), keys_in_paths(), prefixes(), elements()].into_iter().flatten().collect()
}

fn fields() -> Vec<Case> {
    let wrong = |name, body: &str| set(name, body.as_bytes(), 422, "wrong-type");
    let touches: Vec<_> = (0..50).map(|index| index.to_string()).collect();
    let too_many = format!(r#"{{"add": {{"n": 1}}, "touch": {touches:?}, "ttl": 1}}"#);
    let too_long = format!(r#"{{"base64": {{"k": "{}"}}}}"#, "AAAA".repeat(334));
    vec![
        wrong("text as base64", r#"{"base64": {"k": "hello, world"}}"#).member("key", "k"),
        wrong("base64 that is cut", r#"{"base64": {"k": "AAAAA"}}"#),
        wrong("null as base64", r#"{"base64": {"kept": null}}"#).says("belong in 'values'"),
        wrong("an amount in quotes", r#"{"add": {"n": "1"}}"#),
        wrong("a fraction as an amount", r#"{"add": {"n": 1.5}}"#),
        wrong("an amount over 64 bits", r#"{"add": {"n": 9223372036854775808}}"#),
        wrong("an amount under 64 bits", r#"{"add": {"n": -9223372036854775809}}"#),
        wrong("a ttl of 0", r#"{"values": {"k": ""}, "ttl": 0}"#).says("null for no expiry"),
        wrong("a Unix time as a ttl", r#"{"values": {"k": ""}, "ttl": 1800000000}"#).says("ten years"),
        wrong("a ttl with a unit", r#"{"values": {"k": ""}, "ttl": "5m"}"#),
        wrong("a touch without a list", r#"{"touch": "kept", "ttl": 1}"#),
        set("a touch without a ttl", br#"{"touch": ["kept"]}"#, 422, "missing-field").member("field", "ttl"),
        set("only a ttl", br#"{"ttl": 1}"#, 422, "missing-field").member("field", "values"),
        set("no adds", br#"{"add": {}}"#, 422, "no-entries").member("field", "add"),
        set("two ttls", br#"{"ttl": 1, "add": {"n": 1}, "ttl": 1}"#, 422, "duplicate-field"),
        set("a key in two fields", br#"{"values": {"n": null}, "add": {"n": 1}}"#, 422, "duplicate-key"),
        set("an add to text", br#"{"add": {"n": 1, "kept": 1}}"#, 409, "not-a-counter").member("key", "kept"),
        set("too many keys in all fields", too_many.as_bytes(), 413, "too-many-entries"),
        set("too many bytes in base64", too_long.as_bytes(), 413, "value-too-long").says("1002 bytes"),
    ]
}

fn keys_in_paths() -> Vec<Case> {
    let put = |name, headers, status, problem| plain(name, "PUT /keys/kept", headers, status, problem);
    let mut chunked = message("PUT /keys/kept", "transfer-encoding: chunked\r\n", b"");
    chunked.extend(format!("3e9\r\n{}\r\n0\r\n\r\n", "v".repeat(1001)).bytes());
    vec![
        plain("no key in the path", "DELETE /keys/", "", 404, "not-found"),
        plain("a stray % in the path", "PUT /keys/100%", "", 400, "bad-query").says("%25"),
        plain("a path that is not UTF-8", "GET /keys/%ff", "", 400, "bad-query"),
        plain("a long key in the path", &format!("PUT /keys/{}", "k".repeat(65)), "", 413, "key-too-long"),
        plain("a ttl that is no number", "PUT /keys/kept?ttl=NaN", "", 400, "bad-parameter"),
        plain("a negative ttl", "PUT /keys/kept?ttl=-1", "", 400, "bad-parameter"),
        plain("a ttl for a delete", "DELETE /keys/kept?ttl=1", "", 400, "unknown-parameter"),
        plain("an unknown encoding", "GET /keys/kept?values=hex", "", 400, "bad-parameter"),
        put("a compressed value", "content-encoding: gzip\r\n", 415, "unsupported-content-encoding"),
        put("a part of a value", "content-range: bytes 0-0/2\r\n", 400, "not-supported"),
        put("a conditional PUT", "if-none-match: *\r\n", 400, "not-supported"),
        put("a long value, not sent", "expect: 100-continue\r\ncontent-length: 1001\r\n", 413, "value-too-long"),
        case("a long value in chunks", chunked, 413, Some("value-too-long")).member("key", "kept"),
    ]
}

fn prefixes() -> Vec<Case> {
    vec![
        plain("a delete without a prefix", "DELETE /keys", "", 400, "bad-parameter").member("parameter", "prefix"),
        plain("a delete of the empty prefix", "DELETE /keys?prefix=", "", 400, "bad-parameter"),
        plain("a named delete of a prefix", "DELETE /keys?prefix=k", "idempotency-key: a\r\n", 400, "not-supported"),
        plain("a list of all siblings", "GET /keys?values=true&resolve=all", "", 400, "bad-parameter"),
        plain("a list in an unknown encoding", "GET /keys?values=hex", "", 400, "bad-parameter"),
        plain("a list with unknown details", "GET /keys?details=all", "", 400, "bad-parameter"),
        plain("a database after the last", "GET /keys?database=16", "", 400, "bad-parameter").says("from 0 to 15"),
        plain("a database below zero", "GET /keys?database=-1", "", 400, "bad-parameter"),
        plain("an empty database", "GET /keys?database=", "", 400, "bad-parameter").member("parameter", "database"),
        plain("a pattern that is not UTF-8", "GET /keys?match=%FF*", "", 400, "bad-query"),
        plain("a long pattern", &format!("GET /keys?match={}", "a".repeat(2_049)), "", 400, "bad-parameter")
            .member("parameter", "match"),
        plain("conflicts by a pattern", "GET /conflicts?match=*", "", 400, "unknown-parameter"),
        plain("a watch of a key and a prefix", "GET /watch?key=k&prefix=k", "", 400, "bad-parameter"),
        plain("a watch of the empty key", "GET /watch?key=", "", 400, "bad-parameter"),
    ]
}

fn elements() -> Vec<Case> {
    let bad = |name, parameter: &str| {
        let request = format!("GET /elements?key=h&{parameter}");
        plain(name, &request, "", 400, "bad-parameter").member("parameter", parameter.split('=').next().unwrap())
    };
    vec![
        plain("elements without a key", "GET /elements", "", 400, "missing-key"),
        plain("elements of the empty key", "GET /elements?key=", "", 400, "missing-key"),
        plain("elements of a prefix", "GET /elements?key=h&prefix=h", "", 400, "unknown-parameter"),
        plain("elements of text", "GET /elements?key=kept", "", 409, "not-a-collection").member("key", "kept"),
        plain("a write of elements", "PUT /elements?key=h", "", 405, "method-not-allowed"),
        plain("groups without a key", "GET /groups", "", 400, "missing-key"),
        plain("groups of the empty key", "GET /groups?key=", "", 400, "missing-key"),
        plain("groups of text", "GET /groups?key=kept", "", 409, "not-a-collection").member("key", "kept"),
        plain("a list without groups", "GET /groups?key=s&limit=0", "", 400, "bad-parameter"),
        plain("a write of groups", "PUT /groups?key=s", "", 405, "method-not-allowed"),
        bad("an unknown type of collection", "type=graph").says("hash, set, zset, list or stream"),
        bad("a page without elements", "limit=0"),
        bad("a page with too many elements", "limit=1001"),
        bad("elements in an unknown encoding", "values=hex"),
        bad("a name as the cursor of elements", "after=name").says("'next'"),
        bad("a cursor of a sorted set without a score", "after=BmE"),
        bad("a cursor with a part of a score", "after=gIAA"),
        bad("a cursor whose score is NaN", "after=gP__________YQ"),
        bad("a cursor at the clearing of a list", "after=CWE"),
        bad("a cursor of a list for a sorted set", "after=CGE&type=zset"),
        bad("an empty cursor of elements", "after="),
        bad("a cursor of elements that is not base64", "after=%21"),
    ]
}
