//! Turns node reports into findings: merges the equal symptoms of several nodes, and compares the reports. Has no I/O.

use std::collections::{BTreeMap, BTreeSet};

use causeway_protocol::causality::WallMs;
use causeway_protocol::format::group::reports::GroupState;
use causeway_protocol::format::report::{NodeReport, Symptom};
use causeway_protocol::members::{MemberList, disagreements, nodes};

use super::{Finding, FindingKind, MAX_REPORT_AGE, add_key, reported, unreachable, waits_for_its_disk};

pub const SHARDS_SETTING: &str = "CAUSEWAY_REDIS_SHARDS";

/// Returns the findings that follow from the reports. `current` has `own` and the reports of the peers that this node reaches, in
/// the order of their ids.
pub(super) fn judge(own: &NodeReport, current: &[&NodeReport], now: WallMs) -> Vec<Finding> {
    let mut symptoms = Vec::new();
    let mut lists = Vec::new();
    for report in current {
        let made = report.usage.map_or(now, |usage| WallMs(usage.measured_ms));
        symptoms.extend(report.symptoms.iter().cloned());
        symptoms.extend(reported::symptoms(report, made));
        lists.extend((!report.members.is_removed).then(|| member_list(report, made)));
    }
    let mut findings = unreachable::findings(own, current);
    symptoms.retain(|symptom| !is_consequence(symptom, current, &findings));
    findings.extend(merge(&symptoms));
    findings.extend(differing_members(&lists));
    findings.extend(differing_settings(own, current));
    findings.extend(differing_maps(current));
    findings.extend(several_primaries(current));
    let versions = Vec::from_iter(current.iter().map(|report| (report.node, report.version.clone())));
    findings.extend(difference(FindingKind::VersionsDiffer, "The release", &versions));
    findings
}

/// Whether the symptom is only the consequence of another finding, which already names the cause and the remedy.
fn is_consequence(symptom: &Symptom, current: &[&NodeReport], of_links: &[Finding]) -> bool {
    let report = current.iter().find(|report| report.node == symptom.node);
    let is_unreachable =
        |finding: &Finding| finding.kind == FindingKind::Unreachable && finding.nodes.contains(&symptom.node);
    let must_lag = |report: &&NodeReport| {
        report.incoming_transfer.is_some() || report.members.is_removed || waits_for_its_disk(report)
    };
    // A slow disk at any node explains lag at the others: that node's writes and heartbeats wait for its disk, so they are already
    // old when it sends them.
    let has_slow_disk = current.iter().any(|report| FindingKind::DiskSlow.is_in(report));
    match FindingKind::of(symptom) {
        Some(FindingKind::ReplicationLags | FindingKind::VoterLags) if has_slow_disk => true,
        Some(FindingKind::ReplicationLags) => report.is_some_and(must_lag),
        Some(FindingKind::VoterLags) => report.is_some_and(must_lag) || of_links.iter().any(is_unreachable),
        // A finding about an unreachable node already explains why a node writes without a quorum.
        Some(FindingKind::WritingWithoutQuorum) => {
            of_links.iter().any(|finding| finding.kind == FindingKind::Unreachable)
        }
        Some(FindingKind::CatchUpStalled) => report.is_some_and(|report| report.members.is_removed),
        _ => false,
    }
}

fn merge(symptoms: &[Symptom]) -> Vec<Finding> {
    let mut groups = BTreeMap::<_, Vec<&Symptom>>::new();
    for symptom in symptoms {
        // Skips unknown kinds, which a peer with a newer release may send. `VersionsDiffer` reports the difference of releases.
        if let Some(kind) = FindingKind::of(symptom) {
            groups.entry((kind, symptom.database, &symptom.text)).or_default().push(symptom);
        }
    }
    let mut findings = Vec::new();
    for ((kind, database, text), group) in groups {
        let ids = Vec::from_iter(BTreeSet::from_iter(group.iter().map(|symptom| symptom.node)));
        let message = match database {
            Some(database) => format!("In database {database} at {}, {text}.", nodes(&ids)),
            None => format!("At {}, {text}.", nodes(&ids)),
        };
        let mut keys = Vec::new();
        for key in group.iter().flat_map(|symptom| &symptom.keys) {
            add_key(&mut keys, key);
        }
        let counts = group.iter().filter_map(|symptom| symptom.count);
        let count = match kind {
            // Several nodes notice the same event, so a sum would count it more than once.
            FindingKind::DuplicateDeliveries | FindingKind::LostUpdates | FindingKind::ConcurrentOrderedWrites => {
                counts.max()
            }
            _ => counts.reduce(u64::saturating_add),
        };
        let since_ms = group.iter().filter_map(|symptom| symptom.since_ms).min();
        findings.push(Finding { database, keys, count, since_ms, ..Finding::new(kind, ids, message) });
    }
    findings
}

fn member_list(report: &NodeReport, made: WallMs) -> MemberList {
    let members = &report.members;
    // `unknown` has the nodes that have pushed to the reporting node, although they are not in its list of members. Only those
    // heard recently count, because a node remembers them until its own restart, even if they were stopped long ago.
    let recent_ms = made.0.saturating_sub(MAX_REPORT_AGE.as_millis() as u64);
    let running = members.unknown.iter().filter(|unknown| unknown.heard_ms >= recent_ms);
    MemberList {
        node: report.node,
        peers: report.links.iter().map(|link| link.to).collect(),
        removed: members.removed.iter().copied().collect(),
        unknown: running.map(|unknown| unknown.node).collect(),
    }
}

fn differing_members(lists: &[MemberList]) -> Option<Finding> {
    let clauses = disagreements(lists);
    if clauses.is_empty() {
        return None;
    }
    let message = format!("The lists of members differ: {}.", clauses.join("; "));
    Some(Finding::new(FindingKind::MembersDiffer, lists.iter().map(|list| list.node).collect(), message))
}

fn differing_settings(own: &NodeReport, current: &[&NodeReport]) -> Vec<Finding> {
    let mut groups = current.iter().filter_map(|report| report.group.as_ref());
    let is_unordered = groups.any(|group| group.group_state == GroupState::Unordered);
    let mut by_name = BTreeMap::<&str, Vec<(u32, String)>>::new();
    for report in current {
        let mut add = |name, value| by_name.entry(name).or_default().push((report.node, value));
        add("CAUSEWAY_REDIS_CACHE", databases(report.cache.map_or(0, |cache| cache.configured)));
        // Release 0.8.0 has no ordered databases by default. Don't report that as a difference of settings: the remedy is to
        // upgrade that node, as the findings `Unordered` and `VersionsDiffer` say.
        let awaits_upgrade = is_unordered && report.ordered.is_none() && report.version != own.version;
        if !report.is_http_only && !awaits_upgrade {
            add("CAUSEWAY_REDIS_ORDERED", databases(report.ordered.map_or(0, |ordered| ordered.databases)));
        }
        if let Some(ordered) = report.ordered {
            add("CAUSEWAY_REDIS_ORDERED_MAJORITY", u8::from(ordered.needs_majority).to_string());
        }
        for (name, value) in report.settings.iter().filter(|(name, _)| *name != SHARDS_SETTING) {
            add(name, value.clone());
        }
    }
    let mut findings = Vec::new();
    for (name, values) in by_name {
        let Some(mut finding) = difference(FindingKind::SettingsDiffer, name, &values) else { continue };
        finding.message += match name {
            "CAUSEWAY_REDIS_CACHE" => " Nothing is evicted from a database until all nodes name it.",
            "CAUSEWAY_REDIS_CACHE_MAX_BYTES" => " The largest limit counts.",
            "CAUSEWAY_REDIS_ORDERED" | "CAUSEWAY_REDIS_ORDERED_MAJORITY" => " Ids, locks and jobs can repeat.",
            _ => "",
        };
        findings.push(finding);
    }
    findings
}

fn differing_maps(current: &[&NodeReport]) -> Option<Finding> {
    let map_of = |report: &NodeReport| report.settings.get(SHARDS_SETTING).map_or("none", String::as_str).to_owned();
    let maps = Vec::from_iter(current.iter().map(|report| (report.node, map_of(report))));
    difference(FindingKind::ShardMapsDiffer, SHARDS_SETTING, &maps)
}

/// Formats a set of databases in the syntax of the settings.
fn databases(bits: u16) -> String {
    let numbers = (0..u16::BITS).filter(|number| bits >> number & 1 == 1);
    match bits {
        0 => "none".to_owned(),
        u16::MAX => "all".to_owned(),
        _ => Vec::from_iter(numbers.map(|number| number.to_string())).join(","),
    }
}

/// Returns a finding unless all nodes have the same value.
fn difference(kind: FindingKind, subject: &str, values: &[(u32, String)]) -> Option<Finding> {
    let mut by_value = BTreeMap::<&str, Vec<u32>>::new();
    for (node, value) in values {
        by_value.entry(value).or_default().push(*node);
    }
    if by_value.len() < 2 {
        return None;
    }
    let listed = Vec::from_iter(by_value.iter().map(|(value, ids)| format!("{value} at {}", nodes(ids))));
    let message = format!("{subject} differs: {}.", listed.join("; "));
    Some(Finding::new(kind, values.iter().map(|(node, _)| *node).collect(), message))
}

fn several_primaries(current: &[&NodeReport]) -> Option<Finding> {
    let primaries = current.iter().filter(|report| report.primary == Some(report.node) && !is_deposed(report, current));
    let ids = Vec::from_iter(primaries.map(|report| report.node));
    let message = format!("Each of the {} acts as the primary.", nodes(&ids));
    (ids.len() > 1).then(|| Finding::new(FindingKind::TwoPrimaries, ids, message))
}

/// Whether a node that calls itself the primary has lost the quorum of its group. It then commits nothing, or writes without a
/// quorum.
fn is_deposed(report: &NodeReport, current: &[&NodeReport]) -> bool {
    let Some(group) = &report.group else { return false };
    let mut others = current.iter().filter_map(|other| other.group.as_ref());
    match group.group_state {
        GroupState::Searching | GroupState::Partitioned | GroupState::WithoutQuorum => true,
        GroupState::Led => others.any(|other| other.voters == group.voters && other.term > group.term),
        GroupState::Unordered | GroupState::Alone => false,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use causeway_protocol::format::group::reports::GroupStatus;
    use causeway_protocol::format::report::{LinkReport, TransferReport};
    use causeway_protocol::format::role::OrderedSettings;

    use super::*;

    #[test]
    fn default_of_an_older_release_is_no_difference_of_settings() {
        let link_to = |node| vec![LinkReport { to: Some(node), ..LinkReport::default() }];
        let own = NodeReport {
            version: "0.9.0".to_owned(),
            ordered: Some(OrderedSettings { databases: u16::MAX, needs_majority: false }),
            group: Some(GroupStatus { group_state: GroupState::Unordered, ..GroupStatus::default() }),
            links: link_to(1),
            ..NodeReport::default()
        };
        for (version, cause) in [("0.8.0", FindingKind::VersionsDiffer), ("0.9.0", FindingKind::SettingsDiffer)] {
            let peer = NodeReport { node: 1, version: version.to_owned(), links: link_to(0), ..NodeReport::default() };
            let findings = judge(&own, &[&own, &peer], WallMs(0));
            assert_eq!(Vec::from_iter(findings.iter().map(|finding| finding.kind)), [FindingKind::Unordered, cause]);
        }
    }

    #[test]
    fn state_transfer_explains_only_the_lag_of_its_receiver() {
        let lagging = |to| LinkReport { to: Some(to), oldest_waiting_ms: Some(0), ..LinkReport::default() };
        let own = NodeReport { node: 0, links: vec![lagging(1), lagging(2)], ..NodeReport::default() };
        let sender = NodeReport { node: 1, ..NodeReport::default() };
        let transfer = TransferReport { peer: 1, began_ms: 0, keys: 0, bytes: 0, all_keys: 1, left_ms: None };
        let receiver = NodeReport { node: 2, incoming_transfer: Some(transfer), ..NodeReport::default() };

        let findings = judge(&own, &[&own, &sender, &receiver], WallMs(60_000));
        let nodes_with = |kind| findings.iter().find(|finding| finding.kind == kind).unwrap().nodes.clone();
        assert_eq!(nodes_with(FindingKind::CatchingUp), [2]);
        assert_eq!(nodes_with(FindingKind::ReplicationLags), [1]);
    }
}
