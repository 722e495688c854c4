//! `DELETE /keys`: deletes the keys with a prefix, as many as fit into one op.

use axum::extract::{Request, State};
use axum::response::Response;
use causeway_net::security::auth::Scope;
use causeway_protocol::causality::Dot;
use causeway_protocol::format::context;
use causeway_protocol::replica::Replaces;
use causeway_protocol::types::key_name::{DATABASES, database_of, skip_database};
use causeway_protocol::types::{Change, Key, KeyCause};
use causeway_storage::Snapshot;
use serde::Serialize;
use utoipa::ToSchema;

use super::session::{self, ReadScope, SessionState};
use super::write::{self, WriteRequest};
use super::{DataState, SharedDataState};
use crate::common::access::KeyAccess;
use crate::common::params::{Acks, DatabaseOfDelete, ReplacesParam, SessionHeaders};
use crate::common::problem::{self, Kind, Problem};
use crate::common::refusals::refusals;
use crate::common::values::ValueReader;
use crate::common::view::{self, ValueBudget};
use crate::common::{body, query};

/// The outcome of one request to delete a prefix.
#[derive(Serialize, ToSchema)]
struct DeletedPrefix<'a> {
    /// The id of the write; `null` if there was nothing to delete.
    #[schema(required)]
    dot: Option<String>,
    context: &'a str,
    /// The ids of the nodes that are known to have the write on disk, in ascending order.
    durable_on: &'a [u32],
    /// From how many keys values were deleted. Expired keys are deleted, too, but do not count.
    deleted: usize,
    /// Whether keys are left for another request.
    more: bool,
    /// The other Redis databases that have keys with the prefix. Their keys stay. Absent if there are none, or with `database`.
    #[serde(skip_serializing_if = "<[usize]>::is_empty")]
    #[schema(required = false)]
    spared_databases: &'a [usize],
    /// A sentence for people; only if the request has deleted a key of a database that requires a quorum.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    warning: Option<&'static str>,
}

refusals!(Refusals: query::REFUSALS, session::REFUSALS, write::REFUSALS, problem::OF_WRITE);

/// Delete the keys with a prefix
///
/// One request deletes as many keys as one write may have. Repeat it while `more` is true. `Idempotency-Key` is rejected. A
/// request applies to one Redis database: the one that `database` or the prefix names, or else database 0. With `database`, a
/// prefix that no key of that database can have is rejected: the keys of database 2 begin with `db2/`.
#[utoipa::path(
    delete, path = "/keys", operation_id = "delete_prefix", tag = "data",
    params(
        ("prefix" = String, Query, description = "The prefix of the keys", min_length = 1, example = "cart/7/"),
        ReplacesParam,
        Acks,
        SessionHeaders,
        // A new parameter comes last, because some generated clients take their arguments by position.
        DatabaseOfDelete,
    ),
    responses(
        (
            status = 200,
            description = "The delete is on as many disks as requested, or there was nothing to delete",
            headers(("Causal-Context" = String, description = "The causal context to send with the next request")),
            body = DeletedPrefix,
        ),
        (
            status = 202,
            description = "The delete is stored here and keeps replicating, but too few nodes had it in time",
            headers(("Causal-Context" = String, description = "The causal context to send with the next request")),
            body = DeletedPrefix,
        ),
        Refusals,
    ),
)]
pub(super) async fn delete_prefix(State(state): SharedDataState, request: Request) -> Result<Response, Problem> {
    let mut write = WriteRequest::of(&state, request.headers())?;
    if write.idempotency_key.is_some() {
        let detail = "a delete of a prefix takes no Idempotency-Key, because each repeat deletes other keys; pass a \
            Causal-Context, so that a repeat does not delete later writes";
        return Err(Problem::new(Kind::NotSupported, detail).with("header", "Idempotency-Key"));
    }
    let [prefix, database, replaces, acks] =
        query::params(request.uri().query(), ["prefix", "database", "replaces", "acks"])?;
    write.set_parameters(replaces.as_deref(), acks.as_deref())?;
    let missing = || query::missing("prefix", "the start of the keys to delete, at least one character");
    let prefix = prefix.filter(|prefix| !prefix.is_empty()).ok_or_else(missing)?;
    let scope = DeleteScope::of(&prefix, database.as_deref())?;
    scope.check(&state, &KeyAccess::of(request.extensions()))?;
    write.session.reached(&state.node).await?;

    let scanned = state.clone();
    let session = write.session.clone();
    let replaces = write.replaces.clone();
    let select = move || {
        let SessionState { snapshot, context, .. } =
            session.blocking_state(&scanned, ReadScope::Prefix(&scope.prefix))?;
        Ok((DeleteBatch::select(&scanned, &*snapshot, &scope, replaces)?, context))
    };
    let (DeleteBatch { entries, deleted, more, spared }, held) = state.answers.scan(0, select).await?;
    if entries.is_empty() {
        let context = &match &write.replaces {
            Replaces::Held => held.text.clone(),
            Replaces::Seen(context) => context::encode(context),
        };
        let answer = DeletedPrefix {
            dot: None,
            context,
            durable_on: &[],
            deleted,
            more,
            spared_databases: &spared,
            warning: None,
        };
        return Ok(view::json_with_context(&answer, context));
    }
    let held = body::hold_entries(&state.options, entries.len(), entries.iter().map(|(key, _)| key.len()).sum())?;
    let outcome = write.submit_stored(entries, held).await?;
    let dot = Some(outcome.dot.to_string());
    let context = &outcome.context;
    Ok(outcome.answer_with(&DeletedPrefix {
        dot,
        context,
        durable_on: &outcome.durable_on,
        deleted,
        more,
        spared_databases: &spared,
        warning: outcome.warning,
    }))
}

/// The parameters `prefix` and `database`.
struct DeleteScope {
    prefix: String,
    /// The only database whose keys are deleted. The prefix alone is not enough: `db` also matches stored keys of the databases 1
    /// to 15, such as `db1/cart`.
    database: usize,
    /// Whether the response names the other databases that have keys with the prefix.
    reports_others: bool,
}

impl DeleteScope {
    fn of(prefix: &str, database: Option<&str>) -> Result<Self, Problem> {
        let Some(database) = database.map(query::database).transpose()? else {
            return Ok(Self { prefix: prefix.to_owned(), database: database_of(prefix), reports_others: true });
        };
        let start = DATABASES[database];
        if start.starts_with(prefix) {
            Ok(Self { prefix: start.to_owned(), database, reports_others: false })
        } else if database_of(prefix) == database {
            Ok(Self { prefix: prefix.to_owned(), database, reports_others: false })
        } else {
            let form = if database == 0 {
                format!("without {}", DATABASES[database_of(prefix)])
            } else {
                format!("with {start}")
            };
            Err(query::bad_value("prefix", prefix, &format!("the start of a key in database {database}, so {form}")))
        }
    }

    /// Rejects a token that does not cover the prefix. With `flush_needs_admin`, also requires the scope `admin` if the request
    /// empties a whole database that is not a cache.
    fn check(&self, state: &DataState, access: &KeyAccess) -> Result<(), Problem> {
        access.to_prefix(&self.prefix)?;
        let is_flush = self.is_whole_database() && !state.node.caches().configured().has(self.database);
        if state.options.flush_needs_admin && is_flush {
            access.require(Scope::Admin).map_err(|refusal| refusal.set_by("CAUSEWAY_FLUSH_NEEDS_ADMIN"))?;
        }
        Ok(())
    }

    fn is_whole_database(&self) -> bool {
        self.prefix == DATABASES[self.database]
    }
}

/// The keys that one request deletes.
struct DeleteBatch {
    entries: Vec<(Key, Change)>,
    /// How many of the keys have a live value.
    deleted: usize,
    more: bool,
    /// The other databases that have keys with the prefix. The request does not delete those keys.
    spared: Vec<usize>,
}

impl DeleteBatch {
    /// Selects the keys for one request. Skips keys on which the delete would have no effect, so that a client that repeats the
    /// request eventually finishes. A key with only expired siblings is selected, because another node could concurrently extend
    /// their expiry, and so revive them. A key of a session database is also selected if the client has seen the write that created
    /// the session, even if it has seen none of the current values: the delete still ends that session.
    fn select(
        state: &DataState,
        snapshot: &dyn Snapshot,
        scope: &DeleteScope,
        replaces: Replaces,
    ) -> Result<Self, Problem> {
        let limits = &state.options.limits;
        let view = state.node.view();
        let now = state.node.cluster_time();
        let is_replaced = |dot| match &replaces {
            Replaces::Held => true,
            Replaces::Seen(context) => context.seen.covers(dot, &view.ancestry),
        };
        let change = if scope.is_whole_database() {
            Change::Caused(KeyCause::DATABASE_DELETE, Change::Delete.into())
        } else {
            Change::Delete
        };
        let mut entries = Vec::new();
        let mut deleted = 0;
        let mut more = false;
        let reader = ValueReader::new(snapshot, now, 0);
        let mut budget = ValueBudget::new(limits.request_bytes);
        let mut spared = Vec::new();
        let mut walk = snapshot.walk(&scope.prefix, None);
        while let Some((key, siblings)) = walk.next().transpose()? {
            let database = database_of(&key);
            if database != scope.database
                && let Some(end) = skip_database(&key)
            {
                spared.extend((scope.reports_others && !spared.contains(&database)).then_some(database));
                walk = snapshot.walk(&scope.prefix, Some(&end));
                continue;
            }
            if !siblings.deletable().chain(siblings.creation_dots.iter()).any(is_replaced) {
                continue;
            }
            if entries.len() == limits.entries || !budget.takes(key.len() + siblings.len() * size_of::<Dot>()) {
                more = true;
                break;
            }
            deleted += usize::from(!reader.show(&key, &siblings.blanked())?.is_empty());
            entries.push((key, change.clone()));
        }
        Ok(Self { entries, deleted, more, spared })
    }
}
