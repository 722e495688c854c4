//! What a sibling of protocol 4 says besides its value.

use std::sync::Arc;

use super::data_type::MinProtocol;
use super::part::Reset;
use crate::causality::{Hlc, WallMs};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Meta {
    /// When the life of the key began in which the sibling was written.
    pub since: WallMs,
    /// The writer's cluster time, raised to that of the writes of this life that it had seen.
    pub written: WallMs,
    /// In the order of their origins.
    pub resets: Vec<Reset>,
    /// The name of an element, if it is too long for its address.
    pub name: Option<Arc<[u8]>>,
    /// Whether a string was written with a causal context that left a part standing. The two are never added up.
    pub is_apart: bool,
    /// The sibling has replaced its field in [old maps](super::legacy), up to this stamp.
    pub over: Hlc,
    /// A field's number in the order of insertion into its hash; in a head, the highest such number so far. Fields that were
    /// added before protocol 5 have 0.
    pub ordinal: u64,
    /// Whether the sibling is a valid [HyperLogLog](super::HyperLogLog) that the Redis port wrote, or the renewal of one.
    pub is_hyperloglog: bool,
}

pub(super) static NO_META: Meta = Meta {
    since: WallMs(0),
    written: WallMs(0),
    resets: Vec::new(),
    name: None,
    is_apart: false,
    over: Hlc(0),
    ordinal: 0,
    is_hyperloglog: false,
};

impl Meta {
    /// Returns the form in which siblings have it: `None` if it says nothing.
    pub(crate) fn shared(self) -> Option<Arc<Self>> {
        (self != NO_META).then(|| self.into())
    }

    pub(super) fn min_protocol(&self) -> MinProtocol {
        let of_fields = if self.ordinal > 0 || self.is_hyperloglog { MinProtocol::V5 } else { MinProtocol::V4 };
        self.resets.iter().map(|reset| reset.total.min_protocol()).fold(of_fields, MinProtocol::max)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of::<Self>() + size_of_val(&self.resets[..]) + self.name.as_ref().map_or(0, |name| name.len())
    }

    pub(crate) fn fingerprint(&self, field: &mut impl FnMut(&[u8])) {
        let Self { since, written, resets, name, is_apart, over, ordinal, is_hyperloglog } = self;
        field([since.0, written.0, (*is_apart).into(), over.0].map(u64::to_be_bytes).as_flattened());
        field(name.as_deref().unwrap_or_default());
        for Reset { part, run, total, at } in resets {
            field(format!("{part} {run} {total} {}", at.0).as_bytes());
        }
        if *ordinal > 0 {
            field(&ordinal.to_be_bytes());
        }
        if *is_hyperloglog {
            field(b"hyperloglog");
        }
    }
}
