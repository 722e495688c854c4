//! Values in JSON: as text, or as base64.

use std::sync::Arc;

use base64::engine::general_purpose::{STANDARD, STANDARD_PAD_INDIFFERENT};
use base64::{DecodeError, Engine};
use causeway_protocol::types::ShownValue;

use super::problem::Problem;
use super::query::bad_value;

/// How a client wants values in a JSON response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    /// As text if the value is text, and otherwise as base64.
    Text,
    Base64,
}

/// A value as text or as base64. The default means that there is no value.
#[derive(Clone, Default)]
pub(crate) struct EncodedValue {
    pub(crate) text: Option<Arc<str>>,
    pub(crate) base64: Option<String>,
    /// Whether the value is a collection that is too large for any response.
    pub(crate) too_large: bool,
}

impl EncodedValue {
    /// Encodes a collection, given as MessagePack. `msgpack` is `None` if the collection is too large. `base64` is then the empty
    /// string, which is never valid MessagePack. The field must be present: released clients would treat a missing `base64` as a
    /// delete, or fail.
    pub(crate) fn of_collection(msgpack: Option<&[u8]>) -> Self {
        Self { text: None, base64: Some(STANDARD.encode(msgpack.unwrap_or_default())), too_large: msgpack.is_none() }
    }
}

impl Encoding {
    /// Parses the parameter `values`.
    pub(crate) fn of(parameter: Option<&str>) -> Result<Self, Problem> {
        match parameter {
            None => Ok(Self::Text),
            Some("base64") => Ok(Self::Base64),
            Some(other) => Err(bad_value("values", other, "base64")),
        }
    }

    pub(crate) fn can_express(self, value: &ShownValue) -> bool {
        self == Self::Base64 || value.text().is_some()
    }

    /// Encodes a string or a counter. Falls back to base64 if the value is not text.
    pub(crate) fn encode(self, value: &ShownValue) -> EncodedValue {
        let text = if self == Self::Text { value.text() } else { None };
        EncodedValue { base64: text.is_none().then(|| STANDARD.encode(value.bytes())), text, too_large: false }
    }

    /// Encodes the name or the value of an element. Falls back to base64 if the bytes are not text.
    pub(crate) fn encode_bytes(self, bytes: &[u8]) -> EncodedValue {
        let text = str::from_utf8(bytes).ok().filter(|_| self == Self::Text).map(Arc::from);
        EncodedValue { base64: text.is_none().then(|| STANDARD.encode(bytes)), text, too_large: false }
    }
}

/// Decodes base64 leniently: in the standard or the URL-safe alphabet, with or without padding and line breaks.
pub(crate) fn decode_base64(text: &str) -> Result<Vec<u8>, DecodeError> {
    STANDARD_PAD_INDIFFERENT.decode(text).or_else(|_| {
        let standard = text.bytes().filter(|byte| !byte.is_ascii_whitespace()).map(|byte| match byte {
            b'-' => b'+',
            b'_' => b'/',
            other => other,
        });
        STANDARD_PAD_INDIFFERENT.decode(standard.collect::<Vec<_>>())
    })
}
