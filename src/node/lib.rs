//! A running node: the one owner of a [`Replica`](causeway_protocol::replica::Replica) and its storage.
//!
//! The *owner* takes commands, passes them to the replica and carries out its effects; it waits for the disk only to read
//! key states that were not [loaded](DiskReads) for it. The *committer* makes staged writes durable. Two threads, the [`writers`], take turns in both roles. Writes
//! that arrive during one commit go into the next, so commits grow with the load. The owner sends replies in
//! one batch to each thread that serves requests ([`deliver_replies`]). `http`, `redis` and `replication` use the node
//! through [`NodeHandle`] and the components that it hands out; telemetry and metrics watch it through [`Observer`].
//!
//! Promises: a write is answered only when it is durable; the published view never runs ahead of the disk, except
//! in [`caches`]; there are limits on what waits ([`AdmissionLimit`]) and on how full writes make the disk ([`DiskReserveReached`]). This crate
//! must not know HTTP, sockets or telemetry.

mod accept_times;
mod admission;
mod apart;
mod backlog;
mod backups;
mod caches;
mod catch_up;
mod chunks;
mod clock;
mod command;
mod committer;
mod contacts;
mod disk_reads;
mod disk_reserve;
mod draining;
mod expiry;
mod gathering;
mod glob;
mod handle;
mod health;
mod inbox;
mod key_counts;
mod key_warnings;
mod keyspace_events;
mod loading;
mod membership;
mod messages;
mod observer;
mod ordering;
mod ordering_setup;
mod owner;
mod peer_backlogs;
mod permits;
mod recent_deletes;
mod removed_nodes;
mod replies;
mod roles;
mod start;
mod state_transfer;
mod sweeping;
#[cfg(test)]
mod tests;
mod tombstone_queue;
mod tombstones;
mod transaction;
mod trimming;
mod versions;
mod views;
mod waiters;
mod workers;
mod writers;

pub use admission::{Draining, SubmitError};
pub use backups::UndoOutcome;
pub use caches::{CacheFull, Caches};
pub use catch_up::{CatchUp, StalledJoin};
pub use causeway_consensus::{ConsensusGroup, Proposal, RunMode};
pub use causeway_protocol::format::role::{ClientAddress, OrderedSettings, SentinelDemand};
pub use causeway_protocol::roles::{Directory, ListedPeer};
pub use clock::wall_now;
pub use contacts::{BootId, Contacts, PeerTraffic, peer_name};
pub use disk_reads::{DiskReads, KeyPart, MAX_LOADED_RECORDS, POOL_READ_BYTES, ReadPoolFull, WantedRecord};
pub use disk_reserve::{DiskReserveReached, Growth};
pub use draining::{DrainProgress, PeerBehind};
pub use glob::{Glob, PatternTooLong};
pub use handle::{ConfiguredMembers, NodeHandle, PushError};
pub use health::{NodeHealth, ServiceState};
pub use key_counts::KeyCounter;
pub use keyspace_events::KeyspaceEvents;
pub use loading::Loading;
pub use messages::{KeyChanges, MessageOutlet, MessageSink};
pub use observer::{NoObserver, NodeIncident, Observer, ObserverPair, PushAttempt};
pub use ordering::{BatchRunner, OrderRefusal, OrderedWrite, OrderedWrites};
pub use permits::{AdmissionLimit, Overloaded, Permit, RequestQueue};
pub use removed_nodes::NodeRemoved;
pub use replies::deliver_replies;
pub use roles::Roles;
pub use start::{NodeOptions, RunningNode, start};
pub use state_transfer::{TransferProgress, TransferTotals, Transfers};
pub use transaction::{KeyReader, TransactionOp, TransactionWrite};
pub use versions::{OlderPeer, unreadable_for};
pub use views::{ContextNotReached, OriginGap, Views};
pub use waiters::{KeyWaiters, WaitTarget, Waiter};
pub use workers::spawn_workers;
pub use writers::TRANSACTION_STACK_BYTES;
