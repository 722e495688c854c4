//! Searches the keys of one Redis database by a pattern. Few keys may match, so a request reads only a limited number of keys,
//! and tells its client where to continue.

use causeway_node::{Glob, NodeHandle};
use causeway_protocol::replica::DatabaseSet;
use causeway_protocol::types::key_name::{database_of, name_of, skip_database, stored_prefix};
use causeway_protocol::types::{Key, Siblings};
use causeway_storage::{Snapshot, StoredKeys};

use crate::common::problem::Problem;
use crate::common::query;

/// The limit for one request, in units of work. Each key or element that the request reads costs one unit.
pub(in crate::data) const MAX_WORK: usize = 10_000;
/// Reading or comparing this number of bytes costs one more unit of work.
const BYTES_PER_WORK_UNIT: usize = 4 << 10;

/// Returns the units of work that it costs to read a value, and to match its name against a pattern.
pub(in crate::data) fn work(value_bytes: usize, name_bytes: usize, pattern_bytes: usize) -> usize {
    1 + (value_bytes + name_bytes * pattern_bytes) / BYTES_PER_WORK_UNIT
}

/// The parameters `database` and `match`.
pub(super) struct KeySearch {
    database: usize,
    pattern: Vec<u8>,
}

impl KeySearch {
    /// Returns `None` if the request has neither `database` nor `match`.
    pub(super) fn of(database: Option<&str>, pattern: Option<&str>) -> Result<Option<Self>, Problem> {
        if database.is_none() && pattern.is_none() {
            return Ok(None);
        }
        let database = database.map_or(Ok(0), query::database)?;
        Ok(Some(Self { database, pattern: query::pattern(pattern.unwrap_or("*"))? }))
    }

    /// Returns the prefix to scan. For the pattern `user:*` in database 1, that is `db1/user:`: the pattern's text before its first
    /// wildcard, as a stored key. If that text does not begin with the request's own parameter `prefix`, returns that parameter
    /// instead.
    pub(super) fn narrow(&self, prefix: &str) -> String {
        let own = stored_prefix(self.database, &Glob::checked(&self.pattern).prefix());
        if own.starts_with(prefix) { own } else { prefix.to_owned() }
    }

    pub(super) fn database_kind(&self, node: &NodeHandle) -> &'static str {
        let caches = DatabaseSet(node.caches().report().map_or(0, |report| report.common));
        if node.ordering().is_ordered(self.database) {
            "ordered"
        } else if caches.has(self.database) {
            "cache"
        } else if node.view().confirmed_sessions.has(self.database) {
            "sessions"
        } else {
            "local"
        }
    }

    fn work_for(&self, key: &str, stored: &Siblings) -> usize {
        work(stored.size(), key.len(), self.pattern.len())
    }
}

/// A scan of the stored keys with a prefix. With a `search`, the scan filters the keys, and stops at [`MAX_WORK`]. Without one, it
/// returns all keys with the prefix.
pub(super) struct SearchWalk<'a> {
    snapshot: &'a dyn Snapshot,
    prefix: &'a str,
    search: Option<&'a KeySearch>,
    stored: StoredKeys<'a>,
    work: usize,
    last_read: Option<Key>,
}

impl<'a> SearchWalk<'a> {
    pub(super) fn new(
        snapshot: &'a dyn Snapshot,
        prefix: &'a str,
        after: Option<&str>,
        search: Option<&'a KeySearch>,
    ) -> Self {
        Self { snapshot, prefix, search, stored: snapshot.walk(prefix, after), work: 0, last_read: None }
    }

    pub(super) fn next_match(&mut self) -> Result<Option<(Key, Siblings)>, Problem> {
        let Some(search) = self.search else { return Ok(self.stored.next().transpose()?) };
        while self.work < MAX_WORK
            && let Some((key, stored)) = self.stored.next().transpose()?
        {
            self.work += search.work_for(&key, &stored);
            self.last_read = Some(key.clone());
            let database = database_of(&key);
            if database == search.database {
                if Glob::checked(&search.pattern).matches(&name_of(&key)) {
                    return Ok(Some((key, stored)));
                }
            } else if let Some(end) = skip_database(&key) {
                self.stored = self.snapshot.walk(self.prefix, Some(&end));
            }
        }
        Ok(None)
    }

    /// Returns the last key that the scan has read, if the scan has stopped early because it has reached [`MAX_WORK`].
    pub(super) fn stopped_at(&self) -> Option<String> {
        self.last_read.as_deref().filter(|_| self.work >= MAX_WORK).map(str::to_owned)
    }
}
