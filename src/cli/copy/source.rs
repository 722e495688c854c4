//! Inspects the source: which databases it has, whether it may lack writes, and whether its clients use features that a
//! Causeway node lacks.

use std::collections::BTreeSet;

use super::info::{ServerInfo, pairs};
use super::pages::number;
use super::side::CopySide;
use crate::failure::CliError;
use crate::output;

/// A database number that is too high for any Redis. A server that accepts it ignores database numbers.
const NO_DATABASE: u64 = i32::MAX as u64;

/// Administrative commands, which replicas, monitors and operators send to any Redis. If the source has received one of these and a
/// Causeway node lacks it, the copy prints no warning.
const ADMINISTRATION: &str = "acl bgrewriteaof bgsave cluster commandlog debug failover lastsave latency module monitor \
    psync replconf replicaof save slaveof sync";

/// A database of the source that has keys.
pub(super) struct Database {
    pub(super) index: u64,
    /// The number of keys; `None` if the source does not report it.
    pub(super) keys: Option<u64>,
    /// Whether any hash has a field with an expiry of its own.
    pub(super) has_field_expiries: bool,
}

/// Returns the server's non-empty databases. If the URL names a database (`named`), only that one is considered. The server is
/// usually the source, but `--follow` also calls this function for the target.
pub(super) async fn databases(
    source: &mut CopySide,
    info: &ServerInfo,
    named: Option<u64>,
) -> Result<Vec<Database>, CliError> {
    let first = inspect(source, named.unwrap_or(0)).await?;
    // A node's `INFO` lists a database only after the node has counted its keys, and only if the token may read all of them.
    // `DBSIZE` waits for the count, and fails if the token lacks that right.
    if info.is_node() {
        source.require(&[b"DBSIZE"]).await?;
    }
    let mut found = listed(&ServerInfo::of(source).await?);
    found.retain(|database| named.is_none_or(|index| database.index == index));
    if !found.is_empty() {
        return Ok(found);
    }
    // Proxies and some other servers list no databases in `INFO`, though they have keys. So probe the databases one by one.
    found.extend(first);
    // Don't probe further if the server accepts every database number: such a server shows the same keys in each database.
    if named.is_some() || has_database(source, NO_DATABASE).await? {
        return Ok(found);
    }
    for index in 1..NO_DATABASE {
        if !has_database(source, index).await? {
            break;
        }
        found.extend(inspect(source, index).await?);
    }
    Ok(found)
}

/// Returns the databases that `INFO` lists, in lines such as `db0:keys=7,expires=0,avg_ttl=0`.
pub(super) fn listed(info: &ServerInfo) -> Vec<Database> {
    let database = |(name, value): (&str, &str)| {
        let index = name.strip_prefix("db")?.parse().ok()?;
        let count = |wanted: &str| pairs(value).find(|(name, _)| *name == wanted)?.1.parse::<u64>().ok();
        // Redis calls this count `subexpiry`, and Valkey calls it `keys_with_volatile_items`.
        let has_field_expiries = count("subexpiry").or_else(|| count("keys_with_volatile_items")) > Some(0);
        Some(Database { index, keys: Some(count("keys")?), has_field_expiries })
    };
    info.fields().filter_map(database).collect()
}

async fn has_database(source: &mut CopySide, index: u64) -> Result<bool, CliError> {
    match source.select(index).await? {
        Err(why) if why.starts_with("NOPERM") => Err(CliError::Failed(format!(
            "can't list the databases of {}, so name one, such as /0: {why}",
            source.name()
        ))),
        reply => Ok(reply.is_ok()),
    }
}

/// Returns the database unless it is empty. A scan decides that, because some servers only estimate `DBSIZE`.
async fn inspect(source: &mut CopySide, index: u64) -> Result<Option<Database>, CliError> {
    source.require_database(index).await?;
    let keys = source.try_command(&[b"DBSIZE"]).await?.ok().and_then(|reply| number(&reply.concat()));
    let is_empty = keys.unwrap_or(0) == 0 && first_page(source).await? == [b"0"];
    Ok((!is_empty).then_some(Database { index, keys, has_field_expiries: false }))
}

async fn first_page(source: &mut CopySide) -> Result<Vec<Vec<u8>>, CliError> {
    let remedy = "if it is a proxy, copy from each server behind it";
    let reply = source.try_command(&[b"SCAN", b"0"]).await?;
    reply.map_err(|why| CliError::Failed(format!("can't list the keys of {}: {why}; {remedy}", source.name())))
}

/// Returns why the source may lack writes that its master or its peers have, with the remedy.
pub(super) fn staleness(info: &ServerInfo) -> Option<&'static str> {
    if info.is_replica() && !info.has("master_link_status", "up") {
        Some("it is a replica that has no link to its master, or has not synced; copy from the master")
    } else if info.has("causeway_sync", "behind") || info.has("causeway_state", "catching-up") {
        Some("it is catching up with its peers; copy again when `causeway verify` succeeds")
    } else if info.has("causeway_sync", "cut-off") {
        Some("it reaches none of its peers; copy again when `causeway verify` succeeds")
    } else {
        None
    }
}

pub(super) async fn warn_of_differences(
    source: &mut CopySide,
    source_info: &ServerInfo,
    node: &mut CopySide,
) -> Result<(), CliError> {
    if let Some(policy) = eviction_policy(source_info) {
        output::note(format_args!(
            "FROM evicts keys ({policy}), but a node does that only in cache databases: list your cache databases in \
             CAUSEWAY_REDIS_CACHE, or keys without an expiry fill its disk"
        ));
    }
    let counts = source.try_command(&[b"INFO", b"commandstats"]).await?;
    let Some((counts, known)) = counts.ok().zip(node.probe(&[b"COMMAND", b"LIST"]).await?.ok()) else { return Ok(()) };
    let missing = Vec::from_iter(missing_commands(&ServerInfo::new(&counts.concat()), &known));
    if !missing.is_empty() {
        output::note(format_args!(
            "the clients of FROM have sent commands that Causeway does not support: {}",
            missing.join(", ")
        ));
    }
    Ok(())
}

fn eviction_policy(info: &ServerInfo) -> Option<&str> {
    info.get("maxmemory_policy").filter(|policy| *policy != "noeviction" && !info.has("maxmemory", "0"))
}

fn missing_commands(counts: &ServerInfo, known: &[Vec<u8>]) -> BTreeSet<String> {
    let called = counts.fields().filter(|(_, value)| pairs(value).all(|pair| pair != ("calls", "0")));
    // `INFO` lists a subcommand under a name such as `client|pause`. Keep only the command, `client`. So the copy does not warn
    // about a subcommand that a Causeway node lacks, if the node has the command.
    let names = called.filter_map(|(field, _)| field.strip_prefix("cmdstat_")?.split('|').next());
    let is_missing = |name: &&str| {
        !known.iter().any(|known| known == name.as_bytes()) && !ADMINISTRATION.split(' ').any(|other| other == *name)
    };
    names.filter(is_missing).map(|name| name.to_ascii_uppercase().escape_debug().to_string()).collect()
}
