//! Adapts the OpenAPI document to the needs of client generators.

use serde::{Serialize, Serializer};
use serde_json::Value;

/// Gives every integer the format `int64`. Without a format, generators use 32 bits.
pub(super) fn widen(value: &mut Value) {
    match value {
        Value::Object(members) => {
            if members.get("type").is_some_and(has_integer) {
                members.insert("format".to_owned(), "int64".into());
            }
            members.values_mut().for_each(widen);
        }
        Value::Array(items) => items.iter_mut().for_each(widen),
        _ => {}
    }
}

/// Merges an `allOf` of inline schemas, which `#[serde(flatten)]` produces, into one object schema. Otherwise client generators
/// would create several types for it.
pub(super) fn join_inline(schema: &mut Value) {
    let Some([inlines @ .., own]) = schema.get_mut("allOf").and_then(Value::as_array_mut).map(Vec::as_mut_slice) else {
        return;
    };
    if inlines.is_empty() || inlines.iter().any(|inline| inline.get("properties").is_none()) {
        return;
    }
    let mut joined = own.take();
    for (name, property) in inlines.iter().filter_map(|inline| inline["properties"].as_object()).flatten() {
        joined["properties"][name] = property.clone();
    }
    if let Some(description) = schema.get_mut("description") {
        joined["description"] = description.take();
    }
    *schema = joined;
}

/// Returns whether a schema's `type` is `integer`, or is a list of types that includes `integer`.
fn has_integer(kind: &Value) -> bool {
    kind == "integer" || kind.as_array().is_some_and(|kinds| kinds.iter().any(has_integer))
}

/// Serializes the document so that `text/*` comes before other content types. Client generators use the first content type of a
/// response, and the node sends text unless the client asks for another type.
pub(super) struct TextFirst<'a>(pub(super) &'a Value);

impl Serialize for TextFirst<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Object(members) => {
                let (text, others): (Vec<_>, Vec<_>) = members.iter().partition(|(name, _)| name.starts_with("text/"));
                serializer.collect_map(text.into_iter().chain(others).map(|(name, value)| (name, TextFirst(value))))
            }
            Value::Array(items) => serializer.collect_seq(items.iter().map(TextFirst)),
            other => other.serialize(serializer),
        }
    }
}
