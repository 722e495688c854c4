//! Notices: what a connection sends unasked, except the messages of channels. Notices are the invalidations of
//! [tracking](crate::tracking), and the lines of [`MONITOR`](crate::connection::monitor).
//!
//! Any thread may add one to a connection's queue. The connection's socket takes them when its client has read the earlier bytes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use causeway_net::security::auth::Grant;
use causeway_util::budget::{Budget, Lease};
use parking_lot::Mutex;

use super::session::ClientSession;
use crate::limits::memory::ALLOWANCE_BYTES;
use crate::wire::reply::{Reply, ReplyBuffer, Resp};

/// The channel on which a client of RESP2 gets the invalidations of another connection.
const INVALIDATIONS: &str = "__redis__:invalidate";

pub(crate) enum Notice {
    /// The names of keys, and the token that may hear of them.
    Invalidation(Vec<Arc<[u8]>>, Option<Arc<Grant>>),
    InvalidationOfAll,
    /// The connection with this id has ended, so it can't take this one's invalidations.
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

/// Encodes notices for a connection's present session. Its token may differ from the one for which they were made.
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
            // A null invalidates all keys. So a receiver with another token learns no names, and keeps no stale copy.
            Notice::Invalidation(..) | Notice::InvalidationOfAll => Reply::Null,
        };
        // As in Redis, a client that could not tell the notice from a reply gets none.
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
    content: Mutex<Option<(Vec<Notice>, Lease)>>,
}

impl NoticeQueue {
    pub(crate) fn is_empty(&self) -> bool {
        !self.has_notices.load(Ordering::Acquire)
    }

    /// Returns `false` if the budget has no room. The queue is then empty.
    pub(crate) fn push(&self, notice: Notice, budget: &Arc<Budget>) -> bool {
        let mut content = self.content.lock();
        let (notices, lease) = content.get_or_insert_with(|| (Vec::new(), budget.lease(0)));
        let bytes = lease.counted() + notice.memory_bytes();
        lease.resize(bytes);
        // A short queue always fits, so that slow clients can't make a fast one lose its notices.
        let fits = bytes <= ALLOWANCE_BYTES || budget.used() <= budget.capacity();
        notices.push(notice);
        content.take_if(|_| !fits);
        self.has_notices.store(fits, Ordering::Release);
        fits
    }

    /// Empties the queue, and returns its notices. The caller must keep the lease until they are sent.
    pub(crate) fn take(&self) -> Option<(Vec<Notice>, Lease)> {
        let mut content = self.content.lock();
        self.has_notices.store(false, Ordering::Release);
        content.take()
    }
}
