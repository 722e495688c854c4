//! Notifies Sentinel clients of a change of roles, as Redis Sentinel does: with messages, and by closing their
//! connections.
//!
//! | library | asks | learns of a switch by |
//! |---|---|---|
//! | redis-py | `masters` | a closed connection, or `READONLY` |
//! | ioredis | `get-master-addr-by-name`, `sentinels` | a closed connection; `+switch-master` if it is told to listen |
//! | Predis, Lettuce | `get-master-addr-by-name` | a closed connection |
//! | go-redis, Jedis | `get-master-addr-by-name` | `+switch-master`; go-redis also asks for each new connection |
//! | node-redis | `master`, `replicas`, `sentinels` | `+sdown` or `+slave`: its pattern `switch-master` matches no channel |
//!
//! The Sentinel name `nearest` resolves to the node that the client asks, as long as that node serves clients. Some libraries can't
//! use this name. They expect all Sentinels to give the same answer, or they learn of a switch only by a message, which a killed node
//! can't send.
//!
//! After a switch, a client of `nearest` does not return to its original node. redis-py, node-redis 5 and Predis ask the node that
//! answered last, and ioredis asks the next node of its list. Only node-redis 6 always begins with the first node.

use std::sync::Arc;
use std::time::Duration;

use causeway_node::{ClientAddress, Directory, MessageSink, SentinelDemand};
use causeway_protocol::types::Message;
use tokio::time::timeout;

use super::ServerState;

/// The interval at which the node's own state is polled.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The channels of a Sentinel: those in Redis' documentation, and others to which libraries listen. Any token may
/// subscribe to them. No client may publish there, because it could send other clients to any address.
#[rustfmt::skip]
const CHANNELS: &[&str] = &[
    "+switch-master", "switch-master", "+reset-master", "+reboot", "+monitor", "-monitor",
    "+sdown", "-sdown", "+odown", "-odown", "+tilt", "-tilt",
    "+sentinel", "-dup-sentinel", "+sentinel-address-switch", "+sentinel-address-update",
    "+slave", "+convert-to-slave", "+role-change", "-role-change", "+fix-slave-config", "fix-slave-config",
    "+new-epoch", "+try-failover", "+vote-for-leader", "+elected-leader", "+config-update-from",
    "+selected-slave", "selected-slave", "+promoted-slave", "no-good-slave", "+no-good-slave",
    "+failover-detected", "+failover-state-select-slave", "+failover-state-wait-promotion",
    "+failover-state-send-slaveof-noone", "failover-state-send-slaveof-noone", "+failover-state-reconf-slaves",
    "+slave-reconf-sent", "+slave-reconf-inprog", "+slave-reconf-done", "+replica-reconf-done",
    "-failover-abort-no-good-slave", "-failover-abort-not-elected", "-failover-abort-slave-timeout",
    "+failover-end", "failover-end", "+failover-end-for-timeout", "failover-end-for-timeout",
];

pub(crate) fn is_channel(name: &[u8]) -> bool {
    CHANNELS.iter().any(|channel| channel.as_bytes() == name)
}

/// Whether this is one of the patterns that libraries use, and that match only [`CHANNELS`].
pub(crate) fn is_pattern(pattern: &[u8]) -> bool {
    is_channel(pattern) || matches!(pattern, b"[-+]sdown" | b"[-+]odown")
}

/// The rule by which a Sentinel name selects a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MasterKind {
    Nearest,
    /// Like `Nearest`, which selects the node that the client asks, or a peer if that node does not serve clients. The difference:
    /// with `Local`, a node still selects itself while it rejects ordered writes.
    Local,
    Primary,
}

/// A name by which Sentinel clients ask for a node.
#[derive(Clone, Debug)]
pub(crate) struct MasterName {
    pub(crate) text: String,
    pub(crate) kind: MasterKind,
}

/// The names `nearest`, `primary` and `local`, and their aliases.
#[derive(Clone, Debug)]
pub struct MasterNames(Vec<MasterName>);

impl MasterNames {
    pub fn with_aliases(of_nearest: &[String], of_primary: &[String], of_local: &[String]) -> Self {
        let name = |text: &str, kind| MasterName { text: text.to_owned(), kind };
        let mut names = vec![name("nearest", MasterKind::Nearest), name("primary", MasterKind::Primary)];
        names.extend(of_nearest.iter().map(|alias| name(alias, MasterKind::Nearest)));
        names.extend(of_primary.iter().map(|alias| name(alias, MasterKind::Primary)));
        names.extend(of_local.iter().map(|alias| name(alias, MasterKind::Local)));
        // The settings may use the name `local` as an alias of any kind. That alias then replaces the built-in name.
        if names.iter().all(|name| name.text != "local") {
            names.push(name("local", MasterKind::Local));
        }
        Self(names)
    }

    pub(crate) fn all(&self) -> &[MasterName] {
        &self.0
    }

    pub(crate) fn find(&self, text: &[u8]) -> Option<&MasterName> {
        self.0.iter().find(|name| name.text.as_bytes() == text)
    }
}

/// The node that a [`MasterName`] currently resolves to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Master {
    pub(crate) address: ClientAddress,
    pub(crate) is_down: bool,
    pub(crate) epoch: u64,
}

impl MasterKind {
    pub(crate) fn demand(self) -> SentinelDemand {
        match self {
            Self::Nearest | Self::Local => SentinelDemand::Nearest,
            Self::Primary => SentinelDemand::Primary,
        }
    }

    pub(crate) fn master(self, directory: &Directory) -> Option<Master> {
        match self {
            Self::Local if directory.serves_locally => {
                Some(Master { address: directory.own.clone()?, is_down: false, epoch: 0 })
            }
            Self::Nearest | Self::Local => {
                let address = directory.substitute.clone().or_else(|| directory.own.clone())?;
                Some(Master { address, is_down: !directory.is_available && directory.substitute.is_none(), epoch: 0 })
            }
            Self::Primary => {
                let primary = directory.primary.clone()?;
                Some(Master { address: primary.address, is_down: primary.is_down, epoch: primary.term })
            }
        }
    }
}

/// Watches which node each Sentinel name resolves to, and announces each change, until the node stops.
pub(crate) async fn keep_announcing(server: Arc<ServerState>) {
    let mut changes = server.node.roles().watch_directory();
    let mut before = server.node.roles().directory(SentinelDemand::None);
    loop {
        tokio::select! {
            () = server.node.ended() => return,
            _ = timeout(CHECK_INTERVAL, changes.changed()) => {}
        }
        let now = server.node.roles().directory(SentinelDemand::None);
        for MasterName { text, kind } in server.options.master_names.all() {
            let Some(new) = kind.master(&now) else { continue };
            if let Some(old) = kind.master(&before).filter(|old| *old != new) {
                server.broker.deliver(&events(text, &old, &new));
            }
            if *kind == MasterKind::Primary && now.reminders != before.reminders {
                server.broker.deliver(&[switch(text, &new, &new)]);
            }
        }
        if now.dismissals != before.dismissals && !server.options.only_sentinel {
            let connections = server.clients.dismiss();
            tracing::info!(connections, "closing Redis connections, so that Sentinel clients ask for their node again");
        }
        before = now;
    }
}

/// Returns the messages that Redis Sentinel publishes when the master `name` changes from `old` to `new`.
fn events(name: &str, old: &Master, new: &Master) -> Vec<Message> {
    let [from, to] = [old, new].map(words);
    let mut events = Vec::new();
    if from != to {
        events.push(switch(name, old, new));
        let ClientAddress { host, port } = &old.address;
        events.push(event("+slave", &format!("slave {host}:{port} {from} @ {name} {to}")));
    }
    if new.is_down != (old.is_down && from == to) {
        events.push(event(if new.is_down { "+sdown" } else { "-sdown" }, &format!("master {name} {to}")));
    }
    events
}

fn switch(name: &str, old: &Master, new: &Master) -> Message {
    event("+switch-master", &format!("{name} {} {}", words(old), words(new)))
}

fn words(master: &Master) -> String {
    format!("{} {}", master.address.host, master.address.port)
}

fn event(channel: &str, payload: &str) -> Message {
    Message { channel: channel.as_bytes().into(), payload: payload.as_bytes().into(), is_sharded: false }
}
