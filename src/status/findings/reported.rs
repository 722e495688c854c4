//! The symptoms that follow from the ordinary fields of a node report.

use causeway_protocol::causality::WallMs;
use causeway_protocol::format::group::reports::{GroupState, GroupStatus};
use causeway_protocol::format::report::{LinkReport, NodeReport, Symptom};

use super::FindingKind;

/// Replication lags if a write has waited longer than this for a reachable peer.
const MAX_LAG_MS: u64 = 10_000;
/// The text of the symptom for damaged keys. [`own`](super::own) adds a symptom with the same text and the name of a key, so that
/// the two merge into one finding.
pub(super) const DAMAGED_KEYS: &str = "stored keys are damaged";

/// Returns the symptoms that a report's fields show. `made` is the time of the report, by the clock of the reporting node.
pub(super) fn symptoms(report: &NodeReport, made: WallMs) -> Vec<Symptom> {
    let node = report.node;
    let members = &report.members;
    let mut symptoms = Vec::new();
    if members.draining {
        symptoms.push(FindingKind::Draining.at(node, "a drain has begun"));
    }
    if report.read_only {
        symptoms.push(FindingKind::ReadOnly.at(node, "a write to the disk has failed"));
    }
    if let Some(damage) = report.damage {
        let text = if damage.keys { DAMAGED_KEYS } else { "the op log is damaged" };
        symptoms.push(FindingKind::Damage.at(node, text));
    }
    if let Some(transfer) = report.incoming_transfer {
        let text = format!("a state transfer from node {} is in progress", transfer.peer);
        symptoms.push(Symptom { since_ms: Some(transfer.began_ms), ..FindingKind::CatchingUp.at(node, text) });
    }
    for id in &report.duplicate_ids {
        symptoms.push(FindingKind::DuplicateId.at(*id, "two running processes have the same id"));
    }
    // The links and the group of a removed node fail because of its removal, so they get no symptoms of their own.
    if !members.is_removed {
        symptoms.extend(report.links.iter().filter_map(|link| lag(link, made)));
        symptoms.extend(report.group.iter().flat_map(|group| of_group(node, group)));
    }
    symptoms
}

fn lag(link: &LinkReport, made: WallMs) -> Option<Symptom> {
    let has_other_finding = link.unreachable_since_ms.is_some() || link.state_transfer.is_some();
    if has_other_finding || made.0.saturating_sub(link.oldest_waiting_ms?) <= MAX_LAG_MS {
        return None;
    }
    let cause = link.why.as_ref().map_or(String::new(), |why| format!(": {why}"));
    let text = format!("writes are missing that are over {} s old, although the link is up{cause}", MAX_LAG_MS / 1_000);
    Some(Symptom { since_ms: link.oldest_waiting_ms, ..FindingKind::ReplicationLags.at(link.to?, text) })
}

fn of_group(node: u32, group: &GroupStatus) -> Vec<Symptom> {
    let of_group_state = match group.group_state {
        // `Searching` is not a symptom, because it lasts at most six seconds. The node then either has a primary, or is in another
        // group state.
        GroupState::Led | GroupState::Alone | GroupState::Searching => None,
        GroupState::Partitioned => Some(FindingKind::NoMajority.at(node, "the ordered databases have no primary")),
        GroupState::WithoutQuorum => {
            Some(FindingKind::WritingWithoutQuorum.at(node, "ordered writes run without a quorum"))
        }
        GroupState::Unordered => {
            Some(FindingKind::Unordered.at(node, "no Raft group orders the writes to ordered databases yet"))
        }
    };
    let obstacle = group.obstacle.iter().map(|text| FindingKind::GroupBlocked.at(node, text));
    let warnings = group.warnings.iter().map(|text| FindingKind::GroupAtRisk.at(node, text));
    of_group_state.into_iter().chain(obstacle).chain(warnings).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_lags_after_ten_seconds_unless_it_is_down() {
        let link = LinkReport { to: Some(2), oldest_waiting_ms: Some(1_000), ..LinkReport::default() };
        assert_eq!(lag(&link, WallMs(11_000)), None);
        assert_eq!(lag(&link, WallMs(11_001)).map(|symptom| symptom.node), Some(2));
        assert_eq!(lag(&LinkReport { unreachable_since_ms: Some(1), ..link }, WallMs(11_001)), None);
    }
}
