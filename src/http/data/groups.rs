//! `GET /groups`: the consumer groups of a stream, with the numbers of `XINFO GROUPS`.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Response;
use causeway_protocol::types::{
    ConsumerGroup, GroupName, Keyspace, KeyspaceError, KeyspaceLimits, StreamSummary, Unreadable,
};
use serde::Serialize;
use utoipa::ToSchema;

use super::session::{self, ReadScope, RequestSession, SessionState};
use super::{DataState, SharedDataState};
use crate::common::access::KeyAccess;
use crate::common::encoding::Encoding;
use crate::common::params::{GroupsOfStream, SessionHeaders};
use crate::common::problem::{self, Kind, Problem};
use crate::common::query;
use crate::common::refusals::refusals;
use crate::common::view::{self, ValueBudget};

/// The size limits for the `Keyspace` through which this route reads. They apply only to writes, so all are 0.
const READ_ONLY: KeyspaceLimits = KeyspaceLimits { key_bytes: 0, value_bytes: 0, op_keys: 0, op_bytes: 0 };

/// The consumer groups of a stream, by name.
#[derive(Serialize, ToSchema)]
#[schema(as = StreamGroups)]
struct GroupList<'a> {
    groups: Vec<ConsumerGroupView>,
    /// Whether the stream has further groups.
    more: bool,
    context: &'a str,
}

#[derive(Serialize, ToSchema)]
#[schema(as = StreamGroup)]
struct ConsumerGroupView {
    /// The name, unless `name_base64` has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    name: Option<Arc<str>>,
    /// The name in base64, if it is not text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String)]
    name_base64: Option<String>,
    /// The number of its consumers.
    consumers: u64,
    /// The number of entries that were delivered and not acknowledged.
    pending: u64,
    /// The number of entries that were not delivered yet; `null` if deleted entries make it unknown.
    #[schema(required)]
    lag: Option<i64>,
    /// The highest id that was delivered.
    last_id: String,
}

impl ConsumerGroupView {
    fn read(
        keyspace: &Keyspace,
        at: GroupName,
        group: &ConsumerGroup,
        stream: &StreamSummary,
    ) -> Result<Self, KeyspaceError> {
        let name = Encoding::Text.encode_bytes(at.name);
        Ok(Self {
            name: name.text,
            name_base64: name.base64,
            consumers: keyspace.consumers(at)?.map(|consumer| consumer.map(|_| 1)).sum::<Result<u64, _>>()?,
            pending: keyspace.pending_count(at)?,
            lag: keyspace.group_lag(at, group, stream)?.lag,
            last_id: group.last_id.to_string(),
        })
    }
}

refusals!(
    Refusals: query::REFUSALS, session::REFUSALS, problem::OF_STORE,
    &[Kind::MissingKey, Kind::BadParameter, Kind::NotACollection]
);

/// List the consumer groups of a stream
///
/// By name, as of one instant. The list is also limited in bytes.
#[utoipa::path(
    get, path = "/groups", operation_id = "groups", tag = "data",
    params(GroupsOfStream, SessionHeaders),
    responses(
        (
            status = 200,
            description = "The groups; there are none if the key has no value",
            headers(("Causal-Context" = String, description = "The causal context to send with the next request")),
            body = GroupList,
        ),
        Refusals,
    ),
)]
pub(super) async fn groups(State(state): SharedDataState, request: Request) -> Result<Response, Problem> {
    let [key, limit] = query::params(request.uri().query(), ["key", "limit"])?;
    let missing = || Problem::new(Kind::MissingKey, "a list of groups needs the key of a stream: /groups?key=KEY");
    let key = key.filter(|key| !key.is_empty()).ok_or_else(missing)?.into_owned();
    KeyAccess::of(request.extensions()).to_key(&key)?;
    let limit = query::page_limit(limit.as_deref(), state.options.limits.page_keys)?;
    let session = RequestSession::of(request.headers(), &state.options)?;
    session.reached(&state.node).await?;
    state.answers.clone().make(state.options.limits.answer_bytes, move || answer(&state, &session, &key, limit)).await
}

fn answer(state: &DataState, session: &RequestSession, key: &str, limit: usize) -> Result<Response, Problem> {
    let SessionState { catching_up, snapshot, context } = session.blocking_state(state, ReadScope::Key(key))?;
    let keyspace = Keyspace::new(snapshot.records(), READ_ONLY, state.node.cluster_time());
    let mut list = GroupList { groups: Vec::new(), more: false, context: &context.text };
    let budget = ValueBudget::new(state.options.limits.answer_bytes);
    list.fill(&keyspace, key, limit, budget).map_err(|error| problem_of(error, key))?;
    Ok(view::json_of_state(catching_up, &list, list.context))
}

impl GroupList<'_> {
    fn fill(
        &mut self,
        keyspace: &Keyspace,
        key: &str,
        limit: usize,
        mut budget: ValueBudget,
    ) -> Result<(), KeyspaceError> {
        if keyspace.outline(key)?.is_none() {
            return Ok(());
        }
        let stream = keyspace.stream_summary(key)?;
        for found in keyspace.groups(key)? {
            let (name, group) = found?;
            if self.groups.len() == limit || !budget.takes(name.len()) {
                self.more = true;
                break;
            }
            self.groups.push(ConsumerGroupView::read(keyspace, GroupName { key, name: &name }, &group, &stream)?);
        }
        Ok(())
    }
}

fn problem_of(error: KeyspaceError, key: &str) -> Problem {
    match error {
        KeyspaceError::WrongType => {
            Problem::new(Kind::NotACollection, "the key has a value, but Redis clients see no stream").about(key)
        }
        KeyspaceError::Unreadable(why) => Unreadable(why).into(),
        other => Problem::new(Kind::Internal, format!("a read failed as only writes can: {other:?}")),
    }
}
