//! `WAIT` and `WAITAOF`. Outside a transaction, the connection does the waiting first, in [`wait_for_peers`]. The commands'
//! functions then only count the nodes that have the client's last write.

use std::time::Duration;

use causeway_node::{NodeHandle, Views};
use causeway_protocol::causality::Dot;
use causeway_protocol::replica::View;
use tokio::time::timeout;

use super::blocking::timeout_in_millis;
use super::{Call, Flag, Invocation};
use crate::clients::session::ClientSession;
use crate::error::{NOT_AN_INTEGER, Result, error};
use crate::wire::framing::Words;
use crate::wire::numbers::integer;
use crate::wire::reply::Reply;

struct WaitRequest {
    wants_own_disk: bool,
    peers: usize,
    timeout: Duration,
}

impl WaitRequest {
    fn parse(mut args: Words, names_own_disk: bool) -> Result<Self> {
        let mut number = || args.next().and_then(integer).ok_or(NOT_AN_INTEGER);
        let own_disks = if names_own_disk { number()? } else { 0 };
        if !(0..=1).contains(&own_disks) {
            return Err(error("value is out of range, value must between 0 and 1"));
        }
        let peers = match usize::try_from(number()?) {
            Err(_) if names_own_disk => return Err(error("value is out of range, must be positive")),
            peers => peers.unwrap_or(0),
        };
        Ok(Self { wants_own_disk: own_disks == 1, peers, timeout: timeout_in_millis(args.next().unwrap_or_default())? })
    }
}

pub(super) fn wait(call: &mut Call) -> Result<Reply> {
    WaitRequest::parse(call.args.clone(), false)?;
    Ok(count(call, Views::peers_with).into())
}

pub(super) fn waitaof(call: &mut Call) -> Result<Reply> {
    WaitRequest::parse(call.args.clone(), true)?;
    let own_disks =
        |view: &View, ops: &[Dot]| ops.iter().all(|dot| view.ancestry.covers(view.synced_vector(), *dot)).into();
    Ok(Reply::array([count(call, own_disks), count(call, Views::peers_with)]))
}

/// Returns how many disks have the session's last write. Inside a transaction that may write, returns 0: the transaction's own
/// writes, and the staged ops that it may have read, are not known to be on any disk yet.
fn count(call: &Call, disks_with: impl Fn(&View, &[Dot]) -> usize) -> usize {
    if call.reader.op().is_some() { 0 } else { disks_with(&call.server.node.view(), &call.session.last_write) }
}

/// Waits as the command asks, if its arguments are valid.
pub(crate) async fn wait_for_peers(node: &NodeHandle, session: &ClientSession, command: &Invocation) {
    let request = WaitRequest::parse(command.args(), command.spec.has(Flag::WaitsForDisks));
    let Some(request) = request.ok().filter(|_| session.is_authenticated) else { return };
    let own_disk = async {
        if request.wants_own_disk {
            let _ = timeout(request.timeout, node.views().until_synced(node.view().position)).await;
        }
    };
    tokio::join!(own_disk, node.views().until_peers_have(&session.last_write, request.peers, request.timeout));
}
