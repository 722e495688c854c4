//! `causeway members`: compares the nodes' member lists in the response of `GET /cluster`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use causeway_client::RawRequest;
use causeway_protocol::members::{MemberList, disagreements};
use clap::Args;
use serde::Deserialize;
use serde_json::{Value, json};

use super::client::NodeClient;
use super::failure::CliError;
use super::nodes::NodeAddresses;
use super::output::{self, BAD, Cell, Table, counted, escaped, shown, styled};
use super::status::age;

/// The pause before the command asks again, if the first response shows a problem. A node refreshes each peer's report at most
/// every 400 ms, so the first response may still describe a peer as it was before a restart.
const SECOND_LOOK_AFTER: Duration = Duration::from_millis(500);

#[derive(Clone, Debug, Args)]
pub struct MembersArgs {
    /// Prints one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    nodes: NodeAddresses,
}

pub(super) async fn run(members: &MembersArgs) -> Result<(), CliError> {
    let client = NodeClient::new(&members.nodes)?;
    let mut cluster: MembersAnswer = client.fetch(&RawRequest::get("/cluster")).await?;
    if !cluster.disagreements().is_empty() || !cluster.never_answered().is_empty() {
        tokio::time::sleep(SECOND_LOOK_AFTER).await;
        cluster = client.fetch(&RawRequest::get("/cluster")).await?;
    }
    let disagreements = cluster.disagreements();
    match members.json {
        true => output::line(cluster.report(&disagreements))?,
        false => output::line(cluster.shown(&disagreements))?,
    }
    let mut problems = Vec::new();
    if !disagreements.is_empty() {
        problems.push(format!("the nodes disagree: {}", counted(disagreements.len() as u64, "difference")));
    }
    problems.extend(cluster.never_answered().iter().map(|node| format!("{node} has never responded")));
    if problems.is_empty() { Ok(()) } else { Err(CliError::Negative(problems.join("; "))) }
}

/// The fields of the response that are about members.
#[derive(Clone, Debug, Deserialize)]
struct MembersAnswer {
    node: u32,
    cluster: String,
    at: String,
    nodes: Vec<MemberNode>,
}

#[derive(Clone, Debug, Deserialize)]
struct MemberNode {
    node: Option<u32>,
    address: Option<String>,
    age_ms: Option<u64>,
    facts: Option<MemberReport>,
}

#[derive(Clone, Debug, Deserialize)]
struct MemberReport {
    version: String,
    removed: BTreeSet<u32>,
    unknown_members: Vec<UnlistedMember>,
    draining: bool,
    ordered: MemberOrdered,
    links: Vec<MemberLink>,
}

#[derive(Clone, Debug, Deserialize)]
struct MemberOrdered {
    group: Option<MemberGroup>,
}

#[derive(Clone, Debug, Deserialize)]
struct MemberGroup {
    obstacle: Option<String>,
}

#[derive(Clone, Debug, Deserialize)]
struct UnlistedMember {
    node: u32,
}

#[derive(Clone, Debug, Deserialize)]
struct MemberLink {
    to: Option<u32>,
    address: String,
}

impl MemberNode {
    /// Returns the node's list: itself and its peers. A peer whose id is unknown appears by its address. Returns `None`
    /// if the node has never reported its list.
    fn list(&self) -> Option<Vec<String>> {
        let facts = self.facts.as_ref()?;
        let named: BTreeSet<u32> = self.node.into_iter().chain(facts.links.iter().filter_map(|link| link.to)).collect();
        let unnamed = facts.links.iter().filter(|link| link.to.is_none()).map(|link| shown(&link.address));
        Some(named.iter().map(u32::to_string).chain(unnamed).collect())
    }

    fn member_list(&self) -> Option<MemberList> {
        Some(MemberList {
            node: self.node?,
            peers: self.facts.as_ref()?.links.iter().map(|link| link.to).collect(),
            removed: self.removed()?.clone(),
            unknown: self.unknown()?.into_iter().collect(),
        })
    }

    fn removed(&self) -> Option<&BTreeSet<u32>> {
        Some(&self.facts.as_ref()?.removed)
    }

    fn unknown(&self) -> Option<Vec<u32>> {
        Some(self.facts.as_ref()?.unknown_members.iter().map(|unknown| unknown.node).collect())
    }

    /// Returns why the node can't join the Raft group of its ordered databases, if it reports a reason.
    fn obstacle(&self) -> Option<String> {
        let group = self.facts.as_ref()?.ordered.group.as_ref()?;
        Some(format!("node {}: {}", self.node?, escaped(group.obstacle.as_ref()?)))
    }

    fn json(&self) -> Value {
        json!({
            "node": self.node,
            "address": self.address,
            "age_ms": self.age_ms,
            "members": self.list(),
            "removed": self.removed(),
            "unknown_members": self.unknown(),
            "draining": self.facts.as_ref().map(|facts| facts.draining),
            "version": self.facts.as_ref().map(|facts| &facts.version),
        })
    }
}

impl MembersAnswer {
    /// Returns one row for each node in the queried node's list of members, then one for each node that only other nodes know.
    fn rows(&self) -> Vec<MemberNode> {
        let mut rows = self.nodes.clone();
        let mut others: BTreeMap<u32, Option<String>> = BTreeMap::new();
        for facts in self.nodes.iter().filter_map(|node| node.facts.as_ref()) {
            others.extend(facts.links.iter().filter_map(|link| Some((link.to?, Some(link.address.clone())))));
            for unknown in &facts.unknown_members {
                others.entry(unknown.node).or_default();
            }
        }
        let known: BTreeSet<u32> = self.nodes.iter().filter_map(|node| node.node).collect();
        let others = others.into_iter().filter(|(id, _)| !known.contains(id));
        rows.extend(others.map(|(id, address)| MemberNode { node: Some(id), address, age_ms: None, facts: None }));
        rows
    }

    /// Returns one sentence for each disagreement.
    fn disagreements(&self) -> Vec<String> {
        let lists = Vec::from_iter(self.nodes.iter().filter_map(MemberNode::member_list));
        let mut found = disagreements(&lists);
        found.extend(self.nodes.iter().filter_map(MemberNode::obstacle));
        found
    }

    /// Returns the members from which the queried node has no report. Each is named by its id, or else by its address.
    fn never_answered(&self) -> Vec<String> {
        let name = |node: &MemberNode| match node.node {
            Some(id) => format!("node {id}"),
            None => shown(node.address.as_deref().unwrap_or("?")),
        };
        self.nodes.iter().filter(|node| node.facts.is_none()).map(name).collect()
    }

    /// Returns a table of the nodes, and the disagreements.
    fn shown(&self, disagreements: &[String]) -> String {
        let mut table =
            Table::new(&["NODE", "LIST", "REMOVED", "UNKNOWN", "DRAINING", "VERSION", "REPORTED", "ADDRESS"]);
        for row in self.rows() {
            let fact = |fact: Option<String>| Cell::from(fact.unwrap_or_else(|| "?".to_owned()));
            let draining = row.facts.as_ref().map(|facts| facts.draining);
            table.row(vec![
                row.node.map_or("?".to_owned(), |node| node.to_string()).into(),
                fact(row.list().map(|list| list.join(","))),
                fact(row.removed().map(ids)),
                fact(row.unknown().as_ref().map(ids)),
                match draining {
                    Some(true) => styled("yes", BAD),
                    told => fact(told.map(|_| "no".to_owned())),
                },
                fact(row.facts.as_ref().map(|facts| shown(&facts.version))),
                age(row.age_ms).into(),
                row.address.as_deref().map_or("-".to_owned(), shown).into(),
            ]);
        }
        let head = format!("cluster '{}' as node {} knows it, {}", shown(&self.cluster), self.node, shown(&self.at));
        let verdict = match disagreements {
            [] => "nodes agree, according to their last reports".to_owned(),
            some => format!("nodes disagree:\n  {}", some.join("\n  ")),
        };
        format!("{head}\n\n{table}\n\n{verdict}")
    }

    /// Returns the table and the disagreements as JSON.
    fn report(&self, disagreements: &[String]) -> Value {
        let nodes: Vec<Value> = self.rows().iter().map(MemberNode::json).collect();
        json!({"node": self.node, "cluster": self.cluster, "at": self.at, "nodes": nodes, "disagreements": disagreements})
    }
}

/// Returns the ids separated by commas, or `-` if there are none.
fn ids<'a>(ids: impl IntoIterator<Item = &'a u32>) -> String {
    let ids: Vec<String> = ids.into_iter().map(u32::to_string).collect();
    if ids.is_empty() { "-".to_owned() } else { ids.join(",") }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn node(id: u32, peers: &[u32], removed: &[u32], unknown: &[u32]) -> Value {
        let links = peers.iter().map(|to| json!({"to": to, "address": format!("http://node{to}:7000")}));
        let heard = |id: &u32| json!({"node": id, "heard": "2026-11-24T14:10:00.000Z"});
        json!({
            "node": id, "address": (id != 0).then(|| format!("http://node{id}:7000")), "age_ms": 20, "facts": {
                "version": "0.1.0", "removed": removed, "draining": id == 1, "ordered": {},
                "unknown_members": unknown.iter().map(heard).collect::<Vec<_>>(),
                "links": links.collect::<Vec<_>>(),
            },
        })
    }

    fn cluster(nodes: &[Value]) -> MembersAnswer {
        let cluster = json!({"node": 0, "cluster": "causeway", "at": "2026-11-24T14:10:00.000Z", "nodes": nodes});
        serde_json::from_value(cluster).unwrap()
    }

    #[test]
    fn nodes_with_one_list_agree() {
        let cluster = cluster(&[node(0, &[1], &[2], &[]), node(1, &[0], &[2], &[])]);
        let disagreements = cluster.disagreements();
        assert!(disagreements.is_empty(), "{disagreements:?}");
        let text = anstream::adapter::strip_str(&cluster.shown(&disagreements)).to_string();
        let lines: Vec<String> =
            text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        assert_eq!(lines[2], "NODE LIST REMOVED UNKNOWN DRAINING VERSION REPORTED ADDRESS");
        assert_eq!(lines[3], "0 0,1 2 - no 0.1.0 now -");
        assert_eq!(lines[4], "1 0,1 2 - yes 0.1.0 now http://node1:7000");
        assert_eq!(lines.last().unwrap(), "nodes agree, according to their last reports");
    }

    #[test]
    fn every_disagreement_is_reported() {
        let cluster =
            cluster(&[node(0, &[1, 2], &[4], &[3, 5]), node(1, &[0, 2, 3], &[], &[]), node(2, &[0, 1, 4], &[], &[])]);
        assert_eq!(
            cluster.disagreements(),
            [
                "nodes 0 and 2 do not list 3, node 1 does",
                "nodes 0 and 1 do not list 4, node 2 does",
                "node 0 names 4 as removed, and it is still listed",
                "node 0 hears 5, and nobody lists it",
            ]
        );
        let report = cluster.report(&[]);
        assert_eq!(report["nodes"][3]["node"], 3, "known to others only: {report}");
        assert_eq!(report["nodes"][3]["members"], Value::Null);
        assert_eq!(report["nodes"][0]["members"], json!(["0", "1", "2"]));
    }

    #[test]
    fn a_missing_report_is_no_disagreement() {
        let silent = json!({"node": null, "address": "http://node2:7000", "age_ms": null, "facts": null});
        let mut own = node(0, &[1], &[], &[]);
        own["facts"]["links"].as_array_mut().unwrap().push(json!({"to": null, "address": "http://node2:7000"}));
        let cluster = cluster(&[own, node(1, &[0], &[], &[]), silent]);
        assert!(cluster.disagreements().is_empty());
        assert_eq!(cluster.never_answered(), ["http://node2:7000"]);
        assert!(cluster.shown(&[]).contains("0,1,http://node2:7000"));
    }
}
