//! Only siblings between which a person must choose are a finding.

use causeway_testkit::Api;
use causeway_testkit::redis::caches::CACHE;
use causeway_testkit::redis::hyperloglogs::add;
use causeway_testkit::redis::{Client, cluster, until_newer};
use serde_json::{Value, json};

use super::assert_about;

/// Returns the keys of all pages of `/conflicts`.
async fn listed(api: &Api, query: &str) -> Vec<String> {
    let mut keys = Vec::new();
    let mut after = String::new();
    loop {
        let page = api.get(&format!("/conflicts?{query}{after}")).await.json();
        keys.extend(page["keys"].as_array().unwrap().iter().map(|key| key["key"].as_str().unwrap().to_owned()));
        let Some(next) = page["next"].as_str() else { return keys };
        after = format!("&after={next}");
    }
}

async fn siblings(api: &Api, key: &str) -> Vec<Value> {
    api.get(&format!("/read?key={key}&resolve=all")).await.json()["siblings"].as_array().unwrap().clone()
}

fn marked(siblings: &[Value]) -> Vec<&Value> {
    siblings.iter().filter(|sibling| sibling["redis"] == true).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn real_conflicts_are_found_behind_caches_and_equal_values() {
    const EQUAL_KEYS: usize = 3_000;
    let (cluster, ports) = cluster(&[CACHE]).await;
    let api = cluster.api(1);
    api.until_status(|status| status["caches"]["databases"] == json!([1])).await;
    let long = "v".repeat(100_000);
    cluster.isolate(2);
    for node in [0, 2] {
        let mut client = Client::connect(ports[node]);
        client.call_in_batches("MSET", (0..EQUAL_KEYS).map(|number| format!("equal{number} same")));
        client.call(&format!("SET long {long}; PFADD visitors {node}; INCR hits; HSET hash {node} v"));
        client.call(&format!("SET real-long {long}{node}; SET real-short {node}"));
        client.call(&format!("SELECT 1; SET page {node}; SELECT 10; SET real {node}"));
    }
    cluster.heal();
    cluster.until_converged().await;
    assert_about(&api.until_finding_says("conflicts", "2 keys").await, 0, &["real-long", "real-short"], 2);
    assert_about(&api.until_finding_says("conflicts", "atabase 10").await, 10, &["db10/real"], 1);
    for query in ["needs_choice=true", "needs_choice=true&limit=1"] {
        assert_eq!(listed(api, query).await, ["db10/real", "real-long", "real-short"], "{query}");
    }
    assert_eq!(listed(api, "needs_choice=true&prefix=real-s").await, ["real-short"]);
    api.get("/conflicts?needs_choice=perhaps").await.assert_problem(400, "bad-parameter");

    Client::connect(ports[0]).call("SET real-short chosen; DEL real-long; SELECT 10; DEL real");
    cluster.until_converged().await;
    cluster.until_healthy().await;
    assert_eq!(listed(api, "needs_choice=true").await, [""; 0]);
    let mut all = listed(api, "limit=1000").await;
    assert_eq!(all.extract_if(.., |key| key.starts_with("equal")).count(), EQUAL_KEYS);
    assert_eq!(all, ["db1/page", "long"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn siblings_show_what_redis_clients_read() {
    let (cluster, ports) = cluster(&[]).await;
    let [mut earlier, _, mut later] = ports.map(Client::connect);
    cluster.isolate(2);
    earlier.call("SET text a; SET alone a; HSET was-hash f v; SET was-text a");
    add(&mut earlier, "visitors", 0..600);
    until_newer(&mut later, &mut earlier).await;
    later.call("SET text b; SET was-hash b; HSET was-text f v");
    add(&mut later, "visitors", 600..660);
    let own_counts = [&mut later, &mut earlier].map(|client| client.call("PFCOUNT visitors").as_u64());
    cluster.heal();
    cluster.until_converged().await;

    // The siblings have arrived in different orders at these nodes.
    for (api, mut client) in [(cluster.api(0), earlier), (cluster.api(2), later)] {
        for key in ["text", "was-hash"] {
            let read = siblings(api, key).await;
            let [seen] = marked(&read)[..] else { panic!("{key}: {read:?}") };
            assert_eq!(seen["value"], client.call(&format!("GET {key}")), "{key}");
            let page = api.get(&format!("/conflicts?prefix={key}")).await.json();
            assert_eq!(marked(page["keys"][0]["siblings"].as_array().unwrap()), [seen]);
        }
        let mixed = siblings(api, "was-text&values=base64").await;
        assert_eq!(client.call("TYPE was-text"), "+hash");
        assert!(matches!(marked(&mixed)[..], [seen] if seen["map"] == true), "{mixed:?}");
        assert_eq!(siblings(api, "alone").await[0].get("redis"), None);

        let parts = siblings(api, "visitors&values=base64").await;
        let mut estimates = Vec::from_iter(marked(&parts).iter().map(|part| part["estimate"].as_u64()));
        estimates.sort_unstable();
        assert_eq!(estimates, own_counts);
        let page = api.get("/keys?prefix=visitors&details=true").await.json();
        assert_eq!(page["keys"][0]["estimate"], client.call("PFCOUNT visitors"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn count_of_many_conflicts_says_that_it_may_be_too_low() {
    let (cluster, ports) = cluster(&[]).await;
    cluster.isolate(2);
    for node in [0, 2] {
        Client::connect(ports[node]).call_in_batches("MSET", (0..1_500).map(|key| format!("{key} {node}")));
    }
    cluster.heal();
    cluster.api(1).until_finding_says("conflicts", "at least 1500 keys").await;
}
