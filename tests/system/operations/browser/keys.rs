//! The view of keys: its list and searches, binary names, JSON, groups, expiries, and a phone's screen.

use causeway_testkit::redis::caches::CACHE;
use causeway_testkit::redis::ordered::{MAJORITY, ORDERED};
use causeway_testkit::redis::{BINARY, Client, RedisNode, cluster};
use causeway_testkit::until;
use serde_json::json;

use super::driver::{Browser, Key, Look};
use super::settle::conflict;

/// Chooses an option of a list, as a user does.
pub(super) async fn choose(browser: &Browser, list: &str, value: &str) {
    let script = "const list = document.querySelector(arguments[0]); list.value = arguments[1]; \
                  list.dispatchEvent(new Event('change'))";
    browser.run(script, &[list, value]).await;
}

/// Types over the text of a field, and sends its form.
pub(super) async fn enter(browser: &Browser, field: &str, text: &str) {
    browser.run("const field = document.querySelector(arguments[0]); field.value = ''; field.focus()", &[field]).await;
    browser.keys(text).await;
    browser.press(Key::Enter).await;
}

/// Waits until the elements that match have these texts, apart from their white space.
async fn until_texts(browser: &Browser, selector: &str, wanted: &[&str]) {
    let words = |text: &String| Vec::from_iter(text.split_whitespace()).join(" ");
    let shown = async || Vec::from_iter(browser.texts(selector).await.iter().map(words));
    let is_wanted = async || (shown().await == wanted).then_some(());
    until(is_wanted, async || format!("not {wanted:?} but {:?}", shown().await)).await;
}

async fn until_lists(browser: &Browser, names: &[&str]) {
    until_texts(browser, ".key-list a.key", names).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn list_shows_the_type_size_and_expiry() {
    let (browser, node) = (Browser::start().await, RedisNode::start(&[]).await);
    node.client().call("SET a hello EX 604000; INCRBY b 12; HSET c f 1 g 2; ZADD d 1 m; XADD e 1 f v; XADD e 2 f v");
    browser.open(&node.process, "/#/keys").await;
    let rows = [
        "a string 5 B in 6 days",
        "b counter 2 B –",
        "c hash 2 fields –",
        "d sorted set 1 member –",
        "e stream 2 entries –",
    ];
    until_texts(&browser, ".key-list tbody tr", &rows).await;
    browser.pictures("key-list").await;

    browser.click(".key-list a", "c").await;
    node.client().call("HSET c h 3");
    browser.until(".key-list tr.current", "3 fields").await;
    browser.assert_no_errors().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn binary_names_are_shown_and_typed_with_escapes() {
    let (browser, node) = (Browser::start().await, RedisNode::start(&[]).await);
    let mut client = node.client();
    let names: [(&[u8], &str); 7] = [
        (b"\xac\xed\x00\x05t", r"\xac\xed\x00\x05t"),
        (b"\x1aFF", r"\x1aFF"),
        (b"\x1a\xff", r"\x1a\xff"),
        (b"\xe2\x82 \xe2\x82\xac\xed\xa0\x80", r"\xe2\x82 €\xed\xa0\x80"),
        (b"a\\xff\n", r"a\\xff\n"),
        (b"db1/a", r"db1\x2fa"),
        (b"[*?]", "[*?]"),
    ];
    browser.open(&node.process, "/#/keys").await;
    for (name, readable) in names {
        client.ask(&[b"SET", name, readable.as_bytes()]);
    }
    for (_, readable) in names {
        enter(&browser, "#key-search", readable).await;
        until_lists(&browser, &[readable]).await;
        enter(&browser, "#new-key", readable).await;
        until_texts(&browser, ".one h2, .held bdi", &[readable, readable]).await;
    }
    client.ask(&[b"HSET", b"", b"\xac\xedname", b"ann"]);
    browser.open(&node.process, "/#/keys").await;
    browser.click(".key-list a", "(empty)").await;
    browser.until(".elements", r"\xac\xedname").await;
    browser.pictures("binary-names").await;
    browser.assert_no_errors().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn search_by_pattern_goes_on_past_pages_without_a_match() {
    let (browser, node) = (Browser::start().await, RedisNode::start(&[]).await);
    let mut client = node.client();
    client.call_in_batches("MSET", (0..25_000).map(|number| format!("user:{number:05} 1")));
    client.ask(&[b"MSET", b"\xffa", b"1", b"a*b", b"1", b"acb", b"1"]);
    browser.open(&node.process, "/#/keys?prefix=user").await;
    browser.until("#key-count", "100 keys so far.").await;
    browser.click(".all-keys button", "Search further").await;
    browser.until("#key-count", "200 keys so far.").await;
    browser.click(".key-list a", "user:00150").await;
    browser.until(".one h2", "user:00150").await;
    assert_eq!(browser.texts(".key-list a.key").await.len(), 200, "the list keeps its pages");

    choose(&browser, "#key-mode", "match").await;
    for (pattern, names) in [
        ("*[02]4999", &["user:04999", "user:24999"][..]),
        ("a*b", &["a*b", "acb"]),
        (r"a\*b", &["a*b"]),
        (r"\xff?", &[r"\xffa"]),
    ] {
        enter(&browser, "#key-search", pattern).await;
        until_lists(&browser, names).await;
    }
    enter(&browser, "#key-search", "*none").await;
    browser.until("#key-count", "No key matches this pattern.").await;
    browser.assert_no_errors().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn database_shows_its_kind_and_ordered_keys_have_a_warning() {
    const WARNING: &str = "Database 2 is ordered, but a change from this page is not.";
    let browser = Browser::start().await;
    let (cluster, ports) = cluster(&[ORDERED, MAJORITY, CACHE, ("CAUSEWAY_REDIS_SESSIONS", "4")]).await;
    Client::connect(ports[0]).call("SELECT 1; SET page html; SELECT 3; SET cart tea; SELECT 4; SET visit ann");
    cluster.api(0).set("db2/lock", "ann").await;
    cluster.api(0).until_shows("/keys?database=1", |page| page["database_kind"] == "cache").await;
    cluster.api(0).until_shows("/keys?database=4", |page| page["database_kind"] == "sessions").await;
    browser.open(&cluster.nodes[0], "/#/keys").await;
    browser.until("#key-count", "This database has no key.").await;
    for (database, kind, name) in [
        ("1", "is a cache", "page"),
        ("3", "is active-active", "cart"),
        ("4", "is a session database", "visit"),
        ("2", "is ordered", "lock"),
    ] {
        choose(&browser, "#key-database", database).await;
        browser.until("#database-kind", &format!("Database {database} {kind}")).await;
        until_lists(&browser, &[name]).await;
        browser.click(".key-list a", name).await;
        browser.until(".one h2", &format!("db{database}/{name}")).await;
        browser.until(".expiry", "never expires").await;
        assert!(database == "2" || !browser.text().await.contains("a change from this page is not"));
    }
    browser.until(".one .notice", WARNING).await;
    browser.pictures("ordered-key").await;

    // Links of earlier releases name only stored keys and prefixes.
    for path in ["/#/keys?key=db3/cart", "/#/keys?prefix=db3/ca"] {
        browser.open(&cluster.nodes[0], path).await;
        until_lists(&browser, &["cart"]).await;
    }
    conflict(&cluster, "db2/job", ["a", "b"]).await;
    browser.click("nav a", "Conflicts").await;
    browser.until(".card .notice", WARNING).await;
    browser.assert_no_errors().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn key_of_a_default_database_has_no_warning() {
    let browser = Browser::start().await;
    let node = RedisNode::start(&[]).await;
    node.client().call("SET lock ann");
    browser.open(&node.process, "/").await;
    browser.until("#ordered", "This node runs all Redis writes.").await;
    browser.open(&node.process, "/#/keys?key=lock").await;
    browser.until("#key-database", "0, ordered").await;
    browser.until(".expiry", "never expires").await;
    assert!(!browser.text().await.contains("a change from this page is not"));
    browser.assert_no_errors().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn json_is_formatted_without_a_change() {
    const STORED: &str = r#"{"id":12345678901234567890123,"2":1.10,"a":[{},"<b>,\"{:"],"a":1E+400}"#;
    const FORMATTED: &str = r#"{
  "id": 12345678901234567890123,
  "2": 1.10,
  "a": [
    {},
    "<b>,\"{:"
  ],
  "a": 1E+400
}"#;
    let (browser, node) = (Browser::start().await, RedisNode::start(&[]).await);
    let api = &node.process.api;
    api.set("order", STORED).await;
    api.set("broken", r#"{"id":1,}"#).await;
    node.client().ask(&[b"RPUSH", b"jobs", STORED.as_bytes()]);
    browser.open(&node.process, "/#/keys?key=order").await;
    assert_eq!(browser.until(".held .all", "id").await, FORMATTED);
    browser.pictures("json").await;
    browser.click(".one button", "Save").await;
    browser.until("#announcement", "Saved order").await;
    assert_eq!(api.read("order").await.as_deref(), Some(STORED));

    browser.click(".key-list a", "broken").await;
    assert!(!browser.until(".held", r#"{"id":1,}"#).await.contains("JSON"));
    browser.click(".key-list a", "jobs").await;
    browser.click(".elements summary", "formatted JSON").await;
    assert_eq!(browser.until(".elements .all", "id").await, FORMATTED);
    browser.assert_no_errors().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn stream_shows_and_follows_its_groups() {
    let (browser, node) = (Browser::start().await, RedisNode::start(&[]).await);
    let mut client = node.client();
    client.call("XADD jobs 1 f v; XADD jobs 2 f v; XADD jobs 3 f v");
    browser.open(&node.process, "/#/keys?key=jobs").await;
    browser.until(".groups", "The stream has none.").await;
    client.call(&format!("XGROUP CREATE jobs <b>mail</b> 0; XGROUP CREATE jobs {BINARY} $"));
    client.call("XREADGROUP GROUP <b>mail</b> ann COUNT 2 STREAMS jobs >");
    until_texts(&browser, ".groups tbody tr", &["<b>mail</b> 1 2 1 2-0", r"\xff\x00\r\n 0 0 0 3-0"]).await;
    browser.pictures("groups").await;
    browser.assert_no_errors().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn collection_gets_an_expiry_loses_it_and_is_deleted() {
    let (browser, node) = (Browser::start().await, RedisNode::start(&[]).await);
    let mut client = node.client();
    client.call("SELECT 4; HSET cart tea 1");
    browser.open(&node.process, "/#/keys?key=db4/cart").await;
    browser.until(".expiry", "The key never expires.").await;
    choose(&browser, ".expiry select", "days").await;
    enter(&browser, "#key-ttl", "9999").await;
    browser.until(".expiry .problem", "ten years").await;
    enter(&browser, "#key-ttl", "3.5").await;
    browser.until(".expiry", "The key expires in 3 days.").await;
    browser.until(".key-list tr.current", "in 3 days").await;
    assert!((300_000..=302_400).contains(&client.call("TTL cart").as_i64().unwrap()));

    browser.click(".expiry button", "Remove the expiry").await;
    browser.until(".expiry", "The key never expires.").await;
    client.expect("TTL cart; HGET cart tea", json!([-1, "1"]));

    browser.click(".one button", "Delete…").await;
    browser.click(".one button.danger", "Delete").await;
    browser.until("#key-count", "This database has no key.").await;
    assert_eq!(client.call("EXISTS cart"), 0);
    browser.assert_no_errors_but(&["422 (Unprocessable"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn tapped_key_opens_in_sight_on_a_phone() {
    let (browser, node) = (Browser::start().await, RedisNode::start(&[]).await);
    node.client().call_in_batches("MSET", (0..90).map(|number| format!("key{number:02} value{number}")));
    let is_in_sight = async |selector| {
        let script = "const { top, bottom, height } = document.querySelector(arguments[0]).getBoundingClientRect(); \
                      return height > 0 && top >= 0 && bottom <= innerHeight";
        browser.run(script, &[selector]).await == true
    };
    browser.look(Look::Phone).await;
    browser.open(&node.process, "/#/keys").await;
    browser.until(".key-list", "key70").await;
    let link = "tr[data-key=key70] a";
    browser.run("document.querySelector(arguments[0]).scrollIntoView()", &[link]).await;
    browser.click(link, "key70").await;
    browser.until(".held", "value70").await;
    assert!(is_in_sight(".one h2").await && is_in_sight(".held").await);

    browser.click(".back a", "All keys").await;
    browser.until(".key-list", "key70").await;
    assert!(is_in_sight(link).await, "the list is where the user left it");
    browser.assert_no_errors().await;
}
