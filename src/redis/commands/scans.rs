//! Commands that walk over many keys. A pattern that begins with plain text reads only the keys with that prefix.

use std::collections::BTreeSet;
use std::ops::{Bound, Range};
use std::sync::Arc;

use causeway_net::security::auth::Scope;
use causeway_node::Glob;
use causeway_protocol::types::key_name::{DATABASES, database_of, name_of, stored_prefix};
use causeway_protocol::types::{CollectionType, DataType, Key, Keyspace, OpSize, Outline, Siblings};
use causeway_storage::{Snapshot, StoredKeys};
use itertools::Itertools;

use super::Call;
use super::keys::type_name;
use crate::clients::session::UnfinishedCommand;
use crate::error::{CommandError, Result, SYNTAX, error};
use crate::wire::element_list::{Columns, ELEMENT_BYTES, ElementList, Grouping};
use crate::wire::reply::{OK, Reply};

const DEFAULT_COUNT: usize = 10;
/// `SCAN` counts this many expired keys as one key towards `COUNT`, so that a client needs few requests to get past them.
const EXPIRED_PER_KEY: usize = 1_000;
/// The store can't look up the n-th key. So `RANDOMKEY` seeks to a random key, reads up to this many keys from there, and picks one
/// of them.
const RANDOM_CHOICES: usize = 1_000;
/// `RANDOMKEY` descends through the keys as through a trie. This is the most branches (next characters) that it tries after one
/// prefix.
const MAX_BRANCHES: usize = 1 << 16;

pub(super) const UNKNOWN_CURSOR: CommandError =
    error("invalid cursor: it is too old or from another node; begin again with 0");

/// The state in which a walk finds a key.
enum KeyVisit {
    Live(Outline),
    /// The key has expired, or was just deleted.
    Gone,
    /// The key does not match the pattern, so its record was not decoded.
    Unmatched,
}

fn walk_stored<'a>(snapshot: &'a dyn Snapshot, prefix: &str, after: Option<&str>, pattern: Glob<'a>) -> StoredKeys<'a> {
    snapshot.walk_with(prefix, after, Box::new(move |key| pattern.matches(&name_of(key))))
}

/// A walk over the keys with a prefix, in byte order. It reads no long values.
struct KeyWalk<'a> {
    snapshot: &'a dyn Snapshot,
    pattern: Glob<'a>,
    prefix: String,
    /// `None` for all databases.
    database: Option<usize>,
    stored: StoredKeys<'a>,
    /// The next stored key, if the walk has read ahead.
    ahead: Option<(Key, Siblings)>,
    /// The stored siblings of the key that the walk has just returned. `None` if that key is not live, or may differ from the
    /// snapshot.
    last_stored: Option<Siblings>,
    /// The next key that a staged op or this batch has written.
    changed: Option<Key>,
    /// The total size of the values that the walk has read because they are stored inline, in their keys' records.
    read_bytes: usize,
}

impl<'a> KeyWalk<'a> {
    fn new(call: &Call<'a, '_>, database: Option<usize>, pattern: Glob<'a>, after: Option<&str>) -> Result<Self> {
        let prefix = stored_prefix(database.unwrap_or(0), &pattern.prefix());
        call.check_covered(&prefix, "all keys with the prefix")?;
        let snapshot = &*call.reader.snapshot;
        let stored = walk_stored(snapshot, &prefix, after, pattern);
        let mut walk = Self {
            snapshot,
            pattern,
            prefix,
            database,
            stored,
            ahead: None,
            last_stored: None,
            changed: None,
            read_bytes: 0,
        };
        walk.find_changed(call, after);
        Ok(walk)
    }

    fn find_changed(&mut self, call: &Call, after: Option<&str>) {
        let prefix = &self.prefix[..];
        let from = after.filter(|after| *after >= prefix).map_or(Bound::Included(prefix), Bound::Excluded);
        let mut changed = changed_keys(call, from).take_while(|key| key.starts_with(prefix));
        self.changed = changed.find(|key| is_in(self.database, key)).cloned();
    }

    fn of_session(call: &Call<'a, '_>, pattern: Glob<'a>) -> Result<Self> {
        Self::new(call, Some(call.session.database), pattern, None)
    }

    fn next(&mut self, call: &Call) -> Result<Option<(Key, KeyVisit)>> {
        self.read_ahead(call)?;
        self.last_stored = None;
        let is_next = |changed: &mut Key| self.ahead.as_ref().is_none_or(|(stored, _)| *changed <= *stored);
        if let Some(key) = self.changed.take_if(is_next) {
            self.find_changed(call, Some(&key));
            self.ahead.take_if(|(stored, _)| *stored == key);
            let found = match call.keys.outline(&key)? {
                Some(outline) if self.pattern.matches(&name_of(&key)) => KeyVisit::Live(outline),
                Some(_) => KeyVisit::Unmatched,
                None => KeyVisit::Gone,
            };
            return Ok(Some((key, found)));
        }
        let Some((key, siblings)) = self.ahead.take() else { return Ok(None) };
        if siblings.is_empty() {
            return Ok(Some((key, KeyVisit::Unmatched)));
        }
        let outline = call.keys.outline_of(&key, siblings.clone())?;
        self.last_stored = outline.map(|_| siblings);
        Ok(Some((key, outline.map_or(KeyVisit::Gone, KeyVisit::Live))))
    }

    fn read_ahead(&mut self, call: &Call) -> Result<()> {
        while self.ahead.is_none()
            && let Some((key, siblings)) = self.stored.next().transpose()?
        {
            call.keys.count_read(siblings.size())?;
            if is_in(self.database, &key) {
                self.read_bytes += siblings.iter().map(|sibling| sibling.value.size()).sum::<usize>();
                self.ahead = Some((key, siblings)).filter(|(_, siblings)| siblings.is_empty() || siblings.has_value());
            } else {
                // Skip the rest of this key's database. The keys of database 0 have no prefix, so the prefixed keys of the other
                // databases sort in between them.
                let end_of_database = format!("{}{}", DATABASES[database_of(&key)], char::MAX);
                self.stored =
                    walk_stored(self.snapshot, &self.prefix, Some(end_of_database.as_str().max(&key)), self.pattern);
            }
        }
        Ok(())
    }

    fn next_live(&mut self, call: &Call) -> Result<Option<Key>> {
        while let Some((key, item)) = self.next(call)? {
            if let KeyVisit::Live(_) = item {
                return Ok(Some(key));
            }
        }
        Ok(None)
    }
}

/// Iterates, in order, over the keys that staged ops or this batch have written. The snapshot may be out of date for them.
fn changed_keys<'a>(call: &'a Call, from: Bound<&'a str>) -> impl Iterator<Item = &'a Key> {
    call.reader.staged_keys(from).merge(call.keys.changed_keys(from)).dedup()
}

fn is_in(database: Option<usize>, key: &str) -> bool {
    database.is_none_or(|database| database_of(key) == database)
}

pub(super) struct ScanOptions<'a> {
    pub(super) pattern: Glob<'a>,
    pub(super) count: usize,
    pub(super) has_values: bool,
    type_name: Option<String>,
}

impl<'a> ScanOptions<'a> {
    /// `kind` is the type of the scanned collection, or `None` for a scan over keys.
    pub(super) fn take(call: &mut Call<'a, '_>, kind: Option<CollectionType>) -> Result<Self> {
        let mut options = Self { pattern: Glob::ALL, count: DEFAULT_COUNT, has_values: true, type_name: None };
        while let Some(option) = call.option() {
            match &option[..] {
                "match" => options.pattern = Glob::new(call.bytes()?)?,
                "count" => {
                    options.count = usize::try_from(call.integer()?).ok().filter(|count| *count > 0).ok_or(SYNTAX)?
                }
                "type" if kind.is_none() => options.type_name = Some(call.option().ok_or(SYNTAX)?),
                "novalues" if kind == Some(CollectionType::Hash) => options.has_values = false,
                "novalues" => return Err(error("NOVALUES option can only be used in HSCAN")),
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
    let cursor = take_cursor(call)?;
    let options = ScanOptions::take(call, None)?;
    let find = || call.server.cursors.find(cursor).and_then(|key| std::str::from_utf8(&key).ok().map(Key::from));
    let mut last = if cursor == 0 { None } else { Some(find().ok_or(UNKNOWN_CURSOR)?) };
    let mut walk = KeyWalk::new(call, Some(call.session.database), options.pattern, last.as_deref())?;
    let limits = call.server.options.limits;
    let mut names = ElementList::new(Columns::Names);
    let mut visited = 0;
    let mut bytes = 0;
    let cursor = loop {
        let Some((key, item)) = walk.next(call)? else { break 0 };
        let is_full = visited / EXPIRED_PER_KEY >= options.count.min(limits.entries) || bytes > limits.split_bytes();
        if let Some(last) = last.filter(|_| is_full) {
            break call.server.cursors.remember(last.into());
        }
        let has_type = |item| options.type_name.as_ref().is_none_or(|wanted| wanted == type_name(item));
        if matches!(item, KeyVisit::Live(outline) if has_type(outline)) {
            names.push(call.supervisor, &name_of(&key), b"")?;
        }
        let (weight, length) =
            if let KeyVisit::Gone = item { (1, 0) } else { (EXPIRED_PER_KEY, ELEMENT_BYTES + key.len()) };
        (visited, bytes, last) = (visited + weight, bytes + length, Some(key));
    };
    Ok(Reply::array([cursor.to_string()[..].into(), names.grouped(Grouping::Flat)]))
}

pub(super) fn keys(call: &mut Call) -> Result<Reply> {
    let pattern = Glob::new(call.bytes()?)?;
    let mut walk = KeyWalk::of_session(call, pattern)?;
    let mut names = ElementList::new(Columns::Names);
    while let Some(key) = walk.next_live(call)? {
        names.push(call.supervisor, &name_of(&key), b"")?;
    }
    Ok(names.grouped(Grouping::Flat))
}

pub(super) fn dbsize(call: &mut Call) -> Result<Reply> {
    let database = call.session.database;
    let now = call.keys.now();
    call.check_covered(DATABASES[database], "all keys with the prefix")?;
    let counted =
        call.reader.counted.clone().map_or_else(|| call.server.node.disk().count_keys(now).map(Arc::new), Ok)?;
    // The count of stored keys comes from its own snapshot, which may be newer than the transaction's and include some staged
    // writes. So adjust the count by comparing each changed key with the count's snapshot.
    let before = Keyspace::new(counted.snapshot.records(), call.keys.limits(), now);
    let mut count = counted.databases[database].keys.cast_signed();
    for key in changed_keys(call, Bound::Unbounded).filter(|key| database_of(key) == database) {
        count += i64::from(call.keys.outline(key)?.is_some()) - i64::from(before.outline(key)?.is_some());
    }
    Ok(Reply::Integer(count))
}

pub(super) fn randomkey(call: &mut Call) -> Result<Reply> {
    let database = call.session.database;
    let start = descend_at_random(call, DATABASES[database])?;
    let mut choices = BTreeSet::new();
    // Wrap around: if the walk from `start` reaches the last key, a second walk begins at the first key.
    for after in [start.as_deref(), None] {
        let mut walk = KeyWalk::new(call, Some(database), Glob::ALL, after)?;
        while choices.len() < RANDOM_CHOICES && walk.next_live(call)?.is_some_and(|key| choices.insert(key)) {}
    }
    Ok(fastrand::choice(choices).as_deref().map(name_of).as_deref().into())
}

/// Returns a random stored key that begins with `prefix`. Treats the keys as a trie, and follows a random branch at each character.
/// So the choice is biased towards keys that share their prefix with few others.
fn descend_at_random(call: &Call, prefix: &str) -> Result<Option<Key>> {
    let first_after = |prefix: &str, after: Option<&str>| -> Result<Option<Key>> {
        call.keys.count_read(0)?;
        Ok(call.reader.snapshot.walk(prefix, after).next().transpose()?.map(|(key, _)| key))
    };
    let Some(mut key) = first_after(prefix, None)? else { return Ok(None) };
    let mut length = prefix.len();
    // Invariant: `key` is the smallest stored key that begins with `key[..length]`.
    while first_after(&key[..length], Some(&key))?.is_some() {
        let shared = key.clone();
        let mut branch = Some(key.clone());
        for branches in 1..=MAX_BRANCHES {
            let Some(first) = branch else { break };
            let end = first.ceil_char_boundary(length + 1);
            let last = if end > length { format!("{}{}", &first[..end], char::MAX) } else { String::new() };
            branch = first_after(&shared[..length], Some(last.as_str().max(&first)))?;
            if fastrand::usize(..branches) == 0 {
                key = first;
            }
        }
        if key.len() == length {
            break;
        }
        length = key.ceil_char_boundary(length + 1);
    }
    Ok(Some(key))
}

/// Refuses a client that may not empty a database, or all of them. The node that runs the flush applies its own
/// setting, so the primary decides for an ordered database.
pub(super) fn check_flush(call: &Call, database: Option<usize>) -> Result<()> {
    let caches = call.server.node.caches().configured();
    let only_caches = flushed_databases(database).all(|flushed| caches.has(flushed));
    if !call.server.options.flush_needs_admin || only_caches {
        return Ok(());
    }
    call.require(Scope::Admin).map_err(|refusal| CommandError {
        message: format!("{}, which a flush needs (CAUSEWAY_FLUSH_NEEDS_ADMIN)", refusal.message).into(),
        ..refusal
    })
}

fn flushed_databases(database: Option<usize>) -> Range<usize> {
    database.map_or(0..DATABASES.len(), |only| only..only + 1)
}

/// `FLUSHDB` and `FLUSHALL`. Deletes as many keys as fit one op. If more remain, saves the last key in the session, and the
/// command runs again.
pub(super) fn flush(call: &mut Call, database: Option<usize>) -> Result<Reply> {
    /// The most bytes of values that a flush reads for one op. Short values are stored in their keys' records, and other writes
    /// wait while the flush reads them.
    const MAX_READ_BYTES: usize = 16 << 20;
    if call.args.len() > 1 || !matches!(call.option().as_deref(), None | Some("sync" | "async")) {
        return Err(SYNTAX);
    }
    check_flush(call, database)?;
    if database.is_none() {
        (0..DATABASES.len()).try_for_each(|database| call.supervisor.check_database(database))?;
    }
    let after = match call.session.unfinished.take() {
        Some(UnfinishedCommand::Flush(key)) => Some(key),
        Some(UnfinishedCommand::Flushed) => return Ok(OK),
        _ => None,
    };
    let mut walk = KeyWalk::new(call, database, Glob::ALL, after.as_deref())?;
    let mut op_bytes = 0;
    while let Some((key, item)) = walk.next(call)? {
        if let Some(stored) = walk.last_stored.take() {
            call.keys.record_siblings(key.clone(), stored);
        }
        if let KeyVisit::Live(Outline { data_type: DataType::String | DataType::Counter, .. }) = item {
            call.keys.delete_stored(&key)?;
        } else {
            call.keys.delete(&key)?;
        }
        op_bytes += OpSize::KEY_WEIGHT + key.len();
        let is_full = call.keys.is_full() || op_bytes > call.server.options.limits.split_bytes();
        if call.transaction.is_none() && (is_full || walk.read_bytes > MAX_READ_BYTES) {
            call.session.unfinished = Some(UnfinishedCommand::Flush(key));
            return Ok(OK);
        }
    }
    for flushed in flushed_databases(database) {
        if call.keys.invalidate_database(flushed)? && after.is_some() {
            call.session.unfinished = Some(UnfinishedCommand::Flushed);
        }
    }
    Ok(OK)
}
