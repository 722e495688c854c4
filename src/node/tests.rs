//! The owner and the committer, on a store that can be held up or made to fail.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

mod gated;
mod keyspace_events;
mod messages;
mod slow_transactions;
mod state_transfer;

use causeway_protocol::causality::{CausalContext, NodeId, VersionVector};
use causeway_protocol::replica::*;
use causeway_storage::{BatchLimit, Storage};
use tokio::task::JoinHandle;

use self::gated::GatedStorage;
use super::*;

fn options(admission: AdmissionLimit) -> NodeOptions {
    NodeOptions {
        replica: ReplicaOptions::new("test", NodeId(0), Vec::new()),
        seed: Seed { boot: 9, random: 9 },
        admission,
        addresses: vec![],
        min_free_bytes: 0,
        max_log_bytes: 1 << 30,
    }
}

fn start_with(options: NodeOptions, storage: Arc<GatedStorage>) -> RunningNode {
    start(options, storage, Recovered::default(), Arc::new(NoObserver)).unwrap()
}

fn start_on(storage: Arc<GatedStorage>, admission: AdmissionLimit) -> RunningNode {
    start_with(options(admission), storage)
}

const ROOMY: AdmissionLimit = AdmissionLimit { requests: 1_000, bytes: 1 << 20, wait: Duration::from_millis(20) };

fn write(key: &str, value: &str) -> Write {
    Write::new(vec![(key.into(), Some(value.into()).into())])
}

fn spawn_write(node: &NodeHandle, key: &str, value: &str) -> JoinHandle<Result<AcceptedWrite, SubmitError>> {
    let (node, write) = (node.clone(), write(key, value));
    tokio::spawn(async move { node.write(write).await })
}

pub(crate) fn statement(node: NodeId, boot: u64, vector: VersionVector) -> Statement {
    Statement::new(node, boot, 1, vector)
}

fn digest(sender: Statement) -> Push {
    Push { cluster: "test".into(), to: Some(NodeId(0)), sender, ops: Vec::new(), echo: None }
}

async fn wait_until(condition: impl Fn() -> bool) {
    let deadline = tokio::time::Instant::now() + Duration::from_secs(10);
    while !condition() {
        assert!(tokio::time::Instant::now() < deadline, "not within ten seconds");
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn acknowledged_write_is_visible_at_once() {
    let running = start_on(Arc::default(), ROOMY);
    let handle = running.handle.clone();
    let written = handle.write(write("k", "v")).await.unwrap();
    assert_eq!(handle.snapshot().unwrap().siblings("k").unwrap().latest().unwrap().value, "v".into());
    handle.views().reached(&written.context.wait, Duration::ZERO).await.unwrap();
    assert_eq!(handle.views().durable_on(written.dot, 1, Duration::ZERO).await, [NodeId(0)].into());
    tokio::task::spawn_blocking(|| running.stop()).await.unwrap();
}

#[tokio::test]
async fn writes_during_a_commit_form_the_next_group() {
    let storage = Arc::new(GatedStorage::default());
    let running = start_on(storage.clone(), ROOMY);
    let handle = running.handle.clone();
    let held = storage.gate.lock().await;
    let writes: Vec<_> = (0..20).map(|index| spawn_write(&handle, "k", &index.to_string())).collect();
    wait_until(|| handle.inspector().status().waiting_requests == 20).await;
    assert!(handle.snapshot().unwrap().siblings("k").unwrap().is_empty(), "nothing is readable before it is durable");
    drop(held);
    let mut contexts: Vec<CausalContext> = Vec::new();
    for write in writes {
        contexts.push(write.await.unwrap().unwrap().context);
    }
    let groups = storage.groups.lock().unwrap().clone();
    assert_eq!(groups.iter().sum::<usize>(), 20);
    assert!(groups.len() <= 3, "{groups:?}");
    assert_eq!(handle.snapshot().unwrap().siblings("k").unwrap().len(), 1, "each knew the one before");
    contexts.dedup();
    assert_eq!(contexts.len(), 20, "each has its own place in the log");
    tokio::task::spawn_blocking(|| running.stop()).await.unwrap();
}

#[tokio::test]
async fn large_write_is_staged_during_a_commit() {
    let storage = Arc::new(GatedStorage::default());
    let running = start_on(storage.clone(), ROOMY);
    let held = storage.gate.lock().await;
    let mut writes = Vec::new();
    // The first write goes to the disk, and each of the others must see the one before.
    for before in 0..3 {
        let (handle, (staging, staged)) = (running.handle.clone(), tokio::sync::oneshot::channel());
        let decide = move |keys: &KeyReader<'_>| {
            staging.send(keys.staged_keys(std::ops::Bound::Unbounded).count()).unwrap();
            Ok::<_, Box<dyn std::error::Error + Send + Sync>>(((), write(&before.to_string(), "v")))
        };
        writes.push(tokio::spawn(async move { handle.transact(64 << 10, None, decide).await }));
        assert_eq!(staged.await.unwrap(), before);
    }
    assert!(writes.iter().all(|write| !write.is_finished()));
    drop(held);
    for write in writes {
        write.await.unwrap().unwrap();
    }
    tokio::task::spawn_blocking(|| running.stop()).await.unwrap();
}

#[tokio::test]
async fn a_panic_of_one_writer_ends_the_node() {
    let mut running = start_on(Arc::default(), ROOMY);
    let decide =
        |_: &KeyReader<'_>| -> Result<((), Write), Box<dyn std::error::Error + Send + Sync>> { panic!("a bug") };
    assert!(running.handle.transact(1, None, decide).await.is_err());
    assert!((&mut running.ended).await.is_err());
    running.handle.ended().await;
    assert!(matches!(running.handle.write(write("k", "v")).await, Err(SubmitError::Stopping)));
}

#[tokio::test]
async fn log_waiter_wakes_on_commit_and_on_stop() {
    let storage = Arc::new(GatedStorage::default());
    let running = start_on(storage.clone(), ROOMY);
    let handle = running.handle.clone();
    let held = storage.gate.lock().await;
    let waiting = tokio::spawn({
        let handle = handle.clone();
        async move { handle.views().advanced(0).await }
    });
    let written = spawn_write(&handle, "k", "v");
    wait_until(|| handle.inspector().status().waiting_requests == 1).await;
    assert_eq!(handle.view().position, 0, "nothing is visible before it is durable");
    assert!(!waiting.is_finished());
    drop(held);
    let dot = written.await.unwrap().unwrap().dot;
    assert_eq!(waiting.await.unwrap().unwrap().position, 1);
    let ops = handle.disk().ops_after(0, BatchLimit { ops: 9, bytes: 9 }).unwrap();
    assert_eq!(ops.iter().map(|op| (op.position, op.dot)).collect::<Vec<_>>(), [(1, dot)]);
    let waiting = tokio::spawn(async move { handle.views().advanced(1).await });
    tokio::task::spawn_blocking(|| running.stop()).await.unwrap();
    assert!(waiting.await.unwrap().is_none());
}

#[tokio::test]
async fn failed_commit_makes_the_node_read_only() {
    let storage = Arc::new(GatedStorage::default());
    let running = start_on(storage.clone(), ROOMY);
    let handle = running.handle.clone();
    handle.write(write("k", "before")).await.unwrap();
    storage.fail.store(true, Ordering::SeqCst);
    let unknown = handle.write(write("k", "lost")).await;
    assert!(matches!(unknown, Err(SubmitError::Refused(WriteError::OutcomeUnknown))), "{unknown:?}");
    storage.fail.store(false, Ordering::SeqCst);
    let refused = handle.write(write("k", "after")).await;
    assert!(matches!(refused, Err(SubmitError::Refused(WriteError::ReadOnly))), "{refused:?}");
    assert!(handle.view().read_only);
    assert_eq!(handle.snapshot().unwrap().siblings("k").unwrap().latest().unwrap().value, "before".into());
    tokio::task::spawn_blocking(|| running.stop()).await.unwrap();
}

#[tokio::test]
async fn a_read_only_node_trims_nothing() {
    let storage = Arc::new(GatedStorage::default());
    let options = NodeOptions { max_log_bytes: 0, ..options(ROOMY) };
    let running = start_with(options, storage.clone());
    let handle = running.handle.clone();
    // The hold keeps the ops in the log, so there is always something to trim.
    let _hold = handle.disk().hold_log();
    for value in ["1", "2"] {
        handle.write(write("k", value)).await.unwrap();
    }
    let count = |counted: &AtomicUsize| counted.load(Ordering::SeqCst);
    wait_until(|| count(&storage.trims) > 0).await;
    storage.fail.store(true, Ordering::SeqCst);
    handle.write(write("k", "lost")).await.unwrap_err();
    let (trims, looks) = (count(&storage.trims), count(&storage.looks));
    wait_until(|| count(&storage.looks) >= looks + 2).await;
    assert_eq!(count(&storage.trims), trims);
    tokio::task::spawn_blocking(|| running.stop()).await.unwrap();
}

#[tokio::test]
async fn past_its_limit_a_node_refuses_at_once_and_recovers() {
    let storage = Arc::new(GatedStorage::default());
    let running = start_on(storage.clone(), AdmissionLimit { requests: 2, ..ROOMY });
    let handle = running.handle.clone();
    let held = storage.gate.lock().await;
    let waiting: Vec<_> = (0..2).map(|_| spawn_write(&handle, "k", "v")).collect();
    wait_until(|| handle.inspector().status().waiting_requests == 2).await;
    assert!(matches!(handle.write(write("k", "v")).await, Err(SubmitError::Overloaded(_))));
    drop(held);
    for write in waiting {
        write.await.unwrap().unwrap();
    }
    handle.write(write("k", "v")).await.unwrap();
    tokio::task::spawn_blocking(|| running.stop()).await.unwrap();
}

#[tokio::test]
async fn draining_node_refuses_writes_before_their_body() {
    let running = start_on(Arc::default(), ROOMY);
    let handle = running.handle.clone();
    handle.reserve(1).unwrap();
    handle.set_draining(true);
    assert!(matches!(handle.reserve(1), Err(SubmitError::Draining(_))));
    handle.set_draining(false);
    handle.reserve(1).unwrap();
    tokio::task::spawn_blocking(|| running.stop()).await.unwrap();
}

#[tokio::test]
async fn a_refused_write_takes_no_disk_space_from_others() {
    let storage = Arc::new(GatedStorage::default());
    let min_free_bytes = storage.disk_space().unwrap().free - 1_000;
    let options = NodeOptions { min_free_bytes, ..options(AdmissionLimit { requests: 1, ..ROOMY }) };
    let running = start_with(options, storage);
    let large = || running.handle.write(write("k", &"v".repeat(400)));
    let only_permit = running.handle.reserve(1).unwrap();
    for _ in 0..3 {
        assert!(matches!(large().await, Err(SubmitError::Overloaded(_))));
    }
    drop(only_permit);
    large().await.unwrap();
    tokio::task::spawn_blocking(|| running.stop()).await.unwrap();
}

/// Pushes are admitted however many client writes wait.
#[tokio::test]
async fn writes_that_wait_do_not_keep_pushes_out() {
    let storage = Arc::new(GatedStorage::default());
    let running = start_on(storage.clone(), AdmissionLimit { requests: 1, ..ROOMY });
    let handle = running.handle.clone();
    let held = storage.gate.lock().await;
    let waiting = spawn_write(&handle, "k", "v");
    wait_until(|| handle.inspector().status().waiting_requests == 1).await;
    assert!(matches!(handle.reserve(1), Err(SubmitError::Overloaded(_))));
    let digest = digest(statement(NodeId(1), 1, VersionVector::new()));
    // Admission does not check whether the sender is a peer.
    let answer = tokio::time::timeout(Duration::from_secs(10), handle.push(digest)).await.unwrap();
    assert!(!matches!(answer, Err(PushError::Overloaded(_))), "{answer:?}");
    drop(held);
    waiting.await.unwrap().unwrap();
    tokio::task::spawn_blocking(|| running.stop()).await.unwrap();
}

#[tokio::test]
async fn abandoned_writes_hold_permits_until_committed() {
    let storage = Arc::new(GatedStorage::default());
    let running = start_on(storage.clone(), AdmissionLimit { requests: 2, ..ROOMY });
    let handle = running.handle.clone();
    let held = storage.gate.lock().await;
    for _ in 0..2 {
        let gone = tokio::time::timeout(Duration::from_millis(1), handle.write(write("k", "v"))).await;
        assert!(gone.is_err());
    }
    assert!(matches!(handle.write(write("k", "v")).await, Err(SubmitError::Overloaded(_))));
    drop(held);
    wait_until(|| handle.inspector().status().waiting_requests == 0).await;
    handle.write(write("k", "v")).await.unwrap();
    tokio::task::spawn_blocking(|| running.stop()).await.unwrap();
}

#[tokio::test]
async fn stop_finishes_admitted_writes() {
    let storage = Arc::new(GatedStorage::default());
    let running = start_on(storage.clone(), ROOMY);
    let handle = running.handle.clone();
    let held = storage.gate.lock().await;
    let under_way = spawn_write(&handle, "k", "v");
    wait_until(|| handle.inspector().status().waiting_requests == 1).await;
    let stopping = tokio::task::spawn_blocking(|| running.stop());
    drop(held);
    under_way.await.unwrap().unwrap();
    stopping.await.unwrap();
    assert!(matches!(handle.write(write("k", "v")).await, Err(SubmitError::Stopping)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_stops_while_clients_go_on_writing() {
    let running = start_on(Arc::default(), ROOMY);
    let clients: Vec<_> = (0..50)
        .map(|_| {
            let handle = running.handle.clone();
            tokio::spawn(async move { while handle.write(write("k", "v")).await.is_ok() {} })
        })
        .collect();
    wait_until(|| running.handle.view().vector.len() == 1).await;
    let stopping = tokio::task::spawn_blocking(|| running.stop());
    tokio::time::timeout(Duration::from_secs(10), stopping).await.expect("it ends though clients go on").unwrap();
    for client in clients {
        client.await.unwrap();
    }
}
