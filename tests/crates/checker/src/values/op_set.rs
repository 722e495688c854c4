//! Sets of ops. Ops are numbered in the order in which nodes accepted them.

/// One bit for each op. The last word is never zero, so equal sets compare as equal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct OpSet(Vec<u64>);

impl OpSet {
    pub(super) fn has(&self, op: usize) -> bool {
        self.0.get(op / 64).is_some_and(|word| word >> (op % 64) & 1 == 1)
    }

    pub(super) fn includes(&self, other: &Self) -> bool {
        self.0.len() >= other.0.len() && self.0.iter().zip(&other.0).all(|(word, other)| word & other == *other)
    }

    pub(super) fn insert(&mut self, op: usize) {
        self.0.resize(self.0.len().max(op / 64 + 1), 0);
        self.0[op / 64] |= 1 << (op % 64);
    }

    pub(super) fn insert_all(&mut self, other: &Self) {
        self.0.resize(self.0.len().max(other.0.len()), 0);
        self.0.iter_mut().zip(&other.0).for_each(|(word, other)| *word |= other);
    }
}

impl FromIterator<usize> for OpSet {
    fn from_iter<I: IntoIterator<Item = usize>>(ops: I) -> Self {
        let mut set = Self::default();
        ops.into_iter().for_each(|op| set.insert(op));
        set
    }
}
