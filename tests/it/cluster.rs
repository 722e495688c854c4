//! Several nodes: how writes reach them, and the effects of partitions, kills and membership changes.

mod cluster_ids;
mod compression;
mod fence;
mod loading;
mod members;
mod observed;
mod partitions;
mod replication;
mod transfer;
