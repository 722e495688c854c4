//! The task that owns a process's replica, like the node's owner: it feeds inputs, commits to the store, and sends pushes.
//!
//! No log is trimmed, so no node needs a state transfer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use causeway_consensus::ReplicaTask;
use causeway_protocol::causality::{VersionVector, WallMs};
use causeway_protocol::format::op;
use causeway_protocol::replica::{
    Append, Effect, Input, LinkId, LinkView, MonoMs, Now, Push, PushAnswer, Rejection, Replica, RequestId, SendOrder,
    View, Write,
};
use causeway_protocol::types::Keyspace;
use futures_util::FutureExt;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::commands::{LIMITS, VALID};
use crate::disk::DiskFault;
use crate::network::{Message, MessageKind};
use crate::process::Process;
use crate::recorder::{Millis, now, say, sleep_until};
use crate::volume::Commit;

pub(crate) const EPOCH_MS: u64 = 1_800_000_000_000;
const PUSH_TIMEOUT: Duration = Duration::from_secs(2);
const PUSH_OPS: usize = 64;
/// How long a process that has started waits for the ops of its peers.
const CATCH_UP_MS: Millis = 5_000;

pub(crate) type Transaction = Box<dyn FnOnce(&mut Keyspace<'_>) + Send>;

pub(crate) enum OwnerCommand {
    Input(Input),
    ComputeEntry(ReplicaTask),
    /// The sender gets the log position that must be durable before a reply.
    Transact {
        transaction: Transaction,
        is_ordered: bool,
        position: oneshot::Sender<u64>,
    },
    Push(Push, oneshot::Sender<Result<PushAnswer, Rejection>>),
}

pub(crate) struct WallClock {
    /// That of the machine.
    error_ms: Arc<AtomicI64>,
    roughness_ms: u64,
}

impl WallClock {
    pub(crate) fn new(error_ms: Arc<AtomicI64>, is_rough: bool) -> Self {
        Self { error_ms, roughness_ms: if is_rough && fastrand::bool() { fastrand::u64(..3_000) } else { 0 } }
    }

    fn read(&self) -> WallMs {
        WallMs((EPOCH_MS + now() + self.roughness_ms).strict_add_signed(self.error_ms.load(Ordering::Relaxed)))
    }
}

pub(crate) struct Owner {
    process: Arc<Process>,
    replica: Replica,
    views: watch::Sender<Arc<View>>,
    started: Millis,
    clock: WallClock,
    staged: Vec<Append>,
    is_committing: bool,
    pushes: BTreeMap<RequestId, oneshot::Sender<Result<PushAnswer, Rejection>>>,
    requests: u64,
    /// For each link, the pushes under way. Their outcomes are fed in this order.
    sent: Vec<mpsc::UnboundedSender<JoinHandle<Input>>>,
    /// For each link, the ops of the peer's first answer. Empty once the process has caught up.
    awaited: Vec<Option<VersionVector>>,
}

impl Owner {
    pub(crate) fn new(
        process: Arc<Process>,
        replica: Replica,
        views: watch::Sender<Arc<View>>,
        clock: WallClock,
    ) -> Self {
        let keep_order = |_| {
            let (sender, mut sent) = mpsc::unbounded_channel::<JoinHandle<Input>>();
            let process = process.clone();
            tokio::spawn(async move {
                while let Some(push) = sent.recv().await
                    && let Ok(outcome) = push.await
                {
                    process.feed(outcome);
                }
            });
            sender
        };
        Self {
            sent: process.peers.iter().map(keep_order).collect(),
            awaited: vec![None; process.peers.len()],
            process,
            replica,
            views,
            started: now(),
            clock,
            staged: Vec::new(),
            is_committing: false,
            pushes: BTreeMap::new(),
            requests: 0,
        }
    }

    pub(crate) async fn run(mut self, mut inbox: mpsc::UnboundedReceiver<OwnerCommand>) {
        self.feed(Input::Tick);
        self.publish();
        loop {
            let due_in = self.replica.due().map_or(1_000, |due| due.since(self.clocks().mono).max(1));
            let command = timeout(Duration::from_millis(due_in), inbox.recv()).await;
            sleep_until(self.process.busy_until.load(Ordering::Relaxed)).await;
            self.take(command.ok().flatten().unwrap_or(OwnerCommand::Input(Input::Tick)));
            while self.replica.has_deferred_work() {
                self.feed(Input::Resume);
            }
            self.begin_commit();
        }
    }

    fn clocks(&self) -> Now {
        Now { mono: MonoMs(now() - self.started), wall: self.clock.read() }
    }

    fn take(&mut self, command: OwnerCommand) {
        self.requests += 1;
        let request = RequestId(self.requests);
        match command {
            OwnerCommand::Input(input) => self.feed(input),
            OwnerCommand::ComputeEntry(task) => {
                self.replica.set_time(self.clocks());
                task(&mut self.replica, &*self.process.disk.volume.read());
            }
            OwnerCommand::Transact { .. } if self.views.borrow().read_only => {}
            OwnerCommand::Transact { transaction, is_ordered, position } => {
                let write = Write { is_ordered, ..self.decide(transaction) };
                if !write.is_empty() {
                    self.feed(Input::Write { request, write });
                }
                let _ = position.send(self.replica.checkpoint().position);
            }
            OwnerCommand::Push(push, answer) => {
                self.pushes.insert(request, answer);
                self.feed(Input::Push { request, push });
            }
        }
    }

    fn decide(&mut self, transaction: Transaction) -> Write {
        let (clocks, volume) = (self.clocks(), self.process.disk.volume.read());
        let staged = self.replica.staged_state(clocks);
        let records = staged.over(&*volume);
        let mut keys = Keyspace::new(&records, LIMITS, staged.cluster_time).for_op(staged.op());
        transaction(&mut keys);
        Write::new(keys.into_changes().expect(VALID))
    }

    fn feed(&mut self, input: Input) {
        match &input {
            Input::Persisted { .. } | Input::Stored { .. } => self.is_committing = false,
            Input::Answered { link, answer, .. } if let Some(awaited @ None) = self.awaited.get_mut(link.0) => {
                *awaited = Some(answer.receiver.vector.clone());
            }
            _ => {}
        }
        let changes_view = !matches!(
            input,
            Input::Write { .. }
                | Input::Committed { .. }
                | Input::Tick
                | Input::Hurry
                | Input::Relaying
                | Input::RoundTrip { .. }
        );
        let effects = self.replica.handle(self.clocks(), input, &*self.process.disk.volume.read());
        if changes_view {
            self.publish();
        }
        for effect in effects {
            match effect {
                Effect::Append(append) => self.staged.push(append),
                Effect::Send(order) => self.send(order),
                Effect::Sync => self.process.sync_requests.notify_one(),
                Effect::Pushed { request, outcome } => {
                    let _ = self.pushes.remove(&request).expect("a push has one answer").send(outcome);
                }
                _ => {}
            }
        }
    }

    fn publish(&mut self) {
        let view = self.replica.view();
        if view.position != self.views.borrow().position {
            let dots = || Vec::from_iter(view.vector.entries().map(|dot| dot.to_string()));
            say(|| format!("has the ops {}", dots().join(" ")));
        }
        self.record_catch_up(&view);
        let mut files = self.process.disk.files.lock();
        files.store_removals(&view.agreed_removals, &self.process.peers);
        if view.includes(&files.shown) {
            files.shown.clone_from(&view.vector);
        }
        drop(files);
        self.views.send_replace(view.into());
    }

    /// A simplified form of `src/node/peers/catch_up.rs`.
    fn record_catch_up(&mut self, view: &View) {
        let lacks = |(awaited, link): (&Option<VersionVector>, &LinkView)| {
            link.unreachable_since.is_none() && awaited.as_ref().is_none_or(|ops| !view.includes(ops))
        };
        let is_behind = self.awaited.iter().zip(&view.links).any(lacks);
        let mut files = self.process.disk.files.lock();
        if !is_behind && (self.awaited.is_empty() || self.awaited.iter().any(Option::is_some)) {
            self.awaited.clear();
            files.has_caught_up = true;
        }
        let mut condition = self.process.catch_up.lock();
        condition.is_joining = is_behind && !files.has_caught_up;
        let is_catching_up = is_behind && now() < self.started + CATCH_UP_MS;
        condition.is_serving = !condition.is_joining && !is_catching_up;
    }

    fn begin_commit(&mut self) {
        if self.is_committing || self.staged.is_empty() {
            return;
        }
        self.is_committing = true;
        let mut commit = Commit::new(std::mem::take(&mut self.staged), self.replica.checkpoint());
        commit.skips_sync = !self.replica.needs_sync();
        let (process, through) = (self.process.clone(), commit.through);
        let success = if commit.skips_sync { Input::Stored { through } } else { Input::Persisted { through } };
        tokio::spawn(async move {
            let succeeds = process.disk.commit(commit).await;
            process.feed(if succeeds { success } else { Input::PersistFailed });
        });
    }

    fn send(&mut self, SendOrder { link, mut push, ops, probe, state }: SendOrder) {
        assert!(!state, "the log has all ops");
        let mut bytes = 0;
        if !probe {
            for (_, encoded) in self.process.disk.volume.read().ops(&ops, PUSH_OPS) {
                bytes += encoded.len();
                push.ops.push(op::decode(&encoded).expect("as it was encoded").into());
            }
        }
        let _ = self.sent[link.0].send(tokio::spawn(deliver_push(self.process.clone(), link, push, bytes)));
    }
}

async fn deliver_push(process: Arc<Process>, link: LinkId, push: Push, bytes: usize) -> Input {
    let last_ops: BTreeMap<_, _> = push.ops.iter().map(|op| (op.dot.origin, op.dot)).collect();
    let request = Message { from: process.node, to: process.peers[link.0], kind: MessageKind::Push, bytes };
    let serve = |peer: Arc<Process>| {
        async move {
            if !push.ops.is_empty() && peer.disk.fault() == Some(DiskFault::Full) {
                return None;
            }
            let (sender, answer) = oneshot::channel();
            peer.command(OwnerCommand::Push(push, sender));
            Some((answer.await.ok()?, 0))
        }
        .boxed()
    };
    let began = now();
    match process.network.clone().call(request, PUSH_TIMEOUT, serve).await {
        Ok(Ok(answer)) => {
            if last_ops.is_empty() {
                process.feed(Input::RoundTrip { link, took_ms: now() - began });
            }
            Input::Answered { link, carried: last_ops.into_values().collect(), answer }
        }
        Ok(Err(rejection)) => Input::SendFailed { link, rejection: Some(rejection) },
        Err(_) => Input::SendFailed { link, rejection: None },
    }
}
