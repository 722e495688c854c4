//! A *notice* is an invalidation of [tracking](crate::tracking), or a line of [`MONITOR`](super::monitors). The node
//! sends notices without a request, like pub/sub messages, but they take another path.
//!
//! Any thread may add a notice to a connection's queue. The connection's socket takes the notices once its client has
//! read the earlier output.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use causeway_net::security::auth::Grant;
use causeway_util::budget::{Budget, Reservation};
use parking_lot::Mutex;

use super::session::ClientSession;
use crate::limits::memory::ALLOWANCE_BYTES;
use crate::wire::reply::{Reply, ReplyBuffer, Resp};

/// The channel on which a RESP2 client gets the invalidations that another connection redirects to it.
const INVALIDATIONS: &str = "__redis__:invalidate";

pub(crate) enum Notice {
    /// The names of changed keys, and the token that may read them.
    Invalidation(Vec<Arc<[u8]>>, Option<Arc<Grant>>),
    InvalidationOfAll,
    /// The connection with this id was the target of this connection's invalidations, and has closed.
    BrokenRedirect(u64),
    Command(Arc<str>),
}

impl Notice {
    pub(crate) fn memory_bytes(&self) -> usize {
        const NAME_BYTES: usize = 48;
        let content = match self {
            Self::Invalidation(names, _) => names.iter().map(|name| NAME_BYTES + name.len()).sum(),
            Self::InvalidationOfAll | Self::BrokenRedirect(_) => 0,
            Self::Command(line) => line.len(),
        };
        2 * size_of::<Self>() + content
    }
}

/// Encodes notices according to the connection's current state (`session`). The connection's token may have changed since the
/// notices were queued.
pub(crate) fn encode(notices: Vec<Notice>, session: &ClientSession) -> Vec<u8> {
    let mut to = ReplyBuffer::new();
    for notice in notices {
        let keys = match notice {
            Notice::Command(line) if session.is_monitor => {
                to.line(b'+', line.as_bytes());
                continue;
            }
            Notice::BrokenRedirect(id) if session.resp == Resp::Three => {
                push(&mut to, &["tracking-redir-broken".into(), id.cast_signed().into()], session);
                continue;
            }
            Notice::Command(_) | Notice::BrokenRedirect(_) => continue,
            Notice::Invalidation(names, grant) if grant == session.grant => Reply::array(names),
            // A null tells the client to invalidate all keys. It also replaces a list of keys that was meant for another token, so
            // that the client drops its stale copies without learning names that it may not read.
            Notice::Invalidation(..) | Notice::InvalidationOfAll => Reply::Null,
        };
        // As in Redis, a RESP2 client without subscriptions gets no invalidation, because it could not tell that from a reply.
        if session.resp == Resp::Three {
            push(&mut to, &["invalidate".into(), keys], session);
        } else if session.is_subscribed() {
            push(&mut to, &["message".into(), INVALIDATIONS.into(), keys], session);
        }
    }
    to.bytes
}

fn push(to: &mut ReplyBuffer, items: &[Reply], session: &ClientSession) {
    to.begin_push(items.len(), session.resp);
    items.iter().for_each(|item| to.push(item, session.resp));
}

#[derive(Default)]
pub(crate) struct NoticeQueue {
    /// Whether the queue has notices. A connection can check this without the lock.
    has_notices: AtomicBool,
    content: Mutex<Option<(Vec<Notice>, Reservation)>>,
}

impl NoticeQueue {
    pub(crate) fn is_empty(&self) -> bool {
        !self.has_notices.load(Ordering::Acquire)
    }

    /// Appends a notice. If the budget is exhausted, drops all queued notices and returns `false`.
    pub(crate) fn push(&self, notice: Notice, budget: &Arc<Budget>) -> bool {
        let mut content = self.content.lock();
        let (notices, reservation) = content.get_or_insert_with(|| (Vec::new(), budget.new_reservation(0)));
        let bytes = reservation.counted() + notice.memory_bytes();
        reservation.resize(bytes);
        // A short queue is accepted even if the shared budget is full, so that slow clients can't make a fast one lose its notices.
        let fits = bytes <= ALLOWANCE_BYTES || budget.used() <= budget.capacity();
        notices.push(notice);
        content.take_if(|_| !fits);
        self.has_notices.store(fits, Ordering::Release);
        fits
    }

    /// Empties the queue, and returns its notices. The caller must keep the reservation until they are sent.
    pub(crate) fn take(&self) -> Option<(Vec<Notice>, Reservation)> {
        let mut content = self.content.lock();
        self.has_notices.store(false, Ordering::Release);
        content.take()
    }
}
