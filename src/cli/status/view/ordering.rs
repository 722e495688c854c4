//! The lines about the primary, the ordered databases and their consensus group.

use std::collections::BTreeMap;

use causeway_protocol::format::group::reports::Standing;
use serde::Deserialize;

use super::{StatusAnswer, StatusNode, StatusReport, name};
use crate::output::{BAD, WAITING, counted, escaped, shown};

const ALL_DATABASES: usize = 16;

#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct StatusOrdered {
    databases: Vec<u32>,
    majority: bool,
    two_primaries: Option<StatusTwoPrimaries>,
    group: Option<StatusGroup>,
    apart: Option<StatusApart>,
}

#[derive(Clone, Debug, Deserialize)]
struct StatusGroup {
    standing: String,
    primary: Option<u32>,
    term: u64,
    voters: Vec<u32>,
    learners: Vec<u32>,
    lagging: Vec<u32>,
    obstacle: Option<String>,
    #[serde(default)]
    warnings: Vec<String>,
}

#[derive(Clone, Debug, Deserialize)]
struct StatusApart {
    writes: u64,
    first_written: String,
    last_written: String,
}

#[derive(Clone, Debug, Deserialize)]
struct StatusTwoPrimaries {
    writes: u64,
    nodes: Vec<u32>,
    first_written: String,
    last_written: String,
}

impl StatusOrdered {
    fn settings(&self) -> String {
        let databases = match self.databases.len() {
            0 => return "none".to_owned(),
            ALL_DATABASES => "all".to_owned(),
            _ => list(&self.databases),
        };
        format!("{databases} (writes need {} majority)", if self.majority { "a" } else { "no" })
    }
}

impl StatusGroup {
    fn is(&self, standing: Standing) -> bool {
        self.standing == standing.name()
    }

    fn members(&self) -> Vec<String> {
        let mut lines = vec![format!("voters: {} (term {})", nodes(&self.voters), self.term)];
        if !self.learners.is_empty() {
            lines.push(format!("not voting yet: {}", nodes(&self.learners)));
        }
        // Without a primary, no member keeps up with one.
        if self.is(Standing::Led) && !self.lagging.is_empty() {
            lines.push(format!("{WAITING}lagging or away: {}{WAITING:#}", nodes(&self.lagging)));
        }
        lines
    }
}

impl StatusAnswer {
    /// Returns no lines for a cluster that has neither a primary nor ordered databases.
    pub(super) fn ordering(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if self.current_reports().any(|(_, report)| report.primary.is_some() || !report.ordered.databases.is_empty()) {
            let primary =
                |report: &StatusReport| report.primary.map_or("none".to_owned(), |node| format!("node {node}"));
            lines.push(self.compare("primary", primary));
            lines.push(self.compare("ordered databases", |report| report.ordered.settings()));
        }
        lines.extend(self.best_informed_group().into_iter().flat_map(StatusGroup::members));
        lines.extend(Standing::ALL.into_iter().filter_map(|standing| self.nodes_in(standing)));
        for (node, group) in self.current_groups() {
            lines.extend(group.obstacle.iter().map(|text| format!("{BAD}node {node}: {}{BAD:#}", escaped(text))));
            lines.extend(
                group.warnings.iter().map(|text| format!("{WAITING}node {node}: {}{WAITING:#}", escaped(text))),
            );
        }
        lines.extend(self.nodes.iter().filter_map(apart_writes));
        lines.extend(self.nodes.iter().filter_map(two_primaries));
        lines
    }

    fn current_reports(&self) -> impl Iterator<Item = (u32, &StatusReport)> {
        self.nodes.iter().filter(|node| !self.is_old(node)).filter_map(|node| node.node.zip(node.facts.as_ref()))
    }

    fn current_groups(&self) -> impl Iterator<Item = (u32, &StatusGroup)> {
        self.current_reports().filter_map(|(node, report)| Some((node, report.ordered.group.as_ref()?)))
    }

    /// Returns the group as its primary reports it, or else as the member that is nearest to that.
    fn best_informed_group(&self) -> Option<&StatusGroup> {
        let members = self.current_groups().filter(|(_, group)| !group.voters.is_empty());
        let best =
            members.max_by_key(|(node, group)| (group.is(Standing::Led), group.term, group.primary == Some(*node)));
        best.map(|(_, group)| group)
    }

    /// Returns the line about the nodes with this standing, unless there are none, or all is well with them.
    fn nodes_in(&self, standing: Standing) -> Option<String> {
        let (style, meaning) = match standing {
            Standing::Led | Standing::Alone => return None,
            Standing::Searching => (WAITING, "looking for a primary; ordered writes wait"),
            Standing::CutOff => (BAD, "CUT OFF from the majority; ordered writes are refused"),
            Standing::Apart => (BAD, "writing APART from the majority; ids, locks and jobs can repeat"),
            Standing::Unordered => (WAITING, "writes are UNORDERED until all nodes have CAUSEWAY_REDIS_ORDERED"),
            Standing::Upgrading => {
                (WAITING, "upgrading; writes are ordered as in release 0.4.0 until all nodes have a newer one")
            }
        };
        let ids = Vec::from_iter(self.current_groups().filter(|(_, group)| group.is(standing)).map(|(node, _)| node));
        (!ids.is_empty()).then(|| format!("{style}{}: {meaning}{style:#}", nodes(&ids)))
    }

    /// Shows the value on which all nodes agree, or else each value with its nodes.
    fn compare(&self, label: &str, value_of: fn(&StatusReport) -> String) -> String {
        let mut groups = BTreeMap::<String, Vec<u32>>::new();
        for (node, report) in self.current_reports() {
            groups.entry(value_of(report)).or_default().push(node);
        }
        if let [value] = Vec::from_iter(groups.keys())[..] {
            return format!("{label}: {value}");
        }
        let values: Vec<String> = groups.iter().map(|(value, ids)| format!("{value} at {}", nodes(ids))).collect();
        format!("{BAD}{label}: the nodes DIFFER: {}{BAD:#}", values.join("; "))
    }
}

fn apart_writes(node: &StatusNode) -> Option<String> {
    let apart = node.facts.as_ref()?.ordered.apart.as_ref()?;
    Some(format!(
        "{WAITING}node {} has run {} apart, most recently from {} to {}; its log names the keys{WAITING:#}",
        name(node.node),
        counted(apart.writes, "write"),
        shown(&apart.first_written),
        shown(&apart.last_written),
    ))
}

fn two_primaries(node: &StatusNode) -> Option<String> {
    let report = node.facts.as_ref()?.ordered.two_primaries.as_ref()?;
    // The report does not name the primary of a majority.
    let primaries = match &report.nodes[..] {
        [] => String::new(),
        [only] => format!(" (one was node {only})"),
        several => format!(" ({})", nodes(several)),
    };
    Some(format!(
        "{WAITING}two primaries have written{primaries}: node {} got {}, most recently those from {} to {}{WAITING:#}",
        name(node.node),
        counted(report.writes, "concurrent write"),
        shown(&report.first_written),
        shown(&report.last_written),
    ))
}

fn nodes(ids: &[u32]) -> String {
    format!("{} {}", if ids.len() == 1 { "node" } else { "nodes" }, list(ids))
}

fn list(numbers: &[u32]) -> String {
    numbers.iter().map(u32::to_string).collect::<Vec<_>>().join(", ")
}
