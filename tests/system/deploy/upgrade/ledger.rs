//! HTTP clients that write during an upgrade, and remember each acknowledged write.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use causeway_checker::history::{Call, NodeId, Outcome, Replaces};
use causeway_testkit::history::{Recorder, Sent, unanswered, written};
use causeway_testkit::{Api, send, send_ok, until};
use parking_lot::Mutex;
use serde_json::json;
use tokio::task::JoinHandle;

use super::NODES;

/// The pause between two writes of a writer.
const THINK: Duration = Duration::from_millis(4);

/// The number of keys in one read request.
const KEYS_A_READ: usize = 1_000;

/// So many writes each node must take before each step.
const WRITES_A_STEP: usize = 40;

/// The session number of the first writer in the history.
const WRITERS: u32 = 100;

/// The values that a node shows for these keys.
pub(in crate::deploy) async fn read_back(api: &Api, expected: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let keys: Vec<&String> = expected.keys().collect();
    let mut shown = BTreeMap::new();
    for keys in keys.chunks(KEYS_A_READ) {
        let answer = send_ok(api.read_many("", keys)).await;
        let values = answer.json()["values"].as_object().unwrap().clone();
        shown.extend(values.into_iter().filter_map(|(key, value)| Some((key, value.as_str()?.to_owned()))));
    }
    shown
}

/// Writes to every node all the time, each time to a new key, and keeps the acknowledged writes.
pub(in crate::deploy) struct Ledger {
    recorder: Arc<Recorder>,
    acknowledged: Mutex<BTreeMap<String, String>>,
    /// Acknowledged writes of each node.
    counts: [AtomicUsize; NODES],
    /// The nodes that need not answer.
    down: [AtomicBool; NODES],
    stop: AtomicBool,
}

impl Ledger {
    pub(in crate::deploy) fn new(recorder: Arc<Recorder>) -> Arc<Self> {
        let (acknowledged, counts, down, stop) = Default::default();
        Arc::new(Self { recorder, acknowledged, counts, down, stop })
    }

    pub(in crate::deploy) fn acknowledged(&self) -> BTreeMap<String, String> {
        self.acknowledged.lock().clone()
    }

    /// Waits until every node has acknowledged more writes.
    pub(in crate::deploy) async fn go_on(&self) {
        let counts = || self.counts.each_ref().map(|count| count.load(Ordering::SeqCst));
        let before = counts();
        let enough = async || {
            let mut grown = counts().into_iter().zip(before).map(|(now, before)| now - before);
            grown.all(|grown| grown >= WRITES_A_STEP).then_some(())
        };
        until(enough, async || format!("too few writes are acknowledged: {:?} after {before:?}", counts())).await;
    }

    /// Says whether the writes at a node may fail.
    pub(in crate::deploy) fn set_down(&self, node: usize, is_down: bool) {
        self.down[node].store(is_down, Ordering::SeqCst);
    }

    pub(in crate::deploy) fn start_writers<'a>(
        self: &Arc<Self>,
        apis: impl IntoIterator<Item = &'a Api>,
    ) -> Vec<JoinHandle<()>> {
        let start = |(node, api): (usize, &Api)| {
            let (ledger, api) = (self.clone(), api.clone());
            tokio::spawn(async move { ledger.keep_writing(node, &api).await })
        };
        apis.into_iter().enumerate().map(start).collect()
    }

    pub(in crate::deploy) async fn stop_writers(&self, writers: Vec<JoinHandle<()>>) {
        self.stop.store(true, Ordering::SeqCst);
        for writer in writers {
            writer.await.unwrap();
        }
    }

    async fn keep_writing(&self, node: usize, api: &Api) {
        for count in 0.. {
            if self.stop.load(Ordering::SeqCst) {
                return;
            }
            let was_down = self.down[node].load(Ordering::SeqCst);
            let key = format!("ledger-{node}-{count}");
            let written = self.write(WRITERS + node as u32, node, api, &key).await;
            let is_down = was_down || self.down[node].load(Ordering::SeqCst);
            assert!(written.is_some() || is_down, "node {node} did not take {key}");
            self.counts[node].fetch_add(usize::from(written.is_some()), Ordering::SeqCst);
            tokio::time::sleep(THINK).await;
        }
    }

    /// Writes a key, and records that for the checker. Returns the value if the write was acknowledged.
    pub(super) async fn write(&self, session: u32, node: usize, api: &Api, key: &str) -> Option<String> {
        let value = self.recorder.value();
        let (keys, deletes, replaces) = (vec![key.into()], Vec::new(), Replaces::Held);
        let call = Call::Write { value, keys, deletes, replaces };
        let sent = Sent { session, node: node as NodeId, start: self.recorder.now(), context: None, call };
        let answer = send(api.patch("", &json!({ key: value.to_string() }))).await;
        let outcome = answer.as_ref().map_or_else(unanswered, |answer| written(answer).0);
        let is_written = matches!(outcome, Outcome::Written { .. });
        self.recorder.request(sent, outcome);
        is_written.then(|| {
            self.acknowledged.lock().insert(key.to_owned(), value.to_string());
            value.to_string()
        })
    }
}
