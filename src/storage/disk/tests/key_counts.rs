//! The counts of keys agree with what commands see, for records of every form and at every time.

use std::thread;

use causeway_protocol::causality::{Hlc, WallMs};
use causeway_protocol::replica::{Append, KeyUpdate, Op};
use causeway_protocol::types::key_name::database_of;
use causeway_protocol::types::{
    CollectionType, CounterShard, ElementEntry, Entry, Expiry, Keyspace, KeyspaceLimits, Map, Meta, Sibling, Ttl,
};

use super::*;

const KEYS: [&str; 6] = ["a", "b", "db1/a", "db1/b", "db16/a", "z"];
const LAST_MS: u64 = 20;

/// Returns the keys and the expiring keys of databases 0 and 1, as commands see them.
fn shown(snapshot: &dyn Snapshot, now: WallMs) -> [(u64, u64); 2] {
    let limits = KeyspaceLimits { key_bytes: 0, value_bytes: 0, op_keys: 0, op_bytes: 0 };
    let keys = Keyspace::new(snapshot.records(), limits, now);
    let mut counts = [(0, 0); 2];
    for (key, _) in snapshot.walk("", None).map(Result::unwrap) {
        if let Some(item) = keys.get(&key).unwrap() {
            let (all, expiring) = &mut counts[database_of(&key)];
            (*all, *expiring) = (*all + 1, *expiring + u64::from(item.expiry.end(now).is_some()));
        }
    }
    counts
}

#[track_caller]
fn check(CountedKeys { snapshot, databases }: CountedKeys, now: WallMs) {
    assert_eq!([0, 1].map(|at| (databases[at].keys, databases[at].expiring)), shown(&*snapshot, now), "at {now:?}");
}

/// Returns an entry of any form that replaces or touches some of the siblings.
fn any_entry(key: &str, siblings: &Siblings, hlc: Hlc, random: &mut fastrand::Rng) -> Entry {
    let now = WallMs(random.u64(..LAST_MS / 2));
    let meta = Some(Arc::new(Meta { since: now, written: now, ..Meta::default() }));
    let mut map = Map::default();
    map.set(b"f", random.bool().then_some(b"v"), hlc);
    let (value, meta) = match random.u8(..8) {
        0 => (Some("7".into()), None),
        1 => (Some("v".repeat(Value::LARGE_BYTES).into()), None),
        2 => (Some(Value::Legacy(LegacyValue::CounterShard(Box::new(1)))), None),
        3 => (Some(Value::Legacy(LegacyValue::Map(map.into()))), None),
        4 => (Some(Value::CounterShard(CounterShard::empty(1).plus(1.into()).into())), meta),
        5 => (Some(Value::Head(CollectionType::Hash)), meta),
        _ => (None, None),
    };
    let mut entry = Entry { meta, ..Entry::new(key.into(), value, Vec::new()) };
    if random.u8(..3) > 0 {
        entry.expiry = Expiry::new(hlc, now, Ttl::Millis(random.u64(1..LAST_MS / 2)));
    }
    let replaces_all = random.bool();
    (entry.replaces, entry.touches) = siblings.dots().partition(|_| replaces_all || random.bool());
    // A key that has records of elements keeps a sibling.
    if entry.value.is_none() && !siblings.element_counts.is_empty() {
        entry.value = Some(Value::Tombstone);
    }
    if matches!(entry.value, Some(Value::Head(_))) {
        let name = Name::new(CollectionType::Hash, b"f");
        let value = [Value::Tombstone, "v".into()];
        entry.elements.push(ElementEntry {
            cause: None,
            name,
            value: random.choice(value),
            replaces: Vec::new(),
            meta: entry.meta.clone(),
        });
    }
    entry
}

/// Commits a few ops, which may write the same key.
fn commit_at_random(store: &mut TestStore, random: &mut fastrand::Rng) {
    let mut batch = CommitBatch::default();
    let mut elements = BTreeMap::new();
    for _ in 0..random.usize(1..5) {
        let key = random.choice(KEYS).unwrap();
        let Append { position, op, .. } = store.append(OWN, &[]);
        let mut siblings = store.states.remove(key).unwrap_or_default();
        let before = siblings.summary();
        let mut entry = any_entry(key, &siblings, op.hlc, random);
        // Each write of the field replaces the one before.
        let mut records = Vec::new();
        for element in &mut entry.elements {
            let record: &mut Siblings =
                elements.entry(key).or_insert_with(|| store.element(key, &element.name).unwrap());
            element.replaces = record.dots().collect();
            records.push(record.clone());
        }
        siblings.apply_entry(op.dot, op.hlc, position, &entry, &mut records);
        elements.extend(records.first().map(|record| (key, record.clone())));
        let changed = entry.elements.iter().map(|element| element.name.clone()).zip(records).map(Into::into).collect();
        store.states.insert(key.into(), siblings.clone());
        let update = KeyUpdate {
            key: key.into(),
            before,
            after: siblings.summary(),
            siblings,
            bulk_deletes: Vec::new(),
            elements: changed,
            sum: None,
            ending: None,
        };
        let op = Arc::new(Op { entries: vec![entry], ..Arc::unwrap_or_clone(op) });
        batch.push(Append { position, op, states: vec![update] });
    }
    store.commit(&batch, &store.checkpoint).unwrap();
}

#[test]
fn commits_keep_the_counts_exact_without_another_read() {
    let mut store = TestStore::default();
    let mut random = fastrand::Rng::with_seed(32);
    assert!(store.counted_keys(WallMs(0)).is_none() && store.recent_key_counts(WallMs(0)).is_none());
    store.count_keys(WallMs(0)).unwrap();
    for step in 1..=500 {
        commit_at_random(&mut store, &mut random);
        if step % 50 == 0 {
            store.key_counts.reset();
            check(store.count_keys(WallMs(LAST_MS / 2)).unwrap(), WallMs(LAST_MS / 2));
        }
        for now in [(); 3].map(|()| WallMs(random.u64(..=LAST_MS))) {
            check(store.counted_keys(now).unwrap(), now);
        }
    }
}

#[test]
fn a_count_includes_the_commits_during_it() {
    let mut store = TestStore::default();
    let disk = store.disk.clone().unwrap();
    let keys: Vec<_> = (0..5_000).map(|key| format!("{key:04}")).collect();
    store.write(OWN, &keys.iter().map(|key| (&**key, Some("v"))).collect::<Vec<_>>());
    thread::scope(|scope| {
        let counter = scope.spawn(|| {
            for _ in 0..5 {
                disk.key_counts.reset();
                check(disk.count_keys(WallMs(0)).unwrap(), WallMs(0));
            }
        });
        for key in keys.iter().take_while(|_| !counter.is_finished()) {
            store.write(OWN, &[(key, None), (&format!("db1/{key}"), Some("v"))]);
        }
    });
}

#[test]
fn an_installed_state_is_counted_anew() {
    let store = TestStore::on(written());
    let in_database_0 = || store.recent_key_counts(WallMs(0)).unwrap()[0].keys;
    store.count_keys(WallMs(0)).unwrap();
    let dot = origin(1, 1).dot(1);
    let mut ancestry = Ancestry::new();
    let mut vector = VersionVector::new();
    ancestry.advance(&mut vector, dot);
    ancestry.insert(dot.origin, &[]);
    let mut builder = store.begin_state_transfer(TransferredState { vector, ancestry }, MergeBase::State).unwrap();
    builder.put(vec![("theirs".into(), Sibling::new(dot, Hlc(1), 1, "v".into()).into())], None).unwrap();
    store.install(builder).unwrap();
    assert!(store.counted_keys(WallMs(0)).is_none() && in_database_0() == 1);
    store.count_keys(WallMs(0)).unwrap();
    assert_eq!(in_database_0(), 2);
}
