//! Messages and keyspace notifications, as the sink gets them.

use std::sync::atomic::AtomicBool;

use causeway_protocol::causality::{Hlc, WallMs};
use causeway_protocol::types::{
    Change, CollectionType, EventFlags, Expiry, ExpiryChange, Key, Keyspace, KeyspaceError, KeyspaceLimits, Message,
};
use futures_util::FutureExt;
use parking_lot::Mutex;

use super::*;

struct RecordingSink {
    storage: Arc<GatedStorage>,
    has_subscribers: AtomicBool,
    /// Each message or loss, and whether readers saw a record under its payload.
    heard: Mutex<Vec<(String, bool)>>,
}

impl MessageSink for RecordingSink {
    fn deliver(&self, messages: &[Message]) {
        for Message { channel, payload, .. } in messages {
            let [channel, key] = [channel, payload].map(|bytes| str::from_utf8(bytes).unwrap());
            let is_stored = !self.storage.snapshot().unwrap().siblings(key).unwrap().is_empty();
            let event = channel.trim_start_matches("__keyevent@0__:");
            self.heard.lock().push((format!("{event} {}", key.trim_end()), is_stored));
        }
    }

    fn skip(&self, _: &[Message]) {
        self.lose();
    }

    fn lose(&self) {
        self.heard.lock().push(("lost".into(), false));
    }

    fn has_event_subscribers(&self) -> bool {
        self.has_subscribers.load(Ordering::SeqCst)
    }

    fn has_trackers(&self) -> bool {
        false
    }

    fn invalidate(&self, _: crate::KeyChanges<'_>) {
        unreachable!("the sink has no trackers");
    }
}

impl RecordingSink {
    fn take(&self) -> Vec<String> {
        self.heard.lock().drain(..).map(|(message, _)| message).collect()
    }
}

fn start_with_sink(flags: &str) -> (TestNode, Arc<RecordingSink>) {
    let node = TestNode::start(options(AdmissionLimit { bytes: 64 << 20, ..AMPLE_LIMIT }));
    let storage = node.storage.clone();
    let sink = Arc::new(RecordingSink { storage, has_subscribers: true.into(), heard: Mutex::default() });
    node.messages().set_sink(sink.clone());
    node.events().set_flags(EventFlags::parse(flags.as_bytes()).unwrap(), |_| true);
    node.events().start_announcing_expired();
    (node, sink)
}

fn said(key: &str) -> Message {
    Message { channel: b"said"[..].into(), payload: key.as_bytes().into(), is_sharded: false }
}

fn ending(key: &str, at: WallMs) -> (Key, Change) {
    (key.into(), Change::Set("v".into(), ExpiryChange::Keep(Expiry { stamp: Hlc(1), at, ttl_ms: 1 })))
}

async fn run(node: &NodeHandle, commands: impl FnOnce(&mut Keyspace) -> Result<(), KeyspaceError>) {
    let limits = KeyspaceLimits { key_bytes: 100, value_bytes: 100, op_keys: 10, op_bytes: 16 << 20 };
    let reader = node.reader().unwrap();
    let mut keys = Keyspace::new(reader.snapshot.records(), limits, reader.now);
    commands(&mut keys).unwrap();
    node.write(Write::new(keys.into_changes().unwrap())).await.unwrap();
}

#[tokio::test]
async fn sink_gets_a_message_between_its_commit_and_its_answer() {
    let (node, sink) = start_with_sink("");
    node.write(Write { messages: vec![said("k")], ..write("k", "v") }).await.unwrap();
    assert!(sink.heard.lock().iter().all(|(_, is_stored)| *is_stored));
    assert_eq!(sink.take(), ["said k"]);

    node.storage.fail.store(true, Ordering::SeqCst);
    node.write(Write { messages: vec![said("k")], ..Write::new(Vec::new()) }).await.unwrap_err();
    node.stop().await.unwrap();
    assert_eq!(sink.take(), ["lost"], "a read-only node gets no more messages");
}

#[tokio::test]
async fn message_may_not_use_the_disk_reserve() {
    let node = TestNode::start(NodeOptions { min_free_bytes: FREE_BYTES, ..options(AMPLE_LIMIT) });
    let delete = || Write::new(vec![("k".into(), None.into())]);
    for changes in [Write::new(Vec::new()), delete()] {
        let empty = Message { channel: [].into(), payload: [].into(), is_sharded: false };
        let refused = Write { messages: vec![empty], ..changes };
        assert!(matches!(node.write(refused).await, Err(SubmitError::DiskFull(_))));
    }
    node.write(delete()).await.unwrap();
}

#[tokio::test]
async fn events_of_a_commit_keep_their_place_among_its_messages() {
    let (node, sink) = start_with_sink("E$");
    let gate = sink.storage.gate.lock().await;
    let writes = ["a", "b", "c"].map(|key| node.write(Write { messages: vec![said(key)], ..write(key, "v") }));
    let mut writes = Box::pin(futures_util::future::try_join_all(writes));
    assert!(writes.as_mut().now_or_never().is_none());
    drop(gate);
    writes.await.unwrap();
    assert!(sink.heard.lock().iter().all(|(_, is_stored)| *is_stored));
    assert_eq!(sink.take(), ["set a", "said a", "set b", "said b", "set c", "said c"]);
}

#[tokio::test]
async fn reaping_is_silent() {
    let (node, sink) = start_with_sink("EA");
    let members = ReplicaOptions::new("test", NodeId(0), Vec::new()).delete_budgets.small.elements + 1;
    let add = |keys: &mut Keyspace, member: u64| keys.put_element("s", CollectionType::Set, &member.to_be_bytes(), b"");
    run(&node, |keys| (0..members).try_for_each(|member| add(keys, member).map(drop))).await;
    run(&node, |keys| keys.delete("s").map(drop)).await;
    run(&node, |keys| add(keys, members).map(drop)).await;
    node.write(Write::new(vec![ending("old", WallMs(1_000))])).await.unwrap();
    assert_eq!(sink.take(), ["sadd s", "del s", "sadd s", "set old", "expire old", "expired old"]);
    assert!(node.disk().gc_passes() > 0);
    spawn_workers(&node, Arc::new(NoObserver));
    wait_until(|| node.disk().gc_passes() == 0 && sink.storage.siblings("old").unwrap().is_empty()).await;
    node.write(write("last", "v")).await.unwrap();
    assert_eq!(sink.take(), ["set last"]);
}

#[tokio::test]
async fn keys_beyond_the_memory_of_the_schedule_are_announced_in_order() {
    let (node, sink) = start_with_sink("Ex");
    sink.has_subscribers.store(false, Ordering::SeqCst);
    // These keys take 12 MB. An attempt counts only if the subscriber comes before their end.
    let names = Vec::from_iter((0..300).map(|number| format!("{number:03}")));
    for ttl_ms in [500, 2_000, 8_000, 32_000] {
        let end = WallMs(node.cluster_time().0 + ttl_ms);
        node.write(Write::new(names.iter().map(|name| ending(&format!("{name:40000}"), end)).collect())).await.unwrap();
        assert_eq!(sink.take(), [""; 0]);
        if node.cluster_time() < end {
            sink.has_subscribers.store(true, Ordering::SeqCst);
            tokio::time::sleep(Duration::from_millis(end.0.saturating_sub(node.cluster_time().0))).await;
            wait_until(|| sink.heard.lock().len() >= names.len()).await;
            return assert_eq!(sink.take(), Vec::from_iter(names.iter().map(|name| format!("expired {name}"))));
        }
    }
    panic!("the keys were not written in time");
}
