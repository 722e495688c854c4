//! Notes that the log stores beside an op, for clients that watch keys. An *entry* is here the part of an op that writes one key. The
//! notes record those effects of an entry that depend on the order in which ops arrived at this node, and so can't be derived from
//! the op alone.

use causeway_protocol::causality::Dot;
use causeway_protocol::replica::{KeyEnding, KeyUpdate};
use causeway_protocol::types::Number;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryNote {
    /// The index of the op's entry (its write to one key) that this note describes. An entry can have several notes.
    pub entry: u32,
    pub fact: EntryFact,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryFact {
    Sum(EntrySum),
    /// After the write, the key is hidden, because it has a stale sibling: a value of a session that a client has deleted
    /// ([`KeyEnding::Ended`]). There is one such note for each sibling that was visible before the write and is now hidden.
    Ended {
        hidden: Option<Dot>,
    },
    /// The write has replaced a session's last stale sibling, so older siblings are visible again ([`KeyEnding::Revealed`]).
    Revealed,
}

/// The [sum](KeyUpdate::sum) of a counter at this node, directly after an op has written to the counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntrySum {
    pub sum: Number,
    /// The dots under which a client may have seen the counter's previous sum. A client always gets a sum together with the dot of
    /// one counter shard: a watch reports the shard that arrived last, and a read reports the newest shard by the clock. This field
    /// has these two dots, chosen among the shards that this op did not write.
    pub previous: Option<[Dot; 2]>,
}

impl EntrySum {
    fn of(op: Dot, update: &KeyUpdate) -> Option<Self> {
        let sum = update.sum?;
        let mut others = update.siblings.shards().filter(|shard| shard.dot != op);
        let newest = others.clone().max_by_key(|shard| (shard.hlc, shard.dot));
        let previous = others.next_back().zip(newest).map(|(latest, newest)| [latest.dot, newest.dot]);
        Some(Self { sum, previous })
    }
}

impl EntryNote {
    pub(crate) fn of_op(op: Dot, updates: &[KeyUpdate]) -> Vec<Self> {
        let mut notes = Vec::new();
        for (entry, update) in (0..).zip(updates) {
            let mut note = |fact| notes.push(Self { entry, fact });
            if let Some(sum) = EntrySum::of(op, update) {
                note(EntryFact::Sum(sum));
            }
            match update.ending.as_deref() {
                None => {}
                Some(KeyEnding::Revealed) => note(EntryFact::Revealed),
                Some(KeyEnding::Ended { hidden }) if hidden.is_empty() => note(EntryFact::Ended { hidden: None }),
                Some(KeyEnding::Ended { hidden }) => {
                    hidden.iter().for_each(|dot| note(EntryFact::Ended { hidden: Some(*dot) }));
                }
            }
        }
        notes
    }
}
