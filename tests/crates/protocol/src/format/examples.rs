//! One value of each type, with every field set; the golden bytes are their encodings.

use std::sync::Arc;

use causeway_protocol::causality::{
    Ancestry, CausalContext, Dot, Hlc, NodeId, Parents, SeenOps, VersionVector, WallMs,
};
use causeway_protocol::format::backup::BackupHead;
use causeway_protocol::format::base::Base;
use causeway_protocol::format::identity::StoredIdentity;
use causeway_protocol::format::report::{
    CacheReport, DamageReport, LatencyReport, LinkReport, MembersReport, NodeReport, ReportRequest, TransferReport,
    TwoPrimariesReport, UnknownMember, WriteReceipt,
};
use causeway_protocol::format::role::OrderedSettings;
use causeway_protocol::format::siblings::{KeyRecord, ValuePointer};
use causeway_protocol::format::state_transfer::{ChunkAnswer, ChunkOutcome, StateHead, TransferChunk};
use causeway_protocol::replica::{
    CacheCapacity, CacheSettings, Checkpoint, DatabaseSet, Echo, Op, PeerState, Protocol, Push, PushAnswer, Rejection,
    RequestRecord, Suspects, Totals, TraceContext,
};
use causeway_protocol::types::{Address, Entry, Expiry, LegacyValue, Map, Sibling, Siblings, StringDigest, Ttl, Value};

use crate::builders::origin;

pub(super) fn dot(node: u32, incarnation: u64, counter: u64) -> Dot {
    origin(node, incarnation).dot(counter)
}

pub(super) fn parents() -> Parents {
    vec![dot(0, 0xaaaa_0000_0000_0001, 12), dot(0, 0xbbbb_0000_0000_0002, 3)]
}

pub(super) fn op() -> Op {
    Op {
        dot: dot(0, 0xc0ff_ee00_c0ff_ee00, 1),
        parents: parents(),
        deps: vec![dot(1, 0x1111_2222_3333_4444, 7), dot(2, 0x5555_6666_7777_8888, 1_000_000)],
        hlc: Hlc(0x0197_1234_5678_0003),
        entries: vec![
            Entry::new(
                "grün".into(),
                Some("Wert".into()),
                vec![dot(1, 0x1111_2222_3333_4444, 6), dot(0, 0xaaaa_0000_0000_0001, 2)],
            ),
            Entry::new("gone".into(), None, vec![]),
        ],
        trace: Some(TraceContext { trace_id: *b"0123456789abcdef", span_id: *b"spanspan", flags: 1 }),
        idempotency_key: Some("order-4711".into()),
        request: None,
        publication: None,
        is_ordered: false,
        shared_encoding: None,
    }
}

/// An op without optional fields.
pub(super) fn plain_op() -> Op {
    let entries = vec![Entry::new("k".into(), Some("".into()), vec![])];
    Op::new(dot(2, 0x5555_6666_7777_8888, 2), Hlc(0x0197_1234_5678_0000), entries)
}

pub(super) fn vector() -> VersionVector {
    [dot(0, 0xc0ff_ee00_c0ff_ee00, 1), dot(1, 0x1111_2222_3333_4444, 7)].into_iter().collect()
}

pub(super) fn siblings() -> Siblings {
    let sibling = |dot, arrival, value: &str| Sibling::new(dot, Hlc(99), arrival, value.into());
    Siblings::new(vec![
        sibling(dot(0, 0xc0ff_ee00_c0ff_ee00, 1), 41, "eins"),
        sibling(dot(1, 0x1111_2222_3333_4444, 7), 42, ""),
    ])
}

/// [`siblings`] with the second value out of line.
pub(super) fn stored_siblings() -> Siblings {
    let without_value = |sibling: &Sibling| match sibling.arrival {
        42 => Sibling::new(sibling.dot, sibling.hlc, sibling.arrival, Value::NotLoaded),
        _ => sibling.clone(),
    };
    Siblings::new(siblings().iter().map(without_value).collect())
}

pub(super) fn key_record() -> KeyRecord {
    let pointer = ValuePointer {
        dot: dot(1, 0x1111_2222_3333_4444, 7),
        file: 1,
        offset: 200,
        length: 70_000,
        checksum: 0xdead_beef,
    };
    KeyRecord { siblings: stored_siblings(), pointers: vec![pointer], digests: Vec::new() }
}

pub(super) fn key_record_with_digest() -> KeyRecord {
    let KeyRecord { siblings, pointers, .. } = key_record();
    let digests = vec![(pointers[0].dot, StringDigest::of(b"123456789"))];
    KeyRecord { siblings, pointers: Vec::new(), digests }
}

pub(super) fn checkpoint() -> Checkpoint {
    let totals = Totals { keys: 10, conflicts: 2, siblings: 13 };
    Checkpoint {
        vector: vector(),
        position: 42,
        hlc: Hlc(0x0197_1234_5678_0003),
        totals,
        suspects: Suspects::default(),
    }
}

pub(super) fn base() -> Base {
    let log_start_vector = [dot(1, 0x1111_2222_3333_4444, 6)].into_iter().collect();
    Base { generation: 3, vector: vector(), log_start_vector, hlc: Hlc(0x0197_1234_5678_0003), leaped: true }
}

pub(super) fn identity() -> StoredIdentity {
    StoredIdentity {
        format: 1,
        cluster: "causeway".to_owned(),
        node: NodeId(7),
        log: 0x1065_1065_1065_1065,
        peer_versions: Default::default(),
        is_new: false,
        peer_caches: Default::default(),
        peer_sessions: Default::default(),
        peer_cache_bytes: Default::default(),
        removals: Default::default(),
        is_loading: false,
        cluster_id: None,
        is_restored: false,
        sessions: None,
        awaits_first_start: false,
    }
}

pub(super) fn new_identity() -> StoredIdentity {
    StoredIdentity { is_new: true, ..identity() }
}

fn peer_state(node: u32) -> PeerState {
    let protocol = Protocol { oldest: 7, newest: 8 };
    PeerState { protocol, ..PeerState::new(NodeId(node), 0xb007_b007_b007_b007, 300, vector()) }
}

pub(super) fn push() -> Push {
    Push { cluster: "causeway".into(), to: Some(NodeId(1)), sender: peer_state(0), ops: vec![], echo: None }
}

/// [`push`] with ops, as decoded.
pub(super) fn push_with_ops() -> Push {
    Push { ops: vec![Arc::new(op()), Arc::new(plain_op())], ..push() }
}

/// A push whose sender has received a peer state from the receiver.
pub(super) fn push_with_echo() -> Push {
    Push { echo: Some(Echo { boot: 0xb007_b007_0000_0001, number: 299 }), ..push() }
}

pub(super) fn answer() -> PushAnswer {
    PushAnswer {
        receiver: peer_state(1),
        implied: vec![dot(0, 0xaaaa_0000_0000_0001, 12)],
        missing: vec![dot(2, 0x5555_6666_7777_8888, 1)],
        redundant: 3,
        duplicate_ms: None,
    }
}

pub(super) fn chunk() -> TransferChunk {
    let mut ancestry = Ancestry::new();
    ancestry.insert(op().dot.origin, &parents());
    TransferChunk {
        push: push(),
        transfer: 0x7e57_7e57_7e57_7e57,
        after: None,
        head: Some(StateHead { vector: vector(), ancestry, keys: 1_000 }),
        keys: vec![("grün".into(), siblings()), ("z".into(), siblings())],
        is_last: true,
    }
}

/// The head and the keys of a backup.
pub(super) fn backup() -> (BackupHead, Vec<(Address, Siblings)>) {
    let TransferChunk { head, keys, .. } = chunk();
    let state = head.expect("it is the first chunk");
    (
        BackupHead {
            cluster_id: None,
            cluster: "causeway".to_owned(),
            node: NodeId(1),
            taken: WallMs(1_764_000_000_000),
            state,
        },
        keys,
    )
}

pub(super) fn state_answers() -> [ChunkAnswer; 4] {
    let answered = |outcome| ChunkAnswer { answer: answer(), outcome };
    [
        answered(ChunkOutcome::Busy { with: NodeId(2) }),
        answered(ChunkOutcome::UpTo(Some("grün".into()))),
        answered(ChunkOutcome::UpTo(None)),
        answered(ChunkOutcome::All),
    ]
}

/// The answer to a node with a duplicate id.
pub(super) fn answer_with_duplicate_id() -> PushAnswer {
    PushAnswer { duplicate_ms: Some(1_500), ..answer() }
}

pub(super) fn rejections() -> [Rejection; 6] {
    [
        Rejection::Misdirected { actual: NodeId(2) },
        Rejection::WrongCluster { actual: "other".into() },
        Rejection::ReadOnly,
        Rejection::Malformed { dot: dot(0, 1, 2), problem: "it writes nothing".into() },
        Rejection::Unreadable("key record does not match its checksum".to_owned()),
        Rejection::Removed { by: NodeId(1), is_agreed: false },
    ]
}

pub(super) fn report_request() -> ReportRequest {
    ReportRequest {
        cluster_id: None,
        cluster: "causeway".to_owned(),
        to: Some(1),
        about: Some(dot(0, 0xc0ff_ee00_c0ff_ee00, 1)),
        from: 0,
    }
}

pub(super) fn node_report() -> NodeReport {
    let link = LinkReport {
        to: Some(2),
        address: "http://node2.replication:7000".to_owned(),
        unreachable_since_ms: Some(1_795_000_000_000),
        why: Some("no progress for 2000 ms".to_owned()),
        heard_ms: Some(1_794_999_999_000),
        up_to_date: Some(false),
        ops_to_ship: 3,
        bytes_to_ship: 400,
        oldest_waiting_ms: Some(1_795_000_000_500),
        latency: Some(LatencyReport { ops: 100, p50_us: 640, p99_us: 2_000, max_us: 2_345 }),
        state_transfer: None,
    };
    NodeReport {
        node: 1,
        version: "0.1.0".to_owned(),
        started_ms: 1_794_000_000_000,
        keys: 10,
        siblings: 13,
        conflicts: 2,
        disk_bytes: 1 << 20,
        read_only: true,
        waiting_requests: 4,
        waiting_ops: 5,
        position: 42,
        vector: vector().entries().collect(),
        links: vec![link, LinkReport::default()],
        receipt: Some(WriteReceipt {
            dot: dot(0, 0xc0ff_ee00_c0ff_ee00, 1),
            has: true,
            visible_ms: Some(1_795_000_000_001),
            waits_for: vec![dot(2, 0x5555_6666_7777_8888, 1)],
        }),
        ..NodeReport::default()
    }
}

pub(super) fn report_with_transfers() -> NodeReport {
    let transfer = |keys| TransferReport {
        peer: 2,
        began_ms: 1_795_000_000_002,
        keys,
        bytes: 70_000,
        all_keys: 1_000,
        left_ms: Some(9_000),
    };
    let links = vec![LinkReport { state_transfer: Some(transfer(100)), ..LinkReport::default() }];
    NodeReport { incoming_transfer: Some(transfer(200)), log_ops: 7, links, ..NodeReport::default() }
}

/// The report of a node that knows duplicate node ids.
pub(super) fn report_with_duplicate_ids() -> NodeReport {
    NodeReport { duplicate_ids: vec![0, 7], ..node_report() }
}

pub(super) fn report_with_members() -> NodeReport {
    let unknown = vec![UnknownMember { node: 3, heard_ms: 1_795_000_000_002 }];
    NodeReport {
        members: MembersReport { removed: vec![4, 5], unknown, draining: true, is_removed: false },
        ..node_report()
    }
}

/// The report of a node with damaged data.
pub(super) fn report_with_damage() -> NodeReport {
    NodeReport { damage: Some(DamageReport { keys: true, log: false }), ..node_report() }
}

pub(super) fn report_with_two_primaries() -> NodeReport {
    let counted = TwoPrimariesReport {
        writes: 3,
        nodes: vec![0, 2],
        first_written_ms: 10,
        last_written_ms: 11,
        noticed_ms: 12,
        keys: Vec::new(),
    };
    let ordered = Some(OrderedSettings { databases: 0b101, needs_majority: true });
    NodeReport { primary: Some(2), ordered, two_primaries: Some(counted), ..NodeReport::default() }
}

pub(super) fn ordered_op() -> Op {
    Op { is_ordered: true, ..plain_op() }
}

/// The context that a write with a context returns.
pub(super) fn context_with_dots() -> CausalContext {
    let dots = vec![dot(2, 0x5555_6666_7777_8888, 9), dot(1, 0x1111_2222_3333_4444, 11)];
    CausalContext { wait: vector(), seen: SeenOps { vector: [dot(1, 2, 3)].into_iter().collect(), dots } }
}

fn expiry() -> Expiry {
    Expiry::new(Hlc(99), WallMs(1_000), Ttl::Millis(500))
}

/// An op that writes a binary string, adds to a counter, and touches a key.
pub(super) fn extended_op() -> Op {
    let touching = |entry| Entry { expiry: expiry(), touches: vec![dot(1, 2, 3)], ..entry };
    let entries = vec![
        Entry::new("b".into(), Some(Value::from_bytes(b"\xff")), vec![]),
        touching(Entry::new(
            "c".into(),
            Some(Value::Legacy(LegacyValue::CounterShard(Box::new(-2)))),
            vec![dot(4, 5, 6)],
        )),
        touching(Entry::new("t".into(), None, vec![])),
    ];
    let request = Some(Box::new(RequestRecord { hash: 7, sums: vec![8] }));
    Op { idempotency_key: Some("i".into()), request, ..Op::new(dot(4, 5, 7), Hlc(99), entries) }
}

pub(super) fn extended_siblings() -> Siblings {
    Siblings::new(vec![
        Sibling::new(dot(1, 2, 3), Hlc(99), 1, Value::Legacy(LegacyValue::CounterShard(Box::new(-2)))),
        Sibling { expiry: expiry(), ..Sibling::new(dot(4, 5, 6), Hlc(99), 2, Value::NotLoaded) },
    ])
}

pub(super) fn map() -> Value {
    let mut map = Map::default();
    map.set(b"b", None, Hlc(99));
    map.set(b"a", Some(b"\xff"), Hlc(7));
    Value::Legacy(LegacyValue::Map(map.into()))
}

pub(super) fn identity_with_versions() -> StoredIdentity {
    StoredIdentity { format: 6, peer_versions: [("http://a".to_owned(), 3)].into(), ..identity() }
}

pub(super) fn answer_with_clock() -> PushAnswer {
    PushAnswer { receiver: PeerState { clock: Some(WallMs(1_000)), ..answer().receiver }, ..answer() }
}

pub(super) fn answer_with_caches() -> PushAnswer {
    let synced = Some([dot(1, 2, 3)].into_iter().collect());
    let caches = CacheSettings { databases: DatabaseSet(6), max_bytes: 0 };
    let receiver =
        PeerState { synced, caches, cache_capacity: CacheCapacity::Awaited, wants_sync: true, ..answer().receiver };
    PushAnswer { receiver, ..answer() }
}

pub(super) fn report_with_caches() -> NodeReport {
    let cache =
        CacheReport { configured: 6, common: 2, bytes: 10, max_bytes: 11, hits: 12, misses: 13, evicted_keys: 14 };
    NodeReport { cache: Some(cache), ..NodeReport::default() }
}

pub(super) fn identity_with_caches() -> StoredIdentity {
    StoredIdentity { format: 10, peer_caches: [("http://a".to_owned(), 6)].into(), ..identity() }
}

pub(super) fn eviction() -> Op {
    let entry = Entry::new("db1/k".into(), None, vec![dot(1, 2, 3)]);
    Op::new(dot(4, 5, 7), Hlc(99), vec![Entry { cause: Some(causeway_protocol::types::KeyCause::Evict), ..entry }])
}
