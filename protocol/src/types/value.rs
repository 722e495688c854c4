//! The list of data types, as they are stored and as they are shown.

use std::borrow::Cow;
use std::sync::Arc;

use super::collection::Collection;
use super::collection::sorted_set::Score;
use super::counter::Part;
use super::legacy::Map;
use super::string::ByteString;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataType {
    String,
    Counter,
    Collection(CollectionType),
}

/// Formats store the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CollectionType {
    Hash = 1,
    Set = 2,
    SortedSet = 3,
    List = 4,
}

impl CollectionType {
    pub const ALL: [Self; 4] = [Self::Hash, Self::Set, Self::SortedSet, Self::List];

    /// Returns the name by which Redis knows the type.
    pub fn name(self) -> &'static str {
        match self {
            Self::Hash => "hash",
            Self::Set => "set",
            Self::SortedSet => "zset",
            Self::List => "list",
        }
    }

    /// Whether the elements have an order that clients see, and so two ends.
    pub fn is_ordered(self) -> bool {
        matches!(self, Self::SortedSet | Self::List)
    }

    pub(crate) fn of_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| *kind as u8 == number)
    }
}

/// The oldest version of the protocol that can carry a value, an op or a key. Formats follow it, so that older releases
/// can read all that needs no newer one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum MinProtocol {
    /// Text that never expires.
    #[default]
    V1 = 1,
    /// Other bytes, expiries, and the [old forms](super::legacy) of counters and hashes.
    V3 = 3,
    /// Counters with resets, and collections.
    V4 = 4,
}

/// A value in an op or in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// The value of a key, of a field of a hash, or of an element of a list.
    String(ByteString),
    /// What one origin added to a counter, a field or a score.
    Part(Arc<Part>),
    /// Stands for a collection in the record of its key.
    Head(CollectionType),
    /// Gives a counter or a collection another expiry.
    Renewal(DataType),
    /// A member of a set.
    Member,
    /// A member of a sorted set.
    Score(Score),
    /// No value. It keeps [resets](super::resets), or a key's record while the key has records of elements.
    Tombstone,
    /// Hides the elements of a type that were written until its own time, so that later ops can remove them.
    Clearing,
    OldPart(i128),
    OldMap(Arc<Map>),
    /// A string that the store has not read, because a write that keeps the sibling does not need it. No op has this
    /// value, and no reader gets it.
    NotLoaded,
}

/// A value as clients see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShownValue {
    String(ByteString),
    Counter(i128),
    Collection(Collection),
}

impl Value {
    /// The least size of a [large](Self::large_bytes) value.
    pub const LARGE_BYTES: usize = 16 << 10;

    pub fn from_bytes(bytes: &[u8]) -> Self {
        Self::String(bytes.into())
    }

    /// Whether the value is a string, loaded or not.
    pub fn is_string(&self) -> bool {
        matches!(self, Self::String(_) | Self::NotLoaded)
    }

    pub(super) fn is_renewal(&self) -> bool {
        matches!(self, Self::Renewal(_))
    }

    /// Returns the type of the collection for which the value stands in the record of its key.
    pub fn collection_type(&self) -> Option<CollectionType> {
        match self {
            Self::Head(kind) | Self::Renewal(DataType::Collection(kind)) => Some(*kind),
            Self::OldMap(_) => Some(CollectionType::Hash),
            _ => None,
        }
    }

    pub fn min_protocol(&self) -> MinProtocol {
        match self {
            Self::String(ByteString::Text(_)) | Self::NotLoaded => MinProtocol::V1,
            Self::String(ByteString::Binary(_)) | Self::OldPart(_) | Self::OldMap(_) => MinProtocol::V3,
            Self::Part(_) | Self::Head(_) | Self::Renewal(_) | Self::Member | Self::Score(_) => MinProtocol::V4,
            Self::Tombstone | Self::Clearing => MinProtocol::V4,
        }
    }

    /// Returns what readers see of a string or an old map. Other values mean nothing without their siblings.
    pub fn show(&self) -> Option<ShownValue> {
        match self {
            Self::String(string) => Some(ShownValue::String(string.clone())),
            Self::OldMap(map) if !map.is_empty() => Some(ShownValue::Collection(Collection::of_old(map.clone()))),
            Self::NotLoaded => unreachable!("readers load all values"),
            _ => None,
        }
    }

    /// Returns the bytes by which hashes identify the value. Ops store such hashes, so they never change.
    pub fn bytes(&self) -> Cow<'_, [u8]> {
        let text = match self {
            Self::String(string) => return Cow::Borrowed(string.as_bytes()),
            Self::OldMap(map) => return Cow::Owned(map.to_msgpack()),
            Self::OldPart(part) => part.to_string(),
            Self::Part(part) => {
                let base = part.base.map(|(hlc, number)| format!("{} {number}", hlc.0)).unwrap_or_default();
                let continues = part.continues.map(|dot| dot.to_string()).unwrap_or_default();
                format!("part {} {} {base} {continues}", part.run, part.total)
            }
            Self::Head(kind) => format!("head {}", *kind as u8),
            Self::Renewal(_) => format!("renewal {}", self.collection_type().map_or(0, |kind| kind as u8)),
            Self::Member => "member".into(),
            Self::Score(score) => format!("score {}", score.get().to_bits()),
            Self::Tombstone => "tombstone".into(),
            Self::Clearing => "clearing".into(),
            Self::NotLoaded => unreachable!("readers load all values"),
        };
        Cow::Owned(text.into_bytes())
    }

    /// Returns how many bytes the value counts for limits of memory.
    pub fn size(&self) -> usize {
        match self {
            Self::String(string) => string.as_bytes().len(),
            Self::Part(_) => size_of::<Part>(),
            Self::Score(score) => size_of_val(score),
            Self::OldPart(part) => size_of_val(part),
            Self::OldMap(map) => map.memory_bytes(),
            Self::Head(_) | Self::Renewal(_) | Self::Member | Self::Tombstone | Self::Clearing | Self::NotLoaded => 0,
        }
    }

    /// Returns about how long the value's encoding is.
    pub fn stored_bytes(&self) -> usize {
        if let Self::OldMap(map) = self { map.stored_bytes() } else { self.size() }
    }

    /// Returns the bytes of a string that is so long that a store should avoid copies of it.
    pub fn large_bytes(&self) -> Option<&[u8]> {
        self.string().map(ByteString::as_bytes).filter(|bytes| bytes.len() >= Self::LARGE_BYTES)
    }

    pub fn is_loaded(&self) -> bool {
        !matches!(self, Self::NotLoaded)
    }
}

impl ShownValue {
    pub fn data_type(&self) -> DataType {
        match self {
            Self::String(_) => DataType::String,
            Self::Counter(_) => DataType::Counter,
            Self::Collection(collection) => DataType::Collection(collection.kind),
        }
    }

    /// Returns the bytes of a string, or a counter in decimal digits. A collection has none: its elements must be read.
    pub fn bytes(&self) -> Cow<'_, [u8]> {
        match self {
            Self::String(string) => Cow::Borrowed(string.as_bytes()),
            Self::Counter(sum) => Cow::Owned(sum.to_string().into_bytes()),
            Self::Collection(_) => Cow::default(),
        }
    }

    /// Returns the [bytes](Self::bytes), if they are text.
    pub fn text(&self) -> Option<Arc<str>> {
        match self {
            Self::String(ByteString::Text(text)) => Some(text.clone()),
            Self::Counter(sum) => Some(sum.to_string().into()),
            Self::String(ByteString::Binary(_)) | Self::Collection(_) => None,
        }
    }

    /// Returns how many bytes the value counts for limits of memory.
    pub fn size(&self) -> usize {
        match self {
            Self::String(string) => string.as_bytes().len(),
            Self::Counter(sum) => size_of_val(sum),
            Self::Collection(collection) => collection.memory_bytes(),
        }
    }
}
