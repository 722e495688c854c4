//! Bulk deletes between two real replicas on real stores: masks, GC passes, the reset index, and the limits of one op.

use std::ops::Range;

use causeway_protocol::causality::{Ancestry, CausalContext};
use causeway_protocol::replica::{
    Effect, Input, Op, PeerState, Replaces, ReplicaOptions, RequestId, Write, WriteError,
};
use causeway_protocol::types::CollectionType::{Hash, List, Set, SortedSet, Stream};
use causeway_protocol::types::{Change, End, Keyspace, NewId, Score, Sibling, score_index_changes};

use super::node::{LIMITS, StoredNode, options};
use super::*;

/// A node whose clients use one key, and a model of that key's elements.
struct ModelledNode {
    node: StoredNode,
    key: String,
    /// The records that follow from its ops, if each delete is carried out at once.
    model: BTreeMap<Name, Siblings>,
    /// Whether it does all deferred work after each input.
    resumes: bool,
}

fn pair(key: &str, change: impl Fn(&mut ReplicaOptions)) -> [ModelledNode; 2] {
    [0, 1].map(|id| {
        let mut options = options(id);
        options.delete_budgets.small.elements = 4;
        options.max_trimmed_elements = 4;
        options.scan_slice_records = 50;
        change(&mut options);
        let directory = OnDisk::with(DiskOptions { write_buffer_bytes: 128 << 10, ..DiskOptions::default() });
        let node = StoredNode::open(directory, options, id.into());
        ModelledNode { node, key: key.into(), model: BTreeMap::new(), resumes: true }
    })
}

impl ModelledNode {
    fn restarted(self, boot: u64) -> Self {
        Self { node: self.node.restarted(boot), ..self }
    }

    fn store(&self) -> &DiskStorage {
        &self.node.store
    }

    /// Handles an input, with all commits and deferred work that follow. Returns the other effects.
    fn feed(&mut self, input: Input) -> Vec<Effect> {
        let mut effects = self.node.feed(input);
        while !self.node.staged.is_empty() {
            let ancestry = self.node.replica.view().ancestry;
            for (op, position) in Vec::from_iter(self.node.staged.iter().map(|it| (it.op.clone(), it.position))) {
                self.apply_to_model(&op, position, &ancestry);
            }
            effects.extend(self.node.persist());
        }
        if self.resumes && self.node.replica.has_deferred_work() {
            effects.extend(self.feed(Input::Resume));
        }
        effects
    }

    fn apply_to_model(&mut self, op: &Op, position: u64, ancestry: &Ancestry) {
        for delete in &op.entries[0].bulk_deletes {
            for (name, record) in &mut self.model {
                if name.kind() == delete.kind && !delete.spared.as_ref().is_some_and(|spared| spared.contains(name)) {
                    let taken: Vec<_> = record.deletable().filter(|dot| delete.seen.covers(*dot, ancestry)).collect();
                    *record = Siblings::new(record.iter().filter(|it| !taken.contains(&it.dot)).cloned().collect());
                }
            }
        }
        for element in &op.entries[0].elements {
            let record = self.model.entry(element.name.clone()).or_default();
            let kept = record.iter().filter(|it| !element.replaces.contains(&it.dot)).cloned();
            let written =
                |value| Sibling { meta: element.meta.clone(), ..Sibling::new(op.dot, op.hlc, position, value) };
            *record = Siblings::new(kept.chain(element.value.clone().map(written)).collect());
        }
        self.model.retain(|_, record| !record.is_empty());
    }

    fn transact(&mut self, commands: impl FnOnce(&mut Keyspace<'_>)) -> Vec<Effect> {
        let (write, _) = self.node.run(commands);
        self.feed(Input::Write { request: RequestId(1), write })
    }

    fn put(&mut self, kind: CollectionType, names: Range<u16>, value: &[u8]) -> Vec<Effect> {
        let key = self.key.clone();
        self.transact(|keys| {
            for name in names.map(u16::to_be_bytes) {
                match kind {
                    List => keys.push(&key, End::Last, value).unwrap(),
                    Stream => drop(keys.add_entry(&key, NewId::Any, [value; 2].into_iter()).unwrap()),
                    SortedSet => drop(keys.put_score(&key, &name, Score::new(name[1].into()).unwrap()).unwrap()),
                    Hash | Set => drop(keys.put_element(&key, kind, &name, value).unwrap()),
                }
            }
        })
    }

    fn increment(&mut self, kind: CollectionType, names: Range<u16>) {
        let key = self.key.clone();
        self.transact(|keys| {
            for name in names.map(u16::to_be_bytes) {
                if kind == Hash {
                    keys.add_to_field(&key, &name, 1).unwrap();
                } else {
                    let old = keys.score(&key, &name).unwrap().unwrap_or(Score::ZERO);
                    keys.raise_score(&key, &name, Score::new(old.get() + 1.0).unwrap()).unwrap();
                }
            }
        });
    }

    fn delete(&mut self, replaces: Replaces) -> Vec<Effect> {
        let write = Write { replaces, ..Write::new(vec![(self.key[..].into(), Change::Delete)]) };
        self.feed(Input::Write { request: RequestId(1), write })
    }

    fn context(&self) -> CausalContext {
        CausalContext::of_state(self.node.replica.view().vector)
    }

    /// Returns the peer state in the peer's response.
    fn push_to(&mut self, peer: &mut Self) -> PeerState {
        let answer = |effect| if let Effect::Pushed { outcome, .. } = effect { outcome.ok() } else { None };
        peer.feed(self.node.push()).into_iter().find_map(answer).unwrap().receiver
    }

    fn shown(&self, kind: CollectionType) -> Vec<Vec<u8>> {
        let keys = Keyspace::new(self.store(), LIMITS, self.node.now.wall);
        keys.elements_to_write(&self.key, kind).unwrap().iter().map(|element| element.value.to_vec()).collect()
    }

    /// Compares every way to read with the model. Returns how many records the engine needs for that after all GC passes.
    fn check(&self, kind: CollectionType) -> usize {
        let snapshot = self.store().snapshot().unwrap();
        let read =
            |range: NameRange| Vec::from_iter(snapshot.records().elements(&self.key, &range).map(Result::unwrap));
        let all = Vec::from_iter(self.model.clone());
        assert_eq!(read(NameRange::all()), all);
        let values: Vec<_> = all.iter().rev().filter(|(_, record)| record.has_value()).cloned().collect();
        assert_eq!(read(NameRange::of(kind).reversed()), values);
        let scores = all.iter().flat_map(|(name, record)| score_index_changes(name, &Siblings::default(), record));
        let scores = Vec::from_iter(BTreeMap::from_iter(scores));
        assert_eq!(read(NameRange::in_order(SortedSet)), scores);
        assert_eq!(self.store().siblings(&self.key).unwrap().element_counts.records(), all.len() as u64);
        for (name, record) in all.iter().step_by(7) {
            assert_eq!(snapshot.records().element(&self.key, name).as_ref(), Ok(record));
        }
        let own = all.iter().find_map(|(_, record)| Some(record.shards().next()?.dot.origin));
        for need in [ResetNeed::Carried, ResetNeed::New { own }] {
            let listed = BTreeMap::from_iter(self.store().elements_with(need, &self.key, kind).map(Result::unwrap));
            assert!(all.iter().all(|(name, record)| !need.applies_to(record) || listed[name] == *record));
        }
        let listings = all.iter().map(|(_, it)| it.shards().count() + usize::from(ResetNeed::Carried.applies_to(it)));
        all.len() + scores.len() + listings.sum::<usize>()
    }

    fn check_after_all_gc_passes(&self, kind: CollectionType) {
        self.node.finish_gc_passes();
        let keys = keys(self.store());
        assert_eq!(keys.engine().range(&keys.engine().now(), record::elements_range()).count(), self.check(kind));
    }
}

fn refusal(effects: Vec<Effect>) -> Option<WriteError> {
    effects
        .into_iter()
        .find_map(|effect| if let Effect::Written { outcome, .. } = effect { outcome.err() } else { None })
}

#[test]
fn store_shows_deletes_as_done_through_gc_passes_and_restarts() {
    check_histories(5, 70, 60);
}

#[test]
#[ignore = "takes long"]
fn store_shows_deletes_as_done_in_more_histories() {
    check_histories(10, 120, 300);
}

/// One node migrates what the first steps have written.
const FORMAT_8_STEPS: u64 = 30;

/// A write has either three names or `many`.
fn check_histories(seeds: u64, steps: u64, many: u16) {
    for (seed, kind) in (0..seeds).zip(CollectionType::ALL.into_iter().cycle()) {
        let mut random = fastrand::Rng::with_seed(seed);
        let key = "k".repeat(if seed < 4 { 1 } else { 300 });
        let [mut node, mut other] = pair(&key, |_| {});
        let mut context = node.context();
        for step in 2..steps {
            let first = random.u16(..many);
            let names = first..first + if random.u8(..4) == 0 { many } else { 3 };
            if step == FORMAT_8_STEPS {
                node.node.rewrite_in_format_8();
                node = node.restarted(step);
            }
            match random.u8(..16) {
                0..3 if kind.has_increments() => node.increment(kind, names),
                0..6 => drop(node.put(kind, names, b"1")),
                6 if kind == Stream => drop(
                    node.transact(|keys| keys.trim_entries(&key, keys.stream_length(&key).unwrap() * 7 / 8).unwrap()),
                ),
                6 if kind == List => drop(node.transact(|keys| {
                    let length = keys.len(&key, List).unwrap();
                    keys.trim_in_bulk(&key, List, length / 8..length / 4).unwrap();
                })),
                6 => drop(node.transact(|keys| {
                    names.for_each(|name| _ = keys.remove_element(&key, kind, &name.to_be_bytes()).unwrap())
                })),
                7 if step > FORMAT_8_STEPS => drop(node.delete(Replaces::Held)),
                8 if step > FORMAT_8_STEPS => {
                    drop(node.delete(Replaces::Seen(std::mem::replace(&mut context, other.context()))))
                }
                9 => node = node.restarted(step),
                10 => drop(node.store().run_gc_round().unwrap()),
                11 | 12 => drop(other.push_to(&mut node)),
                _ => std::mem::swap(&mut node, &mut other),
            }
            node.check(kind);
        }
        node.push_to(&mut other);
        other.push_to(&mut node);
        assert_eq!(node.shown(kind), other.shown(kind), "seed {seed}");
        node.check_after_all_gc_passes(kind);
        other.restarted(0).check_after_all_gc_passes(kind);
    }
}

#[test]
fn gc_pass_keeps_what_is_written_during_its_round() {
    let [mut node, _] = pair("k", |_| {});
    node.increment(Hash, 0..10);
    node.delete(Replaces::Held);
    let keys = keys(node.store());
    for name in 0..10 {
        let Some(mut round) = crate::disk::elements::gc::GcPassRound::begin(keys.engine()) else { break };
        round.search(keys.engine()).unwrap();
        node.increment(Hash, name..name + 1);
        round.finish(keys.engine()).unwrap();
    }
    node.increment(Hash, 9..10);
    node.check_after_all_gc_passes(Hash);
}

#[test]
fn delete_undoes_increments_up_to_its_budget_and_reports_more() {
    for (fields, last) in [(10, b"1"), (11, b"2")] {
        let [mut deleter, mut counter] = pair("k", |options| options.delete_budgets.resets.elements = 10);
        counter.increment(Hash, 0..fields);
        counter.push_to(&mut deleter);
        let is_reported = deleter.delete(Replaces::Held).iter().any(|it| matches!(it, Effect::ResetsLeftOut { .. }));
        counter.increment(Hash, 0..fields);
        counter.push_to(&mut deleter);
        let shown = deleter.shown(Hash);
        assert_eq!((is_reported, &shown[9][..], &shown[shown.len() - 1][..]), (fields > 10, &b"1"[..], &last[..]));
    }
}

#[test]
fn peer_asks_for_the_state_if_one_op_keeps_too_much() {
    for (fields_per_op, wants_state) in [(4, false), (5, true)] {
        let [mut writer, mut peer] = pair("k", |options| options.max_kept_bytes = 400_000);
        peer.put(Hash, 0..20, &[b'v'; 100_000]);
        for first in (0..20).step_by(fields_per_op.into()) {
            writer.put(Hash, first..first + fields_per_op, b"1");
        }
        let answer = writer.push_to(&mut peer);
        assert_eq!(answer.wants_state, wants_state);
        // The third op has to wait for the commit of the first two.
        assert_eq!(answer.vector.entries_of(NodeId(0)).next().map(|last| last.counter), (!wants_state).then_some(2));
        assert_eq!(peer.model.values().all(|record| record.len() == 2), !wants_state);
    }
}

#[test]
fn replaced_values_are_not_kept() {
    let [mut writer, mut peer] = pair("k", |options| options.max_kept_bytes = 0);
    writer.put(Hash, 0..20, &[b'v'; 100_000]);
    writer.put(Hash, 0..20, b"1");
    writer.push_to(&mut peer);
    assert_eq!(peer.shown(Hash), [b"1"; 20]);
}

#[test]
fn delete_with_a_context_is_refused_if_too_many_scores_would_change() {
    for (members, expected) in [(10, None), (11, Some(WriteError::ContextTooOld { key: "k".into(), limit: 10 << 10 }))]
    {
        let [mut node, _] = pair("k", |options| options.max_kept_bytes = 10 << 10);
        node.put(SortedSet, 0..100, b"");
        let context = node.context();
        node.increment(SortedSet, 0..members);
        assert_eq!(refusal(node.delete(Replaces::Seen(context))), expected);
        assert_eq!(node.shown(SortedSet).len(), if expected.is_some() { 100 } else { 10 });
    }
}

#[test]
fn op_that_no_push_could_carry_is_refused() {
    let [mut node, _] = pair("k", |options| options.max_op_bytes = 10_000);
    assert_eq!(refusal(node.put(Hash, 0..9, &[b'v'; 1_000])), None);
    assert_eq!(
        refusal(node.put(Hash, 0..10, &[b'v'; 1_000])),
        Some(WriteError::OpTooLarge { key: "k".into(), limit: 10_000 })
    );
    assert_eq!(node.shown(Hash).len(), 9);
}

#[test]
fn scan_ends_although_a_trim_follows_each_slice() {
    let [mut deleter, mut worker] = pair("k", |_| {});
    worker.put(List, 0..2_000, b"seen");
    worker.push_to(&mut deleter);
    deleter.delete(Replaces::Held);
    worker.put(List, 0..100, b"unseen");
    worker.resumes = false;
    deleter.push_to(&mut worker);
    let mut slices = 0;
    while worker.node.replica.has_deferred_work() {
        worker.transact(|keys| assert!(keys.trim_in_bulk("k", List, 5..keys.len("k", List).unwrap()).unwrap()));
        worker.feed(Input::Resume);
        slices += 1;
        assert!(slices < 10, "the scan begins anew for ever");
    }
    assert_eq!(worker.shown(List), [b"unseen"; 100]);
    worker.check_after_all_gc_passes(List);
}
