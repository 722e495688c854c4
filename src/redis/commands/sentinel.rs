//! `SENTINEL`: the questions with which libraries find their node. [`crate::redis::sentinel`] tells them of changes.

use super::server::subcommand_error;
use crate::node::{ClientAddress, Directory, SentinelDemand};
use crate::redis::call::Call;
use crate::redis::error::{CommandError, Result, coded, error};
use crate::redis::reply::Reply;
use crate::redis::sentinel::{Master, MasterName};

const NO_SUCH_NAME: CommandError = error("No such master with that name: a node has 'nearest' and 'primary'");
const NO_ADDRESS: CommandError = error("No such master with that name: 'primary' needs CAUSEWAY_REDIS_ADVERTISE");
/// Libraries ask their next Sentinel after this code.
const UNKNOWN: CommandError = coded("IDONTKNOW", "this node knows no serving node for that name");
/// A serving node soon knows a primary. It must not answer [`UNKNOWN`]: Predis forgets each Sentinel that does.
const NO_PRIMARY_YET: CommandError = error("there is no primary yet: ask again in a second");

pub(super) fn sentinel(call: &mut Call) -> Result<Reply> {
    let subcommand = call.bytes()?;
    let name = call.args.clone().next().unwrap_or_default();
    let name = MasterName::ALL.into_iter().find(|known| known.text().as_bytes() == name).ok_or(NO_SUCH_NAME);
    match (&subcommand.to_ascii_lowercase()[..], call.args.len()) {
        (b"get-master-addr-by-name" | b"get-primary-addr-by-name", 1) => {
            let Ok(name) = name else { return Ok(Reply::NullArray) };
            let ClientAddress { host, port } = look_up(call, name)?.0.address;
            Ok(Reply::array([&host[..], &port.to_string()]))
        }
        (b"master" | b"primary", 1) => name.and_then(|name| describe(call, name)),
        (b"masters" | b"primaries", 0) => {
            Ok(Reply::array(MasterName::ALL.into_iter().filter_map(|name| describe(call, name).ok())))
        }
        // A program that read at another node could miss its own writes. Libraries read at the master instead.
        (b"replicas" | b"slaves", 1) => name.map(|_| Reply::Array(Vec::new())),
        (b"sentinels", 1) => name.map(|_| {
            let peers = call.server.node.directory(SentinelDemand::None).peers;
            Reply::array(
                peers.iter().map(|peer| instance(&format!("{}:{}", peer.host, peer.port), peer, "sentinel", &[])),
            )
        }),
        _ => Err(subcommand_error(call, subcommand)),
    }
}

fn look_up(call: &Call, name: MasterName) -> Result<(Master, Directory)> {
    let mut directory = call.server.node.directory(name.demand());
    if directory.own.is_none() {
        let client = call.server.clients.find(call.session.id).filter(|_| name == MasterName::Nearest);
        let local = client.ok_or(NO_ADDRESS)?.endpoints.local;
        directory.own = Some(ClientAddress { host: local.ip().to_canonical().to_string(), port: local.port() });
    }
    // A primary that is down soon has a successor. Meanwhile the answer is that of Redis Sentinel, the old address.
    let master = name.master(&directory).filter(|master| !master.is_down || name == MasterName::Primary);
    Ok((master.ok_or(if directory.is_serving { NO_PRIMARY_YET } else { UNKNOWN })?, directory))
}

fn describe(call: &Call, name: MasterName) -> Result<Reply> {
    let (Master { address, is_down, epoch }, directory) = look_up(call, name)?;
    let numbers = [
        ("config-epoch", epoch),
        ("num-slaves", 0),
        ("num-other-sentinels", directory.peers.len() as u64),
        ("quorum", 1),
    ];
    Ok(instance(name.text(), &address, if is_down { "s_down,master" } else { "master" }, &numbers))
}

/// The first five fields have the order of Redis Sentinel, because Predis reads them by position.
fn instance(name: &str, address: &ClientAddress, flags: &str, numbers: &[(&str, u64)]) -> Reply {
    let port = address.port.to_string();
    let texts = [("name", name), ("ip", &address.host), ("port", &port), ("runid", ""), ("flags", flags)];
    let numbers = numbers.iter().map(|(field, number)| (*field, Reply::from(&number.to_string()[..])));
    Reply::map(texts.into_iter().map(|(field, text)| (field, Reply::from(text))).chain(numbers))
}
