//! Messages: records in the journal what the subscribers of each process hear. Each message has a number as its payload.

use causeway_checker::values::journal::{Fact, MessageId};
use causeway_protocol::replica::{Effect, Visible};
use causeway_protocol::types::Message;

use super::World;

pub(super) fn message(channel: &str, id: MessageId) -> Message {
    Message { channel: channel.as_bytes().into(), payload: id.to_be_bytes().into(), is_sharded: id.is_multiple_of(5) }
}

pub(super) fn id_of(message: &Message) -> MessageId {
    MessageId::from_be_bytes(message.payload[..].try_into().expect("a payload is a number"))
}

impl World {
    /// Records that subscribers begin to listen, or are told of a loss. Does nothing in a schedule without messages.
    pub(super) fn journal_listener(&mut self, machine: usize, fact: Fact) {
        if self.settings.has_messages {
            self.observe(machine, &self.machines[machine].volume.vector(), fact);
        }
    }

    /// Records the messages that an input delivered; after a commit, also if there are none.
    pub(super) fn journal_messages(&mut self, machine: usize, is_commit: bool, effects: &[Effect]) {
        let mut messages = Vec::new();
        for effect in effects {
            if let Effect::Visible(visible) = effect
                && !visible.op.messages().is_empty()
            {
                self.count_messages(machine, visible);
                messages.extend(visible.messages().iter().map(id_of));
            }
        }
        if is_commit || !messages.is_empty() {
            let dropped = self.machines[machine].process.as_ref().expect("it runs").replica.view().late_messages;
            self.journal_listener(machine, Fact::Heard { clock: self.clock(machine), messages, dropped });
        }
    }

    fn count_messages(&mut self, machine: usize, Visible { op, from, is_late, .. }: &Visible) {
        let (coverage, machine) = (&mut self.record.coverage, &self.machines[machine]);
        coverage.count(if op.entries.is_empty() { "op with messages only" } else { "op with entries and messages" });
        coverage.count_if(*is_late, "late message dropped");
        let is_undated = op.publication.as_ref().is_some_and(|publication| publication.at.is_none());
        coverage.count_if(is_undated, "message published in disputed time");
        if let (Some(from), false) = (from, is_late) {
            let has_state = machine.process.as_ref().is_some_and(|process| process.replica.view().installations > 0);
            coverage.count_if(*from != op.dot.origin.node, "forwarded message heard");
            coverage.count_if(has_state, "message heard after an installation");
            coverage.count_if(machine.skew_ms.abs() > 60_000, "message heard despite a wrong clock");
            coverage.count_if(op.dot.origin.node == machine.node, "own message came back from a peer");
        }
    }
}
