//! `GET /fingerprint`: a hash of the whole state, to compare nodes. With `bucket`, it returns a hash for each key of that bucket,
//! to find the keys that differ.
//!
//! Nodes with the same state return the same fingerprints, in whatever order the ops reached them. Each response comes from one
//! snapshot. Memory is bounded, however large the store is. The algorithm is part of the API (`docs/internals/formats.md`),
//! because nodes of different versions may be compared.

use std::collections::BTreeMap;

use axum::extract::{Request, State};
use axum::response::Response;
use causeway_protocol::causality::CausalContext;
use causeway_protocol::format::context;
use causeway_protocol::types::{Name, NameRange, Siblings};
use causeway_storage::Snapshot;
use serde::Serialize;
use tokio::sync::oneshot;
use utoipa::ToSchema;
use xxhash_rust::xxh3::{Xxh3, xxh3_64, xxh3_128};

use super::{AdminState, SharedAdminState};
use crate::common::problem::{self, Kind, Problem};
use crate::common::refusals::refusals;
use crate::common::view::{self, ValueBudget, vector};
use crate::common::{blocking, params, query};

/// The limit for concurrent fingerprint requests. Each request scans the whole store.
pub(super) const MAX_WALKS: usize = 2;

const BUCKETS: usize = 256;

/// The state to which the fingerprints belong.
#[derive(Serialize, ToSchema)]
struct FingerprintInstant {
    node: u32,
    /// For each origin, the last of its ops that the state includes.
    vector: BTreeMap<String, u64>,
    context: String,
}

/// The fingerprints of the whole state and of its buckets.
#[derive(Serialize, ToSchema)]
#[schema(as = Fingerprint)]
struct StoreFingerprint {
    #[serde(flatten)]
    instant: FingerprintInstant,
    /// How many keys have a value, expired ones included.
    keys: u64,
    fingerprint: String,
    buckets: Vec<String>,
}

/// The fingerprints of one bucket's keys.
#[derive(Serialize, ToSchema)]
#[schema(as = FingerprintOfBucket)]
struct BucketFingerprint {
    #[serde(flatten)]
    instant: FingerprintInstant,
    bucket: u8,
    keys: Vec<KeyFingerprint>,
    /// How many more keys the bucket has. They come after the last one shown.
    left_out: u64,
}

#[derive(Serialize, ToSchema)]
struct KeyFingerprint {
    key: String,
    fingerprint: String,
}

/// The fingerprints of the whole state, or of the keys in one bucket.
#[derive(ToSchema)]
#[expect(dead_code, reason = "for the document")]
#[serde(untagged)]
enum FingerprintAnswer {
    Whole(StoreFingerprint),
    Bucket(BucketFingerprint),
}

refusals!(Refusals: query::REFUSALS, problem::OF_STORE, &[Kind::BadParameter]);

/// Get a hash of the whole state, to compare nodes
///
/// Nodes with equal vectors have equal fingerprints. With `bucket`, the response lists the keys of one of the 256
/// buckets.
#[utoipa::path(
    get, path = "/fingerprint", operation_id = "fingerprint", tag = "data",
    params(params::BucketParam),
    responses(
        (status = 200, description = "Fingerprints", body = FingerprintAnswer),
        Refusals,
    ),
)]
pub(super) async fn fingerprint(State(state): SharedAdminState, request: Request) -> Result<Response, Problem> {
    let [bucket] = query::params(request.uri().query(), ["bucket"])?;
    let bucket = bucket.as_deref().map(bucket_of_parameter).transpose()?;
    state.node.health().until_recovered().await;
    let permit = state.walks.clone().try_acquire_owned().map_err(|_| {
        let detail = format!("{MAX_WALKS} fingerprints are already being computed, and each reads the whole store");
        Problem::new(Kind::Overloaded, detail).with("limit", MAX_WALKS)
    })?;
    // The scan is cancelled when `_waiting` is dropped, which happens when the node stops. A client that disconnects does not
    // cancel the scan, because the node notices the disconnect only when it sends the response.
    let (gone, _waiting) = oneshot::channel::<()>();
    let walking = state.clone();
    let snapshot = state.node.lasting_snapshot().await?;
    let answer = blocking(move || {
        let walk = FingerprintWalk { snapshot: &*snapshot, gone };
        let answer = match bucket {
            None => view::json(&whole(&walking, &walk)?),
            Some(bucket) => view::json(&of_bucket(&walking, &walk, bucket)?),
        };
        drop(permit);
        Ok(answer)
    });
    state.answers.hold_response(answer.await?).await
}

fn bucket_of_parameter(text: &str) -> Result<u8, Problem> {
    let digits = text.bytes().all(|byte| byte.is_ascii_digit());
    let bucket = text.parse().ok().filter(|_| digits);
    bucket.ok_or_else(|| {
        let problem = query::bad_value("bucket", text, &format!("a number from 0 to {}", BUCKETS - 1));
        problem.with("limit", BUCKETS - 1)
    })
}

fn whole(state: &AdminState, walk: &FingerprintWalk) -> Result<StoreFingerprint, Problem> {
    let mut keys = 0;
    let mut buckets = [0; BUCKETS];
    walk.each(|key, siblings| {
        keys += u64::from(siblings.value_count() > 0);
        let bucket = &mut buckets[usize::from(bucket_of(&key))];
        *bucket = chained(&[*bucket, walk.fingerprint(&key, siblings)?]);
        Ok(())
    })?;
    Ok(StoreFingerprint {
        instant: instant(state, walk.snapshot)?,
        keys,
        fingerprint: text(chained(&buckets)),
        buckets: buckets.into_iter().map(text).collect(),
    })
}

fn of_bucket(state: &AdminState, walk: &FingerprintWalk, bucket: u8) -> Result<BucketFingerprint, Problem> {
    let limits = &state.options.limits;
    let mut budget = ValueBudget::new(limits.answer_bytes);
    let mut keys = Vec::new();
    let mut left_out = 0;
    walk.each(|key, siblings| {
        if bucket_of(&key) != bucket {
        } else if left_out == 0 && keys.len() < limits.entries && budget.takes(key.len()) {
            let fingerprint = text(walk.fingerprint(&key, siblings)?);
            keys.push(KeyFingerprint { key, fingerprint });
        } else {
            left_out += 1;
        }
        Ok(())
    })?;
    Ok(BucketFingerprint { instant: instant(state, walk.snapshot)?, bucket, keys, left_out })
}

fn instant(state: &AdminState, snapshot: &dyn Snapshot) -> Result<FingerprintInstant, Problem> {
    // The context in the response may name only durable ops. Writes to cache databases may have skipped their sync, so sync now.
    if snapshot.last_synced().is_some() {
        state.node.disk().sync_log()?;
    }
    let version = snapshot.vector();
    Ok(FingerprintInstant {
        node: state.node.members().own.0,
        vector: vector(version.entries()),
        context: context::encode(&CausalContext::of_state(version.clone())),
    })
}

/// A scan of all keys of a snapshot. The scan stops with an error if its request is cancelled, which closes the channel `gone`.
struct FingerprintWalk<'a> {
    snapshot: &'a dyn Snapshot,
    gone: oneshot::Sender<()>,
}

impl FingerprintWalk<'_> {
    /// Passes each key with its siblings to `take`, in byte order.
    fn each(&self, mut take: impl FnMut(String, &Siblings) -> Result<(), Problem>) -> Result<(), Problem> {
        self.snapshot.walk("", None).try_for_each(|found| {
            self.check_wanted()?;
            let (key, siblings) = found?;
            take(key.to_string(), &self.snapshot.load(&key, siblings)?)
        })
    }

    /// Returns the fingerprint of a key. It also covers the records of the key's elements, including those that reads don't show.
    fn fingerprint(&self, key: &str, siblings: &Siblings) -> Result<u128, Problem> {
        let records =
            (!siblings.element_counts.is_empty()).then(|| self.snapshot.records().elements(key, &NameRange::all()));
        let wanted = records.into_iter().flatten().map(|record| self.check_wanted().and_then(|()| Ok(record?)));
        key_fingerprint(key, siblings, wanted)
    }

    fn check_wanted(&self) -> Result<(), Problem> {
        if self.gone.is_closed() {
            return Err(Problem::new(Kind::Internal, "no client waits for this fingerprint any more"));
        }
        Ok(())
    }
}

fn bucket_of(key: &str) -> u8 {
    (xxh3_64(key.as_bytes()) >> 56) as u8
}

/// Hashes the record of a key, and then those of its elements.
fn key_fingerprint(
    key: &str,
    siblings: &Siblings,
    elements: impl IntoIterator<Item = Result<(Name, Siblings), Problem>>,
) -> Result<u128, Problem> {
    let mut hash = Xxh3::new();
    hash_record(&mut hash, key.as_bytes(), siblings);
    for element in elements {
        let (name, record) = element?;
        hash_record(&mut hash, name.as_bytes(), &record);
    }
    Ok(hash.digest128())
}

/// Hashes a name and its siblings. The siblings are sorted by dot, because their order of arrival differs between nodes.
fn hash_record(hash: &mut Xxh3, name: &[u8], siblings: &Siblings) {
    let unpacked = siblings.unpacked();
    let mut siblings: Vec<_> = unpacked.iter().collect();
    siblings.sort_by_key(|sibling| sibling.dot);
    let mut field = |bytes: &[u8]| {
        hash.update(&(bytes.len() as u64).to_be_bytes());
        hash.update(bytes);
    };
    field(name);
    for sibling in siblings {
        sibling.fingerprint(&mut field);
    }
    unpacked.creation_dots.fingerprint("has", &mut field);
}

fn chained(fingerprints: &[u128]) -> u128 {
    let bytes: Vec<u8> = fingerprints.iter().flat_map(|fingerprint| fingerprint.to_be_bytes()).collect();
    xxh3_128(&bytes)
}

fn text(fingerprint: u128) -> String {
    format!("{fingerprint:032x}")
}

#[cfg(test)]
mod tests {
    use causeway_protocol::causality::{Hlc, Incarnation, NodeId, Origin};
    use causeway_protocol::types::{CollectionType, Score, Sibling, Value};

    use super::*;

    fn siblings(values: &[(u32, u64, &str)]) -> Siblings {
        let sibling = |(node, arrival, value): &(u32, u64, &str)| {
            let dot = Origin::new(NodeId(*node), Incarnation(7)).dot(1);
            Sibling::new(dot, Hlc(1), *arrival, (*value).into())
        };
        Siblings::new(values.iter().map(sibling).collect())
    }

    fn plain(key: &str, siblings: &Siblings) -> u128 {
        key_fingerprint(key, siblings, []).expect("nothing is read")
    }

    #[test]
    fn fingerprint_covers_names_and_values_of_elements() {
        let head = siblings(&[(0, 1, "")]);
        let with = |kind, name: &[u8], value| {
            let element = Ok((Name::new(kind, name), siblings(&[(0, 1, value)])));
            key_fingerprint("k", &head, [element]).expect("nothing is read")
        };
        let hash = CollectionType::Hash;
        let set = CollectionType::Set;
        let all = [
            plain("k", &head),
            with(hash, b"a", "1"),
            with(hash, b"a", "2"),
            with(hash, b"b", "1"),
            with(set, b"a", "1"),
        ];
        assert_eq!(std::collections::BTreeSet::from(all).len(), all.len());
    }

    #[test]
    fn fingerprint_covers_scores() {
        let with = |score| {
            let dot = Origin::new(NodeId(0), Incarnation(7)).dot(1);
            let member = Sibling::new(dot, Hlc(1), 1, Value::Score(Score::new(score).expect("it is a number")));
            let element = Ok((Name::new(CollectionType::SortedSet, b"a"), Siblings::new(vec![member])));
            key_fingerprint("k", &siblings(&[(0, 1, "")]), [element]).expect("nothing is read")
        };
        assert_ne!(with(1.0), with(1.0_f64.next_up()));
    }

    #[test]
    fn fingerprint_ignores_only_arrival_order() {
        let fingerprint = plain("k", &siblings(&[(0, 1, "a"), (1, 2, "b")]));
        assert_eq!(fingerprint, plain("k", &siblings(&[(0, 9, "a"), (1, 3, "b")])));
        for (key, other) in [
            ("l", &[(0, 1, "a"), (1, 2, "b")][..]),
            ("k", &[(0, 1, "a")]),
            ("k", &[(0, 1, "b"), (1, 2, "a")]),
            ("k", &[(0, 1, "a"), (2, 2, "b")]),
        ] {
            assert_ne!(fingerprint, plain(key, &siblings(other)), "{key} {other:?}");
        }
    }

    /// Nodes of different versions are compared, so the algorithm must not change by accident.
    #[test]
    fn fingerprints_are_made_as_the_documentation_says() {
        let dot = "0.0000000000000007.1";
        let mut bytes = Vec::new();
        for field in ["k", dot, "value"] {
            bytes.extend_from_slice(&(field.len() as u64).to_be_bytes());
            bytes.extend_from_slice(field.as_bytes());
        }
        assert_eq!(plain("k", &siblings(&[(0, 1, "value")])), xxh3_128(&bytes));
        assert_eq!(bucket_of("k"), xxh3_64(b"k").to_be_bytes()[0]);
    }
}
