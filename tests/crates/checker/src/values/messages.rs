//! Checks what the subscribers of each process hear. Which messages a process owes follows from the ops that appear on its
//! volume while it runs.

use std::collections::BTreeMap;

use super::journal::{Clock, MessageId, Millis};
use super::op_set::OpSet;
use super::{Findings, MINUTE};

/// Older messages are late.
const MAX_AGE: Millis = MINUTE;

#[derive(Default)]
pub(super) struct Audience {
    messages: BTreeMap<MessageId, Published>,
    /// For each machine, its running process.
    listeners: BTreeMap<usize, Listener>,
}

#[derive(Clone)]
pub(super) struct Published {
    pub(super) op: usize,
    pub(super) machine: usize,
    pub(super) clock: Clock,
    /// The ops that the publisher had, and the message's own.
    pub(super) past: OpSet,
}

#[derive(Default)]
struct Listener {
    /// The ops whose messages were heard or dropped, or which came without them: from the disk, or in a state.
    done: OpSet,
    /// The ops that it accepted itself.
    own: OpSet,
    dropped: u64,
}

impl Audience {
    pub(super) fn published(&mut self, ids: &[MessageId], published: &Published) {
        self.listeners.entry(published.machine).or_default().own.insert(published.op);
        self.messages.extend(ids.iter().map(|id| (*id, published.clone())));
    }

    pub(super) fn started(&mut self, machine: usize, held: OpSet) {
        self.listeners.insert(machine, Listener { done: held, ..Listener::default() });
    }

    pub(super) fn installed(&mut self, machine: usize, held: &OpSet) {
        self.listeners.entry(machine).or_default().done.insert_all(held);
    }

    /// Checks the messages that one input delivered, while readers saw the ops `held`.
    pub(super) fn heard(&mut self, heard: &[MessageId], dropped: u64, clock: Clock, held: &OpSet, to: &mut Findings) {
        let listener = self.listeners.entry(to.machine).or_default();
        for (index, id) in heard.iter().enumerate() {
            let Published { op, past, .. } = &self.messages[id];
            let is_first = !listener.done.has(*op) && !heard[..index].contains(id);
            to.require("messages-once", is_first, || format!("message {id} was heard again, or from an earlier op"));
            to.require("messages-readable", held.includes(past), || format!("message {id} came before a write"));
            // An id is greater than those of all messages in its past.
            let overtaken = heard[index..].iter().find(|later| *later < id && past.has(self.messages[later].op));
            to.require("messages-in-order", overtaken.is_none(), || format!("message {id} overtook {overtaken:?}"));
        }
        for (id, published) in self.messages.iter().filter(|(_, it)| held.has(it.op) && !listener.done.has(it.op)) {
            let age = clock.now.saturating_sub(published.clock.now);
            let is_late = age > MAX_AGE && !listener.own.has(published.op);
            if heard.contains(id) {
                // A node whose time no majority has confirmed may doubt it, and let the message pass.
                let is_sure = clock.max_behind.is_some() && published.clock.max_behind.is_some();
                to.require("late-messages", !(is_late && is_sure), || format!("message {id} was {age} ms old"));
            } else {
                to.require("messages-arrive", is_late, || format!("message {id} was lost at the age of {age} ms"));
                listener.dropped += 1;
            }
        }
        to.compare("late-messages", "the number of dropped messages", dropped, listener.dropped);
        listener.done.insert_all(held);
    }
}
