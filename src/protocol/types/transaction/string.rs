//! The commands for strings.

use std::ops::Range;

use super::draft::{Edit, Item};
use super::keyspace::Keyspace;
use super::limits::{KeyspaceError, Limit, Result};
use crate::causality::Dot;
use crate::types::record::{ByteString, HyperLogLog, Siblings, StringChunk, StringDigest, Value};
use crate::types::view::{ShownValue, values};
use crate::types::write::{Change, ExpiryChange, HyperLogLogWrite};

impl Keyspace<'_> {
    /// Like [`get`](Self::get), but fails unless the value [is a string](Item::is_string).
    pub fn string(&self, key: &str) -> Result<Option<Item>> {
        let item = self.get(key)?;
        if item.as_ref().is_none_or(Item::is_string) { Ok(item) } else { Err(KeyspaceError::WrongType) }
    }

    /// Like [`string`](Self::string), but returns a reader, which loads a long string only on demand.
    pub fn string_reader<'a>(&'a self, key: &'a str) -> Result<Option<StringReader<'a>>> {
        if matches!(self.edit_of(key), Edit::Nothing)
            && let Some(only) = self.stored(key)?.only_string().filter(|only| !only.value.is_loaded())
            && let Some(digest) = self.records.digest(key, only.dot)?
        {
            let length = digest.length as usize;
            let reader = StringReader { keys: self, key, length, dot: Some(only.dot), chunk: StringChunk::default() };
            return Ok(self.outline(key)?.map(|_| reader));
        }
        Ok(self.string(key)?.map(|item| {
            let bytes = match item.value {
                ShownValue::String(string) => string.into_bytes(),
                number => number.bytes().into(),
            };
            StringReader { keys: self, key, length: bytes.len(), dot: None, chunk: StringChunk { offset: 0, bytes } }
        }))
    }

    /// Returns the length of the key's [string](Self::string); 0 if it has none.
    pub fn string_length(&self, key: &str) -> Result<usize> {
        let is_stored = matches!(self.edit_of(key), Edit::Nothing);
        match self.digest(key, &self.stored(key)?)?.filter(|_| is_stored) {
            Some(digest) => Ok(self.outline(key)?.map_or(0, |_| digest.length as usize)),
            None => Ok(self.string(key)?.map_or(0, |item| item.value.bytes().len())),
        }
    }

    /// Returns the hash of the key's string, if the key holds only that string and its bytes are not loaded.
    fn digest(&self, key: &str, stored: &Siblings) -> Result<Option<StringDigest>> {
        match stored.only_string() {
            Some(only) if !only.value.is_loaded() => Ok(self.records.digest(key, only.dot)?),
            _ => Ok(None),
        }
    }

    /// Whether `string` was the key's only visible value before the transaction.
    pub(super) fn holds_only(&self, key: &str, string: &ShownValue) -> Result<bool> {
        let mut stored = self.stored(key)?;
        if stored.len() != 1 && values::on_http(&stored, self.now()).count() != 1 {
            return Ok(false);
        }
        if !stored.is_loaded() {
            if self.digest(key, &stored)?.is_some_and(|digest| digest != StringDigest::of(&string.bytes())) {
                return Ok(false);
            }
            // If the stored value is unreadable, treat it as different, so that the caller overwrites it.
            let Ok(loaded) = self.records.siblings(key) else { return Ok(false) };
            stored = loaded;
        }
        Ok(self.item_of(key, &stored)?.is_some_and(|item| item.value == *string))
    }

    /// Writes a string that does not depend on the key's current value, as `SET` does.
    pub fn set(&mut self, key: &str, bytes: &[u8], expiry: ExpiryChange) -> Result<()> {
        self.check(Limit::ValueBytes, bytes.len())?;
        let value = ShownValue::String(bytes.into());
        let is_first_value = match self.edit_of(key) {
            Edit::Nothing => true,
            Edit::Set => self.get(key)?.is_some_and(|item| item.value == value),
            Edit::Add(_)
            | Edit::Restart(_)
            | Edit::Update(_)
            | Edit::Write
            | Edit::HyperLogLog { .. }
            | Edit::Elements(_) => false,
        };
        self.draft(key, Some(Item { value, expiry }), if is_first_value { Edit::Set } else { Edit::Write })
    }

    /// Writes a string in place of `old`, and keeps the expiry.
    pub fn update(&mut self, key: &str, old: Option<&Item>, bytes: &[u8]) -> Result<()> {
        let is_from_stored = matches!(self.edit_of(key), Edit::Nothing | Edit::Add(_) | Edit::Update(_));
        self.update_by(if is_from_stored { Edit::Update(self.cause) } else { Edit::Write }, key, old, bytes)
    }

    /// Like [`update`](Self::update), for a HyperLogLog that counts every item that `old` counts. The write causes a keyspace event
    /// only if `has_changed`.
    pub fn update_hyperloglog(
        &mut self,
        key: &str,
        old: Option<&Item>,
        value: &HyperLogLog,
        has_changed: bool,
    ) -> Result<()> {
        let edit = match *self.edit_of(key) {
            Edit::Nothing => Edit::HyperLogLog { is_continued: true, has_changed },
            Edit::HyperLogLog { is_continued, has_changed: earlier } => {
                Edit::HyperLogLog { is_continued, has_changed: earlier || has_changed }
            }
            _ => Edit::HyperLogLog { is_continued: false, has_changed: true },
        };
        self.update_by(edit, key, old, value.as_bytes())
    }

    fn update_by(&mut self, edit: Edit, key: &str, old: Option<&Item>, bytes: &[u8]) -> Result<()> {
        self.check(Limit::ValueBytes, bytes.len())?;
        self.draft(key, Some(Item { value: ShownValue::String(bytes.into()), expiry: ExpiryChange::kept(old) }), edit)
    }

    /// Returns the change that writes a string. If the bytes are a valid HyperLogLog, the value merges with concurrent
    /// HyperLogLogs, even if a command such as `SET` has written it.
    pub(super) fn string_change(&self, edit: &Edit, string: ByteString, expiry: ExpiryChange) -> Change {
        if HyperLogLog::is_valid(string.as_bytes()) {
            let is_continued = matches!(edit, Edit::HyperLogLog { is_continued: true, .. });
            return Change::HyperLogLog(HyperLogLogWrite { string, expiry, is_continued });
        }
        Change::Set(Value::String(string), expiry)
    }
}

/// Reads a string in chunks. Where the store supports that, the rest of the string is not loaded.
pub struct StringReader<'a> {
    keys: &'a Keyspace<'a>,
    key: &'a str,
    length: usize,
    /// The dot of the stored sibling from which the other parts of the string are read; `None` if `chunk` already holds the whole
    /// string.
    dot: Option<Dot>,
    /// The chunk that was read last.
    chunk: StringChunk,
}

impl StringReader<'_> {
    pub fn length(&self) -> usize {
        self.length
    }

    /// Returns the bytes that the string has in this range.
    pub fn read(&mut self, range: Range<usize>) -> Result<&[u8]> {
        let range = range.start..range.end.min(self.length);
        if range.is_empty() {
            return Ok(&[]);
        }
        let is_loaded = self.chunk.offset <= range.start && range.end <= self.chunk.offset + self.chunk.bytes.len();
        if let Some(dot) = self.dot.filter(|_| !is_loaded) {
            self.chunk = self.keys.records.string_chunk(self.key, dot, range.clone())?;
            self.keys.count_read(self.chunk.bytes.len())?;
        }
        Ok(&self.chunk.bytes[range.start - self.chunk.offset..range.end - self.chunk.offset])
    }
}
