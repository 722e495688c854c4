//! State transfers to a node that keeps working.

use causeway_protocol::format;
use causeway_protocol::format::state_transfer::{ChunkOutcome, StateHead, TransferChunk};
use causeway_storage::KeyChunk;
use causeway_util::budget::MemoryPool;

use super::*;

/// A peer that sends its state.
struct Peer {
    node: NodeId,
    storage: Arc<GatedStorage>,
    head: StateHead,
    transfer: u64,
    boot: u64,
}

impl Peer {
    /// A node that wrote these values.
    async fn of(id: u32, transfer: u64, written: &[(&str, &str)]) -> Self {
        let mut options = options(AMPLE_LIMIT);
        options.replica.node = NodeId(id);
        options.seed = Seed { boot: u64::from(id), random: u64::from(id) };
        let node = TestNode::start(options);
        for (key, value) in written {
            node.write(write(key, value)).await.unwrap();
        }
        let head = node.state_head(&*node.snapshot().unwrap()).await.unwrap();
        Self { node: NodeId(id), storage: node.storage.clone(), head, transfer, boot: u64::from(id) }
    }

    fn vector(&self) -> VersionVector {
        self.storage.snapshot().unwrap().vector().clone()
    }

    /// The chunk of `keys` keys after the key `after`.
    fn chunk(&self, after: Option<&str>, keys: usize) -> TransferChunk {
        let limit = BatchLimit { ops: keys, bytes: 1 << 20 };
        let KeyChunk { keys, is_last } =
            self.storage.snapshot().unwrap().chunk(after.map(Into::into).as_ref(), limit).unwrap();
        let decode = |(key, bytes): (_, bytes::Bytes)| (key, format::siblings::decode(&bytes).unwrap());
        let push = digest(peer_state(self.node, self.boot, self.vector()));
        let head = after.is_none().then(|| self.head.clone());
        let after = after.map(Into::into);
        let keys = keys.into_iter().map(decode).collect();
        TransferChunk { push, transfer: self.transfer, after, head, keys, is_last }
    }
}

async fn give(node: &NodeHandle, chunk: TransferChunk) -> ChunkOutcome {
    node.receive_chunk(chunk, 100).await.unwrap().outcome
}

fn spawn_give(node: &NodeHandle, chunk: TransferChunk) -> JoinHandle<ChunkOutcome> {
    let node = node.clone();
    tokio::spawn(async move { give(&node, chunk).await })
}

fn up_to(key: &str) -> ChunkOutcome {
    ChunkOutcome::UpTo(Some(key.into()))
}

fn shown(node: &NodeHandle, key: &str) -> Option<String> {
    let siblings = node.snapshot().unwrap().siblings(key).unwrap();
    siblings.latest().map(|sibling| sibling.value.text().unwrap().to_owned())
}

#[tokio::test]
async fn chunked_state_becomes_visible_atomically() {
    let peer = Peer::of(1, 7, &[("a", "1"), ("b", "2"), ("c", "3"), ("d", "4")]).await;
    let node = TestNode::start(options(AMPLE_LIMIT));
    node.write(write("b", "own")).await.unwrap();

    assert_eq!(give(&node, peer.chunk(None, 2)).await, up_to("b"));
    assert_eq!(shown(&node, "a"), None, "not before all of it is here");
    let progress = node.transfers().incoming().unwrap();
    assert_eq!((progress.peer, progress.keys, progress.bytes, progress.all_keys), (peer.node, 2, 100, 4));
    node.write(write("e", "meanwhile")).await.unwrap();
    assert_eq!(give(&node, peer.chunk(None, 2)).await, up_to("b"), "it came before");
    assert_eq!(give(&node, peer.chunk(Some("c"), 1)).await, up_to("b"), "one is missing before it");
    assert_eq!(give(&node, peer.chunk(Some("b"), 1)).await, up_to("c"));
    assert_eq!(give(&node, peer.chunk(Some("c"), 5)).await, ChunkOutcome::All);

    let all = ["a", "b", "c", "d", "e"].map(|key| shown(&node, key).unwrap());
    assert_eq!(all, ["1", "2", "3", "4", "meanwhile"], "what came with the state came last");
    assert_eq!(node.snapshot().unwrap().siblings("b").unwrap().len(), 2);
    let view = node.view();
    assert!(view.ancestry.includes(&view.vector, &peer.vector()));
    assert_eq!((view.totals.keys, view.totals.conflicts, view.installations), (5, 1, 1));
    assert_eq!(node.transfers().incoming(), None);
    node.write(write("b", "settled")).await.unwrap();
    assert_eq!(node.snapshot().unwrap().siblings("b").unwrap().len(), 1);
}

#[tokio::test]
async fn new_state_counts_against_the_memory_pool() {
    let peer = Peer::of(1, 7, &[("a", "1"), ("b", "2")]).await;
    let mut options = options(AMPLE_LIMIT);
    options.memory_pool = MemoryPool::new(600);
    let node = TestNode::start(options);
    let fits = |bytes| node.memory_pool().try_reserve_large(bytes).is_some();

    assert_eq!(give(&node, peer.chunk(None, 1)).await, up_to("a"));
    assert!(fits(500) && !fits(501));
    assert_eq!(give(&node, peer.chunk(Some("a"), 1)).await, ChunkOutcome::All);
    assert!(fits(600));
}

#[tokio::test]
async fn transfer_needs_first_chunk_and_skips_known_state() {
    let peer = Peer::of(1, 7, &[("a", "1"), ("b", "2")]).await;
    let node = TestNode::start(options(AMPLE_LIMIT));
    assert_eq!(give(&node, peer.chunk(Some("a"), 1)).await, ChunkOutcome::UpTo(None));
    assert_eq!(give(&node, peer.chunk(None, 2)).await, ChunkOutcome::All);
    assert_eq!(give(&node, peer.chunk(None, 1)).await, ChunkOutcome::All, "all of it was here before");
    assert_eq!(node.view().installations, 1);
}

#[tokio::test]
async fn transfer_has_one_sender_which_may_restart() {
    let one = Peer::of(1, 7, &[("a", "1"), ("b", "2")]).await;
    let other = Peer::of(2, 8, &[("c", "3"), ("d", "4")]).await;
    let node = TestNode::start(options(AMPLE_LIMIT));
    assert_eq!(give(&node, one.chunk(None, 1)).await, up_to("a"));
    assert_eq!(give(&node, other.chunk(None, 1)).await, ChunkOutcome::Busy { with: one.node });
    let again = Peer { transfer: 9, ..one };
    assert_eq!(give(&node, again.chunk(None, 1)).await, up_to("a"));
    assert_eq!(give(&node, Peer { transfer: 7, ..again }.chunk(Some("a"), 1)).await, ChunkOutcome::UpTo(None));
}

#[tokio::test]
async fn duplicate_sender_cannot_interrupt_a_transfer() {
    let one = Peer::of(1, 7, &[("a", "1"), ("b", "2")]).await;
    let copy = Peer { transfer: 8, boot: 9, ..Peer::of(1, 7, &[("a", "1"), ("b", "3")]).await };
    let node = TestNode::start(options(AMPLE_LIMIT));
    assert_eq!(give(&node, one.chunk(None, 1)).await, up_to("a"));
    assert_eq!(give(&node, copy.chunk(None, 1)).await, ChunkOutcome::Busy { with: one.node });
    assert_eq!(give(&node, one.chunk(Some("a"), 1)).await, ChunkOutcome::All, "else neither got to its end");
}

#[tokio::test]
async fn write_during_installation_waits_and_survives() {
    let peer = Peer::of(1, 7, &[("a", "1"), ("b", "2")]).await;
    let node = TestNode::start(options(AMPLE_LIMIT));
    assert_eq!(give(&node, peer.chunk(None, 1)).await, up_to("a"));
    let held = node.storage.gate.lock().await;
    let before = spawn_write(&node, "a", "before");
    node.until_waiting(1).await;
    let installing = spawn_give(&node, peer.chunk(Some("a"), 5));
    // The whole state was received, and its installation waits for the commit. A new write waits for the installation,
    // or just precedes it.
    wait_until(|| node.transfers().incoming().is_some_and(|progress| progress.keys == 2)).await;
    let other = Peer::of(2, 8, &[("c", "3")]).await;
    let after = spawn_write(&node, "a", "after");
    node.until_waiting(2).await;
    assert!(node.health().is_receiving_state(), "nothing of it shows yet");
    drop(held);
    before.await.unwrap().unwrap();
    assert_eq!(installing.await.unwrap(), ChunkOutcome::All);
    after.await.unwrap().unwrap();
    assert!(!node.health().is_receiving_state());
    // Another peer can begin a transfer again.
    assert_eq!(give(&node, other.chunk(None, 1)).await, ChunkOutcome::All);
    let siblings = node.snapshot().unwrap().siblings("a").unwrap();
    let values: Vec<_> = siblings.iter().map(|sibling| sibling.value.text().unwrap()).collect();
    assert!(values == ["after"] || values == ["after", "1"], "{values:?}");
    assert_eq!(shown(&node, "b").as_deref(), Some("2"));
}

#[tokio::test]
async fn transfer_is_dropped_when_its_ops_arrive_first() {
    let peer = Peer::of(1, 7, &[("a", "1"), ("b", "2")]).await;
    let node = TestNode::start(options(AMPLE_LIMIT));
    assert_eq!(give(&node, peer.chunk(None, 1)).await, up_to("a"));
    assert!(node.health().is_receiving_state());
    let stored = peer.storage.disk().ops_after(0, BatchLimit { ops: 10, bytes: 1 << 20 }).unwrap();
    let ops = stored.iter().map(|op| Arc::new(format::op::decode(&op.bytes).unwrap())).collect();
    node.push(Push { ops, ..peer.chunk(None, 1).push }).await.unwrap();
    wait_until(|| !node.health().is_receiving_state()).await;
    assert_eq!(give(&node, peer.chunk(Some("a"), 1)).await, ChunkOutcome::UpTo(None));
    assert_eq!(give(&node, peer.chunk(None, 1)).await, ChunkOutcome::All);
    assert_eq!(node.view().installations, 0);
}

#[tokio::test]
async fn failed_transfer_start_leaves_no_transfer() {
    let peer = Peer::of(1, 7, &[("a", "1"), ("b", "2")]).await;
    let node = TestNode::start(options(AMPLE_LIMIT));
    assert_eq!(give(&node, peer.chunk(None, 1)).await, up_to("a"));
    node.storage.fail.store(true, Ordering::SeqCst);
    let again = Peer { transfer: 9, ..peer };
    node.receive_chunk(again.chunk(None, 1), 100).await.unwrap_err();
    assert!(!node.health().is_receiving_state());
    assert_eq!(node.transfers().totals().received_keys, 1, "only of chunks that were taken");
    node.storage.fail.store(false, Ordering::SeqCst);
    assert_eq!(give(&node, again.chunk(None, 2)).await, ChunkOutcome::All);
}

#[tokio::test]
async fn busy_answer_names_sender_during_a_chunk_write() {
    let one = Peer::of(1, 7, &[("a", "1"), ("b", "2")]).await;
    let other = Peer::of(2, 8, &[("c", "3"), ("d", "4")]).await;
    let node = TestNode::start(options(AMPLE_LIMIT));
    assert_eq!(give(&node, one.chunk(None, 1)).await, up_to("a"));
    let held = node.storage.fill_gate.lock().await;
    let again = Peer { transfer: 9, ..one };
    let writing = spawn_give(&node, again.chunk(None, 1));
    wait_until(|| node.storage.fills_waiting.load(Ordering::SeqCst)).await;
    assert_eq!(give(&node, other.chunk(None, 1)).await, ChunkOutcome::Busy { with: again.node });
    drop(held);
    assert_eq!(writing.await.unwrap(), up_to("a"));
}

#[tokio::test]
async fn a_chunk_of_another_cluster_is_refused() {
    let peer = Peer::of(1, 7, &[("a", "1")]).await;
    let node = TestNode::start(options(AMPLE_LIMIT));
    let mut chunk = peer.chunk(None, 5);
    chunk.push.cluster = "other".into();
    let refused = node.receive_chunk(chunk, 100).await;
    assert!(matches!(refused, Err(PushError::Rejected(Rejection::WrongCluster { .. }))), "{refused:?}");
    assert_eq!(shown(&node, "a"), None);
}
