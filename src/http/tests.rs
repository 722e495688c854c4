#![allow(clippy::unwrap_used)]

use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method};
use causeway_protocol::causality::WallMs;
use causeway_protocol::types::{Change, MAX_TTL_MS, Ttl};
use proptest::prelude::*;

use super::common::view::{ValueBudget, time};
use super::common::{encoding, headers, json, query, ttl};
use super::data::session;
use super::*;

fn with(name: HeaderName, values: &[&str]) -> HeaderMap {
    values.iter().map(|value| (name.clone(), HeaderValue::from_str(value).unwrap())).collect()
}

#[test]
fn a_query_is_decoded_as_a_form() {
    let [a, b] = query::params(Some("b=1+2%2B%263&a=%C3%BC"), ["a", "b"]).unwrap();
    assert_eq!((a.as_deref(), b.as_deref()), (Some("ü"), Some("1 2+&3")));
    let [a] = query::params(Some("a=b=c"), ["a"]).unwrap();
    assert_eq!(a.as_deref(), Some("b=c"));
    assert_eq!(query::params(None, ["a"]).unwrap(), [None]);
}

proptest! {
    #[test]
    fn any_text_passes_through_a_query(text in ".{0,40}|\\PC{0,40}") {
        let encoded: String = percent_encoding::utf8_percent_encode(&text, percent_encoding::NON_ALPHANUMERIC).collect();
        let query = format!("a={encoded}");
        let [decoded] = query::params(Some(&query), ["a"]).unwrap();
        prop_assert_eq!(decoded.unwrap(), text);
    }

    #[test]
    fn no_query_panics(query in "[a%+&=0-9f ]{0,20}|.{0,20}") {
        let _ = query::params(Some(&query), ["a", "key"]);
    }

    #[test]
    fn body_parser_never_panics_or_alters_entries(body in json_like()) {
        let limits = HttpLimits { key_bytes: 4, value_bytes: 4, entries: 3, ..HttpLimits::default() };
        let _ = json::keys(&body, &limits);
        let _ = json::flag(&body, "draining");
        if let Ok(entries) = json::changes(&body, &limits) {
            let said: serde_json::Value = serde_json::from_str(&body).unwrap();
            let said = said["values"].as_object().unwrap();
            prop_assert_eq!(entries.len(), said.len());
            for (key, change) in entries {
                prop_assert!(!key.is_empty() && key.len() <= 4);
                prop_assert_eq!(&said[&*key], &serde_json::Value::from(change.value().and_then(|value| value.text())));
            }
        }
    }

    #[test]
    fn truncated_body_is_refused(cut in 0..32_usize) {
        let body = r#"{"values": {"a": "b", "c": null}}"#;
        prop_assert!(json::changes(&body[..cut], &HttpLimits::default()).is_err());
    }
}

/// Nearly valid bodies.
fn json_like() -> impl Strategy<Value = String> {
    let scalar = prop_oneof![
        Just("null".to_owned()),
        Just("true".to_owned()),
        Just("1.5e3".to_owned()),
        "\"[a-zü\\\\]{0,6}\"",
        Just("[[]]".to_owned()),
        Just("{\"a\": {}}".to_owned()),
    ];
    let entry = ("[ab]{0,5}", scalar).prop_map(|(key, value)| format!("\"{key}\": {value}"));
    let object = prop::collection::vec(entry, 0..5).prop_map(|entries| format!("{{{}}}", entries.join(",")));
    let field = ("values|keys|other", object).prop_map(|(name, value)| format!("\"{name}\": {value}"));
    prop::collection::vec(field, 0..3).prop_map(|fields| format!("{{{}}}", fields.join(",")))
}

#[test]
fn json_is_preferred_only_when_named_and_rated_higher() {
    for (accept, json) in [
        (&["application/json"][..], true),
        (&["text/plain", "application/json"], false),
        (&["text/plain;q=0.9", "application/json"], true),
        (&["application/json ; q=0.5 , text/plain;q=0.4"], true),
        (&["application/json;q=nonsense"], false),
        (&["application/*"], true),
        (&["text/*", "application/json;q=0.5"], false),
        (&["text/plain;q=0.1", "text/*", "application/json;q=0.5"], true),
        (&["text/html", "application/json;q=0.5", "*/*;q=0.4"], true),
        (&["*/*", "text/plain;q=0.5"], true),
        (&[], false),
    ] {
        assert_eq!(headers::wants_json(&with(ACCEPT, accept)), json, "{accept:?}");
    }
}

#[test]
fn utf8_json_content_types_are_accepted() {
    for (given, taken) in [
        (&["application/json"][..], true),
        (&["application/json;charset=utf-8"], true),
        (&["application/json; CHARSET=\"utf-8\"; v=1"], true),
        (&["application/json; charset"], false),
        (&["application/jsonp"], false),
        (&[], false),
        (&["application/json", "application/json"], false),
    ] {
        assert_eq!(headers::json_body(&Method::PATCH, &with(CONTENT_TYPE, given)).is_ok(), taken, "{given:?}");
    }
}

#[test]
fn first_wait_preference_is_used() {
    for (prefer, seconds) in [
        (&[][..], 2.0),
        (&["return=minimal"], 2.0),
        (&["wait=5"], 5.0),
        (&["return=minimal, wait=0.25; foo"], 0.25),
        (&["x", "Wait = 3", "wait=4"], 3.0),
        (&["wait=0"], 0.0),
        (&["wait=31"], 30.0),
    ] {
        let wait = session::wait(&with(HeaderName::from_static("prefer"), prefer), &HttpOptions::default());
        assert_eq!(wait.as_secs_f64(), seconds, "{prefer:?}");
    }
}

#[test]
fn value_budget_admits_first_value_and_stops_at_overflow() {
    let mut budget = ValueBudget::new(10);
    assert!(budget.takes(100));
    assert!(budget.takes(0));
    assert!(!budget.takes(1));
    let mut budget = ValueBudget::new(10);
    assert!(budget.takes(4) && budget.takes(6));
    assert!(!budget.takes(1) && !budget.takes(1));
}

#[test]
fn times_are_rfc_3339() {
    assert_eq!(time(WallMs(1_795_529_291_532)), "2026-11-24T14:08:11.532Z");
    // A peer's clock can show any time.
    assert_eq!(time(WallMs(u64::MAX)), "9999-12-31T23:59:59.999Z");
}

#[test]
fn long_text_is_truncated_at_a_character_boundary() {
    assert_eq!(problem::shown("short"), "short");
    let cut = problem::shown(&"ü".repeat(2000));
    assert!(cut.len() < 1100 && cut.ends_with('…'));
}

#[test]
fn base64_variants_are_accepted() {
    for text in ["+/+//w==", "+/+//w", "-_-__w", "+/+/\r\n/w==\n"] {
        assert_eq!(encoding::decode_base64(text).unwrap(), b"\xfb\xff\xbf\xff", "{text}");
    }
}

#[test]
fn ttl_is_rounded_up_to_milliseconds() {
    for (seconds, millis) in [(1e-300, 1), (0.0011, 2), (2.007, 2_007), (315_619_200.0, MAX_TTL_MS)] {
        assert_eq!(ttl::of_seconds(seconds), Some(Ttl::Millis(millis)));
    }
    assert_eq!(ttl::of_seconds(315_619_200.001), None);
}

#[test]
fn add_uses_the_ttl_of_its_request() {
    // Generated clients send the fields that they don't use as empty ones.
    for (more, ttl) in [
        (r#""values": {}, "touch": []"#, None),
        (r#""ttl": null"#, Some(Ttl::Unlimited)),
        (r#""ttl": 1"#, Some(Ttl::Millis(1_000))),
    ] {
        let changes = json::changes(&format!(r#"{{{more}, "add": {{"n": 2.0}}}}"#), &HttpLimits::default());
        assert_eq!(changes.unwrap(), [("n".into(), Change::Add(causeway_protocol::types::Add::new(2, ttl)))]);
    }
}
