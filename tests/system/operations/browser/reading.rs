//! What the key's page shows of a value is true and whole, and a save without an edit changes no byte.

use base64::prelude::{BASE64_STANDARD, Engine};
use causeway_testkit::Random;
use causeway_testkit::redis::{Client, RedisNode, cluster};
use serde_json::json;

use super::driver::Browser;
use super::keys::{choose, enter};

/// What browsers, JSON or decoders may change: line ends, control characters, a byte order mark, a combining accent, invalid UTF-8.
const PIECES: [&[u8]; 20] = [
    b"a",
    b"word",
    b" ",
    b"\t",
    b"\n",
    b"\r",
    b"\r\n",
    b"\0",
    b"\x1b",
    b"\\n",
    b"\"",
    b"&amp;",
    b"{\"a\": 1.0}",
    "\u{feff}".as_bytes(),
    "e\u{301}".as_bytes(),
    "\u{85}".as_bytes(),
    "\u{2028}".as_bytes(),
    "\u{fffd}\u{1f375}".as_bytes(),
    b"\xff",
    b"\xed\xa0\x80",
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn random_values_keep_their_bytes_when_saved_unedited() {
    let mut random = Random::new(Random::seed("console values"));
    let (browser, node) = (Browser::start().await, RedisNode::start(&[]).await);
    let api = &node.process.api;
    let mixed = |_| (0..random.below(5)).flat_map(|_| random.pick(&PIECES).unwrap().to_vec()).collect();
    let values: Vec<Vec<u8>> = PIECES.map(Vec::from).into_iter().chain((0..60).map(mixed)).collect();
    browser.open(&node.process, "/#/keys").await;
    let mut saved = 0;
    for (number, value) in values.iter().enumerate() {
        let (key, base64) = (format!("value{number:02}"), BASE64_STANDARD.encode(value));
        api.write(json!({ "base64": { &key: base64 } })).await;
        browser.run("location.hash = `#/keys?key=${arguments[0]}`", &[&key]).await;
        browser.until(".one:has(.held) h2", &key).await;
        browser.click(".one button", "Save").await;
        if browser.texts(".one .problem").await.is_empty() {
            browser.until("#announcement", &format!("Saved {key}")).await;
            saved += 1;
        }
        let held = api.get(&format!("/keys/{key}?resolve=all&values=base64")).await.json();
        assert_eq!(held["siblings"][0]["base64"], base64, "{}", value.escape_ascii());
    }
    assert!((12..values.len() - 7).contains(&saved), "{saved} values were editable");
    browser.assert_no_errors().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn bytes_are_shown_in_hex_and_downloaded() {
    /// Keeps the file that the page offers.
    const KEEP_FILE: &str =
        "{ const real = URL.createObjectURL; URL.createObjectURL = (blob) => real(window.file = blob) }";
    const READ_FILE: &str = "return file.arrayBuffer().then((bytes) => [...new Uint8Array(bytes)])";
    let (browser, node) = (Browser::start().await, RedisNode::start(&[]).await);
    let photo = Vec::from_iter((0..=255).cycle().take((64 << 10) + 1));
    node.process.api.write(json!({ "base64": { "photo": BASE64_STANDARD.encode(&photo) } })).await;
    node.client().call("SETBIT days 17 1");
    node.process.api.set("php", "s:7:\0*\0name").await;
    browser.run_in_every_page(KEEP_FILE).await;
    for (key, shown, bytes) in [
        ("days", "3 bytes, not text: 00 00 40", &b"\0\0\x40"[..]),
        ("php", r"s:7:\x00*\x00name (with escapes)", b"s:7:\0*\0name"),
        ("photo", "the first 65,536 bytes", &photo),
    ] {
        browser.open(&node.process, &format!("/#/keys?key={key}")).await;
        browser.until(".held", shown).await;
        browser.click(".held button", "Download").await;
        assert_eq!(browser.run(READ_FILE, &[]).await, json!(bytes));
    }
    let dump =
        browser.until(".hex.all", "0040  40 41 42 43 44 45 46 47 48 49 4a 4b 4c 4d 4e 4f  @ABCDEFGHIJKLMNO").await;
    assert_eq!(dump.lines().count(), 4_096);
    browser.pictures("hex").await;
    browser.assert_no_errors().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn large_value_is_shown_as_loading_until_it_arrives() {
    /// Holds back the reads of values until the test calls `release()`.
    const HOLD_READS: &str = "{ const held = new Promise((resume) => window.release = resume); const real = fetch; \
                              window.fetch = async (url, options) => { if (url.startsWith('./read')) await held; \
                              return real(url, { ...options, signal: url.startsWith('./read') ? null : options.signal }) } }";
    let (browser, node) = (Browser::start().await, RedisNode::start(&[]).await);
    node.process.api.set("report", &"a line\n\n".repeat(1 << 15)).await;
    browser.run_in_every_page(HOLD_READS).await;
    browser.open(&node.process, "/#/keys?key=report").await;
    browser.until(".one .loading", "Loading the value (256 KiB)").await;
    browser.picture("loading").await;
    browser.run("release()", &[]).await;
    browser.until(".held", "all 262,144 characters").await;
    assert!(browser.texts(".one .loading").await.is_empty());
    browser.assert_no_errors().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn losing_value_of_a_field_is_shown_until_the_next_write() {
    let browser = Browser::start().await;
    let (cluster, ports) = cluster(&[]).await;
    cluster.until_acknowledged().await;
    cluster.cut_all();
    Client::connect(ports[0]).call("HSET user mail <b>old</b> name ann");
    Client::connect(ports[2]).call("HSET user mail new");
    cluster.heal();
    cluster.until_converged().await;
    browser.open(&cluster.nodes[1], "/#/keys?key=user").await;
    browser.until(".lost-value", "It hides a concurrent value: <b>old</b>").await;
    browser.until(".lost-value", "written on node0").await;
    browser.pictures("lost-value").await;
    Client::connect(ports[1]).call("HSET user mail newer");
    browser.until_gone(".elements", "old").await;
    browser.assert_no_errors().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn collections_are_searched_and_read_from_their_end() {
    let (browser, node) = (Browser::start().await, RedisNode::start(&[]).await);
    let mut client = node.client();
    client.call_in_batches("HSET users", (0..25_000).map(|number| format!("user:{number:05} {number}")));
    client.call_in_batches("RPUSH jobs", (0..250).map(|number| format!("job{number:03}")));
    client.call("XADD log 1 f first; XADD log 2 f last");

    browser.open(&node.process, "/#/keys?key=users").await;
    browser.until(".elements", "user:00099").await;
    // The second search needs three requests.
    for (sought, last, count) in [("user:1234", "user:12349", 10), ("*r:24999", "user:24999", 1)] {
        enter(&browser, ".element-tools input", sought).await;
        browser.until(".elements li:last-child", last).await;
        assert_eq!(browser.texts(".elements li").await.len(), count);
    }
    browser.pictures("field-search").await;

    for (key, direction, first) in [("log", "Newest first", "last"), ("jobs", "From the tail", "job249")] {
        browser.open(&node.process, &format!("/#/keys?key={key}")).await;
        browser.until(".element-tools", direction).await;
        choose(&browser, ".element-tools select", direction).await;
        browser.until(".elements li:first-child", first).await;
    }
    browser.click(".held button", "Next page").await;
    browser.until(".elements li:first-child", "job149").await;
    browser.assert_no_errors().await;
}
