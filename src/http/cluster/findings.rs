//! `GET /findings`: what is wrong with the cluster.

use axum::extract::{Request, State};
use axum::response::Response;
use causeway_node::wall_now;
use causeway_protocol::causality::WallMs;
use causeway_status::{EndedFinding, Finding, FindingKind, OngoingFinding, PastEvents, PrimaryChange};
use serde::Serialize;
use utoipa::ToSchema;

use super::SharedClusterState;
use crate::common::access::KeyAccess;
use crate::common::params::WithHistory;
use crate::common::problem::{self, Kind, Problem};
use crate::common::refusals::refusals;
use crate::common::view::{self, time};
use crate::common::{blocking, query};

/// One node's assessment of the cluster.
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
    /// All kinds of findings that this node knows.
    kinds: Vec<&'static str>,
    /// Only with `history=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = HistoryView)]
    history: Option<HistoryView>,
}

/// What this node has seen since its start. Each list has the last 200 events, the oldest first.
#[derive(Serialize, ToSchema)]
#[schema(as = History)]
struct HistoryView {
    /// The findings that have ended, unless they lasted less than two seconds. A peer that was unreachable from this node is listed
    /// however short that was. Waiting for peers in the first minute after the start is left out.
    findings: Vec<EndedView>,
    /// The findings that have not ended, by the same rules.
    ongoing: Vec<OngoingView>,
    /// The changes of the primary of the ordered databases.
    primaries: Vec<PrimaryView>,
}

/// A finding that has ended. Its times are by this node's clock, and may be three seconds late.
#[derive(Serialize, ToSchema)]
#[schema(as = EndedFinding)]
struct EndedView {
    finding: FindingView,
    #[schema(format = DateTime)]
    began: String,
    #[schema(format = DateTime)]
    ended: String,
}

/// A finding that has not ended. Its time is by this node's clock.
#[derive(Serialize, ToSchema)]
#[schema(as = OngoingFinding)]
struct OngoingView {
    finding: FindingView,
    #[schema(format = DateTime)]
    began: String,
}

/// A change of the primary.
#[derive(Serialize, ToSchema)]
#[schema(as = PrimaryChange)]
struct PrimaryView {
    #[schema(format = DateTime)]
    at: String,
    /// The new primary; `null` if this node had none from then on.
    #[schema(required)]
    node: Option<u32>,
}

impl HistoryView {
    fn new(PastEvents { findings, ongoing, primaries }: PastEvents, access: &KeyAccess) -> Self {
        let ended = |EndedFinding { finding, began, ended }| EndedView {
            finding: FindingView::new(finding, access),
            began: time(began),
            ended: time(ended),
        };
        let open = |OngoingFinding { finding, began }| OngoingView {
            finding: FindingView::new(finding, access),
            began: time(began),
        };
        let changed = |PrimaryChange { at, primary }| PrimaryView { at: time(at), node: primary };
        Self {
            findings: findings.into_iter().map(ended).collect(),
            ongoing: ongoing.into_iter().map(open).collect(),
            primaries: primaries.into_iter().map(changed).collect(),
        }
    }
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
    /// How it affects clients.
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

refusals!(Refusals: query::REFUSALS, problem::OF_STORE, &[Kind::BadParameter]);

/// List what is wrong with the cluster
///
/// The node asks the peers that it reaches, for up to a second.
#[utoipa::path(
    get, path = "/findings", operation_id = "findings", tag = "cluster",
    params(WithHistory),
    responses((status = 200, description = "The findings", body = VerdictView), Refusals),
)]
pub(super) async fn findings(State(state): SharedClusterState, request: Request) -> Result<Response, Problem> {
    let [history] = query::params(request.uri().query(), ["history"])?;
    let wants_history = query::flag("history", history.as_deref())?;
    let access = KeyAccess::of(request.extensions());
    let inspector = state.inspector.clone();
    inspector.ask_reachable_peers().await;
    let findings = blocking(move || Ok(inspector.findings()?)).await?;
    let members = state.node.members();
    Ok(view::json(&VerdictView {
        node: members.own.0,
        cluster: &members.cluster,
        at: time(wall_now()),
        members: members.count,
        findings: findings.into_iter().map(|finding| FindingView::new(finding, &access)).collect(),
        kinds: FindingKind::ALL.iter().map(|kind| kind.name()).collect(),
        history: wants_history.then(|| HistoryView::new(state.inspector.past_events(), &access)),
    }))
}
