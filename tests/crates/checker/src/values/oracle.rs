//! The oracle: what a key holds, as a function of a *set* of requests. It knows no order of arrival, log or state
//! transfer, so nodes that agree with it and have equal vectors have equal siblings.

use std::collections::BTreeMap;

use super::journal::{Change, Content, Expiry, FOREVER, Life, Millis, Results, Visible, Write};
use super::op_set::OpSet;
use crate::history::{Dot, Key};

#[derive(Default)]
pub(super) struct Oracle<'a> {
    pub(super) ops: Vec<Op<'a>>,
    pub(super) numbers: BTreeMap<Dot, usize>,
    keys: BTreeMap<&'a Key, Vec<Effect<'a>>>,
}

pub(super) struct Op<'a> {
    pub(super) write: &'a Write,
    pub(super) results: Results,
    /// The op and all ops with the same node id that its writer had. An entry of a vector stands for these.
    lineage: OpSet,
}

/// What one change means, given the ops that its node had.
struct Effect<'a> {
    op: usize,
    change: &'a Change,
    content: Option<Content>,
    replaces: OpSet,
    renews: OpSet,
    expiry: Option<Expiry>,
}

/// A value that no op has replaced.
#[derive(Debug)]
pub(super) struct Survivor<'a> {
    pub(super) op: usize,
    pub(super) dot: Dot,
    pub(super) content: &'a Content,
    /// The newest expiry that any op gave it.
    pub(super) expiry: Option<Expiry>,
}

impl Survivor<'_> {
    pub(super) fn end(&self) -> Millis {
        self.expiry.map_or(FOREVER, |expiry| expiry.end)
    }

    pub(super) fn shard(&self) -> Option<i128> {
        if let Content::Counter(shard) = self.content { Some(*shard) } else { None }
    }
}

impl<'a> Oracle<'a> {
    pub(super) fn keys(&self) -> Vec<&'a Key> {
        self.keys.keys().copied().collect()
    }

    /// Returns the ops that these entries of a vector stand for.
    pub(super) fn covered<'d>(&self, entries: impl IntoIterator<Item = &'d Dot>) -> OpSet {
        let mut covered = OpSet::default();
        for op in entries.into_iter().filter_map(|dot| self.numbers.get(dot)) {
            covered.insert_all(&self.ops[*op].lineage);
        }
        covered
    }

    fn effects(&self, key: &Key) -> &[Effect<'a>] {
        self.keys.get(key).map_or(&[], Vec::as_slice)
    }

    /// Returns what a node with the ops `held` must store under a key.
    pub(super) fn survivors(&self, key: &Key, held: &OpSet) -> Vec<Survivor<'_>> {
        let effects = || self.effects(key).iter().filter(|effect| held.has(effect.op));
        let mut replaced = OpSet::default();
        effects().for_each(|effect| replaced.insert_all(&effect.replaces));
        let mut survivors = Vec::new();
        for Effect { op, content, expiry, .. } in effects().filter(|effect| !replaced.has(effect.op)) {
            let Some(content) = content else { continue };
            let renewals = effects().filter(|other| other.renews.has(*op)).map(|other| other.expiry);
            let expiry = renewals.fold(*expiry, Option::max);
            survivors.push(Survivor { op: *op, dot: self.ops[*op].write.dot, content, expiry });
        }
        survivors
    }

    /// Returns what clients must see, sorted.
    pub(super) fn visible(&self, key: &Key, held: &OpSet, now: Millis) -> Vec<Visible> {
        let live = self.survivors(key, held).into_iter().filter(|value| now < value.end());
        let (shards, plain): (Vec<_>, Vec<_>) = live.partition(|value| value.shard().is_some());
        let content = Content::Counter(shards.iter().filter_map(Survivor::shard).sum());
        let counter = shards.iter().map(Survivor::end).max().map(|end| Visible { content, end });
        let plain = plain.iter().map(|value| Visible { content: value.content.clone(), end: value.end() });
        let mut visible: Vec<_> = plain.chain(counter).collect();
        visible.sort();
        visible
    }

    /// Returns the sum of all amounts, if a key is a counter. This needs no notion of counter shards.
    pub(super) fn sum_of_adds(&self, key: &Key, held: &OpSet) -> Option<i128> {
        let amounts = self.effects(key).iter().filter(|effect| held.has(effect.op)).map(|effect| match effect.change {
            Change::Add(amount) => Some(*amount),
            _ => None,
        });
        amounts.reduce(|sum, amount| Some(sum? + amount?))?
    }

    /// Adds a write that a node with this vector accepted at the cluster time `now`.
    pub(super) fn accept(&mut self, write: &'a Write, vector: &[Dot], now: Millis) {
        let (op, held) = (self.ops.len(), self.covered(vector));
        let mut results = Results::default();
        for (key, change) in &write.changes {
            let values = self.survivors(key, &held);
            let live = || values.iter().filter(|value| now < value.end());
            let effect = self.effect(write, change, &values, now);
            if let Change::Add(amount) = change {
                results.sums.push((key.clone(), values.iter().filter_map(Survivor::shard).sum::<i128>() + amount));
            }
            if matches!(change, Change::Touch(_)) && live().next().is_none() {
                results.missing.push(key.clone());
            } else if let Some(Expiry { end, .. }) = effect.expiry.filter(|expiry| expiry.end != FOREVER) {
                results.expires = Some(end.min(results.expires.unwrap_or(FOREVER)));
            }
            self.keys.entry(key).or_default().push(effect);
        }
        let mut lineage = self.covered(vector.iter().filter(|dot| dot.origin.node == write.dot.origin.node));
        lineage.insert(op);
        self.numbers.insert(write.dot, op);
        self.ops.push(Op { write, results, lineage });
    }

    /// The greater is the newer.
    pub(super) fn age(&self, value: &Survivor) -> (u64, Dot) {
        (self.ops[value.op].write.hlc, value.dot)
    }

    fn effect(&self, write: &Write, change: &'a Change, values: &[Survivor], now: Millis) -> Effect<'a> {
        let select = |is_meant: &dyn Fn(&Survivor) -> bool| -> OpSet {
            values.iter().filter(|value| is_meant(value)).map(|value| value.op).collect()
        };
        let is_live = |value: &Survivor| now < value.end();
        let is_own = |value: &Survivor| value.dot.origin == write.dot.origin;
        let is_seen = |value: &Survivor| {
            let context = write.context.as_ref();
            context.is_none_or(|context| context.dots.contains(&value.dot) || self.covered(&context.seen).has(value.op))
        };
        let newest = values.iter().filter(|value| is_live(value)).filter_map(|value| value.expiry).max();
        let fresh = |ttl: Millis| Expiry { stamp: write.hlc, end: now.saturating_add(ttl), ttl };
        let renewed = |ttl| Expiry { stamp: write.hlc.max(newest.map_or(0, |old| old.stamp + 1)), ..fresh(ttl) };
        let (replaces, renews) = Default::default();
        let nothing = Effect { op: self.ops.len(), change, content: None, replaces, renews, expiry: None };
        match change {
            Change::Set(content, life) => Effect {
                content: Some(content.clone()),
                replaces: select(&is_seen),
                expiry: match *life {
                    Life::For(ttl) => (ttl != FOREVER).then(|| fresh(ttl)),
                    Life::Until(kept) => kept,
                },
                ..nothing
            },
            Change::Delete => Effect { replaces: select(&is_seen), ..nothing },
            Change::Remove(dots) => Effect { replaces: select(&|value| dots.contains(&value.dot)), ..nothing },
            Change::Touch(ttl) => Effect { renews: select(&is_live), expiry: Some(renewed(*ttl)), ..nothing },
            Change::Add(amount) => {
                let own: i128 = values.iter().filter(|value| is_own(value)).filter_map(Survivor::shard).sum();
                Effect { content: Some(Content::Counter(own + amount)), replaces: select(&is_own), ..nothing }
            }
        }
    }
}
