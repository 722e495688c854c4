//! Nodes in containers, packages, and upgrades from the last release.

pub(crate) mod compose;
pub(crate) mod packaging;
pub(crate) mod sites;
pub(crate) mod swarm;
pub(crate) mod upgrade;
