//! Schemas of parameters and bodies that no Rust type describes, or whose limits are settings.

use causeway_node::Glob;
use causeway_protocol::types::key_name::DATABASES;
use serde_json::{Map, Value, json};

use crate::common::options::HttpLimits;
use crate::common::ttl;

/// Returns all schemas of this module, by name.
pub(super) fn schemas(limits: &HttpLimits, members: usize) -> Map<String, Value> {
    let HttpLimits { entries, page_keys, .. } = limits;
    let schemas = json!({
        "SetRequest": set_request(limits),
        "Ttl": {"type": "number", "exclusiveMinimum": 0, "maximum": ttl::MAX_SECONDS},
        "RawValue": {"type": "string", "format": "binary"},
        "ReadManyRequest": {
            "type": "object",
            "description": "What to read, as of one instant.",
            "required": ["keys"],
            "additionalProperties": false,
            "properties": {"keys": {
                "type": "array",
                "minItems": 1,
                "maxItems": entries,
                "uniqueItems": true,
                "items": {"type": "string", "minLength": 1},
            }},
            "examples": [{"keys": ["greeting", "old"]}],
        },
        "DrainingRequest": flag_request("draining", "Whether the node is to be drained."),
        "FenceRequest": flag_request("fenced", "Whether the node is to be fenced."),
        "Acks": {
            "type": "string",
            "description": "A number of nodes, or `majority` or `all` of the configured ones.",
            "pattern": acks_pattern(members),
        },
        "PageLimit": {"type": "integer", "minimum": 1, "maximum": page_keys},
        "Database": {"type": "integer", "minimum": 0, "maximum": DATABASES.len() - 1},
        "KeyPattern": {"type": "string", "maxLength": Glob::MAX_BYTES, "examples": ["cart:*"]},
        "NodeId": {"type": "integer", "minimum": 0, "maximum": u32::MAX},
        "Bucket": {"type": "integer", "minimum": 0, "maximum": u8::MAX},
        "Dot": {"type": "string", "format": "dot", "examples": ["0.00c0ffee00c0ffee.7"]},
        "Cursor": {"type": "string", "format": "cursor", "examples": ["0"]},
        "ElementCursor": {"type": "string", "format": "element-cursor"},
        "IdempotencyKey": {
            "type": "string", "format": "idempotency-key", "minLength": 1, "maxLength": 64, "pattern": "^[!-~]+$",
        },
        "Backup": {"type": "string", "format": "binary"},
    });
    serde_json::from_value(schemas).expect("it is an object")
}

/// Returns the schema of the body of `PATCH /set`. Rules that involve several fields appear only in the description, because
/// client generators turn `anyOf` into unusable types.
fn set_request(limits: &HttpLimits) -> Value {
    let HttpLimits { key_bytes, value_bytes, entries, .. } = limits;
    let key = json!({"type": "string", "minLength": 1, "maxLength": key_bytes});
    let text = json!({"type": ["string", "null"], "maxLength": value_bytes});
    let by_key = |description: &str, value: Value| {
        json!({
            "type": "object",
            "description": description,
            "maxProperties": entries,
            "propertyNames": key,
            "additionalProperties": value,
        })
    };
    json!({
        "type": "object",
        "description": format!(
            "What to write, atomically. All fields together have 1 to {entries} keys, each only once. A key has at \
             most {key_bytes} bytes, a value at most {value_bytes}."
        ),
        "minProperties": 1,
        "additionalProperties": false,
        "properties": {
            "values": by_key("A string sets, `null` deletes.", text),
            "base64": by_key("Sets any bytes, given in base64.", json!({"type": "string"})),
            "add": by_key("Adds to counters. An amount beyond ±10¹⁴ must have no decimal point or exponent.", json!({"type": "integer"})),
            "touch": {
                "type": "array",
                "description": "Gives the values of these keys another expiry. Needs `ttl`.",
                "maxItems": entries,
                "items": key,
            },
            "ttl": {
                "type": ["number", "null"],
                "description": "After how many seconds the values expire; `null`: never. Without it, a value that is \
                    set never expires, and a counter keeps its expiry.",
                "exclusiveMinimum": 0,
                "maximum": ttl::MAX_SECONDS,
            },
        },
        "examples": [{"values": {"greeting": "hello", "old": null}}, {"add": {"visits": 1}, "ttl": 60}],
    })
}

/// Returns a regular expression for all values of `acks`. The parameter is a string even for numbers, because some generated
/// clients can't send a parameter that has several types.
fn acks_pattern(members: usize) -> String {
    let numbers: String = (1..=members).map(|number| format!("{number}|")).collect();
    format!("^({numbers}majority|all)$")
}

fn flag_request(name: &str, description: &str) -> Value {
    json!({
        "type": "object",
        "description": description,
        "required": [name],
        "additionalProperties": false,
        "properties": {name: {"type": "boolean"}},
        "examples": [{name: true}],
    })
}
