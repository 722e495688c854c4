//! Numbers the origins, and decides what a version vector includes: by its entries, and through ancestry.
//!
//! The parents of an incarnation are the ops of its node that the node had at the incarnation's first write. A node
//! that has the first write therefore has the parents, too. So an incarnation implies only ops of its own node, and a
//! short row of counters for each, computed once, is enough.

use crate::QuickMap;
use crate::history::{Dot, Origin};

/// The index of an origin in the sorted list of all origins. Those of one node are next to each other.
pub(crate) type OriginIndex = u32;

/// All writes of one origin up to a counter, or the dot of the last one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Entry {
    pub(crate) origin: OriginIndex,
    pub(crate) counter: u64,
}

/// Numbers origins in order of appearance; [`Interner::finish`] sorts them.
#[derive(Default)]
pub(crate) struct Interner {
    numbers: QuickMap<Origin, u32>,
    origins: Vec<Origin>,
    /// The last origin at each place of a vector. Most vectors have the same origins as the previous one.
    hints: Vec<Option<(Origin, u32)>>,
}

impl Interner {
    /// Converts a dot that stands at `place` of a vector.
    pub(crate) fn entry(&mut self, place: usize, dot: Dot) -> Entry {
        if let Some(Some((origin, number))) = self.hints.get(place)
            && *origin == dot.origin
        {
            return Entry { origin: *number, counter: dot.counter };
        }
        let number = self.number(dot.origin);
        if self.hints.len() <= place {
            self.hints.resize(place + 1, None);
        }
        self.hints[place] = Some((dot.origin, number));
        Entry { origin: number, counter: dot.counter }
    }

    pub(crate) fn number(&mut self, origin: Origin) -> u32 {
        *self.numbers.entry(origin).or_insert_with(|| {
            self.origins.push(origin);
            self.origins.len() as u32 - 1
        })
    }

    /// Returns the sorted origins, and the new index of each number given so far.
    pub(crate) fn finish(mut self) -> (Origins, Vec<OriginIndex>) {
        let mut places = vec![0; self.origins.len()];
        self.origins.sort_unstable();
        for (place, origin) in self.origins.iter().enumerate() {
            let number = self.numbers.get_mut(origin).expect("every origin has a number");
            places[*number as usize] = place as u32;
            *number = place as u32;
        }
        let mut siblings = Vec::with_capacity(self.origins.len());
        for node in self.origins.chunk_by(|a, b| a.node == b.node) {
            let first = siblings.len() as u32;
            siblings.resize(siblings.len() + node.len(), (first, first + node.len() as u32));
        }
        let implied = siblings.iter().map(|(first, end)| vec![0; (end - first) as usize]).collect();
        let unsure = vec![false; self.origins.len()];
        let (places_of, names) = (self.numbers, self.origins);
        (Origins { names, places_of, siblings, implied, unsure }, places)
    }
}

/// All origins of a history, and what each implies.
#[derive(Default)]
pub(crate) struct Origins {
    names: Vec<Origin>,
    places_of: QuickMap<Origin, OriginIndex>,
    /// For each origin, the range of origins of the same node.
    siblings: Vec<(OriginIndex, OriginIndex)>,
    /// For each origin, a counter for each origin of the same node.
    implied: Vec<Vec<u64>>,
    /// Whether the origin may have parents that the history does not name.
    unsure: Vec<bool>,
}

impl Origins {
    pub(crate) fn len(&self) -> usize {
        self.names.len()
    }

    pub(crate) fn name(&self, origin: OriginIndex) -> Origin {
        self.names[origin as usize]
    }

    pub(crate) fn place(&self, origin: Origin) -> Option<OriginIndex> {
        self.places_of.get(&origin).copied()
    }

    pub(crate) fn dot_text(&self, dot: Entry) -> String {
        let Origin { node, incarnation } = self.name(dot.origin);
        format!("{node}.{incarnation:x}:{}", dot.counter)
    }

    /// Takes the parents of each origin, and computes what each origin implies.
    pub(crate) fn set_parents(&mut self, parents: &[Vec<Entry>]) {
        let mut done = vec![false; self.len()];
        for origin in 0..self.len() as u32 {
            self.fill(origin, parents, &mut done);
        }
    }

    fn fill(&mut self, origin: OriginIndex, parents: &[Vec<Entry>], done: &mut [bool]) {
        if std::mem::replace(&mut done[origin as usize], true) {
            return;
        }
        let (first, end) = self.siblings[origin as usize];
        for parent in &parents[origin as usize] {
            if !(first..end).contains(&parent.origin) {
                continue;
            }
            self.fill(parent.origin, parents, done);
            for entry in Vec::from_iter(self.implied(parent.origin).chain([*parent])) {
                let counter = &mut self.implied[origin as usize][(entry.origin - first) as usize];
                *counter = entry.counter.max(*counter);
            }
        }
    }

    /// Records for which origins the parents are unknown. This does not matter if they could imply nothing: the node has
    /// no other origin in the history, and none can be hidden.
    pub(crate) fn set_known(&mut self, known: &[bool], hides: &[bool]) {
        for (origin, (first, end)) in self.siblings.iter().enumerate() {
            self.unsure[origin] = !known[origin] && (end - first > 1 || hides[origin]);
        }
    }

    /// What having any write of an origin implies: entries for origins of the same node.
    pub(crate) fn implied(&self, origin: OriginIndex) -> impl Iterator<Item = Entry> + '_ {
        let (first, _) = self.siblings[origin as usize];
        let row = &self.implied[origin as usize];
        let entries = row.iter().zip(first..).map(|(counter, origin)| Entry { origin, counter: *counter });
        entries.filter(|entry| entry.counter > 0)
    }

    fn implies(&self, origin: OriginIndex, dot: Entry) -> bool {
        let (first, end) = self.siblings[origin as usize];
        (first..end).contains(&dot.origin)
            && self.implied[origin as usize][(dot.origin - first) as usize] >= dot.counter
    }

    /// Whether a vector includes a write.
    pub(crate) fn covers(&self, vector: &[Entry], dot: Entry) -> bool {
        vector.iter().any(|entry| entry.origin == dot.origin && entry.counter >= dot.counter)
            || vector.iter().any(|entry| entry.counter > 0 && self.implies(entry.origin, dot))
    }

    /// Whether a vector includes a write, or might imply it through unknown parents.
    pub(crate) fn may_cover(&self, vector: &[Entry], dot: Entry) -> bool {
        let node = self.siblings[dot.origin as usize];
        self.covers(vector, dot)
            || vector
                .iter()
                .any(|entry| self.unsure[entry.origin as usize] && self.siblings[entry.origin as usize] == node)
    }

    /// Whether a vector has an entry whose parents are unknown.
    pub(crate) fn is_unsure(&self, vector: &[Entry]) -> bool {
        vector.iter().any(|entry| self.unsure[entry.origin as usize])
    }

    /// Computes all that a vector includes, as the highest counter of each origin.
    pub(crate) fn close(&self, vector: &[Entry], closure: &mut [u64]) {
        closure.fill(0);
        for entry in vector.iter().filter(|entry| entry.counter > 0) {
            let (first, end) = self.siblings[entry.origin as usize];
            if end - first > 1 {
                let row = &self.implied[entry.origin as usize];
                for (counter, implied) in closure[first as usize..end as usize].iter_mut().zip(row) {
                    *counter = (*counter).max(*implied);
                }
            }
            let own = &mut closure[entry.origin as usize];
            *own = entry.counter.max(*own);
        }
    }
}
