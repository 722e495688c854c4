//! The kinds of values.

use std::borrow::Cow;
use std::sync::Arc;

use super::map::Map;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// Bytes that are UTF-8, possibly none.
    Text(Arc<str>),
    /// Bytes that are not UTF-8. [`Value::from_bytes`] chooses between this and `Text`.
    Binary(Arc<[u8]>),
    /// In ops and in the store, a *part* of a counter: the sum of what one origin added. It can't overflow, because an
    /// origin has fewer than 2⁶³ ops and each adds at most 2⁶³. After [`Siblings::live`](super::Siblings::live), the
    /// sum of all parts.
    Counter(i128),
    /// After [`Siblings::live`](super::Siblings::live), the merge of all maps of the key.
    Map(Arc<Map>),
}

impl Value {
    /// The least size of a [large](Self::is_large) value.
    pub const LARGE_BYTES: usize = 16 << 10;

    pub fn from_bytes(bytes: &[u8]) -> Self {
        std::str::from_utf8(bytes).map_or_else(|_| Self::Binary(bytes.into()), Self::from)
    }

    /// Returns the value as text, a counter in decimal digits; `None` for other bytes and for maps.
    pub fn text(&self) -> Option<Cow<'_, str>> {
        match self {
            Self::Text(text) => Some(Cow::Borrowed(text)),
            Self::Binary(_) | Self::Map(_) => None,
            Self::Counter(sum) => Some(Cow::Owned(sum.to_string())),
        }
    }

    /// Returns the bytes that a client reads.
    pub fn bytes(&self) -> Cow<'_, [u8]> {
        match self {
            Self::Text(text) => Cow::Borrowed(text.as_bytes()),
            Self::Binary(bytes) => Cow::Borrowed(bytes),
            Self::Counter(sum) => Cow::Owned(sum.to_string().into_bytes()),
            Self::Map(map) => Cow::Owned(map.to_msgpack()),
        }
    }

    pub fn counter(&self) -> Option<i128> {
        if let Self::Counter(sum) = self { Some(*sum) } else { None }
    }

    pub fn map(&self) -> Option<&Arc<Map>> {
        if let Self::Map(map) = self { Some(map) } else { None }
    }

    /// Whether the value is a map that has only marks.
    pub fn is_empty_map(&self) -> bool {
        self.map().is_some_and(|map| map.is_empty())
    }

    /// Returns how many bytes the value counts for limits of memory.
    pub fn size(&self) -> usize {
        match self {
            Self::Text(text) => text.len(),
            Self::Binary(bytes) => bytes.len(),
            Self::Counter(sum) => size_of_val(sum),
            Self::Map(map) => map.memory_bytes(),
        }
    }

    /// Returns about how long the value's encoding is.
    pub fn stored_bytes(&self) -> usize {
        self.map().map_or(self.size(), |map| map.stored_bytes())
    }

    /// Whether the value is so long that a store should avoid copies of it. Maps never count as large.
    pub fn is_large(&self) -> bool {
        self.map().is_none() && self.size() >= Self::LARGE_BYTES
    }

    /// Whether the value needs [`Feature::ExtendedValues`](super::Feature::ExtendedValues).
    pub fn is_extended(&self) -> bool {
        !matches!(self, Self::Text(_))
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.into())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text.into())
    }
}
