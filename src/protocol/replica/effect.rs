//! The inputs that a replica takes, and the effects that it returns. It has no other kinds of either. The *caller* is the code that
//! runs the replica: it passes the inputs to [`Replica::handle`](super::Replica::handle), and performs the effects.

use std::sync::Arc;

use super::Unreadable;
use super::caches::{CacheCapacity, SyncedOps};
use super::cluster_id::ClusterId;
use super::idempotency::KeyedOps;
use super::invalidation::Suspects;
use super::message::{Push, PushAnswer, Rejection};
use super::op::{Op, TraceContext};
use super::sessions::KeyEnding;
use crate::causality::{Ancestry, CausalContext, Dot, Hlc, NodeId, Origin, VersionVector, WallMs};
use crate::types::{
    Change, ChangeError, DeleteMask, Entry, Key, KeySummary, Message, NameRange, Number, RecordChange, Siblings,
};

/// Milliseconds since the process started; never goes back. The code around the replica supplies it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MonoMs(pub u64);

impl MonoMs {
    /// Returns the milliseconds from `earlier` to `self`; 0 if `earlier` is not earlier.
    pub fn since(self, earlier: MonoMs) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

/// The time of an input, on the monotonic clock and on the wall clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// The monotonic clock, which measures intervals.
    pub mono: MonoMs,
    /// This node's wall clock.
    pub wall: WallMs,
}

/// Identifies a request that waits for an answer. The code that runs the replica chooses the number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// A configured peer: its index in the configured list without this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub usize);

/// An event that the replica must handle, such as a client's write or the end of a commit.
#[derive(Clone, Debug)]
pub enum Input {
    /// A client sent a write.
    Write { request: RequestId, write: Write },
    /// A peer sent a push to this node.
    Push { request: RequestId, push: Push },
    /// The consensus group has committed these ops of a [tentative entry](super::TentativeEntry). The replica does not acknowledge
    /// this input, so the caller passes the ops again until the view includes them.
    Committed {
        primary: NodeId,
        ops: Vec<Arc<Op>>,
        /// Whether the ops may be applied before they are synced, because the caller delivers them again after a power failure.
        may_skip_sync: bool,
    },
    /// A peer answered a push that [`Effect::Send`] requested.
    Answered {
        link: LinkId,
        /// The last op of each origin that the push carried.
        carried: Vec<Dot>,
        answer: PushAnswer,
    },
    /// A push that [`Effect::Send`] requested has failed: it could not be sent, got no answer in time, or was rejected.
    SendFailed { link: LinkId, rejection: Option<Rejection> },
    /// A peer answered a chunk of a state transfer, which this node sent because of an [`Effect::Send`].
    ChunkAnswered {
        link: LinkId,
        /// The peer's answer to the push that accompanies the chunk. That push has no ops.
        answer: PushAnswer,
        /// Whether the peer used the chunk. If not, the peer is busy with another node's state or with earlier chunks, or the chunk
        /// does not continue the records that the peer has. This node then waits before it offers the next chunk.
        accepted: bool,
    },
    /// The log was trimmed. It no longer contains the ops that `log_start_vector` includes.
    Trimmed { log_start_vector: VersionVector },
    /// A state transfer has finished: the store has merged a peer's keys into its own, and the replica must continue from the
    /// result. Valid only while all staged ops are persisted.
    Installed(Box<InstalledState>),
    /// Whether stored keys are damaged, so that this node needs a state transfer from a peer.
    WantsState(bool),
    /// Everything appended up to this position of the log is durable.
    Persisted { through: u64 },
    /// Like `Persisted`, for a commit that did not [need a sync](super::Replica::needs_sync) and has skipped it.
    Stored { through: u64 },
    /// A sync of the log that ran on its own, and not as a part of a commit, has finished.
    Synced(SyncedOps),
    /// The free space for caches on this node's disk has changed.
    CacheCapacity(CacheCapacity),
    /// A [search](super::View::suspect_search) for possibly stale values in caches has found these keys. Like a write or a push, this
    /// input may stage ops.
    FoundSuspects(Vec<Key>),
    /// The [search](super::View::suspect_search) for these possibly stale values has finished. The caller has already passed all keys that
    /// it found to the replica, as [`Input::FoundSuspects`].
    Searched(Suspects),
    /// A commit failed. Ops appended but not persisted are lost to this process, though a restart may bring them back.
    /// Nothing more may be appended.
    PersistFailed,
    /// A sample of the round-trip time to a peer: the peer answered a digest after `took_ms`. The caller passes this input to the
    /// replica at once, whereas [`Input::Answered`] must wait for the outcomes of earlier pushes. Without such samples, the replica
    /// sends the peer only one push at a time.
    RoundTrip { link: LinkId, took_ms: u64 },
    /// A request waits for a new peer state from this peer. As soon as the link allows, the replica sends the peer ops or a digest.
    Ask { link: LinkId },
    /// A client waits until peers have this node's ops, so replicate faster. For the next [`HURRY_MS`](super::HURRY_MS), no link
    /// delays a push to batch more ops. For one digest interval, the replica sends digests more often to each peer that has ops in
    /// its [delivery buffer](super::delivery).
    Hurry,
    /// This node relays calls of the consensus group between peers that don't reach each other, and these calls wait for ops. For
    /// the next second, this node forwards the ops that other nodes wrote without the usual delay.
    Relaying,
    /// The body of a push or a chunk has been arriving for a while, and is not complete yet. Its sender is not known yet, so every
    /// peer whose ops this node waits for counts as still sending, and not as [stalled](super::PeerFlow::Stalled).
    SlowPush,
    /// An operator has ended the [loading](super::loading).
    EndLoading,
    /// The caller has generated and stored this cluster id, as [`View::makes_cluster_id`](super::View::makes_cluster_id) asked it to.
    ClusterId(ClusterId),
    /// Time has passed. The caller must pass this input at the time that [`Replica::due`](super::Replica::due) returns.
    Tick,
    /// Do the next round of the [deferred work](super::Replica::has_deferred_work). Like a write or a push, this may stage ops.
    Resume,
}

/// An action that the replica asks its caller to perform. The caller performs the effects in order.
#[derive(Clone, Debug)]
#[must_use]
pub enum Effect {
    /// Make this op durable, then feed [`Input::Persisted`]. Ops are persisted in order. Several may share a commit,
    /// which also stores the [`Checkpoint`] of the last one, atomically.
    Append(Append),
    /// A peer waits until the visible ops are on the disk. Sync the log, then feed [`Input::Synced`].
    Sync,
    /// Send the response to a client's write.
    Written { request: RequestId, outcome: Result<AcceptedWrite, WriteError> },
    /// Answer a peer's push.
    Pushed { request: RequestId, outcome: Result<PushAnswer, Rejection> },
    /// Send a push to a peer, with ops from the log or a chunk of a state transfer. Then report the outcome to the replica exactly
    /// once, as [`Input::Answered`], [`Input::ChunkAnswered`] or [`Input::SendFailed`]. [Several
    /// pushes](super::ReplicaOptions::max_in_flight) to one peer may be in flight at once. They may overtake each other, but the
    /// caller must report their outcomes in the order of the effects.
    Send(SendOrder),
    /// An op became visible on this node.
    Visible(Visible),
    /// A peer state shows that the peer has received more of this node's own ops.
    Acknowledged {
        peer: NodeId,
        /// The ops that the peer has newly received. This node wrote all of them, in this or an earlier incarnation.
        ops: Vec<OpRange>,
        /// Whether the peer got them by state transfer.
        by_state: bool,
    },
    /// A peer stopped answering or answers again. Reported once for each change.
    Peer { link: LinkId, node: Option<NodeId>, change: PeerChange },
    /// A duplicate node id, this node's or another's, was detected or is gone. Reported once for each change.
    DuplicateId { node: NodeId, seen: bool },
    /// A node of this cluster that is not in this node's list of members has pushed for the first time since the start. The push
    /// was accepted.
    UnknownMember { node: NodeId },
    /// A peer has popped an element that this node had popped too. Reported each time.
    DuplicateDelivery { key: Key },
    /// A write of a peer has revealed a [lost update](super::statistics). Reported each time.
    LostUpdate { key: Key },
    /// A write deletes many elements of this key that clients had incremented. Each of them needs a reset, but the op [has no
    /// space](crate::types::DeleteBudgets) for all these resets, and leaves some out.
    ResetsLeftOut { key: Key },
}

/// A client's write, whose sizes the caller has already checked. It changes at least one key or publishes a message, and no key is
/// empty or appears twice.
#[derive(Clone, Debug)]
pub struct Write {
    pub entries: Vec<(Key, Change)>,
    /// The present siblings of some of these keys, in the same order. A transaction that has already read the keys supplies the
    /// siblings, so that the replica need not look each key up. Long values may be left out.
    pub known_siblings: Vec<(Key, Siblings)>,
    pub replaces: Replaces,
    pub trace: Option<TraceContext>,
    /// Set if the client wants repeated requests to result in one op only.
    pub once: Option<IdempotentRequest>,
    /// The pub/sub messages of the write. Must be empty if the write has an idempotency key (`once`).
    pub messages: Vec<Message>,
    /// Whether this node makes the write as the primary of an ordered database. Must be false if the write has an idempotency key
    /// (`once`).
    pub is_ordered: bool,
    /// Whether the client accepts a commit without a sync. This has an effect only if all keys of the write are in caches.
    pub may_skip_sync: bool,
    /// Whether a [tentative entry](super::TentativeEntry) may put this write into one op with other clients' writes of other keys.
    pub may_share_op: bool,
}

impl Write {
    /// Returns a write that replaces all siblings of its keys.
    pub fn new(entries: Vec<(Key, Change)>) -> Self {
        Self {
            entries,
            known_siblings: Vec::new(),
            replaces: Replaces::Held,
            trace: None,
            once: None,
            messages: Vec::new(),
            is_ordered: false,
            may_skip_sync: false,
            may_share_op: false,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.messages.is_empty()
    }

    /// Returns the size in bytes of the write's keys, changes and pub/sub messages. Memory limits count this size.
    pub fn size(&self) -> usize {
        let changes = self.entries.iter().map(|(key, change)| key.len() + change.size());
        changes.chain(self.messages.iter().map(Message::size)).sum()
    }

    pub fn only_removes(&self) -> bool {
        self.messages.is_empty() && self.entries.iter().all(|(_, change)| change.only_removes())
    }

    pub fn only_removes_or_touches(&self) -> bool {
        self.messages.is_empty() && self.entries.iter().all(|(_, change)| change.only_removes() || change.is_touch())
    }
}

/// Identifies a write, so that a repeated request gets the same response as the first.
#[derive(Clone, Debug)]
pub struct IdempotentRequest {
    /// The idempotency key: 1 to [`MAX_IDEMPOTENCY_KEY_BYTES`](super::MAX_IDEMPOTENCY_KEY_BYTES) bytes.
    pub key: Arc<str>,
    /// What the client had seen. If the client retries the request, the response has this context plus the original write.
    pub context: CausalContext,
}

/// Which siblings a write replaces.
#[derive(Clone, Debug)]
pub enum Replaces {
    /// All siblings that this node holds for the key.
    Held,
    /// Only the siblings that the client has seen. The caller must wait until this node has all ops of the context before it passes
    /// the write to the replica.
    Seen(CausalContext),
}

/// A write that is durable on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcceptedWrite {
    pub dot: Dot,
    /// What the client has seen, this write included.
    pub context: CausalContext,
    /// Whether an earlier request with the same idempotency key made this write.
    pub replayed: bool,
    /// `None` if the write neither increments a counter nor sets or changes an expiry.
    pub results: Option<Arc<WriteResults>>,
}

/// What the response tells a client about a write that increments counters or sets expiries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteResults {
    /// The new sum of each counter.
    pub sums: Vec<(Key, i128)>,
    /// The keys for which the client asked to change the expiry, but which had no live value.
    pub missing: Vec<Key>,
    /// The earliest expiry among the values that the write has written or given a new expiry.
    pub expires: Option<WallMs>,
}

impl WriteResults {
    /// Returns the results of an op whose changes to its keys are `entries`; `None` if they neither increment a counter nor set an
    /// expiry. `sums` has the counter's new sum for each change that increments one.
    pub(super) fn of(entries: &[Entry], sums: &[i128]) -> Option<Arc<Self>> {
        if sums.is_empty() && !entries.iter().any(|entry| entry.expiry.is_set()) {
            return None;
        }
        let is_missing = |entry: &&Entry| entry.value.is_none() && entry.is_touch() && entry.touches.is_empty();
        let counters = entries.iter().filter(|entry| entry.is_add()).map(|entry| entry.key.clone());
        Some(Arc::new(Self {
            sums: counters.zip(sums.iter().copied()).collect(),
            missing: entries.iter().filter(is_missing).map(|entry| entry.key.clone()).collect(),
            expires: entries.iter().filter(|entry| !is_missing(entry)).filter_map(|entry| entry.expiry.end()).min(),
        }))
    }
}

/// A write that was not accepted. Nothing changed, unless the variant says that the outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    #[error(
        "key '{key}' has {siblings} siblings, the limit is {limit}: read it and write with the context of that read"
    )]
    TooManySiblings { key: Key, siblings: usize, limit: usize },
    #[error("key '{key}' holds a value that is not a counter: delete it first, or add to another key")]
    NotACounter { key: Key },
    #[error(
        "with the dots of the values that it replaces, the write is over the limit of {limit} bytes that peers accept: split it"
    )]
    OpTooLarge {
        /// The key whose change is the largest part of the op.
        key: Key,
        limit: usize,
    },
    #[error(
        "the write would give too many members of '{key}' another score: read the key again, and write with that context"
    )]
    ContextTooOld { key: Key, limit: usize },
    /// The result of [`Change::ReapExpired`] or [`Change::ReapSpent`] if the keys no longer have anything to reap.
    #[error("no value is due for removal")]
    NothingExpired,
    #[error("the idempotency key was used before, for the write {dot}, which has other keys or values")]
    KeyReused { dot: Dot },
    #[error(
        "this node's id has had {limit} incarnations, one for each start that was followed by a write, and may have no \
         more: replace it with a node that has another id"
    )]
    TooManyIncarnations { limit: usize },
    #[error("this node is read-only until it is restarted: a commit failed")]
    ReadOnly,
    /// The commit of this write failed. After a restart, the write may or may not be there.
    #[error(
        "the outcome of this write is unknown: its commit failed, and this node is read-only until it is restarted"
    )]
    OutcomeUnknown,
    /// The siblings that the write replaces could not be read.
    #[error("a stored record can't be read: {0}")]
    Unreadable(String),
}

impl From<Unreadable> for WriteError {
    fn from(Unreadable(why): Unreadable) -> Self {
        Self::Unreadable(why)
    }
}

impl From<ChangeError> for WriteError {
    fn from(error: ChangeError) -> Self {
        match error {
            ChangeError::NotACounter(key) => Self::NotACounter { key },
            ChangeError::Unreadable(error) => error.into(),
        }
    }
}

/// One op to be made durable, with the new records of the keys that it writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Append {
    /// The op's position in this node's log. Positions start at 1 and have no gaps, except that they jump when a peer's
    /// state is installed ([`LEAP`](super::LEAP)).
    pub position: u64,
    pub op: Arc<Op>,
    /// One update for each key that the op writes, in the order of `op.entries`.
    pub states: Vec<KeyUpdate>,
}

/// The effect of an op on one of its keys. The part of the op that changes this key is called an [`Entry`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyUpdate {
    pub key: Key,
    pub before: KeySummary,
    /// The [`KeySummary`] of `siblings`. It is computed once, because the replica and the store need it several times for each
    /// write.
    pub after: KeySummary,
    /// The siblings after the op. Empty: the key is deleted.
    pub siblings: Siblings,
    /// The op's bulk deletes in this key. From now on, the store must hide the deleted elements with the masks of these deletes.
    pub bulk_deletes: Vec<AppliedDelete>,
    /// The changed records of elements and of the score index. Of two changes of a record, the later one counts.
    pub elements: Vec<RecordChange>,
    /// The sum of the counter on this node after an increment, a delete or a reset, if there is one. The sum depends on the order
    /// in which ops arrive, so the log stores it beside the op, for clients that watch the changes of keys.
    pub sum: Option<Number>,
    /// Set if the key is an [ended](Siblings::is_ended) session after the op (a stale sibling hides it), or if the op makes an
    /// ended session visible again. This depends on the order in which ops arrive, and so can't be derived from the op later. The
    /// log therefore stores it beside the op, for clients that watch the changes of keys.
    pub ending: Option<Box<KeyEnding>>,
}

/// A bulk delete, with the ranges of this node's records that it affects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedDelete {
    pub mask: Arc<DeleteMask>,
    /// The ranges of elements that the delete affects. All records outside of them stay as they are.
    pub extents: Vec<NameRange>,
    /// The ranges in which the delete has left no value, in ascending order.
    pub gaps: Vec<Gap>,
}

impl AppliedDelete {
    /// Returns the subranges of `range` that lie outside of the ranges which this delete has emptied (`gaps`), in ascending order.
    pub(super) fn outside_gaps(&self, range: NameRange) -> Vec<NameRange> {
        let mut subranges = vec![range];
        for gap in &self.gaps {
            let Some(rest) = subranges.pop() else { break };
            subranges.extend(rest.without(&gap.names));
        }
        subranges
    }
}

/// A range of elements in which a bulk delete has left no value, so that readers can skip the stored records there. The range may
/// get new values, from the same op as the delete or from later ops.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    pub names: NameRange,
    /// About how many records were in the range.
    pub records: u64,
}

/// The replica's state except for the keys and the log, as of the last appended op. Every commit stores it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Checkpoint {
    /// The version vector of all ops up to the log position `position`.
    pub vector: VersionVector,
    /// The log position of the last op.
    pub position: u64,
    pub hlc: Hlc,
    pub totals: Totals,
    /// The values in caches that may be stale. A store that replays ops must [record](Suspects::record_op) each op here.
    pub suspects: Suspects,
}

/// Counts over all keys that a node stores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Keys that have a value.
    pub keys: u64,
    pub conflicts: u64,
    /// The total number of values in all keys; see [`Siblings::value_count`].
    pub siblings: u64,
}

/// What a replica starts from: the contents of its store, or `Recovered::default()` for a new node.
#[derive(Clone, Debug, Default)]
pub struct Recovered {
    pub checkpoint: Checkpoint,
    /// The [parents](crate::causality::Ancestry) (earlier incarnations of the same node) of every incarnation whose ops this node
    /// has ever applied.
    pub ancestry: Ancestry,
    /// The newest ops of the log that have an idempotency key.
    pub keyed: KeyedOps,
    /// The ops whose effects are in the stored keys, but which the log does not contain.
    pub log_start_vector: VersionVector,
}

/// What a store holds after it merged another node's state into its own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InstalledState {
    /// The checkpoint after the merge. Its log position is [far ahead](super::LEAP) of the last op's. Every sibling stores the log
    /// position at which it arrived, and the siblings from the state transfer get the skipped positions.
    pub checkpoint: Checkpoint,
    /// The [parents](crate::causality::Ancestry) of every incarnation that this node or the sending peer knew.
    pub ancestry: Ancestry,
    /// The ops whose effects are in the merged keys, but which the log does not contain.
    pub log_start_vector: VersionVector,
}

/// Consecutive ops of one origin, both ends included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OpRange {
    pub origin: Origin,
    pub first: u64,
    pub last: u64,
}

impl OpRange {
    pub fn count(&self) -> u64 {
        (self.last + 1).saturating_sub(self.first)
    }
}

/// A push to be sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SendOrder {
    pub link: LinkId,
    /// The push, still without ops. The caller reads them from the log and adds them.
    pub push: Push,
    /// The ops that the peer should get, all durable. If neither `probe` nor `state` is set, the log contains them, and the caller
    /// sends as many as fit into one push, in the order of the log.
    pub ops: Vec<OpRange>,
    /// Whether to send only a digest, without ops. If the peer is unreachable, `ops` still lists the ops that wait to be sent to
    /// the peer, but only for logs and traces.
    pub probe: bool,
    /// Whether to send the next chunk of a state transfer instead of ops, because the log no longer contains some of `ops` or the
    /// peer has asked for a state transfer. The caller then reports [`Input::ChunkAnswered`] or [`Input::SendFailed`]. If no chunk
    /// is ready, it sends a digest. Never set together with `probe`.
    pub state: bool,
}

/// An op that readers see from now on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Visible {
    pub op: Arc<Op>,
    /// The peer that sent the op, or the primary that proposed it, which may be this node. `None` for any other write of this node.
    pub from: Option<NodeId>,
    /// When this node first received the op.
    pub received: WallMs,
    /// Whether the op has pub/sub messages that are [too old](super::ReplicaOptions::max_message_age_ms) to be delivered.
    pub is_late: bool,
    /// Set if this op is an ordered write whose writer did not have an earlier ordered op: the dot of that earlier op. It means
    /// that [two primaries](super::two_primaries) have written concurrently.
    pub concurrent_with: Option<Dot>,
}

impl Visible {
    /// Returns the op's pub/sub messages for this node's subscribers; none if the messages are too old to be delivered.
    pub fn messages(&self) -> &[Message] {
        if self.is_late { &[] } else { self.op.messages() }
    }
}

/// How the reachability of a peer changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerChange {
    /// The peer stopped answering.
    Unreachable,
    /// The peer answers again.
    Back {
        /// For how long the peer did not answer, in milliseconds.
        unreachable_ms: u64,
        /// How many of the ops visible on this node the peer lacks.
        lacks: u64,
    },
}
