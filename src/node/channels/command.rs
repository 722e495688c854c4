//! The messages that the owner receives.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use causeway_consensus::ReplicaTask;
use causeway_protocol::causality::VersionVector;
use causeway_protocol::replica::{
    AcceptedWrite, Input, InstalledState, Push, PushAnswer, Rejection, RequestId, StagedState, Write, WriteError,
};
use causeway_protocol::types::Key;
use causeway_storage::{StateBuilder, StorageError};
use tokio::sync::oneshot;

use super::replies::{ReplyBatches, ReplySender};
use crate::limits::permits::Permit;

pub(crate) type WriteReply = Result<AcceptedWrite, WriteError>;

/// A transaction's code. It runs on a writer thread, and returns the write to stage, if any. After staging the write, the owner
/// sends the current time through the returned channel.
pub(crate) type Transaction =
    Box<dyn FnOnce(StagedState<'_>, &mut Permit) -> Option<(Write, oneshot::Sender<Instant>)> + Send>;

pub(crate) enum Command {
    Write(Write, AdmittedRequest<WriteReply>),
    Transaction(Transaction, AdmittedRequest<WriteReply>),
    /// A task with which the primary computes the next Raft entry. The owner runs it on the replica.
    ComputeEntry(ReplicaTask),
    Push(Push, AdmittedRequest<Result<PushAnswer, Rejection>>),
    /// Asks the replica to delete the stale cache values of these keys ([`Input::FoundSuspects`]). The reply is the log position of
    /// the last op that is staged once the replica has handled that input.
    CleanUp(Vec<Key>, oneshot::Sender<u64>),
    /// An input that needs no reply. The owner passes it to the replica unchanged.
    Input(Input),
    /// All chunks of a state transfer have arrived.
    Install {
        builder: Box<StateBuilder>,
        reply: oneshot::Sender<Result<(), StorageError>>,
    },
    /// See [`StagingPause`](super::backlog::StagingPause).
    Pause(oneshot::Sender<()>),
    EndPause,
    /// The committer has finished its work and is idle.
    Done(WorkOutcome),
    Stop,
}

impl Command {
    pub(crate) fn is_write(&self) -> bool {
        matches!(self, Self::Write(..) | Self::Transaction(..))
    }

    /// Whether the command reads or writes keys, or is a `Pause`. The owner holds such commands back while it can't stage ops.
    pub(crate) fn uses_keys(&self) -> bool {
        self.is_write()
            || matches!(
                self,
                Self::ComputeEntry(_)
                    | Self::Push(..)
                    | Self::CleanUp(..)
                    | Self::Pause(_)
                    | Self::Input(Input::Committed { .. })
            )
    }

    pub(crate) fn is_digest(&self) -> bool {
        matches!(self, Self::Push(push, _) if push.ops.is_empty())
    }

    /// Whether the command may be delayed so that it [shares a commit](super::group_commit) with others. A digest (a push without
    /// ops) must not be delayed, because the peer uses it to measure the round-trip time.
    pub(crate) fn joins_group_commit(&self) -> bool {
        match self {
            Self::Push(..) => !self.is_digest(),
            Self::Input(Input::Answered { .. }) => true,
            _ => self.is_write(),
        }
    }
}

pub(crate) struct CommitEnd {
    /// The log position of the commit's last op.
    pub(crate) through: u64,
    pub(crate) is_synced: bool,
    pub(crate) duration: Duration,
}

/// The result of one piece of the committer's work.
pub(crate) enum WorkOutcome {
    Commit(Result<CommitEnd, StorageError>),
    /// The result of trimming the log: the version vector of the ops that the log no longer has.
    Trim(Result<VersionVector, StorageError>),
    Install(Result<Box<InstalledState>, StorageError>),
    /// The result of updating the identity file in the data directory.
    Identity(Result<(), StorageError>),
    DirectoryCheck(Result<(), StorageError>),
}

/// A request on its way through the owner, with its permit. The request keeps its permit until the owner replies, even if the
/// requester has gone, because the request uses memory until then.
pub(crate) struct AdmittedRequest<T> {
    pub(crate) reply: ReplySender<T>,
    pub(crate) permit: Permit,
}

/// The requests of one kind that the replica has yet to answer.
pub(crate) struct OpenRequests<T> {
    last_id: u64,
    open: BTreeMap<RequestId, AdmittedRequest<T>>,
}

impl<T> Default for OpenRequests<T> {
    fn default() -> Self {
        Self { last_id: 0, open: BTreeMap::new() }
    }
}

impl<T: Send + 'static> OpenRequests<T> {
    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }

    pub(crate) fn insert(&mut self, request: AdmittedRequest<T>) -> RequestId {
        self.last_id += 1;
        self.open.insert(RequestId(self.last_id), request);
        RequestId(self.last_id)
    }

    pub(crate) fn answer(&mut self, id: RequestId, outcome: T, batches: &mut ReplyBatches) {
        debug_assert!(self.open.contains_key(&id), "the replica answers each request once");
        let Some(AdmittedRequest { reply, permit }) = self.open.remove(&id) else { return };
        permit.answered(Instant::now());
        reply.give(outcome, batches);
    }
}
