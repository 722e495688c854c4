//! Shows the response of `GET /cluster` as tables. Has no I/O.

mod ordering;

use std::fmt;
use std::time::Duration;

use ordering::StatusOrdered;
use serde::Deserialize;

use crate::output::{BAD, Cell, GOOD, Table, WAITING, counted, escaped, shown, styled};

/// A node report of this age is stale: if the node were reachable, there would be a newer one.
const OLD_MS: u64 = 5_000;

/// The fields of the response that are shown.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct StatusAnswer {
    node: u32,
    cluster: String,
    at: String,
    backup: StatusBackup,
    nodes: Vec<StatusNode>,
}

#[derive(Clone, Debug, Deserialize)]
struct StatusBackup {
    horizon: Option<String>,
    age_ms: Option<u64>,
    max_age_ms: Option<u64>,
}

impl StatusBackup {
    /// Describes the progress of the continuous backup. Returns `None` if no backup is known or expected.
    fn shown(&self) -> Option<String> {
        match &self.horizon {
            Some(horizon) => Some(format!("has the writes up to {} ({})", shown(horizon), age(self.age_ms))),
            None => self.max_age_ms.map(|_| "unknown, no backup agent has reported".to_owned()),
        }
    }
}

#[derive(Clone, Debug, Deserialize)]
struct StatusNode {
    node: Option<u32>,
    address: Option<String>,
    #[serde(rename = "self")]
    is_self: bool,
    age_ms: Option<u64>,
    facts: Option<StatusReport>,
}

#[derive(Clone, Debug, Deserialize)]
struct StatusReport {
    version: String,
    keys: u64,
    conflicts: u64,
    disk_bytes: u64,
    read_only: bool,
    twins: Vec<u32>,
    draining: bool,
    is_removed: bool,
    primary: Option<u32>,
    ordered: StatusOrdered,
    waiting_requests: u64,
    delivery_buffer: u64,
    catching_up: Option<StatusTransfer>,
    links: Vec<StatusLink>,
}

/// A state transfer between two nodes.
#[derive(Clone, Debug, Deserialize)]
struct StatusTransfer {
    peer: u32,
    keys: u64,
    all_keys: u64,
    left_seconds: Option<f64>,
}

impl StatusTransfer {
    /// Returns the progress of the state transfer.
    fn shown(&self) -> String {
        // Show at most 99 %, because `all_keys` is only an estimate.
        let percent = (self.keys * 100).checked_div(self.all_keys).unwrap_or(0).min(99);
        let left = self.left_seconds.and_then(|left| Duration::try_from_secs_f64(left).ok());
        left.map_or(format!("{percent} %"), |left| format!("{percent} %, {} left", duration(left)))
    }
}

#[derive(Clone, Debug, Deserialize)]
struct StatusLink {
    to: Option<u32>,
    address: Option<String>,
    away_since: Option<String>,
    why: Option<String>,
    heard: Option<String>,
    ops_to_ship: u64,
    bytes_to_ship: u64,
    oldest_waiting: Option<String>,
    state_transfer: Option<StatusTransfer>,
    latency_ms: Option<StatusLatency>,
}

#[derive(Clone, Debug, Deserialize)]
struct StatusLatency {
    p50: f64,
    p99: f64,
}

impl fmt::Display for StatusAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "cluster '{}' as node {} knows it, {}\n", shown(&self.cluster), self.node, self.at)?;
        write!(f, "{}\n\n{}", self.nodes(), self.links())?;
        if let Some(lines) = self.ordering() {
            write!(f, "\n\n{lines}")?;
        }
        if let Some(progress) = self.backup.shown() {
            write!(f, "\n\ncontinuous backup: {progress}")?;
        }
        Ok(())
    }
}

impl StatusAnswer {
    fn nodes(&self) -> Table {
        let head = [
            "NODE",
            "STATE",
            "VERSION",
            "KEYS",
            "CONFLICTS",
            "DISK",
            "AWAITING EARLIER",
            "AWAITING DISK",
            "REPORTED",
            "ADDRESS",
        ];
        let mut table = Table::new(&head);
        for node in &self.nodes {
            let fact = |fact: fn(&StatusReport) -> String| Cell::from(node.facts.as_ref().map_or("-".to_owned(), fact));
            let address = node.address.as_deref().unwrap_or(if node.is_self { "(this one)" } else { "-" });
            table.row(vec![
                name(node.node).into(),
                self.node_state(node),
                fact(|facts| shown(&facts.version)),
                fact(|facts| facts.keys.to_string()),
                fact(|facts| facts.conflicts.to_string()),
                fact(|facts| bytes(facts.disk_bytes)),
                fact(|facts| counted(facts.delivery_buffer, "write")),
                fact(|facts| facts.waiting_requests.to_string()),
                age(node.age_ms).into(),
                shown(address).into(),
            ]);
        }
        table
    }

    /// Returns the state of a node as the queried node knows it.
    fn node_state(&self, node: &StatusNode) -> Cell {
        match (&node.facts, self.link_to(node)) {
            _ if self.has_duplicate_id(node) => styled("duplicate id", BAD),
            (_, Some(StatusLink { away_since: Some(since), .. })) => self.unreachable(since),
            (Some(facts), _) if facts.is_removed => styled("removed", BAD),
            (Some(facts), _) if facts.read_only => styled("read-only", BAD),
            (Some(facts), _) if facts.draining => styled("draining", WAITING),
            (_, None) if !node.is_self => styled("unknown", WAITING),
            (Some(StatusReport { catching_up: Some(transfer), .. }), _) => {
                styled(format!("catching up from {}, {}", transfer.peer, transfer.shown()), WAITING)
            }
            _ => styled("up", GOOD),
        }
    }

    /// Whether any node reports that two running processes have this node's id.
    fn has_duplicate_id(&self, node: &StatusNode) -> bool {
        let heard = self.nodes.iter().filter(|other| !self.is_old(other)).filter_map(|other| other.facts.as_ref());
        node.node.is_some_and(|id| heard.into_iter().any(|facts| facts.twins.contains(&id)))
    }

    fn own_report(&self) -> Option<&StatusReport> {
        self.nodes.iter().find(|node| node.is_self)?.facts.as_ref()
    }

    /// Returns the link from the queried node to `node`.
    fn link_to(&self, node: &StatusNode) -> Option<&StatusLink> {
        let own = self.own_report().filter(|_| !node.is_self)?;
        own.links.iter().find(|link| link.address == node.address || (link.to.is_some() && link.to == node.node))
    }

    /// Whether the node's report is stale, for example because the node is unreachable.
    fn is_old(&self, node: &StatusNode) -> bool {
        self.link_to(node).is_some_and(|link| link.away_since.is_some()) || node.age_ms.is_none_or(|ms| ms >= OLD_MS)
    }

    fn links(&self) -> Table {
        let head = ["FROM", "TO", "STATE", "UNDELIVERED", "OLDEST", "LATENCY p50 / p99", "REPORTED", "WHY"];
        let mut table = Table::new(&head);
        for (node, facts) in self.nodes.iter().filter_map(|node| Some((node, node.facts.as_ref()?))) {
            for link in &facts.links {
                let waiting = match (&link.state_transfer, link.ops_to_ship) {
                    (Some(transfer), _) => styled(format!("state transfer, {}", transfer.shown()), WAITING),
                    (None, 0) => Cell::from("-"),
                    (None, ops) => styled(format!("{}, {}", counted(ops, "write"), bytes(link.bytes_to_ship)), WAITING),
                };
                let oldest = link.oldest_waiting.as_ref().map(|at| self.since(at));
                let latency = link.latency_ms.as_ref().map(|ms| format!("{:.1} / {:.1} ms", ms.p50, ms.p99));
                table.row(vec![
                    name(node.node).into(),
                    name(link.to).into(),
                    self.link_state(node, link),
                    waiting,
                    oldest.unwrap_or("-".to_owned()).into(),
                    latency.unwrap_or("-".to_owned()).into(),
                    age(node.age_ms).into(),
                    link.why.as_deref().map_or(String::new(), escaped).into(),
                ]);
            }
        }
        table
    }

    fn link_state(&self, from: &StatusNode, link: &StatusLink) -> Cell {
        match (&link.away_since, &link.heard) {
            (Some(since), _) => self.unreachable(since),
            (None, None) => styled("not heard yet", WAITING),
            (None, Some(_)) if self.is_old(from) => styled("was up", WAITING),
            (None, Some(_)) if self.is_unreachable_in_reverse(from, link) => styled("up, one way", WAITING),
            (None, Some(_)) => styled("up", GOOD),
        }
    }

    /// Whether the link in the other direction is known to be down.
    fn is_unreachable_in_reverse(&self, from: &StatusNode, link: &StatusLink) -> bool {
        let other = self.nodes.iter().find(|node| node.node.is_some() && node.node == link.to);
        let other = other.filter(|other| !self.is_old(other));
        let back = other.and_then(|other| other.facts.as_ref()?.links.iter().find(|back| back.to == from.node));
        back.is_some_and(|back| back.away_since.is_some())
    }

    fn unreachable(&self, since: &str) -> Cell {
        styled(format!("unreachable {}", self.since(since)), BAD)
    }

    /// Returns how long ago a time was, by the clock of the queried node.
    fn since(&self, time: &str) -> String {
        elapsed(time, &self.at).unwrap_or_else(|| format!("since {}", shown(time)))
    }
}

/// Returns the time between two timestamps, if both are valid.
pub(super) fn elapsed(since: &str, now: &str) -> Option<String> {
    let since = humantime::parse_rfc3339(since).ok()?;
    let now = humantime::parse_rfc3339(now).ok()?;
    // `since` may be later than `now`, because the clock of another node may be ahead.
    Some(duration(now.duration_since(since).unwrap_or_default()))
}

fn name(node: Option<u32>) -> String {
    node.map_or("?".to_owned(), |node| node.to_string())
}

/// Returns the age of a report.
pub(crate) fn age(age_ms: Option<u64>) -> String {
    match age_ms {
        None => "never".to_owned(),
        Some(..1_000) => "now".to_owned(),
        Some(ms) => format!("{} ago", duration(Duration::from_millis(ms))),
    }
}

fn duration(duration: Duration) -> String {
    match duration.as_secs() {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} min", seconds / 60),
        seconds @ ..172_800 => format!("{} h", seconds / 3_600),
        seconds => format!("{} d", seconds / 86_400),
    }
}

fn bytes(bytes: u64) -> String {
    let mut scaled = bytes as f64;
    let mut shown = format!("{bytes} B");
    for unit in ["KiB", "MiB", "GiB"] {
        if scaled < 1_024.0 {
            break;
        }
        scaled /= 1_024.0;
        shown = format!("{scaled:.1} {unit}");
    }
    shown
}

#[cfg(test)]
mod tests;
