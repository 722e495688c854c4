//! For a reader who has never seen the page: screenshots of a partition, questions, and the answers from what the test
//! did.

use std::fs;

use causeway_testkit::Cluster;
use serde_json::Value;

use super::driver::{Browser, kept};
use super::settle::conflict;

const QUESTIONS: &str = "\
Look at reader-cluster.png, reader-heal.png and reader-conflicts.png: three pictures of one page, made one after the other.
Answer from them alone.

1. Which node is unreachable?
2. Since when?
3. How much waits for it, from the node whose page this is?
4. Which keys hold conflicting values?
5. Who wrote each of these values?
";

const CONFLICTS: [(&str, [&str; 2]); 2] =
    [("cart/4711", ["2 apples, 1 pear", "3 apples"]), ("flags/new-checkout", ["on", "off"])];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn console_explains_a_partition() {
    let browser = Browser::start().await;
    let cluster = Cluster::linked().await;
    for (key, values) in CONFLICTS {
        conflict(&cluster, key, values).await;
    }
    cluster.until_equal(2 * CONFLICTS.len() as u64).await;
    cluster.until_acknowledged().await;
    browser.open(&cluster.nodes[0], "/").await;
    browser.until(".statement.warn", "2 keys have conflicting values.").await;
    browser.until("[aria-labelledby=nodes-title] tr[data-key='1'] .state", "up").await;
    cluster.isolate(1);
    for number in 0..128 {
        cluster.api(0).set(&format!("order/{}", 5_000 + number), "paid, to be sent").await;
    }
    let peer = cluster.api(0).until_peer(1, |peer| peer["away_since"].is_string() && peer["ops_to_ship"] == 128).await;

    browser.until("#verdict", "1 critical finding and 1 warning.").await;
    browser.until_unfolded(".statement.bad", "128 writes (").await;
    browser.until(".statement.bad", "node0 and node2").await;
    browser.picture("reader-cluster").await;
    browser.pictures("partition").await;
    browser.click(".heal summary", "Writes waiting for node1").await;
    let heal = browser.until(".heal", "order/5000").await;
    assert!(heal.contains("128 writes, "), "{heal}");
    browser.picture("reader-heal").await;
    browser.click("nav a", "Conflicts").await;
    for (key, _) in CONFLICTS {
        browser.until(".card", key).await;
    }
    browser.picture("reader-conflicts").await;
    fs::write(kept("questions.txt"), QUESTIONS).unwrap();
    fs::write(kept("answers.txt"), answers(&peer)).unwrap();
    browser.assert_no_errors().await;
}

fn answers(peer: &Value) -> String {
    let mut text = format!(
        "1. node1\n2. {} (UTC; shown in the time zone of the browser)\n3. 128 writes, {} bytes\n4. {}\n5. ",
        peer["away_since"].as_str().unwrap(),
        peer["bytes_to_ship"],
        CONFLICTS.map(|(key, _)| key).join(", "),
    );
    for (key, [of_node0, of_node2]) in CONFLICTS {
        text += &format!("{key}: '{of_node0}' node0, '{of_node2}' node2. ");
    }
    text.trim_end().to_owned() + "\n"
}
