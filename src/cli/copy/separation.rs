//! Prevents the copy of a database onto itself. The copy deletes each collection at the target before it writes that collection. If
//! that delete reached the source, the elements that were not read yet would be lost.
//!
//! Two clusters can have the same name and node ids, and after a restore the same origins. So nodes are identified by their *boots*,
//! the random ids of their processes. `INFO` has a node's own boot, and the last boot that it has heard from each peer:
//!
//! ```text
//! source: node 0, boot a    target: node 1, boot b
//! peers 1=b,2=c             peers 0=a,2=c            one cluster: both know one boot, even if they are partitioned now
//! peers 1=x,2=y             peers 0=v,2=w            two clusters: each knows another process in the other's place
//! peers 1=?,2=?             peers 0=v,2=w            undecided: the source may be v after a restart
//! ```
//!
//! In the first row, some boot appears in both replies. In the second row, the source knows node 1 as x, not b, and the target knows
//! node 0 as v, not a. In one cluster, a node remembers an outdated boot of a peer only if that peer has restarted since the node
//! heard from it. So each of the two would have started after the other, which is impossible. In the third row, the source has heard
//! from no peer yet, so the copy writes a test key at the target. If all peers of the target get that key and the source does not,
//! there are two clusters.
//!
//! If `INFO` shows no relation, the copy writes a test key at the target, and waits half a second for it to appear at the source. That
//! is the only check behind a proxy, and between nodes that don't list each other and have heard from no common peer.

use std::time::Duration;

use super::connection::Commands;
use super::info::{ServerInfo, pairs};
use super::pages::number;
use super::side::CopySide;
use super::slots::SlotSet;
use super::transfer::first_error;
use crate::failure::CliError;

/// What `INFO` shows in place of a peer's node id or process id (its *boot*), until that peer first responds.
const UNKNOWN: &str = "?";

/// The number of test keys for a target that may be a proxy. A proxy may spread keys over many servers, and the source may be one
/// of them. If the source is one of 50 equal shards, the chance that no test key lands on it is below one in 500 million.
const PROXY_PROBES: usize = 1_000;

/// What `INFO` proves about the source and the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ServerRelation {
    OneCluster,
    ReplicaOfTarget,
    /// The source may be a peer of the target. To find out, [`check`] writes a test key at the target, and looks for it at the
    /// source. `peers` is the number of the target's peers, all of which must acknowledge that write first.
    Undecided {
        peers: usize,
    },
    /// `INFO` shows no replication between the source and the target. They may still be the same server, or a proxy may hide their
    /// relation.
    Unrelated,
}

impl ServerRelation {
    pub(super) fn of(source: &ServerInfo, target: &ServerInfo) -> Self {
        if source.is_replica()
            && source.replication_id().is_some()
            && source.replication_id() == target.replication_id()
        {
            return Self::ReplicaOfTarget;
        }
        match (NodeIdentity::of(source), NodeIdentity::of(target)) {
            (Some(source), Some(target)) => Self::of_nodes(&source, &target),
            _ => Self::Unrelated,
        }
    }

    fn of_nodes(source: &NodeIdentity, target: &NodeIdentity) -> Self {
        if source.cluster != target.cluster {
            Self::Unrelated
        } else if source.boots().any(|boot| target.boots().any(|other| other == boot)) {
            Self::OneCluster
        } else if source.peers.is_empty() || target.peers.is_empty() {
            Self::Unrelated
        } else if source.awaits(target.id) || target.awaits(source.id) {
            Self::Undecided { peers: target.peers.len() }
        } else {
            Self::Unrelated
        }
    }
}

struct NodeIdentity<'a> {
    cluster: &'a str,
    id: &'a str,
    boot: &'a str,
    /// The node id and the *boot* (the random id of the process) of each peer.
    peers: Vec<(&'a str, &'a str)>,
}

impl<'a> NodeIdentity<'a> {
    /// Returns `None` for a server that is not a Causeway node.
    fn of(info: &'a ServerInfo) -> Option<Self> {
        Some(Self {
            cluster: info.get("causeway_cluster")?,
            id: info.get("causeway_node")?,
            boot: info.get("causeway_boot")?,
            peers: pairs(info.get("causeway_peers")?).collect(),
        })
    }

    fn boots(&self) -> impl Iterator<Item = &'a str> {
        self.peers.iter().map(|(_, boot)| *boot).filter(|boot| *boot != UNKNOWN).chain([self.boot])
    }

    /// Whether this node may have a peer with this id, but has not heard from that peer yet.
    fn awaits(&self, id: &str) -> bool {
        let may_list = id != self.id && self.peers.iter().any(|(peer, _)| *peer == id || *peer == UNKNOWN);
        may_list && !self.peers.iter().any(|(peer, boot)| *peer == id && *boot != UNKNOWN)
    }
}

/// Fails if writes to the target's selected database may reach the source's selected database.
pub(super) async fn check(
    relation: ServerRelation,
    source: &mut CopySide,
    target: &mut CopySide,
    target_is_node: bool,
) -> Result<(), CliError> {
    let same = |why| Err(CliError::Usage(format!("FROM and TO hold the same data: {why}")));
    let (needed, replicas, wait_ms) = match relation {
        ServerRelation::OneCluster => {
            return same("they belong to one cluster, whose nodes already replicate their keys");
        }
        ServerRelation::ReplicaOfTarget => return same("FROM is a replica of TO, or of its master"),
        ServerRelation::Undecided { peers } => (peers, peers, 2_000),
        // Give the test keys time to reach the source. The number of replicas behind a proxy is unknown. So ask `WAIT` for more
        // replicas than any server has, which makes it wait for its whole timeout.
        ServerRelation::Unrelated => (0, 1_000, 500),
    };
    let probes = if target_is_node { 1 } else { PROXY_PROBES };
    let keys = Vec::from_iter((0..probes).map(|_| probe_key(&target.copied_slots)));
    write_each(target, &keys, b"SET", &[b"", b"EX", b"60"]).await?;
    let wait = target.try_command(&[b"WAIT", replicas.to_string().as_bytes(), wait_ms.to_string().as_bytes()]).await?;
    if wait.is_err() {
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
    }
    let confirmed: usize = number(&wait.unwrap_or_default().concat()).unwrap_or(0);
    let found = source.probe_all(for_each(&keys, b"EXISTS", &[])).await?;
    write_each(target, &keys, b"DEL", &[]).await?;
    let found: Result<Vec<_>, _> = found.into_iter().collect();
    if found.map_err(|why| CliError::Failed(format!("EXISTS failed at FROM: {why}")))?.iter().any(|it| it == &[b"1"]) {
        return same("a write to TO appears at FROM");
    }
    if confirmed < needed {
        return Err(CliError::Failed(format!(
            "FROM and TO may belong to one cluster: only {confirmed} of {needed} peers confirmed a write to TO; if \
             there are two clusters, wait until TO reaches all its peers, or copy between two nodes with the same id"
        )));
    }
    Ok(())
}

/// The names of all test keys begin with this.
pub(super) const PROBE_PREFIX: &str = "causeway-copy-";

/// Returns a random test key in one of these slots, so that concurrent copies of other slots never see it.
pub(super) fn probe_key(slots: &SlotSet) -> String {
    let mut keys = (fastrand::u128(..u128::MAX / 2)..).map(|number| format!("{PROBE_PREFIX}{number:032x}"));
    keys.find(|key| slots.has_key(key.as_bytes())).expect("a copy has a slot")
}

fn for_each(keys: &[String], command: &[u8], options: &[&[u8]]) -> Commands {
    let mut commands = Commands::default();
    keys.iter().for_each(|key| commands.push(&[&[command, key.as_bytes()], options].concat()));
    commands
}

async fn write_each(target: &mut CopySide, keys: &[String], command: &[u8], options: &[&[u8]]) -> Result<(), CliError> {
    let replies = target.call(for_each(keys, command, options)).await?;
    first_error(replies.into_iter())
        .map_err(|why| CliError::Failed(format!("{} failed at TO: {why}", command.escape_ascii())))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes `ID CLUSTER BOOT PEERS`.
    fn node(words: &str) -> ServerInfo {
        let fields = ["node", "cluster", "boot", "peers"].into_iter().zip(words.split(' '));
        let lines: Vec<_> = fields.map(|(name, value)| format!("causeway_{name}:{value}")).collect();
        ServerInfo::new(lines.join("\r\n").as_bytes())
    }

    #[test]
    fn nodes_are_identified_by_their_boots() {
        let undecided = ServerRelation::Undecided { peers: 2 };
        let cases = [
            ("0 shop a 1=?,2=?", "1 shop b 0=a,2=?", ServerRelation::OneCluster),
            ("0 shop a 1=b", "2 shop c 1=b", ServerRelation::OneCluster),
            ("0 shop a 1=x,2=?", "1 shop b 0=v,?=?", ServerRelation::Unrelated),
            ("0 shop a 1=?,2=?", "1 blog b 0=?,2=?", ServerRelation::Unrelated),
            ("0 shop a ?=?,?=?", "0 shop b ?=?,?=?", ServerRelation::Unrelated),
            ("0 shop a ", "1 shop b 0=?,2=?", ServerRelation::Unrelated),
            ("0 shop a 1=?,2=?", "1 shop b 0=v,2=w", undecided),
            ("0 shop a ?=?,?=?", "1 shop b 0=v,2=w", undecided),
        ];
        for (one, other, expected) in cases {
            assert_eq!(ServerRelation::of(&node(one), &node(other)), expected, "from {one} to {other}");
            assert_eq!(ServerRelation::of(&node(other), &node(one)), expected, "from {other} to {one}");
        }
    }
}
