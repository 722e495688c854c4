//! Values, in the form in which ops carry them and the store keeps them.

use std::borrow::Cow;
use std::sync::Arc;

use super::counter_shard::CounterShard;
use super::data_type::{CollectionType, DataType};
use super::legacy::LegacyValue;
use super::number::{Number, Precision};
use super::score::Score;
use super::string::ByteString;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// The value of a key, of a field of a hash, or of an element of a list or a stream.
    String(ByteString),
    /// What one origin added to a counter, a field or a score.
    CounterShard(Arc<CounterShard>),
    /// Represents a collection in the record of its key. The elements have records of their own.
    Head(CollectionType),
    /// Sets a new expiry for a counter, a collection or a HyperLogLog, and leaves its data as it is. For a HyperLogLog, the type is
    /// `DataType::String`.
    Renewal(DataType),
    /// A member of a set.
    Member,
    /// A member of a sorted set.
    Score(Score),
    /// No value. A tombstone carries [resets](super::Reset), or keeps a key's record in existence while the key has element
    /// records.
    Tombstone,
    Legacy(LegacyValue),
    /// A placeholder for a string that the store has not read from the disk. A write that leaves the sibling in place does not need
    /// its bytes. The placeholder never appears in an op, and no client sees it.
    NotLoaded,
}

impl Value {
    /// The minimum size of a [large](Self::large_bytes) value.
    pub const LARGE_BYTES: usize = 16 << 10;

    pub fn from_bytes(bytes: &[u8]) -> Self {
        Self::String(bytes.into())
    }

    /// Whether the value is a string, loaded or not.
    pub(crate) fn is_string(&self) -> bool {
        matches!(self, Self::String(_) | Self::NotLoaded)
    }

    pub fn string(&self) -> Option<&ByteString> {
        if let Self::String(string) = self { Some(string) } else { None }
    }

    pub fn text(&self) -> Option<&str> {
        if let Self::String(ByteString::Text(text)) = self { Some(text) } else { None }
    }

    pub(crate) fn shard(&self) -> Option<&CounterShard> {
        if let Self::CounterShard(shard) = self { Some(shard) } else { None }
    }

    /// Parses a string value as the number to which counter shards of this precision are added. Returns `None` if the value is not
    /// such a number.
    pub(crate) fn base(&self, precision: Precision) -> Option<Number> {
        precision.parse_base(self.string()?.as_bytes())
    }

    /// Whether the value is a counter shard that a float increment wrote.
    pub(crate) fn is_float_shard(&self) -> bool {
        self.shard().is_some_and(|shard| shard.is_float)
    }

    /// Whether the value is a counter shard, in the current or the legacy form.
    pub(crate) fn is_shard(&self) -> bool {
        self.data_type() == Some(DataType::Counter) && !self.is_renewal()
    }

    pub(crate) fn is_renewal(&self) -> bool {
        matches!(self, Self::Renewal(_))
    }

    pub(crate) fn is_tombstone(&self) -> bool {
        matches!(self, Self::Tombstone)
    }

    /// Whether a sibling with this value stores the creation dots of its key. Strings, counter shards and the [`Head`](Self::Head)
    /// of a hash do.
    pub(crate) fn names_creation_dots(&self) -> bool {
        matches!(self, Self::String(_) | Self::CounterShard(_) | Self::Head(CollectionType::Hash))
    }

    /// Returns the data type of a key whose record holds this value; `None` if the value implies no type, as with a tombstone.
    fn data_type(&self) -> Option<DataType> {
        match self {
            Self::String(_) | Self::NotLoaded => Some(DataType::String),
            Self::CounterShard(_) => Some(DataType::Counter),
            Self::Head(kind) => Some(DataType::Collection(*kind)),
            Self::Renewal(data_type) => Some(*data_type),
            Self::Legacy(legacy) => legacy.data_type(),
            Self::Member | Self::Score(_) | Self::Tombstone => None,
        }
    }

    /// For a value in the record of a key, returns the type of the collection that the value represents or gives a new expiry.
    pub fn collection_type(&self) -> Option<CollectionType> {
        if let Some(DataType::Collection(kind)) = self.data_type() { Some(kind) } else { None }
    }

    /// Returns the bytes from which a hash of this value is computed. Ops store such hashes, so these bytes must never change.
    pub fn bytes(&self) -> Cow<'_, [u8]> {
        let text = match self {
            Self::String(string) => return Cow::Borrowed(string.as_bytes()),
            Self::Legacy(legacy) => return Cow::Owned(legacy.bytes()),
            Self::CounterShard(shard) => {
                let base = shard.base.map(|(hlc, number)| format!("{} {number}", hlc.0)).unwrap_or_default();
                let continues = shard.continues.map(|dot| dot.to_string()).unwrap_or_default();
                let form = match shard.total {
                    Number::Whole(_) => "part",
                    Number::Decimal(_) if shard.is_float => "float",
                    Number::Decimal(_) => "decimal",
                };
                format!("{form} {} {} {base} {continues}", shard.run, shard.total)
            }
            Self::Head(kind) => format!("head {}", *kind as u8),
            Self::Renewal(_) => format!("renewal {}", self.collection_type().map_or(0, |kind| kind as u8)),
            Self::Member => "member".into(),
            Self::Score(score) => format!("score {}", score.get().to_bits()),
            Self::Tombstone => "tombstone".into(),
            Self::NotLoaded => unreachable!("readers load all values"),
        };
        Cow::Owned(text.into_bytes())
    }

    /// Returns the size of the value's content in bytes. Memory limits use this size.
    pub fn size(&self) -> usize {
        match self {
            Self::String(string) => string.as_bytes().len(),
            Self::CounterShard(shard) => {
                size_of::<CounterShard>()
                    + shard.packed_shards.as_ref().map_or(0, |packed_shards| packed_shards.bytes.len())
            }
            Self::Score(score) => size_of_val(score),
            Self::Legacy(legacy) => legacy.size(),
            Self::Head(_) | Self::Renewal(_) | Self::Member | Self::Tombstone | Self::NotLoaded => 0,
        }
    }

    /// Returns the approximate length of the value's encoding.
    pub(crate) fn stored_bytes(&self) -> usize {
        if let Self::Legacy(legacy) = self { legacy.stored_bytes() } else { self.size() }
    }

    /// Returns the bytes of a string that is *large*: so long that a store should avoid copying it. Returns `None` for all other
    /// values.
    pub fn large_bytes(&self) -> Option<&[u8]> {
        self.string().map(ByteString::as_bytes).filter(|bytes| bytes.len() >= Self::LARGE_BYTES)
    }

    pub fn is_loaded(&self) -> bool {
        !matches!(self, Self::NotLoaded)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::String(ByteString::Text(text.into()))
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        text.as_str().into()
    }
}

impl From<LegacyValue> for Value {
    fn from(value: LegacyValue) -> Self {
        Self::Legacy(value)
    }
}
