//! The page shows the node's findings. It shows concurrent values as a conflict only if a user must choose between them.

use causeway_testkit::Cluster;
use causeway_testkit::redis::caches::CACHE;
use causeway_testkit::redis::ordered::MAJORITY;
use causeway_testkit::redis::{Client, RedisNode, cluster};

use super::driver::Browser;
use super::settle::conflict;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn page_lists_the_findings_folded() {
    const QUEUE: &str = "<i>jobs</i>";
    let browser = Browser::start().await;
    let (cluster, ports) = cluster(&[("CAUSEWAY_REDIS_ORDERED", "2"), MAJORITY]).await;
    Client::connect(ports[0]).call(&format!("RPUSH {QUEUE} a b"));
    cluster.until_converged().await;
    browser.open(&cluster.nodes[0], "/").await;
    browser.until("#ordered", "Database 2 is ordered (writes require a quorum). The primary is ").await;
    browser.until("#verdict[data-level=good]", "All is well. 3 nodes, no findings.").await;

    cluster.cut_all();
    for node in [0, 2] {
        assert_eq!(Client::connect(ports[node]).call(&format!("LPOP {QUEUE}")), "a");
    }
    conflict(&cluster, "cart", ["tea", "jam"]).await;
    for owner in ["ann", "bob"] {
        cluster.api(1).set("db2/lock", owner).await;
    }
    cluster.until_converged().await;
    browser.until(".statement.warn[data-key=http-write-to-ordered]", "2 times").await;
    browser.until("#verdict[data-level=bad]", "1 critical finding and 2 warnings.").await;
    assert!(browser.texts(".finding .facts").await.iter().all(String::is_empty), "the details are folded");
    for kind in ["double-pops", "http-write-to-ordered", "conflicts"] {
        let article = format!(".statement[data-key={kind}]");
        browser.until(&article, kind).await;
        let answer = cluster.api(0).get("/findings").await.json();
        let finding = answer["findings"].as_array().unwrap().iter().find(|finding| finding["kind"] == kind).unwrap();
        for field in ["severity", "effect", "remedy"] {
            browser.until_unfolded(&article, finding[field].as_str().unwrap()).await;
        }
    }
    browser.until("[data-key=http-write-to-ordered] h3", "node1").await;
    assert_eq!(browser.texts(".statement a.key").await, [QUEUE, "db2/lock", "cart"]);
    browser.pictures("findings").await;

    browser.click(".statement a.key", QUEUE).await;
    browser.until(".held", "a list of 1 element").await;
    browser.pictures("findings-elsewhere").await;
    browser.click("#verdict a", "database 0").await;
    browser.until_unfolded(".statement.bad", QUEUE).await;
    browser.assert_no_errors().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn page_claims_no_health_without_the_findings() {
    /// Makes the node answer 404, as a proxy does that lacks the route.
    const MISROUTE: &str = "{ window.isMisrouted = true; const real = fetch; window.fetch = (url, options) => \
                            real(isMisrouted && url.startsWith('./findings') ? './missing' : url, options) }";
    let browser = Browser::start().await;
    let node = RedisNode::start(&[]).await;
    let until_unknown = async || {
        let verdict = browser.until("#verdict[data-level=unknown]", "The findings are unknown.").await;
        assert!(!verdict.contains("All is well"), "{verdict}");
    };
    browser.run_in_every_page(MISROUTE).await;
    browser.open(&node.process, "/").await;
    until_unknown().await;
    browser.until("#liveness", "live").await;
    browser.run("window.isMisrouted = false", &[]).await;
    browser.until("#verdict[data-level=good]", "All is well.").await;
    browser.run("window.isMisrouted = true", &[]).await;
    until_unknown().await;
    browser.assert_no_errors_but(&["404 (Not Found)"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn cuts_of_other_links_and_of_all_own_links_are_described() {
    let browser = Browser::start().await;
    let cluster = Cluster::linked().await;
    browser.open(&cluster.nodes[0], "/").await;
    browser.until("#verdict", "All is well.").await;
    cluster.until_acknowledged().await;
    cluster.links[&(1, 2)].cut();
    browser.until(".finding h3", "node2").await;
    browser.until_unfolded(".finding", "fails in one direction only").await;

    cluster.isolate(0);
    browser.until(".past .ongoing", "node0 has been partitioned from node1 and node2 for ").await;
    browser.until_unfolded(".finding[data-key^='1,2 '] dt", "Detail").await;
    assert_eq!(browser.texts("[data-key=unreachable] dt").await, ["Effect", "Remedy", "Detail"]);
    browser.pictures("cut-off").await;
    browser.assert_no_errors().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn caches_and_equal_values_are_no_conflicts() {
    let browser = Browser::start().await;
    let (cluster, ports) = cluster(&[CACHE]).await;
    cluster.until_acknowledged().await;
    cluster.cut_all();
    for node in [0, 2] {
        let mut client = Client::connect(ports[node]);
        // These keys with equal values are more than the node reads for one request for conflicts.
        client.call_in_batches("MSET", (0..1_500).map(|number| format!("equal{number} 1")));
        client.call(&format!("SET user:a same; SET user:b of{node}; SELECT 1; SET page of{node}"));
    }
    cluster.heal();
    cluster.until_converged().await;
    let on_redis = Client::connect(ports[1]).call("GET user:b");
    let node = &cluster.nodes[1];

    for (key, reason) in [("db1/page", "In a cache"), ("user:a", "They are equal")] {
        browser.open(node, &format!("/#/keys?prefix={key}&key={key}")).await;
        browser.until(".several.muted", reason).await;
        browser.until("#key-count", "1 key.").await;
        assert!(browser.texts(".notice, .key-list .warn").await.is_empty());
    }
    browser.open(node, "/#/keys?prefix=user").await;
    browser.until(".key-list [data-key='user:b']", "2 values").await;
    assert_eq!(browser.texts(".key-list .warn").await.len(), 1);
    browser.click(".key-list a", "user:b").await;
    browser.until(".several.notice", "It has 2 values").await;
    assert_eq!(browser.texts(".held:has(.on-redis) bdi").await, [on_redis.as_str().unwrap()]);
    browser.pictures("siblings").await;

    browser.click("nav a", "Conflicts").await;
    browser.until(".card", "user:b").await;
    assert_eq!(browser.texts(".option:has(.on-redis) bdi").await, [on_redis.as_str().unwrap()]);
    assert_eq!(browser.until("#conflict-count", "1").await, "1");
    browser.click(".option label", "of0").await;
    browser.click(".card button", "Resolve").await;
    browser.until(".view", "No key has a conflict.").await;
    browser.until("#verdict", "All is well.").await;
    assert_eq!(browser.texts("#conflict-count").await, [""]);
    browser.assert_no_errors().await;
}
