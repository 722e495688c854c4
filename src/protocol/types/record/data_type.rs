//! The list of data types.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataType {
    String,
    Counter,
    Collection(CollectionType),
}

/// The type of a collection. The discriminants are stored and sent, so they must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CollectionType {
    Hash = 1,
    Set = 2,
    SortedSet = 3,
    List = 4,
    Stream = 5,
}

impl CollectionType {
    pub const ALL: [Self; 5] = [Self::Hash, Self::Set, Self::SortedSet, Self::List, Self::Stream];

    /// Returns the name by which Redis knows the type.
    pub fn name(self) -> &'static str {
        match self {
            Self::Hash => "hash",
            Self::Set => "set",
            Self::SortedSet => "zset",
            Self::List => "list",
            Self::Stream => "stream",
        }
    }

    /// Whether the type is *ranked*: its elements have an order that clients see, and so two ends. Lists, sorted sets and
    /// streams are ranked. The word *ordered* is reserved for databases and their writes.
    pub fn is_ranked(self) -> bool {
        self == Self::SortedSet || self.has_positions()
    }

    /// Whether the node generates the names of the elements (list positions or stream ids), so that they sort in the order that
    /// clients see.
    pub(crate) fn has_positions(self) -> bool {
        matches!(self, Self::List | Self::Stream)
    }

    /// Whether clients can increment the elements. Only such elements have counter shards, resets and tombstones.
    pub fn has_increments(self) -> bool {
        matches!(self, Self::Hash | Self::SortedSet)
    }

    #[inline]
    pub fn of_number(number: u8) -> Option<Self> {
        Self::ALL.get(usize::from(number).checked_sub(1)?).copied()
    }
}
