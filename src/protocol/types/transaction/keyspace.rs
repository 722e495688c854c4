//! The keys of one transaction, and the commands that work on all types.

use std::cell::{Cell, LazyCell};
use std::collections::BTreeMap;
use std::ops::Bound;

use super::causes::in_order_of_commands;
use super::collection_draft::ELEMENT_BYTES;
use super::draft::{Draft, Edit, Item, Outline};
use super::key_version::KeyVersion;
use super::limits::{KeyspaceError, KeyspaceLimits, Limit, OpSettings, Result};
use super::list_search::SearchedLists;
use super::meter::{OpSize, Supervisor};
use super::ranks::LastCounts;
use crate::causality::WallMs;
use crate::types::record::key_name::counted_bytes;
use crate::types::record::{CollectionType, Key, KeyCause, KeyStates, Message, Siblings, Ttl};
use crate::types::view::{ShownValue, heads, values};
use crate::types::write::{Add, Change, ExpiryChange};

/// The number of changed keys and messages at which a keyspace is [full](Keyspace::is_full), so that further commands go into the
/// next op. It bounds how long other writes wait while the op is staged.
const FULL_KEYS: usize = 1_024;
/// A keyspace is also [full](Keyspace::is_full), and takes no further commands, when it has deleted collections with this many
/// records.
const FULL_RECORDS: u64 = 4_096;
/// A keyspace is [light](Keyspace::is_light), that is, cheap enough to share an op with dozens like it, only within two limits:
/// `LIGHT_BYTES` for the size of its op, including overheads, and `LIGHT_RECORDS` for the element records of the collections that it
/// deletes.
const LIGHT_BYTES: usize = 16 << 10;
const LIGHT_RECORDS: u64 = 64;

/// The number of key lookups that found a value, and of those that found none.
#[derive(Clone, Copy, Default)]
pub struct Lookups {
    pub hits: u64,
    pub misses: u64,
}

pub struct Keyspace<'a> {
    pub(super) records: &'a dyn KeyStates,
    pub(super) limits: KeyspaceLimits,
    now: WallMs,
    pub(crate) op: OpSettings,
    /// How many ids the commands have allocated: for the positions of list elements, and for stream *lanes* (the entries that one
    /// process adds). The count makes each new one unique within the op.
    pub(super) positions: u32,
    pub(super) supervisor: Option<&'a dyn Supervisor>,
    pub(super) work: Cell<u64>,
    pub(super) drafts: BTreeMap<Key, Draft>,
    /// The kind of the current command, which the op records with each key that the command changes.
    pub(super) cause: Option<KeyCause>,
    pub(super) last_counts: LastCounts,
    /// The cache of list searches. It is created lazily, because few transactions search a list.
    pub(super) searched: LazyCell<Box<SearchedLists>>,
    messages: Vec<Message>,
    known_siblings: Vec<(Key, Siblings)>,
    /// The size of the op that the drafts and the messages will become.
    size: OpSize,
    /// The total number of element records in the collections that the transaction has deleted.
    deleted_records: u64,
    lookups: Cell<Lookups>,
}

impl<'a> Keyspace<'a> {
    /// Begins a transaction. `records` must load all values of a key in [`KeyStates::siblings`]. `now` is *cluster time*, the time
    /// on which the members' clocks agree.
    pub fn new(records: &'a dyn KeyStates, limits: KeyspaceLimits, now: WallMs) -> Self {
        Self {
            records,
            limits,
            now,
            op: OpSettings::default(),
            positions: 0,
            supervisor: None,
            work: Cell::default(),
            last_counts: LastCounts::default(),
            searched: LazyCell::default(),
            drafts: BTreeMap::new(),
            cause: None,
            messages: Vec::new(),
            known_siblings: Vec::new(),
            size: OpSize::default(),
            deleted_records: 0,
            lookups: Cell::default(),
        }
    }

    /// Sets the [op](crate::replica::StagedState::op) that the changes will become. Only read-only transactions may skip this call.
    pub fn for_op(self, op: OpSettings) -> Self {
        Self { op, ..self }
    }

    /// Returns the time by which keys expire (*cluster time*). It stands still during a transaction.
    pub fn now(&self) -> WallMs {
        self.now
    }

    pub fn limits(&self) -> KeyspaceLimits {
        self.limits
    }

    /// Iterates in order over the keys that the transaction has changed, beginning at `from`.
    pub fn changed_keys(&self, from: Bound<&str>) -> impl Iterator<Item = &Key> {
        self.drafts.range::<str, _>((from, Bound::Unbounded)).map(|(key, _)| key)
    }

    /// Whether the commands so far have neither changed a key nor published a message, so that no op is needed.
    pub fn is_unchanged(&self) -> bool {
        self.op_keys() == 0
    }

    fn op_keys(&self) -> usize {
        self.drafts.len() + self.messages.len()
    }

    /// Whether further commands should go into the next op.
    pub fn is_full(&self) -> bool {
        self.op_keys() >= FULL_KEYS.min(self.limits.op_keys)
            || self.size.bytes > self.limits.op_bytes / 16
            || self.deleted_records >= FULL_RECORDS
    }

    /// Whether the changes take so little time and memory to stage that dozens like them can be one op.
    pub fn is_light(&self) -> bool {
        let trims = |draft: &Draft| matches!(&draft.edit, Edit::Elements(draft) if draft.changes.trim.is_some());
        self.size.weight() <= LIGHT_BYTES && self.deleted_records <= LIGHT_RECORDS && !self.drafts.values().any(trims)
    }

    pub fn get(&self, key: &str) -> Result<Option<Item>> {
        let stored = || self.item_of(key, &self.records.siblings(key)?);
        self.looked_up(match self.drafts.get(key) {
            Some(Draft { item: Some(renewed), edit: Edit::Nothing, .. }) => {
                stored()?.map(|item| Item { expiry: renewed.expiry, ..item })
            }
            Some(draft) => draft.item.clone(),
            None => stored()?,
        })
    }

    /// Like [`get`](Self::get), but reads no long string.
    pub fn outline(&self, key: &str) -> Result<Option<Outline>> {
        Ok(self.get_blanked(key)?.as_ref().map(Item::outline))
    }

    /// Whether the key's value is a string, as opposed to a counter or a collection.
    pub fn holds_string(&self, key: &str) -> Result<bool> {
        Ok(self.get_blanked(key)?.is_some_and(|item| matches!(item.value, ShownValue::String(_))))
    }

    /// Returns the type and the expiry of a key from its `stored` siblings. The transaction must not have changed the key.
    pub fn outline_of(&self, key: &str, stored: Siblings) -> Result<Option<Outline>> {
        Ok(self.item_of(key, &stored.blanked())?.as_ref().map(Item::outline))
    }

    /// Like [`get`](Self::get), but a long string may not be loaded, and is then [replaced by an empty one](Siblings::blanked).
    pub(super) fn get_blanked(&self, key: &str) -> Result<Option<Item>> {
        self.looked_up(match self.drafts.get(key) {
            Some(draft) => draft.item.clone(),
            None => self.item_of(key, &self.stored(key)?.blanked())?,
        })
    }

    /// Counts a lookup as a hit or a miss, adds its cost to the transaction's work, and returns `found`.
    fn looked_up(&self, found: Option<Item>) -> Result<Option<Item>> {
        self.count_read(found.as_ref().filter(|item| item.is_string()).map_or(0, |item| item.value.size()))?;
        let mut lookups = self.lookups.get();
        match found {
            Some(_) => lookups.hits += 1,
            None => lookups.misses += 1,
        }
        self.lookups.set(lookups);
        Ok(found)
    }

    /// Returns the lookups since the last call. A command may look one key up several times.
    pub fn take_lookups(&self) -> Lookups {
        self.lookups.take()
    }

    /// Returns the siblings that a key had before the transaction. Long strings may not be loaded.
    pub(super) fn stored(&self, key: &str) -> Result<Siblings> {
        Ok(self.records.siblings_in_line(key)?)
    }

    /// Returns the value and the expiry that commands see for these stored siblings. Ignores the transaction's own changes.
    pub(super) fn item_of(&self, key: &str, siblings: &Siblings) -> Result<Option<Item>> {
        let (value, expiry) = if let Some(only) = siblings.only_string() {
            (ShownValue::of_string(&only.value), only.expiry)
        } else if let Some((head, collection)) = heads::only_collection(siblings) {
            (Some(ShownValue::Collection(collection)), head.expiry)
        } else if let Some(newest) = values::on_redis(siblings, self.now, key, self.records)? {
            let expiry = newest.life.expiry;
            (newest.into_shown(), expiry)
        } else {
            return Ok(None);
        };
        Ok(match value {
            Some(value) if expiry.is_live(self.now) => Some(Item { value, expiry: ExpiryChange::Keep(expiry) }),
            _ => None,
        })
    }

    /// Returns the key's version; `None` if this transaction has written the key. All keys without a value have the default version.
    pub fn version(&self, key: &str) -> Result<Option<KeyVersion>> {
        if self.outline(key)?.is_none() {
            return Ok(Some(KeyVersion::default()));
        }
        let version = KeyVersion::of(&self.stored(key)?, self.now);
        Ok((!self.drafts.contains_key(key)).then_some(version))
    }

    /// Writes the value and the expiry of one key to another. Does nothing if the first has no value.
    pub fn copy(&mut self, from: &str, to: &str) -> Result<()> {
        let Some(Item { value, expiry }) = self.get(from)? else { return Ok(()) };
        let ShownValue::Collection(collection) = value else {
            // A counter is copied as a string. If two nodes each copied it as a counter, the copies would add up.
            let string = ShownValue::String(value.bytes()[..].into());
            return self.draft(to, Some(Item { value: string, expiry }), Edit::Write);
        };
        self.check_capacity_for(self.len(from, collection.kind)? as usize)?;
        let elements = self.elements_to_write(from, collection.kind)?;
        self.overwrite(to, |keys| {
            keys.delete_stored(to)?;
            keys.fill(to, collection.kind, elements.into_iter().map(|element| (element.name, element.value)))
        })?;
        if collection.kind == CollectionType::Stream {
            self.copy_groups(from, to)?;
        }
        if let Some(Draft { item: Some(copied), .. }) = self.drafts.get_mut(to) {
            copied.expiry = expiry;
        }
        Ok(())
    }

    /// Runs a change that deletes a key and writes it again. No client sees the key disappear, so this delete does not end the
    /// key's session.
    pub fn overwrite(&mut self, key: &str, change: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let follows_delete = self.drafts.get(key).is_some_and(Draft::has_deleted);
        change(self)?;
        if let Some(draft) = self.drafts.get_mut(key) {
            draft.follows_delete = follows_delete;
        }
        Ok(())
    }

    /// Gives the key's value another expiry, if it has a value.
    pub fn renew(&mut self, key: &str, ttl: Ttl) -> Result<()> {
        let Some(item) = self.get_blanked(key)? else { return Ok(()) };
        if let Some(replaced) = self.replaced_collection(key) {
            replaced.expiry = ExpiryChange::Set(ttl);
            return Ok(());
        }
        let edit = self.take_edit(key);
        self.draft(key, Some(Item { expiry: ExpiryChange::Set(ttl), ..item }), edit)
    }

    /// Deletes a key, and returns whether it had a value. Expired siblings are deleted too, because another node may have renewed
    /// them.
    pub fn delete(&mut self, key: &str) -> Result<bool> {
        let had_value = self.outline(key)?.is_some();
        let stored = self.stored(key)?;
        if had_value || stored.has_value() {
            self.deleted_records += stored.element_counts.records();
            self.delete_stored(key)?;
        }
        Ok(had_value)
    }

    /// Like [`delete`](Self::delete), but skips the lookup. The caller must already know that the key exists.
    pub fn delete_stored(&mut self, key: &str) -> Result<()> {
        self.draft(key, None, Edit::Write)
    }

    /// Records the siblings that a key had before the transaction, so that the replica need not read them again. Call this right
    /// before the key's first change.
    pub fn record_siblings(&mut self, key: Key, stored: Siblings) {
        self.known_siblings.push((key, stored));
    }

    /// Takes the siblings that the changed keys had [before the transaction](Self::record_siblings). The caller passes them to the
    /// replica with the [changes](Self::into_changes).
    pub fn take_known_siblings(&mut self) -> Vec<(Key, Siblings)> {
        std::mem::take(&mut self.known_siblings)
    }

    pub fn check(&self, limit: Limit, amount: usize) -> Result<()> {
        let most = match limit {
            Limit::KeyBytes => self.limits.key_bytes,
            Limit::ValueBytes => self.limits.value_bytes,
            Limit::OpKeys => self.limits.op_keys,
            Limit::OpBytes => self.limits.op_bytes,
        };
        if amount <= most { Ok(()) } else { Err(KeyspaceError::OverLimit(limit, most)) }
    }

    pub(super) fn edit_of(&self, key: &str) -> &Edit {
        self.drafts.get(key).map_or(&Edit::Nothing, |draft| &draft.edit)
    }

    /// Takes the [`Edit`] out of a key's draft, and leaves `Edit::Nothing` in its place. The caller must store the draft again
    /// afterwards.
    pub(super) fn take_edit(&mut self, key: &str) -> Edit {
        self.drafts.get_mut(key).map_or(Edit::Nothing, |draft| std::mem::replace(&mut draft.edit, Edit::Nothing))
    }

    pub(super) fn draft(&mut self, key: &str, item: Option<Item>, edit: Edit) -> Result<()> {
        // Only writes check the length of the key. Another node may have stored a longer key, and clients must be able to delete it.
        if item.is_some() && key.len() > self.limits.key_bytes {
            self.check(Limit::KeyBytes, counted_bytes(key))?;
        }
        let mut size = OpSize { bytes: key.len(), keys: 1, elements: 0 };
        match (&edit, &item) {
            (Edit::Elements(draft), _) => {
                size.bytes += draft.changes.bytes;
                size.elements = draft.changes.elements.len();
            }
            (Edit::Nothing, _) | (_, None) => {}
            (_, Some(item)) => size.bytes += item.value.size(),
        }
        self.size += size;
        let draft = Draft { item, edit, size, source: self.source_of(key), follows_delete: false };
        match self.drafts.get_mut(key) {
            Some(earlier) => {
                let follows_delete = earlier.has_deleted();
                self.size -= std::mem::replace(earlier, Draft { follows_delete, ..draft }).size;
            }
            None => _ = self.drafts.insert(key.into(), draft),
        }
        self.check_op()
    }

    /// Adds a message to the op. The size limit for keys applies to its channel, and the limit for values to its payload.
    pub fn publish(&mut self, message: Message) -> Result<()> {
        self.check(Limit::KeyBytes, message.channel.len())?;
        self.check(Limit::ValueBytes, message.payload.len())?;
        self.size.bytes += message.channel.len() + message.payload.len();
        self.messages.push(message);
        self.check_op()
    }

    fn check_op(&self) -> Result<()> {
        self.check(Limit::OpKeys, self.op_keys())?;
        self.check(Limit::OpBytes, self.size.bytes)?;
        self.ask_supervisor(self.size)
    }

    /// Fails early if an op that writes this number of elements would exceed the limits that the transaction's `Supervisor`
    /// enforces.
    pub fn check_capacity_for(&self, elements: usize) -> Result<()> {
        self.ask_supervisor(OpSize { bytes: elements * ELEMENT_BYTES, keys: 1, elements })
    }

    /// Takes the published messages, which must go into the same op as the [changes](Self::into_changes).
    pub fn take_messages(&mut self) -> Vec<Message> {
        std::mem::take(&mut self.messages)
    }

    pub fn into_changes(mut self) -> Result<Vec<(Key, Change)>> {
        let mut changes = Vec::with_capacity(self.drafts.len());
        for (key, draft) in in_order_of_commands(std::mem::take(&mut self.drafts)) {
            let change = self.change_with_cause(&key, draft)?;
            changes.push((key, change));
        }
        Ok(changes)
    }

    pub(super) fn change(&self, key: &str, Draft { item, edit, .. }: Draft) -> Result<Change> {
        Ok(match (edit, item) {
            (Edit::Elements(draft), item) => Change::Elements(draft.changes.into(), item.map(|item| item.expiry)),
            (_, None) => Change::Delete,
            (Edit::Nothing, Some(Item { expiry: ExpiryChange::Set(ttl), .. })) => Change::Touch(ttl),
            (Edit::Add(amount), Some(item)) => {
                Change::Add(Add { amount, ttl: item.expiry.ttl(), replaces_others: true })
            }
            (Edit::Restart(restart), Some(item)) => Change::Restart(restart, item.expiry),
            // A `SET` of the same value with a time to live only changes the expiry (a *touch*). Many web frameworks renew a
            // session like this on every page view. If the op wrote the value again, that value would survive a concurrent delete
            // on another node, and so undo a logout.
            (Edit::Set, Some(Item { value, expiry: ExpiryChange::Set(ttl @ Ttl::Millis(_)) }))
                if self.holds_only(key, &value)? =>
            {
                Change::Touch(ttl)
            }
            (edit, Some(Item { value: ShownValue::String(string), expiry })) => {
                self.string_change(&edit, string, expiry)
            }
            (_, Some(_)) => unreachable!("commands write only strings whole"),
        })
    }
}
