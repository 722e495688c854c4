//! Several nodes: how writes reach them, and the effects of partitions, kills and membership changes.

mod compression;
mod members;
mod observed;
mod partitions;
mod replication;
mod transfer;
