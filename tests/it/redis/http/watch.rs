//! The events of counters and collections.

use std::collections::BTreeMap;

use causeway_testkit::redis::{Client, RedisNode, cluster};
use causeway_testkit::{Api, Events, send, sized};
use reqwest::Method;
use serde_json::{Value, json};

/// A client that keeps a copy by dots alone.
struct Watcher {
    events: Events,
    /// The values by key and dot.
    copy: BTreeMap<(String, String), Value>,
}

const COLLECTION_FLAGS: [&str; 4] = ["map", "set", "zset", "list"];

/// Returns the kind and the bytes of a sibling or an entry.
fn brief(value: &Value) -> Value {
    let kind = COLLECTION_FLAGS.into_iter().chain(["counter"]).find(|kind| value[kind] == true);
    json!([kind, if value["value"].is_string() { &value["value"] } else { &value["base64"] }])
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

impl Watcher {
    async fn start(api: &Api, path: &str) -> Self {
        Self { events: api.events(path).await, copy: BTreeMap::new() }
    }

    /// Applies all changes that the node has, and returns their entries.
    async fn sync(&mut self, api: &Api) -> Vec<Value> {
        let (last, mut entries) = (api.set("sync", "").await.dot(), Vec::new());
        while let Some(event) = self.events.next().await.unwrap() {
            let change = event.json();
            if change["dot"] == last {
                return entries;
            }
            for entry in change["entries"].as_array().into_iter().flatten().filter(|entry| entry["key"] != "sync") {
                for dot in entry["replaces"].as_array().unwrap() {
                    self.copy.remove(&(text(&entry["key"]), text(dot)));
                }
                if !brief(entry)[1].is_null() {
                    let dot = entry.get("dot").unwrap_or(&change["dot"]);
                    self.copy.insert((text(&entry["key"]), text(dot)), brief(entry));
                }
                entries.push(entry.clone());
            }
        }
        panic!("the watch ended")
    }

    /// Checks that the copy of a key equals what the node shows.
    async fn check(&self, api: &Api, key: &str) {
        let read = async |query: &str| {
            let answer = api.get(&format!("/keys/{key}?{query}")).await;
            if answer.status == 404 { Vec::new() } else { answer.json()["siblings"].as_array().unwrap().clone() }
        };
        let is_collection = |it: &Value| COLLECTION_FLAGS.iter().any(|flag| it[flag] == true);
        let collections = read("values=base64").await.into_iter().filter(is_collection);
        let mut shown: Vec<_> = read("resolve=all").await.into_iter().chain(collections).map(|it| brief(&it)).collect();
        let mut copied: Vec<_> = self.copy.iter().filter(|((of, _), _)| of == key).map(|(_, it)| it.clone()).collect();
        shown.sort_by_key(Value::to_string);
        copied.sort_by_key(Value::to_string);
        assert_eq!(copied, shown, "{key}");
    }
}

/// Every pair of these commands runs concurrently, on each of the values before them.
const COMMANDS: [&str; 10] = [
    "DEL K",
    "SET K 50",
    "SET K text",
    "INCR K",
    "EXPIRE K 9000",
    "HSET K c 3",
    "HDEL K a",
    "HDEL K b",
    "SADD K z",
    "SREM K x",
];
const BEFORE: [&str; 5] = ["DEL K", "SET K 5", "INCRBY K 100", "HSET K a 1 b 2; EXPIRE K 8000", "SADD K x"];

/// Like [`COMMANDS`] and [`BEFORE`], for sorted sets and lists.
const ORDERED_COMMANDS: [&str; 8] =
    ["DEL K", "SET K text", "ZADD K 3 c", "ZINCRBY K 5 a", "ZPOPMIN K", "LPUSH K z", "LPOP K", "RPOP K"];
const ORDERED_BEFORE: [&str; 3] = ["DEL K", "ZADD K 1 a 2 b", "RPUSH K x y"];

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_stays_right_through_concurrent_writes() {
    follow_concurrent_writes(&BEFORE, &COMMANDS).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_sorted_sets_and_lists_stays_right() {
    follow_concurrent_writes(&ORDERED_BEFORE, &ORDERED_COMMANDS).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_floats_stays_right() {
    let commands = ["DEL K", "SET K 2.5", "SET K text", "INCR K", "INCRBYFLOAT K 0.5", "EXPIRE K 9000"];
    follow_concurrent_writes(&["DEL K", "SET K 10.5", "INCR K", "INCRBYFLOAT K 1"], &commands).await;
}

#[tokio::test]
async fn a_float_is_text_until_a_whole_increment() {
    let node = RedisNode::start(&[]).await;
    let (api, mut client) = (&node.process.api, node.client());
    let mut watcher = Watcher::start(api, "/watch").await;
    for (command, shown, status_of_add) in [
        ("SET n 10.25", json!([null, "10.25"]), 409),
        ("INCRBYFLOAT n 0.25", json!([null, "10.5"]), 409),
        ("INCRBYFLOAT n 0.5", json!([null, "11"]), 409),
        ("INCR n", json!(["counter", "12"]), 200),
    ] {
        client.call(command);
        assert_eq!(watcher.sync(api).await.iter().map(brief).collect::<Vec<_>>(), [shown]);
        watcher.check(api, "n").await;
        let add = send(api.patch_body("", &json!({"add": {"n": 1}}))).await.unwrap();
        assert_eq!(add.status, status_of_add, "{command}");
    }
    assert_eq!(api.read("n").await.unwrap(), "13");
}

async fn follow_concurrent_writes(before: &[&str], commands: &[&str]) {
    let (cluster, ports) = cluster(&[]).await;
    let (mut clients, mut watchers) = (ports.map(Client::connect), Vec::new());
    for node in 0..2 {
        watchers.push(Watcher::start(cluster.api(node), "/watch").await);
    }
    let pairs = commands.iter().flat_map(|one| commands.iter().map(move |other| [*one, *other]));
    let cases = pairs.flat_map(|[one, other]| before.iter().map(move |before| [*before, one, other, "DEL K"]));
    let cases: Vec<_> = cases.step_by(sized(7, 1)).collect();
    let key = |case: &[&str; 4]| case[..3].join("/").replace([' ', ';'], "");
    for steps in [&[(0, 1)][..], &[(1, 0), (2, 1)], &[(3, 2)]] {
        cluster.isolate(0);
        for (step, node) in steps {
            // Commands for another type are refused, which is a case like any other.
            let commands: Vec<_> =
                cases.iter().map(|case| case[*step].replace(" K", &format!(" {}", key(case)))).collect();
            clients[*node].pipeline(&commands.join("; "));
        }
        for (node, watcher) in watchers.iter_mut().enumerate() {
            watcher.sync(cluster.api(node)).await;
        }
        cluster.heal();
        cluster.until_converged().await;
        for (node, watcher) in watchers.iter_mut().enumerate() {
            watcher.sync(cluster.api(node)).await;
            for case in &cases {
                watcher.check(cluster.api(node), &key(case)).await;
            }
        }
    }
    assert!(watchers.iter().all(|watcher| watcher.copy.is_empty()));
}

#[tokio::test]
async fn a_delete_with_a_context_reports_what_it_leaves() {
    let node = RedisNode::start(&[]).await;
    let (api, mut client) = (&node.process.api, node.client());
    let mut watcher = Watcher::start(api, "/watch").await;
    client.call("HSET rest a 1; HSET none a 1 b 2");
    let seen = api.get("/keys").await.context();
    client.call("HSET rest f v; HDEL none b");
    watcher.sync(api).await;
    send(api.patch("", &json!({"rest": null, "none": null})).header("causal-context", seen)).await.unwrap();
    assert_eq!(watcher.sync(api).await.len(), 2);
    assert_eq!(watcher.copy.into_values().collect::<Vec<_>>(), [json!(["map", "gaFmoXY="])]);
}

#[tokio::test]
async fn an_event_shows_the_collection_as_it_is_when_it_is_sent() {
    let node = RedisNode::start(&[]).await;
    for command in ["SADD s a", "SADD s b", "EXPIREAT s 4102444800"] {
        node.client().call(command);
    }
    let api = &node.process.api;
    let entries = Watcher::start(api, "/watch?after=0").await.sync(api).await;
    let end = "2100-01-01T00:00:00.000Z";
    let first =
        json!({"key": "s", "value": null, "base64": "kqFhoWI=", "expires_at": end, "set": true, "replaces": []});
    assert_eq!((entries.len(), &entries[0]), (2, &first));
}

#[tokio::test]
async fn a_large_collection_is_marked_and_its_delete_is_one_event() {
    let node = RedisNode::start(&[("CAUSEWAY_MAX_VALUE_BYTES", "1048576")]).await;
    let (api, mut client) = (&node.process.api, node.client());
    for batch in 0..5 {
        let members: Vec<_> = (0..5_000).map(|member| format!("{batch}{member:050}")).collect();
        client.call(&format!("SADD s {}", members.join(" ")));
    }
    let mut watcher = Watcher::start(api, "/watch").await;
    client.call("SADD s one");
    let entry = &watcher.sync(api).await[0];
    assert_eq!((&entry["base64"], &entry["set"], &entry["too_large"]), (&json!(""), &json!(true), &json!(true)));

    client.call("DEL s");
    client.call("SET s text");
    let entries: Vec<_> = watcher.sync(api).await.iter().map(brief).collect();
    assert_eq!(entries, [json!([null, null]), json!([null, "text"])]);
    watcher.check(api, "s").await;
}

#[tokio::test]
async fn watch_of_counts_has_no_contents_of_collections() {
    let node = RedisNode::start(&[]).await;
    let (api, mut client) = (&node.process.api, node.client());
    client.call_in_batches("RPUSH queue", (0..5_000).map(|job| format!("{job:0200}")));
    let mut watcher = Watcher::start(api, "/watch?collections=count").await;
    let cases = [
        ("LPOP queue", json!({"key": "queue", "value": null, "list": true, "count": 4_999})),
        ("HSET h a 1 b 2", json!({"key": "h", "value": null, "map": true, "count": 2})),
        ("HDEL h a b", json!({"key": "h", "value": null})),
        ("SET text v", json!({"key": "text", "value": "v"})),
    ];
    for (command, expected) in cases {
        client.call(command);
        let mut entries = watcher.sync(api).await;
        entries[0].as_object_mut().unwrap().remove("replaces");
        assert_eq!(entries, [expected], "{command}");
    }
    assert_eq!(send(api.request(Method::GET, "/watch?collections=none")).await.unwrap().status, 400);
}
