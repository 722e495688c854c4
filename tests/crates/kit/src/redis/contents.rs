//! All that clients see of a database, in a form that is equal at Redis and at a node.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::redis::client::{Client, strings};

pub const HOUR_MS: u64 = 3_600_000;

/// Returns the type, the expiry and the value of each key. The names must be words of text.
pub fn contents_of(port: u16, database: usize) -> BTreeMap<String, Value> {
    let mut client = Client::connect(port);
    let keys = strings(&client.call(&format!("SELECT {database}; KEYS *")));
    keys.into_iter().map(|key| (key.clone(), describe_key(&mut client, &key))).collect()
}

fn describe_key(client: &mut Client, key: &str) -> Value {
    let facts = client.pipeline(&format!("TYPE {key}; PEXPIRETIME {key}"));
    let sorted = |reply: Value, words| {
        let mut elements = Vec::from_iter(reply.as_array().unwrap().chunks(words).map(Value::from));
        elements.sort_by_cached_key(Value::to_string);
        Value::from(elements)
    };
    let value = match facts[0].as_str().unwrap() {
        "+hash" => sorted(client.call(&format!("HGETALL {key}")), 2),
        "+set" => sorted(client.call(&format!("SMEMBERS {key}")), 1),
        "+zset" => client.call(&format!("ZRANGE {key} 0 -1 WITHSCORES")),
        "+list" => client.call(&format!("LRANGE {key} 0 -1")),
        "+stream" => describe_stream(client, key).into(),
        // A HyperLogLog is compared by its count. The bytes can differ, because only Redis caches the count in them.
        _ if client.call(&format!("GETRANGE {key} 0 3")) == "HYLL" => client.call(&format!("PFCOUNT {key}")),
        _ => client.call(&format!("GET {key}")),
    };
    json!([facts, value])
}

/// Asserts that two databases have equal contents. A failure names the first key that differs.
#[track_caller]
pub fn assert_same_contents(found: &BTreeMap<String, Value>, expected: &BTreeMap<String, Value>) {
    for key in found.keys().chain(expected.keys()) {
        let [found, expected] = [found, expected].map(|contents| json!(contents.get(key)).to_string());
        assert!(found == expected, "{key} is {found:.2000}, not {expected:.2000}");
    }
}

/// Returns a value from an array of names and values.
pub fn reply_field(reply: &Value, name: &str) -> Value {
    reply.as_array().unwrap().chunks(2).find(|pair| pair[0] == name).unwrap()[1].clone()
}

/// Returns all that a copy must keep of a stream. Idle times are in hours.
pub fn describe_stream(client: &mut Client, key: &str) -> Vec<Value> {
    let info = client.call(&format!("XINFO STREAM {key}"));
    let mut facts = client.pipeline(&format!("XRANGE {key} - +; PEXPIRETIME {key}"));
    facts.extend(["last-generated-id", "entries-added", "max-deleted-entry-id"].map(|name| reply_field(&info, name)));
    for group in client.call(&format!("XINFO GROUPS {key}")).as_array().unwrap() {
        facts.push(group.clone());
        let name = group[1].as_str().unwrap();
        for consumer in client.call(&format!("XINFO CONSUMERS {key} {name}")).as_array().unwrap() {
            facts.push(json!([reply_field(consumer, "name"), reply_field(consumer, "pending")]));
        }
        for pending in client.call(&format!("XPENDING {key} {name} - + 10000")).as_array().unwrap() {
            facts.push(json!([pending[0], pending[1], pending[2].as_u64().unwrap() / HOUR_MS, pending[3]]));
        }
    }
    facts
}
