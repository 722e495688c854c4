//! An index of the prefixes that clients listen to. A lookup finds the prefixes of a name without visiting all others.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// Maps each prefix to the ids of its listeners.
#[derive(Default)]
pub struct PrefixIndex(BTreeMap<Arc<[u8]>, Vec<u64>>);

impl PrefixIndex {
    pub fn insert(&mut self, prefix: &Arc<[u8]>, id: u64) {
        self.0.entry(prefix.clone()).or_default().push(id);
    }

    pub fn remove(&mut self, prefix: &[u8], id: u64) {
        let Some(ids) = self.0.get_mut(prefix) else { return };
        ids.retain(|other| *other != id);
        if ids.is_empty() {
            self.0.remove(prefix);
        }
    }

    /// Iterates over the prefixes of a name that have listeners, each with their ids.
    pub fn matches<'a>(&'a self, name: &[u8]) -> impl Iterator<Item = (&'a [u8], &'a [u64])> {
        let mut end = Bound::Included(name);
        // Walk backwards through the sorted prefixes, and skip those that can't match. For example, if the name is `user:7` and the
        // walk is at `user:5`, an earlier entry can match only if it is a prefix of their common part, `user:`. So the walk
        // continues at `user:`.
        std::iter::from_fn(move || {
            loop {
                let (entry, ids) = self.0.range::<[u8], _>((Bound::Unbounded, end)).next_back()?;
                let shared = entry.iter().zip(name).take_while(|(one, other)| one == other).count();
                if shared == entry.len() {
                    end = Bound::Excluded(&name[..shared]);
                    return Some((&**entry, &ids[..]));
                }
                end = Bound::Included(&name[..shared]);
            }
        })
    }

    /// Iterates over the ids of those that listen to a prefix of this name.
    pub fn listeners(&self, name: &[u8]) -> impl Iterator<Item = u64> {
        self.matches(name).flat_map(|(_, ids)| ids.iter().copied())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn all_prefixes_of_a_name_are_found(prefixes in prop::collection::vec("[abc]{0,4}", 0..30), name in "[abc]{0,6}") {
            let mut index = PrefixIndex::default();
            (0..).zip(&prefixes).for_each(|(id, prefix)| index.insert(&prefix.as_bytes().into(), id));
            (0..).zip(&prefixes).step_by(3).for_each(|(id, prefix)| index.remove(prefix.as_bytes(), id));
            let expected = (0..).zip(&prefixes).filter(|(id, prefix)| id % 3 != 0 && name.starts_with(*prefix));
            let mut found = Vec::from_iter(index.listeners(name.as_bytes()));
            found.sort_unstable();
            prop_assert_eq!(found, Vec::from_iter(expected.map(|(id, _)| id)));
        }
    }
}
