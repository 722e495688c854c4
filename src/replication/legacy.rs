//! Takes the items of ordered writes to one peer, while a peer may run release 0.4.0. Those that wait at the same time share a bundle.
//!
//! A bundle leaves at once if none is under way. Otherwise it waits for an answer, or for a moment that grows with the
//! number of bundles under way. So a long link has evenly spaced bundles, and no item waits for another's round trip.

use std::sync::Arc;
use std::time::Duration;

use causeway_node::{BundleItem, NodeHandle};
use causeway_protocol::format::forwarding::{Bundle, BundleAnswer};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::transport::Transport;

/// How many shared bundles are under way at most, and how much later each lets the next one leave.
const MAX_BUNDLES: usize = 48;
const SPACING: Duration = Duration::from_micros(150);
/// A bundle of this size takes no more items.
const FULL_BYTES: usize = 256 << 10;

/// Batches that travel alone have so many places. A large one takes a place for each [`PLACE_BYTES`].
const PLACES: usize = 12;
const PLACE_BYTES: usize = 4 << 20;

/// After a bundle in doubt, no other leaves until a role report can tell whether the primary is gone. A proxy would accept
/// each of them.
const DOUBT_PAUSE: Duration = Duration::from_millis(500);

struct BundleSender {
    node: NodeHandle,
    transport: Transport,
    places: Semaphore,
    last_doubt: Mutex<Option<Instant>>,
}

pub(super) async fn keep_sending(mut items: mpsc::Receiver<BundleItem>, transport: Transport, node: NodeHandle) {
    let sender =
        Arc::new(BundleSender { node, transport, places: Semaphore::new(PLACES), last_doubt: Mutex::default() });
    let (mut shared, mut alone) = (JoinSet::new(), JoinSet::new());
    let mut last_sent = Instant::now();
    while let Some(first) = items.recv().await {
        while shared.try_join_next().is_some() || alone.try_join_next().is_some() {}
        let due = last_sent + SPACING * shared.len() as u32;
        let has_room = shared.len() < MAX_BUNDLES;
        tokio::select! {
            biased;
            _ = shared.join_next() => {}
            () = sleep_until(due), if has_room => {}
        }
        let (mut bundle, mut bytes) = (Vec::new(), 0);
        let mut next = Some(first);
        while let Some(item) = next {
            if item.is_alone() {
                alone.spawn(sender.clone().send_alone(item));
            } else {
                bytes += item.size();
                bundle.push(item);
            }
            next = if bytes < FULL_BYTES { items.try_recv().ok() } else { None };
        }
        shared.spawn(sender.clone().send(bundle));
        last_sent = Instant::now();
    }
}

impl BundleSender {
    async fn send_alone(self: Arc<Self>, mut item: BundleItem) {
        let places = item.size().div_ceil(PLACE_BYTES).min(PLACES) as u32;
        tokio::select! {
            _places = self.places.acquire_many(places) => self.clone().send(vec![item]).await,
            () = item.until_unwanted() => {}
        }
    }

    async fn send(self: Arc<Self>, items: Vec<BundleItem>) {
        self.node.ordering().tenures().send_bundle(items, |bundle| self.call(bundle)).await;
    }

    async fn call(&self, bundle: Bundle) -> Option<BundleAnswer> {
        if self.last_doubt.lock().is_some_and(|at| at.elapsed() < DOUBT_PAUSE) {
            return Some(BundleAnswer::Declined);
        }
        let batches = bundle.batches.len();
        match self.transport.commands(bundle).await {
            Ok(answer) => Some(answer),
            Err(failure) if batches == 0 || failure.has_not_arrived() => Some(BundleAnswer::Declined),
            Err(failure) => {
                tracing::warn!(batches, "commands are in doubt, because the primary has not answered: {failure}");
                *self.last_doubt.lock() = Some(Instant::now());
                None
            }
        }
    }
}
