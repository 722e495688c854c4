//! Compares the nodes' lists of members, for the findings and for `causeway members`.

use std::collections::BTreeSet;

/// The members of the cluster, as one node reports them.
#[derive(Clone, Debug, Default)]
pub struct MemberList {
    pub node: u32,
    /// The id of each configured peer; `None` if the node knows only its address.
    pub peers: Vec<Option<u32>>,
    /// The ids that its settings name as removed.
    pub removed: BTreeSet<u32>,
    /// The nodes that have pushed to this node, although it does not list them.
    pub unknown: BTreeSet<u32>,
}

impl MemberList {
    fn has(&self, id: u32) -> bool {
        self.node == id || self.peers.contains(&Some(id))
    }

    /// Whether the list certainly lacks `id`. A peer whose id is unknown could have any id.
    fn lacks(&self, id: u32) -> bool {
        !self.has(id) && self.peers.iter().all(Option::is_some)
    }

    fn ids(&self) -> impl Iterator<Item = u32> {
        self.peers.iter().flatten().chain(&self.removed).chain(&self.unknown).copied().chain([self.node])
    }
}

/// Returns a clause for each disagreement, such as "node 0 does not list 3, node 1 does".
pub fn disagreements(lists: &[MemberList]) -> Vec<String> {
    let nodes_where = |holds: &dyn Fn(&MemberList) -> bool| {
        Vec::from_iter(lists.iter().filter(|list| holds(list)).map(|list| list.node))
    };
    let mut found = Vec::new();
    for id in BTreeSet::from_iter(lists.iter().flat_map(MemberList::ids)) {
        let listing = nodes_where(&|list| list.has(id));
        let lacking = nodes_where(&|list| list.lacks(id));
        let removing = nodes_where(&|list| list.removed.contains(&id));
        let hearing = nodes_where(&|list| list.unknown.contains(&id));
        if !listing.is_empty() && !lacking.is_empty() {
            found.push(format!(
                "{} not list {id}, {}",
                with_verb(&lacking, "does", "do"),
                with_verb(&listing, "does", "do")
            ));
        }
        if listing.is_empty() && !hearing.is_empty() {
            found.push(format!("{} {id}, and nobody lists it", with_verb(&hearing, "hears", "hear")));
        }
        if !listing.is_empty() && !removing.is_empty() {
            found.push(format!("{} {id} as removed, and it is still listed", with_verb(&removing, "names", "name")));
        }
    }
    found
}

/// Returns a phrase such as "node 1" or "nodes 0, 1 and 2".
pub fn nodes(ids: &[u32]) -> String {
    match ids {
        [] => "no node".to_owned(),
        [id] => format!("node {id}"),
        [first @ .., last] => {
            format!("nodes {} and {last}", Vec::from_iter(first.iter().map(u32::to_string)).join(", "))
        }
    }
}

fn with_verb(ids: &[u32], singular: &str, plural: &str) -> String {
    format!("{} {}", nodes(ids), if ids.len() == 1 { singular } else { plural })
}
