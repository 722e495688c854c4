//! Parses queries strictly: unknown, duplicate and malformed parameters are rejected.

use std::borrow::Cow;

use causeway_node::Glob;
use causeway_protocol::types::key_name::{DATABASES, name_of};
use percent_encoding::percent_decode_str;

use super::problem::{Kind, Problem, shown};

/// Why the query of a call with parameters can be rejected.
pub(crate) const REFUSALS: &[Kind] = &[Kind::BadQuery, Kind::UnknownParameter, Kind::DuplicateParameter];

/// Why the query of a call without parameters can be rejected.
pub(crate) const NONE_KNOWN: &[Kind] = &[Kind::BadQuery, Kind::UnknownParameter];

/// Returns the values of the `known` parameters, in that order.
pub(crate) fn params<'q, const N: usize>(
    query: Option<&'q str>,
    known: [&'static str; N],
) -> Result<[Option<Cow<'q, str>>; N], Problem> {
    let mut values = [const { None }; N];
    for pair in query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let name = decode(name)?;
        let value = decode(value)?;
        let Some(index) = known.iter().position(|known| *known == name) else {
            return Err(unknown(&name, &known));
        };
        if values[index].replace(value).is_some() {
            let detail = format!("the parameter '{name}' is given more than once");
            return Err(Problem::new(Kind::DuplicateParameter, detail).with("parameter", known[index]));
        }
    }
    Ok(values)
}

/// Returns the problem for an invalid value.
pub(crate) fn bad_value(name: &'static str, value: &str, expected: &str) -> Problem {
    let detail = format!("{name} must be {expected}, not '{}'", shown(value));
    Problem::new(Kind::BadParameter, detail).with("parameter", name)
}

/// Parses the parameter `database`.
pub(crate) fn database(text: &str) -> Result<usize, Problem> {
    let last = causeway_protocol::types::key_name::DATABASES.len() - 1;
    let number = text.parse().ok().filter(|number| *number <= last);
    number.ok_or_else(|| bad_value("database", text, &format!("a number from 0 to {last}")).with("limit", last))
}

/// Parses the parameter `match`, and returns a valid Redis glob pattern.
pub(crate) fn pattern(text: &str) -> Result<Vec<u8>, Problem> {
    // Clients escape bytes that are not UTF-8 in a pattern just as in a key. So unescape the pattern with `name_of`, as if it were
    // a key. Pretend that it is a key of database 1, because database 0 has extra escaping rules that don't apply to patterns.
    let pattern = name_of(&[DATABASES[1], text].concat()).into_owned();
    if Glob::new(&pattern).is_err() {
        let expected = format!("a pattern of at most {} bytes", Glob::MAX_BYTES);
        return Err(bad_value("match", text, &expected).with("limit", Glob::MAX_BYTES));
    }
    Ok(pattern)
}

/// Returns the problem for a missing parameter.
pub(crate) fn missing(name: &'static str, expected: &str) -> Problem {
    let detail = format!("the parameter '{name}' is missing: {expected}");
    Problem::new(Kind::BadParameter, detail).with("parameter", name)
}

/// Parses the parameter `limit` of a page.
pub(crate) fn page_limit(parameter: Option<&str>, max: usize) -> Result<usize, Problem> {
    let Some(text) = parameter else { return Ok(max.min(100)) };
    let limit = text.parse().ok().filter(|limit| (1..=max).contains(limit));
    limit.ok_or_else(|| bad_value("limit", text, &format!("a number from 1 to {max}")).with("limit", max))
}

fn unknown(name: &str, known: &[&'static str]) -> Problem {
    let known = match known {
        [] => "this call takes none".to_owned(),
        known => format!("this call takes {}", known.join(", ")),
    };
    let detail = format!("there is no parameter '{}'; {known}", shown(name));
    Problem::new(Kind::UnknownParameter, detail).with("parameter", shown(name))
}

fn decode(text: &str) -> Result<Cow<'_, str>, Problem> {
    if !text.bytes().any(|byte| matches!(byte, b'%' | b'+')) {
        return Ok(Cow::Borrowed(text));
    }
    Ok(Cow::Owned(percent_decoded(&text.replace('+', " "), "query")?.into_owned()))
}

/// Percent-decodes a part of a URL. `place` names that part in error messages: "path" or "query".
pub(crate) fn percent_decoded<'a>(text: &'a str, place: &str) -> Result<Cow<'a, str>, Problem> {
    // Rejects a stray '%'. The decoder would keep it, and the request would then use another key than the client intended.
    let is_escape =
        |rest: &str| matches!(rest.as_bytes(), [a, b, ..] if a.is_ascii_hexdigit() && b.is_ascii_hexdigit());
    if !text.split('%').skip(1).all(is_escape) {
        let detail = format!("a '%' in the {place} is not followed by two hex digits; write a percent sign as %25");
        return Err(Problem::new(Kind::BadQuery, detail));
    }
    let decoded = percent_decode_str(text).decode_utf8();
    decoded.map_err(|_| Problem::new(Kind::BadQuery, format!("the {place} is not UTF-8 after percent-decoding")))
}

/// Parses a parameter that is `true` or `false`. A missing one is false.
pub(crate) fn flag(name: &'static str, value: Option<&str>) -> Result<bool, Problem> {
    match value {
        None | Some("false") => Ok(false),
        Some("true") => Ok(true),
        Some(other) => Err(bad_value(name, other, "true or false")),
    }
}
