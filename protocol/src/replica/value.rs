//! The kinds of values.

use std::borrow::Cow;
use std::sync::Arc;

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
}

impl Value {
    pub fn from_bytes(bytes: &[u8]) -> Self {
        std::str::from_utf8(bytes).map_or_else(|_| Self::Binary(bytes.into()), Self::from)
    }

    /// Returns the value as text, a counter in decimal digits; `None` if it is not UTF-8.
    pub fn text(&self) -> Option<Cow<'_, str>> {
        match self {
            Self::Text(text) => Some(Cow::Borrowed(text)),
            Self::Binary(_) => None,
            Self::Counter(sum) => Some(Cow::Owned(sum.to_string())),
        }
    }

    /// Returns the bytes that a client reads.
    pub fn bytes(&self) -> Cow<'_, [u8]> {
        match self {
            Self::Text(text) => Cow::Borrowed(text.as_bytes()),
            Self::Binary(bytes) => Cow::Borrowed(bytes),
            Self::Counter(sum) => Cow::Owned(sum.to_string().into_bytes()),
        }
    }

    pub fn counter(&self) -> Option<i128> {
        if let Self::Counter(sum) = self { Some(*sum) } else { None }
    }

    /// Returns how many bytes the value counts for limits.
    pub fn size(&self) -> usize {
        match self {
            Self::Text(text) => text.len(),
            Self::Binary(bytes) => bytes.len(),
            Self::Counter(sum) => size_of_val(sum),
        }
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
