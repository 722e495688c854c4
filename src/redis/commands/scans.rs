//! Commands that walk over many keys. A pattern that begins with plain text reads only the keys with that prefix.

use std::collections::{BTreeMap, btree_map};

use super::keys::type_name;
use crate::redis::call::Call;
use crate::redis::error::{CommandError, Result, SYNTAX, error};
use crate::redis::glob::Glob;
use crate::redis::reply::{OK, Reply, check_size};
use crate::storage::FetchSize;
use crate::types::key_name::{DATABASES, database_of, name_of, stored_prefix};
use crate::types::{Item, Key};

const DEFAULT_COUNT: usize = 10;
/// The store can't find the n-th key, so `RANDOMKEY` chooses among the first ones.
const RANDOM_CHOICES: usize = 1_000;

pub(super) const UNKNOWN_CURSOR: CommandError =
    error("invalid cursor: it is too old or from another node; begin again with 0");

/// A walk over the stored keys with a prefix, in byte order.
struct KeyWalk {
    prefix: String,
    /// `None` for all databases.
    database: Option<usize>,
    page: btree_map::IntoIter<Key, Option<Item>>,
    /// The key after which the next page begins.
    after: Option<Key>,
    is_last_page: bool,
    size: FetchSize,
}

impl KeyWalk {
    fn new(call: &Call, database: Option<usize>, pattern: Glob, after: Option<Key>) -> Result<Self> {
        let prefix = stored_prefix(database.unwrap_or(0), &pattern.prefix());
        call.check_covered(&prefix, "all keys with the prefix")?;
        let size = FetchSize(DEFAULT_COUNT + 1);
        Ok(Self { prefix, database, page: btree_map::IntoIter::default(), after, is_last_page: false, size })
    }

    fn of_session(call: &Call, pattern: Glob) -> Result<Self> {
        Self::new(call, Some(call.session.database), pattern, None)
    }

    /// Returns the next key, and its item if that is live.
    fn next(&mut self, call: &Call) -> Result<Option<(Key, Option<Item>)>> {
        let database = self.database;
        let is_inside = |key: &str| database.is_none_or(|database| database_of(key) == database);
        loop {
            let found = self.page.find(|(key, _)| is_inside(key));
            if found.is_some() || self.is_last_page {
                return Ok(found);
            }
            call.check_duration()?;
            let next = self.read_page(call)?;
            self.is_last_page = next.is_none();
            // The other databases lie in the middle of database 0.
            let end_of_database = |key: &str| Key::from(format!("{}{}", DATABASES[database_of(key)], char::MAX));
            self.after = next.map(|key| if is_inside(&key) { key } else { end_of_database(&key).max(key) });
        }
    }

    /// Reads the next stored keys, and lays the changed ones over them. Returns the last key if more may follow.
    fn read_page(&mut self, call: &Call) -> Result<Option<Key>> {
        let (prefix, after) = (&self.prefix, self.after.as_deref());
        let stored = call.reader.snapshot.keys(prefix, after, self.size.0)?;
        let last = stored.last().filter(|_| stored.len() == self.size.0).map(|(key, _)| Key::from(&key[..]));
        self.size.adapt(&stored);
        let changed = call.reader.staged_keys().chain(call.keys.changed_keys());
        let mut keys = BTreeMap::new();
        for (key, siblings) in stored.iter().filter(|(_, siblings)| siblings.deletable().next().is_some()) {
            keys.insert(key[..].into(), call.keys.item_of(key, siblings)?);
        }
        for key in changed {
            if key.starts_with(prefix) && Some(&**key) > after && last.as_ref().is_none_or(|last| key <= last) {
                keys.insert(key.clone(), call.keys.get(key)?);
            }
        }
        self.page = keys.into_iter();
        Ok(last)
    }

    fn next_live(&mut self, call: &Call) -> Result<Option<Key>> {
        while let Some((key, item)) = self.next(call)? {
            if item.is_some() {
                return Ok(Some(key));
            }
        }
        Ok(None)
    }
}

pub(super) struct ScanOptions<'a> {
    pub(super) pattern: Glob<'a>,
    pub(super) count: usize,
    type_name: Option<String>,
}

impl<'a> ScanOptions<'a> {
    pub(super) fn take(call: &mut Call<'a, '_>, allows_type: bool) -> Result<Self> {
        let mut options = Self { pattern: Glob::ALL, count: DEFAULT_COUNT, type_name: None };
        while let Some(option) = call.option() {
            match &option[..] {
                "match" => options.pattern = Glob::new(call.bytes()?)?,
                "count" => {
                    options.count = usize::try_from(call.integer()?).ok().filter(|count| *count > 0).ok_or(SYNTAX)?
                }
                "type" if allows_type => options.type_name = Some(call.option().ok_or(SYNTAX)?),
                _ => return Err(SYNTAX),
            }
        }
        Ok(options)
    }
}

pub(super) fn take_cursor(call: &mut Call) -> Result<u64> {
    // Redis reads an empty cursor as 0.
    let text = call.option().filter(|text| !text.is_empty());
    text.map_or(Ok(0), |text| text.parse().map_err(|_| error("invalid cursor")))
}

pub(super) fn scan(call: &mut Call) -> Result<Reply> {
    let (cursor, options) = (take_cursor(call)?, ScanOptions::take(call, true)?);
    let find = || call.server.cursors.find(cursor).and_then(|key| std::str::from_utf8(&key).ok().map(Key::from));
    let mut last = if cursor == 0 { None } else { Some(find().ok_or(UNKNOWN_CURSOR)?) };
    let mut walk = KeyWalk::new(call, Some(call.session.database), options.pattern, last.clone())?;
    let (limits, mut names, mut visited, mut bytes) = (call.server.options.limits, Vec::new(), 0, 0);
    let cursor = loop {
        let Some((key, item)) = walk.next(call)? else { break 0 };
        let is_full = visited >= options.count.min(limits.entries) || bytes > limits.answer_bytes / 2;
        if let Some(last) = last.filter(|_| is_full) {
            break call.server.cursors.remember(last.into());
        }
        let has_type = |item: Item| options.type_name.as_ref().is_none_or(|wanted| wanted == type_name(&item));
        if item.is_some_and(has_type) && options.pattern.matches(&name_of(&key)) {
            names.push(name_of(&key)[..].into());
        }
        (visited, bytes, last) = (visited + 1, bytes + key.len(), Some(key));
    };
    Ok(Reply::array([cursor.to_string()[..].into(), Reply::Array(names)]))
}

pub(super) fn keys(call: &mut Call) -> Result<Reply> {
    let pattern = Glob::new(call.bytes()?)?;
    let (mut walk, mut names, mut bytes) = (KeyWalk::of_session(call, pattern)?, Vec::new(), 0);
    while let Some(key) = walk.next_live(call)? {
        if pattern.matches(&name_of(&key)) {
            check_size(bytes, call.server.options.limits.answer_bytes)?;
            bytes += name_of(&key).len() + "$1\r\n\r\n".len();
            names.push(name_of(&key)[..].into());
        }
    }
    Ok(Reply::Array(names))
}

pub(super) fn dbsize(call: &mut Call) -> Result<Reply> {
    let (mut walk, mut count) = (KeyWalk::of_session(call, Glob::ALL)?, 0);
    while walk.next_live(call)?.is_some() {
        count += 1;
    }
    Ok(Reply::Integer(count))
}

pub(super) fn randomkey(call: &mut Call) -> Result<Reply> {
    let mut walk = KeyWalk::of_session(call, Glob::ALL)?;
    let first = std::iter::from_fn(|| walk.next_live(call).transpose()).take(RANDOM_CHOICES);
    Ok(fastrand::choice(first.collect::<Result<Vec<_>>>()?).as_deref().map(name_of).as_deref().into())
}

/// Deletes as many keys as suit one op. If more remain, it notes in the session where it stopped, and is called again.
pub(super) fn flush(call: &mut Call, database: Option<usize>) -> Result<Reply> {
    /// The walk reads the values, and other writes wait meanwhile.
    const MAX_READ_BYTES: usize = 16 << 20;
    if call.args.len() > 1 || !matches!(call.option().as_deref(), None | Some("sync" | "async")) {
        return Err(SYNTAX);
    }
    let after = call.session.flushed_through.take();
    let (mut walk, mut read_bytes) = (KeyWalk::new(call, database, Glob::ALL, after)?, 0);
    while let Some((key, item)) = walk.next(call)? {
        if item.as_ref().is_some_and(|item| item.is_string()) {
            call.keys.delete_stored(&key)?;
        } else {
            call.keys.delete(&key)?;
        }
        read_bytes += item.map_or(0, |item| item.value.size());
        if call.transaction.is_none() && (call.keys.is_full() || read_bytes > MAX_READ_BYTES) {
            call.session.flushed_through = Some(key);
            break;
        }
    }
    Ok(OK)
}
