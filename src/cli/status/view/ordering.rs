//! The lines about the primary and the ordered databases.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::{StatusAnswer, StatusNode, StatusReport, name};
use crate::output::{BAD, WAITING, counted, shown};

const ALL_DATABASES: usize = 16;

#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct StatusOrdered {
    databases: Vec<u32>,
    majority: bool,
    two_primaries: Option<StatusTwoPrimaries>,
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
        lines.extend(self.nodes.iter().filter_map(two_primaries));
        lines
    }

    fn current_reports(&self) -> impl Iterator<Item = (u32, &StatusReport)> {
        self.nodes.iter().filter(|node| !self.is_old(node)).filter_map(|node| node.node.zip(node.facts.as_ref()))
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

fn two_primaries(node: &StatusNode) -> Option<String> {
    let report = node.facts.as_ref()?.ordered.two_primaries.as_ref()?;
    Some(format!(
        "{WAITING}two primaries have written ({}): node {} got {}, most recently those from {} to {}{WAITING:#}",
        nodes(&report.nodes),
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
