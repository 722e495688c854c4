//! The subscriptions of all connections, indexed by name and by connection.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use causeway_node::Glob;
use causeway_protocol::types::Message;

use super::mailbox::Mailbox;

/// The memory of a subscription, without its name.
const SUBSCRIPTION_BYTES: usize = 160;
/// The channels of all keyspace notifications begin with this.
const EVENT_PREFIX: &[u8] = b"__key";

pub(super) type Name = Arc<[u8]>;
/// Mailboxes by the id of their connection.
pub(super) type Audience = BTreeMap<u64, Arc<Mailbox>>;

/// The kind of a subscription. Each kind has a separate namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Topic {
    Channel,
    Pattern,
    ShardChannel,
}

impl Topic {
    const ALL: [Self; 3] = [Self::Channel, Self::Pattern, Self::ShardChannel];

    pub(super) fn of(message: &Message) -> Self {
        if message.is_sharded { Self::ShardChannel } else { Self::Channel }
    }

    fn may_match_events(self, name: &[u8]) -> bool {
        match self {
            Self::Channel => name.starts_with(EVENT_PREFIX),
            Self::Pattern => Glob::checked(name).prefix().iter().zip(EVENT_PREFIX).all(|(own, event)| own == event),
            Self::ShardChannel => false,
        }
    }
}

#[derive(Default)]
pub(crate) struct Registry {
    /// Indexed by [`Topic`].
    audiences: [HashMap<Name, Audience>; 3],
    /// The subscriptions of each connection, by its id. A connection without subscriptions has no entry.
    subscribers: BTreeMap<u64, Subscriptions>,
    pub(super) bytes: usize,
    /// How many of the subscribed channels and patterns could match a keyspace notification.
    pub(super) event_names: usize,
}

struct Subscriptions {
    mailbox: Arc<Mailbox>,
    /// Indexed by [`Topic`].
    names: [BTreeSet<Name>; 3],
}

impl Registry {
    pub(crate) fn names(&self, topic: Topic) -> impl ExactSizeIterator<Item = &Name> {
        self.audiences[topic as usize].keys()
    }

    pub(crate) fn subscribers_of(&self, topic: Topic, name: &[u8]) -> usize {
        self.audiences[topic as usize].get(name).map_or(0, Audience::len)
    }

    /// Returns how many subscriptions at this node match a message.
    pub(crate) fn deliveries_of(&self, message: &Message) -> usize {
        self.audiences_of(message).map(|(_, audience)| audience.len()).sum()
    }

    /// Iterates over the subscriptions that match a message, each with its pattern if it has one.
    pub(super) fn audiences_of(&self, message: &Message) -> impl Iterator<Item = (Option<&Name>, &Audience)> {
        let direct = self.audiences[Topic::of(message) as usize].get(&message.channel);
        let patterns = self.audiences[Topic::Pattern as usize].iter().take_while(|_| !message.is_sharded);
        let matching = patterns.filter(|(pattern, _)| Glob::checked(pattern).matches(&message.channel));
        direct.map(|audience| (None, audience)).into_iter().chain(matching.map(|(name, it)| (Some(name), it)))
    }

    pub(super) fn mailboxes(&self) -> impl ExactSizeIterator<Item = &Arc<Mailbox>> {
        self.subscribers.values().map(|subscriptions| &subscriptions.mailbox)
    }

    /// Returns a connection's number of subscriptions, by topic.
    pub(super) fn counts(&self, id: u64) -> [usize; 3] {
        self.subscribers.get(&id).map_or([0; 3], |own| own.names.each_ref().map(BTreeSet::len))
    }

    pub(super) fn names_of(&self, id: u64, topic: Topic) -> Vec<Name> {
        self.subscribers.get(&id).map_or_else(Vec::new, |own| own.names[topic as usize].iter().cloned().collect())
    }

    pub(super) fn bytes_of(name: &[u8]) -> usize {
        SUBSCRIPTION_BYTES + name.len()
    }

    pub(super) fn add(&mut self, mailbox: &Arc<Mailbox>, topic: Topic, name: &Name) {
        let new = || Subscriptions { mailbox: mailbox.clone(), names: Default::default() };
        if self.subscribers.entry(mailbox.id).or_insert_with(new).names[topic as usize].insert(name.clone()) {
            let audience = self.audiences[topic as usize].entry(name.clone()).or_default();
            self.event_names += usize::from(audience.is_empty() && topic.may_match_events(name));
            self.bytes += Self::bytes_of(name);
            audience.insert(mailbox.id, mailbox.clone());
        }
    }

    pub(super) fn remove(&mut self, id: u64, topic: Topic, name: &[u8]) {
        let audiences = &mut self.audiences[topic as usize];
        let (Some(own), Some(audience)) = (self.subscribers.get_mut(&id), audiences.get_mut(name)) else { return };
        if own.names[topic as usize].remove(name) {
            self.bytes -= Self::bytes_of(name);
            audience.remove(&id);
        }
        if audience.is_empty() {
            audiences.remove(name);
            self.event_names -= usize::from(topic.may_match_events(name));
        }
        if own.names.iter().all(BTreeSet::is_empty) {
            self.subscribers.remove(&id);
        }
    }

    pub(super) fn remove_all(&mut self, id: u64) {
        for topic in Topic::ALL {
            self.names_of(id, topic).iter().for_each(|name| self.remove(id, topic, name));
        }
    }
}
