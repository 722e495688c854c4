//! Which arguments of a write are the names of elements.

use crate::wire::framing::Words;

#[derive(Clone, Copy)]
pub(super) enum ElementPositions {
    /// All arguments after the key.
    AllNames,
    /// After the key, names and values alternate.
    NamesAndValues,
    /// The arguments end with groups of this size, and each group ends with an element's name, as in `ZADD key score member`. An
    /// option before the groups may be mistaken for a name, which only makes the read pool load a record in vain.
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
