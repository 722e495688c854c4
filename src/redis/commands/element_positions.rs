//! Which arguments of a write are the names of elements.

use crate::framing::Words;

#[derive(Clone, Copy)]
pub(super) enum ElementPositions {
    /// All arguments after the key.
    AllNames,
    /// After the key, names and values take turns.
    NamesAndValues,
    /// The arguments end with groups of this size, and each group ends with a name. Options before them may be taken for names.
    LastOfEach(usize),
}

impl ElementPositions {
    /// Iterates over the names among `args`, which begin with a key.
    pub(super) fn select(self, args: Words<'_>) -> impl Iterator<Item = &[u8]> {
        let (first, step) = match self {
            Self::AllNames => (1, 1),
            Self::NamesAndValues => (1, 2),
            Self::LastOfEach(size) => (size + args.len().saturating_sub(1) % size, size),
        };
        args.skip(first).step_by(step)
    }
}
