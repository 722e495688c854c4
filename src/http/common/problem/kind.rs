//! The table of all kinds of problems. Each row has the name, the status, the last segment of the `type`, and the title. The
//! functions of [`Kind`] are generated from the table.

use axum::http::StatusCode;

macro_rules! kinds {
    ($($name:ident $status:ident $slug:literal $title:literal,)*) => {
        /// A documented kind of error response.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Kind {
            $($name,)*
        }

        impl Kind {
            /// Every kind, for the OpenAPI document.
            pub(crate) const ALL: [Self; [$($slug),*].len()] = [$(Self::$name),*];

            /// Returns the last segment of the problem's `type`, after `/problems/`.
            pub(crate) const fn slug(self) -> &'static str {
                match self {
                    $(Self::$name => $slug,)*
                }
            }

            /// Returns the problem's fields `status`, `type` and `title`.
            pub(crate) const fn fields(self) -> (StatusCode, &'static str, &'static str) {
                match self {
                    $(Self::$name => (StatusCode::$status, concat!("/problems/", $slug), $title),)*
                }
            }
        }
    };
}

kinds! {
    MissingKey BAD_REQUEST "missing-key" "Missing key",
    BadQuery BAD_REQUEST "bad-query" "The query can't be decoded",
    BadParameter BAD_REQUEST "bad-parameter" "Missing or invalid parameter",
    UnknownParameter BAD_REQUEST "unknown-parameter" "Unknown parameter",
    DuplicateParameter BAD_REQUEST "duplicate-parameter" "A parameter is given more than once",
    BadDot BAD_REQUEST "bad-dot" "Invalid dot",
    BadContext BAD_REQUEST "bad-context" "Invalid causal context",
    BadCursor BAD_REQUEST "bad-cursor" "Invalid cursor",
    ContextNeeded BAD_REQUEST "context-needed" "Causal context required",
    BadHeader BAD_REQUEST "bad-header" "Invalid header",
    NotSupported BAD_REQUEST "not-supported" "Unsupported header",
    NotJson BAD_REQUEST "not-json" "Invalid JSON",
    BadBody BAD_REQUEST "bad-body" "Incomplete or malformed body",
    NotAuthenticated UNAUTHORIZED "not-authenticated" "Missing or unknown token",
    NotAllowed FORBIDDEN "not-allowed" "The token does not permit this request",
    CrossOrigin FORBIDDEN "cross-origin" "Cross-origin request",
    NotFound NOT_FOUND "not-found" "No such path",
    UnknownWrite NOT_FOUND "unknown-write" "No such write",
    UnknownPeer NOT_FOUND "unknown-peer" "No such peer",
    MethodNotAllowed METHOD_NOT_ALLOWED "method-not-allowed" "Method not allowed",
    BodyTooSlow REQUEST_TIMEOUT "body-too-slow" "The body took too long",
    TooManySiblings CONFLICT "too-many-siblings" "Too many siblings",
    NotACounter CONFLICT "not-a-counter" "The key holds a value that is not a counter",
    NotACollection CONFLICT "not-a-collection" "The key holds no collection of this type",
    CollectionTooLarge CONFLICT "collection-too-large" "A collection is too large for one request",
    NotSupportedYet CONFLICT "not-supported-yet" "A node runs an older release",
    CursorGone GONE "cursor-gone" "This node can't resume from the cursor",
    RequestTooLarge PAYLOAD_TOO_LARGE "request-too-large" "The request is too large",
    KeyTooLong PAYLOAD_TOO_LARGE "key-too-long" "A key is too long",
    ValueTooLong PAYLOAD_TOO_LARGE "value-too-long" "A value is too long",
    TooManyEntries PAYLOAD_TOO_LARGE "too-many-entries" "Too many keys in one request",
    UnsupportedContentType UNSUPPORTED_MEDIA_TYPE "unsupported-content-type" "Unsupported content type",
    UnsupportedContentEncoding UNSUPPORTED_MEDIA_TYPE "unsupported-content-encoding" "Unsupported content encoding",
    WrongHost MISDIRECTED_REQUEST "wrong-host" "Unknown host name",
    WrongShard MISDIRECTED_REQUEST "wrong-shard" "The key belongs to another shard",
    BadUtf8 UNPROCESSABLE_ENTITY "bad-utf8" "Not UTF-8",
    WrongType UNPROCESSABLE_ENTITY "wrong-type" "Wrong JSON type",
    UnknownField UNPROCESSABLE_ENTITY "unknown-field" "Unknown field",
    MissingField UNPROCESSABLE_ENTITY "missing-field" "Missing field",
    DuplicateField UNPROCESSABLE_ENTITY "duplicate-field" "A field is given more than once",
    DuplicateKey UNPROCESSABLE_ENTITY "duplicate-key" "A key is given more than once",
    EmptyKey UNPROCESSABLE_ENTITY "empty-key" "A key is empty",
    NoEntries UNPROCESSABLE_ENTITY "no-entries" "No keys in the request",
    TooManyAcks UNPROCESSABLE_ENTITY "too-many-acks" "More acknowledgements requested than there are nodes",
    IdempotencyKeyReused UNPROCESSABLE_ENTITY "idempotency-key-reused" "The idempotency key belongs to another write",
    Internal INTERNAL_SERVER_ERROR "internal" "Internal server error",
    OutcomeUnknown INTERNAL_SERVER_ERROR "outcome-unknown" "The outcome of this write is unknown",
    StorageUnreadable INTERNAL_SERVER_ERROR "storage-unreadable" "A stored record can't be read",
    ContextNotReached SERVICE_UNAVAILABLE "context-not-reached" "This node lacks what the context includes",
    Overloaded SERVICE_UNAVAILABLE "overloaded" "This node is overloaded",
    CatchingUp SERVICE_UNAVAILABLE "catching-up" "This node has not caught up with its peers",
    DiskStalled SERVICE_UNAVAILABLE "disk-stalled" "The disk of this node is stalled",
    Draining SERVICE_UNAVAILABLE "draining" "This node is being drained",
    ReadOnly SERVICE_UNAVAILABLE "read-only" "This node is read-only",
    TooManyIncarnations SERVICE_UNAVAILABLE "too-many-incarnations" "This node was restarted too often",
    Stopping SERVICE_UNAVAILABLE "stopping" "This node is stopping",
    InsufficientStorage INSUFFICIENT_STORAGE "insufficient-storage" "Insufficient disk space",
}
