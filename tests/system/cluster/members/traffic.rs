//! Clients that constantly write to and read from any running node, and must never be refused.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use causeway_testkit::{Api, Doors, Random};
use tokio::task::JoinHandle;

const WRITERS: u64 = 6;
const PAUSE: Duration = Duration::from_millis(5);

pub(super) struct Traffic {
    stop: Arc<AtomicBool>,
    writers: Vec<JoinHandle<BTreeSet<String>>>,
}

impl Traffic {
    pub(super) fn start(doors: &Doors, seed: u64) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let writers = (0..WRITERS).map(|writer| tokio::spawn(write(doors.clone(), seed, writer, stop.clone())));
        Self { writers: writers.collect(), stop }
    }

    /// Stops the writers and returns the keys of all writes. Each of these writes was acknowledged.
    pub(super) async fn stop(self) -> BTreeSet<String> {
        self.stop.store(true, Ordering::Relaxed);
        let mut written = BTreeSet::new();
        for writer in self.writers {
            written.extend(writer.await.unwrap());
        }
        written
    }
}

async fn write(doors: Doors, seed: u64, writer: u64, stop: Arc<AtomicBool>) -> BTreeSet<String> {
    let mut random = Random::new(seed.wrapping_add(writer));
    let mut written = BTreeSet::new();
    while !stop.load(Ordering::Relaxed) {
        let door = random.pick(&doors.lock().unwrap()).cloned();
        // A restart of the node waits until this lock is released, so until the answers are here.
        if let Some(api) = door.as_ref().and_then(|door| door.api.try_read().ok())
            && let Some(api) = &*api
        {
            let key = format!("of-{writer}-{}", written.len());
            api.set(&key, &key).await;
            assert_eq!(api.read(&key).await.as_ref(), Some(&key));
            written.insert(key);
        }
        tokio::time::sleep(PAUSE).await;
    }
    written
}

/// Waits until a node has `more` additional keys.
pub(super) async fn until_more(api: &Api, more: u64) {
    let before = api.status().await["keys"].as_u64().unwrap();
    api.until_status(|status| status["keys"].as_u64() >= Some(before + more)).await;
}
