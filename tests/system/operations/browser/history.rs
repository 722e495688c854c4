//! The timeline shows a partition while it lasts and after it has healed.

use causeway_testkit::redis::ordered::{ORDERED, until_primary_among};
use causeway_testkit::redis::{RedisNode, cluster};

use super::driver::{Browser, Look};

/// Returns the left edge and the width of the bar of an event, as parts of its axis.
const BAR: &str = "const event = [...document.querySelectorAll('.past li')].find((it) => it.innerText.includes(arguments[0])); \
                   const [axis, bar] = ['svg', 'rect'].map((part) => event.querySelector(part).getBoundingClientRect()); \
                   return [(bar.left - axis.left) / axis.width, bar.width / axis.width]";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn healed_partition_stays_on_the_timeline() {
    let browser = Browser::start().await;
    let (cluster, _) = cluster(&[(ORDERED.0, "2"), ("CAUSEWAY_REDIS_ORDERED_MAJORITY", "1")]).await;
    let partitioned = until_primary_among(&cluster, &[0, 1, 2]).await;
    let (other, third) = ((partitioned + 1) % 3, (partitioned + 2) % 3);
    cluster.until_acknowledged().await;
    browser.open(&cluster.nodes[other], "/").await;
    browser.until(".past .primary", &format!("node{partitioned} became the primary.")).await;

    cluster.isolate(partitioned);
    cluster.api(partitioned).set("cart", "tea").await;
    cluster.api(other).set("cart", "jam").await;
    let successor = until_primary_among(&cluster, &[other, third]).await;
    for node in [other, partitioned] {
        cluster.api(node).until_lasting_finding("unreachable").await;
    }
    browser.until(".past .ongoing", &format!("node{partitioned} has been unreachable for ")).await;
    assert!(browser.texts(".past .ended strong").await.is_empty());
    cluster.heal();

    let partition = format!("node{partitioned} was unreachable for ");
    browser.until(".past .primary", &format!("node{successor} became the primary.")).await;
    browser.until("#verdict[data-level=warn]", "1 warning.").await;
    for look in [Look::Light, Look::Phone] {
        browser.look(look).await;
        let sentence = browser.until(".past .bad strong", &partition).await;
        let seconds: u32 = sentence[partition.len()..].split_whitespace().next().unwrap().parse().unwrap();
        assert!(seconds >= 3 || sentence.contains("min"), "{sentence}");
        let [left, width]: [f64; 2] = serde_json::from_value(browser.run(BAR, &[&partition]).await).unwrap();
        assert!(left > 0.0 && width > 0.01 && left + width < 1.001, "{left} {width}");
    }
    browser.pictures("history").await;
    browser.click(".past a", "See the conflicts").await;
    browser.until(".card", "cart").await;

    browser.open(&cluster.nodes[partitioned], "/").await;
    browser
        .until(".past .bad strong", &format!("node{partitioned} was partitioned from node{}", other.min(third)))
        .await;
    browser.assert_no_errors().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn durations_keep_their_seconds_and_nodes_have_one_name() {
    let (browser, node) = (Browser::start().await, RedisNode::start(&[]).await);
    browser.open(&node.process, "/").await;
    let durations =
        "return import('./console/words.js').then((words) => [59_400, 60_000, 115_000].map(words.duration).join())";
    assert_eq!(browser.run(durations, &[]).await.as_str().unwrap().replace('\u{a0}', " "), "59 s,1 min,1 min 55 s");
    for (sentence, shown) in [
        ("Node 0 is unreachable from nodes 1, 2 and 10.", "node0 is unreachable from node1, node2 and node10."),
        ("At node 1, 25 writes wait.", "At node1, 25 writes wait."),
        ("Each of the nodes 0 and 1 reads /data/node 2.", "Each of node0 and node1 reads /data/node 2."),
    ] {
        let named = "return import('./console/words.js').then((words) => words.withNodeNames(arguments[0]))";
        assert_eq!(browser.run(named, &[sentence]).await, shown);
    }
}
