//! The commands of Redis Cluster. They answer only from the shard map, in which each shard is a master without
//! replicas.

use causeway_net::shards::{ALL_SLOTS, Shard, Sharding, slot_of};

use super::Call;
use super::server::subcommand_error;
use crate::error::{Result, error};
use crate::scripts;
use crate::server::ServerState;
use crate::wire::reply::{OK, Reply};

/// Fails if the cluster is not a shard. The error must have this exact text, because `valkey-cli` stops after any
/// other.
fn sharding(server: &ServerState) -> Result<&Sharding> {
    server.options.sharding.as_deref().ok_or(error("This instance has cluster support disabled"))
}

/// Some commands work only if all clients connect to one cluster.
pub(super) fn has_other_shards(server: &ServerState) -> bool {
    server.options.sharding.as_ref().is_some_and(|sharding| sharding.has_other_shards())
}

/// `ASKING`, `READONLY` and `READWRITE` change nothing, because no slot moves, and no shard has a replica.
pub(super) fn accept(call: &mut Call) -> Result<Reply> {
    sharding(call.server).map(|_| OK)
}

pub(super) fn cluster(call: &mut Call) -> Result<Reply> {
    let sharding = sharding(call.server)?;
    let shards = sharding.map.shards();
    let subcommand = call.bytes()?;
    match (&subcommand.to_ascii_lowercase()[..], call.args.len()) {
        (b"slots", 0) => Ok(Reply::array(shards.iter().map(slot_range))),
        (b"shards", 0) => Ok(Reply::array(shards.iter().map(|shard| describe(shard, call.server.options.tls)))),
        (b"nodes", 0) => Ok(Reply::Verbatim(shards.iter().map(|shard| node_line(sharding, shard)).collect())),
        (b"info", 0) => Ok(Reply::Verbatim(info(sharding))),
        (b"myid" | b"myshardid", 0) => Ok(id_of(&sharding.own).as_str().into()),
        (b"keyslot", 1) => Ok(number(slot_of(call.bytes()?))),
        (b"replicas" | b"slaves", 1) => Ok(Reply::Array(Vec::new())),
        _ => Err(subcommand_error(call, subcommand)),
    }
}

/// Returns the Redis Cluster node id of a shard. All nodes of the shard report the same id, so clients see no change when the
/// shard's address leads to another node.
fn id_of(shard: &Shard) -> String {
    scripts::sha_of(shard.name.as_bytes()).map(char::from).into_iter().collect()
}

/// Tools expect each master to have an epoch of its own.
fn epoch_of(shard: &Shard) -> u16 {
    shard.slots.start() + 1
}

fn number(number: u16) -> Reply {
    Reply::Integer(number.into())
}

fn bounds(shard: &Shard) -> [Reply; 2] {
    [number(*shard.slots.start()), number(*shard.slots.end())]
}

fn slot_range(shard: &Shard) -> Reply {
    let master = [shard.host.as_str().into(), number(shard.port), id_of(shard).as_str().into(), Reply::Map(Vec::new())];
    Reply::array(bounds(shard).into_iter().chain([Reply::array(master)]))
}

/// With TLS, the port is listed under both of its names, because clients differ in the one that they read.
fn describe(shard: &Shard, has_tls: bool) -> Reply {
    let mut master = vec![("id", id_of(shard).as_str().into()), ("port", number(shard.port))];
    master.extend(has_tls.then(|| ("tls-port", number(shard.port))));
    master.extend([
        ("ip", shard.host.as_str().into()),
        ("endpoint", shard.host.as_str().into()),
        ("role", "master".into()),
        ("replication-offset", number(0)),
        ("health", "online".into()),
    ]);
    Reply::map([("slots", Reply::array(bounds(shard))), ("nodes", Reply::array([Reply::map(master)]))])
}

/// Formats a shard's line of `CLUSTER NODES`. The port after `@` is 0, because there is no cluster bus.
fn node_line(sharding: &Sharding, shard: &Shard) -> String {
    let Shard { host, port, slots, .. } = shard;
    let flags = if *shard == sharding.own { "myself,master" } else { "master" };
    let (first, last) = (slots.start(), slots.end());
    format!("{} {host}:{port}@0 {flags} - 0 0 {} connected {first}-{last}\n", id_of(shard), epoch_of(shard))
}

fn info(sharding: &Sharding) -> String {
    let shards = sharding.map.shards();
    let counts = [
        ("slots_assigned", ALL_SLOTS.len()),
        ("slots_ok", ALL_SLOTS.len()),
        ("slots_pfail", 0),
        ("slots_fail", 0),
        ("known_nodes", shards.len()),
        ("size", shards.len()),
        ("current_epoch", shards.last().map_or(0, epoch_of).into()),
        ("my_epoch", epoch_of(&sharding.own).into()),
        ("stats_messages_sent", 0),
        ("stats_messages_received", 0),
    ];
    let lines = counts.map(|(name, count)| format!("cluster_{name}:{count}\r\n"));
    format!("cluster_state:ok\r\n{}", lines.concat())
}
