//! The symptoms in a node's current state that no other field of its report shows.

use std::time::Instant;

use causeway_node::{CatchUp, Loading, NodeHandle, peer_name, wall_now};
use causeway_protocol::format::report::Symptom;
use causeway_protocol::replica::{CLOCK_AGREEMENT_MS, ClusterId, LinkId, LinkView, View};
use causeway_storage::{DiskSpace, MAX_DISK_WAIT};

use super::reported::DAMAGED_KEYS;
use super::{FindingKind, add_key};
use crate::Inspector;

const MAX_SKEW_MS: u64 = 1_000;

pub(super) fn symptoms(inspector: &Inspector, data_bytes: u64) -> Vec<Symptom> {
    let node = inspector.node();
    let own = node.members().own.0;
    let view = node.view();
    let mut symptoms = Vec::from_iter(disk(node, data_bytes));
    symptoms.extend(clock(own, &view));
    symptoms.extend(removal(own, &view, &node.members().addresses));
    for sender in node.contacts().removed_senders(Instant::now()) {
        let text = format!("requests arrive from node {sender}, which is in CAUSEWAY_REMOVED");
        symptoms.push(FindingKind::RemovedSender.at(own, text));
    }
    if let Some(waited) = node.health().disk_stall() {
        let text = format!("the disk has not responded for over {} s", MAX_DISK_WAIT.as_secs());
        let since_ms = wall_now().0.checked_sub(waited.as_millis() as u64);
        symptoms.push(Symptom { since_ms, ..FindingKind::DiskStalled.at(own, text) });
    } else if let Some(waited) = node.disk().waits().slowness() {
        symptoms.push(
            FindingKind::DiskSlow.at(own, format!("the disk takes {} s for a write or a read", waited.as_secs())),
        );
    }
    if node.ordering().lacks_setting() {
        let text = "CAUSEWAY_REDIS_ORDERED is no longer set, so no write requires a quorum";
        symptoms.push(FindingKind::OrderedSettingMissing.at(own, text));
    }
    if let Some(key) = node.disk().damaged_key() {
        let mut symptom = FindingKind::Damage.at(own, DAMAGED_KEYS);
        add_key(&mut symptom.keys, &key);
        symptoms.push(symptom);
    }
    if view.out_of_incarnations {
        let text = "the id has used all its incarnations. Replace the node by one with another id";
        symptoms.push(FindingKind::ReadOnly.at(own, text));
    }
    if node.caches().is_limited_by_disk() {
        symptoms.push(FindingKind::CacheDisk.at(own, "the disk is too small for the caches"));
    }
    if view.buffer_full {
        let text = "too many received writes wait for earlier ones";
        symptoms.push(FindingKind::DeliveryBufferFull.at(own, text));
    }
    if let CatchUp::Stalled(peer) = node.health().catch_up() {
        let text = format!("writes are missing, because node {peer} responds but sends nothing");
        symptoms.push(FindingKind::CatchUpStalled.at(own, text));
    }
    symptoms.extend(inspector.state.recorder.catch_up_rates.symptoms(node, &view));
    symptoms.extend(loading(node));
    symptoms.extend(write_blocks(node));
    symptoms.extend(foreign_peers(node, &view));
    symptoms.extend(delayed_reaping(node, &view));
    symptoms.extend(super::sessions::symptoms(node, &view));
    for (index, link) in view.links.iter().enumerate() {
        if let Some(peer) = link.node
            && node.contacts().restarts_often(LinkId(index), inspector.incidents().lifetime())
        {
            symptoms.push(FindingKind::Restarts.at(peer.0, "the process has restarted several times"));
        }
    }
    symptoms
}

/// Returns a symptom if a member has delayed the reaping of expired values for at least [`View::expiry_wait_ms`], the time after
/// which a node with a low disk stops waiting for that member.
fn delayed_reaping(node: &NodeHandle, view: &View) -> Option<Symptom> {
    let peers = node.peers_that_delay_reaping(view);
    if peers.is_empty() {
        return None;
    }
    let live: u64 = node.key_counter().recent()?.iter().map(|count| count.keys).sum();
    let expired = view.totals.keys.checked_sub(live).filter(|expired| *expired > 0)?;
    let mib = (node.disk().key_bytes() / view.totals.keys * expired).div_ceil(1 << 20);
    let text = format!("expired keys of about {mib} MiB wait for {}", peers.join(" and "));
    Some(Symptom { count: Some(expired), ..FindingKind::ExpiryWaits.at(node.members().own.0, text) })
}

fn foreign_peers(node: &NodeHandle, view: &View) -> Vec<Symptom> {
    let shown =
        |id: Option<ClusterId>| id.map_or("a backup without a cluster id".to_owned(), |id| format!("the cluster {id}"));
    let symptom = |(link, address): (&LinkView, &String)| {
        let theirs = link.foreign?.id;
        // If neither node has a cluster id, they reject each other because only one of them was restored from a backup.
        let text = match (view.cluster_id, theirs) {
            (None, None) => format!("the data shares no write with that of {}", peer_name(link, address)),
            (own, _) => format!(
                "the data is from {}, but that of {} is from {}",
                shown(own),
                peer_name(link, address),
                shown(theirs)
            ),
        };
        Some(FindingKind::ClusterIdsDiffer.at(node.members().own.0, text))
    };
    view.links.iter().zip(node.members().addresses.iter()).filter_map(symptom).collect()
}

fn write_blocks(node: &NodeHandle) -> impl Iterator<Item = Symptom> {
    let own = node.members().own.0;
    let fence = node.health().is_fenced().then(|| FindingKind::Fenced.at(own, "a fence is set"));
    let text = "the data directory is new, and a peer owns other slots";
    fence.into_iter().chain(node.health().slots_differ().then(|| FindingKind::SlotsDiffer.at(own, text)))
}

/// Returns a symptom if the node is loading, unless it is catching up with its peers right now, which is normal.
fn loading(node: &NodeHandle) -> Option<Symptom> {
    let Loading { awaited, .. } = node.health().check_loaded().err()?;
    let text = format!("the data directory is new, and the node waits for the data of {awaited}");
    (node.health().catch_up() != CatchUp::UnderWay).then(|| FindingKind::Loading.at(node.members().own.0, text))
}

/// Returns a symptom if this node is removed. The text names only the peers that still reject this node, because the other peers
/// may have undone the removal already.
fn removal(own: u32, view: &View, addresses: &[String]) -> Option<Symptom> {
    let name = |link: &LinkId| peer_name(&view.links[link.0], &addresses[link.0]);
    let peers = Vec::from_iter(view.agreed_removals.refusing_peers.iter().map(name)).join(" and ");
    let text = format!("a process still runs after its removal, and waits for {peers} to accept it again");
    view.agreed_removals.has_this_node().then(|| FindingKind::Removed.at(own, text))
}

fn disk(node: &NodeHandle, data_bytes: u64) -> Option<Symptom> {
    let own = node.members().own.0;
    if node.health().has_capacity().is_err() {
        return Some(FindingKind::DiskFull.at(own, "the disk has reached its reserve (CAUSEWAY_MIN_FREE_BYTES)"));
    }
    let space = node.disk_space()?;
    let capacity = DiskSpace { free: space.free.saturating_sub(node.min_free_bytes()), ..space };
    is_low(capacity, data_bytes)
        .then(|| FindingKind::DiskLow.at(own, format!("the disk has only {} MiB left for writes", capacity.free >> 20)))
}

/// Whether the free space is below a tenth of the disk, and also below the size of the data plus 1 GiB. A tenth of a large disk is
/// plenty for a node with little data. The alert `CausewayDiskLow` has the same rule.
fn is_low(capacity: DiskSpace, data_bytes: u64) -> bool {
    capacity.free < capacity.size / 10 && capacity.free < data_bytes + (1 << 30)
}

fn clock(own: u32, view: &View) -> Option<Symptom> {
    let skew_ms = view.time.own_skew_ms.unsigned_abs();
    let direction = if view.time.own_skew_ms > 0 { "ahead of" } else { "behind" };
    let text = format!("the clock is {:.0} s {direction} the median of the members", skew_ms as f64 / 1e3);
    if skew_ms > CLOCK_AGREEMENT_MS {
        Some(FindingKind::WrongClock.at(own, text))
    } else if !view.time.is_agreed && view.links.iter().all(|link| link.has_answered) {
        Some(FindingKind::WrongClock.at(own, "no majority of the members' clocks agrees within a minute"))
    } else {
        (skew_ms > MAX_SKEW_MS).then(|| FindingKind::ClockSkew.at(own, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_is_low_below_a_tenth_unless_the_data_is_small() {
        let is_low =
            |free: u64, size: u64, data: u64| is_low(DiskSpace { free: free << 30, size: size << 30 }, data << 30);
        assert!(is_low(9, 100, 50) && !is_low(10, 100, 50));
        assert!(is_low(5, 100, 5) && !is_low(5, 100, 4));
    }

    #[test]
    fn clock_is_skewed_beyond_a_second_and_wrong_beyond_a_minute() {
        let skewed = Some("clock-skew");
        for (skew_ms, kind) in [(1_000, None), (1_001, skewed), (60_000, skewed), (60_001, Some("wrong-clock"))] {
            for sign in [1, -1] {
                let mut view = View::default();
                view.time.is_agreed = true;
                view.time.own_skew_ms = sign * skew_ms;
                assert_eq!(clock(0, &view).map(|symptom| symptom.kind).as_deref(), kind, "{skew_ms}");
            }
        }
    }
}
