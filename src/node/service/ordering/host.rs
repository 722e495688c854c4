//! The components of a node that its consensus group uses.

use std::io;
use std::sync::Arc;

use causeway_consensus::{GroupHost, HostCondition, JournalWrite, ReplicaTask, RunMode};
use causeway_protocol::causality::{NodeId, VersionVector};
use causeway_protocol::format::forwarding::{BatchOutcome, ForwardedBatch};
use causeway_protocol::replica::{Input, Op, View};
use causeway_storage::{JournalFile, Storage};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use super::{OrderedWrites, RunnerSlot};
use crate::admission::{Admission, Demand};
use crate::channels::command::Command;
use crate::channels::inbox::Inbox;
use crate::channels::views::Views;
use crate::limits::permits::Permit;
use crate::service::health::NodeHealth;

pub(crate) struct NodeHost {
    inbox: Arc<Inbox>,
    storage: Arc<dyn Storage>,
    views: Arc<Views>,
    health: Arc<NodeHealth>,
    admission: Arc<Admission>,
    runner: Arc<RunnerSlot>,
    journal: Arc<Mutex<JournalFile>>,
}

impl NodeHost {
    pub(crate) fn new(
        ordering: &OrderedWrites,
        inbox: Arc<Inbox>,
        storage: Arc<dyn Storage>,
        journal: JournalFile,
    ) -> Self {
        Self {
            inbox,
            storage,
            views: ordering.views.clone(),
            health: ordering.health.clone(),
            admission: ordering.health.admission.clone(),
            runner: ordering.runner.clone(),
            journal: Arc::new(Mutex::new(journal)),
        }
    }
}

impl GroupHost for NodeHost {
    fn views(&self) -> watch::Receiver<Arc<View>> {
        self.views.subscribe()
    }

    fn sync(&self) {
        self.views.request_sync();
    }

    fn readable(&self) -> VersionVector {
        self.storage.snapshot().map_or_else(|_| self.views.latest().vector.clone(), |it| it.vector().clone())
    }

    fn with_replica(&self, task: ReplicaTask) {
        let _ = self.inbox.send(Command::ComputeEntry(task));
    }

    fn load(&self, ops: Vec<Arc<Op>>) -> BoxFuture<'_, ()> {
        // Ignores a rejection by admission, because the node must apply committed ops anyway. If the read pool has not loaded their
        // records, the owner reads them from the disk itself.
        async move { _ = self.admission.prepare(Demand::of_committed(&ops), &mut Permit::default()).await }.boxed()
    }

    fn deliver(&self, primary: NodeId, ops: Vec<Arc<Op>>, may_skip_sync: bool) -> bool {
        self.admission.admit_now(Demand::of_committed(&ops)).is_ok()
            && self.inbox.send(Command::Input(Input::Committed { primary, ops, may_skip_sync })).is_ok()
    }

    fn hurry(&self) {
        self.views.hurry();
    }

    fn forward_ops(&self) {
        self.inbox.feed(Input::Relaying);
    }

    fn condition(&self) -> HostCondition {
        HostCondition {
            is_serving: self.health.serves_group(),
            is_joining: self.health.is_joining(),
            is_receiving_state: self.health.is_receiving_state(),
            refuses_ops: self.health.check_takes_ops().is_err(),
        }
    }

    fn run(&self, batch: ForwardedBatch, mode: RunMode) -> BoxFuture<'static, BatchOutcome> {
        self.runner.run(batch, mode)
    }

    fn write_journal(&self, write: JournalWrite) -> BoxFuture<'static, io::Result<()>> {
        let journal = self.journal.clone();
        let writing = spawn_blocking(move || match write {
            JournalWrite::Append(pieces) => journal.lock().append(&pieces),
            JournalWrite::Replace(pieces) => journal.lock().replace(&pieces),
        });
        writing.map(|written| written.map_err(io::Error::other)?).boxed()
    }
}
