//! What an entry says of the command behind it.

/// The command that changed a key, where the entry's effect does not tell. It names keyspace notifications, and lets a
/// node notice lost updates. Applying an entry does not depend on it. Ops store these numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyCause {
    /// A `SET` of the present bytes, which has become a touch; or of a HyperLogLog.
    Set = 0,
    /// A removal of the last elements, as opposed to a delete of their key.
    LastRemoval = 1,
    Append = 2,
    SetRange = 3,
    IncrByFloat = 4,
    HIncrByFloat = 5,
    SPop = 6,
    SInterStore = 7,
    SUnionStore = 8,
    SDiffStore = 9,
    ZInterStore = 10,
    ZUnionStore = 11,
    ZDiffStore = 12,
    ZRangeStore = 13,
    ZRemRangeByRank = 14,
    ZRemRangeByScore = 15,
    ZRemRangeByLex = 16,
    Rename = 17,
    Move = 18,
    Copy = 19,
    Flush = 20,
    SetBit = 21,
    SortStore = 22,
    /// A `PFMERGE`, or a `PFADD` that has changed its key.
    PfAdd = 23,
    XSetId = 24,
    XGroupSetId = 25,
}

impl KeyCause {
    pub fn of_number(number: u8) -> Option<Self> {
        use KeyCause::*;
        #[rustfmt::skip]
        let all = [
            Set, LastRemoval, Append, SetRange, IncrByFloat, HIncrByFloat, SPop, SInterStore, SUnionStore, SDiffStore,
            ZInterStore, ZUnionStore, ZDiffStore, ZRangeStore, ZRemRangeByRank, ZRemRangeByScore, ZRemRangeByLex,
            Rename, Move, Copy, Flush, SetBit, SortStore, PfAdd, XSetId, XGroupSetId,
        ];
        all.into_iter().find(|cause| *cause as u8 == number)
    }
}
