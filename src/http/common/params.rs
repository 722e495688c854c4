//! Parameters that several calls share, and those whose bounds are settings.

use utoipa::IntoParams;
use utoipa::openapi::path::{Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::schema::{ObjectBuilder, SchemaFormat, Type};
use utoipa::openapi::{Ref, RefOr, Required, Schema};

/// `Causal-Context` and `Prefer`.
pub(crate) struct SessionHeaders;

impl IntoParams for SessionHeaders {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let context = "What the client has seen: the context of its last answer, from whichever node. This node answers \
            from a state that includes it.";
        let prefer = "`wait=SECONDS`: how long to wait for that state, and for acknowledgements (default 2, at most \
            30; fractions are allowed). Other preferences are ignored.";
        vec![
            optional(
                ParameterIn::Header,
                "Causal-Context",
                context,
                text().format(Some(SchemaFormat::Custom("causal-context".to_owned()))),
            ),
            optional(ParameterIn::Header, "Prefer", prefer, text().examples(["wait=0.5"])),
        ]
    }
}

/// `If-None-Match`.
pub(crate) struct IfNoneMatch;

impl IntoParams for IfNoneMatch {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let description = "The answer is `304` if its body has one of these `ETag`s.";
        vec![optional(ParameterIn::Header, "If-None-Match", description, text())]
    }
}

/// `acks`.
pub(crate) struct Acks;

impl IntoParams for Acks {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let description = "How many of the configured nodes must have it on disk before the answer; default 1.";
        vec![optional(ParameterIn::Query, "acks", description, bounded("Acks"))]
    }
}

/// `prefix`, `after` and `limit` of a page of keys.
pub(crate) struct PageOfKeys;

impl IntoParams for PageOfKeys {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let after = "Only keys after this one, which need not exist";
        vec![
            optional(ParameterIn::Query, "prefix", "Only keys with this prefix", text()),
            optional(ParameterIn::Query, "after", after, text()),
            optional(ParameterIn::Query, "limit", "The most keys on a page; default 100.", bounded("PageLimit")),
        ]
    }
}

/// `key`, `type`, `after`, `limit` and `values` of a page of elements.
pub(crate) struct PageOfElements;

impl IntoParams for PageOfElements {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let kind = "Which collection to read if concurrent writes left several; default: the newest one";
        let after = "The value of `next` in the previous page";
        let values = "`base64`: all names and values are in base64, whether they are text or not.";
        vec![
            required(ParameterIn::Query, "key", "The key", text().min_length(Some(1)).examples(["user/7"]).into()),
            optional(
                ParameterIn::Query,
                "type",
                kind,
                text().enum_values(Some(["hash", "set", "zset", "list", "stream"])),
            ),
            optional(ParameterIn::Query, "after", after, bounded("ElementCursor")),
            optional(ParameterIn::Query, "limit", "The most elements on a page; default 100.", bounded("PageLimit")),
            optional(ParameterIn::Query, "values", values, text().enum_values(Some(["base64"]))),
        ]
    }
}

/// `replaces`.
pub(crate) struct ReplacesParam;

impl IntoParams for ReplacesParam {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let description = "`held`: all that this node holds for these keys; the default without `Causal-Context`. \
            `seen`: only what the client has seen; needs `Causal-Context`, and is then the default";
        vec![optional(ParameterIn::Query, "replaces", description, text().enum_values(Some(["held", "seen"])))]
    }
}

/// `ttl`.
pub(crate) struct TtlParam;

impl IntoParams for TtlParam {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let description = "The value expires after so many seconds; by default, never.";
        vec![optional(ParameterIn::Query, "ttl", description, bounded("Ttl"))]
    }
}

/// `values` of a read.
pub(crate) struct Base64Values;

impl IntoParams for Base64Values {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let description = "`base64`: the answer is JSON, and has all values in base64, whether they are text or not.";
        vec![optional(ParameterIn::Query, "values", description, text().enum_values(Some(["base64"])))]
    }
}

/// `values` and `resolve` of a list of keys.
pub(crate) struct ListedValues;

impl IntoParams for ListedValues {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let description =
            "`true`: list one value of each key, in base64 if it is not text. `base64`: always in base64.";
        vec![
            optional(ParameterIn::Query, "values", description, text().enum_values(Some(["false", "true", "base64"]))),
            optional(
                ParameterIn::Query,
                "resolve",
                "Which sibling to show; default `arrival`",
                text().enum_values(Some(["arrival", "newest"])),
            ),
        ]
    }
}

/// `key` in a path.
pub(crate) struct KeyInPath;

impl IntoParams for KeyInPath {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let description = "The key, percent-encoded. Slashes need no encoding, and `+` is a plus sign.";
        vec![required(ParameterIn::Path, "key", description, text().min_length(Some(1)).examples(["greeting"]).into())]
    }
}

/// `dot` in a path.
pub(crate) struct DotInPath;

impl IntoParams for DotInPath {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let description = "The write's name, as `PATCH /set` answered it.";
        vec![required(ParameterIn::Path, "dot", description, bounded("Dot"))]
    }
}

/// `Idempotency-Key`.
pub(crate) struct IdempotencyKey;

impl IntoParams for IdempotencyKey {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let description = "A name for this write. A repeated request with the same name writes nothing.";
        vec![optional(ParameterIn::Header, "Idempotency-Key", description, bounded("IdempotencyKey"))]
    }
}

/// `after` and `Last-Event-ID` of a watch.
pub(crate) struct Cursors;

impl IntoParams for Cursors {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let after = "The `id` of the last event that came; `0` for the first op of the log.";
        let header = "Like `after`, and takes precedence over it.";
        vec![
            optional(ParameterIn::Query, "after", after, bounded("Cursor")),
            optional(ParameterIn::Header, "Last-Event-ID", header, bounded("Cursor")),
        ]
    }
}

/// `bucket`.
pub(crate) struct BucketParam;

impl IntoParams for BucketParam {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let description = "Lists the keys of this bucket, one of 256.";
        vec![optional(ParameterIn::Query, "bucket", description, bounded("Bucket"))]
    }
}

/// `peer`.
pub(crate) struct PeerParam;

impl IntoParams for PeerParam {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        vec![required(ParameterIn::Query, "peer", "The peer's id.", bounded("NodeId"))]
    }
}

fn required(place: ParameterIn, name: &str, description: &str, schema: RefOr<Schema>) -> Parameter {
    let parameter = ParameterBuilder::new().name(name).parameter_in(place).required(Required::True);
    parameter.description(Some(description)).schema(Some(schema)).build()
}

fn optional(place: ParameterIn, name: &str, description: &str, schema: impl Into<RefOr<Schema>>) -> Parameter {
    let parameter = ParameterBuilder::new().name(name).parameter_in(place).required(Required::False);
    parameter.description(Some(description)).schema(Some(schema)).build()
}

fn text() -> ObjectBuilder {
    ObjectBuilder::new().schema_type(Type::String)
}

/// Refers to a schema of `openapi::bounds`.
fn bounded(name: &str) -> RefOr<Schema> {
    Ref::from_schema_name(name).into()
}
