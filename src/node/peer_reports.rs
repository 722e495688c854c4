//! Asks peers for their node reports, and caches recent reports, so that many viewers cost as much as one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use causeway_protocol::causality::Dot;
use causeway_protocol::format::report::{NodeReport, ReportRequest};
use causeway_protocol::format::role::OrderedSettings;
use causeway_protocol::replica::LinkId;
use causeway_storage::StorageError;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::inspector::Inspector;

/// A peer is not asked again within this time, and this node's own report is used again.
const FRESH: Duration = Duration::from_millis(400);

/// How many requests to one peer may wait. Further ones get no answer.
pub(super) const MAX_REPORT_REQUESTS: usize = 16;

/// A request to a peer. The module `replication` sends it.
pub struct PendingReport {
    pub request: ReportRequest,
    reply: oneshot::Sender<NodeReport>,
}

impl PendingReport {
    /// Whether somebody still waits for the answer.
    pub fn is_wanted(&self) -> bool {
        !self.reply.is_closed()
    }

    /// Passes on the answer. If there is none, drop the request.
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

/// A peer's last report, and when the peer was last asked.
#[derive(Clone, Default)]
struct PeerSlot {
    report: Option<PeerReport>,
    asked: Option<Instant>,
}

/// This node's last report on itself, and which peers were away then.
struct OwnReport {
    content: Arc<NodeReport>,
    at: Instant,
    away: Vec<bool>,
}

/// The last reports: the peers' in the configured order, and this node's own.
pub(super) struct PeerReports {
    report_requests: Vec<mpsc::Sender<PendingReport>>,
    slots: Mutex<Vec<PeerSlot>>,
    own: Mutex<Option<OwnReport>>,
}

impl PeerReports {
    pub(super) fn new(report_requests: Vec<mpsc::Sender<PendingReport>>) -> Self {
        let slots = Mutex::new(vec![PeerSlot::default(); report_requests.len()]);
        Self { report_requests, slots, own: Mutex::default() }
    }
}

impl PeerSlot {
    /// Whether the peer may be asked again. If so, records that it is being asked.
    fn may_be_asked(&mut self) -> bool {
        let due = self.asked.is_none_or(|asked| asked.elapsed() >= FRESH);
        if due {
            self.asked = Some(Instant::now());
        }
        due
    }
}

impl Inspector {
    /// Like [`Self::report`] without a write, for frequent calls. The report may be a moment old, unless a peer was
    /// lost or came back.
    pub fn recent_report(&self) -> Result<Arc<NodeReport>, StorageError> {
        let away: Vec<bool> = self.node.view().links.iter().map(|link| link.away_since.is_some()).collect();
        let mut own = self.node.shared.reports.own.lock();
        if let Some(last) = own.as_ref().filter(|last| last.at.elapsed() < FRESH && last.away == away) {
            return Ok(last.content.clone());
        }
        // Callers that come meanwhile wait for the lock, and share this report.
        let content = Arc::new(self.report(None)?);
        *own = Some(OwnReport { content: content.clone(), at: Instant::now(), away });
        Ok(content)
    }

    /// The program version in a peer's last report.
    pub fn version_of(&self, link: LinkId) -> Option<String> {
        let node = self.node.view().links.get(link.0)?.node?;
        let report = self.node.shared.reports.slots.lock().get(link.0)?.report.clone()?;
        // Another node may have had this address when it reported.
        (report.content.node == node.0).then(|| report.content.version.clone())
    }

    /// Asks all peers for their reports and waits at most `wait`. Returns the last report of each, in the configured
    /// order. A request `about` a write is always sent; others are not if the last one is recent.
    pub async fn ask(&self, about: Option<Dot>, wait: Duration) -> Vec<Option<PeerReport>> {
        let view = self.node.view();
        let asked = view.links.iter().enumerate().map(|(index, link)| async move {
            if about.is_none() && !self.node.shared.reports.slots.lock()[index].may_be_asked() {
                return None;
            }
            let (reply, answer) = oneshot::channel();
            let cluster = self.node.members().cluster.to_string();
            let from = Some(self.node.members().own.0);
            let request = ReportRequest { cluster, to: link.node.map(|node| node.0), about, from };
            // There is no answer if too many requests wait, or if no task sends them.
            self.node.shared.reports.report_requests[index].try_send(PendingReport { request, reply }).ok()?;
            let content = timeout(wait, answer).await.ok()?.ok()?;
            let report = PeerReport { content: Arc::new(content), at: Instant::now() };
            let before = self.node.shared.reports.slots.lock()[index].report.replace(report.clone());
            self.log_ordered_settings(before, &report.content);
            Some(report)
        });
        let answers = join_all(asked).await;
        // A peer that did not answer this call may have answered another one, though not about the same write.
        answers.into_iter().zip(self.last_reports()).map(|(answer, last)| answer.or(last)).collect()
    }

    /// Logs when the settings of a peer's ordered databases begin or cease to differ from this node's.
    fn log_ordered_settings(&self, before: Option<PeerReport>, report: &NodeReport) {
        let own = self.node.ordering().settings();
        if report.ordered == before.map_or(own, |before| before.content.ordered) {
            return;
        }
        if report.ordered == own {
            tracing::info!("node {} has the same settings for ordered databases as this node", report.node);
        } else {
            tracing::warn!(
                "the settings for ordered databases differ: node {} has {}, and this node has {}. Give all nodes the same",
                report.node,
                as_variables(report.ordered.unwrap_or_default()),
                as_variables(own.unwrap_or_default()),
            );
        }
    }

    /// Returns the peers whose last report has other settings for ordered databases than this node.
    pub fn differently_ordered_peers(&self) -> Vec<u32> {
        let reports = self.last_reports().into_iter().flatten().map(|report| report.content);
        reports.filter(|report| report.ordered != self.node.ordering().settings()).map(|report| report.node).collect()
    }

    /// The last report of each peer, in the configured order.
    pub fn last_reports(&self) -> Vec<Option<PeerReport>> {
        self.node.shared.reports.slots.lock().iter().map(|slot| slot.report.clone()).collect()
    }
}

fn as_variables(settings: OrderedSettings) -> String {
    let databases = match settings.databases {
        0 => "none".to_owned(),
        u16::MAX => "all".to_owned(),
        _ => settings.numbers().map(|number| number.to_string()).collect::<Vec<_>>().join(","),
    };
    format!("CAUSEWAY_REDIS_ORDERED={databases} CAUSEWAY_REDIS_ORDERED_MAJORITY={}", u8::from(settings.needs_majority))
}
