//! The commands for strings.

use super::draft::{Edit, Item};
use super::keyspace::Keyspace;
use super::limits::{KeyspaceError, Limit, Result};
use crate::types::record::{Siblings, StringDigest};
use crate::types::view::{ShownValue, values};
use crate::types::write::ExpiryChange;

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
        match stored.only_string() {
            Some(only) if !only.value.is_loaded() => Ok(self.records.digest(key, only.dot)?),
            _ => Ok(None),
        }
    }

    /// Whether the key showed this string before the transaction, and no other value.
    pub(super) fn holds_only(&self, key: &str, string: &ShownValue) -> Result<bool> {
        let mut stored = self.stored(key)?;
        if stored.len() != 1 && values::on_http(&stored, self.now()).count() != 1 {
            return Ok(false);
        }
        if !stored.is_loaded() {
            if self.digest(key, &stored)?.is_some_and(|digest| digest != StringDigest::of(&string.bytes())) {
                return Ok(false);
            }
            // A value that can't be read is overwritten.
            let Ok(loaded) = self.records.siblings(key) else { return Ok(false) };
            stored = loaded;
        }
        Ok(self.item_of(key, &stored)?.is_some_and(|item| item.value == *string))
    }

    /// Writes a string that does not depend on the present one.
    pub fn set(&mut self, key: &str, bytes: &[u8], expiry: ExpiryChange) -> Result<()> {
        self.check(Limit::ValueBytes, bytes.len())?;
        let value = ShownValue::String(bytes.into());
        let is_first_value = match self.edit_of(key) {
            Edit::Nothing => true,
            Edit::Set => self.get(key)?.is_some_and(|item| item.value == value),
            Edit::Add(_) | Edit::Restart(_) | Edit::Write | Edit::Elements(_) => false,
        };
        self.draft(key, Some(Item { value, expiry }), if is_first_value { Edit::Set } else { Edit::Write })
    }

    /// Writes a string in place of `old`, and keeps the expiry.
    pub fn update(&mut self, key: &str, old: Option<&Item>, bytes: &[u8]) -> Result<()> {
        self.check(Limit::ValueBytes, bytes.len())?;
        self.draft(
            key,
            Some(Item { value: ShownValue::String(bytes.into()), expiry: ExpiryChange::kept(old) }),
            Edit::Write,
        )
    }
}
