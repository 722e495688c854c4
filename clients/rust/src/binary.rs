//! The results of reads whose values need not be text.

use std::time::SystemTime;

use serde::Deserialize;

use crate::decode;

/// Like [`Sibling`](crate::Sibling), with the value as bytes.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct BinarySibling {
    /// The value; text is in UTF-8.
    #[serde(flatten, deserialize_with = "decode::value_or_base64")]
    pub value: Vec<u8>,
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
    /// Whether the value is a hash of the Redis protocol, in MessagePack.
    #[serde(default)]
    pub map: bool,
    /// Whether the value is a set of the Redis protocol, as an array in MessagePack.
    #[serde(default)]
    pub set: bool,
    /// Whether the value is a sorted set of the Redis protocol, as a map of members to scores in MessagePack.
    #[serde(default)]
    pub zset: bool,
    /// Whether the value is a list of the Redis protocol, as an array in MessagePack.
    #[serde(default)]
    pub list: bool,
    /// Whether the value is a stream, as a map of ids to arrays of fields and values in MessagePack.
    #[serde(default)]
    pub stream: bool,
    /// Whether the collection is too large to be sent whole. Its bytes are then empty: use
    /// [`Session::elements`](crate::Session::elements).
    #[serde(default)]
    pub too_large: bool,
}

/// Like [`Siblings`](crate::Siblings), but it includes the values that are not text.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct BinarySiblings {
    /// The key.
    pub key: String,
    /// The values. The one that reached the node last comes first.
    pub siblings: Vec<BinarySibling>,
    /// The number of siblings that were too large to be shown.
    #[serde(default)]
    pub left_out: u64,
}

impl BinarySiblings {
    /// Returns the first value, which a plain read shows.
    pub fn value(&self) -> Option<&[u8]> {
        self.siblings.first().map(|sibling| sibling.value.as_slice())
    }
}

/// A key and its value, from [`Session::items`](crate::Session::items).
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Item {
    /// The key.
    pub key: String,
    /// The value that reached the node last; text is in UTF-8.
    #[serde(flatten, deserialize_with = "decode::value_or_base64")]
    pub value: Vec<u8>,
    /// How many values the key has. If there are several, a read of the key returns all of them.
    pub siblings: u64,
    /// When the value expires, in cluster time; `None` if it never does.
    #[serde(default, deserialize_with = "decode::optional_time")]
    pub expires_at: Option<SystemTime>,
    /// Whether the value is the sum of a counter, in decimal.
    #[serde(default)]
    pub counter: bool,
    /// Whether the value is a hash of the Redis protocol, in MessagePack.
    #[serde(default)]
    pub map: bool,
    /// Whether the value is a set of the Redis protocol, as an array in MessagePack.
    #[serde(default)]
    pub set: bool,
    /// Whether the value is a sorted set of the Redis protocol, as a map of members to scores in MessagePack.
    #[serde(default)]
    pub zset: bool,
    /// Whether the value is a list of the Redis protocol, as an array in MessagePack.
    #[serde(default)]
    pub list: bool,
    /// Whether the value is a stream, as a map of ids to arrays of fields and values in MessagePack.
    #[serde(default)]
    pub stream: bool,
    /// Whether the collection is too large to be sent whole. Its bytes are then empty: use
    /// [`Session::elements`](crate::Session::elements).
    #[serde(default)]
    pub too_large: bool,
}

impl Item {
    /// Returns the value, if it is text.
    pub fn text(&self) -> Option<&str> {
        str::from_utf8(&self.value).ok()
    }
}
