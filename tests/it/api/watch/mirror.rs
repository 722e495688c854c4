//! A client keeps a copy of a prefix with one read and a watch.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde_json::{Value, json};

use super::open;
use crate::local::{Cluster, Node};

/// A client's copy of a prefix: key → dot → value.
#[derive(Debug, Default, PartialEq, Eq)]
struct Mirror(BTreeMap<String, BTreeMap<String, String>>);

impl Mirror {
    /// Reads everything that a node holds, in a state that includes the context.
    async fn read(node: &Node, prefix: &str, context: &str) -> Self {
        let page = node.get_with(&format!("/keys?limit=1000&prefix={prefix}"), &[("causal-context", context)]).await;
        let mut mirror = Self::default();
        for key in page.json()["keys"].as_array().unwrap() {
            let key = key["key"].as_str().unwrap();
            let read = node.get_with(&format!("/read?resolve=all&key={key}"), &[("causal-context", context)]).await;
            let siblings = read.json()["siblings"].as_array().unwrap().clone();
            let text = |value: &Value| value.as_str().unwrap().to_owned();
            let siblings = siblings.iter().map(|sibling| (text(&sibling["dot"]), text(&sibling["value"])));
            mirror.0.insert(key.to_owned(), siblings.collect());
        }
        mirror
    }

    fn apply(&mut self, change: &Value) {
        for entry in change["entries"].as_array().unwrap() {
            let key = entry["key"].as_str().unwrap();
            let siblings = self.0.entry(key.to_owned()).or_default();
            for replaced in entry["replaces"].as_array().unwrap() {
                siblings.remove(replaced.as_str().unwrap());
            }
            if let Some(value) = entry["value"].as_str() {
                siblings.insert(change["dot"].as_str().unwrap().to_owned(), value.to_owned());
            }
            if siblings.is_empty() {
                self.0.remove(key);
            }
        }
    }
}

/// The documented way to copy a prefix: watch, read with the context of the start, then apply the changes.
#[tokio::test]
async fn read_plus_watch_mirrors_a_prefix() {
    let cluster = Cluster::of(2).await;
    let [node, other] = &cluster.nodes[..] else { panic!("two nodes") };
    let write = async |numbers: Range<u32>| {
        for number in numbers {
            cluster.link(0, 1, number % 4 < 2);
            for (node, name) in [(node, "here"), (other, "there")] {
                let value = (number % 5 != 4).then(|| format!("{name}{number}"));
                node.write(json!({ format!("k{}", number % 3): value, "other": "v" })).await;
            }
        }
    };
    let mut context = String::new();
    write(0..10).await;
    let mut watch = open(node, "?prefix=k").await;
    let start = watch.expect("start").await;
    let began = start.json()["context"].as_str().unwrap().to_owned();
    // The read may return a later state than the start of the watch. Then the changes between them arrive again.
    write(10..20).await;
    let mut mirror = Mirror::read(node, "k", &began).await;
    write(20..30).await;
    cluster.link(0, 1, true);
    for node in [node, other] {
        context = node.put("kend", &node.port.to_string()).await;
        cluster.all_reach(&context).await;
    }
    let mut dots = BTreeSet::new();
    while !mirror.0.get("kend").is_some_and(|end| end.values().any(|value| *value == other.port.to_string())) {
        let change = watch.expect("change").await.json();
        assert!(dots.insert(change["dot"].to_string()), "twice: {change}");
        mirror.apply(&change);
    }
    let held = Mirror::read(node, "k", &context).await;
    assert_eq!(mirror, held);
    assert!(held.0.values().any(|siblings| siblings.len() > 1), "no siblings: {held:?}");
}
