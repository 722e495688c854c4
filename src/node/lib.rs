//! A running node: the one owner of a [`Replica`](causeway_protocol::replica::Replica) and its storage.
//!
//! The *owner* takes commands, passes them to the replica and carries out the replica's effects. The owner waits for the disk only
//! to read key states that were not [loaded](DiskReads) for it. The *committer* makes staged writes durable. Two threads, the
//! [writers](owner::writers), take turns in both roles. Writes that arrive during one commit go into the next, so commits grow with
//! the load. The owner sends replies in one batch to each thread that serves requests ([`deliver_replies`]). `http`, `redis` and
//! `replication` use the node through [`NodeHandle`] and the components that it hands out; telemetry, metrics and `status` watch it
//! through [`Observer`].
//!
//! Each module imports only those above it in this table, and never through the re-exports of this file.
//!
//! | module | content |
//! |---|---|
//! | [`clock`], [`glob`], [`observer`] | small parts that need no node |
//! | [`limits`] | permits, the disk reserve, the read pool |
//! | [`channels`] | commands to the owner, its replies, and its views |
//! | [`events`] | messages, keyspace notifications, blocked clients |
//! | [`caches`] | the size of cache databases, and the choice of keys to evict |
//! | [`peers`] | contacts, versions, catching up, state transfers |
//! | [`admission`] | why a write or a push waits, or is rejected |
//! | [`service`] | health, draining, roles, ordered writes |
//! | [`owner`] | the owner, the committer, and their threads |
//! | [`handle`] | [`NodeHandle`], transactions, backups |
//! | [`workers`] | expiry, tombstones, eviction, deferred syncs |
//! | [`mod@start`] | builds all of these |
//!
//! Promises: a write is acknowledged only when it is durable; the published view never runs ahead of the disk, except in
//! [`caches`] and for ops that the Raft journal has; there are limits on what waits ([`AdmissionLimit`]) and on how full writes
//! make the disk ([`DiskReserveReached`]).
//! This crate must not know HTTP, sockets or telemetry.

mod admission;
mod caches;
mod channels;
mod clock;
mod events;
mod glob;
mod handle;
mod limits;
mod observer;
mod owner;
mod peers;
mod service;
mod start;
#[cfg(test)]
mod tests;
mod workers;

pub use admission::{Draining, SubmitError, WriteBlock};
pub use caches::{CacheFull, Caches};
pub use causeway_consensus::{ConsensusGroup, Proposal, RunMode};
pub use causeway_protocol::format::role::{ClientAddress, OrderedSettings, SentinelDemand};
pub use causeway_protocol::roles::{Directory, Fitness, ListedPeer};
pub use channels::replies::{ReplyBatches, ReplySender, deliver_replies};
pub use channels::views::{ContextNotReached, OriginGap, Views};
pub use clock::wall_now;
pub use events::keyspace_events::KeyspaceEvents;
pub use events::messages::{KeyChanges, MessageOutlet, MessageSink};
pub use events::waiters::{KeyWaiters, WaitTarget, Waiter};
pub use glob::{Glob, PatternTooLong};
pub use handle::backups::UndoOutcome;
pub use handle::key_counts::KeyCounter;
pub use handle::transaction::{KeyReader, TransactionOp, TransactionWrite};
pub use handle::{ConfiguredMembers, NodeHandle, PushError};
pub use limits::disk_reads::{DiskReads, KeyPart, MAX_LOADED_RECORDS, POOL_READ_BYTES, ReadPoolFull, WantedRecord};
pub use limits::disk_reserve::{DiskReserveReached, Growth};
pub use limits::permits::{AdmissionLimit, Overloaded, Permit, RequestQueue};
pub use observer::{NoObserver, NodeIncident, Observer, ObserverPair, PushAttempt};
pub use owner::writers::TRANSACTION_STACK_BYTES;
pub use peers::catch_up::{CatchUp, StalledJoin};
pub use peers::contacts::{BootId, Contacts, PeerTraffic, peer_name};
pub use peers::removed_nodes::NodeRemoved;
pub use peers::state_transfer::{TransferProgress, TransferTotals, Transfers};
pub use peers::versions::{OlderPeer, unreadable_for};
pub use service::draining::{DrainProgress, PeerBehind};
pub use service::health::{NodeHealth, ServiceState};
pub use service::loading::Loading;
pub use service::ordering::{BatchRunner, OrderRefusal, OrderedWrite, OrderedWrites};
pub use service::roles::Roles;
pub use start::{NodeOptions, RunningNode, start};
pub use workers::spawn_workers;
