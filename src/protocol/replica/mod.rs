//! The replica: the replication protocol of one node, as a pure state machine.
//!
//! [`Replica::handle`] takes an [`Input`] and its time, and returns [`Effect`]s. The caller (the *shell*) carries them
//! out in order. The same code runs in production and in tests that simulate a cluster. This module must not use a
//! clock, randomness, a thread, a socket, a file, or the order of a hash map.
//!
//! # Stage, persist, apply
//!
//! The replica *stages* a client's write at once. It stages a peer's op as soon as its dependencies are staged. Staging gives the
//! op the next position in this node's log and computes the new key states. [`Effect::Append`] hands the op to storage. One commit
//! makes everything appended so far durable, together with a [`Checkpoint`]. On [`Input::Persisted`] the replica *applies* the op:
//! it acknowledges the op, and sends it to peers. So there are two version vectors. `staged` decides which ops of peers can be
//! staged next, and what a new write depends on. Views and [`PeerState`]s show only `applied`, so they never include an op that is
//! not durable. (See [`log`] and [`staging`].)
//!
//! A *key state* is the set of a key's [`Siblings`](crate::types::Siblings). The store holds the key states. The replica reads them
//! through [`KeyStates`]. In memory, it keeps only a [`dot_cache`] and the key states that are staged but not yet persisted
//! ([`staged_keys`]).
//!
//! # Causal delivery
//!
//! An op depends on everything that its node had when it accepted the write. To stay small, the op lists only the dependencies that
//! are new since the previous op of its origin. Until that previous op and the listed ones are staged, the op waits in a bounded,
//! volatile buffer ([`delivery`]). If the buffer is full, the replica rejects only ops that would have to wait, and its answer
//! names the missing dependencies. The sender then pushes these first. An op that takes long to apply is [`deferred`], and its
//! dependants wait in the buffer.
//!
//! # Push only
//!
//! Ops travel only in a [`Push`], to the peer's own address, and never in the answer to a push. So a node whose address is
//! unreachable gets nothing, even if it can reach others. Each push and each answer has a *peer state* ([`PeerState`]): a node's
//! message about its own state, above all its version vector.
//!
//! # Anti-entropy
//!
//! Each peer has a [`link`]. After every event that may give this node something to send, the replica compares its own version
//! vector with the newest peer state on that link. A new peer state *replaces* the previous one. The two are never merged, because
//! a node that was restored from a backup has fewer ops than before.
//!
//! This node offers its own ops at once, as far as the link's [`window`] allows. It forwards another node's ops
//! only if the direct path seems broken: the peer lacks these ops and has received none of them for `forward_after_ms`,
//! or this node [relays](Input::Relaying) the calls of the consensus group.
//!
//! If there are no ops to send, an empty push (a *digest*) asks for a peer state every `digest_interval_ms`. In a large cluster,
//! only peers that are stuck get a digest in each interval. The other peers take turns, `digests_per_interval` at a time. So the
//! traffic of idle nodes grows with their number, not with its square. A lost message needs no handling of its own: the next peer
//! state shows what is missing.
//!
//! # State transfer
//!
//! A node trims old ops from its log and keeps only their version vector, the *log start*. A peer that lacks ops before the log
//! start gets this node's whole state, chunk by chunk, and then newer ops from the log. The receiver merges that state into its own
//! and *installs* the result ([`state_transfer`]).
//!
//! # Expiry
//!
//! An op carries the moment at which its values expire, in *cluster time* ([`cluster_clock`]). Applying an op never depends on a
//! clock, so nodes with the same ops store the same siblings. Readers hide expired siblings, and a later delete op *reaps* them
//! ([`reaping`]). A node does not reap while it may be behind ([`horizon`]). The module [`types`](crate::types) says what values
//! mean.
//!
//! # Messages
//!
//! An op may carry messages for pub/sub subscribers, with or without entries. The messages are delivered when the op becomes
//! [`Visible`]: once on each node, and after the ops that it depends on. A peer's op that is too old by cluster time becomes
//! visible without its messages. A state transfer carries no messages.
//!
//! # Idempotency
//!
//! A write may carry an idempotency key. The op keeps the key, so every node that has the op recognizes a repeated
//! request, for a limited time ([`idempotency`]).
//!
//! # Ops of the consensus group
//!
//! The primary of the ordered databases computes ops in a [`TentativeEntry`], and stages nothing. Once the group has committed the
//! ops, each replica takes them as [`Input::Committed`], or from a peer like the ops of any third node. Their commit may skip its
//! sync if the node's Raft journal already has them on disk.
//!
//! # Caches
//!
//! Ops that only write to cache databases are applied before they are durable: their commit skips its sync ([`caches`]). And in a
//! cache, a delete also removes the concurrent writes of its key ([`invalidation`]).
//!
//! # Sessions
//!
//! In a session database, a delete also wins against concurrent writes. Readers see that from the key's record, so no further ops
//! are needed ([`sessions`]).
//!
//! # New and foreign nodes
//!
//! A node with a new store says that it is [`loading`] until it has the cluster's data. A [`cluster_id`] keeps the data of other clusters out.
//!
//! # Versions
//!
//! A node can run in one cluster with nodes of the previous release. A peer state names the protocol versions that its node speaks,
//! and a node writes only what its peers understand ([`Protocol`]).
//!
//! # Incarnations
//!
//! A node numbers its ops with a counter. An old copy of its disk would use the same numbers again. So the first write
//! after each start opens a new *incarnation*: the node chooses a random number, and counts from 1 again.
//!
//! A node also opens an incarnation after it has received ops with its own node id that it did not have. This happens
//! if it was restored from an older copy, or if another process uses a copy of its volume.
//!
//! The first op of an incarnation names the node's earlier incarnations as its parents; see [`own_ops`]. Every node remembers
//! incarnations forever, so each node limits how many it opens. At that limit, it rejects writes of clients but still accepts ops
//! of peers. If two running processes have the same node id, both detect it ([`duplicate_ids`]).

mod apply;
mod caches;
mod cluster_clock;
mod cluster_id;
mod deferred;
mod delete_scan;
mod delivery;
mod dot_cache;
mod duplicate_deliveries;
mod duplicate_ids;
mod effect;
mod horizon;
mod idempotency;
mod invalidation;
mod link;
mod loading;
mod log;
mod members;
mod message;
mod mixtures;
mod op;
mod overlay;
mod own_ops;
mod own_state;
mod peer_progress;
mod preload;
mod preparation;
mod protocol;
mod reaping;
mod receive;
mod sessions;
mod staged_keys;
mod staging;
mod state_transfer;
mod statistics;
mod tentative;
mod two_primaries;
mod view;
mod window;
mod write;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

pub use apply::{ApplyError, KeptBytes, KeyBefore};
pub use caches::{CacheAgreement, CacheCapacity, CacheSettings, SyncedOps};
pub use cluster_clock::{CLOCK_AGREEMENT_MS, ClusterTime};
use cluster_clock::{ClusterClock, PeerTimes};
pub use cluster_id::{ClusterId, ForeignCluster, WithoutClusterId};
use deferred::{DeferredWork, Scans};
use delivery::DeliveryBuffer;
use duplicate_ids::DuplicateIds;
pub use duplicate_ids::PROOF_MS;
pub use effect::{
    AcceptedWrite, Append, AppliedDelete, Checkpoint, Effect, Gap, IdempotentRequest, Input, InstalledState, KeyUpdate,
    LinkId, MonoMs, Now, OpRange, PeerChange, Recovered, Replaces, RequestId, SendOrder, Totals, Visible, Write,
    WriteError, WriteResults,
};
pub use horizon::{Horizon, PeerContact, PeerFlow, SILENCE_MS};
use idempotency::IdempotencyCache;
pub use idempotency::{IDEMPOTENCY_TTL_MS, KeyedOps, MAX_IDEMPOTENCY_KEY_BYTES};
pub use invalidation::{SuspectSearch, Suspects};
use link::Links;
use log::LogState;
use members::UnknownMembers;
pub use members::{AgreedRemovals, majority};
pub use message::{Echo, PeerState, Push, PushAnswer, Rejection};
pub use op::{Op, Publication, RequestRecord, TraceContext};
pub use overlay::{StagedRecords, StagedState};
use own_ops::OwnOps;
use own_state::OwnState;
pub use protocol::{COMMON_OP_BYTES, Protocol};
pub use reaping::DiskShortage;
use reaping::ReapState;
use receive::PendingAnswer;
pub use sessions::KeyEnding;
use staged_keys::StagedKeys;
pub use state_transfer::{IncomingState, InvalidState, LEAP, StateMerge, TransferredState};
use statistics::ReplicaStatistics;
use tentative::TentativeLayer;
pub use tentative::{TentativeEntry, TentativeOp, TermWriter};
pub use two_primaries::TwoPrimaries;
pub use view::{LinkView, View};
pub use window::{BEAT_MS, HURRY_MS, MAX_IN_FLIGHT};

use crate::causality::{Dot, Incarnation, MAX_INCARNATIONS, NodeId, WallMs};
pub use crate::types::{DatabaseSet, KeyStates, RecordChange, Unreadable};
use crate::types::{DeleteBudgets, Key, PeerKnowledge};

/// [`Replica::due`] rounds most times up to a multiple of this, so that one tick serves everything that is due at about
/// the same time.
pub const TICK_MS: u64 = 25;

/// The maximum number of messages in flight on all links of a node together. Each message needs a connection.
const MAX_IN_FLIGHT_OF_NODE: usize = 128;

/// The identity and the limits of a replica.
#[derive(Clone, Debug)]
pub struct ReplicaOptions {
    pub cluster: Arc<str>,
    pub node: NodeId,
    /// The other configured nodes; `None` if only the address is known.
    pub peers: Vec<Option<NodeId>>,
    /// Nodes that were removed from the cluster permanently. Their pushes are rejected.
    pub removed: BTreeSet<NodeId>,
    /// The agreed removals of members, from the last [`View`] before this start.
    pub agreed_removals: AgreedRemovals,
    /// The maximum number of siblings of a key. A write with a context is rejected if it would exceed this number.
    pub max_siblings: usize,
    pub delete_budgets: DeleteBudgets,
    /// The maximum number of elements that an op names one by one when it trims a list. A larger trim becomes a bulk delete.
    pub max_trimmed_elements: u64,
    /// The minimum number of counter shards that are [packed](crate::types::PackedShards) into one sibling; at least 2.
    pub min_packed_shards: usize,
    /// How many records the [scan](delete_scan) of a bulk delete reads before the replica handles other inputs.
    pub scan_slice_records: usize,
    /// An op rewrites whole records, so it holds in memory the concurrent values that it does not replace (see [`apply`]). This is
    /// the memory limit for these values in one op. All staged ops together take at most twice as much.
    pub max_kept_bytes: usize,
    /// The maximum encoded size of an op's changes to keys and its pub/sub messages. A push must be able to carry an op of this size.
    pub max_op_bytes: usize,
    /// The maximum number of incarnations of this node. A write that would open one more is rejected.
    pub max_incarnations: usize,
    /// The maximum number of ops in the [delivery buffer](delivery), in which the ops of peers wait for their dependencies.
    pub max_waiting_ops: usize,
    /// The memory limit for the ops that wait in the [delivery buffer](delivery). It counts their entries and messages.
    pub max_waiting_bytes: usize,
    /// The memory limit of the [dot cache](dot_cache), which lets a write replace a key's value without reading the store.
    pub dot_cache_bytes: u64,
    /// The maximum number of messages in flight on a link with a long round trip (see [`window`]): 1 to [`MAX_IN_FLIGHT`].
    pub max_in_flight: usize,
    /// This node forwards another node's ops to a peer that made no progress on them for this long.
    pub forward_after_ms: u64,
    /// When the newest peer state on a link is this old, the replica sends a digest to ask for a new one.
    pub digest_interval_ms: u64,
    /// How many peers are asked for a peer state in each digest interval. If there are more peers, each is asked less often, unless
    /// it lacks ops and makes no progress.
    pub digests_per_interval: usize,
    /// The maximum age of a peer's pub/sub messages. If they are older when their op becomes visible, this node drops them.
    pub max_message_age_ms: u64,
    pub caches: CacheSettings,
    /// For each peer, the cache settings that it last reported before this node started ([`LinkView::caches`]). The list may be
    /// shorter than `peers`.
    pub caches_of_peers: Vec<Option<CacheSettings>>,
    /// The session databases in this node's settings.
    pub sessions: DatabaseSet,
    /// For each peer, the session databases that it last reported before this node started ([`LinkView::sessions`]). The list may
    /// be shorter than `peers`.
    pub sessions_of_peers: Vec<DatabaseSet>,
    /// If the disk is low on space, how long the node waits for an absent member before it reaps expired values. See [`reaping`].
    pub expiry_wait_ms: u64,
    /// Whether the node was [`loading`] when it stopped, or has just created its store.
    pub is_loading: bool,
    pub cluster_id: Option<ClusterId>,
    /// Whether the store was restored from a backup without a cluster id.
    pub is_restored: bool,
}

impl ReplicaOptions {
    /// Returns the defaults for a node of a cluster.
    pub fn new(cluster: &str, node: NodeId, peers: Vec<Option<NodeId>>) -> Self {
        Self {
            cluster: cluster.into(),
            node,
            max_in_flight: (MAX_IN_FLIGHT_OF_NODE / peers.len().max(1)).clamp(1, MAX_IN_FLIGHT),
            peers,
            removed: BTreeSet::new(),
            agreed_removals: AgreedRemovals::default(),
            max_siblings: 64,
            delete_budgets: DeleteBudgets::default(),
            max_trimmed_elements: 1_024,
            min_packed_shards: 4,
            scan_slice_records: 1_024,
            max_kept_bytes: KeptBytes::DEFAULT_LIMIT,
            max_op_bytes: COMMON_OP_BYTES,
            max_incarnations: MAX_INCARNATIONS,
            max_waiting_ops: 65_536,
            max_waiting_bytes: 64 << 20,
            dot_cache_bytes: 0,
            forward_after_ms: 500,
            digest_interval_ms: 500,
            digests_per_interval: 8,
            max_message_age_ms: 60_000,
            caches: CacheSettings::default(),
            caches_of_peers: Vec::new(),
            sessions: DatabaseSet::default(),
            sessions_of_peers: Vec::new(),
            expiry_wait_ms: 10 * 60_000,
            is_loading: false,
            cluster_id: None,
            is_restored: false,
        }
    }
}

/// Random bits that the replica's caller supplies. They are new for every start of a process.
#[derive(Clone, Copy, Debug)]
pub struct Seed {
    /// Identifies this process among all starts of its node.
    pub boot: u64,
    /// Seeds the generator for the random numbers of incarnations and the jitter of retries.
    pub random: u64,
}

#[derive(Debug)]
pub struct Replica {
    options: ReplicaOptions,
    /// The time of the last input.
    now: Now,
    cluster_clock: ClusterClock,
    random: SplitMix64,
    log: LogState,
    keys: StagedKeys,
    /// At the primary, the records that the entries in flight have written.
    tentative: Option<TentativeLayer>,
    /// The last op that [needs no sync](Input::Committed), because this node can recover it from its Raft journal.
    in_journal: Option<Dot>,
    own: OwnOps,
    /// The newest protocol version that all peers speak. This node writes nothing that needs a later one.
    writable: u32,
    idempotency: IdempotencyCache,
    buffer: DeliveryBuffer,
    deferred: DeferredWork,
    /// The keys that need a [clean-up](invalidation). The set is empty between two inputs.
    stale_keys: BTreeSet<Key>,
    answers: VecDeque<PendingAnswer>,
    own_state: OwnState,
    links: Links,
    reaping: ReapState,
    unknown_members: UnknownMembers,
    agreed_removals: AgreedRemovals,
    duplicate_ids: DuplicateIds,
    statistics: ReplicaStatistics,
}

impl Replica {
    /// Creates a replica that continues from what its store holds.
    pub fn new(options: ReplicaOptions, seed: Seed, recovered: Recovered) -> Self {
        let Recovered { checkpoint, ancestry, keyed, log_start_vector } = recovered;
        let position = checkpoint.position;
        let own = OwnOps::new(options.node, options.max_incarnations, checkpoint.hlc);
        let log = LogState::new(checkpoint, ancestry, log_start_vector);
        Self {
            now: Now::default(),
            cluster_clock: ClusterClock::new(options.peers.len()),
            random: SplitMix64(seed.random),
            own_state: OwnState::new(&options, seed.boot, &log),
            own,
            log,
            keys: StagedKeys::new(options.dot_cache_bytes, seed),
            tentative: None,
            in_journal: None,
            writable: Protocol::OWN.newest,
            idempotency: IdempotencyCache::new(keyed),
            buffer: DeliveryBuffer::new(options.max_waiting_ops, options.max_waiting_bytes),
            deferred: DeferredWork::default(),
            stale_keys: BTreeSet::new(),
            answers: VecDeque::new(),
            links: Links::new(options.clone()),
            reaping: ReapState::new(&options, position),
            unknown_members: UnknownMembers::default(),
            agreed_removals: AgreedRemovals::at_start(&options),
            duplicate_ids: DuplicateIds::new(options.node, seed.boot),
            statistics: ReplicaStatistics::default(),
            options,
        }
    }

    /// Takes one input and returns its effects. Reads from `states` only the keys that an op writes. `states` must include at least
    /// the last commit that the caller has reported to the replica.
    pub fn handle(&mut self, now: Now, input: Input, states: &dyn KeyStates) -> Vec<Effect> {
        self.set_time(now);
        let mut effects = Vec::new();
        // A new write is not durable yet, so there is nothing to send to peers.
        let may_offer = !matches!(input, Input::Write { .. });
        match input {
            Input::Write { request, write } => self.write(request, write, Scans::new(), states, &mut effects),
            Input::Push { request, push } => self.receive(request, push, states, &mut effects),
            Input::Committed { primary, ops, may_skip_sync } => {
                self.in_journal = ops.last().filter(|_| may_skip_sync).map(|last| last.dot);
                self.take_committed(primary, ops, states, &mut effects);
            }
            Input::Answered { link, carried, answer } => self.answered(link, &carried, answer, &mut effects),
            Input::SendFailed { link, rejection } => {
                if matches!(rejection, Some(Rejection::Removed { is_agreed: true, .. })) {
                    self.agreed_removals.refusing_peers.insert(link);
                }
                self.links.send_failed(now, link, rejection, self.random.next(), &mut effects)
            }
            Input::Persisted { through } => {
                self.log.record_all_synced();
                self.apply_through(through, &mut effects);
            }
            Input::Stored { through } => {
                self.log.record_skipped_sync();
                self.apply_through(through, &mut effects);
            }
            Input::Synced(synced) => {
                self.log.record_sync(synced);
                self.answer_durable(&mut effects);
            }
            Input::CacheCapacity(capacity) => self.own_state.cache_capacity = capacity,
            Input::FoundSuspects(keys) => self.record_found_keys(keys, states),
            Input::Searched(suspects) => self.log.suspects_mut().remove(&suspects),
            Input::PersistFailed => self.persist_failed(&mut effects),
            Input::ChunkAnswered { link, answer, accepted } => {
                self.links.record_chunk(now.mono, link, accepted);
                self.answered(link, &[], answer, &mut effects);
            }
            Input::Trimmed { log_start_vector } => {
                self.log.trim(&log_start_vector);
                self.links.make_all_due();
            }
            Input::Installed(installed) => self.installed(*installed, states, &mut effects),
            Input::WantsState(wants) => {
                self.own_state.is_damaged = wants;
                self.links.make_all_due();
            }
            Input::RoundTrip { link, took_ms } => self.links.record_round_trip(link, took_ms),
            Input::Ask { link } => self.links.ask(link),
            Input::Hurry => self.links.hurry(now.mono),
            Input::Relaying => self.links.begin_relaying(now.mono),
            Input::SlowPush => self.links.record_slow_push(now.mono),
            Input::EndLoading => self.end_loading(),
            Input::ClusterId(id) => self.adopt_cluster_id(Some(id)),
            Input::Tick => {}
            Input::Resume => self.resume(states, &mut effects),
        }
        self.clean_up(states, &mut effects);
        if may_offer {
            self.check_loading();
            self.offer(&mut effects);
        }
        effects
    }

    fn offer(&mut self, effects: &mut Vec<Effect>) {
        let now = self.now;
        self.duplicate_ids.expire(now.mono, effects);
        let is_damaged = self.own_state.is_damaged;
        let peer_state = || self.own_state.next(now, self.cluster_clock.time(), &self.log, &self.own, &self.deferred);
        self.links.offer_all(now.mono, &self.log, is_damaged, peer_state, effects);
    }

    fn answered(&mut self, link: LinkId, carried: &[Dot], answer: PushAnswer, effects: &mut Vec<Effect>) {
        if !self.is_of_own_cluster(&answer.receiver) {
            let rejection = Rejection::OtherCluster(ForeignCluster { id: answer.receiver.cluster_id });
            return self.links.send_failed(self.now, link, Some(rejection), self.random.next(), effects);
        }
        if !self.links.identify(link, &answer.receiver) {
            self.duplicate_ids.record_unexpected_answer(self.now, &answer.receiver, effects);
            let rejection = Rejection::Misdirected { actual: answer.receiver.node };
            return self.links.send_failed(self.now, link, Some(rejection), self.random.next(), effects);
        }
        self.adopt_cluster_id(answer.receiver.cluster_id);
        self.own_state.without_cluster_id.members.insert(answer.receiver.node);
        let times = PeerTimes::of(&answer.receiver);
        let duplicate_ms = answer.duplicate_ms;
        let sent = self.links.answered(self.now, link, carried, answer, &self.log, effects);
        self.cluster_clock.read_answer(link, times, sent, self.now.mono);
        self.advance_reaping();
        self.agreed_removals.refusing_peers.remove(&link);
        self.agreed_removals.count_peers(&self.options, &self.links);
        if let Some(age_ms) = duplicate_ms {
            self.duplicate_ids.record_report(self.now, age_ms, effects);
        }
    }

    /// Sets the replica's time without an input. Call it before the first [view](Self::view), which needs cluster time.
    pub fn set_time(&mut self, now: Now) {
        self.now = now;
        self.cluster_clock.read_own(now);
    }

    /// Sets the newest protocol that all peers speak. Writes and [transactions](Self::staged_state) use nothing of a later version.
    pub fn set_writable(&mut self, version: u32) {
        self.writable = version;
    }

    fn cluster_time(&self) -> WallMs {
        self.cluster_clock.time().at(self.now.mono)
    }

    /// Returns cluster time, unless it is [disputed](ClusterClock::is_disputed): it follows this node's own clock, and all known
    /// clocks of peers disagree.
    fn undisputed_time(&self) -> Option<WallMs> {
        (!self.cluster_clock.is_disputed()).then(|| self.cluster_time())
    }

    /// Returns when the replica needs an [`Input::Tick`], unless another input comes first. `None`: it needs none.
    pub fn due(&self) -> Option<MonoMs> {
        self.links.due().into_iter().chain(self.duplicate_ids.due()).min()
    }

    /// Whether the commit of the staged ops needs a sync. Call this only after the replica has been told the result of the previous
    /// commit.
    pub fn needs_sync(&self) -> bool {
        self.log.needs_sync()
    }

    /// Returns how much of [its memory](ReplicaOptions::dot_cache_bytes) the dot cache has not allocated.
    pub fn spare_cache_bytes(&self) -> u64 {
        self.options.dot_cache_bytes.saturating_sub(self.keys.dot_cache_bytes())
    }

    /// Returns what storage persists together with the last staged op.
    pub fn checkpoint(&self) -> Checkpoint {
        self.log.checkpoint(self.own.clock.last())
    }

    pub fn view(&self) -> View {
        View {
            vector: self.log.applied().vector.clone(),
            position: self.log.applied().position,
            synced: self.log.synced().cloned(),
            caches: self.links.common_caches(),
            cache_agreement: self.links.cache_agreement(),
            max_cache_bytes: self.links.max_cache_bytes(),
            named_sessions: self.options.sessions,
            confirmed_sessions: self.confirmed_sessions(),
            suspects: self.log.suspects().clone(),
            ancestry: self.log.ancestry().clone(),
            log_start_vector: self.log.log_start_vector().clone(),
            links: self.links.views(self.cluster_clock.time().steady_since),
            totals: self.log.applied().totals,
            read_only: self.log.is_read_only(),
            out_of_incarnations: self.own.is_out_of_incarnations(&self.log),
            waiting_ops: self.buffer.len(),
            waiting_bytes: self.buffer.bytes(),
            buffer_full: self.buffer.is_full(),
            has_oversized_op: self.deferred.has_oversized_op(),
            waiting_for: self.buffer.missing().take(MAX_SHOWN_MISSING).collect::<BTreeSet<Dot>>(),
            received_ops: self.statistics.received_ops,
            redundant_ops: self.statistics.redundant_ops,
            received_pushes: self.statistics.received_pushes,
            installations: self.statistics.installations,
            duplicate_ids: self.duplicate_ids.view(),
            unknown_members: self.unknown_members.view(&self.links),
            agreed_removals: self.agreed_removals.clone(),
            time: self.cluster_clock.time(),
            horizon: self.horizon(),
            reap_horizon: self.reap_horizon(),
            expiry_wait_ms: self.options.expiry_wait_ms,
            is_loading: self.own_state.is_loading,
            cluster_id: self.own_state.cluster_id,
            makes_cluster_id: self.makes_cluster_id(),
            stable_ops: self.stable_ops(),
            expired_keys: self.statistics.expired_keys,
            stale_keys: self.statistics.stale_keys,
            stale_writes: self.statistics.stale_writes,
            late_messages: self.statistics.late_messages,
            duplicate_deliveries: self.statistics.pops.count,
            duplicate_stream_deliveries: self.statistics.pops.deliveries,
            late_entries: self.statistics.late_entries,
            lost_updates: self.statistics.lost_updates,
            two_primaries: self.statistics.ordered_ops.two_primaries.clone(),
        }
    }
}

const MAX_SHOWN_MISSING: usize = 16;

/// The generator of Steele, Lea, Flood, "Fast Splittable Pseudorandom Number Generators", 2014.
#[derive(Debug)]
struct SplitMix64(u64);

impl SplitMix64 {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.0;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }

    fn incarnation(&mut self) -> Incarnation {
        Incarnation(self.next())
    }
}

#[cfg(test)]
mod tests {
    use super::SplitMix64;

    /// The published test vector of the generator, for the seed 1234567.
    #[test]
    fn random_generator_matches_splitmix_vector() {
        let mut random = SplitMix64(1_234_567);
        let expected = [6_457_827_717_110_365_317, 3_203_168_211_198_807_973, 9_817_491_932_198_370_423];
        assert_eq!([(); 3].map(|()| random.next()), expected);
    }
}
