//! Values in JSON: as text, or as base64.

use std::sync::Arc;

use base64::engine::general_purpose::{STANDARD, STANDARD_PAD_INDIFFERENT};
use base64::{DecodeError, Engine};
use causeway_protocol::types::ShownValue;

use super::problem::Problem;
use super::query::bad_value;

/// How a client wants values in a JSON answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    /// As text, if they are text.
    Text,
    Base64,
}

/// A value in one of its two forms. The default stands for no value.
#[derive(Clone, Default)]
pub(crate) struct EncodedValue {
    pub(crate) text: Option<Arc<str>>,
    pub(crate) base64: Option<String>,
    /// Whether the value is a collection that no answer can hold.
    pub(crate) too_large: bool,
}

impl EncodedValue {
    /// Encodes the MessagePack of a collection; `None` if that is too large. `base64` is then empty, which no MessagePack
    /// is. Released clients would take a missing one for a delete, or fail on it.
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

    /// Encodes a string or a counter; as base64 if this encoding can't express it.
    pub(crate) fn encode(self, value: &ShownValue) -> EncodedValue {
        let text = if self == Self::Text { value.text() } else { None };
        EncodedValue { base64: text.is_none().then(|| STANDARD.encode(value.bytes())), text, too_large: false }
    }

    /// Encodes the name or the value of an element; as base64 if this encoding can't express it.
    pub(crate) fn encode_bytes(self, bytes: &[u8]) -> EncodedValue {
        let text = str::from_utf8(bytes).ok().filter(|_| self == Self::Text).map(Arc::from);
        EncodedValue { base64: text.is_none().then(|| STANDARD.encode(bytes)), text, too_large: false }
    }
}

/// Decodes base64 as tools print it: in either alphabet, with or without padding and line breaks.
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
