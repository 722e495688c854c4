//! A node with a new data directory has lost two facts that protect a cluster: its slots, and whether it is fenced. So when it
//! has loaded, it compares itself with the node reports of its peers.
//!
//! | the peers that respond | the node |
//! |---|---|
//! | one is fenced | fences itself |
//! | one owns other slots | rejects client writes, also after a restart, until *all* peers report its slots |
//! | all own its slots | ends the check |
//!
//! Only a new node yields, because the slots of an older directory have never changed. At a cluster's first start, all nodes are
//! new, so one wrong map stops them all. Replication goes on in each case, so that no acknowledged write is lost.

use std::time::Duration;

use causeway_net::shards::ALL_SLOTS;
use causeway_node::NodeHandle;
use causeway_status::{FindingKind, Inspector, PeerReport, SHARDS_SETTING};
use causeway_storage::Marker;
use tokio::time::sleep;

use super::reports::REPORT_TIMEOUT;

const PAUSE: Duration = Duration::from_secs(1);

/// Returns the check, if the node needs one. Call this before the node's first push. The future runs until the node stops.
pub(super) fn begin(inspector: &Inspector) -> Option<impl Future<Output = ()> + use<>> {
    let health = inspector.node().health();
    let is_new = health.is_loading();
    health.set_awaits_peer_check(is_new && inspector.shared_setting(SHARDS_SETTING).is_some());
    let inspector = inspector.clone();
    (is_new || health.slots_differ()).then_some(async move {
        tokio::select! {
            () = inspector.node().ended() => {}
            () = run(&inspector) => inspector.node().ended().await,
        }
    })
}

async fn run(inspector: &Inspector) {
    let node = inspector.node();
    while !node.views().until(PAUSE, |view| !view.is_loading).await {}
    loop {
        let is_done = compare(inspector, &inspector.ask(None, REPORT_TIMEOUT).await).await;
        node.health().set_awaits_peer_check(false);
        if is_done {
            return;
        }
        sleep(PAUSE).await;
    }
}

/// Returns whether the check has ended.
async fn compare(inspector: &Inspector, peers: &[Option<PeerReport>]) -> bool {
    let node = inspector.node();
    let reports = Vec::from_iter(peers.iter().flatten().map(|report| &report.content));
    if !node.health().is_fenced() && reports.iter().any(|report| FindingKind::Fenced.is_in(report)) {
        set_marker(node, Marker::Fenced, true).await;
    }
    let cluster = &node.members().cluster;
    let own = slots_in(inspector.shared_setting(SHARDS_SETTING), cluster);
    let mut maps = reports.iter().map(|report| report.settings.get(SHARDS_SETTING).map(String::as_str));
    let differs = maps.any(|map| slots_in(map, cluster) != own);
    let did_differ = node.health().slots_differ();
    let is_confirmed = !differs && if did_differ { reports.len() == peers.len() } else { !reports.is_empty() };
    if (differs && !did_differ) || (is_confirmed && did_differ) {
        set_marker(node, Marker::SlotsDiffer, differs).await;
    }
    is_confirmed && !node.health().slots_differ()
}

async fn set_marker(node: &NodeHandle, marker: Marker, is_set: bool) {
    if let Err(error) = node.set_marker(marker, is_set).await {
        tracing::warn!(%error, "can't store whether this node rejects writes");
    }
}

/// Returns the slots of `cluster` in the text of a shard map, such as `0-8191`. A node without a map owns all slots.
fn slots_in(map: Option<&str>, cluster: &str) -> String {
    let entry = map.and_then(|map| map.split(',').find_map(|entry| entry.strip_prefix(cluster)?.strip_prefix('=')));
    match entry.and_then(|entry| entry.rsplit_once('/')) {
        Some((_, slots)) => slots.to_owned(),
        None => format!("{}-{}", ALL_SLOTS.start(), ALL_SLOTS.end()),
    }
}
