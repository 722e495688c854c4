//! Bytes, counters, collections and expiries in every view, and wrong clocks.

use causeway_testkit::redis::Client;
use causeway_testkit::{Clocks, Cluster};
use serde_json::json;

use super::driver::Browser;

const BASE64: &str = "iVBORw==";
const BYTES_SHOWN: &str = "4 bytes, not text: 89 50 4e 47";
/// Five and a half hours, which the page shows as `TIME_LEFT` for the next 29 minutes.
const TTL: u32 = 19_800;
const TIME_LEFT: &str = "expires in 5 h ";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn settling_keeps_bytes_and_their_expiry() {
    let browser = Browser::start().await;
    let cluster = Cluster::linked().await;
    cluster.until_acknowledged().await;
    browser.open(&cluster.nodes[0], "/#/feed").await;
    browser.until(".view", "Nothing yet").await;
    cluster.cut_all();
    cluster.api(0).write(json!({ "base64": { "avatar": BASE64 }, "add": { "visits": 40 }, "ttl": 3_000 })).await;
    cluster.api(1).write(json!({ "add": { "visits": 2 } })).await;
    cluster.api(2).write(json!({ "values": { "avatar": "none", "visits": "many" } })).await;
    cluster.heal();
    cluster.until_equal(3).await;
    browser.until(".entry", &format!("avatar = {BYTES_SHOWN} set to expire at ")).await;
    browser.until(".entry", "visits = 42 (sum of a counter)").await;

    browser.open(&cluster.nodes[0], "/#/conflicts").await;
    let counter = browser.until(".card", "42 (sum of a counter)").await;
    assert!(counter.contains("Resolving replaces the counter."), "{counter}");
    browser.click(".option label", BYTES_SHOWN).await;
    // If the expiry is renewed after the user has chosen a value, the form keeps the choice and shows the new expiry.
    cluster.api(1).write(json!({ "touch": ["avatar"], "ttl": TTL })).await;
    browser.until(".option:has(:checked)", TIME_LEFT).await;
    browser.pictures("values").await;
    browser.click(".card[data-key=avatar] button", "Resolve").await;
    browser.until("#announcement", "Resolved ").await;

    browser.open(&cluster.nodes[0], "/#/keys?key=avatar").await;
    browser.until(".held", BYTES_SHOWN).await;
    browser.until(".held", TIME_LEFT).await;
    browser.click(".one button", "Save").await;
    browser.until(".problem", "Nothing was saved.").await;
    let held = cluster.api(0).get("/keys/avatar?resolve=all&values=base64").await.json();
    let held: Vec<_> = held["siblings"].as_array().unwrap().iter().map(|sibling| &sibling["base64"]).collect();
    assert_eq!(held, [BASE64]);
    browser.assert_no_errors().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn collections_are_paged_and_followed() {
    let browser = Browser::start().await;
    let (cluster, ports) = causeway_testkit::redis::cluster(&[]).await;
    Client::connect(ports[0]).call(r#"HSET cart <b>tea</b> <img> photo "\xff\x00\r\n""#);
    browser.open(&cluster.nodes[0], "/#/keys?key=cart").await;
    let hash = browser.until(".held", "a hash of 2 fields").await;
    assert!(["<b>tea</b>", "<img>", "4 bytes, not text: ff 00 0d 0a"].iter().all(|it| hash.contains(it)), "{hash}");
    browser.until(".notice", "Saving replaces the hash.").await;
    Client::connect(ports[1]).call("HSET cart jam 2");
    browser.until(".elements", "jam").await;
    browser.picture("hash").await;

    browser.open(&cluster.nodes[0], "/#/feed").await;
    browser.until(".view", "in the feed").await;
    let members: Vec<_> = (0..150).map(|member| format!("m{member:03}")).collect();
    Client::connect(ports[0]).call(&format!("SADD tags {}", members.join(" ")));
    browser.until(".entry", "tags = a set of 150 members").await;
    browser.open(&cluster.nodes[0], "/#/keys?key=tags").await;
    assert!(!browser.until(".elements", "m099").await.contains("m100"));
    browser.click(".held button", "Next page").await;
    assert!(!browser.until(".elements", "m149").await.contains("m099"));
    browser.click(".held button", "Previous page").await;
    browser.until(".elements", "m000").await;
    browser.assert_no_errors().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn sorted_sets_lists_and_streams_are_shown_in_order() {
    let browser = Browser::start().await;
    let (cluster, ports) = causeway_testkit::redis::cluster(&[]).await;
    let mut client = Client::connect(ports[0]);
    let shown = async |text| browser.until(".elements", text).await.split_whitespace().collect::<String>();
    browser.open(&cluster.nodes[0], "/#/feed").await;
    browser.until(".view", "Nothing yet").await;
    client.call("ZADD board 2.5 <b>ann</b> -inf eve 0 bob; RPUSH jobs a <img> a");
    browser.until(".entry", "board = a sorted set of 3 members").await;
    browser.until(".entry", "jobs = a list of 3 elements").await;

    browser.open(&cluster.nodes[0], "/#/keys?key=board").await;
    assert_eq!(shown("eve").await, "eve-Infinitybob0<b>ann</b>2.5");
    browser.until(".notice", "Saving replaces the sorted set.").await;
    client.call("ZINCRBY board 7 bob");
    assert_eq!(shown("7").await, "eve-Infinity<b>ann</b>2.5bob7");
    browser.picture("sorted-set").await;

    browser.open(&cluster.nodes[0], "/#/keys?key=jobs").await;
    assert_eq!(shown("<img>").await, "a<img>a");
    client.call("RPUSH jobs a last");
    assert_eq!(shown("last").await, "a<img>aalast");
    browser.picture("list").await;

    client.call(r#"XADD log 1 <b> x; XADD log 2 f "\xff\x00\r\n"; XGROUP CREATE log g 0"#);
    browser.open(&cluster.nodes[0], "/#/keys?key=log").await;
    assert_eq!(shown("2-0").await, "1-0<b>:x2-0f:4bytes,nottext:ff000d0a");
    browser.until(".held", "a stream of 2 entries").await;
    browser.picture("stream").await;
    browser.assert_no_errors().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn wrong_clock_is_reported_and_remaining_ttl_stays_right() {
    let browser = Browser::start().await;
    let clocks = Clocks::install();
    clocks.set(0, 150 * 60);
    let cluster = Cluster::mesh_with(|id, launch| clocks.attach(id, launch)).await;
    cluster.until_acknowledged().await;
    cluster.api(1).write(json!({ "values": { "login": "ada" }, "ttl": TTL })).await;
    browser.run_in_every_page("{ const now = Date.now; Date.now = () => now() - 86_400_000 }").await;
    browser.open(&cluster.nodes[0], "/").await;
    let warning = browser.until(".warn[data-key=wrong-clock] h3", "ahead of the median").await;
    assert!(warning.contains("node0"), "{warning}");
    browser.picture("clock").await;

    browser.open(&cluster.nodes[0], "/#/keys?key=login").await;
    browser.until(".held", TIME_LEFT).await;
    browser.run("document.querySelector('#key-value').value = 'grace'", &[]).await;
    browser.click(".one button", "Save").await;
    let saved = browser.until(".held", "grace").await;
    assert!(saved.contains(TIME_LEFT), "{saved}");
    browser.picture("expiry").await;

    // The page shows the expiry although no write follows it.
    cluster.api(0).write(json!({ "touch": ["login"], "ttl": 2 })).await;
    browser.until_gone(".held", "expires in").await;
    browser.assert_no_errors().await;
}
