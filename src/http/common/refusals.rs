//! Describes the error responses in the OpenAPI document.
//!
//! Each module lists the kinds of problems that it can return in a constant next to the code. Each OpenAPI operation lists the
//! constants of the modules that it uses.

use std::collections::{BTreeMap, BTreeSet};

use axum::http::StatusCode;
use serde_json::{Map, Value, json};
use utoipa::openapi::content::ContentBuilder;
use utoipa::openapi::extensions::Extensions;
use utoipa::openapi::header::{Header, HeaderBuilder};
use utoipa::openapi::response::{Response, ResponseBuilder};
use utoipa::openapi::schema::{ObjectBuilder, OneOfBuilder, Type};
use utoipa::openapi::{Ref, RefOr, Schema};

use super::problem::Kind;

/// Defines the type `$name`, which describes the error responses of an OpenAPI operation. Usage:
/// `refusals!(Name: KINDS, MORE_KINDS)`, where each argument is a slice of kinds. The suffix `; "Header" on Kind::Some` adds a
/// header that only this operation sends with that kind.
macro_rules! refusals {
    ($name:ident: $($kinds:expr),+ $(; $header:literal on $kind:path)?) => {
        pub(crate) struct $name;

        impl utoipa::IntoResponses for $name {
            fn responses() -> $crate::common::refusals::AnswersByStatus {
                let more: &[(&str, $crate::common::problem::Kind)] = &[$(($header, $kind))?];
                $crate::common::refusals::answers(&[$($kinds),+], more)
            }
        }
    };
}
pub(crate) use refusals;

pub(crate) type AnswersByStatus = BTreeMap<String, RefOr<Response>>;

/// The kinds of errors that every route can return.
const ANY: &[Kind] =
    &[Kind::NotAuthenticated, Kind::NotAllowed, Kind::CrossOrigin, Kind::WrongHost, Kind::Internal, Kind::Overloaded];

/// Returns the OpenAPI responses for these kinds of problems and for those in [`ANY`], by status.
pub(crate) fn answers(kinds: &[&[Kind]], more: &[(&str, Kind)]) -> AnswersByStatus {
    let mut by_status: BTreeMap<StatusCode, Vec<Kind>> = BTreeMap::new();
    let mut seen = BTreeSet::new();
    for kind in kinds.iter().copied().chain([ANY]).flatten() {
        let (status, name, _) = kind.fields();
        if seen.insert(name) {
            by_status.entry(status).or_default().push(*kind);
        }
    }
    by_status.into_iter().map(|(status, kinds)| (status.as_str().to_owned(), answer(&kinds, more).into())).collect()
}

/// Returns the OpenAPI response for kinds of problems that share one status.
fn answer(kinds: &[Kind], more: &[(&str, Kind)]) -> Response {
    let titles: Vec<&str> = kinds.iter().map(|kind| kind.fields().2).collect();
    let schema: RefOr<Schema> = match kinds {
        [one] => reference(*one).into(),
        several => {
            let schemas = several.iter().fold(OneOfBuilder::new(), |all, kind| all.item(reference(*kind)));
            Schema::from(schemas.build()).into()
        }
    };
    let content = ContentBuilder::new().schema(Some(schema)).build();
    let mut answer = ResponseBuilder::new().description(titles.join("; ")).content("application/problem+json", content);
    for (name, value, always) in headers(kinds, more) {
        answer = answer.header(name, header(value, always));
    }
    answer.build()
}

fn reference(kind: Kind) -> Ref {
    Ref::from_schema_name(schema_name(kind))
}

/// Returns the headers that responses of these kinds can have. Each item has the header's name, its value if that is fixed, and
/// whether all of the kinds send the header.
fn headers(kinds: &[Kind], more: &[(&str, Kind)]) -> Vec<(String, Option<String>, bool)> {
    let mut headers: BTreeMap<String, (Option<String>, usize)> = BTreeMap::new();
    for kind in kinds {
        let own = kind.header().map(|(name, value)| (name.to_string(), value.to_str().map(str::to_owned).ok()));
        let more = more.iter().filter(|(_, of)| of == kind).map(|(name, _)| ((*name).to_owned(), None));
        for (name, value) in own.into_iter().chain(more) {
            headers.entry(name).or_insert((value, 0)).1 += 1;
        }
    }
    headers.into_iter().map(|(name, (value, count))| (name, value, count == kinds.len())).collect()
}

fn header(value: Option<String>, always: bool) -> Header {
    let values = value.map(|value| vec![value]);
    let schema = ObjectBuilder::new().schema_type(Type::String).enum_values(values).build();
    // utoipa has no field that marks a header as required or optional, so an extension carries the flag.
    let required = Extensions::from_iter([("required", always)]);
    HeaderBuilder::new().schema(Some(Schema::from(schema))).extensions(Some(required)).build()
}

fn schema_name(kind: Kind) -> String {
    format!("{kind:?}Problem")
}

/// Returns the JSON schema of each kind of problem, by name.
pub(crate) fn schemas() -> Map<String, Value> {
    Kind::ALL.into_iter().map(|kind| (schema_name(kind), schema(kind))).collect()
}

fn schema(kind: Kind) -> Value {
    let (status, name, title) = kind.fields();
    let mut properties = json!({
        "type": {"type": "string", "const": name},
        "title": {"type": "string", "examples": [title]},
        "status": {"type": "integer", "const": status.as_u16()},
        "detail": {"type": "string"},
    });
    let trace = status.is_server_error().then_some("trace_id");
    // The JSON field `setting` names the configuration setting that caused the error. `Overloaded` has that field, too, although
    // `setting()` returns `None` for it: the setting depends on which limit was reached.
    let setting = (kind == Kind::Overloaded || kind.setting().is_some()).then_some("setting");
    for member in members(kind).iter().copied().chain(setting).chain(trace) {
        properties[member] = member_schema(member);
    }
    json!({
        "type": "object",
        "description": title,
        "required": ["type", "title", "status", "detail"],
        "properties": properties,
    })
}

/// Returns the JSON fields that this kind of problem has in addition to the standard ones.
pub(crate) const fn members(kind: Kind) -> &'static [&'static str] {
    match kind {
        Kind::BadParameter | Kind::TooManyAcks => &["parameter", "limit"],
        Kind::UnknownParameter | Kind::DuplicateParameter | Kind::ContextNeeded => &["parameter"],
        Kind::BadHeader => &["header", "limit"],
        Kind::NotSupported => &["header"],
        Kind::NotJson | Kind::BadUtf8 => &["line", "column"],
        Kind::BodyTooSlow
        | Kind::RequestTooLarge
        | Kind::TooManyEntries
        | Kind::Overloaded
        | Kind::TooManyIncarnations => &["limit"],
        Kind::UnknownWrite => &["dot", "not_asked"],
        Kind::IdempotencyKeyReused => &["dot"],
        Kind::NotAllowed => &["scope", "key", "prefix"],
        Kind::CrossOrigin => &["origin"],
        Kind::WrongHost => &["host"],
        Kind::WrongShard => &["key", "slot", "shard"],
        Kind::UnknownPeer => &["peer"],
        Kind::TooManySiblings => &["key", "siblings", "limit"],
        Kind::KeyTooLong | Kind::ValueTooLong | Kind::CollectionTooLarge => &["key", "limit"],
        Kind::WrongType => &["key", "expected", "found", "line", "column"],
        Kind::UnknownField => &["fields"],
        Kind::MissingField | Kind::DuplicateField | Kind::NoEntries => &["field"],
        Kind::DuplicateKey | Kind::EmptyKey | Kind::NotACounter | Kind::NotACollection => &["key"],
        Kind::NotSupportedYet => &["node", "address"],
        Kind::InsufficientStorage => &["free", "limit"],
        Kind::ContextNotReached => &["lacking"],
        _ => &[],
    }
}

fn member_schema(name: &str) -> Value {
    match name {
        "limit" => json!({"type": "number"}),
        "line" | "column" | "siblings" | "peer" | "free" | "slot" => json!({"type": "integer"}),
        "node" => json!({"type": ["integer", "null"]}),
        "fields" | "not_asked" => json!({"type": "array", "items": {"type": "string"}}),
        "lacking" => json!({"type": "array", "items": {
            "type": "object",
            "required": ["origin", "wanted", "have", "obtainable"],
            "properties": {
                "origin": {"type": "string"},
                "wanted": {"type": "integer"},
                "have": {"type": "integer"},
                "obtainable": {"type": "boolean"},
            },
        }}),
        _ => json!({"type": "string"}),
    }
}
