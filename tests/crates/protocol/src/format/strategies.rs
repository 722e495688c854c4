//! Strategies for all valid values of each type.

use std::collections::BTreeMap;
use std::sync::Arc;

use causeway_protocol::causality::{Ancestry, CausalContext, Dot, Hlc, NodeId, Origin, SeenOps, VersionVector, WallMs};
use causeway_protocol::format::MAX_COUNTER;
use causeway_protocol::format::backup::BackupHead;
use causeway_protocol::format::base::Base;
use causeway_protocol::format::state_transfer::{ChunkAnswer, ChunkOutcome, StateHead, TransferChunk};
use causeway_protocol::replica::{
    CacheCapacity, CacheSettings, Checkpoint, DatabaseSet, Echo, Op, PeerState, Protocol, Publication, Push,
    PushAnswer, Rejection, RequestRecord, Suspects, Totals, TraceContext,
};
use causeway_protocol::types::{
    Address, BulkDelete, Cause, CollectionType, CounterShard, CreationDotChange, CreationDots, DataType, Decimal,
    ElementEntry, End, Entry, Expiry, Invalidation, KeyCause, LegacyValue, Map, Message, Meta, MinProtocol, Name,
    Number, Reset, Score, Sibling, Siblings, Value,
};
use proptest::collection::{btree_map, btree_set, vec};
use proptest::option;
use proptest::prelude::*;

use crate::builders::origin;

fn any_counter() -> impl Strategy<Value = u64> {
    prop_oneof![1u64..5, 1..=MAX_COUNTER]
}

fn any_node() -> impl Strategy<Value = NodeId> {
    any::<u32>().prop_map(NodeId)
}

fn any_hlc() -> impl Strategy<Value = Hlc> {
    any::<u64>().prop_map(Hlc)
}

fn any_time() -> impl Strategy<Value = WallMs> {
    any::<u64>().prop_map(WallMs)
}

fn any_origin() -> impl Strategy<Value = Origin> {
    (prop_oneof![0u32..3, any::<u32>()], prop_oneof![0u64..3, any::<u64>()]).prop_map(|(node, life)| origin(node, life))
}

fn any_dot() -> impl Strategy<Value = Dot> {
    (any_origin(), any_counter()).prop_map(|(origin, counter)| origin.dot(counter))
}

/// Generates dots in order of origin, at most one per origin.
fn any_dots() -> impl Strategy<Value = Vec<Dot>> {
    btree_map(any_origin(), any_counter(), 0..5)
        .prop_map(|dots| dots.into_iter().map(|(origin, counter)| origin.dot(counter)).collect())
}

pub(super) fn any_vector() -> impl Strategy<Value = VersionVector> {
    any_dots().prop_map(|dots| dots.into_iter().collect())
}

fn any_text() -> impl Strategy<Value = Arc<str>> {
    any::<String>().prop_map(Into::into)
}

fn any_value() -> impl Strategy<Value = Value> {
    let bytes = any::<Vec<u8>>().prop_map(|bytes| Value::from_bytes(&bytes));
    let counter = any::<i128>().prop_map(|total| Value::Legacy(LegacyValue::CounterShard(total.into())));
    prop_oneof![8 => any_text().prop_map(|text| Value::from(&*text)), 1 => bytes, 1 => counter, 1 => any_map(), 2 => any_new_form()]
}

fn any_kind() -> impl Strategy<Value = CollectionType> {
    proptest::sample::select(&CollectionType::ALL[..])
}

fn any_amount() -> impl Strategy<Value = Number> {
    let decimal = any::<i128>().prop_map(|units| Number::Decimal(Decimal { units }));
    prop_oneof![3 => any::<i128>().prop_map(Number::Whole), 1 => decimal]
}

fn any_new_form() -> impl Strategy<Value = Value> {
    let shard = (any::<(u64, Option<(u64, i64)>)>(), vec(any_amount(), 1..3), option::of(any_dot())).prop_map(
        |((run, base), amounts, continues)| {
            let base = base.map(|(hlc, number)| (Hlc(hlc), number.into()));
            Value::CounterShard(
                amounts
                    .into_iter()
                    .fold(CounterShard { base, continues, ..CounterShard::empty(run) }, CounterShard::plus)
                    .into(),
            )
        },
    );
    let renewal =
        option::of(any_kind()).prop_map(|kind| Value::Renewal(kind.map_or(DataType::Counter, DataType::Collection)));
    let others = proptest::sample::select(vec![Value::Member, Value::Tombstone, Value::Legacy(LegacyValue::Clearing)]);
    let score = any::<f64>().prop_filter_map("NaN", Score::new).prop_map(Value::Score);
    prop_oneof![shard, score, any_kind().prop_map(Value::Head), renewal, others]
}

fn any_meta() -> impl Strategy<Value = Option<Arc<Meta>>> {
    let reset = (any_dot(), any::<u64>(), any_amount(), any_time());
    let resets = vec(reset.prop_map(|(shard, run, total, at)| Reset { shard, run, total, at }), 0..2);
    let name = option::of(vec(any::<u8>(), 0..4).prop_map(Arc::<[u8]>::from));
    let ordinal = any::<Option<u64>>().prop_map(Option::unwrap_or_default);
    let fields = (any_time(), any_time(), resets, name, any::<bool>(), any_hlc(), ordinal, any::<bool>());
    let meta = fields.prop_map(|(since, written, resets, name, ignores_shards, over, ordinal, is_hyperloglog)| {
        Arc::new(Meta {
            since,
            written,
            resets,
            name,
            ignores_shards,
            over,
            ordinal,
            is_hyperloglog,
            creation_dots: CreationDots::NONE,
        })
    });
    option::weighted(0.1, meta)
}

fn any_name() -> impl Strategy<Value = Name> {
    let name = prop_oneof![9 => vec(any::<u8>(), 0..4), 1 => Just(vec![7; 300])];
    (any_kind(), name).prop_map(|(kind, name)| Name::new(kind, &name))
}

fn any_elements() -> impl Strategy<Value = Vec<ElementEntry>> {
    let end = proptest::sample::select(&[End::First, End::Last][..]);
    let cause = option::of(prop_oneof![end.clone().prop_map(Cause::Push), end.prop_map(Cause::Pop), Just(Cause::Trim)]);
    let element = |(name, (value, replaces, meta, cause))| ElementEntry { name, value, replaces, meta, cause };
    let elements = btree_map(any_name(), (option::of(any_value()), any_dots(), any_meta(), cause), 1..3)
        .prop_map(move |elements| elements.into_iter().map(element).collect());
    option::weighted(0.1, elements).prop_map(Option::unwrap_or_default)
}

fn any_delete() -> impl Strategy<Value = BulkDelete> {
    (any_kind(), any_vector(), any::<(bool, u8)>()).prop_map(|(kind, vector, (is_total, last))| {
        let is_trim = kind == CollectionType::List && !is_total;
        let spared = is_trim.then(|| Name::new(kind, &[0])..=Name::new(kind, &[last]));
        BulkDelete { kind, seen: SeenOps { vector, dots: Vec::new() }, spared, is_total }
    })
}

fn any_address() -> impl Strategy<Value = Address> {
    ("\\PC{1,20}", option::of(any_name())).prop_map(|(key, element)| Address { key: key.into(), element })
}

fn any_map() -> impl Strategy<Value = Value> {
    let bytes = || vec(any::<u8>(), 0..4);
    vec((bytes(), option::of(bytes()), any::<u64>()), 0..4).prop_map(|fields| {
        let mut map = Map::default();
        fields.iter().for_each(|(name, value, stamp)| map.set(name, value.as_deref(), Hlc(*stamp)));
        Value::Legacy(LegacyValue::Map(map.into()))
    })
}

fn any_expiry() -> impl Strategy<Value = Expiry> {
    let stamp = (1_u64..).prop_map(Hlc);
    let set = (stamp, any_time(), any::<u64>()).prop_map(|(stamp, at, ttl_ms)| Expiry { stamp, at, ttl_ms });
    prop_oneof![4 => Just(Expiry::UNSET), 1 => set]
}

type EntryFields = (Option<Value>, Vec<Dot>, Expiry, Option<Arc<Meta>>, Vec<ElementEntry>);

fn any_entries() -> impl Strategy<Value = BTreeMap<String, EntryFields>> {
    let dots = btree_set(any_dot(), 0..4).prop_map(|dots| dots.into_iter().collect());
    btree_map("\\PC{1,20}", (option::of(any_value()), dots, any_expiry(), any_meta(), any_elements()), 1..5)
}

fn any_trace() -> impl Strategy<Value = TraceContext> {
    any::<([u8; 16], [u8; 8], u8)>().prop_map(|(trace_id, span_id, flags)| TraceContext { trace_id, span_id, flags })
}

fn any_publication() -> impl Strategy<Value = Publication> {
    let bytes = || any::<Vec<u8>>().prop_map(Arc::<[u8]>::from);
    let message = (bytes(), bytes(), any::<bool>()).prop_map(|(channel, payload, is_sharded)| Message {
        channel,
        payload,
        is_sharded,
    });
    (option::of(any_time()), vec(message, 1..4)).prop_map(|(at, messages)| Publication { at, messages })
}

pub(super) fn any_op() -> impl Strategy<Value = Op> {
    let with_messages =
        (any_op_without_messages(), any_publication(), any::<bool>()).prop_map(|(op, publication, has_entries)| {
            let (publication, entries) =
                (Some(Box::new(publication)), if has_entries { op.entries } else { Vec::new() });
            Op { publication, entries, idempotency_key: None, request: None, ..op }
        });
    prop_oneof![4 => any_op_without_messages(), 1 => with_messages]
}

fn any_op_without_messages() -> impl Strategy<Value = Op> {
    let parents = btree_map(any::<u64>(), any_counter(), 0..4);
    let rest = (any::<u64>(), any_entries(), option::of(any_trace()), option::of(any_text()));
    let delete = option::weighted(0.1, any_delete());
    (any_dot(), parents, any_dots(), delete, rest).prop_map(|(dot, parents, deps, delete, rest)| {
        let (hlc, entries, trace, idempotency_key) = rest;
        let own = dot.origin;
        let mut bulk_deletes = delete.filter(|delete| delete.seen.vector.get(own) == 0);
        let parents = parents.into_iter().map(|(life, counter)| origin(own.node.0, life).dot(counter));
        let parents = parents.filter(|parent| dot.counter == 1 && parent.origin != own).collect();
        let deps = deps.into_iter().filter(|dep| dep.origin != own).collect();
        let entries = entries.into_iter().map(|(key, (value, mut replaces, expiry, meta, elements))| {
            replaces.retain(|replaced| *replaced != dot);
            let kept = if value.is_some() { replaces.len() / 2 } else { 0 };
            let touches = if expiry.is_set() { replaces.split_off(kept) } else { Vec::new() };
            let bulk_deletes = bulk_deletes.take().into_iter().collect();
            let cause = KeyCause::of_number(hlc as u8);
            let invalidation = [Invalidation::Key, Invalidation::Database].get(hlc as usize % 9).copied();
            let is_string = value.as_ref().is_some_and(|value| value.string().is_some());
            let others = CreationDots::from_iter(replaces.iter().copied().filter(|_| hlc % 5 == 0));
            let creation_dots = match hlc % 3 {
                0 if is_string => CreationDotChange { named: others, ..CreationDotChange::default() },
                choice => CreationDotChange {
                    ended: others,
                    is_creation: is_string && choice == 1,
                    ..CreationDotChange::default()
                },
            };
            let key = key.into();
            let creation_dots = creation_dots.boxed().filter(|_| hlc % 2 == 0);
            Entry {
                key,
                value,
                replaces,
                expiry,
                touches,
                meta,
                elements,
                bulk_deletes,
                cause,
                invalidation,
                creation_dots,
            }
        });
        let is_ordered = hlc % 7 == 0;
        let op = Op { parents, deps, trace, idempotency_key, is_ordered, ..Op::new(dot, Hlc(hlc), entries.collect()) };
        let sums = op.entries.iter().filter(|entry| entry.is_add()).map(|_| hlc.into()).collect();
        let is_recorded = op.min_protocol() > MinProtocol::V1 && op.idempotency_key.is_some();
        Op { request: is_recorded.then(|| Box::new(RequestRecord { hash: hlc.into(), sums })), ..op }
    })
}

pub(super) fn any_siblings() -> impl Strategy<Value = Siblings> {
    let sibling = |(dot, (hlc, arrival, value, expiry, meta))| Sibling { dot, hlc, arrival, value, expiry, meta };
    btree_map(any_dot(), (any_hlc(), any::<u64>(), any_value(), any_expiry(), any_meta()), 1..5)
        .prop_map(move |siblings| Siblings::new(siblings.into_iter().map(sibling).collect()))
}

pub(super) fn any_checkpoint() -> impl Strategy<Value = Checkpoint> {
    let totals = any::<[u64; 3]>().prop_map(|[keys, conflicts, siblings]| Totals { keys, conflicts, siblings });
    let suspects =
        (btree_map(0..16_usize, any_vector(), 0..3), option::of(any_vector()), any::<u16>().prop_map(DatabaseSet))
            .prop_map(|(flushed, merged, postponed)| Suspects { flushed, merged, postponed });
    (any_vector(), any::<u64>(), any_hlc(), totals, suspects)
        .prop_map(|(vector, position, hlc, totals, suspects)| Checkpoint { vector, position, hlc, totals, suspects })
}

pub(super) fn any_base() -> impl Strategy<Value = Base> {
    (any::<u64>(), any_vector(), any_vector(), any_hlc(), any::<bool>()).prop_map(
        |(generation, vector, log_start_vector, hlc, leaped)| Base {
            generation,
            vector,
            log_start_vector,
            hlc,
            leaped,
        },
    )
}

fn any_peer_state() -> impl Strategy<Value = PeerState> {
    let fields = (any_node(), any::<(u64, u64, bool, bool)>(), any_vector(), any_protocol(), option::of(any_time()));
    let of_caches = (option::of(any_vector()), any::<(u16, u64, usize, bool)>());
    let peer_states = fields.prop_map(|(node, (boot, number, wants_state, is_full), vector, protocol, clock)| {
        PeerState { protocol, wants_state, is_full, clock, ..PeerState::new(node, boot, number, vector) }
    });
    (peer_states, of_caches).prop_map(|(peer_state, (synced, (databases, max_bytes, capacity, wants_sync)))| {
        PeerState {
            synced,
            caches: CacheSettings { databases: DatabaseSet(databases), max_bytes },
            cache_capacity: [CacheCapacity::Free, CacheCapacity::Awaited, CacheCapacity::Exhausted][capacity % 3],
            wants_sync,
            ..peer_state
        }
    })
}

/// Protocol versions, at least one of which this program speaks.
fn any_protocol() -> impl Strategy<Value = Protocol> {
    (0..=Protocol::OWN.newest, Protocol::OWN.oldest..)
        .prop_filter_map("none", |(oldest, newest)| (oldest <= newest).then_some(Protocol { oldest, newest }))
}

/// Generates pushes without ops.
pub(super) fn any_push() -> impl Strategy<Value = Push> {
    let echo = any::<(u64, u64)>().prop_map(|(boot, number)| Echo { boot, number });
    (any_text(), option::of(any_node()), any_peer_state(), option::of(echo))
        .prop_map(|(cluster, to, sender, echo)| Push { cluster, to, sender, ops: vec![], echo })
}

pub(super) fn any_answer() -> impl Strategy<Value = PushAnswer> {
    let fields = (any_peer_state(), any_dots(), vec(any_dot(), 0..4), any::<u64>(), option::of(any::<u64>()));
    fields.prop_map(|(receiver, implied, missing, redundant, duplicate_ms)| PushAnswer {
        receiver,
        implied,
        missing,
        redundant,
        duplicate_ms,
    })
}

fn any_ancestry() -> impl Strategy<Value = Ancestry> {
    let parents = btree_map(any::<u64>(), any_counter(), 1..4);
    btree_map(any_origin(), parents, 0..4).prop_map(|known| {
        let mut ancestry = Ancestry::new();
        for (own, parents) in known {
            let parents = parents.into_iter().map(|(life, counter)| origin(own.node.0, life).dot(counter));
            ancestry.insert(own, &parents.filter(|parent| parent.origin != own).collect::<Vec<_>>());
        }
        ancestry
    })
}

fn any_state_head() -> impl Strategy<Value = StateHead> {
    (any_vector(), any_ancestry(), any::<u64>()).prop_map(|(vector, ancestry, keys)| StateHead {
        vector,
        ancestry,
        keys,
    })
}

pub(super) fn any_chunk() -> impl Strategy<Value = TransferChunk> {
    let fields = (any_push(), any::<u64>(), any_state_head(), any_keys(), any::<bool>(), any::<bool>());
    fields.prop_map(|(push, transfer, head, mut keys, is_first, is_last)| {
        let after = (!is_first && !keys.is_empty()).then(|| keys.remove(0).0);
        let head = after.is_none().then_some(head);
        TransferChunk { push, transfer, after, head, is_last: is_last || keys.is_empty(), keys }
    })
}

pub(super) fn any_backup_head() -> impl Strategy<Value = BackupHead> {
    (any::<String>(), any_node(), any_time(), any_state_head()).prop_map(|(cluster, node, taken, state)| BackupHead {
        cluster,
        cluster_id: None,
        node,
        taken,
        state,
    })
}

pub(super) fn any_keys() -> impl Strategy<Value = Vec<(Address, Siblings)>> {
    btree_map(any_address(), any_siblings(), 0..5).prop_map(Vec::from_iter)
}

pub(super) fn any_state_answer() -> impl Strategy<Value = ChunkAnswer> {
    let outcome = prop_oneof![
        any_node().prop_map(|with| ChunkOutcome::Busy { with }),
        option::of(any_address()).prop_map(ChunkOutcome::UpTo),
        Just(ChunkOutcome::All),
    ];
    (any_answer(), outcome).prop_map(|(answer, outcome)| ChunkAnswer { answer, outcome })
}

pub(super) fn any_rejection() -> impl Strategy<Value = Rejection> {
    prop_oneof![
        any_node().prop_map(|actual| Rejection::Misdirected { actual }),
        any_text().prop_map(|actual| Rejection::WrongCluster { actual }),
        Just(Rejection::ReadOnly),
        (any_node(), any::<bool>()).prop_map(|(by, is_agreed)| Rejection::Removed { by, is_agreed }),
        (any_dot(), any::<String>()).prop_map(|(dot, text)| Rejection::Malformed { dot, problem: text.into() }),
        any::<String>().prop_map(Rejection::Unreadable),
    ]
}

pub(super) fn any_context() -> impl Strategy<Value = CausalContext> {
    let dots = btree_set(any_dot(), 0..=8).prop_map(|dots| dots.into_iter().collect::<Vec<_>>()).prop_shuffle();
    prop_oneof![
        any_vector().prop_map(CausalContext::of_state),
        (any_vector(), any_vector(), dots)
            .prop_map(|(wait, vector, dots)| CausalContext { wait, seen: SeenOps { vector, dots } }),
    ]
}
