//! The protocol version that a record, an `Entry` (an op's change to one key) or a client's requested change needs. That version
//! determines their encoding, the format of the data directory, and whether a write must wait until a peer is upgraded.

use super::record::{
    ByteString, CollectionType, DataType, Entry, Expiry, LegacyValue, Meta, Number, Sibling, Siblings, Ttl, Value,
};
use super::write::{Change, ExpiryChange};
use MinProtocol::{V1, V3, V4, V5, V7, V8};

/// The oldest protocol version that can represent a value, an op or a key. A node encodes each item in that version, so the
/// previous release can read every item that uses no newer feature.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum MinProtocol {
    /// Text that never expires.
    #[default]
    V1 = 1,
    /// Strings that are not UTF-8, expiries, and the [old forms](super::LegacyValue) of counters and hashes.
    V3 = 3,
    /// Counters with resets, and collections.
    V4 = 4,
    /// Streams; HyperLogLogs; bulk deletes; counter shards with float increments, and their resets.
    V5 = 5,
    /// Invalidations (deletes in a cache that also remove concurrent values). A store may contain packed counter shards.
    V7 = 7,
    /// Creation dots.
    V8 = 8,
}

impl Change {
    /// Returns the oldest protocol version that can represent the change. The op that is made from the change may still use a newer
    /// stored form, if all peers can read that form.
    pub(crate) fn min_protocol(&self) -> MinProtocol {
        match self {
            Self::Set(value, ExpiryChange::Set(Ttl::Unlimited)) => of_value(value),
            Self::Set(value, ExpiryChange::Set(Ttl::Millis(_))) => of_value(value).max(V3),
            Self::Set(value, ExpiryChange::Keep(expiry)) => of_value(value).max(of_expiry(*expiry)),
            Self::HyperLogLog(_) => V5,
            Self::Elements(changes, _) if changes.kind != CollectionType::Hash => changes.kind.min_protocol(),
            Self::Touch(_) | Self::Add(_) | Self::Restart(..) | Self::Elements(..) => V3,
            Self::Delete | Self::ReapExpired(_) | Self::ReapSpent(_) => V1,
            Self::Caused(_, change) | Self::OfSession(_, change) => change.min_protocol(),
            Self::Invalidating(..) => V7,
        }
    }
}

impl Entry {
    pub(crate) fn min_protocol(&self) -> MinProtocol {
        if self.creation_dots.is_some() {
            return V8;
        }
        if self.invalidation.is_some() {
            return V7;
        }
        let mut needed = of_sibling(self.value.as_ref(), self.meta.as_deref()).max(of_expiry(self.expiry));
        if !self.bulk_deletes.is_empty() || self.cause.is_some() {
            needed = needed.max(V5);
        }
        for element in &self.elements {
            needed = needed.max(element.name.kind().min_protocol());
            needed = needed.max(of_sibling(element.value.as_ref(), element.meta.as_deref()));
        }
        needed
    }
}

impl Siblings {
    pub fn min_protocol(&self) -> MinProtocol {
        if !self.creation_dots.is_empty() {
            return V8;
        }
        let of_element_counts = if self.element_counts.is_empty() { V1 } else { V4 };
        self.iter().map(Sibling::min_protocol).fold(of_element_counts, MinProtocol::max)
    }

    /// Whether the key holds anything that release 0.2.0 could not store: more than strings, legacy counter shards and legacy maps.
    pub(crate) fn has_new_forms(&self) -> bool {
        !self.element_counts.is_empty() || self.min_protocol() >= V4
    }
}

impl Sibling {
    pub(crate) fn min_protocol(&self) -> MinProtocol {
        of_sibling(Some(&self.value), self.meta.as_deref()).max(of_expiry(self.expiry))
    }
}

impl CollectionType {
    /// Returns the oldest protocol version that stores each element of this type in a record of its own.
    pub(super) fn min_protocol(self) -> MinProtocol {
        if self == Self::Stream { V5 } else { V4 }
    }
}

fn of_sibling(value: Option<&Value>, meta: Option<&Meta>) -> MinProtocol {
    value.map_or(V1, of_value).max(meta.map_or(V1, of_meta))
}

fn of_value(value: &Value) -> MinProtocol {
    match value {
        Value::String(ByteString::Text(_)) | Value::NotLoaded => V1,
        Value::String(ByteString::Binary(_)) | Value::Legacy(LegacyValue::CounterShard(_) | LegacyValue::Map(_)) => V3,
        Value::CounterShard(shard) if shard.packed_shards.is_some() => V7,
        Value::CounterShard(shard) => of_total(shard.total),
        Value::Head(kind) | Value::Renewal(DataType::Collection(kind)) => kind.min_protocol(),
        Value::Renewal(_) | Value::Member | Value::Score(_) | Value::Tombstone => V4,
        Value::Legacy(LegacyValue::Clearing) => V4,
    }
}

fn of_meta(meta: &Meta) -> MinProtocol {
    if !meta.creation_dots.is_empty() {
        return V8;
    }
    let of_fields = if meta.ordinal > 0 || meta.is_hyperloglog { V5 } else { V4 };
    meta.resets.iter().map(|reset| of_total(reset.total)).fold(of_fields, MinProtocol::max)
}

fn of_expiry(expiry: Expiry) -> MinProtocol {
    if expiry.is_set() { V3 } else { V1 }
}

/// Returns the oldest protocol in which a counter shard or a reset can have this total.
fn of_total(total: Number) -> MinProtocol {
    match total {
        Number::Whole(_) => V4,
        Number::Decimal(_) => V5,
    }
}
