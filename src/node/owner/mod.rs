//! The owner: takes commands, passes them to the replica and carries out the replica's effects. The owner waits for the disk only
//! to read key states. The committer makes all changes to the store, one at a time.

mod accept_times;
pub(crate) mod committer;
pub(crate) mod key_warnings;
mod maintenance;
pub(crate) mod membership;
pub(crate) mod trimming;
pub(crate) mod writers;

use std::sync::Arc;
use std::time::{Duration, Instant};

use causeway_protocol::causality::{Dot, NodeId};
use causeway_protocol::replica::{
    Effect, Input, InstalledState, MonoMs, Now, OpRange, PushAnswer, Rejection, Replica, SendOrder, View, Visible,
    Write,
};
use causeway_storage::{CommitBatch, Damage, StateBuilder, Storage, StorageError};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Notify, mpsc, oneshot, watch};

use self::accept_times::AcceptTimes;
use self::committer::Work;
use self::key_warnings::{KeyWarnings, warn_of_resets};
use self::membership::StoredMembership;
use self::trimming::{CHECK_INTERVAL, TrimPolicy};
use self::writers::ROUND_TIME;
use crate::caches::Caches;
use crate::channels::backlog::Backlog;
use crate::channels::command::{AdmittedRequest, Command, CommitEnd, OpenRequests, WorkOutcome, WriteReply};
use crate::channels::replies::ReplyBatches;
use crate::channels::views;
use crate::clock::wall_now;
use crate::events::keyspace_events::KeyspaceEvents;
use crate::events::messages::MessageOutlet;
use crate::events::recent_deletes::RecentDeletes;
use crate::events::tombstone_queue::TombstoneQueue;
use crate::events::waiters::KeyWaiters;
use crate::limits::disk_reserve::DiskReserve;
use crate::observer::Observer;
use crate::peers::catch_up::CatchUpTracker;
use crate::peers::removed_nodes::RemovedNodes;
use crate::peers::state_transfer::TransferReceiver;
use crate::peers::versions::PeerVersions;

pub(crate) struct Owner {
    pub(crate) own: NodeId,
    pub(crate) replica: Replica,
    pub(crate) storage: Arc<dyn Storage>,
    pub(crate) observer: Arc<dyn Observer>,
    pub(crate) started: Instant,
    /// The log position of the last op that the committer has stored, in this process or an earlier one.
    pub(crate) stored_position: u64,
    pub(crate) transfer_receiver: Arc<TransferReceiver>,
    pub(crate) trimming: TrimPolicy,
    pub(crate) disk_reserve: Arc<DiskReserve>,
    pub(crate) caches: Arc<Caches>,
    pub(crate) sync_requests: Arc<Notify>,
    pub(crate) peer_versions: PeerVersions,
    pub(crate) catch_up: CatchUpTracker,
    pub(crate) removed_nodes: RemovedNodes,
    pub(crate) membership: StoredMembership,
    pub(crate) recent_deletes: Arc<RecentDeletes>,
    pub(crate) orders: Vec<mpsc::Sender<SendOrder>>,
    pub(crate) messages: Arc<MessageOutlet>,
    pub(crate) events: Arc<KeyspaceEvents>,
    pub(crate) waiters: Arc<KeyWaiters>,
    pub(crate) tombstones: Arc<TombstoneQueue>,
    pub(crate) warnings: KeyWarnings,
    pub(crate) view: watch::Sender<Arc<View>>,
    pub(crate) state: OwnerState,
}

#[derive(Default)]
pub(crate) struct OwnerState {
    stopping: bool,
    /// Staged ops that the committer does not have yet.
    staged: CommitBatch,
    /// This node's own ops in `staged`, and when the first was staged.
    staged_own: Option<(OpRange, Instant)>,
    accept_times: AcceptTimes,
    committing: bool,
    /// A peer's state, to be installed as soon as nothing is staged and the committer is idle.
    installation: Option<Installation>,
    backlog: Backlog,
    /// The known damage of the store at the last check.
    damage: Damage,
    is_directory_check_due: bool,
    /// Since when the disk is short of space.
    low_since: Option<Instant>,
    writes: OpenRequests<WriteReply>,
    pushes: OpenRequests<Result<PushAnswer, Rejection>>,
    batches: ReplyBatches,
}

struct Installation {
    /// The received state; `None` once the owner has passed it to the committer.
    builder: Option<Box<StateBuilder>>,
    reply: oneshot::Sender<Result<(), StorageError>>,
}

impl Owner {
    /// Carries out commands. Returns the next work for the committer, unless the committer is busy.
    pub(crate) fn run_round(&mut self, commands: impl Iterator<Item = Command>) -> Option<Work> {
        for command in commands {
            if self.must_hold(&command) { self.state.backlog.hold(command) } else { self.take(command) }
        }
        if self.next_tick().is_some_and(|at| at <= Instant::now()) {
            self.feed(Input::Tick);
        }
        if self.may_resume() {
            self.update_writable();
            self.feed(Input::Resume);
        }
        if self.may_release() {
            self.release();
        }
        self.next_work()
    }

    /// Whether the owner may stage ops. It may not while it installs a peer's state, because an op's effect depends on that state.
    fn may_stage(&self) -> bool {
        self.state.installation.is_none() && !self.state.backlog.is_full()
    }

    fn must_hold(&self, command: &Command) -> bool {
        if command.is_digest() {
            return self.state.installation.is_some();
        }
        command.uses_keys() && (!self.may_stage() || self.state.backlog.holds_commands())
    }

    fn may_release(&self) -> bool {
        self.state.backlog.holds_commands() && self.may_stage()
    }

    fn release(&mut self) {
        let began = Instant::now();
        while self.may_stage()
            && began.elapsed() < ROUND_TIME
            && let Some(command) = self.state.backlog.release()
        {
            self.take(command);
        }
    }

    fn may_resume(&self) -> bool {
        self.replica.has_deferred_work() && !self.state.stopping && self.may_stage()
    }

    /// Returns how many writes of clients wait for their commit.
    pub(crate) fn open_writes(&self) -> usize {
        self.state.writes.len()
    }

    pub(crate) fn has_stopped(&self) -> bool {
        self.state.stopping && !self.state.committing && self.state.staged.is_empty()
    }

    /// Returns how long a writer may sleep before the owner's next round. The time is limited, because the owner must check the log
    /// and look for damage even without commands.
    pub(crate) fn timeout(&self) -> Duration {
        if self.may_resume() || self.may_release() {
            return Duration::ZERO;
        }
        self.next_tick().map_or(CHECK_INTERVAL, |at| at.saturating_duration_since(Instant::now()).min(CHECK_INTERVAL))
    }

    /// When the replica next needs a tick.
    fn next_tick(&self) -> Option<Instant> {
        let due = self.replica.due()?;
        self.started.checked_add(Duration::from_millis(due.0))
    }

    fn take(&mut self, command: Command) {
        match command {
            // If a stopping node took more requests, a busy one would never stop. Dropping the command tells the
            // requester that the node is stopping.
            _ if self.state.stopping && (command.uses_keys() || matches!(command, Command::Install { .. })) => {}
            Command::Write(write, waiting) => {
                self.update_writable();
                self.write(self.now(), write, waiting);
            }
            Command::Transaction(decide, mut waiting) => {
                self.update_writable();
                let now = self.now();
                if let Some((write, staged)) = decide(self.replica.staged_state(now), &mut waiting.permit) {
                    self.write(now, write, waiting);
                    let _ = staged.send(Instant::now());
                }
            }
            Command::ComputeEntry(task) => {
                self.update_writable();
                self.replica.set_time(self.now());
                task(&mut self.replica, &*self.storage);
            }
            Command::Push(push, waiting) => {
                self.update_writable();
                let is_advancing =
                    self.transfer_receiver.is_advancing() && self.storage.disk().waits().stall().is_none();
                self.replica.set_receiving_state(is_advancing);
                let request = self.state.pushes.insert(waiting);
                self.feed(Input::Push { request, push });
            }
            Command::CleanUp(keys, staged) => {
                self.feed(Input::FoundSuspects(keys));
                let _ = staged.send(self.replica.checkpoint().position);
            }
            Command::Input(input) => self.feed(input),
            Command::Install { builder, reply } => {
                debug_assert!(self.state.installation.is_none(), "no transfer begins before the last one is installed");
                self.state.installation = Some(Installation { builder: Some(builder), reply });
            }
            Command::Done(outcome) => {
                debug_assert!(self.state.committing, "only work that was begun ends");
                self.state.committing = false;
                match outcome {
                    WorkOutcome::Commit(outcome) => self.committed(outcome),
                    WorkOutcome::Trim(outcome) => self.trimmed(outcome),
                    WorkOutcome::Install(outcome) => self.installed(outcome),
                    WorkOutcome::DirectoryCheck(Err(error)) => self.stop_writing(&error),
                    WorkOutcome::DirectoryCheck(Ok(())) | WorkOutcome::Identity(Ok(())) => {
                        self.record_stored_identity()
                    }
                    WorkOutcome::Identity(Err(error)) => {
                        tracing::warn!(%error, "can't store what the peers have reported; the node keeps trying");
                    }
                }
            }
            Command::Pause(begun) => self.state.backlog.is_paused = begun.send(()).is_ok(),
            Command::EndPause => self.state.backlog.is_paused = false,
            Command::Stop => self.state.stopping = true,
        }
    }

    /// Tells the replica the newest version of the protocol that its ops may use. Don't call this between a transaction and its
    /// write, because both must use the same version.
    fn update_writable(&mut self) {
        self.replica.set_writable(self.peer_versions.writable(|| self.storage.disk().versions().held));
    }

    fn write(&mut self, now: Now, write: Write, waiting: AdmittedRequest<WriteReply>) {
        let request = self.state.writes.insert(waiting);
        self.feed_at(now, Input::Write { request, write });
    }

    fn committed(&mut self, outcome: Result<CommitEnd, StorageError>) {
        self.state.backlog.end_commit();
        match outcome {
            Ok(CommitEnd { through, is_synced, .. }) => {
                self.advance(through);
                self.feed(if is_synced { Input::Persisted { through } } else { Input::Stored { through } });
            }
            Err(error) => self.stop_writing(&error),
        }
    }

    fn advance(&mut self, through: u64) {
        let after = std::mem::replace(&mut self.stored_position, through);
        debug_assert!(after < through, "each commit follows the one before");
        self.observer.advancing(after, through);
    }

    fn stop_writing(&mut self, error: &StorageError) {
        tracing::error!(%error, "commits fail: this node is READ-ONLY until it is restarted");
        self.state.staged = CommitBatch::default();
        self.state.staged_own = None;
        self.state.backlog.record_failure();
        self.feed(Input::PersistFailed);
        self.lose_messages();
    }

    fn installed(&mut self, outcome: Result<Box<InstalledState>, StorageError>) {
        let Some(Installation { reply, .. }) = self.state.installation.take() else { return };
        assert!(self.state.staged.is_empty(), "an op was staged on a state that is being replaced");
        let _ = reply.send(outcome.map(|installed| self.take_over(installed)));
    }

    fn take_over(&mut self, installed: Box<InstalledState>) {
        self.advance(installed.checkpoint.position);
        // Checks for damage first, because the installed state may have repaired it. The responses below tell the peers whether
        // this node still wants a state transfer for that repair.
        self.record_damage();
        self.disk_reserve.record_installed_state();
        self.caches.record_installed_state();
        self.record_shortage();
        self.lose_messages();
        self.warnings.state_transfer(&self.view.borrow());
        self.recent_deletes.forget_through(&installed.checkpoint.vector);
        self.feed(Input::Installed(installed));
        self.waiters.all_changed();
    }

    fn next_work(&mut self) -> Option<Work> {
        if self.state.committing {
            return None;
        }
        let work = self.maintenance().or_else(|| self.group()).or_else(|| self.installation());
        self.state.committing = work.is_some();
        work
    }

    fn group(&mut self) -> Option<Work> {
        if self.state.staged.is_empty() {
            return None;
        }
        if let Some((ops, since)) = self.state.staged_own.take() {
            self.state.accept_times.record(ops, since);
        }
        let mut batch = std::mem::take(&mut self.state.staged);
        batch.skips_sync = !self.replica.needs_sync();
        let has_large_op = self.state.backlog.begin_commit();
        let checkpoint = self.replica.checkpoint();
        debug_assert!(
            batch.appends().iter().map(|append| append.position).eq(self.stored_position + 1..=checkpoint.position),
            "a commit has all ops between the last commit and its checkpoint"
        );
        Some(Work::Commit { batch, checkpoint, has_large_op })
    }

    /// Returns the installation of a peer's state as work, if one is waiting. It has the lowest priority, so that all staged ops
    /// are durable first.
    fn installation(&mut self) -> Option<Work> {
        let builder = self.state.installation.as_mut()?.builder.take()?;
        Some(Work::Install { builder })
    }

    fn feed(&mut self, input: Input) {
        self.feed_at(self.now(), input);
    }

    fn feed_at(&mut self, now: Now, input: Input) {
        // After the inputs in this list, the owner publishes no new view, unless the input has changed the list of duplicate node
        // ids.
        let publish = !matches!(
            input,
            Input::Write { .. }
                | Input::Committed { .. }
                | Input::Tick
                | Input::Ask { .. }
                | Input::Hurry
                | Input::Relaying
                | Input::CacheCapacity(_)
                | Input::RoundTrip { .. }
        );
        let effects = self.replica.handle(now, input, &*self.storage);
        let publish = publish || effects.iter().any(|effect| matches!(effect, Effect::DuplicateId { .. }));
        if publish {
            // The view is published before the replies go out: a client must be able to read its write as soon as it has the
            // response.
            self.publish();
        }
        for effect in effects {
            debug_assert!(views::allows(&self.view.borrow(), &effect), "{effect:?} is ahead of the published view");
            self.carry_out(effect);
        }
        self.state.batches.send();
    }

    fn publish(&mut self) {
        let view = Arc::new(self.replica.view());
        debug_assert!(view.position <= self.stored_position, "a view is never ahead of the disk");
        let before = self.view.send_replace(view.clone());
        debug_assert!(before.position <= view.position, "a view never goes back");
        self.peer_versions.record(&before, &view);
        self.catch_up.record_links(self.now().mono, &view.links);
        self.storage
            .disk()
            .set_partitioned(!view.links.is_empty() && view.links.iter().all(|link| link.unreachable_since.is_some()));
        if before.buffer_full != view.buffer_full {
            self.observer.delivery_buffer(&view);
        }
    }

    fn carry_out(&mut self, effect: Effect) {
        match effect {
            Effect::Append(append) => {
                self.record_own(append.op.dot);
                // A blocked client retries in a transaction, which sees staged ops. So this wakes such clients now, before the
                // commit.
                self.waiters.changed(&append.op.entries);
                self.recent_deletes.record(&append);
                self.state.backlog.record_staged(&append);
                self.state.staged.push(append);
            }
            Effect::Sync => self.sync_requests.notify_one(),
            Effect::Written { request, outcome } => self.state.writes.answer(request, outcome, &mut self.state.batches),
            Effect::Pushed { request, outcome } => self.state.pushes.answer(request, outcome, &mut self.state.batches),
            Effect::Send(send) => {
                // Ignores a closed channel: the peer's sender task has ended, and needs no orders.
                let sent = self.orders[send.link.0].try_send(send);
                debug_assert!(
                    !matches!(sent, Err(TrySendError::Full(_))),
                    "the channel has room for all orders in flight"
                );
            }
            Effect::Visible(visible) => self.visible(&visible),
            Effect::Acknowledged { peer, ops, by_state } => {
                let latencies = self.state.accept_times.latencies(&ops, Instant::now());
                self.observer.acknowledged(peer, &ops, by_state, &latencies);
            }
            Effect::Peer { link, node, change } => self.observer.peer(link, node, change),
            Effect::UnknownMember { node } => self.observer.unknown_member(node),
            Effect::DuplicateId { node, seen } => self.observer.duplicate_id(node, seen),
            Effect::DuplicateDelivery { key } => self.warnings.duplicate_delivery(&key),
            Effect::LostUpdate { key } => self.warnings.lost_update(&key),
            Effect::ResetsLeftOut { key } => warn_of_resets(&key),
        }
    }

    fn visible(&mut self, visible: &Visible) {
        if visible.op.is_ordered {
            self.warnings.ordered_op(visible, &self.view.borrow());
        }
        self.events.deliver(visible.op.dot);
        self.waiters.visible(&visible.op.entries);
        self.tombstones.record(visible);
        if let (Some(sink), messages @ [_, ..]) = (self.messages.sink(), visible.messages()) {
            sink.deliver(messages);
        }
        if let Some(sink) = self.messages.sink().filter(|_| visible.is_late) {
            sink.skip(visible.op.messages());
        }
        self.observer.visible(visible);
    }

    fn lose_messages(&self) {
        self.events.reset();
        if let Some(sink) = self.messages.sink() {
            sink.lose();
        }
    }

    /// Records that an op of this node was staged.
    fn record_own(&mut self, Dot { origin, counter }: Dot) {
        if origin.node != self.own {
            return;
        }
        match &mut self.state.staged_own {
            Some((ops, _)) if ops.origin == origin => ops.last = counter,
            staged => *staged = Some((OpRange { origin, first: counter, last: counter }, Instant::now())),
        }
    }

    fn now(&self) -> Now {
        Now { mono: MonoMs(self.started.elapsed().as_millis() as u64), wall: wall_now() }
    }
}
