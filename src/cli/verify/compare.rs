//! Compares the fingerprints of several nodes. A *fingerprint* is a hash of all data of a node. The keys are also divided into 256
//! *buckets*, each with a hash of its own, to find the keys that differ. This module has no I/O.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A version vector: for each origin, the last op that is included.
type VectorText = BTreeMap<String, u64>;

/// The response of `GET /fingerprint`.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Fingerprint {
    pub(super) node: u32,
    pub(super) vector: VectorText,
    pub(super) keys: u64,
    pub(super) fingerprint: String,
    buckets: Vec<String>,
}

/// The response of `GET /fingerprint?bucket=N`.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct BucketAnswer {
    pub(super) vector: VectorText,
    keys: Vec<ListedKey>,
    left_out: u64,
}

#[derive(Clone, Debug, Deserialize)]
struct ListedKey {
    key: String,
    fingerprint: String,
}

/// The result of a comparison of several nodes' fingerprints (the hashes of all their data).
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// All have the same ops and the same state.
    Equal,
    /// Some nodes have the same ops but different states. Each pair holds the indices of two fingerprints that disagree. Not all
    /// such pairs are listed: among the nodes with the same ops, the first is paired with one node for each other state. For
    /// example, four nodes with the states A, B, B and C give the pairs (0, 1) and (0, 3).
    Differ(Vec<(usize, usize)>),
    /// Not all nodes have the same ops, so the comparison is incomplete. Those that do have the same ops also have the same state.
    OtherOps,
}

/// A key that differs between two nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct KeyDifference {
    pub(super) key: String,
    pub(super) found: KeyLocation,
}

/// Where a differing key exists: only at the first of two nodes, only at the second, or at both with different content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum KeyLocation {
    First,
    Second,
    Both,
}

impl Fingerprint {
    /// Returns how many ops the version vector includes.
    pub(super) fn ops(&self) -> u64 {
        self.vector.values().sum()
    }

    pub(super) fn buckets_that_differ(&self, other: &Self) -> Vec<usize> {
        let count = self.buckets.len().max(other.buckets.len());
        (0..count).filter(|bucket| self.buckets.get(*bucket) != other.buckets.get(*bucket)).collect()
    }
}

/// Compares the states of the nodes that have the same ops. Nodes with different ops can't be compared.
pub(super) fn judge<'a>(fingerprints: impl IntoIterator<Item = &'a Fingerprint>) -> Verdict {
    // For each version vector: the distinct hashes of the nodes' data, each with the index of the first node that has reported it.
    let mut by_ops: BTreeMap<&VectorText, Vec<(usize, &str)>> = BTreeMap::new();
    for (position, Fingerprint { vector, fingerprint, .. }) in fingerprints.into_iter().enumerate() {
        let states = by_ops.entry(vector).or_default();
        if states.iter().all(|(_, state)| state != fingerprint) {
            states.push((position, fingerprint));
        }
    }
    let pairs = by_ops.values().flat_map(|states| states[1..].iter().map(|(other, _)| (states[0].0, *other)));
    let differing: Vec<_> = pairs.collect();
    match (by_ops.len(), differing.is_empty()) {
        (_, false) => Verdict::Differ(differing),
        (0 | 1, true) => Verdict::Equal,
        (_, true) => Verdict::OtherOps,
    }
}

/// Compares one bucket (a group of keys) as two nodes list it. Returns the keys that differ, and whether that list is complete. A
/// response may omit the last keys of the bucket. Keys after the last key of such a response are not compared.
pub(super) fn keys_that_differ(one: &BucketAnswer, other: &BucketAnswer) -> (Vec<KeyDifference>, bool) {
    let end = |bucket: &BucketAnswer| match bucket.left_out {
        0 => None,
        // The response is truncated, so compare only the keys up to its last one. If it lists no key, the bound is the empty string,
        // so no key is compared.
        _ => Some(bucket.keys.last().map(|last| last.key.clone()).unwrap_or_default()),
    };
    let ends = [end(one), end(other)];
    let shown = |key: &&ListedKey| ends.iter().flatten().all(|end| key.key <= *end);
    let mut by_key: BTreeMap<&str, [Option<&str>; 2]> = BTreeMap::new();
    for (side, bucket) in [one, other].into_iter().enumerate() {
        for ListedKey { key, fingerprint } in bucket.keys.iter().take_while(shown) {
            by_key.entry(key).or_default()[side] = Some(fingerprint);
        }
    }
    let differing = by_key.into_iter().filter(|(_, [first, second])| first != second).map(|(key, fingerprints)| {
        let found = match fingerprints {
            [_, None] => KeyLocation::First,
            [None, _] => KeyLocation::Second,
            _ => KeyLocation::Both,
        };
        KeyDifference { key: key.to_owned(), found }
    });
    (differing.collect(), ends.iter().all(Option::is_none))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fingerprint(ops: u64, fingerprint: &str) -> Fingerprint {
        Fingerprint {
            node: 0,
            vector: [("0.00c0ffee00c0ffee".to_owned(), ops)].into(),
            keys: 1,
            fingerprint: fingerprint.to_owned(),
            buckets: vec!["same".to_owned(), fingerprint.to_owned()],
        }
    }

    fn judged(fingerprints: &[(u64, &str)]) -> Verdict {
        judge(&fingerprints.iter().map(|(ops, text)| fingerprint(*ops, text)).collect::<Vec<_>>())
    }

    #[test]
    fn only_states_with_the_same_ops_are_compared() {
        assert_eq!(judged(&[(7, "a"), (7, "a"), (7, "a")]), Verdict::Equal);
        assert_eq!(judged(&[(7, "a"), (8, "b"), (7, "a")]), Verdict::OtherOps);
        assert_eq!(judged(&[(7, "a"), (8, "a")]), Verdict::OtherOps, "a write may leave the state as it was");
        assert_eq!(judged(&[(7, "a"), (8, "b"), (7, "c"), (8, "b")]), Verdict::Differ(vec![(0, 2)]));
        assert_eq!(judged(&[(7, "a"), (7, "b"), (7, "b"), (7, "c")]), Verdict::Differ(vec![(0, 1), (0, 3)]));
    }

    #[test]
    fn buckets_that_differ_are_numbered() {
        assert_eq!(fingerprint(7, "a").buckets_that_differ(&fingerprint(7, "b")), [1]);
        assert_eq!(fingerprint(7, "a").buckets_that_differ(&fingerprint(7, "a")), [0; 0]);
    }

    fn bucket(keys: &[(&str, &str)], left_out: u64) -> BucketAnswer {
        let key = |(key, fingerprint): &(&str, &str)| ListedKey {
            key: (*key).to_owned(),
            fingerprint: (*fingerprint).to_owned(),
        };
        BucketAnswer { vector: VectorText::new(), keys: keys.iter().map(key).collect(), left_out }
    }

    fn differing(one: &BucketAnswer, other: &BucketAnswer) -> (Vec<(String, KeyLocation)>, bool) {
        let (keys, is_all) = keys_that_differ(one, other);
        (keys.into_iter().map(|difference| (difference.key, difference.found)).collect(), is_all)
    }

    #[test]
    fn differing_keys_are_listed_with_location() {
        let one = bucket(&[("a", "1"), ("b", "1"), ("c", "1"), ("e", "1")], 0);
        let other = bucket(&[("b", "1"), ("c", "2"), ("d", "1"), ("e", "1"), ("f", "1")], 0);
        let expected = [
            ("a", KeyLocation::First),
            ("c", KeyLocation::Both),
            ("d", KeyLocation::Second),
            ("f", KeyLocation::Second),
        ];
        assert_eq!(differing(&one, &other), (expected.map(|(key, found)| (key.to_owned(), found)).to_vec(), true));
    }

    #[test]
    fn key_beyond_a_truncated_bucket_is_no_difference() {
        let one = bucket(&[("a", "1"), ("c", "1")], 2);
        let other = bucket(&[("a", "2"), ("c", "1"), ("d", "1")], 0);
        assert_eq!(differing(&one, &other), (vec![("a".to_owned(), KeyLocation::Both)], false));
        assert_eq!(differing(&bucket(&[], 1), &other), (Vec::new(), false));
    }
}
