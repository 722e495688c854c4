//! The body of `POST /backup/keys`: keys that `causeway undo` brings back.

use minicbor::bytes::ByteSlice;
use minicbor::{Decode, Encode};

use super::{FormatError, dto};
use crate::causality::VersionVector;
use crate::replica::TraceContext;
use crate::types::{CollectionType, Expiry, MAX_KEY_BYTES, Number, SavedKey, SavedValue};

const WHAT: &str = "list of saved keys";
const VERSION: u8 = 1;

/// The trace context of all ops with which `causeway undo` restores deleted keys. No spans are recorded for it: it only lets that
/// command tell these ops from the ops of clients.
pub const TRACE: TraceContext = TraceContext { trace_id: *b"causeway undo op", span_id: *b"returned", flags: 0 };

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UndoRequest {
    /// The ops that `causeway undo` has checked. None of them changes one of `keys` after the mistaken op that is being undone.
    pub checked: VersionVector,
    /// The keys to restore. No key appears twice.
    pub keys: Vec<SavedKey>,
}

#[derive(Encode, Decode)]
struct SavedKeyDto<'a>(#[b(0)] &'a str, #[n(1)] Option<Expiry>, #[b(2)] SavedValueDto<'a>);

#[derive(Encode, Decode)]
enum SavedValueDto<'a> {
    #[n(0)]
    String(#[b(0)] &'a ByteSlice),
    #[n(1)]
    Counter(#[n(0)] Number),
    #[n(2)]
    Page(#[n(0)] u8, #[n(1)] bool, #[b(2)] Vec<(&'a ByteSlice, &'a ByteSlice)>),
}

impl UndoRequest {
    pub fn encode(&self) -> Vec<u8> {
        dto::seal(VERSION, &(&self.checked, Vec::from_iter(self.keys.iter().map(write_key))))
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, FormatError> {
        let (checked, keys): (_, Vec<SavedKeyDto>) = dto::open(WHAT, VERSION, bytes)?;
        if dto::has_one_twice(keys.iter().map(|key| key.0)) {
            return Err(FormatError::malformed(WHAT, "it has a key twice"));
        }
        let keys = keys.into_iter().map(read_key).collect::<Option<_>>();
        Ok(Self { checked, keys: keys.ok_or_else(|| FormatError::malformed(WHAT, "a key or a value is invalid"))? })
    }
}

fn write_key(SavedKey { key, expiry, value }: &SavedKey) -> SavedKeyDto<'_> {
    let value = match value {
        SavedValue::String(bytes) => SavedValueDto::String(bytes[..].into()),
        SavedValue::Counter(sum) => SavedValueDto::Counter(Number::Whole(*sum)),
        SavedValue::Page { kind, is_first, elements } => {
            let elements = elements.iter().map(|(name, value)| (name[..].into(), value[..].into()));
            SavedValueDto::Page(*kind as u8, *is_first, elements.collect())
        }
    };
    SavedKeyDto(key, Some(*expiry).filter(|expiry| expiry.is_set()), value)
}

fn read_key(SavedKeyDto(key, expiry, value): SavedKeyDto<'_>) -> Option<SavedKey> {
    let value = match value {
        SavedValueDto::String(bytes) => SavedValue::String(bytes.to_vec()),
        SavedValueDto::Counter(Number::Whole(sum)) => SavedValue::Counter(sum),
        SavedValueDto::Counter(_) => return None,
        SavedValueDto::Page(kind, is_first, elements) => {
            let elements = elements.into_iter().map(|(name, value)| (name[..].into(), value[..].into())).collect();
            SavedValue::Page { kind: CollectionType::of_number(kind)?, is_first, elements }
        }
    };
    let is_valid = (1..=MAX_KEY_BYTES).contains(&key.len()) && value.is_well_formed();
    is_valid.then(|| SavedKey { key: key.into(), expiry: expiry.unwrap_or(Expiry::UNSET), value })
}
