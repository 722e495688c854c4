//! Node reports: what people can see of the cluster. Each node reports on itself, and asks its peers for their reports.
//!
//! Recent reports are used again, so many viewers cost as much as one.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::handle::NodeHandle;
use super::lock;
use super::progress::TransferProgress;
use crate::causality::{Dot, WallMs};
use crate::format;
use crate::format::report::{
    DamageReport, LatencyReport, LinkReport, MembersReport, NodeReport, ReportRequest, TransferReport, UnknownMember,
    WriteReceipt,
};
use crate::replica::{LinkId, LinkView, OpRange, View};
use crate::storage::{BatchLimit, Damage, StorageError, StoredOp};

/// A peer is not asked again within this time, and this node's own report is used again.
const FRESH: Duration = Duration::from_millis(400);

/// How many questions to one peer may wait. Further ones get no answer.
pub(super) const MAX_QUESTIONS: usize = 16;

/// A question to a peer. The module `replication` sends it.
pub struct PeerQuestion {
    pub question: ReportRequest,
    reply: oneshot::Sender<NodeReport>,
}

impl PeerQuestion {
    /// Whether somebody still waits for the answer.
    pub fn is_wanted(&self) -> bool {
        !self.reply.is_closed()
    }

    /// Passes on the answer. If there is none, drop the question.
    pub fn answer(self, facts: NodeReport) {
        // The requester may have stopped waiting.
        let _ = self.reply.send(facts);
    }
}

/// A peer's report on itself.
#[derive(Clone)]
pub struct PeerReport {
    pub facts: Arc<NodeReport>,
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
    facts: Arc<NodeReport>,
    at: Instant,
    away: Vec<bool>,
}

/// The last reports: the peers' in the configured order, and this node's own.
pub(super) struct PeerReports {
    questions: Vec<mpsc::Sender<PeerQuestion>>,
    slots: Mutex<Vec<PeerSlot>>,
    own: Mutex<Option<OwnReport>>,
    /// Why the last attempt to reach each peer failed, in a sentence.
    troubles: Vec<Mutex<Option<String>>>,
}

impl PeerReports {
    pub(super) fn new(questions: Vec<mpsc::Sender<PeerQuestion>>) -> Self {
        let slots = Mutex::new(vec![PeerSlot::default(); questions.len()]);
        Self { troubles: questions.iter().map(|_| Mutex::default()).collect(), questions, slots, own: Mutex::default() }
    }

    fn slots(&self) -> MutexGuard<'_, Vec<PeerSlot>> {
        lock(&self.slots)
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

impl From<TransferProgress> for TransferReport {
    fn from(progress: TransferProgress) -> Self {
        let left_ms = progress.left_ms(super::wall_now());
        let TransferProgress { peer, began, keys, bytes, all_keys } = progress;
        Self { peer: peer.0, began_ms: began.0, keys, bytes, all_keys, left_ms }
    }
}

impl NodeHandle {
    /// This node's report on itself, and on the write `about`, if any. May read from the disk.
    pub fn facts(&self, about: Option<Dot>) -> Result<NodeReport, StorageError> {
        let status = self.status();
        let view = &*status.view;
        let Damage { keys, log, .. } = self.damage();
        let links = (0..view.links.len()).map(|index| {
            let state_transfer = status.sending.get(index).copied().flatten().map(TransferReport::from);
            Ok(LinkReport { state_transfer, ..self.link_facts(view, index)? })
        });
        Ok(NodeReport {
            node: self.members().own.0,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            started_ms: self.shared.started.0,
            keys: view.totals.keys,
            siblings: view.totals.siblings,
            conflicts: view.totals.conflicts,
            disk_bytes: self.disk_bytes()?,
            read_only: view.read_only,
            waiting_requests: status.waiting_requests as u64,
            waiting_ops: view.waiting_ops as u64,
            position: view.position,
            vector: view.vector.entries().collect(),
            links: links.collect::<Result<_, StorageError>>()?,
            receipt: about.map(|dot| self.receipt(view, dot)).transpose()?,
            catching_up: status.incoming.map(TransferReport::from),
            log_ops: Some(self.log_size()?.ops),
            duplicate_ids: view.duplicate_ids.keys().map(|node| node.0).collect(),
            members: Some(self.member_facts(view)),
            damage: (keys || log).then_some(DamageReport { keys, log }),
        })
    }

    fn member_facts(&self, view: &View) -> MembersReport {
        let unknown = view.unknown_members.iter();
        MembersReport {
            removed: self.members().removed.iter().map(|node| node.0).collect(),
            unknown: unknown.map(|(node, heard)| UnknownMember { node: node.0, heard_ms: heard.0 }).collect(),
            draining: self.is_draining(),
        }
    }

    /// Like [`Self::facts`] without a write, for frequent calls. The report may be a moment old, unless a peer was lost
    /// or came back.
    pub fn recent_facts(&self) -> Result<Arc<NodeReport>, StorageError> {
        let away: Vec<bool> = self.status().view.links.iter().map(|link| link.away_since.is_some()).collect();
        let mut own = lock(&self.shared.peers.own);
        if let Some(last) = own.as_ref().filter(|last| last.at.elapsed() < FRESH && last.away == away) {
            return Ok(last.facts.clone());
        }
        // Callers that come meanwhile wait for the lock, and share this report.
        let facts = Arc::new(self.facts(None)?);
        *own = Some(OwnReport { facts: facts.clone(), at: Instant::now(), away });
        Ok(facts)
    }

    /// What this node knows about the arrival of a write.
    fn receipt(&self, view: &View, dot: Dot) -> Result<WriteReceipt, StorageError> {
        let visible = self.logged(dot)?.and_then(|stored| self.shared.history.visible_at(stored.position));
        let has = view.ancestry.covers(&view.vector, dot);
        let waits_for = if has { Vec::new() } else { view.waiting_for.iter().copied().collect() };
        // After a commit, the history has the write a moment before the view does.
        Ok(WriteReceipt { dot, has, visible_ms: visible.filter(|_| has).map(|at| at.0), waits_for })
    }

    /// The op with this dot, if the log has it.
    pub fn logged(&self, dot: Dot) -> Result<Option<StoredOp>, StorageError> {
        let range = OpRange { origin: dot.origin, first: dot.counter, last: dot.counter };
        Ok(self.ops(&[range], BatchLimit { ops: 1, bytes: 1 })?.into_iter().next())
    }

    fn link_facts(&self, view: &View, index: usize) -> Result<LinkReport, StorageError> {
        let link: &LinkView = &view.links[index];
        let lacks = view.lacks(link);
        let trouble = link.away_since.and_then(|_| self.trouble(LinkId(index)));
        let why = trouble.or_else(|| not_understood(view, link, &lacks));
        Ok(LinkReport {
            to: link.node.map(|node| node.0),
            address: self.members().addresses.get(index).cloned().unwrap_or_default(),
            away_since_ms: link.away_since.map(|at| at.0),
            why,
            heard_ms: link.heard.map(|at| at.0),
            up_to_date: link.vector.as_ref().map(|theirs| view.ancestry.includes(theirs, &view.vector)),
            ops_to_ship: lacks.iter().map(OpRange::count).sum(),
            bytes_to_ship: self.op_bytes(&lacks)?,
            oldest_waiting_ms: self.oldest(&lacks)?.map(|at| at.0),
            latency: link.node.and_then(|node| self.shared.history.recent_latency(node, super::wall_now())),
            state_transfer: None,
        })
    }

    /// The program version in a peer's last report.
    pub fn version_of(&self, link: LinkId) -> Option<String> {
        let node = self.status().view.links.get(link.0)?.node?;
        let report = self.shared.peers.slots().get(link.0)?.report.clone()?;
        // Another node may have had this address when it reported.
        (report.facts.node == node.0).then(|| report.facts.version.clone())
    }

    /// When the first op of these ranges was accepted, by the clock of the node that accepted it.
    pub fn oldest(&self, ranges: &[OpRange]) -> Result<Option<WallMs>, StorageError> {
        if ranges.is_empty() {
            return Ok(None);
        }
        let Some(stored) = self.ops(ranges, BatchLimit { ops: 1, bytes: 1 })?.into_iter().next() else {
            return Ok(None);
        };
        match format::op::decode(&stored.bytes) {
            Ok(op) => Ok(Some(op.hlc.wall())),
            Err(error) => Err(StorageError::damaged(format!("op {}", stored.dot), error)),
        }
    }

    /// How long this node's own writes took to reach a peer, in steps of [`STEP_MS`](super::STEP_MS), each with its
    /// start time. Steps without writes are left out.
    pub fn latencies(&self, link: &LinkView) -> Vec<(WallMs, LatencyReport)> {
        link.node.map_or_else(Vec::new, |node| self.shared.history.latencies(node, super::wall_now()))
    }

    /// Asks all peers for their reports and waits at most `wait`. Returns the last report of each, in the configured
    /// order. A question `about` a write is always sent; others are not if the last one is recent.
    pub async fn ask(&self, about: Option<Dot>, wait: Duration) -> Vec<Option<PeerReport>> {
        let view = self.status().view;
        let asked = view.links.iter().enumerate().map(|(index, link)| async move {
            if about.is_none() && !self.shared.peers.slots()[index].may_be_asked() {
                return None;
            }
            let (reply, answer) = oneshot::channel();
            let cluster = self.members().cluster.to_string();
            let question =
                ReportRequest { cluster, to: link.node.map(|node| node.0), about, from: Some(self.members().own.0) };
            // There is no answer if too many questions wait, or if no task sends them.
            self.shared.peers.questions[index].try_send(PeerQuestion { question, reply }).ok()?;
            let facts = timeout(wait, answer).await.ok()?.ok()?;
            let report = PeerReport { facts: Arc::new(facts), at: Instant::now() };
            self.shared.peers.slots()[index].report = Some(report.clone());
            Some(report)
        });
        let answers = join_all(asked).await;
        // A peer that did not answer this call may have answered another one, though not about the same write.
        answers.into_iter().zip(self.last_reports()).map(|(answer, last)| answer.or(last)).collect()
    }

    /// The last report of each peer, in the configured order.
    pub fn last_reports(&self) -> Vec<Option<PeerReport>> {
        self.shared.peers.slots().iter().map(|slot| slot.report.clone()).collect()
    }

    /// Records why the last attempt to reach a peer failed, in a sentence; `None` if it succeeded.
    pub fn tried(&self, link: LinkId, trouble: Option<String>) {
        if let Some(slot) = self.shared.peers.troubles.get(link.0) {
            *lock(slot) = trouble;
        }
    }

    pub(super) fn trouble(&self, link: LinkId) -> Option<String> {
        lock(self.shared.peers.troubles.get(link.0)?).clone()
    }
}

/// Why a reachable peer can't get what it lacks: its version is too old.
fn not_understood(view: &View, link: &LinkView, lacks: &[OpRange]) -> Option<String> {
    let feature = view.not_understood(link, lacks)?;
    let node = link.node?;
    Some(format!("node {node} runs a version without {feature}, and needs it to get what it lacks: upgrade it"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::{Incarnation, NodeId, Origin, VersionVector};
    use crate::replica::Protocol;

    #[test]
    fn a_peer_that_is_too_old_for_what_it_needs_is_named() {
        let own = Origin::new(NodeId(0), Incarnation(7));
        let (vector, floor) = ([own.dot(9)].into_iter().collect(), [own.dot(4)].into_iter().collect());
        let link = |protocol| LinkView {
            node: Some(NodeId(2)),
            vector: Some(VersionVector::new()),
            protocol: Some(protocol),
            ..LinkView::default()
        };
        let links = vec![link(Protocol::UNSAID), link(Protocol::OWN)];
        let view = View { vector, floor, links, ..View::default() };
        let why = |index: usize| not_understood(&view, &view.links[index], &view.lacks(&view.links[index]));
        let expected = "node 2 runs a version without state transfer, and needs it to get what it lacks: upgrade it";
        assert_eq!((why(0).as_deref(), why(1)), (Some(expected), None));
    }
}
