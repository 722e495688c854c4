//! Asks peers for their node reports, and caches recent reports, so that many viewers cost as much as one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use causeway_protocol::causality::Dot;
use causeway_protocol::format::report::{NodeReport, ReportRequest};
use causeway_protocol::replica::{LinkId, LinkView};
use causeway_storage::StorageError;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::inspector::Inspector;

/// How long a report stays cached. Within this time, a peer is not asked again, and this node's own report is reused.
const FRESH: Duration = Duration::from_millis(400);

/// How long a caller usually waits for the peers to send their reports.
pub const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// How many requests to one peer may wait. Further requests are dropped.
const MAX_REPORT_REQUESTS: usize = 16;

/// A request for a peer's report. The crate `replication` sends it.
pub struct PendingReport {
    pub request: ReportRequest,
    reply: oneshot::Sender<NodeReport>,
}

impl PendingReport {
    /// Whether somebody still waits for the response.
    pub fn is_wanted(&self) -> bool {
        !self.reply.is_closed()
    }

    /// Passes the peer's report to the requester. If the peer does not respond, drop the request instead.
    pub fn answer(self, content: NodeReport) {
        // The requester may have stopped waiting.
        let _ = self.reply.send(content);
    }
}

/// A peer's report on itself.
#[derive(Clone)]
pub struct PeerReport {
    pub content: Arc<NodeReport>,
    pub at: Instant,
}

struct PeerSlot {
    requests: mpsc::Sender<PendingReport>,
    report: Mutex<Option<PeerReport>>,
    /// When the peer was last asked. The caller that asks holds the lock until the response arrives, so concurrent callers wait for
    /// that response.
    asked: tokio::sync::Mutex<Option<Instant>>,
}

/// This node's last report on itself, and which peers were unreachable then.
struct OwnReport {
    content: Arc<NodeReport>,
    at: Instant,
    unreachable: Vec<bool>,
}

/// The last reports: the peers' in the configured order, and this node's own.
pub(super) struct PeerReports {
    slots: Vec<PeerSlot>,
    /// The receivers of the requests for each peer. The list is empty once `replication` has taken them.
    receivers: Mutex<Vec<mpsc::Receiver<PendingReport>>>,
    own: Mutex<Option<OwnReport>>,
}

impl PeerReports {
    pub(super) fn new(peers: usize) -> Self {
        let (senders, receivers): (Vec<_>, Vec<_>) = (0..peers).map(|_| mpsc::channel(MAX_REPORT_REQUESTS)).unzip();
        let slot = |requests| PeerSlot { requests, report: Mutex::default(), asked: Default::default() };
        Self { slots: senders.into_iter().map(slot).collect(), receivers: receivers.into(), own: Mutex::default() }
    }
}

impl PeerSlot {
    /// Asks the peer for its report. Returns `None` if the peer does not respond, or was already asked within [`FRESH`]. A request
    /// for the receipt of a write (`request.about`) is sent even then.
    async fn ask(&self, request: ReportRequest) -> Option<PeerReport> {
        if request.about.is_some() {
            return self.send(request).await;
        }
        let mut asked = self.asked.lock().await;
        if asked.is_some_and(|at| at.elapsed() < FRESH) {
            return None;
        }
        let report = self.send(request).await;
        // Record the time only after the request has ended. If this caller is cancelled before that, the next caller asks the peer
        // again.
        *asked = Some(Instant::now());
        report
    }

    async fn send(&self, request: ReportRequest) -> Option<PeerReport> {
        let (reply, answer) = oneshot::channel();
        // Returns `None` if too many requests wait, or if no task sends them.
        self.requests.try_send(PendingReport { request, reply }).ok()?;
        let report = PeerReport { content: Arc::new(answer.await.ok()?), at: Instant::now() };
        *self.report.lock() = Some(report.clone());
        Some(report)
    }
}

impl Inspector {
    /// Takes the queues of report requests, one for each peer, in the configured order. The caller must send each request to its
    /// peer, and then answer it, or drop it if the peer does not respond. Later calls return an empty list.
    pub fn take_report_requests(&self) -> Vec<mpsc::Receiver<PendingReport>> {
        std::mem::take(&mut self.state.reports.receivers.lock())
    }

    /// Like [`Self::report`] with `None`, but cached, for frequent calls. The cached report is reused for a moment, unless a peer
    /// has become reachable or unreachable since it was made.
    pub fn recent_report(&self) -> Result<Arc<NodeReport>, StorageError> {
        let unreachable: Vec<bool> =
            self.node.view().links.iter().map(|link| link.unreachable_since.is_some()).collect();
        let mut own = self.state.reports.own.lock();
        if let Some(last) = own.as_ref().filter(|last| last.at.elapsed() < FRESH && last.unreachable == unreachable) {
            return Ok(last.content.clone());
        }
        // Callers that come meanwhile wait for the lock, and share this report.
        let content = Arc::new(self.report(None)?);
        *own = Some(OwnReport { content: content.clone(), at: Instant::now(), unreachable });
        Ok(content)
    }

    /// Returns the release version in a peer's last report.
    pub fn version_of(&self, link: LinkId) -> Option<String> {
        let node = self.node.view().links.get(link.0)?.node?;
        let report = self.state.reports.slots.get(link.0)?.report.lock().clone()?;
        // The last report may be from another node, which had this address earlier.
        (report.content.node == node.0).then(|| report.content.version.clone())
    }

    /// Asks all peers for their reports and waits at most `wait`. Returns the last report of each, in the configured
    /// order.
    pub async fn ask(&self, about: Option<Dot>, wait: Duration) -> Vec<Option<PeerReport>> {
        let view = self.node.view();
        let asked = view.links.iter().enumerate().map(|(index, link)| self.ask_peer(index, link, about, wait));
        let answers = join_all(asked).await;
        // For a peer that did not respond to this call, fall back to its last report. That report answered another call, so it says
        // nothing on the write `about`.
        answers.into_iter().zip(self.last_reports()).map(|(answer, last)| answer.or(last)).collect()
    }

    /// Refreshes the peers' reports, from which the findings are computed. Does not ask unreachable peers.
    pub async fn ask_reachable_peers(&self) {
        let view = self.node.view();
        let reachable = view.links.iter().enumerate().filter(|(_, link)| link.unreachable_since.is_none());
        join_all(reachable.map(|(index, link)| self.ask_peer(index, link, None, REPORT_TIMEOUT))).await;
    }

    async fn ask_peer(&self, index: usize, link: &LinkView, about: Option<Dot>, wait: Duration) -> Option<PeerReport> {
        let members = self.node.members();
        let to = link.node.map(|node| node.0);
        let request = ReportRequest {
            cluster: members.cluster.to_string(),
            to,
            about,
            from: members.own.0,
            cluster_id: self.node.view().cluster_id,
        };
        if link.foreign.is_some() {
            return None;
        }
        timeout(wait, self.state.reports.slots[index].ask(request)).await.ok()?
    }

    /// Returns the peers whose last report has other settings for ordered databases than this node. These settings mean nothing
    /// without a Redis port.
    pub fn differently_ordered_peers(&self) -> Vec<u32> {
        if self.node.roles().report().is_http_only {
            return Vec::new();
        }
        let reports = self.last_reports().into_iter().flatten().map(|report| report.content);
        let reports = reports.filter(|report| !report.is_http_only);
        reports.filter(|report| report.ordered != self.node.ordering().settings()).map(|report| report.node).collect()
    }

    /// The last report of each peer, in the configured order.
    pub fn last_reports(&self) -> Vec<Option<PeerReport>> {
        self.state.reports.slots.iter().map(|slot| slot.report.lock().clone()).collect()
    }
}
