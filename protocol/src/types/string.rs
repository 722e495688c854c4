//! Strings: values of any bytes. Readers see each live sibling as it was written, so concurrent writes are a conflict.

use std::sync::Arc;

use super::change::Life;
use super::keyspace::{Edit, Item, Keyspace, KeyspaceError, Limit, Result};
use super::siblings::Siblings;
use super::value::{DataType, ShownValue, Value};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ByteString {
    /// Bytes that are UTF-8, possibly none.
    Text(Arc<str>),
    /// Bytes that are not UTF-8.
    Binary(Arc<[u8]>),
}

impl ByteString {
    pub fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Text(text) => text.as_bytes(),
            Self::Binary(bytes) => bytes,
        }
    }

    pub fn into_bytes(self) -> Arc<[u8]> {
        match self {
            Self::Text(text) => text.into(),
            Self::Binary(bytes) => bytes,
        }
    }
}

/// What a store knows of a string without reading it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StringDigest {
    pub length: u32,
    /// The CRC-32.
    pub checksum: u32,
}

impl StringDigest {
    pub fn of(bytes: &[u8]) -> Self {
        Self { length: bytes.len() as u32, checksum: crc32fast::hash(bytes) }
    }
}

impl From<&[u8]> for ByteString {
    fn from(bytes: &[u8]) -> Self {
        std::str::from_utf8(bytes).map_or_else(|_| Self::Binary(bytes.into()), |text| Self::Text(text.into()))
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

impl Value {
    pub fn string(&self) -> Option<&ByteString> {
        if let Self::String(string) = self { Some(string) } else { None }
    }

    pub fn text(&self) -> Option<&str> {
        if let Self::String(ByteString::Text(text)) = self { Some(text) } else { None }
    }
}

impl Item {
    /// Whether the commands for strings work on the value.
    pub fn is_string(&self) -> bool {
        match self.value.data_type() {
            DataType::String | DataType::Counter => true,
            DataType::Collection(_) => false,
        }
    }
}

impl Keyspace<'_> {
    /// Like [`get`](Self::get), but fails unless the value [is a string](Item::is_string).
    pub fn string(&self, key: &str) -> Result<Option<Item>> {
        let item = self.get(key)?;
        if item.as_ref().is_none_or(Item::is_string) { Ok(item) } else { Err(KeyspaceError::WrongType) }
    }

    /// Returns the length of the key's [string](Self::string); 0 if it has none.
    pub fn string_length(&self, key: &str) -> Result<usize> {
        let is_stored = matches!(self.edit_of(key), Edit::Nothing);
        match self.digest(key, &self.stored(key)?)?.filter(|_| is_stored) {
            Some(digest) => Ok(self.outline(key)?.map_or(0, |_| digest.length as usize)),
            None => Ok(self.string(key)?.map_or(0, |item| item.value.bytes().len())),
        }
    }

    /// Returns the digest of a key that holds only a string which is not loaded.
    fn digest(&self, key: &str, stored: &Siblings) -> Result<Option<StringDigest>> {
        let only = stored.only_string().filter(|only| !only.value.is_loaded());
        Ok(only.map_or(Ok(None), |only| self.records.digest(key, only.dot))?)
    }

    /// Whether the key showed this string before the transaction, and no other value.
    pub(super) fn holds_only(&self, key: &str, string: &ShownValue) -> Result<bool> {
        let mut stored = self.stored(key)?;
        if stored.len() != 1 && stored.live_values(self.now()).count() != 1 {
            return Ok(false);
        }
        if !stored.is_loaded() {
            let differs = self.digest(key, &stored)?.is_some_and(|digest| digest != StringDigest::of(&string.bytes()));
            // A value that can't be read is overwritten.
            let Some(Ok(loaded)) = (!differs).then(|| self.records.siblings(key)) else { return Ok(false) };
            stored = loaded;
        }
        Ok(self.item_of(key, &stored)?.is_some_and(|item| item.value == *string))
    }

    /// Writes a string that does not depend on the present one.
    pub fn set(&mut self, key: &str, bytes: &[u8], life: Life) -> Result<()> {
        self.check(Limit::ValueBytes, bytes.len())?;
        let value = ShownValue::String(bytes.into());
        let is_first_value = match self.edit_of(key) {
            Edit::Nothing => true,
            Edit::Set => self.get(key)?.is_some_and(|item| item.value == value),
            Edit::Add(_) | Edit::Restart(_) | Edit::Write | Edit::Elements(_) => false,
        };
        self.draft(key, Some(Item { value, life }), if is_first_value { Edit::Set } else { Edit::Write })
    }

    /// Writes a string in place of `old`, and keeps the life.
    pub fn update(&mut self, key: &str, old: Option<&Item>, bytes: &[u8]) -> Result<()> {
        self.check(Limit::ValueBytes, bytes.len())?;
        self.draft(key, Some(Item { value: ShownValue::String(bytes.into()), life: Life::kept(old) }), Edit::Write)
    }
}
