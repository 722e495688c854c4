//! `GET /findings`: what is wrong with the cluster.

use axum::extract::{Request, State};
use axum::response::Response;
use causeway_node::{Finding, wall_now};
use causeway_protocol::causality::WallMs;
use serde::Serialize;
use utoipa::ToSchema;

use super::SharedClusterState;
use crate::common::access::KeyAccess;
use crate::common::problem::{self, Problem};
use crate::common::refusals::refusals;
use crate::common::view::{self, time};
use crate::common::{blocking, query};

/// One node's verdict on the cluster.
#[derive(Serialize, ToSchema)]
#[schema(as = Verdict)]
struct VerdictView<'a> {
    node: u32,
    cluster: &'a str,
    #[schema(format = DateTime)]
    at: String,
    /// The number of nodes in the configured list.
    members: usize,
    /// The critical ones come first. A healthy cluster has none.
    findings: Vec<FindingView>,
}

/// Something that is wrong. The texts are for people, and may change.
#[derive(Serialize, ToSchema)]
#[schema(as = Finding)]
struct FindingView {
    /// A stable name, such as `double-pops`. Later releases may add some.
    kind: &'static str,
    /// `critical` or `warning`.
    severity: &'static str,
    /// The nodes that it concerns, as far as their ids are known.
    nodes: Vec<u32>,
    /// `null` unless it concerns one Redis database.
    #[schema(required)]
    database: Option<u32>,
    message: String,
    /// An error that helps to find the cause; mostly `null`.
    #[schema(required)]
    detail: Option<String>,
    /// What it does to clients.
    effect: &'static str,
    remedy: String,
    /// Up to five examples. Keys that the token may not read are left out, as are those over 512 bytes.
    keys: Vec<String>,
    /// How often the nodes have noticed an incident, or the number of keys with a conflict.
    #[schema(required)]
    count: Option<u64>,
    /// When it began; `null` if unknown.
    #[schema(required, format = DateTime)]
    since: Option<String>,
}

impl FindingView {
    fn new(finding: Finding, access: &KeyAccess) -> Self {
        let Finding { kind, nodes, database, message, detail, remedy, keys, count, since_ms } = finding;
        Self {
            kind: kind.name(),
            severity: kind.severity().name(),
            nodes,
            database,
            message,
            detail,
            effect: kind.effect(),
            remedy,
            keys: keys.into_iter().filter(|key| access.may_read(key)).collect(),
            count,
            since: since_ms.map(|ms| time(WallMs(ms))),
        }
    }
}

refusals!(Refusals: query::NONE_KNOWN, problem::OF_STORE);

/// List what is wrong with the cluster
///
/// The node asks the peers that it reaches, for up to a second.
#[utoipa::path(
    get, path = "/findings", operation_id = "findings", tag = "cluster",
    responses((status = 200, description = "The findings", body = VerdictView), Refusals),
)]
pub(super) async fn findings(State(state): SharedClusterState, request: Request) -> Result<Response, Problem> {
    let [] = query::params(request.uri().query(), [])?;
    let access = KeyAccess::of(request.extensions());
    let inspector = state.node.inspector();
    inspector.ask_reachable_peers().await;
    let findings = blocking(move || Ok(inspector.findings()?)).await?;
    let members = state.node.members();
    Ok(view::json(&VerdictView {
        node: members.own.0,
        cluster: &members.cluster,
        at: time(wall_now()),
        members: members.count,
        findings: findings.into_iter().map(|finding| FindingView::new(finding, &access)).collect(),
    }))
}
