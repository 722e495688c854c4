//! Parses the JSON of requests strictly: no duplicate or unknown fields, no duplicate keys, no values of other types,
//! and no sizes over a limit. The whole body is checked before anything is done.
//!
//! A body that is not valid JSON always gets `400`, even if the syntax error comes after another violation. So the parser records
//! other violations and continues to the end. If there are several violations, it reports the first.

mod changes;

use std::cell::RefCell;
use std::collections::HashSet;
use std::fmt;

use causeway_protocol::types::Key;
use causeway_protocol::types::key_name::counted_bytes;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};

pub(crate) use self::changes::changes;
use super::options::HttpLimits;
use super::problem::{Kind, Problem, key_too_long, shown};

/// Why the JSON of a request can be rejected.
pub(crate) const REFUSALS: &[Kind] = &[
    Kind::NotJson,
    Kind::BadUtf8,
    Kind::WrongType,
    Kind::UnknownField,
    Kind::MissingField,
    Kind::DuplicateField,
    Kind::DuplicateKey,
    Kind::EmptyKey,
    Kind::NoEntries,
    Kind::TooManyEntries,
];

/// Why a request with a single boolean field can be rejected.
pub(crate) const OF_FLAG: &[Kind] =
    &[Kind::NotJson, Kind::BadUtf8, Kind::WrongType, Kind::UnknownField, Kind::MissingField, Kind::DuplicateField];

/// Parses `{"keys": ["key", "other"]}`, and returns the keys.
pub(crate) fn keys(text: &str, limits: &HttpLimits) -> Result<Vec<Key>, Problem> {
    let findings = JsonFindings::default();
    // Reads have no limit for the length of a key, because another node with a higher limit may have written the key.
    let list = KeyList { name: "keys", max_bytes: usize::MAX, limits, findings: &findings };
    let keys = field(text, list.name, list, &findings)?;
    if keys.is_empty() {
        return Err(no_entries(list.name));
    }
    distinct(keys.iter())?;
    Ok(keys)
}

/// Parses `{"name": true}`, and returns the boolean.
pub(crate) fn flag(text: &str, name: &'static str) -> Result<bool, Problem> {
    let findings = JsonFindings::default();
    field(text, name, FlagSeed { name, findings: &findings }, &findings)
}

fn distinct<'a>(keys: impl ExactSizeIterator<Item = &'a Key>) -> Result<(), Problem> {
    if keys.len() < 2 {
        return Ok(());
    }
    let mut seen = HashSet::with_capacity(keys.len());
    for key in keys {
        if !seen.insert(key) {
            let detail = format!("the key '{}' is given more than once", shown(key));
            return Err(Problem::new(Kind::DuplicateKey, detail).about(key));
        }
    }
    Ok(())
}

fn no_entries(name: &'static str) -> Problem {
    Problem::new(Kind::NoEntries, format!("'{name}' is empty")).with("field", name)
}

/// Parses an object that has the one field `name`.
fn field<S: JsonShape + Copy>(
    text: &str,
    name: &'static str,
    content: S,
    findings: &JsonFindings,
) -> Result<S::Out, Problem> {
    let content = parse(text, SingleField { name, content, findings }, &[name], findings)?;
    let missing = || Problem::new(Kind::MissingField, format!("the field '{name}' is missing")).with("field", name);
    content.ok_or_else(missing)
}

/// Parses a request body with the visitor `shape`. `fields` lists the known fields, for the error about an unknown field.
fn parse<S: JsonShape>(text: &str, shape: S, fields: &[&str], findings: &JsonFindings) -> Result<S::Out, Problem> {
    let mut parser = serde_json::Deserializer::from_str(text);
    let parsed = AnyValue(shape).deserialize(&mut parser);
    let content = parsed.and_then(|content| parser.end().map(|()| content)).map_err(|error| not_json(&error, text))?;
    findings.check(fields)?;
    Ok(content)
}

fn not_json(error: &serde_json::Error, text: &str) -> Problem {
    let line = error.line();
    let column = error.column();
    let detail = error.to_string();
    // Two errors of the parser are not syntax errors: an unpaired UTF-16 surrogate, and a number that is out of range.
    let (kind, detail) = match &detail {
        half if half.starts_with("lone leading surrogate") || half.starts_with("unexpected end of hex escape") => {
            let half =
                format!("a \\u escape is half of a UTF-16 pair, without the other, at line {line} column {column}");
            (Kind::BadUtf8, half)
        }
        number if number.starts_with("number out of range") => (Kind::WrongType, detail),
        _ if error.is_eof() => (Kind::NotJson, detail),
        _ => (Kind::NotJson, format!("{detail}{}", found(text, line, column))),
    };
    Problem::new(kind, detail).with("line", line).with("column", column)
}

/// Returns the end of an error message: the character at which the parser stopped, and a likely cause.
fn found(text: &str, line: usize, column: usize) -> String {
    let lines_before: usize = text.split_inclusive('\n').take(line.saturating_sub(1)).map(str::len).sum();
    let at = text.floor_char_boundary(lines_before + column.saturating_sub(1));
    let Some(found) = text[at..].chars().next() else { return String::new() };
    let after_brace = text.trim_start().strip_prefix('{').map(str::trim_start);
    let has_other_quotes =
        text.trim_start().starts_with('\'') || after_brace.is_some_and(|rest| !rest.starts_with(['"', '}']));
    let hint = if text.contains('\0') {
        "; it looks like UTF-16 without a byte order mark: send UTF-8"
    } else if at == 0 && !found.is_ascii() {
        // `curl -d @FILE` strips the zero bytes from a file in UTF-16. The remaining bytes then decode to the wrong characters.
        "; if this is a file in UTF-16, send it unchanged: curl --data-binary @FILE"
    } else if has_other_quotes {
        "; if a shell changed the quotes, send a file: curl --data-binary @FILE"
    } else {
        ""
    };
    format!(", found {:?}{hint}", found.to_string())
}

/// Collects the errors in a request body that are not errors of JSON syntax, such as unknown fields and values of a wrong type.
#[derive(Default)]
struct JsonFindings {
    first: RefCell<Option<Problem>>,
    unknown: RefCell<Vec<String>>,
}

/// An error response names at most this many unknown fields.
const MAX_UNKNOWN_NAMED: usize = 16;

impl JsonFindings {
    fn record(&self, problem: impl FnOnce() -> Problem) {
        self.first.borrow_mut().get_or_insert_with(problem);
    }

    fn wrong_type(&self, what: &str, expected: &str, found: &str) {
        self.record(|| {
            let detail = format!("{what} must be {expected}, not {found}");
            Problem::new(Kind::WrongType, detail).with("expected", expected).with("found", found)
        });
    }

    fn unknown_field(&self, name: &str) {
        let mut unknown = self.unknown.borrow_mut();
        if unknown.len() < MAX_UNKNOWN_NAMED {
            unknown.push(shown(name));
        }
    }

    fn too_many(&self, limits: &HttpLimits) {
        let limit = limits.entries;
        self.record(|| {
            Problem::new(Kind::TooManyEntries, format!("a request has at most {limit} keys")).with("limit", limit)
        });
    }

    /// Returns the first error that was found in the body, if any. Unknown fields take precedence: if a client misspells a field,
    /// "unknown field" helps more than "missing field".
    fn check(&self, known: &[&str]) -> Result<(), Problem> {
        let unknown = self.unknown.take();
        if !unknown.is_empty() {
            let fields = if known.len() == 1 { "field" } else { "fields" };
            let known = known.join("', '");
            let detail =
                format!("there is no field '{}'; this call takes the {fields} '{known}'", unknown.join("', '"));
            return Err(Problem::new(Kind::UnknownField, detail).with("fields", unknown));
        }
        self.first.take().map_or(Ok(()), Err)
    }
}

/// Reads the names of a request's fields.
struct Fields<'a> {
    known: &'a [&'static str],
    /// Bit `i` is set once the body has had the field `known[i]`.
    seen: u32,
    findings: &'a JsonFindings,
}

impl<'a> Fields<'a> {
    fn new(known: &'a [&'static str], findings: &'a JsonFindings) -> Self {
        Self { known, seen: 0, findings }
    }

    /// Returns the name of the next field. The caller must then read the field's value. Skips unknown and duplicate fields, and
    /// records them as errors in `findings`.
    fn next<'de, A: MapAccess<'de>>(&mut self, map: &mut A) -> Result<Option<&'static str>, A::Error> {
        while let Some(name) = map.next_key_seed(AnyValue(&mut *self))? {
            if name.is_some() {
                return Ok(name);
            }
            map.next_value::<IgnoredAny>()?;
        }
        Ok(None)
    }
}

impl JsonShape for &mut Fields<'_> {
    type Out = Option<&'static str>;

    fn other(self, _: &'static str) -> Self::Out {
        None
    }

    fn text(self, name: &str) -> Self::Out {
        let Some(index) = self.known.iter().position(|known| *known == name) else {
            self.findings.unknown_field(name);
            return None;
        };
        if self.seen & (1 << index) != 0 {
            let detail = format!("the field '{name}' is given more than once");
            self.findings.record(|| Problem::new(Kind::DuplicateField, detail).with("field", name));
            return None;
        }
        self.seen |= 1 << index;
        Some(self.known[index])
    }
}

/// Parses a request body that is an object with the single field `name`.
struct SingleField<'a, S> {
    name: &'static str,
    content: S,
    findings: &'a JsonFindings,
}

impl<S: JsonShape + Copy> JsonShape for SingleField<'_, S> {
    type Out = Option<S::Out>;

    fn other(self, found: &'static str) -> Self::Out {
        self.findings.wrong_type("the request", "an object", found);
        None
    }

    fn map<'de, A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Out, A::Error> {
        let mut content = None;
        let mut fields = Fields::new(std::slice::from_ref(&self.name), self.findings);
        while fields.next(&mut map)?.is_some() {
            content = Some(map.next_value_seed(AnyValue(self.content))?);
        }
        Ok(content)
    }
}

/// Parses the boolean in the field `name`.
#[derive(Clone, Copy)]
struct FlagSeed<'a> {
    name: &'static str,
    findings: &'a JsonFindings,
}

impl JsonShape for FlagSeed<'_> {
    type Out = bool;

    fn other(self, found: &'static str) -> bool {
        self.findings.wrong_type(&format!("'{}'", self.name), "true or false", found);
        false
    }

    fn flag(self, value: bool) -> bool {
        value
    }
}

/// Parses the array of keys in the field `name`.
#[derive(Clone, Copy)]
struct KeyList<'a> {
    name: &'static str,
    max_bytes: usize,
    limits: &'a HttpLimits,
    findings: &'a JsonFindings,
}

impl JsonShape for KeyList<'_> {
    type Out = Vec<Key>;

    fn other(self, found: &'static str) -> Self::Out {
        self.findings.wrong_type(&format!("'{}'", self.name), "an array", found);
        Vec::new()
    }

    fn list<'de, A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Out, A::Error> {
        let Self { max_bytes, limits, findings, .. } = self;
        let mut keys = Vec::new();
        while let Some(key) = list.next_element_seed(AnyValue(OneKey { max_bytes, findings }))? {
            match key {
                Some(key) if keys.len() < limits.entries => keys.push(key),
                Some(_) => findings.too_many(limits),
                None => {}
            }
        }
        Ok(keys)
    }
}

/// Parses a key. The output is `None` if the key is invalid.
struct OneKey<'a> {
    max_bytes: usize,
    findings: &'a JsonFindings,
}

impl JsonShape for OneKey<'_> {
    type Out = Option<Key>;

    fn other(self, found: &'static str) -> Self::Out {
        self.findings.wrong_type("a key", "a string", found);
        None
    }

    fn text(self, key: &str) -> Self::Out {
        if key.is_empty() {
            self.findings.record(|| Problem::new(Kind::EmptyKey, "a key is empty").about(key));
            return None;
        }
        if counted_bytes(key) > self.max_bytes {
            self.findings.record(|| key_too_long(key, self.max_bytes));
            return None;
        }
        Some(key.into())
    }
}

/// A visitor that converts one JSON value. It has a method for each JSON type.
trait JsonShape: Sized {
    type Out;

    /// Handles a value of a type that this visitor does not expect. `found` names that type, such as "a string".
    fn other(self, found: &'static str) -> Self::Out;

    fn flag(self, _: bool) -> Self::Out {
        self.other("a boolean")
    }

    fn integer(self, value: i64) -> Self::Out {
        self.number(value as f64)
    }

    fn number(self, _: f64) -> Self::Out {
        self.other("a number")
    }

    fn text(self, _: &str) -> Self::Out {
        self.other("a string")
    }

    fn null(self) -> Self::Out {
        self.other("null")
    }

    fn list<'de, A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Out, A::Error> {
        while list.next_element::<IgnoredAny>()?.is_some() {}
        Ok(self.other("an array"))
    }

    fn map<'de, A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Out, A::Error> {
        while map.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
        Ok(self.other("an object"))
    }
}

struct AnyValue<S>(S);

impl<'de, S: JsonShape> DeserializeSeed<'de> for AnyValue<S> {
    type Value = S::Out;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<S::Out, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de, S: JsonShape> Visitor<'de> for AnyValue<S> {
    type Value = S::Out;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<S::Out, E> {
        Ok(self.0.flag(value))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<S::Out, E> {
        Ok(self.0.integer(value))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<S::Out, E> {
        Ok(match i64::try_from(value) {
            Ok(value) => self.0.integer(value),
            Err(_) => self.0.number(value as f64),
        })
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<S::Out, E> {
        Ok(self.0.number(value))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<S::Out, E> {
        Ok(self.0.text(text))
    }

    fn visit_unit<E: Error>(self) -> Result<S::Out, E> {
        Ok(self.0.null())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<S::Out, A::Error> {
        self.0.list(list)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<S::Out, A::Error> {
        self.0.map(map)
    }
}
