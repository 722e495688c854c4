//! The setting `redis_shards`: the shard map.

use causeway_net::shards::{Shard, ShardMap, Sharding};

use super::layers::MergedValues;
use super::parse;

pub(crate) const SHARDS_KEY: &str = "redis_shards";
const EXPECTED: &str = "CLUSTER=HOST:PORT/FIRST-LAST for each shard, separated by commas, such as \
                        one=localhost:7001/0-8191,two=localhost:7002/8192-16383";

/// Parses one shard of the shard map, such as `one=localhost:7001/0-8191`.
pub(crate) fn parse_shard(entry: &str) -> Option<Shard> {
    let (name, rest) = entry.split_once('=')?;
    let (address, slots) = rest.rsplit_once('/')?;
    let (first, last) = slots.split_once('-')?;
    let (host, port) = parse::client_address(address.trim()).ok()?;
    let slots = parse::number(first.trim())?..=parse::number(last.trim())?;
    Some(Shard { name: parse::name(name.trim()).ok()?, host: host.to_ascii_lowercase(), port, slots })
}

/// Reads the shard map. Returns `None` if there is none. The map also applies to a node without a Redis port, because HTTP must
/// reject the keys of other shards.
pub(super) fn take(values: &mut MergedValues, cluster: Option<&str>) -> Option<Sharding> {
    let entries = values.optional_list(SHARDS_KEY, EXPECTED).filter(|entries| !entries.is_empty())?;
    let mut shards = Vec::new();
    values
        .check_each(SHARDS_KEY, &entries, |entry| parse_shard(entry).map(|shard| shards.push(shard)).ok_or(EXPECTED))?;
    let map = ShardMap::new(shards).map_or_else(|expected| values.invalid(SHARDS_KEY, &expected), Some)?;
    let cluster = cluster?;
    Sharding::new(map, cluster).or_else(|| {
        values.invalid(SHARDS_KEY, &format!("a shard with the name in CAUSEWAY_CLUSTER, which is '{cluster}'"))
    })
}
