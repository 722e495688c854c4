//! An open page makes traces only for the user's writes.

use causeway_testkit::otlp::Collector;
use causeway_testkit::redis::RedisNode;
use rustix::process::Signal;

use super::driver::Browser;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn only_the_writes_of_the_page_are_traced() {
    let (browser, collector) = (Browser::start().await, Collector::bind("127.0.0.1:0").await);
    let mut node = RedisNode::start(&[("OTEL_EXPORTER_OTLP_ENDPOINT", &collector.endpoint())]).await;
    node.client().call("HSET cart tea 1");
    for (path, selector, text) in [
        ("/", "#verdict", "All is well"),
        ("/#/conflicts", ".view", "No key has a conflict."),
        ("/#/feed", ".view", "in the feed"),
        ("/#/keys?key=cart", ".elements", "tea"),
        ("/#/keys?key=motto", ".one", "It has no value."),
    ] {
        browser.open(&node.process, path).await;
        browser.until(selector, text).await;
    }
    browser.click(".one button", "Save").await;
    browser.click("#announcement a[href^='#/write']", "").await;
    browser.until(".view", "motto").await;

    // A node exports all its spans before it ends.
    node.process.signal(Signal::TERM);
    assert!(node.process.ended().await.success());
    let spans = collector.spans();
    let requests = spans.iter().filter(|span| span.attributes.contains_key("http.request.method"));
    assert_eq!(Vec::from_iter(requests.map(|span| &span.name)), ["PATCH /set"]);
}
