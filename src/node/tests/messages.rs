//! What a node tells its sink, and how it admits messages.

use causeway_protocol::types::Message;
use parking_lot::Mutex;

use super::*;

/// For each message, whether the key `k` was readable when it was delivered. `None` stands for a loss.
struct Recording {
    storage: Arc<GatedStorage>,
    calls: Mutex<Vec<Option<bool>>>,
}

impl MessageSink for Recording {
    fn deliver(&self, messages: &[Message]) {
        let is_readable = !self.storage.snapshot().unwrap().siblings("k").unwrap().is_empty();
        self.calls.lock().extend(messages.iter().map(|_| Some(is_readable)));
    }

    fn lose(&self) {
        self.calls.lock().push(None);
    }

    fn has_event_subscribers(&self) -> bool {
        false
    }
}

fn with_message(write: Write) -> Write {
    Write { messages: vec![Message { channel: [].into(), payload: [].into(), is_sharded: false }], ..write }
}

#[tokio::test]
async fn sink_gets_a_message_between_its_commit_and_its_answer() {
    let node = TestNode::start(options(ROOMY));
    let sink = Arc::new(Recording { storage: node.storage.clone(), calls: Mutex::default() });
    node.messages().set_sink(sink.clone());
    node.write(with_message(write("k", "v"))).await.unwrap();
    assert_eq!(*sink.calls.lock(), [Some(true)]);

    node.storage.fail.store(true, Ordering::SeqCst);
    node.write(with_message(Write::new(Vec::new()))).await.unwrap_err();
    node.stop().await.unwrap();
    assert_eq!(*sink.calls.lock(), [Some(true), None], "a read-only node gets no more messages");
}

#[tokio::test]
async fn message_may_not_use_the_disk_reserve() {
    let node = TestNode::start(NodeOptions { min_free_bytes: FREE_BYTES, ..options(ROOMY) });
    let delete = || Write::new(vec![("k".into(), None.into())]);
    for refused in [Write::new(Vec::new()), delete()].map(with_message) {
        assert!(matches!(node.write(refused).await, Err(SubmitError::DiskFull(_))));
    }
    node.write(delete()).await.unwrap();
}
