//! Keyspace notifications. Ops don't contain them: each node derives its own notifications, and only while it has subscribers for
//! them.
//!
//! The committer derives the events of each [`commit`]. The events wait in a queue until the owner makes their op visible, and are
//! delivered just before the op's pub/sub messages. A worker *announces* the keys that expire: it takes them from a [`schedule`],
//! and sends the event `expired` for each. Its events join the same queue, so the events of a key keep their order.
//!
//! A node that may be behind announces only the keys that expired before an [earlier
//! time](causeway_protocol::replica::View::present). For a key that expired later, an op that extends its expiry may still be in
//! flight.
//!
//! The committer and that worker also send invalidations to the clients that track keys. Invalidations need no order, so they skip
//! the queue.

mod commit;
mod schedule;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering::SeqCst};
use std::time::Duration;

use causeway_protocol::causality::Dot;
use causeway_protocol::replica::{Append, Checkpoint, MonoMs};
use causeway_protocol::types::key_name::{database_of, name_of};
use causeway_protocol::types::{EventFlags, Key, KeyCause, KeyEvent, Message, Siblings, Unreadable};
use causeway_storage::{CommitBatch, Snapshot, Storage, StorageError};
use causeway_util::background::{Worker, WorkerState};
use parking_lot::Mutex;
use tokio::task::{JoinHandle, spawn_blocking};

use self::commit::CommitEvents;
use self::schedule::{Deadline, ExpirySchedule, MAX_BYTES};
use super::messages::{KeyChanges, MessageOutlet, MessageSink};
use crate::channels::views::Views;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The most keys that a task handles while it holds the lock that commits need, and the most events in one delivery.
const BATCH_KEYS: usize = 256;
/// The pause between two batches of expired keys. It gives subscribers time to read while many keys expire at once.
const BATCH_PAUSE: Duration = Duration::from_millis(1);
/// If the time by which keys expire (*cluster time*) goes back by more than this, the expiry schedule is rebuilt. Expired keys are
/// then visible again, so each needs another `expired` event.
const MAX_CLOCK_STEP_BACK_MS: u64 = 1_000;
/// A node that may be behind delays its `expired` events, although reads already hide the expired keys. Client-side caches would
/// keep these keys meanwhile. So the node tells these clients to drop all cached keys, once in this interval.
const FLUSH_INTERVAL_MS: u64 = 1_000;

pub struct KeyspaceEvents {
    flags: AtomicU16,
    storage: Arc<dyn Storage>,
    views: Arc<Views>,
    outlet: Arc<MessageOutlet>,
    state: Mutex<EventState>,
}

struct EventState {
    schedule: ExpirySchedule,
    /// During a commit, the snapshot from before the commit. A scan that fills the schedule of upcoming expiries must read this
    /// snapshot. The commit's changes are applied to the schedule afterwards, and would otherwise count twice.
    before_commit: Option<Arc<dyn Snapshot>>,
    /// Events, each with the op that must be visible first. The `expired` event of a key whose time has come has no op, and waits
    /// only for earlier events.
    queue: VecDeque<(Option<Dot>, Key, KeyEvent)>,
    /// When the node last told client-side caches to drop all keys, because it was delaying `expired` events.
    flushed: MonoMs,
}

impl KeyspaceEvents {
    pub(crate) fn new(storage: Arc<dyn Storage>, views: Arc<Views>, outlet: Arc<MessageOutlet>) -> Self {
        let schedule = ExpirySchedule::new(views.latest().time.at(MonoMs(0)), MAX_BYTES);
        let state = EventState { schedule, before_commit: None, queue: VecDeque::new(), flushed: MonoMs(0) };
        Self { flags: AtomicU16::new(0), storage, views, outlet, state: state.into() }
    }

    pub fn flags(&self) -> EventFlags {
        EventFlags(self.flags.load(SeqCst))
    }

    /// Replaces the flags that select which events are sent, as in Redis's `notify-keyspace-events`, if `may_replace` allows it for
    /// the current flags. Returns whether it did.
    pub fn set_flags(&self, flags: EventFlags, may_replace: impl Fn(EventFlags) -> bool) -> bool {
        let replace = |old| may_replace(EventFlags(old)).then_some(flags.0);
        self.flags.fetch_update(SeqCst, SeqCst, replace).is_ok()
    }

    /// Starts the worker that sends the event `expired` whenever it is due.
    pub fn start_announcing_expired(self: &Arc<Self>) {
        ExpiryAnnouncer { events: self.clone(), walk: None }.spawn();
    }

    /// Returns the flags that select which events are sent. They are empty if no client has subscribed to events.
    fn wanted(&self) -> EventFlags {
        let has_subscribers = self.outlet.sink().is_some_and(|sink| sink.has_event_subscribers());
        EventFlags(if has_subscribers { self.flags.load(SeqCst) } else { 0 })
    }

    fn trackers(&self) -> Option<&dyn MessageSink> {
        self.outlet.sink().filter(|sink| sink.has_trackers())
    }

    fn needs_schedule(&self) -> bool {
        self.wanted().sends(KeyEvent::EXPIRED) || self.trackers().is_some()
    }

    /// Commits a batch, and queues its events.
    pub(crate) fn commit(&self, batch: &CommitBatch, checkpoint: &Checkpoint) -> Result<(), StorageError> {
        debug_assert!(self.state.lock().queue.is_empty(), "the events of the last commit have left");
        let disk = self.storage.disk();
        let before = disk.snapshot()?;
        self.state.lock().before_commit = Some(before.clone());
        let outcome = self.storage.commit(batch, checkpoint);
        let mut state = self.state.lock();
        state.before_commit = None;
        outcome?;
        // Looks for subscribers only after the commit. A client that subscribes during the commit may still read the old state,
        // so it needs the events.
        let flags = self.wanted();
        let trackers = self.trackers();
        if !self.needs_schedule() {
            state.schedule.clear();
        }
        if (flags.has_channels() || trackers.is_some())
            && let Err(error) =
                state.derive(batch.appends(), [&*before, &*disk.snapshot()?], flags, trackers, &self.views)
        {
            tracing::warn!(%error, "keyspace notifications are missing, so subscribers are disconnected");
            state.schedule.clear();
            self.outlet.sink().into_iter().for_each(|sink| sink.lose());
        }
        Ok(())
    }

    /// Sends the events of an op that has become visible.
    pub(crate) fn deliver(&self, op: Dot) {
        self.send_ready(&mut self.state.lock(), Some(op));
    }

    /// Clears the schedule of upcoming expiries, and the queue of events. Call this after the node has installed a state transfer,
    /// or a commit has failed.
    pub(crate) fn reset(&self) {
        let mut state = self.state.lock();
        state.schedule.clear();
        state.queue.clear();
    }

    fn send_ready(&self, state: &mut EventState, op: Option<Dot>) {
        let ready = state.queue.iter().take_while(|(awaited, ..)| awaited.is_none() || *awaited == op).count();
        let Some(sink) = self.outlet.sink().filter(|_| ready > 0) else { return };
        let flags = self.wanted();
        let mut events = state.queue.drain(..ready);
        while events.len() > 0 {
            let batch = events.by_ref().take(BATCH_KEYS);
            sink.deliver(&Vec::from_iter(batch.flat_map(|(_, key, event)| messages(&key, event, flags))));
        }
    }

    /// Announces a batch of the keys that have expired. Returns whether more may be due.
    fn announce_expired(&self) -> bool {
        let mut state = self.state.lock();
        let now = self.views.cluster_time();
        if !self.needs_schedule() || now.0 + MAX_CLOCK_STEP_BACK_MS < state.schedule.time().0 {
            state.schedule = ExpirySchedule::new(now, MAX_BYTES);
            return false;
        }
        let keys = state.schedule.take_ended(self.views.present(), BATCH_KEYS);
        let is_full = keys.len() == BATCH_KEYS;
        if let Some(trackers) = self.trackers() {
            if !keys.is_empty() {
                trackers.invalidate(KeyChanges::Expired(&keys));
            }
            let holds_back = state.schedule.has_ended(now) && self.views.may_be_behind();
            if holds_back && self.views.mono_time().since(state.flushed) >= FLUSH_INTERVAL_MS {
                state.flushed = self.views.mono_time();
                trackers.invalidate(KeyChanges::All);
            }
        }
        if self.wanted().sends(KeyEvent::EXPIRED) {
            state.queue.extend(keys.into_iter().map(|key| (None, key, KeyEvent::EXPIRED)));
        }
        self.send_ready(&mut state, None);
        is_full
    }

    /// Returns the snapshot to scan, if the expiry schedule needs to be filled by a scan of all keys.
    fn begin_walk(&self) -> Option<Arc<dyn Snapshot>> {
        let mut state = self.needs_schedule().then(|| self.state.lock())?;
        let snapshot = state.before_commit.clone().or_else(|| self.storage.disk().snapshot().ok())?;
        state.schedule.begin_walk(self.views.cluster_time()).then_some(snapshot)
    }

    /// Scans all keys of the snapshot, and adds their expiry times to the schedule. Commits go on meanwhile.
    fn walk(&self, snapshot: &dyn Snapshot) {
        let deadline = |record: Result<(Key, Siblings), StorageError>| -> Result<Deadline, Unreadable> {
            let (key, siblings) = record?;
            Ok((siblings.last_end(&key, snapshot.records())?, key))
        };
        // The scan stops at a damaged record, which the store logs. The keys after that record get an `expired` event only if they
        // are written again.
        let mut deadlines = snapshot.walk("", None).map_while(|record| deadline(record).ok());
        loop {
            let batch = Vec::from_iter(deadlines.by_ref().take(BATCH_KEYS));
            let is_last = batch.len() < BATCH_KEYS;
            let mut state = self.state.lock();
            if !state.schedule.add_walked(batch) || is_last {
                return state.schedule.end_walk();
            }
        }
    }
}

struct ExpiryAnnouncer {
    events: Arc<KeyspaceEvents>,
    /// The task of the latest *walk*: the scan of all keys that fills the schedule of upcoming expiries.
    walk: Option<JoinHandle<()>>,
}

impl Worker for ExpiryAnnouncer {
    const NAME: &str = "the announcer of expired keys";

    async fn work(&mut self) -> WorkerState {
        // Uses a blocking thread, because a commit may hold the lock of `state` while it reads from the disk.
        let events = self.events.clone();
        let may_walk = self.walk.as_ref().is_none_or(JoinHandle::is_finished);
        let round =
            spawn_blocking(move || (events.announce_expired(), may_walk.then(|| events.begin_walk()).flatten()));
        let Ok((is_busy, snapshot)) = round.await else { return WorkerState::Failed };
        if let Some(snapshot) = snapshot {
            let events = self.events.clone();
            self.walk = Some(spawn_blocking(move || events.walk(&*snapshot)));
        }
        WorkerState::Idle(if is_busy { BATCH_PAUSE } else { CHECK_INTERVAL })
    }
}

impl EventState {
    fn derive(
        &mut self,
        appends: &[Append],
        states: [&dyn Snapshot; 2],
        flags: EventFlags,
        trackers: Option<&dyn MessageSink>,
        views: &Views,
    ) -> Result<(), Unreadable> {
        let [before, after] = states.map(Snapshot::records);
        let now = views.cluster_time().max(self.schedule.time());
        let present = if views.may_be_behind() { views.present().min(now) } else { now };
        let schedule = &mut self.schedule;
        let mut commit = CommitEvents { before, after, now, present, schedule, written: HashMap::new() };
        for Append { op, states, .. } in appends {
            let mut changed = Vec::new();
            for (entry, update) in op.entries.iter().zip(states) {
                let events = commit.of_entry(op, entry, update)?;
                if entry.removes_only_tombstones() {
                    continue;
                }
                // A delete without events needs no invalidation of its key. Either it deletes an expired value, whose key was
                // invalidated with its `expired` event. Or it belongs to a `FLUSHDB` or `FLUSHALL`, for which the code below
                // invalidates all keys.
                let is_silent_delete = events.is_empty() && update.after.values == 0;
                changed.extend(trackers.filter(|_| !is_silent_delete).map(|_| update.key.clone()));
                let wanted = events.into_iter().filter(|event| flags.sends(*event));
                self.queue.extend(wanted.map(|event| (Some(op.dot), update.key.clone(), event)));
            }
            let Some(trackers) = trackers else { continue };
            if op.entries.iter().any(|entry| entry.cause == Some(KeyCause::Flush)) {
                trackers.invalidate(KeyChanges::All);
            }
            if !changed.is_empty() {
                trackers.invalidate(KeyChanges::Written(op.dot, &changed));
            }
        }
        Ok(())
    }
}

fn messages(key: &str, event: KeyEvent, flags: EventFlags) -> impl Iterator<Item = Message> + use<> {
    let database = database_of(key);
    let name = name_of(key);
    let event = event.name.as_bytes();
    let message = |kind: &str, subject: &[u8], payload: &[u8]| Message {
        channel: [format!("__{kind}@{database}__:").as_bytes(), subject].concat().into(),
        payload: payload.into(),
        is_sharded: false,
    };
    let of_key = flags.has(b'K').then(|| message("keyspace", &name, event));
    of_key.into_iter().chain(flags.has(b'E').then(|| message("keyevent", event, &name)))
}
