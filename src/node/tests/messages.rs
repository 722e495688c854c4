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
    let storage = Arc::new(GatedStorage::default());
    let running = start_on(storage.clone(), ROOMY);
    let sink = Arc::new(Recording { storage: storage.clone(), calls: Mutex::default() });
    running.handle.messages().set_sink(sink.clone());
    running.handle.write(with_message(write("k", "v"))).await.unwrap();
    assert_eq!(*sink.calls.lock(), [Some(true)]);

    storage.fail.store(true, Ordering::SeqCst);
    running.handle.write(with_message(Write::new(Vec::new()))).await.unwrap_err();
    tokio::task::spawn_blocking(|| running.stop()).await.unwrap();
    assert_eq!(*sink.calls.lock(), [Some(true), None], "a read-only node gets no more messages");
}

#[tokio::test]
async fn message_may_not_use_the_disk_reserve() {
    let storage = Arc::new(GatedStorage::default());
    let options = NodeOptions { min_free_bytes: storage.disk_space().unwrap().free, ..options(ROOMY) };
    let running = start_with(options, storage);
    let delete = || Write::new(vec![("k".into(), None.into())]);
    for refused in [Write::new(Vec::new()), delete()].map(with_message) {
        assert!(matches!(running.handle.write(refused).await, Err(SubmitError::DiskFull(_))));
    }
    running.handle.write(delete()).await.unwrap();
    tokio::task::spawn_blocking(|| running.stop()).await.unwrap();
}
