//! The OpenAPI descriptions of the parameters that several routes share, and of those whose bounds depend on settings.

use utoipa::openapi::path::ParameterIn::{Header, Path, Query};
use utoipa::openapi::path::{Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::schema::{ObjectBuilder, SchemaFormat, Type};
use utoipa::openapi::{Ref, RefOr, Required, Schema};

use super::headers::MAX_HORIZON_DIGITS;

/// Implements `IntoParams` for the type `$name`. A handler can then document these parameters by naming the type in the
/// `params(...)` of its `#[utoipa::path]`.
macro_rules! parameters {
    ($name:ident, $($parameter:expr),+ $(,)?) => {
        impl utoipa::IntoParams for $name {
            fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
                vec![$($parameter),+]
            }
        }
    };
}

const CONTEXT: &str = "What the client has seen: the context of its last response, from any node. This node responds \
    from a state that includes it.";
const PREFER: &str = "`wait=SECONDS`: how long to wait for that state, and for acknowledgements (default 2, at most \
    30; fractions are allowed). Other preferences are ignored.";
pub(crate) struct SessionHeaders;
parameters!(SessionHeaders, context_header(CONTEXT), optional(Header, "Prefer", PREFER, text().examples(["wait=0.5"])),);

const BACKUP_HORIZON: &str = "Only from a backup agent whose archive has a complete backup: the time up to which it \
    has the writes on its disk, in milliseconds since 1970. The nodes show it as the progress of the continuous backup.";
pub(crate) struct ArchiveHeaders;
parameters!(
    ArchiveHeaders,
    context_header("The writes that the client has."),
    optional(
        Header,
        "Causeway-Backup-Horizon",
        BACKUP_HORIZON,
        text().pattern(Some(format!("^[0-9]{{1,{MAX_HORIZON_DIGITS}}}$")))
    ),
);

fn context_header(description: &str) -> Parameter {
    optional(
        Header,
        "Causal-Context",
        description,
        text().format(Some(SchemaFormat::Custom("causal-context".to_owned()))),
    )
}

pub(crate) struct IfNoneMatch;
parameters!(
    IfNoneMatch,
    optional(Header, "If-None-Match", "The response is `304` if its body has one of these `ETag`s.", text())
);

const ACKS: &str = "How many of the configured nodes must have it on disk before the response; default 1.";
pub(crate) struct Acks;
parameters!(Acks, optional(Query, "acks", ACKS, bounded("Acks")));

pub(crate) struct PageOfKeys;
parameters!(
    PageOfKeys,
    optional(Query, "prefix", "Only keys with this prefix", text()),
    optional(Query, "after", "Only keys after this one, which need not exist", text()),
    optional(Query, "limit", "The most keys on a page; default 100.", bounded("PageLimit")),
);

const DATABASE: &str = "Only keys of this Redis database; with `match`, the default is 0.";
const MATCH: &str = "Only keys whose name in their database matches this pattern, as in Redis's `SCAN`.";
const DETAILS: &str = "`true`: list the type, the size and the expiry of one value of each key.";
pub(crate) struct SearchOfKeys;
parameters!(
    SearchOfKeys,
    optional(Query, "database", DATABASE, bounded("Database")),
    optional(Query, "match", MATCH, bounded("KeyPattern")),
    optional(Query, "details", DETAILS, one_of(["false", "true"])),
);

pub(crate) struct DatabaseOfDelete;
parameters!(DatabaseOfDelete, optional(Query, "database", "Only keys of this Redis database.", bounded("Database")));

pub(crate) struct GroupsOfStream;
parameters!(
    GroupsOfStream,
    required(Query, "key", "The key of the stream", text().min_length(Some(1)).examples(["jobs"])),
    optional(Query, "limit", "The most groups in the response; default 100.", bounded("PageLimit")),
);

const COLLECTION_TYPE: &str = "Which collection to read if concurrent writes left several; default: the newest one";
const BASE64_ELEMENTS: &str = "`base64`: all names and values are in base64, whether they are text or not.";
const ELEMENT_PATTERN: &str = "Only the fields or members that match this pattern of Redis's `SCAN`. A request reads at most \
    10,000 elements, so even an empty page can have a `next`";
pub(crate) struct PageOfElements;
parameters!(
    PageOfElements,
    required(Query, "key", "The key", text().min_length(Some(1)).examples(["user/7"])),
    optional(Query, "type", COLLECTION_TYPE, one_of(["hash", "set", "zset", "list", "stream"])),
    optional(Query, "after", "The value of `next` in the previous page", bounded("ElementCursor")),
    optional(Query, "limit", "The most elements on a page; default 100.", bounded("PageLimit")),
    optional(Query, "values", BASE64_ELEMENTS, one_of(["base64"])),
    optional(Query, "reverse", "`true`: begin at the last element", one_of(["false", "true"])),
    optional(Query, "match", ELEMENT_PATTERN, bounded("KeyPattern")),
    optional(Query, "details", "`true`: also the values that a field hides", one_of(["false", "true"])),
);

pub(crate) struct WithHistory;
parameters!(
    WithHistory,
    optional(Query, "history", "`true`: also the findings that have ended", one_of(["false", "true"]))
);

const REPLACES: &str = "`held`: all that this node holds for these keys; the default without `Causal-Context`. \
    `seen`: only what the client has seen; needs `Causal-Context`, and is then the default";
pub(crate) struct ReplacesParam;
parameters!(ReplacesParam, optional(Query, "replaces", REPLACES, one_of(["held", "seen"])));

pub(crate) struct TtlParam;
parameters!(
    TtlParam,
    optional(Query, "ttl", "The value expires after so many seconds; by default, never.", bounded("Ttl"))
);

const BASE64_VALUES: &str =
    "`base64`: the response is JSON, and has all values in base64, whether they are text or not.";
pub(crate) struct Base64Values;
parameters!(Base64Values, optional(Query, "values", BASE64_VALUES, one_of(["base64"])));

const LISTED_VALUES: &str =
    "`true`: list one value of each key, in base64 if it is not text. `base64`: always in base64.";
pub(crate) struct ListedValues;
parameters!(
    ListedValues,
    optional(Query, "values", LISTED_VALUES, one_of(["false", "true", "base64"])),
    optional(Query, "resolve", "Which sibling to show; default `arrival`", one_of(["arrival", "newest"])),
);

const KEY_IN_PATH: &str = "The key, percent-encoded. Slashes need no encoding, and `+` is a plus sign.";
pub(crate) struct KeyInPath;
parameters!(KeyInPath, required(Path, "key", KEY_IN_PATH, text().min_length(Some(1)).examples(["greeting"])));

pub(crate) struct DotInPath;
parameters!(DotInPath, required(Path, "dot", "The write's id (its dot), as `PATCH /set` returned it.", bounded("Dot")));

const IDEMPOTENCY_KEY: &str = "A name for this write. A repeated request with the same name writes nothing.";
pub(crate) struct IdempotencyKey;
parameters!(IdempotencyKey, optional(Header, "Idempotency-Key", IDEMPOTENCY_KEY, bounded("IdempotencyKey")));

const AFTER_EVENT: &str = "The `id` of the last event that the client received; `0` for the first op of the log.";
pub(crate) struct Cursors;
parameters!(
    Cursors,
    optional(Query, "after", AFTER_EVENT, bounded("Cursor")),
    optional(Header, "Last-Event-ID", "Like `after`, and takes precedence over it.", bounded("Cursor")),
);

pub(crate) struct BucketParam;
parameters!(BucketParam, optional(Query, "bucket", "Lists the keys of this bucket, one of 256.", bounded("Bucket")));

pub(crate) struct PeerParam;
parameters!(PeerParam, required(Query, "peer", "The peer's id.", bounded("NodeId")));

fn required(place: ParameterIn, name: &str, description: &str, schema: impl Into<RefOr<Schema>>) -> Parameter {
    ParameterBuilder::from(optional(place, name, description, schema)).required(Required::True).build()
}

fn optional(place: ParameterIn, name: &str, description: &str, schema: impl Into<RefOr<Schema>>) -> Parameter {
    let parameter = ParameterBuilder::new().name(name).parameter_in(place).required(Required::False);
    parameter.description(Some(description)).schema(Some(schema)).build()
}

fn text() -> ObjectBuilder {
    ObjectBuilder::new().schema_type(Type::String)
}

fn one_of<const N: usize>(words: [&str; N]) -> ObjectBuilder {
    text().enum_values(Some(words))
}

/// Refers to a schema of `openapi::bounds`.
fn bounded(name: &str) -> RefOr<Schema> {
    Ref::from_schema_name(name).into()
}
