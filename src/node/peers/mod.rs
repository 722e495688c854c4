//! What the node knows of its peers, and the state transfers between them. The crate `replication` makes the calls.

pub(crate) mod catch_up;
pub(crate) mod contacts;
pub(crate) mod peer_backlogs;
pub(crate) mod removed_nodes;
pub(crate) mod state_transfer;
pub(crate) mod versions;
