//! After any history of two nodes, each fast path gives the same result as the general path. The fast paths are reads through the
//! cache, plain records, lookups that skip tombstones, and writes of whole collections.

use std::ops::Bound::{Excluded, Included};

use causeway_protocol::replica::{Input, MonoMs, Now, RequestId, Write};
use causeway_protocol::types::CollectionType::{Hash, List, Set, SortedSet};
use causeway_protocol::types::{
    Element, ElementRef, End, Keyspace, KeyspaceError, Score, Span, Ttl, score_index_changes,
};
use fastrand::Rng;

use super::node::{LIMITS, StoredNode, options};
use super::*;
use crate::disk::caches::cached_range::CachedRange;

const KEY: &str = "k";
const NAMES: u16 = 120;

/// The records of the key in a map. They are read as for a state transfer, which uses no cache.
#[derive(Default)]
struct PlainRecords {
    key: Siblings,
    elements: BTreeMap<Name, Siblings>,
}

impl PlainRecords {
    fn of(snapshot: &dyn Snapshot) -> Self {
        let mut plain = Self::default();
        for (address, bytes) in snapshot.chunk(None, ALL).unwrap().keys {
            let record = causeway_protocol::format::siblings::decode(&bytes).unwrap();
            if let Some(name) = address.element {
                plain.elements.extend(score_index_changes(&name, &Siblings::default(), &record));
                plain.elements.insert(name, record);
            }
        }
        Self { key: snapshot.siblings(KEY).unwrap(), ..plain }
    }
}

impl causeway_protocol::types::PlainKeyStates for PlainRecords {
    fn siblings(&self, _: &str) -> Result<Siblings, Unreadable> {
        Ok(self.key.clone())
    }

    fn element(&self, _: &str, name: &Name) -> Result<Siblings, Unreadable> {
        Ok(self.elements.get(name).cloned().unwrap_or_default())
    }

    fn elements(&self, _: &str, range: &NameRange) -> ElementRecords<'_> {
        Box::new(range.select(&self.elements).map(|(name, record)| Ok((name.clone(), record.clone()))))
    }
}

/// Some names follow each other directly, some are not inline, and some are too long for an address.
fn name(number: u16) -> Vec<u8> {
    [vec![(number / 8) as u8], vec![0; [0, 1, 2, 21, 22, 255, 256, 300][usize::from(number % 8)]]].concat()
}

fn value(kind: CollectionType, random: &mut Rng) -> Vec<u8> {
    match (kind, random.u8(..)) {
        (Set, _) => Vec::new(),
        (SortedSet, number) => Score::new(f64::from(number % 8) / 10.0).unwrap().to_bytes().into(),
        (_, 0) => vec![b'x'; CachedRange::MAX_RECORD_BYTES],
        (_, number @ ..128) => number.to_string().into(),
        (_, byte) => vec![byte; random.usize(..1_000)],
    }
}

/// Makes a random write. Unless it `is_quick`, it writes a whole collection element by element.
fn write(keys: &mut Keyspace<'_>, kind: CollectionType, is_quick: bool, mut random: Rng) {
    let count = random.choice([1, 3, 12, 70]).unwrap();
    let names = random.choose_multiple(0..NAMES, count).into_iter().map(name);
    let elements = Vec::from_iter(names.map(|name| (name, value(kind, &mut random))));
    let end = if random.bool() { End::First } else { End::Last };
    let length = keys.len(KEY, kind).unwrap();
    let choice = random.u8(..24);
    match (choice, kind) {
        (0, _) => {
            keys.delete(KEY).unwrap();
            return;
        }
        (1, _) => return keys.renew(KEY, Ttl::Millis(50)).unwrap(),
        (2..4, List) => {
            keys.trim_in_bulk(KEY, List, length / 4..length - length / 8).unwrap();
            return;
        }
        (2..4, _) => {
            keys.delete(KEY).unwrap();
            if is_quick {
                return keys
                    .fill(KEY, kind, elements.into_iter().map(|(name, value)| (name.into(), value.into())))
                    .unwrap();
            }
        }
        (10.., List) if is_quick => {
            return keys.push_all(KEY, end, elements.iter().map(|(_, value)| &value[..])).unwrap();
        }
        _ => {}
    }
    for (name, value) in elements {
        match (choice, kind) {
            (4..10, List) | (4, SortedSet) => _ = keys.pop(KEY, kind, end).unwrap(),
            (4..10, _) => _ = keys.remove_element(KEY, kind, &name).unwrap(),
            (10..15, SortedSet) => keys.raise_score(KEY, &name, Score::from_bytes(&value).unwrap()).unwrap(),
            (10..15, Hash) if keys.element(KEY, Hash, &name).unwrap().is_none() => {
                keys.add_to_field(KEY, &name, 1.into()).unwrap()
            }
            (_, List) => keys.push(KEY, end, &value).unwrap(),
            _ => _ = keys.put_element(KEY, kind, &name, &value).unwrap(),
        }
    }
}

/// Stages a random write, and checks that the fast paths and the general path compute the same changes.
fn stage(node: &mut StoredNode, kind: CollectionType, random: &mut Rng) {
    let snapshot = node.store.snapshot().unwrap();
    let state = node.replica.staged_state(node.now);
    let random = random.fork();
    let changes = |stored: &dyn KeyStates, is_quick| {
        let records = state.over(stored);
        let mut keys = Keyspace::new(&records, LIMITS, state.cluster_time).for_op(state.op());
        write(&mut keys, kind, is_quick, random.clone());
        keys.into_changes().unwrap()
    };
    let quick = changes(snapshot.records(), true);
    assert_eq!(quick, changes(&PlainRecords::of(&*snapshot), false));
    if !quick.is_empty() {
        node.feed(Input::Write { request: RequestId(1), write: Write::new(quick) });
    }
}

fn check_reads(snapshot: &dyn Snapshot, kind: CollectionType, now: Now, random: &mut Rng) {
    let records = PlainRecords::of(snapshot);
    let [quick, plain] = [snapshot.records(), &records].map(|records| Keyspace::new(records, LIMITS, now.wall));
    for _ in 0..4 {
        let whole = if random.bool() { NameRange::of(kind) } else { NameRange::in_order(kind) };
        let addresses = Vec::from_iter(whole.select(&records.elements).map(|(address, _)| address));
        let [start, end] =
            [whole.start, whole.end].map(|outermost| match (random.u8(..4), random.choice(&addresses)) {
                (0, Some(&address)) => Included(address.clone()),
                (1, Some(&address)) => Excluded(address.clone()),
                _ => outermost,
            });
        let range = NameRange { is_reverse: random.bool(), ..NameRange::new(start, end) };
        snapshot.records().read_ahead(KEY, &range, random.usize(..3));
        let most = random.choice([1, 2, 10, usize::MAX]).unwrap();
        let walk = |keys: &Keyspace<'_>| Vec::from_iter(keys.elements(KEY, kind, &range).unwrap().take(most));
        let found = walk(&quick);
        assert_eq!(found, walk(&plain), "{range:?}");
        let known = random.choice(found).map(|element| element.unwrap().name.to_vec());
        for name in known.into_iter().chain([name(random.u16(..NAMES))]) {
            assert_eq!(quick.element(KEY, kind, &name), plain.element(KEY, kind, &name));
            if kind.is_ranked() {
                assert_eq!(quick.rank(KEY, kind, &name), plain.rank(KEY, kind, &name));
            }
        }
        if kind.is_ranked() {
            let from = if random.bool() { End::First } else { End::Last };
            let offset = random.u64(..50);
            let [mut visited, expected] = [&quick, &plain]
                .map(|keys| keys.span_after(KEY, &Span::all(kind), from, offset).unwrap().at_most(most));
            let mut found = Vec::new();
            let record = |element: ElementRef<'_>| {
                found.push(Ok(element.to_element(kind)));
                Ok::<_, KeyspaceError>(found.len() < 5)
            };
            visited.visit(record).unwrap();
            found.extend(visited);
            assert_eq!(found, Vec::from_iter(expected));
        }
    }
}

fn node_with_cache(id: u32, collection_bytes: u64) -> StoredNode {
    let disk =
        DiskOptions { write_buffer_bytes: 256 << 10, block_elements: 8, collection_bytes, ..DiskOptions::default() };
    let mut options = options(id);
    options.delete_budgets.small.elements = 20;
    options.max_trimmed_elements = 4;
    StoredNode::open(OnDisk::with(disk), options, id.into())
}

fn run(seed: u64) {
    println!("seed {seed}");
    let kind = [Hash, Set, List, SortedSet][seed as usize % 4];
    let random = &mut Rng::with_seed(seed);
    let mut node = node_with_cache(0, 1 << 20);
    let mut other = node_with_cache(1, 24 << 10);
    for _ in 0..120 {
        for now in [&mut node.now, &mut other.now] {
            *now = Now { mono: MonoMs(now.mono.0 + 10), wall: now.wall.plus(10) };
        }
        let earlier = node.store.snapshot().unwrap();
        match random.u8(..32) {
            0 => other.transfer_to(&mut node),
            1..5 => node.finish_gc_passes(),
            5..9 => other.push_to(&mut node),
            9..13 => std::mem::swap(&mut node, &mut other),
            _ => stage(&mut node, kind, random),
        }
        if random.u8(..4) > 0 {
            node.settle();
        }
        let mut snapshots = [earlier, node.store.snapshot().unwrap()];
        random.shuffle(&mut snapshots);
        snapshots.iter().for_each(|snapshot| check_reads(&**snapshot, kind, node.now, random));
    }
}

#[test]
fn quick_ways_agree_with_plain_ones() {
    (0..4).for_each(run);
}

#[test]
#[ignore = "takes long"]
fn quick_ways_agree_with_plain_ones_in_more_histories() {
    (4..40).for_each(run);
}

/// A write corrects the cache with up to 4,096 records, and otherwise drops its key from it.
#[test]
fn cached_hash_shows_a_write_of_any_size() {
    let node = &mut node_with_cache(0, 4 << 20);
    for (round, fields) in (0..).zip([4_096_u16, 4_096, 4_097]) {
        node.transact(|keys| {
            for field in 0..fields {
                keys.put_element(KEY, Hash, &field.to_be_bytes(), &[round]).unwrap();
            }
        });
        let snapshot = node.store.snapshot().unwrap();
        let keys = Keyspace::new(snapshot.records(), LIMITS, node.now.wall);
        let values = keys.all_elements(KEY, Hash).unwrap().map(|element| element.unwrap().value[0]);
        assert!(values.eq(vec![round; fields.into()]), "round {round}");
    }
}

fn all_of(snapshot: &dyn KeyStates, kind: CollectionType, now: Now) -> Result<Vec<Element>, KeyspaceError> {
    Keyspace::new(snapshot, LIMITS, now.wall).all_elements(KEY, kind)?.collect()
}

/// Whether a read of the whole collection needs no table, once it has been read.
fn is_packed(node: &StoredNode, kind: CollectionType) -> bool {
    let snapshot = node.store.snapshot().unwrap();
    let expected = all_of(&PlainRecords::of(&*snapshot), kind, node.now);
    assert_eq!(all_of(snapshot.records(), kind, node.now), expected);
    all_of(snapshot.limited(0).records(), kind, node.now) == expected
}

#[test]
fn collection_is_packed_up_to_64_elements_and_4_kib() {
    for (fields, value_bytes, is_expected) in [(64_u8, 1, true), (65, 1, false), (2, 2_040, true), (2, 2_041, false)] {
        let node = &mut node_with_cache(0, 0);
        node.transact(|keys| {
            (0..fields).for_each(|field| _ = keys.put_element(KEY, Hash, &[field], &vec![field; value_bytes]).unwrap());
        });
        assert_eq!(is_packed(node, Hash), is_expected, "{fields} fields of {value_bytes} bytes");
    }
}

/// The cache of elements is always full here, and the names and values are short.
#[test]
fn packed_collection_follows_the_writes_of_two_nodes() {
    for (seed, kind) in [(1, Hash), (2, Set)] {
        let random = &mut Rng::with_seed(seed);
        let (mut node, mut other) = (node_with_cache(0, 0), node_with_cache(1, 0));
        let mut packed = 0;
        for _ in 0..200 {
            let earlier = node.store.snapshot().unwrap();
            let names = Vec::from_iter((0..random.u8(1..30)).map(|_| [random.u8(..40)]));
            let value = if kind == Hash { vec![random.u8(..)] } else { Vec::new() };
            match random.u8(..10) {
                0 => node.finish_gc_passes(),
                1 => other.push_to(&mut node),
                2 => std::mem::swap(&mut node, &mut other),
                3 | 4 => node.transact(|keys| _ = keys.delete(KEY).unwrap()),
                5 => node.transact(|keys| _ = keys.remove_element(KEY, kind, &names[0]).unwrap()),
                _ => {
                    let elements = names.iter().map(|name| (&name[..], &value[..]));
                    node.transact(|keys| _ = keys.put_elements(KEY, kind, elements).unwrap());
                }
            }
            node.settle();
            let mut snapshots = [earlier, node.store.snapshot().unwrap()];
            random.shuffle(&mut snapshots);
            for snapshot in snapshots {
                let expected = all_of(&PlainRecords::of(&*snapshot), kind, node.now);
                assert_eq!(all_of(snapshot.records(), kind, node.now), expected);
            }
            let has_elements = !node.store.siblings(KEY).unwrap().element_counts.is_empty();
            packed += usize::from(has_elements && is_packed(&node, kind));
        }
        assert!(packed > 20, "only {packed} reads of a {kind:?} were packed");
    }
}

#[test]
fn new_collection_has_the_same_changes_whether_it_is_drafted_at_once_or_not() {
    let records = PlainRecords::default();
    for (count, distinct) in [(2, 2), (3, 3), (5, 3), (1_024, 1_024), (1_025, 1_025)] {
        let pairs = Vec::from_iter((0..count).rev().map(|index: u16| [index % distinct, index].map(u16::to_be_bytes)));
        let [mut at_once, mut one_by_one] = [(); 2].map(|()| Keyspace::new(&records, LIMITS, Default::default()));
        let added = at_once.put_elements(KEY, Hash, pairs.iter().map(|[name, value]| (&name[..], &value[..])));
        assert_eq!(added, Ok(distinct.into()));
        pairs.iter().for_each(|[name, value]| _ = one_by_one.put_element(KEY, Hash, name, value).unwrap());
        assert_eq!(at_once.into_changes(), one_by_one.into_changes(), "{count} fields");
    }
}

#[test]
fn values_have_the_same_positions_whether_they_are_pushed_at_once_or_not() {
    let records = PlainRecords::default();
    for (count, end) in [1_u16, 2, 1_025, 1_026, 1_027].into_iter().cartesian_product([End::First, End::Last]) {
        let values = Vec::from_iter((0..count).map(u16::to_be_bytes));
        let [mut at_once, mut one_by_one] = [(); 2].map(|()| Keyspace::new(&records, LIMITS, Default::default()));
        at_once.push_all(KEY, end, values.iter().map(|value| &value[..])).unwrap();
        values.iter().for_each(|value| one_by_one.push(KEY, end, value).unwrap());
        assert_eq!(at_once.into_changes(), one_by_one.into_changes(), "{count} values");
    }
}

#[test]
fn many_scans_in_several_runs_cause_a_full_compaction() {
    let node = &mut node_with_cache(0, 0);
    for names in [[b"a", b"z"], [b"b", b"y"]] {
        node.transact(|keys| names.iter().for_each(|name| _ = keys.put_element(KEY, Hash, *name, b"v").unwrap()));
        node.store.free_write_buffers().unwrap();
    }
    let runs = || keys(&node.store).engine().runs_with_elements();
    assert_eq!(runs(), 2);
    until("the runs stay apart", || {
        assert_eq!(node.store.elements(KEY, &NameRange::of(Hash)).count(), 4);
        runs() == 1
    });
}
