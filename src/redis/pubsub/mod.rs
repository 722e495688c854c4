//! Pub/sub. `docs/redis/pubsub.md` describes it for users.
//!
//! A message travels in an op, and the node hands it to the [`Broker`] when that op is visible. The broker's own thread,
//! the [`dispatcher`], finds the subscriptions in the [`registry`], and puts the message into the [`mailbox`] of each.
//! The connection of a subscriber takes it from there.
//!
//! Libraries take a lost connection as the sign that messages may be missing. So the node disconnects a subscriber that has
//! missed a message. If a subscriber's token was removed or changed, the node disconnects it at its next message. An unread
//! message counts once towards the memory limit, however many subscribers wait for it.
//!
//! Invariants:
//! - Changes of subscriptions pass through the same queue as messages. So a subscriber gets exactly the messages that
//!   became visible between its `SUBSCRIBE` and its `UNSUBSCRIBE`.
//! - A subscriber misses none of these without being disconnected.
//! - No subscriber makes the node or another subscriber wait.

mod dispatcher;
mod mailbox;
mod registry;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;

use causeway_node::{KeyChanges, MessageSink};
use causeway_protocol::types::Message;
use causeway_util::background::PanicGuard;
use causeway_util::budget::Budget;
use parking_lot::{RwLock, RwLockReadGuard};
use prometheus::IntCounterVec;
use tokio::sync::oneshot;

use self::dispatcher::Dispatcher;
pub(crate) use self::dispatcher::{ChangeOutcome, Job, SubscriptionChange, SubscriptionLimit};
pub(crate) use self::mailbox::Mailbox;
pub(crate) use self::registry::{Registry, Topic};
use crate::tracking::TrackingTable;

/// Clients' writes wait while the dispatcher's queue has more bytes of messages than this.
const USUAL_QUEUE_BYTES: usize = 256 << 10;
/// The memory of a message, without its channel and its payload.
const MESSAGE_BYTES: usize = 96;

pub(crate) struct Broker {
    jobs: mpsc::Sender<Job>,
    shared: Arc<BrokerState>,
    /// The memory budget for the messages that wait in `jobs`.
    pub(crate) queue: Arc<Budget>,
    tracking: Arc<TrackingTable>,
}

/// The state that the broker reads, and only the dispatcher changes.
#[derive(Default)]
struct BrokerState {
    registry: RwLock<Registry>,
    has_subscribers: AtomicBool,
    has_event_subscribers: AtomicBool,
}

impl Broker {
    /// `max_bytes` is the limit for subscriptions and unread messages. `dropped` counts the disconnected subscribers by
    /// reason.
    pub(crate) fn start(max_bytes: usize, tracking: Arc<TrackingTable>, dropped: IntCounterVec) -> Arc<Self> {
        let (jobs, taken) = mpsc::channel();
        let shared = Arc::<BrokerState>::default();
        let dispatcher = Dispatcher::new(shared.clone(), max_bytes, dropped);
        // The thread ends when the broker is dropped.
        let thread = thread::Builder::new().name("publish".to_owned()).spawn(move || {
            let _guard = PanicGuard::new("the thread for messages");
            dispatcher.run(&taken);
        });
        thread.expect("a starting node can create threads");
        Arc::new(Self { jobs, shared, queue: Budget::new(2 * max_bytes), tracking })
    }

    pub(crate) fn registry(&self) -> RwLockReadGuard<'_, Registry> {
        self.shared.registry.read()
    }

    pub(crate) fn has_capacity(&self) -> bool {
        self.queue.used() <= USUAL_QUEUE_BYTES
    }

    /// Waits while the dispatcher is behind. Without this, fast writers would fill its queue.
    pub(crate) async fn until_capacity(&self) {
        self.queue.until(|| self.has_capacity().then_some(())).await;
    }

    /// Waits until the dispatcher has done all jobs so far.
    pub(crate) async fn until_dispatched(&self) {
        let (mark, dropped) = oneshot::channel();
        self.send(Job::Mark(mark));
        let _ = dropped.await;
    }

    pub(crate) fn send(&self, job: Job) {
        // If the dispatcher has panicked, dropping the job ends the connection that waits for it.
        let _ = self.jobs.send(job);
    }
}

impl MessageSink for Broker {
    fn deliver(&self, messages: &[Message]) {
        if !self.shared.has_subscribers.load(Ordering::Acquire) {
            return;
        }
        match self.queue.try_reserve(messages.iter().map(memory_bytes).sum()) {
            Some(reservation) => self.send(Job::Deliver(messages.to_vec(), reservation)),
            None => self.send(Job::DropAll("backlog")),
        }
    }

    fn skip(&self, messages: &[Message]) {
        if !self.shared.has_subscribers.load(Ordering::Acquire) {
            return;
        }
        match self.queue.try_reserve(messages.iter().map(memory_bytes).sum()) {
            Some(reservation) => self.send(Job::Skip(messages.to_vec(), reservation)),
            None => self.send(Job::DropAll("gap")),
        }
    }

    fn lose(&self) {
        self.send(Job::DropAll("gap"));
        self.tracking.invalidate(KeyChanges::All);
    }

    fn has_event_subscribers(&self) -> bool {
        self.shared.has_event_subscribers.load(Ordering::Acquire)
    }

    fn has_trackers(&self) -> bool {
        self.tracking.has_trackers()
    }

    fn invalidate(&self, changes: KeyChanges<'_>) {
        self.tracking.invalidate(changes);
    }
}

fn memory_bytes(message: &Message) -> usize {
    MESSAGE_BYTES + message.channel.len() + message.payload.len()
}
