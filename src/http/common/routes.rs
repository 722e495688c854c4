//! The paths of all routes, and what each requires of a token.

use axum::http::Method;
use causeway_net::security::auth::Scope;

pub(crate) const READ: &str = "/read";
pub(crate) const SET: &str = "/set";
pub(crate) const KEYS: &str = "/keys";
pub(crate) const KEY: &str = "/keys/{key}";
/// The fixed prefix of [`KEY`]. The whole rest of the path is the key, slashes included.
pub(crate) const BEFORE_KEY: &str = "/keys/";
pub(crate) const ELEMENTS: &str = "/elements";
pub(crate) const GROUPS: &str = "/groups";
pub(crate) const CONFLICTS: &str = "/conflicts";
pub(crate) const FINGERPRINT: &str = "/fingerprint";
pub(crate) const BACKUP: &str = "/backup";
pub(crate) const BACKUP_OPS: &str = "/backup/ops";
pub(crate) const BACKUP_KEYS: &str = "/backup/keys";
pub(crate) const BACKUP_LOOKUP: &str = "/backup/lookup";
pub(crate) const WRITES: &str = "/writes/{dot}";
pub(crate) const STATUS: &str = "/status";
pub(crate) const FINDINGS: &str = "/findings";
pub(crate) const CLUSTER: &str = "/cluster";
pub(crate) const CLUSTER_EVENTS: &str = "/cluster/events";
pub(crate) const PENDING: &str = "/pending";
pub(crate) const LATENCY: &str = "/latency";
pub(crate) const DRAINING: &str = "/draining";
pub(crate) const BOOTSTRAP: &str = "/bootstrap";
pub(crate) const FENCE: &str = "/fence";
pub(crate) const LIVEZ: &str = "/livez";
pub(crate) const READYZ: &str = "/readyz";
pub(crate) const READYZ_STRICT: &str = "/readyz/strict";
pub(crate) const READYZ_REDIS: &str = "/readyz/redis";
pub(crate) const METRICS: &str = "/metrics";
pub(crate) const WATCH: &str = "/watch";
pub(crate) const OPENAPI: &str = "/openapi.json";

/// The token that a route requires, if the node has tokens configured.
pub(crate) enum RequiredScope {
    Nothing,
    /// Any token.
    Token,
    /// A token with this scope for at least some keys. The handler checks the keys and prefixes with `KeyAccess`.
    ForSome(Scope),
    /// A token with this scope for all keys.
    ForAll(Scope),
}

/// Returns the token that a request requires, if the node has tokens configured. For an unknown path, any valid token is enough.
pub(crate) fn needs(method: &Method, path: &str) -> RequiredScope {
    let is_seen = matches!(*method, Method::GET | Method::HEAD);
    match route(path).map(|route| PATHS[route]) {
        Some(LIVEZ | READYZ | READYZ_STRICT | READYZ_REDIS | OPENAPI) => RequiredScope::Nothing,
        Some(KEY) if !is_seen => RequiredScope::ForSome(Scope::Write),
        Some(KEYS) if method == Method::DELETE => RequiredScope::ForSome(Scope::Write),
        Some(READ | KEYS | KEY | ELEMENTS | GROUPS | CONFLICTS | WATCH) => RequiredScope::ForSome(Scope::Read),
        Some(SET) => RequiredScope::ForSome(Scope::Write),
        Some(FINGERPRINT | WRITES | PENDING) => RequiredScope::ForAll(Scope::Read),
        Some(BACKUP | BACKUP_OPS | BACKUP_KEYS | BACKUP_LOOKUP) => RequiredScope::ForAll(Scope::Admin),
        Some(STATUS | FINDINGS | CLUSTER | CLUSTER_EVENTS | LATENCY | METRICS) => RequiredScope::ForSome(Scope::Status),
        Some(DRAINING) if is_seen => RequiredScope::ForSome(Scope::Status),
        Some(DRAINING | BOOTSTRAP | FENCE) => RequiredScope::ForSome(Scope::Admin),
        Some(_) | None => RequiredScope::Token,
    }
}

pub(crate) const PATHS: &[&str] = &[
    READ,
    SET,
    KEYS,
    KEY,
    ELEMENTS,
    GROUPS,
    CONFLICTS,
    FINGERPRINT,
    BACKUP,
    BACKUP_OPS,
    BACKUP_KEYS,
    BACKUP_LOOKUP,
    WRITES,
    STATUS,
    FINDINGS,
    CLUSTER,
    CLUSTER_EVENTS,
    PENDING,
    LATENCY,
    DRAINING,
    BOOTSTRAP,
    FENCE,
    LIVEZ,
    READYZ,
    READYZ_STRICT,
    READYZ_REDIS,
    METRICS,
    WATCH,
    OPENAPI,
];

/// The routes that applications use to read and write keys.
pub(crate) const FOR_KEYS: [&str; 8] = [READ, SET, KEYS, KEY, ELEMENTS, GROUPS, CONFLICTS, WATCH];

/// Returns the index in [`PATHS`] of a path's route.
pub(crate) fn route(path: &str) -> Option<usize> {
    let parameter = |before| path.strip_prefix(before).filter(|rest: &&str| !rest.is_empty());
    let route = if parameter(BEFORE_KEY).is_some() {
        KEY
    } else if parameter("/writes/").is_some_and(|dot| !dot.contains('/')) {
        WRITES
    } else {
        path
    };
    PATHS.iter().position(|known| *known == route)
}
