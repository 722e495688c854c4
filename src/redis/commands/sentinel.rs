//! `SENTINEL`: the queries with which libraries find their node. [`crate::server::sentinel`] notifies them of changes.

use std::time::Duration;

use causeway_node::{ClientAddress, Directory, ListedPeer, SentinelDemand};
use tokio::time::timeout;

use super::Call;
use super::cluster::has_other_shards;
use super::server::subcommand_error;
use crate::error::{CommandError, Result, coded, error, refusal};
use crate::server::ServerState;
use crate::server::sentinel::{Master, MasterKind, MasterName};
use crate::wire::framing::Words;
use crate::wire::reply::Reply;

const NO_SUCH_NAME: CommandError = error(
    "No such master with that name: a node has 'local', 'nearest' and 'primary', and those of CAUSEWAY_SENTINEL_NAMES",
);
const NO_ADDRESS: CommandError = error("No such master with that name: 'primary' needs CAUSEWAY_REDIS_ADVERTISE");
/// The error of a node that can name no node for the client. On this error, some client libraries try the next Sentinel on their
/// list, but Lettuce, Jedis and rueidis don't.
const UNKNOWN: CommandError = coded("IDONTKNOW", "this node knows no available node for that name");
/// The error of a node that serves clients, but knows no primary yet. It will soon know one, so it must not answer [`UNKNOWN`]:
/// Predis forgets each Sentinel that does.
const NO_PRIMARY_YET: CommandError = error("there is no primary yet: retry in a second");

/// If the command asks for the primary, waits briefly until the node knows its first one. Otherwise, an application
/// that starts together with the nodes would end with an error.
pub(crate) async fn wait_for_primary(server: &ServerState, mut command: Words<'_>) {
    const PRIMARY_TIMEOUT: Duration = Duration::from_secs(3);
    let name = command.nth(2).and_then(|name| server.options.master_names.find(name));
    if name.is_some_and(|name| name.kind == MasterKind::Primary) {
        let mut changes = server.node.roles().watch_directory();
        let is_settled = |directory: &Directory| directory.own.is_none() || directory.primary.is_some();
        // After the timeout, the command answers that there is no primary yet.
        let _ = timeout(PRIMARY_TIMEOUT, changes.wait_for(is_settled)).await;
    }
}

pub(super) fn sentinel(call: &mut Call) -> Result<Reply> {
    if has_other_shards(call.server) {
        return Err(refusal(
            "ERR",
            "this cluster is one of several shards: connect as to a Redis Cluster, without SENTINEL",
        ));
    }
    let subcommand = call.bytes()?;
    let names = &call.server.options.master_names;
    let name = || {
        let asked = call.args.clone().next().unwrap_or_default();
        names.find(asked).ok_or_else(|| {
            call.server.missing.record_master(asked);
            NO_SUCH_NAME
        })
    };
    match (&subcommand.to_ascii_lowercase()[..], call.args.len()) {
        (b"get-master-addr-by-name" | b"get-primary-addr-by-name", 1) => {
            let Ok(name) = name() else { return Ok(Reply::NullArray) };
            let ClientAddress { host, port } = look_up(call, name.kind)?.0.address;
            Ok(Reply::array([&host[..], &port.to_string()]))
        }
        (b"master" | b"primary", 1) => name().and_then(|name| describe(call, name)),
        (b"masters" | b"primaries", 0) => {
            Ok(Reply::array(names.all().iter().filter_map(|name| describe(call, name).ok())))
        }
        // List no replicas: an application that read from another node could miss its own writes. Libraries read at the
        // master instead.
        (b"replicas" | b"slaves", 1) => name().map(|_| Reply::Array(Vec::new())),
        (b"sentinels", 1) => name().map(|_| {
            let directory = call.server.node.roles().directory(SentinelDemand::None);
            Reply::Array(other_sentinels(call, &directory))
        }),
        _ => Err(subcommand_error(call, subcommand)),
    }
}

/// Describes the peers as Sentinels. Lists their Sentinel-only ports if the client uses such a port, and else their Redis ports.
fn other_sentinels(call: &Call, directory: &Directory) -> Vec<Reply> {
    let describe = |peer: &ListedPeer| {
        let address = if call.server.options.only_sentinel { peer.sentinel.as_ref()? } else { &peer.redis };
        let flags = if peer.is_down { "s_down,sentinel,disconnected" } else { "sentinel" };
        Some(instance(&format!("{}:{}", address.host, address.port), address, flags, &[]))
    };
    directory.peers.iter().filter_map(describe).collect()
}

/// Returns the node that Sentinel clients should use for a master name of this kind. If no node is available, returns the last
/// known one and marks it as down, as Redis Sentinel does.
fn look_up(call: &Call, kind: MasterKind) -> Result<(Master, Directory)> {
    let node = &call.server.node;
    let mut directory = node.roles().directory(kind.demand());
    if directory.own.is_none() {
        let client = call.server.clients.find(call.session.id).filter(|_| kind != MasterKind::Primary);
        let local = client.ok_or(NO_ADDRESS)?.endpoints.local;
        // A node that advertises no address does not ask its peers, so it can't send the client to a peer. It can only offer
        // itself.
        let availability = call.server.inspector.availability();
        (directory.is_available, directory.serves_locally) = (availability.for_redis, availability.without_quorum);
        let names_itself = if kind == MasterKind::Local { directory.serves_locally } else { directory.is_available };
        if !names_itself && !node.view().links.is_empty() {
            return Err(UNKNOWN);
        }
        // Fall back to the address at which the connection arrived. It is wrong behind a published port or a proxy.
        directory.own = Some(ClientAddress { host: local.ip().to_canonical().to_string(), port: local.port() });
    }
    let master = kind.master(&directory).ok_or(if directory.is_available { NO_PRIMARY_YET } else { UNKNOWN })?;
    Ok((master, directory))
}

/// Returns the section `Sentinel` of `INFO`. Monitoring tools read it, so the node does not take it as a sign that clients find
/// their node through Sentinel (a [`SentinelDemand`]).
pub(super) fn info_fields(call: &Call) -> Vec<(String, String)> {
    let directory = call.server.node.roles().directory(SentinelDemand::None);
    let sentinels = other_sentinels(call, &directory).len() + 1;
    let mut fields = Vec::new();
    for name in call.server.options.master_names.all() {
        let Some(Master { address: ClientAddress { host, port }, is_down, .. }) = name.kind.master(&directory) else {
            continue;
        };
        let status = if is_down { "sdown" } else { "ok" };
        let text = format!("name={},status={status},address={host}:{port},slaves=0,sentinels={sentinels}", name.text);
        fields.push((format!("master{}", fields.len()), text));
    }
    fields.insert(0, ("sentinel_masters".to_owned(), fields.len().to_string()));
    fields
}

fn describe(call: &Call, name: &MasterName) -> Result<Reply> {
    let (Master { address, is_down, epoch }, directory) = look_up(call, name.kind)?;
    let numbers = [
        ("config-epoch", epoch),
        ("num-slaves", 0),
        ("num-other-sentinels", other_sentinels(call, &directory).len() as u64),
        ("quorum", 1),
    ];
    Ok(instance(&name.text, &address, if is_down { "s_down,master" } else { "master" }, &numbers))
}

/// The first five fields have the order of Redis Sentinel, because Predis reads them by position.
fn instance(name: &str, address: &ClientAddress, flags: &str, numbers: &[(&str, u64)]) -> Reply {
    let port = address.port.to_string();
    let texts = [("name", name), ("ip", &address.host), ("port", &port), ("runid", ""), ("flags", flags)];
    let numbers = numbers.iter().map(|(field, number)| (*field, Reply::from(&number.to_string()[..])));
    Reply::map(texts.into_iter().map(|(field, text)| (field, Reply::from(text))).chain(numbers))
}
