//! Several nodes: how writes reach them, and the effects of partitions, kills and membership changes.

pub(crate) mod counters;
pub(crate) mod expiry;
pub(crate) mod histories;
pub(crate) mod members;
pub(crate) mod observed;
pub(crate) mod partitions;
pub(crate) mod replication;
pub(crate) mod scenarios;
pub(crate) mod transfer;
pub(crate) mod twins;
