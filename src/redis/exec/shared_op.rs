//! Shared ops, a form of group commit: short writes of several clients become one transaction of the node, and so one
//! op.
//!
//! Most of the cost of a short write is overhead per op, at this node and at its peers. While the disk is busy, a transaction
//! waits in the node's inbox anyway. So until the transaction runs, further batches of the same thread join it. Joining delays no
//! batch.
//!
//! A batch joins only if it is a single command for one key, and no other command in the op has that key. So the commands can't
//! see each other's writes, and each has its own entry in the op, with its own keyspace events. If a command turns out to write
//! much, or the node refuses the op, the command runs again by itself.
//!
//! Forwarded commands share no op. Neither does a command whose trace is sampled.

use std::cell::RefCell;
use std::hash::BuildHasher;
use std::sync::Arc;
use std::time::Instant;

use causeway_node::{Growth, KeyReader, NodeHandle, SubmitError, TransactionWrite};
use causeway_protocol::replica::Write;
use foldhash::fast::FixedState;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::batch::CommandBatch;
use super::step_runner::TIME_SLICE;
use crate::commands::Step;
use crate::error::{CommandError, ErrorScope, Result};
use crate::retry::RetryReason;
use crate::server::ServerState;

/// The most commands that share one op.
const MAX_BATCHES: usize = 64;
/// The longest command that joins a shared op. For a longer command, the overhead of a separate op matters little.
const MAX_COMMAND_BYTES: usize = 2 << 10;
/// The estimated size of a shared op, which admission needs before the op's commands are known. The estimate is low on purpose. A
/// busy node waits briefly so that more writes share one sync, but stops waiting once the queued writes are large in total. Each
/// serving thread has a shared op of its own, so high estimates would add up and end that wait too early.
const EXPECTED_OP_BYTES: usize = 256;

thread_local! {
    static NEWEST: RefCell<Option<OpenOp>> = const { RefCell::new(None) };
}

/// The batches of a shared op; `None` once they have begun to run.
type SharedMembers = Arc<Mutex<Option<Members>>>;

#[derive(Default)]
struct Members {
    batches: Vec<MovedBatch>,
    results: Vec<ResultSender>,
}

/// A batch is boxed, so that it moves to the writer thread and back without being copied.
type MovedBatch = Box<CommandBatch>;
type ResultSender = oneshot::Sender<Result<MovedBatch>>;

struct OpenOp {
    /// Identifies the Redis server that has opened the op, by its [`run_id`](ServerState::run_id).
    server: u128,
    keys: Vec<JoiningKey>,
    members: SharedMembers,
}

/// The hash of a key's name. The hash leaves out the database, because `MOVE` writes the same name in two databases.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct JoiningKey(u64);

/// If the batch may join this thread's shared op, returns the hash of its only key. Otherwise returns `None`.
pub(crate) fn joining_key(server: &ServerState, steps: &[Step]) -> Option<JoiningKey> {
    let [Step::Command(command)] = steps else { return None };
    if command.raw.size() > MAX_COMMAND_BYTES || server.node.health().is_draining() {
        return None;
    }
    let key = JoiningKey(FixedState::default().hash_one(command.spec.only_key(command.args())?));
    let is_taken = |open: &OpenOp| open.keys.contains(&key) && open.members.lock().is_some();
    NEWEST.with_borrow(|newest| (!newest.as_ref().is_some_and(is_taken)).then_some(key))
}

/// Adds a batch to this thread's shared op, or begins one. Call it right after [`joining_key`]. The future is ready when all that the
/// batch has read or written is durable.
pub(crate) fn join(
    server: &ServerState,
    key: JoiningKey,
    batch: MovedBatch,
) -> impl Future<Output = Result<MovedBatch>> + use<> {
    let (sender, result) = oneshot::channel();
    let has_joined = NEWEST.with_borrow_mut(|newest| {
        let most = MAX_BATCHES.min(server.options.limits.entries / 2);
        if let Some(open) = newest.as_mut().filter(|open| open.server == server.run_id && open.keys.len() < most)
            && let Some(members) = &mut *open.members.lock()
        {
            open.keys.push(key);
            members.batches.push(batch);
            members.results.push(sender);
            return true;
        }
        let members = Arc::new(Mutex::new(Some(Members { batches: vec![batch], results: vec![sender] })));
        // The transaction gets a task of its own, so that it still runs for the other clients if this connection is killed.
        tokio::spawn(transact(server.node.clone(), members.clone()));
        *newest = Some(OpenOp { server: server.run_id, keys: vec![key], members });
        false
    });
    if has_joined {
        server.node.record_joined_write();
    }
    async { result.await.unwrap_or_else(|_| Err(SubmitError::Stopping.into())) }
}

async fn transact(node: NodeHandle, members: SharedMembers) {
    // Each batch has a oneshot sender, through which its client gets the result. The closure takes these senders, and hands them
    // back through this channel. It can't simply return them, because the node drops the closure's return value if it rejects the
    // op.
    let (give_back, mut given_back) = oneshot::channel();
    let taken = members.clone();
    let outcome = node.transact(EXPECTED_OP_BYTES, None, move |reader| {
        let Members { batches, results } = taken.lock().take().unwrap_or_default();
        let _ = give_back.send(results);
        Ok::<_, CommandError>(run(batches, reader))
    });
    let outcome = outcome.await;
    let senders = given_back.try_recv().unwrap_or_else(|_| members.lock().take().unwrap_or_default().results);
    match outcome {
        Ok((runs, op)) => {
            let is_alone = runs.len() == 1;
            for (sender, run) in senders.into_iter().zip(runs) {
                let _ = sender.send(run.map(|(mut batch, has_written)| {
                    batch.record_op(op.filter(|_| has_written), is_alone);
                    batch
                }));
            }
        }
        Err(error) => {
            let error = if error.scope == ErrorScope::OutcomeUnknown { error } else { RetryReason::Split(None).into() };
            senders.into_iter().for_each(|sender| drop(sender.send(Err(error.clone()))));
        }
    }
}

/// Runs the batches. Returns each batch with a flag that says whether it has written anything, and one write that combines the
/// changes of all batches.
fn run(batches: Vec<MovedBatch>, reader: &KeyReader<'_>) -> (Vec<Result<(MovedBatch, bool)>>, TransactionWrite) {
    let write = Write { may_skip_sync: true, ..Write::new(Vec::with_capacity(batches.len())) };
    let mut all = TransactionWrite { write, growth: Growth::None };
    let is_alone = batches.len() == 1;
    let slice_end = Instant::now() + TIME_SLICE;
    let mut is_late = false;
    let run_one = |mut batch: MovedBatch| {
        if is_late {
            return Err(RetryReason::Split(None).into());
        }
        let outcome = batch.write(reader);
        is_late = Instant::now() > slice_end;
        let TransactionWrite { write, growth } = outcome?;
        if !batch.is_light && !is_alone {
            return Err(RetryReason::Split(None).into());
        }
        debug_assert!(write.messages.is_empty(), "a command for a key publishes nothing");
        let has_written = !write.is_empty();
        all.write.entries.extend(write.entries);
        if has_written {
            all.growth = all.growth.max(growth);
        }
        Ok((batch, has_written))
    };
    let runs = batches.into_iter().map(run_one).collect();
    (runs, all)
}
