//! The plain values that reads, writes and watches take and return.

use std::collections::BTreeMap;
use std::slice;
use std::time::{Duration, SystemTime};

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};

use crate::decode;

/// One of the values of a key.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Sibling {
    /// The value.
    pub value: String,
    /// The dot of the write: its unique name.
    pub dot: String,
    /// The id of the node that accepted the write, or `u32::MAX` for a write that a majority has ordered.
    pub node: u32,
    /// The time of the write, by that node's clock.
    #[serde(deserialize_with = "decode::time")]
    pub written_at: SystemTime,
    /// The position in the order in which values reached the node that answered.
    pub arrival: i64,
    /// When the value expires, in cluster time; `None` if it never does.
    #[serde(default, deserialize_with = "decode::optional_time")]
    pub expires_at: Option<SystemTime>,
    /// Whether the value is the sum of a counter, in decimal.
    #[serde(default)]
    pub counter: bool,
}

/// All values of a key: none, one, or several from concurrent writes. The value that reached the node last comes first.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Siblings {
    /// The key.
    pub key: String,
    /// The values.
    pub siblings: Vec<Sibling>,
    /// The number of siblings that are not text, or were too large to be shown. Unless it is 0,
    /// [`Session::update`](crate::Session::update) and [`Session::resolve`](crate::Session::resolve) refuse to merge.
    #[serde(default)]
    pub left_out: u64,
}

impl Siblings {
    /// Returns the first value, which a plain read shows.
    pub fn value(&self) -> Option<&str> {
        self.siblings.first().map(|sibling| sibling.value.as_str())
    }

    /// Iterates over the values, in the order of `siblings`.
    pub fn values(&self) -> impl Iterator<Item = &str> {
        self.siblings.iter().map(|sibling| sibling.value.as_str())
    }

    /// Whether the key has more than one sibling.
    pub fn in_conflict(&self) -> bool {
        self.siblings.len() as u64 + self.left_out > 1
    }

    /// Whether `siblings` is empty.
    pub fn is_empty(&self) -> bool {
        self.siblings.is_empty()
    }

    /// Returns the length of `siblings`.
    pub fn len(&self) -> usize {
        self.siblings.len()
    }

    /// Iterates over `siblings`.
    pub fn iter(&self) -> slice::Iter<'_, Sibling> {
        self.siblings.iter()
    }
}

impl<'a> IntoIterator for &'a Siblings {
    type Item = &'a Sibling;
    type IntoIter = slice::Iter<'a, Sibling>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// The keys of a write, each with its change. A later change of a key replaces an earlier one.
///
/// [`iter`](Values::iter) and the serialized form have only the text values and the deletes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Values {
    changes: BTreeMap<String, KeyChange>,
    /// Copied from the write's options, so that sending `OutcomeUnknown::values` again makes the same request.
    pub(crate) ttl: Option<Ttl>,
}

/// A time to live; `None` is unlimited.
type Ttl = Option<Duration>;

#[derive(Clone, Debug, PartialEq, Eq)]
enum KeyChange {
    /// `None` deletes the key.
    Text(Option<String>),
    Bytes(Vec<u8>),
    Add(i64),
    Touch,
}

impl Values {
    /// Creates an empty collection.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a key and its new value.
    #[must_use]
    pub fn set(self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.with(key, KeyChange::Text(Some(value.into())))
    }

    /// Adds a key and its new value, which need not be text.
    #[must_use]
    pub fn set_bytes(self, key: impl Into<String>, value: impl Into<Vec<u8>>) -> Self {
        match String::from_utf8(value.into()) {
            Ok(text) => self.set(key, text),
            Err(error) => self.with(key, KeyChange::Bytes(error.into_bytes())),
        }
    }

    /// Adds a key to delete.
    #[must_use]
    pub fn delete(self, key: impl Into<String>) -> Self {
        self.with(key, KeyChange::Text(None))
    }

    /// Adds `amount` to a counter; [`Written::sums`] has the result. Like every change, it replaces an earlier one of
    /// the same key: two amounts are not summed.
    #[must_use]
    pub fn add(self, key: impl Into<String>, amount: i64) -> Self {
        self.with(key, KeyChange::Add(amount))
    }

    /// Changes the expiry of a key without writing its value. The write needs [`WriteOptions::ttl`].
    #[must_use]
    pub fn touch(self, key: impl Into<String>) -> Self {
        self.with(key, KeyChange::Touch)
    }

    fn with(mut self, key: impl Into<String>, change: KeyChange) -> Self {
        self.changes.insert(key.into(), change);
        self
    }

    /// Iterates over the keys that get text or are deleted (`None`), in byte order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        self.changes.iter().filter_map(|(key, change)| match change {
            KeyChange::Text(value) => Some((key.as_str(), value.as_deref())),
            _ => None,
        })
    }

    /// Returns the body of `PATCH /set`. Unused fields are absent.
    pub(crate) fn body(&self) -> Value {
        let mut body = json!({ "values": {} });
        let mut touched = Vec::new();
        for (key, change) in &self.changes {
            match change {
                KeyChange::Text(value) => body["values"][key] = json!(value),
                KeyChange::Bytes(bytes) => body["base64"][key] = BASE64_STANDARD.encode(bytes).into(),
                KeyChange::Add(amount) => body["add"][key] = json!(amount),
                KeyChange::Touch => touched.push(key),
            }
        }
        if !touched.is_empty() {
            body["touch"] = json!(touched);
        }
        if let Some(ttl) = self.ttl {
            body["ttl"] = ttl.map(|ttl| ttl.as_secs_f64()).into();
        }
        body
    }
}

impl Serialize for Values {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // Some formats need the length of a map in advance.
        serializer.collect_map(self.iter().collect::<Vec<_>>())
    }
}

impl<K: Into<String>> FromIterator<(K, Option<String>)> for Values {
    fn from_iter<I: IntoIterator<Item = (K, Option<String>)>>(pairs: I) -> Self {
        pairs.into_iter().fold(Self::new(), |values, (key, value)| values.with(key, KeyChange::Text(value)))
    }
}

/// How many nodes must have a write on disk before it is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// This number of nodes.
    Nodes(u32),
    /// More than half of the configured nodes.
    Majority,
    /// All configured nodes.
    All,
}

impl Acks {
    pub(crate) fn text(self) -> String {
        match self {
            Self::Nodes(count) => count.to_string(),
            Self::Majority => "majority".to_owned(),
            Self::All => "all".to_owned(),
        }
    }
}

/// Which siblings a write replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replaces {
    /// Those that the session has seen: the default if it sends a context.
    Seen,
    /// All that the node holds: the default without a context.
    Held,
}

impl Replaces {
    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::Seen => "seen",
            Self::Held => "held",
        }
    }
}

/// The options of a write. Options that are not set have the default of the node or the client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteOptions {
    pub(crate) acks: Option<Acks>,
    pub(crate) replaces: Option<Replaces>,
    pub(crate) wait: Option<Duration>,
    pub(crate) idempotency_key: Option<String>,
    pub(crate) ttl: Option<Ttl>,
}

impl WriteOptions {
    /// Sets no option.
    pub fn new() -> Self {
        Self::default()
    }

    /// Waits until so many nodes have the write on disk; [`Written::enough`] says whether they do.
    #[must_use]
    pub fn acks(mut self, acks: Acks) -> Self {
        self.acks = Some(acks);
        self
    }

    /// Sets which siblings the write replaces.
    #[must_use]
    pub fn replaces(mut self, replaces: Replaces) -> Self {
        self.replaces = Some(replaces);
        self
    }

    /// Limits how long a node may wait for `acks` and for writes that the session has seen.
    #[must_use]
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = Some(wait);
        self
    }

    /// Sets the time to live of all keys in the write: at most ten years, or `None` for unlimited. Without this option,
    /// a value never expires, and a counter keeps its expiry.
    #[must_use]
    pub fn ttl(mut self, ttl: impl Into<Option<Duration>>) -> Self {
        self.ttl = Some(ttl.into());
        self
    }

    /// Sets the idempotency key. Use the key of an earlier write to repeat that write safely. By default, each write gets a new key.
    #[must_use]
    pub fn idempotency_key(mut self, key: impl Into<String>) -> Self {
        self.idempotency_key = Some(key.into());
        self
    }
}

/// A write that is on the disk of at least one node and will reach all nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Written {
    /// The values that were written.
    pub values: Values,
    /// The dot of the write.
    pub dot: String,
    /// The nodes that are known to have the write on disk. Without `acks`, only the node that accepted it.
    pub durable_on: Vec<u32>,
    /// Whether `durable_on` has as many nodes as `acks` asked for.
    pub enough: bool,
    /// Whether the node had already made the write, under the same idempotency key.
    pub replayed: bool,
    /// The sum of each counter after its add, as far as the node knows the adds of other nodes.
    pub sums: BTreeMap<String, i128>,
    /// The touched keys that had no value at the node.
    pub missing: Vec<String>,
    /// When the written values expire, in cluster time; `None` if they never do.
    pub expires_at: Option<SystemTime>,
}

impl Written {
    /// Returns the new value of the first key in [`Values::iter`]; `None` if the write deleted it.
    pub fn value(&self) -> Option<&str> {
        self.values.iter().next().and_then(|(_, value)| value)
    }
}

/// The result of [`Session::delete_prefix`](crate::Session::delete_prefix).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Deleted {
    /// How many keys were deleted. It lacks the keys of a request whose answer was lost.
    pub keys: u64,
    /// Whether as many nodes as `acks` asked for confirmed the deletes of these keys.
    pub enough: bool,
}

/// The change of one key by a write.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Entry {
    /// The key.
    pub key: String,
    /// The new value; `None` if the write deleted the key, or if the value is not text.
    pub value: Option<String>,
    #[serde(default, rename = "base64", deserialize_with = "decode::optional_base64")]
    binary: Option<Vec<u8>>,
    /// When the value expires, in cluster time; `None` if it never does.
    #[serde(default, deserialize_with = "decode::optional_time")]
    pub expires_at: Option<SystemTime>,
    /// Whether the value is the sum of a counter, in decimal.
    #[serde(default)]
    pub counter: bool,
    /// Whether the write changed a hash of the Redis protocol. The bytes are the whole hash in MessagePack, as the
    /// node had it when it sent the event; there are none if the hash was gone by then.
    #[serde(default)]
    pub map: bool,
    /// Like `map`, for a set, which is an array in MessagePack.
    #[serde(default)]
    pub set: bool,
    /// Like `map`, for a sorted set, which is a map of members to scores in MessagePack.
    #[serde(default)]
    pub zset: bool,
    /// Like `map`, for a list, which is an array in MessagePack.
    #[serde(default)]
    pub list: bool,
    /// Whether the value is a stream, as a map of ids to arrays of fields and values in MessagePack.
    #[serde(default)]
    pub stream: bool,
    /// Whether the collection is too large to be sent whole. Its bytes are then empty: use
    /// [`Session::elements`](crate::Session::elements).
    #[serde(default)]
    pub too_large: bool,
    /// The dots of the siblings that the write removed.
    pub replaces: Vec<String>,
}

impl Entry {
    /// Returns the new value, text or not; `None` if the write deleted the key.
    pub fn bytes(&self) -> Option<&[u8]> {
        self.value.as_deref().map(str::as_bytes).or(self.binary.as_deref())
    }
}

/// One write, as a watch reports it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Change {
    /// The position of the watch after this change.
    #[serde(skip)]
    pub cursor: String,
    /// The dot of the write.
    pub dot: String,
    /// The id of the node that accepted the write, or `u32::MAX` for a write that a majority has ordered.
    pub node: u32,
    /// The time of the write, by that node's clock.
    #[serde(deserialize_with = "decode::time")]
    pub written_at: SystemTime,
    /// The trace id, if a trace was recorded.
    pub trace_id: Option<String>,
    /// The changes to the watched keys.
    pub entries: Vec<Entry>,
}

/// An event of a watch.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// The first event, and the first one after each `Reset`.
    Start {
        /// The position of the watch.
        cursor: String,
        /// The causal context of the node's current state, for a session that reads the watched keys.
        context: String,
    },
    /// One write.
    Change(Change),
    /// The watch may have missed changes. Read the watched keys again at the `Start` that follows.
    Reset,
}
