//! Runs batches on the product's keyspace, as the Redis port does: on the primary's tentative entry, or as the node's own ops.
//!
//! A batch and its replies travel as numbers that the [history](crate::history) resolves, with padding for their size.

use std::sync::Arc;

use causeway_checker::linearizability::{Command, Keys, Reply};
use causeway_consensus::{Proposal, RunMode};
use causeway_protocol::causality::WallMs;
use causeway_protocol::format::forwarding::{BatchOutcome, BatchReplies, ForwardedBatch, ForwardedStep};
use causeway_protocol::replica::{TentativeEntry, Write};
use causeway_protocol::types::CollectionType::List;
use causeway_protocol::types::{
    End, ExpiryChange, Keyspace, KeyspaceError, KeyspaceLimits, NameRange, Ttl, whole_number,
};
use tokio::sync::oneshot;

use crate::edges;
use crate::history::{Request, RunResult};
use crate::network::PACKET_BYTES;
use crate::owner::OwnerCommand;
use crate::process::Process;
use crate::recorder::{say, violate};
use crate::volume::Volume;

pub(crate) const LIMITS: KeyspaceLimits =
    KeyspaceLimits { key_bytes: 1 << 10, value_bytes: 1 << 20, op_keys: 100, op_bytes: 1 << 20 };
pub(crate) const VALID: &str = "the commands are valid and small";

/// A counter that only local writes raise. So a state that has all ops of another shows at least its sum.
const LOCAL_COUNTER: &str = "local";
/// More than the log takes.
const LARGE_REPLY_BYTES: usize = 65 << 10;

fn padded(number: usize, padding: usize) -> Vec<u8> {
    let mut bytes = number.to_le_bytes().to_vec();
    bytes.resize(bytes.len() + padding, 0);
    bytes
}

pub(crate) fn number_in(bytes: &[u8]) -> usize {
    usize::from_le_bytes(*bytes.first_chunk().expect("as it was encoded"))
}

pub(crate) fn batch(request: &Request) -> ForwardedBatch {
    let command = padded(request.number, if request.is_large { PACKET_BYTES } else { 0 });
    ForwardedBatch {
        steps: vec![ForwardedStep::Command(command.into())],
        database: 0,
        speaks_resp3: false,
        rights: None,
        watched: Vec::new(),
        scripts: Vec::new(),
        reply_bytes: 2 * LARGE_REPLY_BYTES,
        may_wait: true,
        trace: None,
        wants_debugger: false,
        absent: None,
        may_share_op: None,
    }
}

pub(crate) async fn run(process: Arc<Process>, batch: ForwardedBatch, mode: RunMode) -> BatchOutcome {
    let [ForwardedStep::Command(command)] = &batch.steps[..] else { unreachable!("a batch has one step") };
    let request = process.history.lock().begin_run(number_in(command), &process, &mode);
    say(|| format!("runs request {}", request.number));
    edges::judge_run(&process, &mode);
    let mut result = RunResult::default();
    for command in request.commands.clone() {
        let is_first = result.replies.is_empty();
        let ran = match &mode {
            RunMode::Proposed(proposal) => on_entry(&process, proposal, &request, command).await,
            RunMode::Direct | RunMode::Unordered => {
                let request = request.clone();
                let is_ordered = matches!(mode, RunMode::Direct);
                transact(&process, is_ordered, move |keys| execute(keys, &request, command)).await
            }
        };
        match ran {
            Ok((reply, local_sum)) => {
                result.replies.push(reply);
                result.local_sum = local_sum;
            }
            Err(outcome) => return if is_first { outcome } else { BatchOutcome::InDoubt },
        }
    }
    outcome_of(&process, &request, result)
}

fn outcome_of(process: &Process, request: &Request, result: RunResult) -> BatchOutcome {
    let number = process.history.lock().keep_result(result);
    BatchOutcome::Ran(BatchReplies {
        finished: 1,
        bytes: padded(number, if request.has_large_reply { LARGE_REPLY_BYTES } else { 0 }).into(),
        errors: Vec::new(),
        dot: None,
        database: 0,
        watches: false,
        awaited: None,
    })
}

/// Runs a command on the tentative entry. As in the Redis port, the outcome of a request with one op commits in the same entry, and
/// that of a request with several ops in a later entry.
pub(crate) async fn on_entry(
    process: &Arc<Process>,
    proposal: &Proposal,
    request: &Request,
    command: Command,
) -> Result<(Reply, u64), BatchOutcome> {
    let (process, request) = (process.clone(), request.clone());
    let work = move |entry: &mut TentativeEntry<'_>| {
        let volume = process.disk.volume.read();
        let [staged, tentative] = entry.layers();
        edges::judge_time(&process, staged.cluster_time);
        let below = staged.over(&*volume);
        let records = tentative.over(&below);
        let mut keys = Keyspace::new(&records, LIMITS, staged.cluster_time).for_op(tentative.op());
        let (reply, local_sum) = execute(&mut keys, &request, command);
        let write = Write { is_ordered: true, may_share_op: true, ..Write::new(keys.into_changes().expect(VALID)) };
        if !write.is_empty() && (!process.takes_ops() || entry.write(write).is_err()) {
            return (Err(BatchOutcome::Declined), None);
        }
        say(|| format!("proposes request {}: {command:?} {reply:?}", request.number));
        process.history.lock().record_proposal(request.number);
        let result = RunResult { replies: vec![reply], local_sum };
        (Ok((reply, local_sum)), (request.commands.len() == 1).then(|| outcome_of(&process, &request, result)))
    };
    proposal.run(work).await.unwrap_or(Err(BatchOutcome::InDoubt))
}

/// Makes one op of this node, and returns when that and all that it could read are durable.
async fn transact<T: Send + 'static>(
    process: &Process,
    is_ordered: bool,
    decide: impl FnOnce(&mut Keyspace<'_>) -> T + Send + 'static,
) -> Result<T, BatchOutcome> {
    if !process.takes_ops() {
        return Err(BatchOutcome::Declined);
    }
    let ((decided, decision), (position, staged)) = (oneshot::channel(), oneshot::channel());
    let transaction = Box::new(move |keys: &mut Keyspace<'_>| _ = decided.send(decide(keys)));
    process.command(OwnerCommand::Transact { transaction, is_ordered, position });
    let position = staged.await.map_err(|_| BatchOutcome::Declined)?;
    let mut views = process.views.clone();
    let view = views.wait_for(|view| view.position >= position || view.read_only).await.map(|view| view.position);
    decision.await.ok().filter(|_| view.is_ok_and(|durable| durable >= position)).ok_or(BatchOutcome::InDoubt)
}

/// A write over HTTP, on which the next entries depend.
pub(crate) async fn write_locally(process: Arc<Process>) {
    let _ = transact(&process, false, |keys| increment(keys, LOCAL_COUNTER).expect(VALID)).await;
}

/// Returns the reply, and the sum of the local counter that the command could read.
fn execute(keys: &mut Keyspace<'_>, request: &Request, command: Command) -> (Reply, u64) {
    let local_sum = get(keys, LOCAL_COUNTER).unwrap_or(0);
    if local_sum < request.local_sum {
        violate("causal", format!("request {} runs without local writes that its client has read", request.number));
    }
    if request.counts_runs {
        increment(keys, &runs_key(request, command)).expect(VALID);
    }
    if request.counts_runs && request.number.is_multiple_of(2) {
        // This leaves the sum as it is, and puts the counter's record into the primary's tentative layer.
        keys.add(LOCAL_COUNTER, keys.string(LOCAL_COUNTER).expect(VALID), 0).expect(VALID);
    }
    if request.is_large {
        set(keys, "padding", &[b'x'; PACKET_BYTES]).expect(VALID);
    }
    (reply_to(keys, request.key_set, command).expect(VALID), local_sum)
}

fn reply_to(keys: &mut Keyspace<'_>, key_set: usize, command: Command) -> Result<Reply, KeyspaceError> {
    let [ids, lock, queue] = &key_names(key_set);
    Ok(match command {
        Command::TakeId => Reply::Id(increment(keys, ids)?),
        Command::Lock { .. } if keys.get(lock)?.is_some() => Reply::Changed(false),
        Command::Lock { token } => Reply::Changed(set(keys, lock, token.to_string().as_bytes()).is_ok()),
        Command::Unlock { token } => Reply::Changed(get(keys, lock) == Some(token) && keys.delete(lock)?),
        Command::Push { job } => Reply::Length(push(keys, queue, job)?),
        Command::PushWithId { job } => Reply::IdAndLength(increment(keys, ids)?, push(keys, queue, job)?),
        Command::Pop => Reply::Job(keys.pop(queue, List, End::First)?.map(|job| number(&job.value))),
        Command::DeleteNothing => Reply::Changed(false),
        other => unreachable!("no client sends {other:?}"),
    })
}

fn key_names(key_set: usize) -> [String; 3] {
    ["ids", "lock", "queue"].map(|name| format!("{key_set}:{name}"))
}

fn runs_key(request: &Request, command: Command) -> String {
    format!("runs:{}:{command:?}", request.number)
}

fn number(bytes: &[u8]) -> u64 {
    whole_number(bytes).expect("clients write only numbers") as u64
}

fn get(keys: &Keyspace<'_>, key: &str) -> Option<u64> {
    keys.string(key).expect(VALID).map(|item| number(&item.value.bytes()))
}

fn set(keys: &mut Keyspace<'_>, key: &str, value: &[u8]) -> Result<(), KeyspaceError> {
    keys.set(key, value, ExpiryChange::Set(Ttl::Unlimited)).map(drop)
}

fn increment(keys: &mut Keyspace<'_>, key: &str) -> Result<u64, KeyspaceError> {
    keys.add(key, keys.string(key)?, 1)?;
    Ok(get(keys, key).unwrap_or(0))
}

fn push(keys: &mut Keyspace<'_>, key: &str, job: u64) -> Result<usize, KeyspaceError> {
    keys.push(key, End::Last, job.to_string().as_bytes())?;
    Ok(keys.len(key, List)? as usize)
}

/// No key expires, so a reader needs no clock.
fn reader(volume: &Volume) -> Keyspace<'_> {
    Keyspace::new(volume, LIMITS, WallMs(0))
}

pub(crate) fn read_local_sum(volume: &Volume) -> u64 {
    get(&reader(volume), LOCAL_COUNTER).unwrap_or(0)
}

pub(crate) fn read_runs(volume: &Volume, request: &Request, command: Command) -> u64 {
    get(&reader(volume), &runs_key(request, command)).unwrap_or(0)
}

pub(crate) fn read(volume: &Volume, key_set: usize) -> Keys {
    let (keys, [ids, lock, queue]) = (&reader(volume), &key_names(key_set));
    let jobs = keys.elements(queue, List, &NameRange::of(List)).expect(VALID);
    let queue = jobs.map(|job| number(&job.expect(VALID).value)).collect();
    Keys { last_id: get(keys, ids).unwrap_or(0), lock: get(keys, lock), queue, ..Keys::default() }
}
