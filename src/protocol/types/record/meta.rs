//! The metadata of a sibling.

use std::sync::Arc;

use super::counter_shard::Reset;
use super::creation_dots::CreationDots;
use crate::causality::{Hlc, WallMs};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Meta {
    /// The start of the key's *life* in which the sibling was written. A life lasts from the key's first write until it expires;
    /// see `view/life.rs`.
    pub since: WallMs,
    /// The time of the write, by the clock on which the members agree (*cluster time*). It is never earlier than that of any write
    /// that the writing node had seen, if both writes have the same start time of the key (`since`).
    pub written: WallMs,
    /// The resets that the sibling carries, in the order of their origins.
    pub resets: Vec<Reset>,
    /// The name of an element, if it is too long to be part of the record's storage key.
    pub name: Option<Arc<[u8]>>,
    /// Set on a string if the key had a counter shard that the causal context of the write did not include. Readers then don't use
    /// the string as the start value to which that shard is added.
    pub ignores_shards: bool,
    /// Applies to a field that is also in a [legacy map](super::legacy), which stores a clock reading (a *stamp*) with each field.
    /// This sibling overrides the map's version of the field if that version's stamp is at most `over`.
    pub over: Hlc,
    /// A field's number in the order of insertion into its hash. In a *head* (the sibling that represents the hash in its key's
    /// record), it is the highest such number so far. Fields that release 0.3.0 added have 0.
    pub ordinal: u64,
    /// Whether the sibling is a valid [HyperLogLog](super::HyperLogLog) that the Redis port wrote, or gives one a new expiry.
    pub is_hyperloglog: bool,
    /// The creation dots of the session to which the sibling belongs. An op leaves this field empty, and carries the dots in its
    /// entry's [`CreationDotChange`](super::CreationDotChange). The siblings of elements have no creation dots.
    pub creation_dots: CreationDots,
}

pub(super) static NO_META: Meta = Meta {
    since: WallMs(0),
    written: WallMs(0),
    resets: Vec::new(),
    name: None,
    ignores_shards: false,
    over: Hlc(0),
    ordinal: 0,
    is_hyperloglog: false,
    creation_dots: CreationDots::NONE,
};

impl Meta {
    /// Returns the metadata as a sibling holds it: `None` if all fields have their defaults.
    pub(crate) fn shared(self) -> Option<Arc<Self>> {
        (self != NO_META).then(|| self.into())
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of::<Self>()
            + size_of_val(&self.resets[..])
            + size_of_val(self.creation_dots.as_slice())
            + self.name.as_ref().map_or(0, |name| name.len())
    }
}
