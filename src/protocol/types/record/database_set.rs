//! Sets of Redis databases, such as those that are caches.

use super::key_name::{DATABASES, database_of};

/// A set of databases, with a bit for each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DatabaseSet(pub u16);

impl DatabaseSet {
    pub(crate) fn only(database: usize) -> Self {
        Self(1 << database)
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub fn has(self, database: usize) -> bool {
        self.0 >> database & 1 == 1
    }

    pub fn numbers(self) -> impl Iterator<Item = usize> {
        (0..DATABASES.len()).filter(move |database| self.has(*database))
    }

    pub fn has_key(self, key: &str) -> bool {
        !self.is_empty() && self.has(database_of(key))
    }

    /// Whether a stored key with this prefix can be in one of the databases.
    pub fn may_have_prefix(self, prefix: &str) -> bool {
        self.has_key(prefix) || self.numbers().any(|database| DATABASES[database].starts_with(prefix))
    }

    pub(crate) fn common(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    pub fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_meets_a_cache_if_one_of_its_keys_can() {
        let prefixes = ["", "d", "db1", "db1/", "db1/k", "db12/k", "db2/", "k"];
        let met = |bits| Vec::from_iter(prefixes.into_iter().filter(|it| DatabaseSet(bits).may_have_prefix(it)));
        assert_eq!(met(0b10), ["", "d", "db1", "db1/", "db1/k"]);
        assert_eq!(met(0b01), ["", "d", "db1", "k"]);
        assert!(met(0).is_empty());
    }
}
