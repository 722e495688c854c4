//! A key as the commands of a transaction see it.

use super::causes::DraftSource;
use super::collection_draft::CollectionDraft;
use super::meter::OpSize;
use crate::types::record::{DataType, KeyCause, Number};
use crate::types::view::{Collection, ShownValue};
use crate::types::write::{ExpiryChange, Restart};

/// A key's value and expiry.
#[derive(Clone)]
pub struct Item {
    pub value: ShownValue,
    pub expiry: ExpiryChange,
}

/// The type and the expiry of a key's value. Finding them does not load a long string.
#[derive(Clone, Copy)]
pub struct Outline {
    pub data_type: DataType,
    pub expiry: ExpiryChange,
}

impl Item {
    /// Whether the string commands accept the value: it is a string or a counter.
    pub fn is_string(&self) -> bool {
        match self.value.data_type() {
            DataType::String | DataType::Counter => true,
            DataType::Collection(_) => false,
        }
    }

    pub fn collection(&self) -> Option<&Collection> {
        if let ShownValue::Collection(collection) = &self.value { Some(collection) } else { None }
    }

    pub(crate) fn outline(&self) -> Outline {
        Outline { data_type: self.value.data_type(), expiry: self.expiry }
    }
}

impl ExpiryChange {
    /// Returns the expiry for a value that replaces `item` and keeps its expiry. Without an `item`, the value never expires.
    pub fn kept(item: Option<&Item>) -> Self {
        item.map_or(Self::UNLIMITED, |item| item.expiry)
    }
}

pub(super) struct Draft {
    /// `None` if the key has no value. If only its expiry has changed, a long string may not have been loaded, and is then
    /// [replaced by an empty one](crate::types::Siblings::blanked).
    pub(super) item: Option<Item>,
    pub(super) edit: Edit,
    /// What the draft adds to the size of the op.
    pub(super) size: OpSize,
    pub(super) source: DraftSource,
    /// Whether an earlier command of the transaction deleted the key before a later command changed it again.
    pub(super) follows_delete: bool,
}

impl Draft {
    /// Whether the key has disappeared at some point of the transaction.
    pub(super) fn has_deleted(&self) -> bool {
        self.follows_delete || self.item.is_none()
    }
}

/// What commands did to a key, besides changing its expiry.
pub(super) enum Edit {
    Nothing,
    Add(Number),
    Restart(Restart),
    /// A `SET` of a string. If it writes the already stored string again, with a time to live, the op only changes the expiry.
    Set,
    /// The last write was a `PFADD` or a `PFMERGE`.
    HyperLogLog {
        /// Whether all of the transaction's writes to the key were `PFADD` or `PFMERGE`.
        is_continued: bool,
        has_changed: bool,
    },
    /// A write of a string that was computed from the stored one. The `KeyCause` names the command; if there were several, the last
    /// one.
    Update(Option<KeyCause>),
    /// Any other write of a string, or a delete.
    Write,
    Elements(Box<CollectionDraft>),
}
