//! The owner and the committer, on a store that can be held up or made to fail.

#![allow(clippy::unwrap_used)]

use std::cell::Cell;
use std::ops::Deref;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

mod gated;
mod messages;
mod state_transfer;

use causeway_protocol::causality::{CausalContext, NodeId, VersionVector};
use causeway_protocol::replica::*;
use causeway_storage::{BatchLimit, Storage};
use futures_util::future::join_all;
use tokio::task::JoinHandle;

use self::gated::{FREE_BYTES, GatedStorage};
use super::*;
use crate::owner::writers::ROUND_TIME;

type AnyError = Box<dyn std::error::Error + Send + Sync>;

fn options(admission: AdmissionLimit) -> NodeOptions {
    NodeOptions::new(ReplicaOptions::new("test", NodeId(0), Vec::new()), Seed { boot: 9, random: 9 }, admission)
}

/// A node on a store of its own. It stops when it is dropped.
struct TestNode {
    handle: NodeHandle,
    storage: Arc<GatedStorage>,
    running: Cell<Option<RunningNode>>,
}

impl TestNode {
    fn start(options: NodeOptions) -> Self {
        let storage = Arc::new(GatedStorage::default());
        let running = start(options, storage.clone(), Recovered::default(), Arc::new(NoObserver)).unwrap();
        Self { handle: running.handle.clone(), storage, running: Some(running).into() }
    }

    fn stop(&self) -> JoinHandle<()> {
        let running = self.running.take().unwrap();
        tokio::task::spawn_blocking(|| running.stop())
    }

    async fn until_waiting(&self, requests: usize) {
        wait_until(|| self.write_queue().requests() + self.push_queue().requests() == requests).await;
    }
}

impl Deref for TestNode {
    type Target = NodeHandle;

    fn deref(&self) -> &NodeHandle {
        &self.handle
    }
}

impl Drop for TestNode {
    fn drop(&mut self) {
        if let Some(running) = self.running.take() {
            running.stop();
        }
    }
}

const AMPLE_LIMIT: AdmissionLimit = AdmissionLimit { requests: 1_000, bytes: 1 << 20, wait: Duration::from_millis(20) };

fn write(key: &str, value: &str) -> Write {
    Write::new(vec![(key.into(), Some(value.into()).into())])
}

fn spawn_write(node: &NodeHandle, key: &str, value: &str) -> JoinHandle<Result<AcceptedWrite, SubmitError>> {
    let node = node.clone();
    let write = write(key, value);
    tokio::spawn(async move { node.write(write).await })
}

pub(crate) fn peer_state(node: NodeId, boot: u64, vector: VersionVector) -> PeerState {
    PeerState::new(node, boot, 1, vector)
}

fn digest(sender: PeerState) -> Push {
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
    let node = TestNode::start(options(AMPLE_LIMIT));
    let written = node.write(write("k", "v")).await.unwrap();
    assert_eq!(node.snapshot().unwrap().siblings("k").unwrap().latest().unwrap().value, "v".into());
    node.views().reached(&written.context.wait, Duration::ZERO).await.unwrap();
    assert_eq!(node.views().durable_on(written.dot, 1, Duration::ZERO).await, [NodeId(0)].into());
}

#[tokio::test]
async fn writes_during_a_commit_form_the_next_group() {
    let node = TestNode::start(options(AMPLE_LIMIT));
    let held = node.storage.gate.lock().await;
    let writes: Vec<_> = (0..20).map(|index| spawn_write(&node, "k", &index.to_string())).collect();
    node.until_waiting(20).await;
    assert!(node.snapshot().unwrap().siblings("k").unwrap().is_empty(), "nothing is readable before it is durable");
    drop(held);
    let mut contexts: Vec<CausalContext> = Vec::new();
    for write in writes {
        contexts.push(write.await.unwrap().unwrap().context);
    }
    let groups = node.storage.groups.lock().unwrap().clone();
    assert_eq!(groups.iter().sum::<usize>(), 20);
    assert!(groups.len() <= 3, "{groups:?}");
    assert_eq!(node.snapshot().unwrap().siblings("k").unwrap().len(), 1, "each knew the one before");
    contexts.dedup();
    assert_eq!(contexts.len(), 20, "each has its own place in the log");
}

#[tokio::test]
async fn nothing_is_staged_beside_many_records_or_a_large_op() {
    let keys =
        |count| Write::new((0..count).map(|key: u32| (key.to_string().into(), Some("v".into()).into())).collect());
    let weighing = |bytes: usize| write("0", &"v".repeat(bytes - 321));
    let cases =
        [(keys(32_767), false), (keys(32_768), true), (weighing(16 << 20), false), (weighing((16 << 20) + 1), true)];
    for (first, is_full) in cases {
        let node = TestNode::start(options(AMPLE_LIMIT));
        let held = node.storage.gate.lock().await;
        let handle = node.handle.clone();
        let first = tokio::spawn(async move { handle.write(first).await });
        node.until_waiting(1).await;
        let handle = node.handle.clone();
        let (running, ran) = tokio::sync::oneshot::channel();
        let decide = move |keys: &KeyReader<'_>| {
            let _ = running.send(());
            Ok::<_, AnyError>((!keys.snapshot.siblings("0")?.is_empty(), write("k", "v")))
        };
        let second = tokio::spawn(async move { handle.transact(64 << 10, None, decide).await });
        node.until_waiting(2).await;
        if is_full {
            // The owner takes commands in order, so it has met the transaction when it has published this.
            let mut views = node.views().subscribe();
            views.mark_unchanged();
            node.shared.inbox.feed(Input::WantsState(false));
            views.changed().await.unwrap();
        } else {
            ran.await.unwrap();
        }
        drop(held);
        first.await.unwrap().unwrap();
        let (first_was_durable, _) = second.await.unwrap().unwrap();
        assert_eq!(first_was_durable, is_full);
    }
}

#[tokio::test]
async fn large_write_is_staged_during_a_commit() {
    let node = TestNode::start(options(AMPLE_LIMIT));
    let held = node.storage.gate.lock().await;
    let mut writes = Vec::new();
    // The first write goes to the disk, and each of the others must see the one before.
    for before in 0..3 {
        let handle = node.handle.clone();
        let (staging, staged) = tokio::sync::oneshot::channel();
        let decide = move |keys: &KeyReader<'_>| {
            staging.send(keys.staged_keys(std::ops::Bound::Unbounded).count()).unwrap();
            Ok::<_, AnyError>(((), write(&before.to_string(), "v")))
        };
        writes.push(tokio::spawn(async move { handle.transact(64 << 10, None, decide).await }));
        assert_eq!(staged.await.unwrap(), before);
    }
    assert!(writes.iter().all(|write| !write.is_finished()));
    drop(held);
    for write in writes {
        write.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn a_panic_of_one_writer_ends_the_node() {
    let node = TestNode::start(options(AMPLE_LIMIT));
    let decide = |_: &KeyReader<'_>| -> Result<((), Write), AnyError> { panic!("a bug") };
    assert!(node.transact(1, None, decide).await.is_err());
    assert!(node.running.take().unwrap().ended.await.is_err());
    node.ended().await;
    assert!(matches!(node.write(write("k", "v")).await, Err(SubmitError::Stopping)));
}

#[tokio::test]
async fn log_waiter_wakes_on_commit_and_on_stop() {
    let node = TestNode::start(options(AMPLE_LIMIT));
    let held = node.storage.gate.lock().await;
    let spawn_waiter = |position| {
        let handle = node.handle.clone();
        tokio::spawn(async move { handle.views().advanced(position).await })
    };
    let waiting = spawn_waiter(0);
    let written = spawn_write(&node, "k", "v");
    node.until_waiting(1).await;
    assert_eq!(node.view().position, 0, "nothing is visible before it is durable");
    assert!(!waiting.is_finished());
    drop(held);
    let dot = written.await.unwrap().unwrap().dot;
    assert_eq!(waiting.await.unwrap().unwrap().position, 1);
    let ops = node.disk().ops_after(0, BatchLimit { ops: 9, bytes: 9 }).unwrap();
    assert_eq!(ops.iter().map(|op| (op.position, op.dot)).collect::<Vec<_>>(), [(1, dot)]);
    let waiting = spawn_waiter(1);
    node.stop().await.unwrap();
    assert!(waiting.await.unwrap().is_none());
}

#[tokio::test]
async fn failed_commit_makes_the_node_read_only() {
    let node = TestNode::start(options(AMPLE_LIMIT));
    node.write(write("k", "before")).await.unwrap();
    node.storage.fail.store(true, Ordering::SeqCst);
    let unknown = node.write(write("k", "lost")).await;
    assert!(matches!(unknown, Err(SubmitError::Refused(WriteError::OutcomeUnknown))), "{unknown:?}");
    node.storage.fail.store(false, Ordering::SeqCst);
    let refused = node.write(write("k", "after")).await;
    assert!(matches!(refused, Err(SubmitError::Refused(WriteError::ReadOnly))), "{refused:?}");
    assert!(node.view().read_only);
    assert_eq!(node.snapshot().unwrap().siblings("k").unwrap().latest().unwrap().value, "before".into());
}

#[tokio::test]
async fn a_read_only_node_trims_nothing() {
    let node = TestNode::start(NodeOptions { max_log_bytes: 0, ..options(AMPLE_LIMIT) });
    // The pin keeps the ops in the log, so there is always something to trim.
    let _pin = node.disk().pin_log();
    for value in ["1", "2"] {
        node.write(write("k", value)).await.unwrap();
    }
    let count = |counted: &AtomicUsize| counted.load(Ordering::SeqCst);
    wait_until(|| count(&node.storage.trims) > 0).await;
    node.storage.fail.store(true, Ordering::SeqCst);
    node.write(write("k", "lost")).await.unwrap_err();
    let trims = count(&node.storage.trims);
    let looks = count(&node.storage.looks);
    wait_until(|| count(&node.storage.looks) >= looks + 2).await;
    assert_eq!(count(&node.storage.trims), trims);
}

#[tokio::test]
async fn past_its_limit_a_node_refuses_at_once_and_recovers() {
    let node = TestNode::start(options(AdmissionLimit { requests: 2, ..AMPLE_LIMIT }));
    let held = node.storage.gate.lock().await;
    let waiting: Vec<_> = (0..2).map(|_| spawn_write(&node, "k", "v")).collect();
    node.until_waiting(2).await;
    assert!(matches!(node.write(write("k", "v")).await, Err(SubmitError::Overloaded(_))));
    drop(held);
    for write in waiting {
        write.await.unwrap().unwrap();
    }
    node.write(write("k", "v")).await.unwrap();
}

#[tokio::test]
async fn draining_node_refuses_writes_before_their_body() {
    let node = TestNode::start(options(AMPLE_LIMIT));
    node.reserve(1).unwrap();
    node.set_draining(true);
    assert!(matches!(node.reserve(1), Err(SubmitError::Draining(_))));
    node.set_draining(false);
    node.reserve(1).unwrap();
}

#[tokio::test]
async fn a_refused_write_takes_no_disk_space_from_others() {
    let min_free_bytes = FREE_BYTES - 1_000;
    let node =
        TestNode::start(NodeOptions { min_free_bytes, ..options(AdmissionLimit { requests: 1, ..AMPLE_LIMIT }) });
    let large = || node.write(write("k", &"v".repeat(400)));
    let only_permit = node.reserve(1).unwrap();
    for _ in 0..3 {
        assert!(matches!(large().await, Err(SubmitError::Overloaded(_))));
    }
    drop(only_permit);
    large().await.unwrap();
}

/// Pushes are admitted however many client writes wait.
#[tokio::test]
async fn writes_that_wait_do_not_keep_pushes_out() {
    let node = TestNode::start(options(AdmissionLimit { requests: 1, ..AMPLE_LIMIT }));
    let held = node.storage.gate.lock().await;
    let waiting = spawn_write(&node, "k", "v");
    node.until_waiting(1).await;
    assert!(matches!(node.reserve(1), Err(SubmitError::Overloaded(_))));
    let digest = digest(peer_state(NodeId(1), 1, VersionVector::new()));
    // Admission does not check whether the sender is a peer.
    let answer = tokio::time::timeout(Duration::from_secs(10), node.push(digest)).await.unwrap();
    assert!(!matches!(answer, Err(PushError::Overloaded(_))), "{answer:?}");
    drop(held);
    waiting.await.unwrap().unwrap();
}

#[tokio::test]
async fn abandoned_writes_hold_permits_until_committed() {
    let node = TestNode::start(options(AdmissionLimit { requests: 2, ..AMPLE_LIMIT }));
    let held = node.storage.gate.lock().await;
    for _ in 0..2 {
        let gone = tokio::time::timeout(Duration::from_millis(1), node.write(write("k", "v"))).await;
        assert!(gone.is_err());
    }
    assert!(matches!(node.write(write("k", "v")).await, Err(SubmitError::Overloaded(_))));
    drop(held);
    node.until_waiting(0).await;
    node.write(write("k", "v")).await.unwrap();
}

#[tokio::test]
async fn stop_finishes_admitted_writes() {
    let node = TestNode::start(options(AMPLE_LIMIT));
    let held = node.storage.gate.lock().await;
    let under_way = spawn_write(&node, "k", "v");
    node.until_waiting(1).await;
    let stopping = node.stop();
    drop(held);
    under_way.await.unwrap().unwrap();
    stopping.await.unwrap();
    assert!(matches!(node.write(write("k", "v")).await, Err(SubmitError::Stopping)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_stops_while_clients_go_on_writing() {
    let node = TestNode::start(options(AMPLE_LIMIT));
    let keep_writing = |handle: NodeHandle| async move { while handle.write(write("k", "v")).await.is_ok() {} };
    let clients: Vec<_> = (0..50).map(|_| tokio::spawn(keep_writing(node.handle.clone()))).collect();
    wait_until(|| node.view().vector.len() == 1).await;
    let stopping = node.stop();
    tokio::time::timeout(Duration::from_secs(10), stopping).await.expect("it ends though clients go on").unwrap();
    for client in clients {
        client.await.unwrap();
    }
}

/// Slow transactions, such as scripts, keep their order and let other commands go first.
#[tokio::test]
async fn other_commands_overtake_slow_transactions() {
    const TRANSACTIONS: usize = 8;
    let node = TestNode::start(options(AMPLE_LIMIT));
    let (all_queued, queueing) = mpsc::channel::<()>();
    let queueing = Arc::new(Mutex::new(queueing));
    let runs = Arc::new(Mutex::new(Vec::new()));
    let slow = |number| {
        let queueing = queueing.clone();
        let runs = runs.clone();
        node.transact(1, None, move |reader| {
            let _ = queueing.lock().unwrap().recv();
            std::thread::sleep(ROUND_TIME);
            let sees_write = reader.with_records(|records| !records.siblings("k").unwrap().is_empty());
            runs.lock().unwrap().push((number, sees_write));
            Ok::<_, AnyError>(((), Write::new(Vec::new())))
        })
    };
    let transactions = join_all((0..TRANSACTIONS).map(slow));
    let (outcomes, written, ()) =
        tokio::join!(biased; transactions, node.write(write("k", "v")), async { drop(all_queued) });
    assert!(outcomes.iter().all(Result::is_ok) && written.is_ok());
    let runs = runs.lock().unwrap().clone();
    assert!(runs.iter().map(|(number, _)| *number).eq(0..TRANSACTIONS), "{runs:?}");
    assert!(runs[2..].iter().all(|(_, sees_write)| *sees_write), "{runs:?}");
}
