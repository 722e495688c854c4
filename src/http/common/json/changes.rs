//! The body of `PATCH /set`. All its fields are parsed into one list of changes.

use causeway_protocol::types::{Add, Change, ExpiryChange, Key, Ttl, Value};
use serde::de::{IgnoredAny, MapAccess};

use super::{AnyValue, Fields, JsonFindings, JsonShape, KeyList, OneKey, distinct, no_entries, parse};
use crate::common::encoding::decode_base64;
use crate::common::options::HttpLimits;
use crate::common::problem::{Kind, Problem, shown};
use crate::common::ttl;

const FIELDS: &[&str] = &["values", "base64", "add", "touch", "ttl"];

/// Parses a body such as `{"values": {"key": "value", "gone": null}, "add": {"visits": 1}, "ttl": 60}`, and returns its changes.
pub(crate) fn changes(text: &str, limits: &HttpLimits) -> Result<Vec<(Key, Change)>, Problem> {
    let findings = &JsonFindings::default();
    let mut body = SetBody { limits, findings, changes: Vec::new(), first_field: None, ttl: None };
    parse(text, &mut body, FIELDS, findings)?;
    let SetBody { mut changes, first_field, ttl, .. } = body;
    if changes.is_empty() {
        return Err(first_field.map_or_else(|| missing("values", "send it, or 'base64', 'add' or 'touch'"), no_entries));
    }
    distinct(changes.iter().map(|(key, _)| key))?;
    // Applies the time to live only now, because the field `ttl` may come after the keys in the body.
    for (_, change) in &mut changes {
        match (change, ttl) {
            (Change::Set(_, ExpiryChange::Set(own)) | Change::Touch(own), Some(ttl)) => *own = ttl,
            (Change::Add(add), _) => add.ttl = ttl,
            (Change::Touch(_), None) => return Err(missing("ttl", "'touch' needs seconds, or null for no expiry")),
            _ => {}
        }
    }
    Ok(changes)
}

fn missing(name: &'static str, remedy: &str) -> Problem {
    Problem::new(Kind::MissingField, format!("the field '{name}' is missing; {remedy}")).with("field", name)
}

struct SetBody<'a> {
    limits: &'a HttpLimits,
    findings: &'a JsonFindings,
    changes: Vec<(Key, Change)>,
    /// The first field in the body other than `ttl`. If the body has no keys, the error names this field.
    first_field: Option<&'static str>,
    ttl: Option<Ttl>,
}

impl SetBody<'_> {
    fn push(&mut self, key: Key, change: Change) {
        if self.changes.len() < self.limits.entries {
            self.changes.push((key, change));
        } else {
            self.findings.too_many(self.limits);
        }
    }
}

impl JsonShape for &mut SetBody<'_> {
    type Out = ();

    fn other(self, found: &'static str) {
        self.findings.wrong_type("the request", "an object", found);
    }

    fn map<'de, A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let SetBody { limits, findings, .. } = *self;
        let mut fields = Fields::new(FIELDS, findings);
        while let Some(name) = fields.next(&mut map)? {
            let mut entries = |kind| map.next_value_seed(AnyValue(Entries { name, kind, body: self }));
            match name {
                "values" => entries(EntryKind::Text)?,
                "base64" => entries(EntryKind::Base64)?,
                "add" => entries(EntryKind::Amount)?,
                "touch" => {
                    let list = KeyList { name, max_bytes: limits.key_bytes, limits, findings };
                    for key in map.next_value_seed(AnyValue(list))? {
                        self.push(key, Change::Touch(Ttl::Unlimited));
                    }
                }
                _ => {
                    self.ttl = map.next_value_seed(AnyValue(TtlField(findings)))?;
                    continue;
                }
            }
            self.first_field.get_or_insert(name);
        }
        Ok(())
    }
}

/// How to parse the values of a JSON object in the body: as text, as base64, or as amounts to add to counters.
#[derive(Clone, Copy, PartialEq)]
enum EntryKind {
    Text,
    Base64,
    Amount,
}

/// Parses the JSON object in the request's field `name`, and adds a change for each of its keys to `body`.
struct Entries<'a, 'b> {
    name: &'static str,
    kind: EntryKind,
    body: &'a mut SetBody<'b>,
}

impl JsonShape for Entries<'_, '_> {
    type Out = ();

    fn other(self, found: &'static str) {
        self.body.findings.wrong_type(&format!("'{}'", self.name), "an object", found);
    }

    fn map<'de, A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let SetBody { limits, findings, .. } = *self.body;
        while let Some(key) = map.next_key_seed(AnyValue(OneKey { max_bytes: limits.key_bytes, findings }))? {
            match key {
                Some(key) if self.body.changes.len() < limits.entries => {
                    let change = OneChange { key: &key, kind: self.kind, limits, findings };
                    if let Some(change) = map.next_value_seed(AnyValue(change))? {
                        self.body.changes.push((key, change));
                    }
                }
                kept => {
                    if kept.is_some() {
                        findings.too_many(limits);
                    }
                    map.next_value::<IgnoredAny>()?;
                }
            }
        }
        Ok(())
    }
}

/// Parses the value of `key` into a change. The output is `None` if the value is invalid.
struct OneChange<'a> {
    key: &'a str,
    kind: EntryKind,
    limits: &'a HttpLimits,
    findings: &'a JsonFindings,
}

impl OneChange<'_> {
    fn set(self, length: usize, value: impl FnOnce() -> Value) -> Option<Change> {
        let limit = self.limits.value_bytes;
        if length > limit {
            self.findings.record(|| {
                let detail =
                    format!("the value of the key '{}' has {length} bytes, the limit is {limit}", shown(self.key));
                Problem::new(Kind::ValueTooLong, detail).about(self.key).with("limit", limit)
            });
            return None;
        }
        Some(Some(value()).into())
    }
}

impl JsonShape for OneChange<'_> {
    type Out = Option<Change>;

    fn other(self, found: &'static str) -> Self::Out {
        self.findings.record(|| {
            let key = shown(self.key);
            let detail = match self.kind {
                EntryKind::Text => format!("the value of the key '{key}' must be a string or null, not {found}"),
                EntryKind::Base64 => format!(
                    "the value of the key '{key}' must be a string in base64, not {found}; text and null belong in 'values'"
                ),
                EntryKind::Amount => {
                    format!("the amount for the key '{key}' must be a signed 64-bit integer, not {found}")
                }
            };
            Problem::new(Kind::WrongType, detail).about(self.key).with("found", found)
        });
        None
    }

    fn text(self, text: &str) -> Self::Out {
        match self.kind {
            EntryKind::Text => self.set(text.len(), || text.into()),
            EntryKind::Base64 => match decode_base64(text) {
                Ok(bytes) => self.set(bytes.len(), || Value::from_bytes(&bytes)),
                Err(base64::DecodeError::InvalidByte(..)) => self.other("a string with other characters"),
                Err(_) => self.other("a string that ends within a byte"),
            },
            EntryKind::Amount => self.other("a string"),
        }
    }

    fn null(self) -> Self::Out {
        if self.kind == EntryKind::Text { Some(Change::Delete) } else { self.other("null") }
    }

    fn integer(self, amount: i64) -> Self::Out {
        if self.kind == EntryKind::Amount { Some(Change::Add(Add::new(amount, None))) } else { self.other("a number") }
    }

    fn number(self, amount: f64) -> Self::Out {
        /// The largest increment that may be written as a float, such as `2.0`. The JSON parser may have rounded a larger number.
        const MAX_EXACT: f64 = 1e14;
        match self.kind {
            EntryKind::Text | EntryKind::Base64 => self.other("a number"),
            EntryKind::Amount if amount.fract() != 0.0 => self.other("a fraction"),
            EntryKind::Amount if amount.abs() > MAX_EXACT => self.other("a larger or inexact number"),
            // Some languages write 2 as `2.0`.
            EntryKind::Amount => self.integer(amount as i64),
        }
    }
}

/// Parses the field `ttl`. The output is `None` if the value is invalid.
struct TtlField<'a>(&'a JsonFindings);

impl JsonShape for TtlField<'_> {
    type Out = Option<Ttl>;

    fn other(self, found: &'static str) -> Self::Out {
        self.0.wrong_type("'ttl'", &format!("{}, or null for no expiry", ttl::expected()), found);
        None
    }

    fn null(self) -> Self::Out {
        Some(Ttl::Unlimited)
    }

    fn number(self, seconds: f64) -> Self::Out {
        ttl::of_seconds(seconds).or_else(|| self.other(if seconds > 0.0 { "a larger number" } else { "0 or less" }))
    }
}
