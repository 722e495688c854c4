//! A client's write at its node. It waits for a route and is sent again when it is declined, as in the Redis port's `forwarding`.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use causeway_checker::linearizability::{Command, Reply};
use causeway_consensus::{RunMode, WriteRoute};
use causeway_protocol::format::forwarding::BatchOutcome;
use tokio::time::timeout;

use crate::commands;
use crate::edges;
use crate::history::Request;
use crate::process::Process;
use crate::recorder::{Millis, count, count_if, now, say, sleep, violate};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClientKind {
    Writer,
    /// A client that only tests whether writes succeed. Its write is not checked for linearizability.
    Probe,
}

pub(crate) async fn write(process: Arc<Process>, kind: ClientKind) {
    let local_sum = commands::read_local_sum(&process.disk.volume.read());
    let request = match kind {
        ClientKind::Writer => process.history.lock().begin_write(None, local_sum),
        ClientKind::Probe => process.history.lock().begin_probe(local_sum),
    };
    say(|| format!("client sends request {} for key set {}: {:?}", request.number, request.key_set, request.commands));
    let began = now();
    let is_impatient = kind == ClientKind::Writer && fastrand::u32(..10) == 0;
    process.history.lock().waiting_since.insert(request.number, (process.node, began));
    let submitted = submit(&process, &request, is_impatient).await;
    process.history.lock().waiting_since.remove(&request.number);
    match submitted {
        (BatchOutcome::Ran(replies), route, sent) => {
            take_replies(&process, &request, commands::number_in(&replies.bytes));
            let mut history = process.history.lock();
            history.requests[request.number].is_answered = true;
            history.last_success[process.node] = history.last_success[process.node].max(began);
            if matches!(route, WriteRoute::Primary(_)) {
                history.may_write_unordered = false;
                if request.is_large {
                    history.last_answer[process.node] = now();
                }
                // The answer to an earlier write does not show that the node has a primary again.
                if sent > history.last_without_majority[process.node] {
                    history.without_majority_until[process.node] =
                        history.without_majority_until[process.node].min(now());
                }
            }
        }
        (BatchOutcome::InDoubt, route, sent) => judge_doubt(&process, request.number, route, sent),
        (_, route, _) => {
            say(|| format!("refuses request {}", request.number));
            if route == WriteRoute::Refuse && request.counts_runs {
                violate("available", format!("node{} refuses request {}", process.node, request.number));
            }
            count("write refused");
            process.history.lock().record_replies(&request, &[Reply::Refused; 2], |_| None);
        }
    }
}

/// A write that has no client, like the reaping of expired values. It takes an id, so that the history shows what it has read.
pub(crate) async fn write_at_primary(process: Arc<Process>) {
    let Some(proposal) = process.group().proposal() else { return };
    let request = process.history.lock().begin_write(Some(Command::TakeId), 0);
    process.history.lock().begin_run(request.number, &process, &RunMode::Proposed(proposal.clone()));
    if let Ok((reply, _)) = commands::on_entry(&process, &proposal, &request, Command::TakeId).await {
        count("write without a client");
        process.history.lock().record_replies(&request, &[reply], |_| None);
    }
}

/// Submits a request, and retries while it is declined, unless the client is impatient. Returns the outcome, and the route and the
/// time of the last attempt. If the node refuses the request, the outcome is `Declined`.
async fn submit(process: &Process, request: &Request, is_impatient: bool) -> (BatchOutcome, WriteRoute, Millis) {
    let (group, mut first_term) = (process.group(), None);
    let mut views = group.views();
    loop {
        let (route, sent) = (group.route(), now());
        edges::judge_route(process, route);
        let is_closed = process.is_closed.load(Ordering::Relaxed);
        if route == WriteRoute::Refuse || is_closed || process.is_draining() || !process.takes_ops() {
            return (BatchOutcome::Declined, route, sent);
        }
        if route == WriteRoute::Wait {
            let _ = timeout(Duration::from_millis(250), views.changed()).await;
            continue;
        }
        if let WriteRoute::Primary(leader) = route {
            count_if(*first_term.get_or_insert(leader.term) != leader.term, "batch sent again in a later term");
        }
        let unwanted = async { if is_impatient { sleep(1).await } else { pending().await } };
        process.open_writes.fetch_add(1, Ordering::Relaxed);
        let outcome = group.submit(route, commands::batch(request), unwanted).await;
        process.open_writes.fetch_sub(1, Ordering::Relaxed);
        count_if(outcome == BatchOutcome::Declined && is_impatient && now() == sent + 1, "batch taken back");
        if outcome != BatchOutcome::Declined || is_impatient {
            return (outcome, route, sent);
        }
        sleep(20).await;
    }
}

fn take_replies(process: &Process, request: &Request, result: usize) {
    let (mut history, volume) = (process.history.lock(), process.disk.volume.read());
    let result = history.results[result].clone();
    say(|| format!("answers request {}: {:?}", request.number, result.replies));
    count("write answered");
    count_if(request.commands.len() > 1, "command of several ops answered");
    if commands::read_local_sum(&volume) < result.local_sum {
        violate("causal", format!("node{} answers request {} without all that it read", process.node, request.number));
    }
    edges::record_replies(process, request.key_set, &result.replies);
    history.record_replies(request, &result.replies, |key_set| Some(commands::read(&volume, key_set)));
}

/// Checks the property `no-doubt`: a node may leave a write in doubt only for one of the four reasons below. The simulation knows
/// from its own faults and its network whether a reason applies.
fn judge_doubt(process: &Process, number: usize, route: WriteRoute, sent: Millis) {
    let history = process.history.lock();
    let request = &history.requests[number];
    let lacked_majority = |node: usize| history.without_majority_until[node] >= sent;
    let reason = if lacked_majority(process.node) || !matches!(route, WriteRoute::Primary(_)) {
        "in doubt: majority lost"
    } else if process.last_snapshot.load(Ordering::Relaxed) + 1_000 >= sent {
        "in doubt: entries skipped"
    } else if request.has_large_reply && request.runner.is_some_and(lacked_majority) {
        "in doubt: large reply lost"
    } else if request.commands.len() > 1 && request.is_proposed {
        "in doubt: half done"
    } else {
        return violate(
            "no-doubt",
            format!("node{} stays with the majority, and leaves {request:?} in doubt", process.node),
        );
    };
    say(|| format!("request {number} is {reason}"));
    count(reason);
}
