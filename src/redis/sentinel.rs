//! Tells Sentinel clients of a change, as Redis Sentinel does: with messages, and by closing their connections.
//!
//! | library | asks | learns of a switch by |
//! |---|---|---|
//! | redis-py | `masters` | a closed connection, or `READONLY` |
//! | ioredis | `get-master-addr-by-name`, `sentinels` | a closed connection; `+switch-master` if it is told to listen |
//! | Predis | `get-master-addr-by-name`, `slaves` | a closed connection |
//! | go-redis, Jedis | `get-master-addr-by-name` | `+switch-master`; go-redis also asks for each new connection |
//! | node-redis | `master`, `replicas`, `sentinels` | `+sdown` or `+slave`: its pattern `switch-master` matches no channel |

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::ServerState;
use crate::node::{ClientAddress, Directory, MessageSink, SentinelDemand};
use crate::types::Message;

/// How soon a change of the node's own state is noticed.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The channels on which libraries listen to a Sentinel. Any token may subscribe to them. No client may publish there,
/// because it could send other clients to any address.
const CHANNELS: [&str; 10] = [
    "+switch-master",
    "switch-master",
    "+slave",
    "+sentinel",
    "+sdown",
    "-sdown",
    "+odown",
    "-odown",
    "+slave-reconf-done",
    "+replica-reconf-done",
];

pub(super) fn is_channel(name: &[u8]) -> bool {
    CHANNELS.iter().any(|channel| channel.as_bytes() == name)
}

/// Whether this is a pattern of a library that matches only such channels.
pub(super) fn is_pattern(pattern: &[u8]) -> bool {
    is_channel(pattern) || matches!(pattern, b"[-+]sdown" | b"[-+]odown")
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MasterName {
    Nearest,
    Primary,
}

/// The node that a name stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Master {
    pub(super) address: ClientAddress,
    pub(super) is_down: bool,
    pub(super) epoch: u64,
}

impl MasterName {
    pub(super) const ALL: [Self; 2] = [Self::Nearest, Self::Primary];

    pub(super) fn text(self) -> &'static str {
        match self {
            Self::Nearest => "nearest",
            Self::Primary => "primary",
        }
    }

    pub(super) fn demand(self) -> SentinelDemand {
        match self {
            Self::Nearest => SentinelDemand::Nearest,
            Self::Primary => SentinelDemand::Primary,
        }
    }

    pub(super) fn master(self, directory: &Directory) -> Option<Master> {
        match self {
            Self::Nearest => {
                let address = directory.substitute.clone().or_else(|| directory.own.clone())?;
                Some(Master { address, is_down: !directory.is_serving && directory.substitute.is_none(), epoch: 0 })
            }
            Self::Primary => {
                let primary = directory.primary.clone()?;
                Some(Master { address: primary.address, is_down: primary.is_down, epoch: primary.term })
            }
        }
    }
}

/// Follows the node's directory until the node has ended.
pub(super) async fn keep_announcing(server: Arc<ServerState>) {
    let mut changes = server.node.watch_directory();
    let mut before = server.node.directory(SentinelDemand::None);
    loop {
        tokio::select! {
            () = server.node.ended() => return,
            _ = timeout(CHECK_INTERVAL, changes.changed()) => {}
        }
        let now = server.node.directory(SentinelDemand::None);
        for name in MasterName::ALL {
            if let Some((old, new)) = name.master(&before).zip(name.master(&now)).filter(|(old, new)| old != new) {
                server.broker.deliver(&events(name.text(), &old, &new));
            }
        }
        if now.dismissals != before.dismissals {
            let connections = server.clients.dismiss();
            tracing::info!(connections, "closing Redis connections, so that Sentinel clients ask for their node again");
        }
        before = now;
    }
}

/// Returns the messages that Redis Sentinel publishes for such a change.
fn events(name: &str, old: &Master, new: &Master) -> Vec<Message> {
    let [from, to] = [old, new].map(|master| format!("{} {}", master.address.host, master.address.port));
    let mut events = Vec::new();
    if from != to {
        events.push(("+switch-master", format!("{name} {from} {to}")));
        events.push(("+slave", format!("slave {}:{} {from} @ {name} {to}", old.address.host, old.address.port)));
    }
    if new.is_down != (old.is_down && from == to) {
        events.push((if new.is_down { "+sdown" } else { "-sdown" }, format!("master {name} {to}")));
    }
    let message = |(channel, payload): (&str, String)| Message {
        channel: channel.as_bytes().into(),
        payload: payload.as_bytes().into(),
        is_sharded: false,
    };
    events.into_iter().map(message).collect()
}
