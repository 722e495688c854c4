//! Increments of counters, and of the fields of hashes.

use super::draft::{Edit, Item};
use super::elements::NewElement;
use super::keyspace::Keyspace;
use super::limits::Result;
use crate::types::record::{CollectionType, whole_number};
use crate::types::view::ShownValue;
use crate::types::write::{ElementEdit, ExpiryChange, Restart};

impl Keyspace<'_> {
    /// Adds to `old`, which is nothing, a counter, or a string that is a [whole number](whole_number).
    pub fn add(&mut self, key: &str, old: Option<Item>, amount: i128) -> Result<()> {
        let restart = || Restart::on(old.as_ref().map(|old| old.value.bytes()).as_deref(), amount);
        let edit = match self.edit_of(key) {
            Edit::Nothing => Edit::Add(amount),
            Edit::Add(earlier) => Edit::Add(earlier + amount),
            Edit::Restart(earlier) => Edit::Restart(earlier.plus(amount)),
            Edit::Set | Edit::Write | Edit::Elements(_) => Edit::Restart(restart()),
        };
        let sum = match old.as_ref().map(|old| &old.value) {
            Some(ShownValue::Counter(sum)) => sum + amount,
            _ => restart().sum(),
        };
        self.draft(key, Some(Item { value: ShownValue::Counter(sum), expiry: ExpiryChange::kept(old.as_ref()) }), edit)
    }

    /// Adds to a field of a hash, which must be missing or a [whole number](whole_number).
    pub fn add_to_field(&mut self, key: &str, name: &[u8], amount: i128) -> Result<()> {
        let field = self.find_element(key, CollectionType::Hash, name)?;
        let old = field.value.as_deref();
        let edit = match field.edit {
            None => ElementEdit::Add(amount),
            Some(ElementEdit::Add(earlier)) => ElementEdit::Add(earlier + amount),
            Some(ElementEdit::Restart(earlier)) => ElementEdit::Restart(earlier.plus(amount)),
            Some(ElementEdit::Write) => ElementEdit::Restart(Restart::on(old, amount)),
        };
        let sum = i128::from(old.and_then(whole_number).unwrap_or(0)) + amount;
        self.change_element(field, NewElement { value: Some(sum.to_string().as_bytes().into()), edit, cause: None })
    }
}
