//! The consensus group: Raft decides which ops of the ordered databases exist, and the replica holds them like any others.
//!
//! This crate knows no command and no data type, and has no file, socket or thread. It runs on a [`GroupHost`] and a
//! [`GroupNetwork`], with tokio's clock. So the simulation runs the same code as a node. The library `openraft` has the
//! elections and the log; [`raft`] adapts its types.
//!
//! # The way of a write
//!
//! ```text
//! client's node               primary                              other members
//! submit a batch   ------->   run it on a draft
//!                             propose ops and replies   ------->   store the entry, once its dependencies are stored
//!                             commit                    <-------
//! apply, and reply <-------   apply                     ------->   apply
//! ```
//!
//! 1. The client's node names the batch and the term, and sends it to the primary ([`submission`]).
//! 2. The primary runs it on a private draft, and proposes an entry with the ops and the outcome ([`leadership`], [`proposer`]).
//! 3. A member stores the entry only when it has all ops that the batch could read ([`inbound`]).
//! 4. Each member hands the ops of a committed entry to its replica, and waits until they are durable ([`machine`]).
//! 5. The client's node finds the outcome in that entry. If an entry of a later term comes first, the batch has not run and never
//!    will, so the node may send it again ([`open_batches`]).
//!
//! No replica sees an op before its commit, so nothing merges late. The log is only a short buffer ([`log`], [`journal`]): a
//! member that is further behind gets the ops by replication.
//!
//! # Members
//!
//! Nodes tell each other their configured lists and their state ([`roll_call`]). The [`driver`] decides from these reports,
//! ten times a second: whether to form a group ([`forming`]), how to change its voters ([`members`]), whether the primary must
//! give way ([`watchdog`]), and what becomes of writes without a primary ([`standing`], [`direct`]).

mod context;
mod direct;
mod driver;
mod forming;
mod group;
mod host;
mod inbound;
mod journal;
mod leadership;
mod log;
mod machine;
mod members;
mod open_batches;
mod outbound;
mod proposer;
mod raft;
mod roll_call;
mod seat;
mod standing;
mod steering;
mod submission;
mod watchdog;

pub use context::{GroupOptions, GroupView};
pub use group::ConsensusGroup;
pub use host::{CallFailure, GroupHost, GroupNetwork, HostCondition, JournalWrite, ReplicaTask, RunMode};
pub use proposer::Proposal;
pub use roll_call::PeerNews;
pub use standing::{Primacy, WriteRoute};
