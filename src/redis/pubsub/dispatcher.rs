//! The pub/sub dispatcher: the thread that puts messages into each subscriber's queue (its *mailbox*), and that adds and removes
//! subscriptions.

use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};

use causeway_protocol::types::Message;
use causeway_util::budget::{Budget, Reservation};
use itertools::Itertools;
use prometheus::IntCounterVec;
use tokio::sync::oneshot;

use super::mailbox::{Delivery, Mailbox, MessageRun};
use super::registry::{Name, Registry, Topic};
use super::{BrokerState, memory_bytes};

/// The messages of consecutive ops are delivered together, up to about this size. Such a [`MessageRun`] costs a
/// subscriber little more than one message.
const RUN_BYTES: usize = 64 << 10;

pub(crate) enum Job {
    /// Delivers messages. The reservation counts their memory against the budget for the dispatcher's queue.
    Deliver(Vec<Message>, Reservation),
    /// Disconnects the subscribers of these messages, which have arrived too late to be delivered. So they learn that they have
    /// missed messages.
    Skip(Vec<Message>, Reservation),
    Change(SubscriptionChange, oneshot::Sender<Result<ChangeOutcome, SubscriptionLimit>>),
    /// A barrier: the dispatcher drops the sender when all earlier jobs are done.
    Mark(oneshot::Sender<()>),
    /// Ends the subscriptions of the connection with this id.
    Leave(u64),
    /// Disconnects all subscribers, for this reason.
    DropAll(&'static str),
}

pub(crate) struct SubscriptionChange {
    pub(crate) mailbox: Arc<Mailbox>,
    pub(crate) topic: Topic,
    pub(crate) subscribes: bool,
    /// The channels or patterns. An empty list stands for all of the connection's subscriptions of the kind `topic`.
    pub(crate) names: Vec<Name>,
}

pub(crate) struct ChangeOutcome {
    /// Each channel or pattern that was changed, with the connection's number of subscriptions of each [`Topic`] after that change.
    pub(crate) confirmations: Vec<(Name, [usize; 3])>,
    /// The sequence number of the last group of messages ([`MessageRun`]) that was delivered before the subscriptions changed.
    pub(crate) last_run: u64,
}

/// The error for a subscription that exceeds the memory limit. Holds that limit in bytes.
pub(crate) struct SubscriptionLimit(pub(crate) usize);

pub(super) struct Dispatcher {
    shared: Arc<BrokerState>,
    /// Counts the memory of the messages that wait in subscribers' queues. Its limit applies to the sum of these messages and the
    /// memory of all subscriptions.
    unread: Arc<Budget>,
    last_run: u64,
    dropped: IntCounterVec,
}

impl Dispatcher {
    pub(super) fn new(shared: Arc<BrokerState>, max_bytes: usize, dropped: IntCounterVec) -> Self {
        Self { shared, unread: Budget::new(max_bytes), last_run: 0, dropped }
    }

    pub(super) fn run(mut self, jobs: &mpsc::Receiver<Job>) {
        let mut ahead = None;
        while let Some(job) = next_job(jobs, &mut ahead) {
            match job {
                Job::Deliver(messages, _queued) => {
                    let same = |a: &Message, b: &Message| (a.is_sharded, &a.channel) == (b.is_sharded, &b.channel);
                    messages.chunk_by(same).for_each(|run| self.deliver(run));
                }
                Job::Skip(messages, _queued) => messages.iter().for_each(|message| self.skip(message)),
                Job::Change(change, reply) => drop(reply.send(self.change(change))),
                Job::Mark(reply) => drop(reply),
                Job::Leave(id) => self.change_registry(|registry| registry.remove_all(id)),
                Job::DropAll(reason) => {
                    let all: Vec<_> = self.shared.registry.read().mailboxes().cloned().collect();
                    all.iter().for_each(|mailbox| mailbox.close());
                    self.forget(&all, reason);
                }
            }
        }
    }

    /// Delivers messages of one channel.
    fn deliver(&mut self, messages: &[Message]) {
        let registry = self.shared.registry.read();
        let audiences: Vec<_> = registry.audiences_of(&messages[0]).collect();
        // A subscriber with two matching subscriptions must get each message twice in a row (a, a, b, b, and not a, b, a, b). So
        // deliver the messages one by one.
        if audiences.len() > 1 && messages.len() > 1 {
            drop(audiences);
            drop(registry);
            return messages.chunks(1).for_each(|message| self.deliver(message));
        }
        // Count each item in a subscriber's queue twice, because the queue may allocate twice the capacity that it needs.
        let places = audiences.iter().map(|(_, audience)| 2 * audience.len() * size_of::<Delivery>());
        let mut _memory = self.unread.new_reservation(0);
        _memory.resize(messages.iter().map(memory_bytes).chain(places).sum());
        self.last_run += 1;
        let run = Arc::new(MessageRun { number: self.last_run, messages: messages.to_vec(), _memory });
        for (pattern, audience) in audiences {
            let delivery = || Delivery { run: run.clone(), pattern: pattern.cloned() };
            audience.values().for_each(|mailbox| mailbox.push(delivery()));
        }
        drop((run, registry));
        self.drop_slow_subscribers();
    }

    fn skip(&self, message: &Message) {
        let registry = self.shared.registry.read();
        let audiences = registry.audiences_of(message).flat_map(|(_, audience)| audience.values());
        let missing = Vec::from_iter(audiences.unique_by(|mailbox| mailbox.id).cloned());
        drop(registry);
        missing.iter().for_each(|mailbox| mailbox.close());
        self.forget(&missing, "gap");
    }

    /// Disconnects the subscribers with the oldest unread messages, until subscriptions and unread messages fit their memory limit.
    fn drop_slow_subscribers(&self) {
        let registry = self.shared.registry.read();
        let is_over_limit = || registry.bytes + self.unread.used() > self.unread.limit();
        if !is_over_limit() {
            return;
        }
        let with_oldest = |mailbox: &Arc<Mailbox>| Some((mailbox.numbers().ok()??.0, mailbox.clone()));
        let mut behind: Vec<_> = registry.mailboxes().filter_map(with_oldest).collect();
        behind.sort_unstable_by_key(|(oldest, _)| *oldest);
        let slow = behind.into_iter().take_while(|(oldest, _)| *oldest < self.last_run && is_over_limit());
        let slow: Vec<_> = slow.map(|(_, mailbox)| mailbox).inspect(|mailbox| mailbox.close()).collect();
        drop(registry);
        self.forget(&slow, "slow");
    }

    fn forget(&self, closed: &[Arc<Mailbox>], reason: &'static str) {
        if !closed.is_empty() {
            tracing::warn!(subscribers = closed.len(), reason, "subscribers were disconnected: they missed messages");
            self.dropped.with_label_values(&[reason]).inc_by(closed.len() as u64);
            self.change_registry(|registry| closed.iter().for_each(|mailbox| registry.remove_all(mailbox.id)));
        }
    }

    fn change(&self, change: SubscriptionChange) -> Result<ChangeOutcome, SubscriptionLimit> {
        let SubscriptionChange { mailbox, topic, subscribes, names } = change;
        let limit = self.unread.limit() / 2;
        self.change_registry(|registry| {
            let names = if names.is_empty() { registry.names_of(mailbox.id, topic) } else { names };
            if subscribes && registry.bytes + names.iter().map(|name| Registry::bytes_of(name)).sum::<usize>() > limit {
                return Err(SubscriptionLimit(limit));
            }
            let apply = |name| {
                if subscribes {
                    registry.add(&mailbox, topic, &name)
                } else {
                    registry.remove(mailbox.id, topic, &name)
                }
                (name, registry.counts(mailbox.id))
            };
            Ok(ChangeOutcome { confirmations: names.into_iter().map(apply).collect(), last_run: self.last_run })
        })
    }

    fn change_registry<T>(&self, change: impl FnOnce(&mut Registry) -> T) -> T {
        let mut registry = self.shared.registry.write();
        let result = change(&mut registry);
        self.shared.has_subscribers.store(registry.mailboxes().len() > 0, Ordering::Release);
        self.shared.has_event_subscribers.store(registry.event_names > 0, Ordering::Release);
        result
    }
}

/// Returns the next job. Merges consecutive `Deliver` jobs, so that each [`MessageRun`] has many messages under load. If it
/// receives another kind of job meanwhile, it stores that job in `ahead` for the next call.
fn next_job(jobs: &mpsc::Receiver<Job>, ahead: &mut Option<Job>) -> Option<Job> {
    let mut job = ahead.take().or_else(|| jobs.recv().ok())?;
    while let Job::Deliver(messages, reservation) = &mut job
        && reservation.counted() < RUN_BYTES
    {
        match jobs.try_recv().ok() {
            Some(Job::Deliver(more, own)) => {
                messages.extend(more);
                reservation.grow(own.counted());
            }
            other => {
                *ahead = other;
                break;
            }
        }
    }
    Some(job)
}
