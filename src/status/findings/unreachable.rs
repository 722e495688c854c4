//! The findings about unreachable peers.

use std::collections::BTreeMap;

use causeway_protocol::format::group::reports::GroupState;
use causeway_protocol::format::report::{LinkReport, NodeReport};
use causeway_protocol::members::nodes;

use super::{Finding, FindingKind, waits_for_its_disk};

/// Returns the findings for peers that are unreachable or send no report. `current` has `own` and the reports of the peers that
/// this node reaches.
pub(super) fn findings(own: &NodeReport, current: &[&NodeReport]) -> Vec<Finding> {
    let mut by_peer = BTreeMap::<_, (Vec<u32>, Vec<&LinkReport>)>::new();
    for report in current.iter().filter(|report| !report.members.is_removed) {
        for link in report.links.iter().filter(|link| link.unreachable_since_ms.is_some() && !is_stalled(link, current))
        {
            let (sources, links) = by_peer.entry((link.to, peer_name(link))).or_default();
            sources.push(report.node);
            links.push(link);
        }
    }
    if current.len() == 1 && !by_peer.is_empty() && by_peer.len() == own.links.len() {
        let message = format!("Node {} is partitioned from all its peers{}.", own.node, writes_of(own));
        return vec![unreachable(message, &Vec::from_iter(&own.links))];
    }
    let mut findings = Vec::new();
    for ((_, name), (sources, links)) in by_peer {
        findings.push(unreachable(format!("{name} is unreachable from {}.", nodes(&sources)), &links));
    }
    if !own.members.is_removed {
        findings.extend(own.links.iter().filter_map(|link| missing_report(link, current)));
    }
    findings
}

/// Whether the peer responds to no push because its disk hangs or is slow. Such a disk has its own finding.
fn is_stalled(link: &LinkReport, current: &[&NodeReport]) -> bool {
    current.iter().any(|report| Some(report.node) == link.to && waits_for_its_disk(report))
}

/// Returns the end of the sentence "Node 1 reaches no peer", which says which writes the node still takes.
fn writes_of(report: &NodeReport) -> &'static str {
    use FindingKind::{DiskFull, DiskStalled, Loading, ReadOnly};
    let is_partitioned = report.group.as_ref().is_some_and(|group| group.group_state == GroupState::Partitioned);
    if report.read_only
        || report.members.draining
        || [ReadOnly, DiskFull, DiskStalled, Loading].iter().any(|kind| kind.is_in(report))
    {
        ""
    } else if is_partitioned || report.ordered.is_some_and(|ordered| ordered.needs_majority) {
        ", and still accepts writes outside its ordered databases"
    } else {
        ", and still accepts writes"
    }
}

fn unreachable(message: String, links: &[&LinkReport]) -> Finding {
    let mut peers = Vec::from_iter(links.iter().filter_map(|link| link.to));
    peers.sort_unstable();
    peers.dedup();
    let error = |link: &&LinkReport| Some(format!("The last error for {}: {}.", link.address, link.why.as_ref()?));
    Finding {
        detail: links.iter().find_map(error),
        since_ms: links.iter().filter_map(|link| link.unreachable_since_ms).min(),
        ..Finding::new(FindingKind::Unreachable, peers, message)
    }
}

fn missing_report(link: &LinkReport, current: &[&NodeReport]) -> Option<Finding> {
    if link.unreachable_since_ms.is_some() || current.iter().any(|report| Some(report.node) == link.to) {
        return None;
    }
    let message = format!("{} has sent no recent report.", peer_name(link));
    Some(Finding::new(FindingKind::NoReport, Vec::from_iter(link.to), message))
}

/// Returns the peer's name for the start of a sentence.
fn peer_name(link: &LinkReport) -> String {
    link.to.map_or_else(|| format!("The peer at {}", link.address), |id| format!("Node {id}"))
}
