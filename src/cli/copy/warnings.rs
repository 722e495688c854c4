//! Warns of what the programs of a Redis would miss at a node.

use std::collections::BTreeSet;

use super::connection::RedisClient;
use super::info::{self, ServerInfo};
use crate::failure::CliError;
use crate::output;

/// Replicas, monitors and operators send these to any Redis.
const ADMINISTRATION: &str = "acl bgrewriteaof bgsave cluster commandlog debug failover lastsave latency module monitor \
    psync replconf replicaof save slaveof sync";

pub(super) async fn warn_of_differences(
    source: &mut RedisClient,
    source_info: &ServerInfo,
    node: &mut RedisClient,
) -> Result<(), CliError> {
    if let Some(policy) = eviction_policy(source_info) {
        output::note(format_args!(
            "FROM evicts keys ({policy}), but a node never does: give them an expiry, or they fill its disk"
        ));
    }
    let counts = source.probe(&[b"INFO", b"commandstats"]).await?;
    let Some((counts, known)) = counts.ok().zip(node.probe(&[b"COMMAND", b"LIST"]).await?.ok()) else { return Ok(()) };
    let missing = Vec::from_iter(missing_commands(&ServerInfo::new(&counts.concat()), &known));
    if !missing.is_empty() {
        output::note(format_args!("the clients of FROM have sent commands that a node lacks: {}", missing.join(", ")));
    }
    Ok(())
}

fn eviction_policy(info: &ServerInfo) -> Option<&str> {
    info.get("maxmemory_policy").filter(|policy| *policy != "noeviction" && !info.has("maxmemory", "0"))
}

fn missing_commands(counts: &ServerInfo, known: &[Vec<u8>]) -> BTreeSet<String> {
    let called = counts.fields().filter(|(_, value)| info::pairs(value).all(|pair| pair != ("calls", "0")));
    // A subcommand follows a bar.
    let names = called.filter_map(|(field, _)| field.strip_prefix("cmdstat_")?.split('|').next());
    let is_missing = |name: &&str| {
        !known.iter().any(|known| known == name.as_bytes()) && !ADMINISTRATION.split(' ').any(|other| other == *name)
    };
    names.filter(is_missing).map(|name| name.to_ascii_uppercase().escape_debug().to_string()).collect()
}
