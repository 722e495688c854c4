//! One run of a node: the real group and the real replica, and what stands in for the rest of the node.

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use causeway_consensus::{
    CallFailure, ConsensusGroup, GroupHost, GroupNetwork, GroupOptions, HostCondition, JournalWrite, PeerNews,
    ReplicaTask, RunMode, WriteRoute, recover_from_retired_journal,
};
use causeway_protocol::causality::{NodeId, VersionVector};
use causeway_protocol::format::forwarding::{BatchOutcome, ForwardedBatch};
use causeway_protocol::format::group::calls::{self, GroupAnswer, GroupCall};
use causeway_protocol::format::group::{BatchId, GroupEntry, GroupEntryId, journal};
use causeway_protocol::replica::{Input, LinkId, Op, Replica, ReplicaOptions, Seed, View};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc, watch};

use crate::commands;
use crate::disk::{Disk, DiskFault};
use crate::history::History;
use crate::network::{Message, MessageKind, Network};
use crate::owner::{Owner, OwnerCommand, WallClock};
use crate::power_cuts;
use crate::recorder::{self, Millis, count, count_if, now, say, sleep, violate};
use crate::schedule::{NodeSet, Settings};

/// What the operator has configured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Configuration {
    pub(crate) list: NodeSet,
    pub(crate) removed: NodeSet,
    pub(crate) is_ordered: bool,
}

/// What a process gets from its machine and its cluster.
pub(crate) struct Surroundings<'a> {
    pub(crate) node: usize,
    pub(crate) configuration: Configuration,
    pub(crate) settings: &'a Settings,
    pub(crate) clock_error_ms: Arc<AtomicI64>,
    pub(crate) disk: Arc<Disk>,
    pub(crate) network: Arc<Network>,
    pub(crate) history: Arc<Mutex<History>>,
}

pub(crate) struct Process {
    pub(crate) node: usize,
    /// The node of each link.
    pub(crate) peers: Vec<usize>,
    pub(crate) runtime: Handle,
    pub(crate) disk: Arc<Disk>,
    pub(crate) network: Arc<Network>,
    pub(crate) history: Arc<Mutex<History>>,
    pub(crate) views: watch::Receiver<Arc<View>>,
    /// Empty without ordered databases.
    pub(crate) group: OnceLock<ConsensusGroup>,
    pub(crate) catch_up: Mutex<HostCondition>,
    pub(crate) busy_until: AtomicU64,
    pub(crate) drains_until: AtomicU64,
    /// When it last took a snapshot from a primary, or began to; 0 if never.
    pub(crate) last_snapshot: AtomicU64,
    pub(crate) open_writes: AtomicUsize,
    /// Set at the end of a clean stop.
    pub(crate) is_closed: AtomicBool,
    pub(crate) sync_requests: Notify,
    pub(crate) started: Millis,
    inbox: mpsc::UnboundedSender<OwnerCommand>,
    taken_bundles: Mutex<BTreeSet<BatchId>>,
}

fn node_id(node: usize) -> NodeId {
    NodeId(node as u32)
}

impl Process {
    /// Spawns the tasks of a process in the current runtime.
    pub(crate) fn start(surroundings: Surroundings<'_>) -> Arc<Self> {
        let Surroundings { node, configuration, settings, clock_error_ms, disk, network, history } = surroundings;
        let mut peers = Vec::from_iter(configuration.list.iter().filter(|peer| *peer != node));
        fastrand::shuffle(&mut peers);
        let ids = Vec::from_iter(peers.iter().map(|peer| settings.lists_ids.then_some(node_id(*peer))));
        let removed: BTreeSet<_> = configuration.removed.iter().map(node_id).collect();
        let agreed_removals = disk.files.lock().agreed_removals(&peers);
        let options = ReplicaOptions {
            removed: removed.clone(),
            agreed_removals,
            ..ReplicaOptions::new("simulated", node_id(node), ids.clone())
        };
        let seed = Seed { boot: fastrand::u64(..), random: fastrand::u64(..) };
        let replica = Replica::new(options, seed, disk.volume.read().recover());
        let (publisher, views) = watch::channel(Arc::new(replica.view()));
        let (inbox, commands) = mpsc::unbounded_channel();
        let (group, catch_up, busy_until, drains_until, last_snapshot, open_writes, is_closed, taken_bundles) =
            Default::default();
        let process = Arc::new(Self {
            node,
            peers,
            runtime: Handle::current(),
            disk,
            network,
            history,
            views,
            group,
            catch_up,
            busy_until,
            drains_until,
            last_snapshot,
            open_writes,
            is_closed,
            sync_requests: Notify::new(),
            started: now(),
            inbox,
            taken_bundles,
        });
        let clock = WallClock::new(clock_error_ms, settings.has_rough_clocks);
        tokio::spawn(Owner::new(process.clone(), replica, publisher, clock).run(commands));
        process.begin_to_sync_and_recover(configuration.is_ordered);
        if configuration.is_ordered {
            process.start_group(GroupOptions {
                address: node.to_string(),
                peers: ids.into_iter().zip(process.peers.iter().map(usize::to_string)).collect(),
                removed,
                needs_majority: settings.needs_majority,
                log_period: settings.log_period,
                log_bytes: settings.log_bytes,
                ..GroupOptions::new(node_id(node), fastrand::u64(..))
            });
        }
        process
    }

    /// Does the work of the node's `workers/log_sync.rs`, and recovers ops from a retired journal like its `ordering_setup.rs`.
    fn begin_to_sync_and_recover(self: &Arc<Self>, is_ordered: bool) {
        let process = self.clone();
        tokio::spawn(async move {
            loop {
                let _ = tokio::time::timeout(Duration::from_millis(500), process.sync_requests.notified()).await;
                let view = process.views.borrow().clone();
                if view.synced.is_some() {
                    let succeeds = process.disk.sync(view.position).await;
                    process.feed(if succeeds { Input::Synced(view.after_sync()) } else { Input::PersistFailed });
                }
            }
        });
        let mut files = self.disk.files.lock();
        if !is_ordered {
            files.retire_journal();
        }
        let Some(journal) = files.retired_journal.clone() else { return };
        let (process, host) = (self.clone(), Arc::new(SimulatedHost(Arc::downgrade(self))));
        tokio::spawn(async move {
            recover_from_retired_journal(GroupOptions::new(node_id(process.node), 0), host, &journal).await;
            process.disk.files.lock().retired_journal = None;
        });
    }

    pub(crate) fn is_recovering(&self) -> bool {
        self.disk.files.lock().retired_journal.is_some()
            || self.group.get().is_some_and(|group| *group.is_recovering().borrow())
    }

    fn start_group(self: &Arc<Self>, options: GroupOptions) {
        let host = Arc::new(SimulatedHost(Arc::downgrade(self)));
        let journal = self.disk.files.lock().journal.clone();
        self.group.get_or_init(|| ConsensusGroup::new(options, host.clone(), journal.as_deref()));
        let process = self.clone();
        tokio::spawn(async move { process.group().run(host).await });
        for link in 0..self.peers.len() {
            tokio::spawn(self.clone().keep_asking(LinkId(link)));
        }
    }

    pub(crate) fn group(&self) -> &ConsensusGroup {
        self.group.get().expect("the node has ordered databases")
    }

    pub(crate) fn command(&self, command: OwnerCommand) {
        let _ = self.inbox.send(command);
    }

    pub(crate) fn feed(&self, input: Input) {
        self.command(OwnerCommand::Input(input));
    }

    /// Returns the term in which this node takes itself for the primary.
    pub(crate) fn led_term(&self) -> Option<u64> {
        match self.group.get()?.route() {
            WriteRoute::Primary(leader) if leader.voter.node == node_id(self.node) => Some(leader.term),
            _ => None,
        }
    }

    pub(crate) fn has_raft_ended(&self) -> bool {
        let Some(group) = self.group.get().filter(|_| recorder::has_rolled_back()) else { return false };
        group.views().borrow().status.obstacle.as_ref().is_some_and(|text| text.starts_with("Raft has stopped"))
    }

    pub(crate) fn is_removed(&self) -> bool {
        self.views.borrow().agreed_removals.has_this_node()
    }

    pub(crate) fn is_draining(&self) -> bool {
        now() < self.drains_until.load(Ordering::Relaxed)
    }

    pub(crate) fn takes_ops(&self) -> bool {
        !self.views.borrow().read_only && self.disk.fault() != Some(DiskFault::Full)
    }

    /// Asks a peer for its report, like the node's `replication/roles.rs`.
    async fn keep_asking(self: Arc<Self>, link: LinkId) {
        let request = Message { from: self.node, to: self.peers[link.0], kind: MessageKind::Request, bytes: 0 };
        let serve = |peer: Arc<Self>| {
            let report = peer.group.get().map(|group| PeerNews::Voter(group.report().into()));
            std::future::ready(Some((report.unwrap_or(PeerNews::Outsider(node_id(peer.node))), 0))).boxed()
        };
        let mut has_failed = false;
        loop {
            let began = now();
            let answer = self.network.clone().call(request, Duration::from_secs(1), serve).await.ok();
            let is_first_failure = answer.is_none() && !has_failed;
            has_failed = answer.is_none();
            if !is_first_failure {
                self.group().hear(link, answer.map(|news| (news, Duration::from_millis(now() - began))));
                sleep(250).await;
            }
        }
    }

    /// Prepares a clean stop, like the node's `OrderedWrites::resign`.
    pub(crate) async fn resign(self: Arc<Self>) {
        if let Some(group) = self.group.get() {
            group.resign();
            let deadline = now() + 3_000;
            let has_successor = || self.views.borrow().links.iter().any(|link| link.unreachable_since.is_none());
            while group.is_needed() && has_successor() && now() < deadline {
                sleep(20).await;
            }
        }
        self.is_closed.store(true, Ordering::Relaxed);
    }

    async fn answer(self: Arc<Self>, request: Bytes) -> Option<(Vec<u8>, usize)> {
        let group = self.group.get()?;
        let decoded = calls::decode_request(&request).expect("as it was encoded");
        let record_snapshot = || {
            if matches!(decoded.call, GroupCall::Snapshot(..)) {
                self.last_snapshot.store(now(), Ordering::Relaxed);
            }
        };
        record_snapshot();
        let encoded = group.answer(request.to_vec()).await.expect("as it was encoded");
        record_snapshot();
        let answer = calls::decode_answer(&encoded).expect("as it was encoded");
        // A call can be held until its receiver has left the group.
        if group.report().voter == decoded.to {
            self.check_promise(&decoded.call, &answer);
        }
        self.record_call(decoded.from.node, &decoded.call, &answer);
        let bytes = encoded.len();
        Some((encoded, bytes))
    }

    /// A node may promise only what its disk has. A crash would show a breach only together with several other faults.
    fn check_promise(&self, call: &GroupCall, answer: &GroupAnswer) {
        let files = self.disk.files.lock();
        let is_durable = match (call, answer) {
            (GroupCall::Vote(call), GroupAnswer::Vote { is_granted: true, .. }) => files.term >= call.ballot.term,
            (GroupCall::Append(call), GroupAnswer::Appended(Some(last))) if call.previous != Some(*last) => {
                files.next_index > last.index
            }
            _ => true,
        };
        if !is_durable {
            self.break_promise(format!("answers ahead of its disk: {}", describe(call)));
        }
    }

    /// Nor may a journal count on ops that the store lacks. Only the group's own ops can be in earlier entries instead.
    fn check_dependencies(&self, write: &JournalWrite) {
        let (JournalWrite::Append(pieces) | JournalWrite::Replace(pieces)) = write;
        let Ok(record) = journal::decode(&pieces.concat()) else { return };
        let read = record.entries.iter().filter_map(GroupEntry::writes).flat_map(|writes| writes.vector.entries());
        let mut needed = read.filter(|dot| dot.origin.node != NodeId::GROUP).chain(record.applied.vector.entries());
        let view = self.views.borrow();
        if let Some(dot) = needed.find(|dot| !view.has_synced(*dot)) {
            self.break_promise(format!("writes a journal that depends on {dot}, which it has not synced"));
        }
    }

    /// A directory that was rolled back has broken its promises first, and misleads the other voters.
    fn break_promise(&self, how: String) {
        if !recorder::has_rolled_back() {
            violate("durable", format!("node{} {how}", self.node));
        }
    }

    fn record_call(&self, from: NodeId, call: &GroupCall, answer: &GroupAnswer) {
        say(|| format!("answers node{from}: {} with {:.100}", describe(call), format!("{answer:x?}")));
        match (call, answer) {
            (GroupCall::Append(call), GroupAnswer::Appended(last)) => {
                count_if(call.entries.last().is_some_and(|sent| Some(sent.id) != *last), "append taken in part");
            }
            (GroupCall::Append(_), GroupAnswer::Conflict(..)) => count("append in conflict"),
            (GroupCall::Snapshot(..), GroupAnswer::Declined) => count("snapshot declined"),
            (GroupCall::Snapshot(..), _) => count("snapshot taken"),
            (GroupCall::Propose(_), GroupAnswer::Declined) => count("bundle declined"),
            (GroupCall::Propose(bundle), _) => {
                count_if(!self.taken_bundles.lock().insert(bundle.first), "bundle taken twice");
            }
            (GroupCall::FetchReplies(_), GroupAnswer::Outcome(..)) => count("large reply fetched"),
            (GroupCall::Relay(_), GroupAnswer::Accepted) => count("call relayed"),
            (GroupCall::RunWithoutQuorum(..), GroupAnswer::Outcome(..)) => count("write apart at a peer"),
            _ => {}
        }
    }
}

fn describe(call: &GroupCall) -> String {
    let id = |id: Option<GroupEntryId>| id.map_or("none".to_owned(), |id| format!("{}.{:x}", id.term, id.index));
    match call {
        GroupCall::Append(call) => {
            let (term, entries) = (call.ballot.term, call.entries.len());
            format!("append of term {term}, {entries} after {}, committed {}", id(call.previous), id(call.committed))
        }
        GroupCall::Vote(call) => format!("vote in term {}, last {}", call.ballot.term, id(call.last)),
        GroupCall::PreVote(call) => format!("pre-vote in term {}, last {}", call.ballot.term, id(call.last)),
        GroupCall::Snapshot(ballot, snapshot) => format!("snapshot of term {} at {}", ballot.term, id(snapshot.last)),
        GroupCall::HandOver(call) => format!("handover to node{}", call.successor.node),
        GroupCall::Propose(bundle) => format!("bundle {} for term {}", bundle.first.number, bundle.term),
        GroupCall::FetchReplies(_) => "fetch".to_owned(),
        GroupCall::DropReplies(_) => "drop".to_owned(),
        GroupCall::Ping => "ping".to_owned(),
        GroupCall::RunWithoutQuorum(..) => "batch apart".to_owned(),
        GroupCall::Relay(call) => format!("relay to node{}", call.target),
    }
}

/// The process owns its group, which owns this.
struct SimulatedHost(Weak<Process>);

impl SimulatedHost {
    fn process(&self) -> Arc<Process> {
        self.0.upgrade().expect("only the tasks of a process use its group")
    }
}

impl GroupHost for SimulatedHost {
    fn sync(&self) {
        self.process().sync_requests.notify_one();
    }

    fn views(&self) -> watch::Receiver<Arc<View>> {
        self.process().views.clone()
    }

    fn readable(&self) -> VersionVector {
        self.process().disk.volume.read().checkpoint().vector.clone()
    }

    fn with_replica(&self, task: ReplicaTask) {
        self.process().command(OwnerCommand::ComputeEntry(task));
    }

    fn load(&self, _: Vec<Arc<Op>>) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn deliver(&self, primary: NodeId, ops: Vec<Arc<Op>>, may_skip_sync: bool) -> bool {
        let process = self.process();
        power_cuts::record_delivery(&process, may_skip_sync);
        count_if(!process.takes_ops(), "committed ops without room");
        process.takes_ops().then(|| process.feed(Input::Committed { primary, ops, may_skip_sync })).is_some()
    }

    fn hurry(&self) {
        self.process().feed(Input::Hurry);
    }

    fn forward_ops(&self) {
        self.process().feed(Input::Relaying);
    }

    fn condition(&self) -> HostCondition {
        let process = self.process();
        let catch_up = *process.catch_up.lock();
        HostCondition {
            is_serving: catch_up.is_serving && process.takes_ops() && !process.is_draining(),
            refuses_ops: process.disk.fault() == Some(DiskFault::Full),
            ..catch_up
        }
    }

    fn run(&self, batch: ForwardedBatch, mode: RunMode) -> BoxFuture<'static, BatchOutcome> {
        commands::run(self.process(), batch, mode).boxed()
    }

    fn write_journal(&self, write: JournalWrite) -> BoxFuture<'static, io::Result<()>> {
        self.process().check_dependencies(&write);
        // Like a write on another thread, it goes on if its caller does not wait.
        let disk = self.process().disk.clone();
        let writing = tokio::spawn(async move { disk.write_journal(write).await });
        writing.map(|written| written.map_err(io::Error::other)?).boxed()
    }
}

impl GroupNetwork for SimulatedHost {
    fn call(
        &self,
        url: &str,
        request: Vec<Bytes>,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Vec<u8>, CallFailure>> {
        let process = self.process();
        let Ok(to) = url.parse() else { return sleep(1).map(|()| Err(CallFailure::NotDelivered)).boxed() };
        let request = Bytes::from(request.concat());
        recorder::digest(&request);
        let message = Message { from: process.node, to, kind: MessageKind::Request, bytes: request.len() };
        process.network.clone().call(message, timeout, |peer| peer.answer(request).boxed()).boxed()
    }
}
