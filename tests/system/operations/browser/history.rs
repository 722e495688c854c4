//! The time line tells of a partition that has healed.

use causeway_testkit::redis::cluster;
use causeway_testkit::redis::ordered::{ORDERED, until_primary_among};

use super::driver::{Browser, Look};

/// Returns the left edge and the width of the bar of an event, as parts of its axis.
const BAR: &str = "const event = [...document.querySelectorAll('.past li')].find((it) => it.innerText.includes(arguments[0])); \
                   const [axis, bar] = ['svg', 'rect'].map((part) => event.querySelector(part).getBoundingClientRect()); \
                   return [(bar.left - axis.left) / axis.width, bar.width / axis.width]";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn healed_partition_stays_on_the_time_line() {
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
    browser.until(".finding", &format!("Node {partitioned} is unreachable")).await;
    assert!(browser.texts(".past strong").await.is_empty());
    cluster.heal();

    let partition = format!("node{partitioned} was cut off for ");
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
    browser.until(".past .bad strong", &format!("node{partitioned} was cut off from node{}", other.min(third))).await;
    browser.assert_no_errors().await;
}
