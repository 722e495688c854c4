//! The keys as commands see them: each has at most one value, the newest live sibling. The keyspace keeps a draft of each
//! changed key, and at the end turns each draft into the one change that has its net effect.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::RedisLimits;
use super::error::{Result, WRONG_TYPE, refusal, within};
use crate::causality::{Dot, WallMs};
use crate::node::KeyReader;
use crate::replica::{Change, Expiry, Key, MARK_TTL_MS, Map, Siblings, Ttl, Value};
use crate::storage::FetchSize;

/// A batch ends when it has changed so many keys. Other writes wait while it is staged.
const FULL_KEYS: usize = 1_024;

/// A key's value and life.
#[derive(Clone)]
pub(super) struct Item {
    pub(super) value: Value,
    pub(super) life: Life,
}

#[derive(Clone, Copy)]
pub(super) enum Life {
    /// The expiry of the shown sibling, and the newest among all live ones.
    Stored {
        shown: Expiry,
        newest: Expiry,
    },
    New(Ttl),
}

impl Life {
    pub(super) const UNLIMITED: Self = Self::Stored { shown: Expiry::UNSET, newest: Expiry::UNSET };

    /// Returns the life of a value that is written in place of `item`, and keeps its life.
    pub(super) fn kept(item: Option<&Item>) -> Self {
        match item.map_or(Self::UNLIMITED, |item| item.life) {
            Self::Stored { newest, .. } => Self::Stored { shown: newest, newest },
            new => new,
        }
    }

    pub(super) fn end(self, now: WallMs) -> Option<WallMs> {
        match self {
            Self::Stored { shown, .. } => shown.end(),
            Self::New(Ttl::Millis(ms)) => Some(WallMs(now.0 + ms)),
            Self::New(Ttl::Unlimited) => None,
        }
    }
}

struct Draft {
    /// `None` if the key is deleted. May be a map that has only marks.
    item: Option<Item>,
    edit: Edit,
}

/// What commands did to a key, besides changing its life.
#[derive(Clone, Copy, PartialEq)]
enum Edit {
    Nothing,
    Add(i128),
    /// `SET`, which may turn out to be a renewal.
    Set,
    Write,
}

impl Draft {
    fn bytes(&self, key: &str) -> usize {
        let written = self.item.as_ref().filter(|_| self.edit != Edit::Nothing).map(|item| &item.value);
        key.len() + written.map_or(0, Value::stored_bytes)
    }
}

/// The live siblings of a key and their expiries, as `WATCH` compares them.
pub(super) type KeyVersion = Vec<(Dot, Expiry)>;

/// Stored keys in order, each with its item if that is live.
pub(super) struct KeyPage {
    pub(super) keys: BTreeMap<Key, Option<Item>>,
    /// The key after which the next page begins, if one may follow.
    pub(super) next: Option<Key>,
}

pub(super) struct Keyspace<'a> {
    reader: &'a KeyReader<'a>,
    limits: &'a RedisLimits,
    drafts: BTreeMap<Key, Draft>,
    /// The size of the op that the drafts will become.
    bytes: usize,
}

impl<'a> Keyspace<'a> {
    pub(super) fn new(reader: &'a KeyReader<'a>, limits: &'a RedisLimits) -> Self {
        Self { reader, limits, drafts: BTreeMap::new(), bytes: 0 }
    }

    /// Returns cluster time, which stands still during a batch.
    pub(super) fn now(&self) -> WallMs {
        self.reader.now
    }

    pub(super) fn has_changes(&self) -> bool {
        !self.drafts.is_empty()
    }

    /// Whether further commands should go into the next op.
    pub(super) fn is_full(&self) -> bool {
        self.drafts.len() >= FULL_KEYS.min(self.limits.entries) || self.bytes > self.limits.request_bytes / 4
    }

    pub(super) fn get(&self, key: &str) -> Result<Option<Item>> {
        let item = match self.drafts.get(key) {
            Some(draft) => draft.item.clone(),
            None => self.item_of(self.reader.siblings(key)?),
        };
        Ok(item.filter(|item| !item.value.is_empty_map()))
    }

    /// Like [`get`](Self::get), but fails for a hash. A counter is a string.
    pub(super) fn string(&self, key: &str) -> Result<Option<Item>> {
        match self.get(key)? {
            Some(Item { value: Value::Map(_), .. }) => Err(WRONG_TYPE),
            other => Ok(other),
        }
    }

    /// Returns the fields of a hash; none if the key does not exist.
    pub(super) fn hash(&self, key: &str) -> Result<Arc<Map>> {
        self.get(key)?.map_or_else(|| Ok(Arc::default()), |item| item.value.map().cloned().ok_or(WRONG_TYPE))
    }

    /// Returns `None` if this batch has written the key. All keys without a value have the same version.
    pub(super) fn version(&self, key: &str) -> Result<Option<KeyVersion>> {
        if self.get(key)?.is_none() {
            return Ok(Some(KeyVersion::new()));
        }
        let siblings = self.reader.siblings(key)?;
        let mut version: KeyVersion = siblings.unexpired(self.now()).map(|(it, expiry)| (it.dot, expiry)).collect();
        version.sort_unstable();
        Ok((!self.drafts.contains_key(key)).then_some(version))
    }

    pub(super) fn page(&self, prefix: &str, after: Option<&str>, size: &mut FetchSize) -> Result<KeyPage> {
        let stored = self.reader.snapshot.keys(prefix, after, size.0)?;
        let next = stored.last().filter(|_| stored.len() == size.0).map(|(key, _)| Key::from(&key[..]));
        size.adapt(&stored);
        let mut keys: BTreeMap<Key, _> = stored.into_iter().map(|(key, it)| (key.into(), self.item_of(it))).collect();
        for key in self.reader.staged_keys().chain(self.drafts.keys()) {
            if key.starts_with(prefix) && Some(&**key) > after && next.as_ref().is_none_or(|last| key <= last) {
                keys.insert(key.clone(), self.get(key)?);
            }
        }
        Ok(KeyPage { keys, next })
    }

    fn item_of(&self, siblings: Siblings) -> Option<Item> {
        let newest = siblings.newest_expiry(self.now());
        let live = siblings.live(self.now());
        live.newest()
            .map(|shown| Item { value: shown.value.clone(), life: Life::Stored { shown: shown.expiry, newest } })
    }

    /// Writes a string that does not depend on the present one.
    pub(super) fn set(&mut self, key: &str, bytes: &[u8], life: Life) -> Result<()> {
        self.check_value(bytes.len())?;
        let value = Value::from_bytes(bytes);
        let is_first_value = self.drafts.get(key).is_none_or(|Draft { item, edit }| {
            *edit == Edit::Nothing || (*edit == Edit::Set && item.as_ref().is_some_and(|item| item.value == value))
        });
        self.draft(key, Some(Item { value, life }), if is_first_value { Edit::Set } else { Edit::Write })
    }

    /// Writes a string in place of `old`, and keeps the life.
    pub(super) fn update(&mut self, key: &str, old: Option<&Item>, bytes: &[u8]) -> Result<()> {
        self.check_value(bytes.len())?;
        self.draft(key, Some(Item { value: Value::from_bytes(bytes), life: Life::kept(old) }), Edit::Write)
    }

    /// Writes the item of another key. A counter becomes a plain number: if two nodes copied it, it would count twice.
    pub(super) fn put(&mut self, key: &str, Item { value, life }: Item) -> Result<()> {
        let value = value.counter().map_or(value, |sum| sum.to_string().into());
        let life = if let Life::Stored { shown, .. } = life { Life::Stored { shown, newest: shown } } else { life };
        self.draft(key, Some(Item { value, life }), Edit::Write)
    }

    /// Adds to `old`, which is a counter or nothing.
    pub(super) fn add(&mut self, key: &str, old: Option<Item>, amount: i128) -> Result<()> {
        let edit = match self.edit_of(key) {
            Edit::Nothing => Edit::Add(amount),
            Edit::Add(earlier) => Edit::Add(earlier + amount),
            Edit::Set | Edit::Write => Edit::Write,
        };
        let (sum, life) = old.map_or((None, Life::UNLIMITED), |old| (old.value.counter(), old.life));
        self.draft(key, Some(Item { value: Value::Counter(sum.unwrap_or(0) + amount), life }), edit)
    }

    /// Gives the key's present value another life.
    pub(super) fn renew(&mut self, key: &str, value: Value, ttl: Ttl) -> Result<()> {
        self.draft(key, Some(Item { value, life: Life::New(ttl) }), self.edit_of(key))
    }

    /// Returns whether the key had a value. Expired siblings are deleted too, because another node may have renewed them.
    pub(super) fn delete(&mut self, key: &str) -> Result<bool> {
        let had_value = self.get(key)?.is_some();
        if had_value || !self.reader.siblings(key)?.is_empty() {
            self.remove(key)?;
        }
        Ok(had_value)
    }

    /// Deletes a key that is known to be stored.
    pub(super) fn remove(&mut self, key: &str) -> Result<()> {
        self.draft(key, None, Edit::Write)
    }

    /// Writes fields of a hash; `None` deletes one. Returns by how much the number of fields changed.
    pub(super) fn set_fields<'f>(
        &mut self,
        key: &str,
        fields: impl IntoIterator<Item = (&'f [u8], Option<&'f [u8]>)>,
    ) -> Result<usize> {
        let (mut shared, life) = self.take_map(key)?;
        let map = Arc::make_mut(&mut shared);
        // A merged map may be over the limit. It can still shrink.
        let (count, allowed) = (map.len(), map.stored_bytes());
        for (name, value) in fields {
            map.set(name, value, self.reader.stamp());
            if map.stored_bytes() > allowed {
                within(map.stored_bytes(), self.limits.value_bytes, "bytes in a hash", "CAUSEWAY_MAX_VALUE_BYTES")?;
            }
        }
        let difference = map.len().abs_diff(count);
        self.draft(key, Some(Item { value: Value::Map(shared), life }), Edit::Write)?;
        Ok(difference)
    }

    /// Returns a hash with its marks. Takes it out of its draft, so that a series of commands copies it only once.
    fn take_map(&mut self, key: &str) -> Result<(Arc<Map>, Life)> {
        let (shown, map) = match self.drafts.get(key) {
            Some(draft) => (self.get(key)?, draft.item.as_ref().and_then(|item| item.value.map().cloned())),
            None => {
                let siblings = self.reader.siblings(key)?;
                let map = siblings.merged_map(self.now());
                (self.item_of(siblings), map)
            }
        };
        if shown.as_ref().is_some_and(|shown| shown.value.map().is_none()) {
            return Err(WRONG_TYPE);
        }
        let mut map = map.unwrap_or_default();
        if self.edit_of(key) == Edit::Nothing {
            Arc::make_mut(&mut map).drop_old_marks(self.now());
        }
        self.bytes -= self.drafts.remove(key).map_or(0, |draft| draft.bytes(key));
        Ok((map, Life::kept(shown.as_ref())))
    }

    pub(super) fn check_value(&self, bytes: usize) -> Result<()> {
        within(bytes, self.limits.value_bytes, "bytes in a value", "CAUSEWAY_MAX_VALUE_BYTES")
    }

    fn edit_of(&self, key: &str) -> Edit {
        self.drafts.get(key).map_or(Edit::Nothing, |draft| draft.edit)
    }

    fn draft(&mut self, key: &str, item: Option<Item>, edit: Edit) -> Result<()> {
        if key.is_empty() {
            return Err(refusal("ERR", "a key can't be empty"));
        }
        // A longer key may have come from another node, and can be deleted.
        if item.is_some() {
            within(key.len(), self.limits.key_bytes, "bytes in a key", "CAUSEWAY_MAX_KEY_BYTES")?;
        }
        let draft = Draft { item, edit };
        self.bytes += draft.bytes(key);
        self.bytes -= self.drafts.insert(key.into(), draft).map_or(0, |earlier| earlier.bytes(key));
        within(self.drafts.len(), self.limits.entries, "keys in one write", "CAUSEWAY_MAX_ENTRIES")?;
        within(self.bytes, self.limits.request_bytes, "bytes in one write", "CAUSEWAY_MAX_REQUEST_BYTES")
    }

    pub(super) fn into_changes(mut self) -> Result<Vec<(Key, Change)>> {
        let mut changes = Vec::with_capacity(self.drafts.len());
        for (key, draft) in std::mem::take(&mut self.drafts) {
            let change = self.change(&key, draft)?;
            changes.push((key, change));
        }
        Ok(changes)
    }

    fn change(&self, key: &str, Draft { item, edit }: Draft) -> Result<Change> {
        let Some(Item { value, life }) = item else { return Ok(Change::Delete) };
        Ok(match (edit, life) {
            (Edit::Nothing, Life::New(ttl)) => Change::Touch(ttl),
            (Edit::Add(amount), Life::New(ttl)) => Change::AddOver(amount, Some(ttl)),
            (Edit::Add(amount), Life::Stored { .. }) => Change::AddOver(amount, None),
            // Many session stores renew like this with every page. A write would undo a log-out on another node.
            (Edit::Set, Life::New(ttl @ Ttl::Millis(_))) if self.holds_only(key, &value)? => Change::Touch(ttl),
            _ if value.is_empty_map() => Change::Set(value, Ttl::Millis(MARK_TTL_MS)),
            (_, Life::New(ttl)) => Change::Set(value, ttl),
            (_, Life::Stored { shown, .. }) => Change::SetUntil(value, shown),
        })
    }

    fn holds_only(&self, key: &str, value: &Value) -> Result<bool> {
        let siblings = self.reader.siblings(key)?;
        Ok(siblings.unexpired(self.now()).map(|(sibling, _)| &sibling.value).eq([value]))
    }
}
