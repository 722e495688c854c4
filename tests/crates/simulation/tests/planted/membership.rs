//! The bugs that schedules with new, wiped and foreign nodes must find.

use crate::bugs::{Bug, bug};

const LOADING: &str = "src/protocol/replica/loading.rs";
const CLUSTER_ID: &str = "src/protocol/replica/cluster_id.rs";

pub(crate) const MEMBERSHIP_BUGS: &[Bug] = &[
    bug("loading-peer-ends-the-loading", LOADING).replace("is_some_and(|peer| «!peer.is_loading»)", "peer.number > 0"),
    bug("first-start-without-all-peers", LOADING)
        .replace("= «has_all_peers» &&", "self.links.peer_states().next().is_some()"),
    bug("cluster-ids-are-ignored", CLUSTER_ID).replace("return «own == theirs»", "true"),
    bug("histories-are-ignored", CLUSTER_ID).replace("«!has_ops» ||", "true"),
    bug("restored-node-adopts-from-a-push", CLUSTER_ID).replace("if «!self.options.is_restored» {", "true"),
    bug("id-is-made-without-all-members", CLUSTER_ID).replace("«peer.is_some_and(agrees)»", "peer.is_none_or(agrees)"),
    bug("each-member-makes-an-id", CLUSTER_ID).replace("«members.first() == Some(&self.options.node)»", "true"),
];
