//! The messages that a subscriber has not been sent yet. All mailboxes share one copy of each message.

use std::collections::VecDeque;
use std::sync::Arc;

use causeway_protocol::types::Message;
use causeway_util::budget::Reservation;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::registry::{Name, Topic};
use crate::limits::memory::ALLOWANCE_BYTES;
use crate::wire::reply::{ReplyBuffer, Resp};

/// Consecutive messages of one channel.
pub(super) struct MessageRun {
    /// The sequence number of this group of messages. The dispatcher numbers the groups of all channels in the order of delivery.
    pub(super) number: u64,
    /// Never empty.
    pub(super) messages: Vec<Message>,
    /// Reserves the memory of the messages, and of the references to them in all mailboxes.
    pub(super) _memory: Reservation,
}

pub(super) struct Delivery {
    pub(super) run: Arc<MessageRun>,
    pub(super) pattern: Option<Name>,
}

pub(crate) struct Mailbox {
    /// The id of the connection.
    pub(crate) id: u64,
    /// Notified when the mailbox stops being empty, and when it is closed.
    pub(crate) changed: Notify,
    content: Mutex<MailboxContent>,
}

#[derive(Default)]
struct MailboxContent {
    deliveries: VecDeque<Delivery>,
    /// The index of the next message to send in the first of `deliveries`, and how many bytes of its payload were already sent.
    message: usize,
    offset: usize,
    is_closed: bool,
}

/// The error of a mailbox that was closed because its subscriber has missed messages.
pub(crate) struct MailboxClosed;

impl Mailbox {
    pub(crate) fn new(id: u64) -> Arc<Self> {
        Arc::new(Self { id, changed: Notify::new(), content: Mutex::default() })
    }

    pub(super) fn push(&self, delivery: Delivery) {
        let mut content = self.content.lock();
        if content.is_closed {
            return;
        }
        content.deliveries.push_back(delivery);
        if content.deliveries.len() == 1 {
            drop(content);
            self.changed.notify_one();
        }
    }

    pub(crate) fn close(&self) {
        *self.content.lock() = MailboxContent { is_closed: true, ..MailboxContent::default() };
        self.changed.notify_one();
    }

    /// Returns the sequence numbers of the first and the last [`MessageRun`] in the mailbox; `None` if the mailbox is empty.
    pub(crate) fn numbers(&self) -> Result<Option<(u64, u64)>, MailboxClosed> {
        let content = self.content.lock();
        let ends = content.deliveries.front().zip(content.deliveries.back());
        if content.is_closed {
            Err(MailboxClosed)
        } else {
            Ok(ends.map(|(one, last)| (one.run.number, last.run.number)))
        }
    }

    /// Encodes and removes the next few KiB of messages. Takes only those whose [`MessageRun::number`] is at most `through`. Also
    /// returns whether the bytes end in the middle of a message.
    pub(crate) fn take(&self, through: u64, resp: Resp) -> (Vec<u8>, bool) {
        let mut guard = self.content.lock();
        let mut output = ReplyBuffer::new();
        let MailboxContent { deliveries, message, offset, .. } = &mut *guard;
        let has_capacity = |output: &ReplyBuffer| output.bytes.len() < ALLOWANCE_BYTES;
        while has_capacity(&output)
            && let Some(delivery) = deliveries.front().filter(|delivery| delivery.run.number <= through)
        {
            let head = delivery.head(resp);
            while has_capacity(&output)
                && let Some(Message { payload, .. }) = delivery.run.messages.get(*message)
            {
                if *offset == 0 {
                    output.bytes.extend_from_slice(&head);
                    output.begin_string(payload.len());
                }
                let end = payload.len().min(*offset + ALLOWANCE_BYTES);
                output.bytes.extend_from_slice(&payload[*offset..end]);
                *offset = end;
                if end == payload.len() {
                    output.bytes.extend_from_slice(b"\r\n");
                    (*message, *offset) = (*message + 1, 0);
                }
            }
            if *message == delivery.run.messages.len() {
                deliveries.pop_front();
                *message = 0;
            }
        }
        deliveries.shrink_to(4 * deliveries.len().max(1));
        (output.bytes, *offset > 0)
    }
}

impl Delivery {
    /// Returns the encoded bytes that precede the payload of each of these messages: the header of a RESP push, the kind of
    /// message, any pattern, and the channel.
    fn head(&self, resp: Resp) -> Vec<u8> {
        let first = &self.run.messages[0];
        let mut head = ReplyBuffer::new();
        let topic = if self.pattern.is_some() { Topic::Pattern } else { Topic::of(first) };
        head.begin_push(3 + usize::from(self.pattern.is_some()), resp);
        head.string(b'$', [b"message".as_slice(), b"pmessage", b"smessage"][topic as usize]);
        self.pattern.iter().chain([&first.channel]).for_each(|name| head.string(b'$', name));
        head.bytes
    }
}
