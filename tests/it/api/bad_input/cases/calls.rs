//! Invalid cursors of watches, reads of many keys, and requests to drain a node.

use super::{Case, case, message, plain, with_json};

pub(super) fn all() -> Vec<Case> {
    [cursors(), reads_of_many(), draining()].into_iter().flatten().collect()
}

fn cursors() -> Vec<Case> {
    let gone = "7-9.00c0ffee00c0ffee.7-0123456789abcdef";
    let header = |value: &str| format!("last-event-id: {value}\r\n");
    let watch = |name, headers: &str, kind| {
        plain(name, "GET /watch", headers, if kind == "bad-cursor" { 400 } else { 410 }, kind)
    };
    vec![
        plain("an empty cursor", "GET /watch?after=", "", 400, "bad-cursor"),
        plain("a cursor of nonsense", "GET /watch?prefix=k&after=nonsense", "", 400, "bad-cursor"),
        plain("a cursor that is a number", "GET /watch?after=7", "", 400, "bad-cursor"),
        plain("a cursor cut short", "GET /watch?after=7-9.00c0ffee", "", 400, "bad-cursor"),
        plain("a cursor without its log", "GET /watch?after=7-9.00c0ffee00c0ffee.7", "", 400, "bad-cursor"),
        plain("a cursor of another node", &format!("GET /watch?after={gone}"), "", 410, "cursor-gone"),
        plain("HEAD with a cursor that is gone", &format!("HEAD /watch?after={gone}"), "", 410, "cursor-gone"),
        plain("a parameter that watches don't have", "GET /watch?since=0", "", 400, "unknown-parameter"),
        watch("an empty cursor in the header", &header(""), "bad-cursor"),
        watch("a cursor with a sign", &header(&format!("+{gone}")), "bad-cursor"),
        watch("a cursor that is not ASCII", &header("ü"), "bad-cursor"),
        watch("two cursors", &format!("{}{}", header("0"), header("0")), "bad-cursor"),
        watch("a cursor in the header that is gone", &header(gone), "cursor-gone"),
    ]
}

fn reads_of_many() -> Vec<Case> {
    let many = |name, body: &[u8], status, problem| with_json(name, "POST /read", body, status, problem);
    let valid = br#"{"keys": ["kept"]}"#;
    let list = |count: usize| (0..count).map(|index| format!("\"k{index}\"")).collect::<Vec<_>>().join(",");
    vec![
        many("many keys, not JSON", b"[", 400, "not-json"),
        many("many keys, none", br#"{"keys": []}"#, 422, "no-entries").member("field", "keys"),
        many("many keys, one empty", br#"{"keys": ["kept", ""]}"#, 422, "empty-key"),
        many("many keys, one twice", br#"{"keys": ["kept", "kept"]}"#, 422, "duplicate-key").member("key", "kept"),
        many("many keys, one a number", br#"{"keys": ["kept", 1]}"#, 422, "wrong-type"),
        many("many keys as an object", br#"{"keys": {"kept": null}}"#, 422, "wrong-type"),
        many("many keys with values", br#"{"values": {"kept": "changed"}}"#, 422, "unknown-field")
            .says("this call takes the field 'keys'"),
        many("too many keys", format!("{{\"keys\": [{}]}}", list(51)).as_bytes(), 413, "too-many-entries"),
        with_json("many keys and one in the query", "POST /read?key=kept", valid, 400, "unknown-parameter"),
    ]
}

fn draining() -> Vec<Case> {
    let put = |name, body: &[u8], status, problem| with_json(name, "PUT /draining", body, status, problem);
    let valid = br#"{"draining": true}"#;
    let without_type = message("PUT /draining", "", b"{}");
    vec![
        put("draining, not JSON", b"yes", 400, "not-json"),
        put("draining, alone", b"true", 422, "wrong-type").says("the request must be an object"),
        put("draining as a text", br#"{"draining": "true"}"#, 422, "wrong-type")
            .says("'draining' must be true or false"),
        put("draining, nothing", b"{}", 422, "missing-field").member("field", "draining"),
        put("draining twice", br#"{"draining": true, "draining": false}"#, 422, "duplicate-field"),
        put("draining with more", br#"{"draining": true, "now": true}"#, 422, "unknown-field"),
        case("draining, not said to be JSON", without_type, 415, Some("unsupported-content-type")),
        with_json("draining by the query", "PUT /draining?draining=true", valid, 400, "unknown-parameter"),
        with_json("POST of draining", "POST /draining", valid, 405, "method-not-allowed")
            .answers("allow", "GET,HEAD,PUT"),
    ]
}
