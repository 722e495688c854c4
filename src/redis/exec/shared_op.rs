//! Shared ops, a form of group commit: short writes of several clients become one transaction of the node, and so one
//! op.
//!
//! Most of the cost of a short write is overhead per op, at this node and at its peers. While the disk is busy, a transaction
//! waits in the node's inbox anyway. So until the transaction runs, further batches of all serving threads join it. Joining delays
//! no batch.
//!
//! A batch joins only if it is a single command for one key. If a command turns out to write much, or the node refuses the op, the
//! command runs again by itself.
//!
//! An op has one entry for each key, and each node derives the keyspace events from these entries. So commands for the same key
//! share an op only on a node that has no peers and sends no such events. They then run on one keyspace, like a pipeline.
//! Otherwise the second command begins a new op.
//!
//! A command whose trace is sampled shares no op. Forwarded commands share ops in the primary's tentative entry instead.

use std::hash::BuildHasher;
use std::sync::Arc;
use std::time::Instant;

use causeway_node::{Growth, KeyReader, NodeHandle, ReplyBatches, ReplySender, SubmitError, TransactionWrite};
use causeway_protocol::replica::Write;
use causeway_protocol::types::EventFlags;
use foldhash::fast::FixedState;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::batch::CommandBatch;
use super::step_runner::TIME_SLICE;
use crate::clients::session::ClientSession;
use crate::commands::{Flag, Step};
use crate::error::{CommandError, ErrorScope, Result};
use crate::retry::RetryReason;
use crate::server::ServerState;

/// The most commands that share one op.
const MAX_BATCHES: usize = 64;
/// The longest command that joins a shared op. For a longer command, the overhead of a separate op matters little.
const MAX_COMMAND_BYTES: usize = 2 << 10;
/// A shared op takes no further commands once its changes have this size.
const FULL_OP_BYTES: usize = 256 << 10;
/// The estimated size of a shared op, which admission needs before the op's commands are known. The estimate is low on purpose. A
/// busy node waits briefly so that more writes share one sync, but stops waiting once the queued writes are large in total.
const EXPECTED_OP_BYTES: usize = 256;

/// The op that further batches join, with the [`run_id`](ServerState::run_id) of the Redis server that has opened it.
static NEWEST: Mutex<Option<(u128, SharedMembers)>> = Mutex::new(None);

/// The batches of a shared op; `None` once they have begun to run.
type SharedMembers = Arc<Mutex<Option<Members>>>;

/// The three vectors have one item for each batch. The batches of one key are adjacent.
#[derive(Default)]
struct Members {
    keys: Vec<JoiningKey>,
    batches: Vec<MovedBatch>,
    results: Vec<ResultSender>,
}

/// A batch is boxed, so that it moves to the writer thread and back without being copied.
type MovedBatch = Box<CommandBatch>;
type ResultSender = ReplySender<Result<MovedBatch>>;

/// The hash of a key's name. The hash leaves out the database, because `MOVE` writes the same name in two databases.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct JoiningKey(u64);

/// If these steps may share an op, returns the hash of their only key. Otherwise returns `None`.
pub(crate) fn joining_key(steps: &[Step], session: &ClientSession) -> Option<JoiningKey> {
    let [Step::Command(command)] = steps else { return None };
    if command.raw.size() > MAX_COMMAND_BYTES || session.needs_own_op() {
        return None;
    }
    Some(JoiningKey(FixedState::default().hash_one(command.spec.only_key(command.args())?)))
}

impl Members {
    /// Returns the index at which a batch for `key` joins; `None` if it must begin a new op.
    fn place_for(&self, server: &ServerState, key: JoiningKey, batch: &CommandBatch) -> Option<usize> {
        if self.keys.len() >= MAX_BATCHES.min(server.options.limits.entries / 2) {
            return None;
        }
        let Some(last_of_key) = self.keys.iter().rposition(|other| *other == key) else { return Some(self.keys.len()) };
        let has_no_events = server.node.members().count == 1 && server.node.events().flags() == EventFlags::default();
        let deletes = batch.steps[batch.range.start].has(|spec| spec.has(Flag::DeletesKeys));
        (has_no_events && !deletes).then_some(last_of_key + 1)
    }

    fn insert(&mut self, place: usize, key: JoiningKey, batch: MovedBatch, result: ResultSender) {
        self.keys.insert(place, key);
        self.batches.insert(place, batch);
        self.results.insert(place, result);
    }
}

/// Adds a batch to the newest shared op, or begins one. The future is ready when all that the batch has read or written is durable.
pub(crate) fn join(
    server: &ServerState,
    key: JoiningKey,
    batch: MovedBatch,
) -> impl Future<Output = Result<MovedBatch>> + use<> {
    let (sender, result) = ReplySender::here();
    match add_to_newest(server, key, batch, sender) {
        None => server.node.record_joined_write(),
        // The transaction gets a task of its own, so that it still runs for the other clients if this connection is killed.
        Some(members) => drop(tokio::spawn(transact(server.node.clone(), members))),
    }
    async { result.await.unwrap_or_else(|_| Err(SubmitError::Stopping.into())) }
}

/// Returns the members of a new op, if the batch has begun one.
fn add_to_newest(server: &ServerState, key: JoiningKey, batch: MovedBatch, to: ResultSender) -> Option<SharedMembers> {
    let mut newest = NEWEST.lock();
    if let Some((_, members)) = newest.as_ref().filter(|(run_id, _)| *run_id == server.run_id)
        && let Some(members) = &mut *members.lock()
        && let Some(place) = members.place_for(server, key, &batch)
    {
        members.insert(place, key, batch, to);
        return None;
    }
    let members = Arc::new(Mutex::new(Some(Members { keys: vec![key], batches: vec![batch], results: vec![to] })));
    *newest = Some((server.run_id, members.clone()));
    Some(members)
}

async fn transact(node: NodeHandle, members: SharedMembers) {
    // Each batch has a sender, through which its client gets the result. The closure takes these senders, and hands them back through
    // this channel. It can't simply return them, because the node drops the closure's return value if it rejects the op.
    let (give_back, mut given_back) = oneshot::channel();
    let taken = members.clone();
    let outcome = node.transact(EXPECTED_OP_BYTES, None, move |reader| {
        let Members { keys, mut batches, results } = taken.lock().take().unwrap_or_default();
        let _ = give_back.send(results);
        let (runs, write) = run(&keys, &mut batches, reader);
        Ok::<_, CommandError>(((batches, runs), write))
    });
    let outcome = outcome.await;
    let senders = given_back.try_recv().unwrap_or_else(|_| members.lock().take().unwrap_or_default().results);
    let mut replies = ReplyBatches::default();
    match outcome {
        Ok(((batches, runs), op)) => {
            let is_alone = runs.len() == 1;
            for ((sender, mut batch), run) in senders.into_iter().zip(batches).zip(runs) {
                let result = run.map(|has_written| {
                    batch.record_op(op.filter(|_| has_written), is_alone);
                    batch
                });
                sender.give(result, &mut replies);
            }
        }
        Err(error) => {
            let error = if error.scope == ErrorScope::OutcomeUnknown { error } else { RetryReason::Split(None).into() };
            senders.into_iter().for_each(|sender| sender.give(Err(error.clone()), &mut replies));
        }
    }
    replies.send();
}

/// Runs the batches. Returns for each batch whether its key was written, and one write that combines the changes of all batches.
fn run(
    keys: &[JoiningKey],
    batches: &mut [MovedBatch],
    reader: &KeyReader<'_>,
) -> (Vec<Result<bool>>, TransactionWrite) {
    let write = Write { may_skip_sync: true, ..Write::new(Vec::with_capacity(batches.len())) };
    let mut all = TransactionWrite { write, growth: Growth::None };
    let mut runs = Vec::with_capacity(batches.len());
    let alone = || Err(RetryReason::Split(None).into());
    let slice_end = Instant::now() + TIME_SLICE;
    let (mut is_full, mut bytes) = (false, 0);
    for count in keys.chunk_by(PartialEq::eq).map(<[_]>::len) {
        let end = runs.len() + count;
        let (first, later) = batches[runs.len()..end].split_first_mut().expect("a key has a batch");
        match (!is_full).then(|| first.write_with(later, reader)) {
            Some(Ok(TransactionWrite { write, growth })) if first.is_light || count > 1 || keys.len() == 1 => {
                debug_assert!(write.messages.is_empty(), "a command for a key publishes nothing");
                let has_written = !write.is_empty();
                bytes += if count > 1 { write.size() } else { 0 };
                all.write.entries.extend(write.entries);
                if has_written {
                    all.growth = all.growth.max(growth);
                }
                let have_run = 1 + later.iter().take_while(|batch| batch.has_run()).count();
                runs.extend((0..have_run).map(|_| Ok(has_written)));
            }
            Some(Err(error)) if count == 1 => runs.push(Err(error)),
            _ => {}
        }
        runs.resize_with(end, alone);
        is_full = is_full || bytes >= FULL_OP_BYTES || Instant::now() > slice_end;
    }
    (runs, all)
}
