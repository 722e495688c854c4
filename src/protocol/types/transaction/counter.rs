//! Increments of counters, and of the fields of hashes.

use super::draft::{Edit, Item};
use super::elements::{ElementSlot, NewElement};
use super::keyspace::Keyspace;
use super::limits::{Limit, Result};
use crate::types::record::{CollectionType, Number, Precision, whole_number};
use crate::types::view::ShownValue;
use crate::types::write::{ElementEdit, ExpiryChange, Restart};

#[derive(Clone, Copy)]
struct Increment {
    amount: Number,
    /// The value afterwards.
    sum: Number,
}

impl Increment {
    fn whole(before: i128, amount: i128) -> Self {
        Self { amount: Number::Whole(amount), sum: Number::Whole(before + amount) }
    }

    /// Returns the float increment that takes `old` to `sum`; `None` if either is not a number to which counter shards can be
    /// added, for example because it is too large.
    fn float(old: Option<&[u8]>, sum: &[u8]) -> Option<Self> {
        let before = Precision::Decimal.parse_base(old.unwrap_or(b"0"))?;
        let sum = Precision::Decimal.parse_base(sum)?;
        Some(Self { amount: sum - before, sum })
    }
}

impl Keyspace<'_> {
    /// Increments a key by `amount`. `old` is the key's current value, which must be missing, a counter, or a string that is a
    /// [whole number](whole_number).
    pub fn add(&mut self, key: &str, old: Option<Item>, amount: i128) -> Result<()> {
        let before = match old.as_ref().map(|old| &old.value) {
            None => 0,
            Some(ShownValue::Counter(sum)) => *sum,
            Some(other) => whole_number(&other.bytes()).unwrap_or(0).into(),
        };
        self.increment_key(key, old.as_ref(), Increment::whole(before, amount))
    }

    /// Adds to a field of a hash, which must be missing or a [whole number](whole_number).
    pub fn add_to_field(&mut self, key: &str, name: &[u8], amount: i128) -> Result<()> {
        let field = self.find_element(key, CollectionType::Hash, name)?;
        let before = field.value.as_deref().and_then(whole_number).unwrap_or(0);
        self.increment_field(field, Increment::whole(before.into(), amount))
    }

    /// Increments a key from its current value `old` to the float `sum`. Writes `sum` as a string if a counter shard can't hold the
    /// difference.
    pub fn raise_float(&mut self, key: &str, old: Option<&Item>, sum: &[u8]) -> Result<()> {
        self.check(Limit::ValueBytes, sum.len())?;
        match Increment::float(old.map(|old| old.value.bytes()).as_deref(), sum) {
            Some(increment) => self.increment_key(key, old, increment),
            None => self.update(key, old, sum),
        }
    }

    /// Like [`raise_float`](Self::raise_float), for a field of a hash.
    pub fn raise_float_field(&mut self, key: &str, name: &[u8], sum: &[u8]) -> Result<()> {
        self.check(Limit::ValueBytes, sum.len())?;
        let field = self.find_element(key, CollectionType::Hash, name)?;
        match Increment::float(field.value.as_deref(), sum) {
            Some(increment) => self.increment_field(field, increment),
            None => self.change_element(field, NewElement::written(Some(sum), None)),
        }
    }

    fn increment_key(&mut self, key: &str, old: Option<&Item>, Increment { amount, sum }: Increment) -> Result<()> {
        let edit = match self.edit_of(key) {
            Edit::Nothing => Edit::Add(amount),
            Edit::Add(earlier) => Edit::Add(*earlier + amount),
            Edit::Restart(earlier) => Edit::Restart(earlier.plus(amount)),
            Edit::Set | Edit::Update(_) | Edit::Write | Edit::HyperLogLog { .. } | Edit::Elements(_) => {
                Edit::Restart(Restart::on(old.map(|old| old.value.bytes()).as_deref(), amount))
            }
        };
        self.draft(key, Some(Item { value: sum.into(), expiry: ExpiryChange::kept(old) }), edit)
    }

    fn increment_field(&mut self, field: ElementSlot<'_>, Increment { amount, sum }: Increment) -> Result<()> {
        let edit = match field.edit {
            None => ElementEdit::Add(amount),
            Some(ElementEdit::Add(earlier)) => ElementEdit::Add(earlier + amount),
            Some(ElementEdit::Restart(earlier)) => ElementEdit::Restart(earlier.plus(amount)),
            Some(_) => ElementEdit::Restart(Restart::on(field.value.as_deref(), amount)),
        };
        self.change_element(field, NewElement { value: Some(sum.to_string().as_bytes().into()), edit, cause: None })
    }
}
