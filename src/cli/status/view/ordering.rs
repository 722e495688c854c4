//! The lines of `causeway status` about the ordered databases and their Raft group.

use causeway_protocol::format::group::reports::GroupState;
use causeway_protocol::members::nodes;
use causeway_protocol::types::key_name::DATABASES;
use serde::Deserialize;

use super::{StatusAnswer, StatusNode};

#[derive(Clone, Debug, Deserialize)]
pub(super) struct StatusOrdered {
    databases: Vec<u32>,
    majority: bool,
    group: Option<StatusGroup>,
}

#[derive(Clone, Debug, Deserialize)]
struct StatusGroup {
    standing: String,
    primary: Option<u32>,
    term: u64,
    voters: Vec<u32>,
    learners: Vec<u32>,
}

impl StatusOrdered {
    fn settings(&self) -> String {
        let databases = match &self.databases[..] {
            [only] => format!("database {only}"),
            all if all.len() == DATABASES.len() => "all databases".to_owned(),
            several => format!("databases {}", Vec::from_iter(several.iter().map(u32::to_string)).join(", ")),
        };
        format!("{databases} (writes need {} quorum)", if self.majority { "a" } else { "no" })
    }
}

impl StatusNode {
    fn group(&self) -> Option<&StatusGroup> {
        self.facts.as_ref()?.ordered.group.as_ref().filter(|group| !group.voters.is_empty())
    }
}

impl StatusAnswer {
    /// Returns the lines about the ordered databases, or `None` if the queried node has none.
    pub(super) fn ordering(&self) -> Option<String> {
        let own = self.own_report().filter(|own| !own.ordered.databases.is_empty())?;
        // A node that is alone needs no Raft group, and runs all writes itself. So show it as the primary, even if its report names
        // none.
        let is_alone = own.ordered.group.as_ref().is_some_and(|group| group.standing == GroupState::Alone.name());
        let primary =
            own.primary.or(is_alone.then_some(self.node)).map_or("none".to_owned(), |node| format!("node {node}"));
        let mut lines = vec![format!("ordered: {}", own.ordered.settings()), format!("primary: {primary}")];
        if let Some(group) = self.best_informed_group() {
            lines.push(format!("voters: {} (term {})", nodes(&group.voters), group.term));
            if !group.learners.is_empty() {
                lines.push(format!("not voting yet: {}", nodes(&group.learners)));
            }
        }
        Some(lines.join("\n"))
    }

    /// Returns the Raft group as the best-informed node describes it. Stale reports are ignored. The criteria are, in this order:
    /// the node has a primary; its term is the highest; it is the primary itself.
    fn best_informed_group(&self) -> Option<&StatusGroup> {
        let rank = |node: &&StatusNode| {
            node.group().map(|group| (group.standing == GroupState::Led.name(), group.term, group.primary == node.node))
        };
        self.nodes.iter().filter(|node| !self.is_old(node)).max_by_key(rank)?.group()
    }
}
