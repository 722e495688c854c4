//! The map of a set of shards. Each *shard* is a cluster, which owns a range of the 16,384 *slots* of Redis Cluster, and has one
//! address. Shards know nothing else of each other.
//!
//! ```text
//! one=localhost:7001/0-8191,two=localhost:7002/8192-16383
//! ```

use std::fmt;
use std::ops::RangeInclusive;

use crc::{CRC_16_XMODEM, Crc, Table};

pub const ALL_SLOTS: RangeInclusive<u16> = 0..=16_383;
/// The number of shards is limited, because each node report carries the whole map.
pub const MAX_SHARDS: usize = 256;

/// Returns the slot of a Redis key or shard channel. If the name has a [hash tag](hash_tag), only the tag is hashed.
pub fn slot_of(name: &[u8]) -> u16 {
    static CRC: Crc<u16, Table<16>> = Crc::<u16, Table<16>>::new(&CRC_16_XMODEM);
    CRC.checksum(hash_tag(name).unwrap_or(name)) & ALL_SLOTS.end()
}

/// Returns the bytes between the first `{` and the next `}`, if there are any.
pub fn hash_tag(name: &[u8]) -> Option<&[u8]> {
    let rest = &name[memchr::memchr(b'{', name)? + 1..];
    Some(&rest[..memchr::memchr(b'}', rest)?]).filter(|tag| !tag.is_empty())
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shard {
    /// The name of the cluster.
    pub name: String,
    /// A name or an IP address, without brackets.
    pub host: String,
    pub port: u16,
    pub slots: RangeInclusive<u16>,
}

/// All shards, sorted by their slots. Their names and addresses are distinct, and each slot belongs to exactly one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardMap(Vec<Shard>);

impl ShardMap {
    /// Checks the shards, and sorts them. The error says what was expected, such as "at most 256 shards".
    pub fn new(mut shards: Vec<Shard>) -> Result<Self, String> {
        if shards.len() > MAX_SHARDS {
            return Err(format!("at most {MAX_SHARDS} shards"));
        }
        shards.sort_by_key(|shard| *shard.slots.start());
        let mut next = 0;
        for (index, Shard { name, host, port, slots }) in shards.iter().enumerate() {
            if shards[..index].iter().any(|other| other.name == *name) {
                return Err(format!("each shard once, but {name} is there twice"));
            }
            if let Some(other) = shards[..index].iter().find(|other| other.host == *host && other.port == *port) {
                return Err(format!("an address of its own for each shard, but {} and {name} share one", other.name));
            }
            if slots.is_empty() || !ALL_SLOTS.contains(slots.end()) {
                return Err(format!("a range of slots within 0-16383 for {name}"));
            }
            if *slots.start() < next {
                return Err(format!("one shard for each slot, but slot {} has two", slots.start()));
            }
            if *slots.start() > next {
                break;
            }
            next = slots.end() + 1;
        }
        if ALL_SLOTS.contains(&next) {
            return Err(format!("one shard for each slot, but slot {next} has none"));
        }
        Ok(Self(shards))
    }

    pub fn shards(&self) -> &[Shard] {
        &self.0
    }

    pub fn owner(&self, slot: u16) -> &Shard {
        &self.0[self.0.partition_point(|shard| *shard.slots.end() < slot)]
    }
}

/// Prints the map in the syntax of the setting `redis_shards`. Equal maps have equal texts.
impl fmt::Display for ShardMap {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, Shard { name, host, port, slots }) in self.0.iter().enumerate() {
            let comma = if index == 0 { "" } else { "," };
            let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
            write!(to, "{comma}{name}={host}:{port}/{}-{}", slots.start(), slots.end())?;
        }
        Ok(())
    }
}

/// The shard map, and the shard to which this node belongs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sharding {
    pub map: ShardMap,
    pub own: Shard,
}

impl Sharding {
    /// Returns `None` if no shard in `map` has the name `cluster`.
    pub fn new(map: ShardMap, cluster: &str) -> Option<Self> {
        let own = map.shards().iter().find(|shard| shard.name == cluster)?.clone();
        Some(Self { map, own })
    }

    /// Returns the shard that owns a slot, unless that is this one.
    pub fn foreign_owner(&self, slot: u16) -> Option<&Shard> {
        (!self.own.slots.contains(&slot)).then(|| self.map.owner(slot))
    }

    pub fn has_other_shards(&self) -> bool {
        self.map.shards().len() > 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The checksum of the first name, and the rules for tags, are those of the specification of Redis Cluster.
    #[test]
    fn slot_is_that_of_the_first_tag_or_of_the_whole_name() {
        assert_eq!(slot_of(b"123456789"), 0x31c3);
        assert_eq!(slot_of(b""), 0);
        for (name, tag) in [
            ("{user1000}.following", Some("user1000")),
            ("foo{}{bar}", None),
            ("foo{{bar}}zap", Some("{bar")),
            ("foo{bar}{zap}", Some("bar")),
            ("}foo{", None),
        ] {
            assert_eq!(hash_tag(name.as_bytes()), tag.map(str::as_bytes));
        }
        assert_eq!(slot_of(b"a{123456789}b"), 0x31c3);
    }
}
