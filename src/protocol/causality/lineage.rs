//! The incarnations of one node, indexed so that a query does not walk through all of them.
//!
//! The *parents* of an incarnation are the node's earlier incarnations on which its first op depends. An incarnation *implies* its
//! parents: a node that has its first op also has the parents' ops that this op depends on.
//!
//! The index consists of *chains*. An incarnation continues the chain that ended with one of its parents, so a node that was only
//! ever restarted has one chain. An incarnation implies all earlier ones in its chain. A *crossing* records that it also implies
//! another chain up to some place, because it has a parent there. A query therefore walks through chains, not incarnations.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;
use std::sync::{Arc, OnceLock};

use super::sorted::ChunkedMap;
use super::{Dot, Incarnation};

/// The known incarnations of one node.
#[derive(Clone, Debug, Default)]
pub(super) struct Lineage {
    notes: ChunkedMap<Incarnation, ParentList>,
    /// An index for finding an incarnation's ancestors. Inserting an incarnation after one of its children drops the index, and the
    /// next query builds it again. So loading many incarnations in the order of their random ids builds the index only once.
    index: OnceLock<ChainIndex>,
}

/// The *parents* of one incarnation: the earlier incarnations that its first op depends on. There is nearly always one, which needs
/// no allocation.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ParentList {
    One(Dot),
    More(Arc<[Dot]>),
}

impl ParentList {
    fn dots(&self) -> &[Dot] {
        match self {
            ParentList::One(dot) => slice::from_ref(dot),
            ParentList::More(dots) => dots,
        }
    }
}

impl From<&[Dot]> for ParentList {
    fn from(dots: &[Dot]) -> Self {
        if let [dot] = dots { ParentList::One(*dot) } else { ParentList::More(dots.into()) }
    }
}

impl Lineage {
    /// Stores the parents of an incarnation; there must be at least one.
    pub(super) fn insert(&mut self, own: Incarnation, parents: &[Dot]) {
        let noted = self.parents(own);
        if noted == parents {
            return;
        }
        let has_others = !noted.is_empty();
        if self.notes.len() == 0 {
            self.index = OnceLock::from(ChainIndex::default());
        }
        // The index already has this incarnation, as a parent or with other parents, so it must be rebuilt. This does not happen if
        // incarnations arrive in causal order.
        if has_others || self.index.get().is_some_and(|index| index.spot(own).is_some()) {
            self.index.take();
        }
        self.notes.insert(own, parents.into());
        if let Some(index) = self.index.get_mut() {
            index.add(own, parents);
        }
    }

    pub(super) fn parents(&self, own: Incarnation) -> &[Dot] {
        self.notes.get(own).map_or(&[], ParentList::dots)
    }

    /// Iterates over the incarnations and their parents, in order of incarnation.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Incarnation, &[Dot])> {
        self.notes.iter().map(|(own, parents)| (own, parents.dots()))
    }

    /// The number of known incarnations, including those known only as parents.
    pub(super) fn len(&self) -> usize {
        self.index().places.len()
    }

    /// Whether the lineage knows the incarnation `own`, even if only as the parent of another one.
    pub(super) fn knows(&self, own: Incarnation) -> bool {
        self.index().spot(own).is_some()
    }

    /// Returns the counter of the last op of the incarnation `of` that the incarnations in `from` depend on, directly or through
    /// their ancestors; 0 if they depend on none.
    pub(super) fn implied_up_to(&self, from: impl Iterator<Item = Incarnation>, of: Incarnation) -> u64 {
        self.index().implied_up_to(from, of)
    }

    fn index(&self) -> &ChainIndex {
        self.index.get_or_init(|| ChainIndex::of(self))
    }
}

impl PartialEq for Lineage {
    fn eq(&self, other: &Self) -> bool {
        self.notes.len() == other.notes.len() && self.iter().eq(other.iter())
    }
}

impl Eq for Lineage {}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ChainPosition {
    chain: u32,
    place: u32,
}

/// What the index stores for one incarnation. `spot` is its position in a *chain*, a sequence of incarnations in which each one is
/// a parent of the next. The next incarnation in the chain depends on this one's ops up to the counter `named`, which is 0 if there
/// is no next one.
#[derive(Clone, Copy, Debug)]
struct ChainEntry {
    spot: ChainPosition,
    named: u64,
}

#[derive(Clone, Debug, Default)]
struct ChainIndex {
    places: ChunkedMap<Incarnation, ChainEntry>,
    /// The last incarnation of each *chain*, a sequence of incarnations in which each one is a parent of the next.
    ends: ChunkedMap<u32, Incarnation>,
    /// The dependencies between chains, as `(chain, other chain, place)` → `other place`. A place is an index within a chain. An
    /// incarnation at `place` of `chain`, or later, descends from all incarnations of the other chain up to `other place`. For a
    /// given pair of chains, a greater `place` always maps to a greater `other place`.
    crossings: ChunkedMap<(u32, u32, u32), u32>,
    /// `(parent, position of a child)` → the counter of the parent's last op that the child depends on. The child that continues
    /// the parent's own chain is not listed here, but in `ChainEntry::named`.
    forks: ChunkedMap<(Incarnation, ChainPosition), u64>,
}

impl ChainIndex {
    fn of(lineage: &Lineage) -> Self {
        let mut index = Self::default();
        let mut entered = BTreeSet::new();
        for (own, _) in lineage.iter() {
            // A depth-first search that adds parents before their children. The first visit of an incarnation pushes its parents;
            // the second visit adds the incarnation itself.
            let mut open = vec![own];
            while let Some(next) = open.last().copied() {
                let parents = lineage.parents(next);
                if entered.insert(next) {
                    open.extend(parents.iter().map(|parent| parent.origin.incarnation));
                } else {
                    open.pop();
                    if index.spot(next).is_none() {
                        index.add(next, parents);
                    }
                }
            }
        }
        index
    }

    fn spot(&self, own: Incarnation) -> Option<ChainPosition> {
        self.places.get(own).map(|placed| placed.spot)
    }

    /// Adds an incarnation that is not in the index yet.
    fn add(&mut self, own: Incarnation, parents: &[Dot]) {
        let parents: Vec<(Dot, ChainPosition)> = parents.iter().map(|parent| (*parent, self.found(*parent))).collect();
        let ended =
            parents.iter().position(|(parent, spot)| self.ends.get(spot.chain) == Some(&parent.origin.incarnation));
        let spot = match ended.map(|parent| parents[parent]) {
            Some((parent, spot)) => {
                self.places.insert(parent.origin.incarnation, ChainEntry { spot, named: parent.counter });
                ChainPosition { place: spot.place + 1, ..spot }
            }
            None => self.next_chain(),
        };
        self.put(own, spot);
        for (number, (parent, to)) in parents.into_iter().enumerate() {
            if Some(number) != ended {
                self.forks.insert((parent.origin.incarnation, spot), parent.counter);
                self.cross(spot, to);
            }
        }
    }

    /// Returns the position of a parent in the index. A parent that is not in the index yet is added, as the start of a new chain.
    fn found(&mut self, parent: Dot) -> ChainPosition {
        let own = parent.origin.incarnation;
        self.spot(own).unwrap_or_else(|| {
            let spot = self.next_chain();
            self.put(own, spot);
            spot
        })
    }

    fn next_chain(&self) -> ChainPosition {
        ChainPosition { chain: self.ends.len() as u32, place: 0 }
    }

    /// Puts `own` at the end of its chain.
    fn put(&mut self, own: Incarnation, spot: ChainPosition) {
        self.places.insert(own, ChainEntry { spot, named: 0 });
        self.ends.insert(spot.chain, own);
    }

    /// Records that the incarnation at `from`, the last one of its chain, descends from the incarnations of another chain up to
    /// `to`.
    fn cross(&mut self, from: ChainPosition, to: ChainPosition) {
        if self.crossed(ChainPosition { place: u32::MAX, ..from }, to.chain).is_none_or(|before| before < to.place) {
            self.crossings.insert((from.chain, to.chain, from.place), to.place);
        }
    }

    /// Returns how far the incarnation at `from` depends on the chain `to`: the highest index in that chain of a parent of this
    /// incarnation, or of a parent of an earlier incarnation in its own chain.
    fn crossed(&self, from: ChainPosition, to: u32) -> Option<u32> {
        let last = self.crossings.last_up_to((from.chain, to, from.place));
        last.filter(|((chain, other, _), _)| (*chain, *other) == (from.chain, to)).map(|(_, place)| *place)
    }

    fn implied_up_to(&self, from: impl Iterator<Item = Incarnation>, of: Incarnation) -> u64 {
        let Some(ChainEntry { spot, named }) = self.places.get(of).copied() else { return 0 };
        let reached = self.reached(from.filter_map(|own| self.spot(own)).collect());
        let is_reached = |spot: &ChainPosition| reached.get(&spot.chain).is_some_and(|last| *last >= spot.place);
        let next = ChainPosition { place: spot.place + 1, ..spot };
        let by_next = if is_reached(&next) { named } else { 0 };
        let forks = self.forks.from((of, ChainPosition { chain: 0, place: 0 })).take_while(|((own, _), _)| *own == of);
        forks.filter(|((_, spot), _)| is_reached(spot)).map(|(_, counter)| *counter).fold(by_next, u64::max)
    }

    /// Finds all ancestors of the incarnations at the positions `open`. Returns a map from each chain to the position (`place`) of the
    /// last incarnation in it that is in `open`, or is such an ancestor.
    fn reached(&self, mut open: Vec<ChainPosition>) -> BTreeMap<u32, u32> {
        let mut reached: BTreeMap<u32, u32> = BTreeMap::new();
        while let Some(from) = open.pop() {
            if reached.get(&from.chain).is_some_and(|last| *last >= from.place) {
                continue;
            }
            reached.insert(from.chain, from.place);
            let mut least = 0;
            while let Some(((_, to, _), _)) =
                self.crossings.from((from.chain, least, 0)).next().filter(|((chain, ..), _)| *chain == from.chain)
            {
                open.extend(self.crossed(from, to).map(|place| ChainPosition { chain: to, place }));
                least = to + 1;
            }
        }
        reached
    }
}
