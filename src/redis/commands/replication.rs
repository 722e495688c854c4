//! The node's role, for `ROLE`, `HELLO` and the section `Replication` of `INFO`.
//!
//! A node is a master while it is [available](causeway_status::Availability) for Redis clients. Any other node calls itself a
//! replica whose master is unknown, because load balancers
//! look for `role:master`. Libraries that were given the node's address ignore the role, so their reads keep working.
//! `loading:1` would lock them out: ioredis sends no command while a server is loading.
//!
//! A node of a shard always calls itself a master, as in its `CLUSTER NODES`. If it called itself a replica, StackExchange.Redis
//! would refuse all writes to its slots for a minute. So `INFO` also has the field `causeway_available`.
//!
//! Peers are not listed as replicas. Lettuce would read from them, and miss its own writes.

use causeway_node::{NodeHandle, ServiceState};

use super::Call;
use crate::error::Result;
use crate::wire::reply::Reply;

/// The host and the port of an unknown master.
const NO_HOST: &str = "?";
const NO_PORT: i64 = 0;

/// Returns the position of the last op in the node's log. Offsets of different nodes can't be compared.
fn offset(node: &NodeHandle) -> i64 {
    node.view().position.cast_signed()
}

fn is_master(call: &Call) -> bool {
    call.server.options.sharding.is_some() || call.server.inspector.availability().for_redis
}

pub(super) fn role(call: &mut Call) -> Result<Reply> {
    if call.server.options.only_sentinel {
        let names = call.server.options.master_names.all().iter().map(|name| name.text.as_str());
        return Ok(Reply::Array(vec!["sentinel".into(), Reply::array(names)]));
    }
    let node = &call.server.node;
    let state = node.health().state();
    let offset = Reply::from(offset(node));
    if is_master(call) {
        return Ok(Reply::Array(vec!["master".into(), offset, Reply::Array(Vec::new())]));
    }
    let link = if state == ServiceState::CatchingUp { "sync" } else { "none" };
    Ok(Reply::Array(vec!["slave".into(), NO_HOST.into(), NO_PORT.into(), link.into(), offset]))
}

pub(super) fn role_in_hello(call: &Call) -> &'static str {
    if is_master(call) { "master" } else { "replica" }
}

/// Returns the fields of the section `Replication` of `INFO`: those that Redis has, the node's state, and its availability.
pub(super) fn info_fields(call: &Call) -> Vec<(&'static str, String)> {
    let node = &call.server.node;
    let state = node.health().state();
    let offset = offset(node).to_string();
    let is_master = is_master(call);
    let is_catching_up = state == ServiceState::CatchingUp;
    let flag = |is_set| if is_set { "1" } else { "0" };
    let port = NO_PORT.to_string();
    let id = format!("{:040x}", node.disk().log_id().0);
    let no_id = "0".repeat(40);
    let mut fields = vec![("role", if is_master { "master" } else { "slave" })];
    if !is_master {
        fields.extend([
            ("master_host", NO_HOST),
            ("master_port", &port),
            ("master_link_status", "down"),
            ("master_last_io_seconds_ago", "-1"),
            ("master_sync_in_progress", flag(is_catching_up)),
            ("slave_read_repl_offset", &offset),
            ("slave_repl_offset", &offset),
            ("slave_priority", "0"),
            ("slave_read_only", flag(!is_catching_up)),
            ("replica_announced", "0"),
        ]);
    }
    fields.extend([
        ("connected_slaves", "0"),
        ("master_failover_state", "no-failover"),
        ("master_replid", &id),
        ("master_replid2", &no_id),
        ("master_repl_offset", &offset),
        ("second_repl_offset", "-1"),
        ("repl_backlog_active", "0"),
        ("repl_backlog_size", "0"),
        ("repl_backlog_first_byte_offset", "0"),
        ("repl_backlog_histlen", "0"),
        ("causeway_state", state.name()),
        ("causeway_available", flag(call.server.inspector.availability().for_redis)),
    ]);
    fields.into_iter().map(|(name, value)| (name, value.to_owned())).collect()
}
