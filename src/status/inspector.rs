//! [`Inspector`]: what status pages and metrics ask about a node. No read or write of a key waits for it.

use std::sync::{Arc, OnceLock};

use causeway_node::{NodeHandle, ServiceState, TransferProgress, TransferTotals, unreadable_for, wall_now};
use causeway_protocol::causality::{Dot, WallMs};
use causeway_protocol::format;
use causeway_protocol::format::report::{
    DamageReport, LatencyReport, LinkReport, MembersReport, NodeReport, SessionReport, TransferReport, UnknownMember,
    UsageReport, WriteReceipt,
};
use causeway_protocol::replica::{LinkId, LinkView, OpRange, View};
use causeway_storage::{BatchLimit, Damage, StorageError, StoredOp};

use crate::findings::{FindingSources, Incidents};
use crate::peer_reports::PeerReports;
use crate::recorder::Recorder;

/// A handle for reports, findings, receipts, latencies and sizes. Cheap to clone.
#[derive(Clone)]
pub struct Inspector {
    pub(super) node: NodeHandle,
    pub(super) state: Arc<InspectorState>,
}

pub(super) struct InspectorState {
    pub(super) recorder: Arc<Recorder>,
    pub(super) reports: PeerReports,
    pub(super) findings: FindingSources,
    started: WallMs,
    usage: OnceLock<UsageSource>,
}

/// The state of a node at one instant.
#[derive(Clone)]
pub struct NodeStatus {
    pub view: Arc<View>,
    /// Writes and pushes waiting for the disk.
    pub waiting_requests: usize,
    /// The bytes of the keys and values in the waiting requests.
    pub waiting_bytes: usize,
    /// The current limit on the number of writes that wait for the disk. It is lower while the node is overloaded.
    pub may_wait: usize,
    /// Requests rejected because too many were waiting.
    pub refused_requests: u64,
    /// Transactions that had to wait for a slot in the queue for the disk.
    pub delayed_requests: u64,
    /// State transfers to peers, in the configured order.
    pub sending: Vec<Option<TransferProgress>>,
    /// The state transfer to this node.
    pub incoming: Option<TransferProgress>,
    /// Totals of all state transfers since the process started.
    pub moved: TransferTotals,
}

/// The fields of a [`UsageReport`] that only the code outside this crate can measure.
pub struct ProcessUsage {
    pub requests: u64,
    pub memory_bytes: Option<u64>,
    pub max_memory_bytes: u64,
}

type UsageSource = Box<dyn Fn() -> ProcessUsage + Send + Sync>;

fn transfer_report(progress: TransferProgress) -> TransferReport {
    let left_ms = progress.left_ms(wall_now());
    let TransferProgress { peer, began, keys, bytes, all_keys } = progress;
    TransferReport { peer: peer.0, began_ms: began.0, keys, bytes, all_keys, left_ms }
}

impl Inspector {
    /// Call this once the node has started. Create only one inspector for a node, and clone it as needed.
    pub fn new(node: NodeHandle, recorder: Arc<Recorder>) -> Self {
        let peer_count = node.members().count - 1;
        let state = InspectorState {
            reports: PeerReports::new(peer_count),
            findings: FindingSources::new(node.members().own, peer_count, recorder.options.backup_max_age_ms),
            recorder,
            started: wall_now(),
            usage: OnceLock::new(),
        };
        Self { node, state: state.into() }
    }

    pub fn node(&self) -> &NodeHandle {
        &self.node
    }

    pub fn incidents(&self) -> &Incidents {
        &self.state.recorder.incidents
    }

    /// Returns this node's value of a setting that should be equal at all nodes, by the name of its variable.
    pub fn shared_setting(&self, name: &str) -> Option<&str> {
        self.state.recorder.options.shared_settings.get(name).map(String::as_str)
    }

    pub fn status(&self) -> NodeStatus {
        let transfers = self.node.transfers();
        let writes = self.node.write_queue();
        let pushes = self.node.push_queue();
        NodeStatus {
            view: self.node.view(),
            sending: transfers.sending(),
            incoming: transfers.incoming(),
            moved: transfers.totals(),
            waiting_requests: writes.requests() + pushes.requests(),
            waiting_bytes: writes.bytes() + pushes.bytes(),
            may_wait: writes.may_wait(),
            refused_requests: writes.refused() + pushes.refused(),
            delayed_requests: writes.delayed(),
        }
    }

    /// This node's report on itself, and on the write `about`, if any. May read from the disk.
    pub fn report(&self, about: Option<Dot>) -> Result<NodeReport, StorageError> {
        let status = self.status();
        let view = &*status.view;
        let Damage { keys, log, .. } = self.node.damage();
        let links = (0..view.links.len()).map(|index| self.link_report(&status, index));
        let disk_bytes = self.node.disk().disk_bytes()?;
        Ok(NodeReport {
            node: self.node.members().own.0,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            started_ms: self.state.started.0,
            keys: view.totals.keys,
            siblings: view.totals.siblings,
            conflicts: view.totals.conflicts,
            disk_bytes,
            read_only: view.read_only,
            waiting_requests: status.waiting_requests as u64,
            waiting_ops: view.waiting_ops as u64,
            position: view.position,
            vector: view.vector.entries().collect(),
            links: links.collect::<Result<_, StorageError>>()?,
            receipt: about.map(|dot| self.receipt(view, dot)).transpose()?,
            incoming_transfer: status.incoming.map(transfer_report),
            log_ops: self.node.disk().log_size()?.ops,
            duplicate_ids: view.duplicate_ids.keys().map(|node| node.0).collect(),
            members: self.members_report(view),
            damage: (keys || log).then_some(DamageReport { keys, log }),
            primary: self.node.roles().report().primary,
            ordered: self.node.ordering().settings(),
            group: self.node.ordering().status(),
            without_quorum: self.node.ordering().writes_without_quorum(),
            cache: self.node.caches().report(),
            sessions: (!view.named_sessions.is_empty())
                .then_some(SessionReport { configured: view.named_sessions.0, common: view.confirmed_sessions.0 }),
            usage: self.usage_report(),
            two_primaries: view.two_primaries.as_ref().map(Into::into),
            symptoms: self.symptoms(disk_bytes),
            settings: self.state.recorder.options.shared_settings.clone(),
            backup: self.own_backup_report(),
            is_http_only: self.node.roles().report().is_http_only,
            is_catching_up: self.node.health().state() == ServiceState::CatchingUp,
        })
    }

    /// Sets the function that measures the process's requests and memory for each later node report. Until then, reports lack these
    /// figures. Only the first call has an effect.
    pub fn measure_usage_with(&self, source: impl Fn() -> ProcessUsage + Send + Sync + 'static) {
        self.state.usage.get_or_init(|| Box::new(source));
    }

    fn usage_report(&self) -> Option<UsageReport> {
        let ProcessUsage { requests, memory_bytes, max_memory_bytes } = self.state.usage.get()?();
        let measured_ms = wall_now().0;
        let free_disk_bytes = self.node.disk_space().map(|space| space.free);
        Some(UsageReport { measured_ms, requests, memory_bytes, max_memory_bytes, free_disk_bytes })
    }

    fn members_report(&self, view: &View) -> MembersReport {
        let unknown = view.unknown_members.iter();
        MembersReport {
            removed: self.node.members().removed.iter().map(|node| node.0).collect(),
            unknown: unknown.map(|(node, heard)| UnknownMember { node: node.0, heard_ms: heard.0 }).collect(),
            draining: self.node.health().is_draining(),
            is_removed: view.agreed_removals.has_this_node(),
        }
    }

    /// Returns the receipt of a write: whether this node has the write, and since when.
    fn receipt(&self, view: &View, dot: Dot) -> Result<WriteReceipt, StorageError> {
        let visible = self.logged(dot)?.and_then(|stored| self.state.recorder.timings.visible_at(stored.position));
        let is_visible = view.is_visible(dot);
        let has = is_visible && (view.has_synced(dot) || self.node.disk().sync_log().is_ok());
        let waits_for = if has { Vec::new() } else { view.waiting_for.iter().copied().collect() };
        // After a commit, the recorded timings have the write a moment before the view includes it. So report `visible_ms` only if
        // `has` is true, too.
        Ok(WriteReceipt { dot, has, visible_ms: visible.filter(|_| has).map(|at| at.0), waits_for })
    }

    /// The op with this dot, if the log has it.
    pub fn logged(&self, dot: Dot) -> Result<Option<StoredOp>, StorageError> {
        let range = OpRange { origin: dot.origin, first: dot.counter, last: dot.counter };
        Ok(self.node.disk().ops(&[range], BatchLimit { ops: 1, bytes: 1 })?.into_iter().next())
    }

    fn link_report(&self, status: &NodeStatus, index: usize) -> Result<LinkReport, StorageError> {
        let view = &*status.view;
        let link: &LinkView = &view.links[index];
        let lacks = view.lacks(link);
        let failure = link.unreachable_since.and_then(|_| self.node.contacts().failure(LinkId(index)));
        let unreadable = || unreadable_for(link, self.node.disk().versions().held);
        let why = failure.or_else(unreadable);
        Ok(LinkReport {
            to: link.node.map(|node| node.0),
            address: self.node.members().addresses.get(index).cloned().unwrap_or_default(),
            unreachable_since_ms: link.unreachable_since.map(|at| at.0),
            why,
            heard_ms: link.heard.map(|at| at.0),
            up_to_date: link.vector.as_ref().map(|theirs| view.ancestry.includes(theirs, &view.vector)),
            ops_to_ship: lacks.iter().map(OpRange::count).sum(),
            bytes_to_ship: self.op_bytes(&lacks)?.unwrap_or(0),
            oldest_waiting_ms: self.oldest(&lacks)?.map(|at| at.0),
            latency: link.node.and_then(|node| self.state.recorder.timings.recent_latency(node, wall_now())),
            state_transfer: status.sending.get(index).copied().flatten().map(transfer_report),
        })
    }

    /// Returns the size of these ops in the log; `None` if the disk is stalled, because the read might hang.
    pub fn op_bytes(&self, ranges: &[OpRange]) -> Result<Option<u64>, StorageError> {
        let may_read = ranges.is_empty() || self.node.health().disk_stall().is_none();
        may_read.then(|| self.node.disk().op_bytes(ranges)).transpose()
    }

    /// Returns when the first op of these ranges was accepted, by the clock of the node that accepted it. Returns `None` if the log
    /// has no such op, or if the disk is stalled.
    pub fn oldest(&self, ranges: &[OpRange]) -> Result<Option<WallMs>, StorageError> {
        if ranges.is_empty() || self.node.health().disk_stall().is_some() {
            return Ok(None);
        }
        let Some(stored) = self.node.disk().ops(ranges, BatchLimit { ops: 1, bytes: 1 })?.into_iter().next() else {
            return Ok(None);
        };
        match format::op::outline(&stored.bytes) {
            Ok(op) => Ok(Some(op.hlc.wall())),
            Err(error) => Err(StorageError::damaged(format!("op {}", stored.dot), error)),
        }
    }

    /// How long this node's own writes took to reach a peer, in intervals of [`STEP_MS`](super::STEP_MS), each with its start
    /// time. Intervals without writes are left out.
    pub fn latencies(&self, link: &LinkView) -> Vec<(WallMs, LatencyReport)> {
        link.node.map_or_else(Vec::new, |node| self.state.recorder.timings.latencies(node, wall_now()))
    }
}
