//! Values that merge by themselves are no conflicts, and the page destroys none without a confirmation.

use causeway_testkit::redis::hyperloglogs::add_concurrently;
use causeway_testkit::redis::{Client, cluster, expect_everywhere};
use serde_json::json;

use super::driver::Browser;
use super::settle::conflict;

/// Clicks a form's button, and checks that the page sends the form only after the user has confirmed.
async fn submit_with_confirmation(browser: &Browser, form: &str, button: &str) {
    browser.click(&format!("{form} button"), button).await;
    let focused = browser.run("return document.activeElement.matches('[type=checkbox]:invalid')", &[]).await;
    assert_eq!(focused, true, "the page did not ask");
    assert!(!browser.requested().await.iter().any(|url| url.ends_with("/set")));
    browser.click(&format!("{form} label"), "Replace it on all nodes").await;
    browser.click(&format!("{form} button"), button).await;
    browser.until("#announcement", "by the write").await;
    browser.click("#announcement button", "OK").await;
    assert!(browser.requested().await.iter().any(|url| url.ends_with("/set")));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn concurrent_hyperloglogs_are_no_conflict_to_settle() {
    let browser = Browser::start().await;
    let (cluster, ports) = cluster(&[]).await;
    add_concurrently(&cluster, ports, &["visitors"]).await;
    conflict(&cluster, "cart", ["tea", "jam"]).await;
    cluster.until_converged().await;
    browser.open(&cluster.nodes[1], "/#/conflicts").await;
    browser.until(".card", "cart").await;
    assert_eq!(browser.texts(".card").await.len(), 1);
    browser.until("#verdict", "1 key has conflicting values.").await;

    browser.click(".option label", "tea").await;
    browser.click(".card button", "Resolve").await;
    browser.until(".view", "No key has a conflict.").await;
    browser.until_gone("#verdict", "conflicting").await;
    browser.open(&cluster.nodes[1], "/#/keys?key=visitors").await;
    browser.until(".several", "Redis clients see their union, of about 1,191 elements.").await;
    browser.until(".key-list", "about 1,191 elements").await;
    browser.pictures("hyperloglog").await;
    expect_everywhere(&cluster, ports, "PFCOUNT visitors", json!([1_191])).await;
    browser.assert_no_errors().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn saving_over_a_merging_value_needs_a_confirmation() {
    let browser = Browser::start().await;
    let (cluster, ports) = cluster(&[]).await;
    let mut client = Client::connect(ports[0]);
    client.call("HSET hash f v; SADD set m; ZADD sorted 1 m; RPUSH list e; XADD stream 1 f v; INCR counter; PFADD HyperLogLog e");
    for key in ["hash", "set", "sorted", "list", "stream", "counter", "HyperLogLog"] {
        browser.open(&cluster.nodes[0], &format!("/#/keys?key={key}")).await;
        browser.until(".notice", &format!("Saving replaces the {key}")).await;
        browser.run("document.querySelector('#key-value').value = 'text'", &[]).await;
        submit_with_confirmation(&browser, ".one", "Save").await;
        assert_eq!(client.call(&format!("GET {key}")), "text");
    }
    browser.assert_no_errors().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn settling_over_a_merging_value_needs_a_confirmation() {
    let browser = Browser::start().await;
    let (cluster, ports) = cluster(&[]).await;
    add_concurrently(&cluster, ports, &["mixed"]).await;
    browser.open(&cluster.nodes[0], "/#/conflicts").await;
    browser.until(".notice", "Resolving replaces the HyperLogLog.").await;
    let disabled = browser.texts(".option:has(:disabled) label").await;
    assert_eq!(disabled.len(), 2);
    assert!(disabled.iter().all(|label| label.starts_with("a HyperLogLog of about ")), "{disabled:?}");
    browser.click(".option label", "text").await;
    browser.picture("confirmation").await;
    submit_with_confirmation(&browser, ".card", "Resolve").await;
    expect_everywhere(&cluster, ports, "GET mixed", json!(["text"])).await;
    browser.assert_no_errors().await;
}
