//! The session of a connection: all state that its commands change.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use causeway_net::security::auth::{ClientAccess, Grant, Scope};
use causeway_node::Waiter;
use causeway_protocol::causality::Dot;
use causeway_protocol::format::forwarding::AbsentKeys;
use causeway_protocol::types::{Key, KeyVersion, Span, StreamId};
use causeway_util::budget::Reservation;
use tokio::time::Instant;

use super::tracking_options::TrackingOptions;
use crate::wire::reply::Resp;

/// A connection's `ClientSession`, copied on write. So a refused batch leaves the original unchanged, and most batches copy
/// nothing.
#[derive(Clone, Default)]
pub(crate) struct SharedSession(Arc<ClientSession>);

impl SharedSession {
    pub(crate) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl From<ClientSession> for SharedSession {
    fn from(session: ClientSession) -> Self {
        Self(session.into())
    }
}

impl Deref for SharedSession {
    type Target = ClientSession;

    fn deref(&self) -> &ClientSession {
        &self.0
    }
}

impl DerefMut for SharedSession {
    fn deref_mut(&mut self) -> &mut ClientSession {
        Arc::make_mut(&mut self.0)
    }
}

/// The state of a connection that commands change.
#[derive(Clone, Default)]
pub(crate) struct ClientSession {
    pub(crate) id: u64,
    pub(crate) resp: Resp,
    pub(crate) database: usize,
    pub(crate) name: Option<Arc<str>>,
    pub(crate) library: Option<Arc<ClientLibrary>>,
    pub(crate) is_authenticated: bool,
    /// `None` before `AUTH`, and on a node without tokens.
    pub(crate) grant: Option<Arc<Grant>>,
    pub(crate) watched: Option<Arc<Watchlist>>,
    /// Whether the client has sent `SCRIPT DEBUG`. It then expects the writes of its scripts to be undone, so the node
    /// runs none.
    pub(crate) wants_debugger: bool,
    /// The ops for which `WAIT` waits: the op of the last write. If that write changed nothing, all ops that it could read.
    pub(crate) last_write: Arc<[Dot]>,
    /// The numbers of subscriptions, by [topic](crate::pubsub::Topic).
    pub(crate) subscriptions: [usize; 3],
    /// Whether the client has subscribed to a channel of Sentinel.
    pub(crate) is_sentinel_subscriber: bool,
    pub(crate) unfinished: Option<UnfinishedCommand>,
    pub(crate) reply_mode: ReplyMode,
    pub(crate) tracking: Option<Arc<TrackingOptions>>,
    /// Whether `CLIENT CACHING` applies to the next command or transaction.
    pub(crate) has_chosen_caching: bool,
    pub(crate) is_monitor: bool,
    /// Set by `CLIENT NO-TOUCH`: the client's reads don't count as uses for eviction.
    pub(crate) has_no_touch: bool,
    /// Set by `CLIENT NO-EVICT`, but only reported. The node still closes a slow reader, because other clients wait for its memory.
    pub(crate) has_no_evict: bool,
    /// Whether the connection must close without another reply: its own client has killed it, the outcome of a write is unknown, or
    /// a batch was abandoned.
    pub(crate) is_killed: bool,
}

/// The mode that a client has chosen with `CLIENT REPLY`.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum ReplyMode {
    #[default]
    On,
    Off,
    /// Skips the replies to `CLIENT REPLY SKIP` itself and to the next command.
    SkipTwo,
    SkipOne,
}

/// The state of a command that has no reply yet. Such a command is the last one of its batch, and the next batch calls the command
/// again.
#[derive(Clone)]
pub(crate) enum UnfinishedCommand {
    /// A flush that takes several ops. Holds the last key that it has visited.
    Flush(Key),
    /// A `FLUSHDB` or `FLUSHALL` that has written the last of its several ops, and only has to reply.
    Flushed,
    /// A delete of elements that takes several ops. Holds the ranges that remain to delete, and the number of elements removed so
    /// far.
    Delete(Arc<[Span]>, u64),
    /// A command for a consumer group that takes several ops. Holds the number of pending entries removed so far.
    GroupChange(usize),
    Pop(Arc<BlockedPop>),
}

pub(crate) struct BlockedPop {
    pub(crate) waiter: Waiter,
    pub(crate) deadline: Instant,
    /// For `XREAD`, the id after which it reads each key.
    pub(crate) last_ids: Vec<StreamId>,
    pub(crate) _reservation: Reservation,
}

/// The name and version that a library has sent with `CLIENT SETINFO`.
#[derive(Clone, Default)]
pub(crate) struct ClientLibrary {
    pub(crate) name: String,
    pub(crate) version: String,
}

#[derive(Clone, Default)]
pub(crate) struct Watchlist {
    pub(crate) keys: BTreeMap<Key, KeyVersion>,
    /// The watched keys that had no value at `WATCH`.
    pub(crate) absent: Vec<AbsentKeys>,
    pub(crate) memory_bytes: usize,
    pub(crate) reservation: Option<Arc<Reservation>>,
}

impl ClientSession {
    pub(crate) fn new(id: u64, access: &ClientAccess) -> Self {
        Self { id, is_authenticated: access.tokens().is_none(), ..Self::default() }
    }

    pub(crate) fn has(&self, scope: Scope) -> bool {
        self.grant.as_ref().is_none_or(|grant| grant.has(scope))
    }

    /// Whether the token may read all keys, which `MONITOR` requires.
    pub(crate) fn may_monitor(&self) -> bool {
        self.grant.as_ref().is_none_or(|grant| grant.has(Scope::Read) && grant.is_for(""))
    }

    /// Clears the unfinished command, and returns its state if it is a blocking command that has waited.
    pub(crate) fn take_blocked(&mut self) -> Option<Arc<BlockedPop>> {
        if let UnfinishedCommand::Pop(blocked) = self.unfinished.take()? { Some(blocked) } else { None }
    }

    /// Whether a command has written some of its ops, and has more to write.
    pub(crate) fn is_partly_written(&self) -> bool {
        use UnfinishedCommand::{Delete, Flush, Flushed, GroupChange};
        matches!(self.unfinished, Some(Flush(_) | Flushed | Delete(..) | GroupChange(_)))
    }

    /// Whether the connection must recognize its own writes by their dot, as tracking with `NOLOOP` does.
    pub(crate) fn needs_own_op(&self) -> bool {
        self.tracking.as_ref().is_some_and(|options| options.skips_own_writes)
    }

    pub(crate) fn skips_reply(&self) -> bool {
        self.reply_mode == ReplyMode::SkipOne
    }

    /// Counts one suppressed reply towards `CLIENT REPLY SKIP`, and turns replies on again after the last one to skip.
    pub(crate) fn record_skipped_replies(&mut self) {
        match self.reply_mode {
            ReplyMode::SkipTwo => self.reply_mode = ReplyMode::SkipOne,
            ReplyMode::SkipOne => self.reply_mode = ReplyMode::On,
            ReplyMode::On | ReplyMode::Off => {}
        }
    }

    pub(crate) fn is_subscribed(&self) -> bool {
        self.subscriptions != [0; 3]
    }

    /// Whether the client has subscriptions in RESP2. It may then send only a few commands, because replies look like messages.
    pub(crate) fn is_in_subscriber_mode(&self) -> bool {
        self.is_subscribed() && self.resp == Resp::Two
    }
}
