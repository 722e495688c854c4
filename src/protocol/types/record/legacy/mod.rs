//! The values that only earlier releases wrote. Stores, logs and backups still have them.
//!
//! They are never converted: if two nodes did that at once, increments would count twice and deleted fields would return.

mod map;

use std::sync::Arc;

pub(crate) use map::Field;
pub use map::Map;

use super::address::Name;
use super::data_type::{CollectionType, DataType};
use super::element_counts::RecordClass;
use super::stream::ConsumerGroup;
use crate::causality::{Hlc, WallMs};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LegacyValue {
    /// Release 0.2.0: what one origin added to a counter. No reset applies to it, because a reset must name a
    /// [run](crate::types::CounterShard::run) (a series of increments), and this form stores no run. The `i128` is boxed to keep
    /// the enum small.
    CounterShard(Box<i128>),
    /// Release 0.2.0: a whole hash.
    Map(Arc<Map>),
    /// Release 0.3.0: deletes a large collection. It hides all elements of one type that were written up to the clearing's own
    /// time, and later ops reap these elements.
    Clearing,
}

impl LegacyValue {
    /// Returns the address of the record of a [clearing](Self::Clearing), with which release 0.3.0 deleted a large collection. Each
    /// clearing has its own record, so that the reaping of one clearing can't remove another.
    pub fn clearing_address(kind: CollectionType, through: WallMs, op: Hlc) -> Name {
        Name::legacy(kind, [through.0, op.0].map(u64::to_be_bytes).as_flattened())
    }

    pub(super) fn data_type(&self) -> Option<DataType> {
        match self {
            Self::CounterShard(_) => Some(DataType::Counter),
            Self::Map(_) => Some(DataType::Collection(CollectionType::Hash)),
            Self::Clearing => None,
        }
    }

    pub(super) fn bytes(&self) -> Vec<u8> {
        match self {
            Self::CounterShard(total) => total.to_string().into_bytes(),
            Self::Map(map) => map.to_msgpack(),
            Self::Clearing => b"clearing".into(),
        }
    }

    pub(super) fn size(&self) -> usize {
        match self {
            Self::CounterShard(total) => size_of_val(total),
            Self::Map(map) => map.memory_bytes(),
            Self::Clearing => 0,
        }
    }

    pub(super) fn stored_bytes(&self) -> usize {
        if let Self::Map(map) = self { map.stored_bytes() } else { self.size() }
    }
}

/// Returns the class of the record of a [clearing](LegacyValue::Clearing), release 0.3.0's delete of a large collection; `None` if
/// `name` is not the address of a clearing.
pub(super) fn class(name: &Name, written: WallMs) -> Option<RecordClass> {
    name.element_type().is_none().then_some(RecordClass::Legacy(written))
}

impl ConsumerGroup {
    /// Whether the consumer group was created by release 0.4.0. That release does not store the [random number](Self::creation) that
    /// distinguishes consumer groups of the same name.
    pub(crate) fn predates_creations(&self) -> bool {
        self.creation() == 0
    }
}
