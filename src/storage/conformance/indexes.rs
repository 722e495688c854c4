//! Conflicts, keys that are due for reaping and sums are found after any ops in any commits.

use std::collections::BTreeMap;
use std::sync::Arc;

use causeway_protocol::causality::{Dot, Hlc, NodeId, WallMs};
use causeway_protocol::replica::{Append, Checkpoint, KeyStates, Op};
use causeway_protocol::types::{Entry, Expiry, Key, LegacyValue, ReapKind, ReapTime, Siblings, Ttl, Value};
use proptest::prelude::*;
use proptest::test_runner::TestRunner;

use super::{ALL, DiskOptions, OWN, Storage, StoredOp, TestStore, update};

const KEYS: [&str; 4] = ["a", "a/b", "b", "é"];

/// An op on one or two keys.
#[derive(Clone, Debug)]
struct Step {
    keys: Vec<usize>,
    value: Option<Value>,
    /// With it, the op also touches the siblings that it does not replace.
    ttl: Option<Ttl>,
    /// Each bit selects one of the dots that ever wrote the key, even if others have replaced it.
    replaces: u32,
    ends_commit: bool,
    reopens: bool,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let keys = proptest::sample::subsequence((0..KEYS.len()).collect::<Vec<_>>(), 1..=2);
    let values = vec![
        "v".into(),
        Value::from_bytes(&[0xff; 600]),
        Value::Legacy(LegacyValue::CounterShard(Box::new(i128::MIN))),
    ];
    let value = proptest::option::weighted(0.7, proptest::sample::select(values));
    let ttl = proptest::option::of(prop_oneof![Just(Ttl::Unlimited), (1..100_u64).prop_map(Ttl::Millis)]);
    let step = (keys, value, ttl, any::<u32>(), any::<bool>(), proptest::bool::weighted(0.1)).prop_map(
        |(keys, value, ttl, replaces, ends_commit, reopens)| Step { keys, value, ttl, replaces, ends_commit, reopens },
    );
    proptest::collection::vec(step, 1..40)
}

/// The expected state, and all dots that ever wrote each key.
#[derive(Default)]
struct IndexModel {
    states: BTreeMap<Key, Siblings>,
    written: BTreeMap<Key, Vec<Dot>>,
    checkpoint: Checkpoint,
}

impl IndexModel {
    fn append(&mut self, step: &Step) -> Append {
        self.checkpoint.position += 1;
        let position = self.checkpoint.position;
        let dot = OWN.dot(position);
        let hlc = Hlc(position);
        let mut states = Vec::new();
        let entries = step.keys.iter().map(|key| {
            let key = Key::from(KEYS[*key]);
            let written = self.written.entry(key.clone()).or_default();
            let chosen = written.iter().rev().enumerate().filter(|(index, _)| step.replaces >> (index % 32) & 1 == 1);
            let mut replaces: Vec<Dot> = chosen.map(|(_, dot)| *dot).collect();
            replaces.sort();
            written.push(dot);
            let siblings = self.states.entry(key.clone()).or_default();
            let mut entry = Entry::new(key, step.value.clone(), replaces);
            if let Some(ttl) = step.ttl {
                entry.expiry = Expiry::new(hlc, WallMs(0), ttl);
                entry.touches = siblings.dots().filter(|dot| !entry.replaces.contains(dot)).collect();
            }
            if entry.is_touch() {
                entry.replaces.clear();
            }
            states.push(update(siblings, dot, hlc, position, &entry));
            entry
        });
        let entries = entries.collect();
        self.checkpoint.vector = [dot].into_iter().collect();
        let op = Op::new(dot, hlc, entries);
        Append { position, op: Arc::new(op), states }
    }

    fn key_count(&self) -> usize {
        self.states.values().filter(|siblings| !siblings.is_empty()).count()
    }

    fn keys_to_reap(&self, through: ReapTime) -> Vec<Key> {
        let is_due = |reap_time: ReapTime| reap_time.writer == through.writer && reap_time.at <= through.at;
        let due = self.states.iter().filter(|(_, siblings)| siblings.summary().reap_time.is_some_and(is_due));
        due.map(|(key, _)| key.clone()).collect()
    }

    fn conflicts(&self, prefix: &str, after: Option<&str>, limit: usize) -> Vec<(String, Siblings)> {
        let all = self.states.iter().filter(|(key, siblings)| {
            siblings.value_count() > 1 && key.starts_with(prefix) && after.is_none_or(|after| &***key > after)
        });
        all.take(limit).map(|(key, siblings)| (key.to_string(), siblings.clone())).collect()
    }
}

pub(super) fn conflicts_and_reap_times_are_listed(options: DiskOptions) {
    check_listings(options, 4);
}

#[test]
#[ignore = "takes long"]
fn conflicts_and_reap_times_are_listed_in_more_cases() {
    check_listings(DiskOptions::default(), 30);
    check_listings(super::file_per_commit(), 30);
}

fn check_listings(options: DiskOptions, cases: u32) {
    let mut runner = TestRunner::new(ProptestConfig::with_cases(cases));
    let result = runner.run(&steps(), |steps| {
        let mut store = TestStore::new(options);
        let mut model = IndexModel::default();
        let mut group = Vec::new();
        for step in steps {
            group.push(model.append(&step));
            if !step.ends_commit {
                continue;
            }
            store.commit(&group.clone().into(), &model.checkpoint).unwrap();
            let committed: Vec<StoredOp> = group.iter().map(StoredOp::from).collect();
            group.clear();
            if step.reopens {
                store.reopen();
            }
            let snapshot = store.snapshot().unwrap();
            for (prefix, after, limit) in [("", None, 9), ("", None, 1), ("a/", None, 9), ("", Some("a/b"), 9)] {
                let found = snapshot.conflicts(prefix, after, limit).unwrap();
                prop_assert_eq!(found, model.conflicts(prefix, after, limit));
            }
            for (writer, at) in [(0, 0), (0, 60_050), (0, u64::MAX), (1, u64::MAX)] {
                let through = ReapTime { kind: ReapKind::Values, writer: NodeId(writer), at: WallMs(at) };
                let mut found = snapshot.keys_to_reap(through, 9, &|_| true).unwrap();
                if let [first, second, ..] = &found[..] {
                    let after_first = snapshot.keys_to_reap(through, 1, &|key| key != &**first).unwrap();
                    prop_assert_eq!(after_first, [second.clone()]);
                }
                found.sort();
                prop_assert_eq!(found, model.keys_to_reap(through));
            }
            for (key, siblings) in &model.states {
                prop_assert_eq!(&snapshot.siblings(key).unwrap(), siblings);
                prop_assert!(store.siblings(key).unwrap().dots().eq(siblings.dots()));
                prop_assert_eq!(store.siblings(key).unwrap().summary().reap_time, siblings.summary().reap_time);
            }
            prop_assert_eq!(store.ops_after(committed[0].position - 1, ALL).unwrap(), committed);
            prop_assert_eq!(snapshot.keys("", None, 9).unwrap().len(), model.key_count());
        }
        Ok(())
    });
    result.unwrap();
}
