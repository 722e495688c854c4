//! Whether and where the node serves clients: its health, its drain, the Sentinel roles, and the route of ordered writes.

pub(crate) mod draining;
pub(crate) mod health;
pub(crate) mod loading;
pub(crate) mod ordering;
pub(crate) mod roles;
pub(crate) mod without_quorum;
