//! The consensus group. Raft decides which ops of the ordered databases exist, and the replica stores them like any other ops.
//!
//! This crate knows no command and no data type, and has no file, socket or thread. It runs on a [`GroupHost`] and a
//! [`GroupNetwork`], with tokio's clock. So the simulation runs the same code as a node. The library `openraft` implements
//! elections and log replication; [`raft`] adapts its types.
//!
//! The *primary* is the group's Raft leader, and the *client's node* is the node to which a client is connected. A *batch* holds
//! commands of one client. A *bundle* carries several batches to the primary. The *tentative entry* holds the ops that the
//! primary will propose next, which no reader sees yet. A batch is *declined* if none of its commands has run, and *in doubt* if
//! the client's node can't tell whether they have run.
//!
//! # The flow of a write
//!
//! ```text
//! client's node               primary                              other members
//! submit a batch   ------->   run it on the tentative entry
//!                             propose ops and replies   ------->   store the entry, once its dependencies are stored
//!                             commit                    <-------
//! apply, and reply <-------   apply                     ------->   apply
//! ```
//!
//! 1. The client's node gives the batch an id and a term, and sends it to the primary ([`submission`]).
//! 2. The primary runs the batch on the tentative entry, and proposes the ops and the outcome ([`leadership`], [`proposer`]).
//! 3. A member stores the entry only when it has all ops that the batch could read ([`inbound`]).
//! 4. Each member hands the ops of a committed entry to its replica, and waits until they are visible ([`machine`]). Most
//!    members don't wait for a second sync ([`early_apply`]), and restore these ops from their journal after a crash ([`recovery`]).
//! 5. The client's node finds the outcome in that entry. If an entry of a later term comes first, the batch has not run and never
//!    will, so the node may send the batch again ([`open_batches`]).
//!
//! No replica sees an op before its commit, so the uncommitted ops of a deposed primary never reach the data. The Raft log is only
//! a short buffer ([`log`], [`journal`]): a member that is further behind gets the ops by replication.
//!
//! Two nodes that don't reach each other exchange these calls through a peer that reaches both ([`paths`]).
//!
//! With [`GroupOptions::needs_majority`], a quorum is *required*: a partitioned node rejects ordered writes. Otherwise it runs
//! them without a quorum ([`direct`]).
//!
//! # Members
//!
//! Nodes send each other [`reports`] with their state and their *list*: the nodes that they are configured with. A node *lists* a
//! peer if its list has that peer. The [`driver`] applies the [`rules`] to these reports, ten times a second:
//!
//! | question | rule | carried out by |
//! |---|---|---|
//! | form or leave a group? | [`rules::forming`] | [`lifecycle`] |
//! | yield to another group? | [`rules::rivalry`] | [`driver`], [`lifecycle`] |
//! | change the voters? | [`rules::membership`] | [`term`] |
//! | transfer the leadership? | [`rules::transfer`], [`watchdog`] | [`term`] |
//! | what happens to writes without a primary? | [`rules::group_state`], [`rules::side`] | [`direct`] |
//! | what must the operator know? | [`rules::diagnosis`] | [`driver`] |
//!
//! The modules of this crate have no import cycle.

mod compaction;
mod context;
mod direct;
mod driver;
mod early_apply;
mod follower;
mod group;
mod host;
mod inbound;
mod journal;
mod leadership;
mod lifecycle;
mod log;
mod machine;
mod member;
mod open_batches;
mod options;
mod outbound;
mod paths;
mod pipeline;
mod proposal;
mod proposer;
mod raft;
mod recovery;
mod reports;
mod rules;
mod state;
mod submission;
mod tasks;
mod term;
#[cfg(test)]
mod tests;
mod view;
mod watchdog;

pub use group::ConsensusGroup;
pub use host::{CallFailure, GroupHost, GroupNetwork, HostCondition, JournalWrite, ReplicaTask, RunMode};
pub use options::GroupOptions;
pub use proposal::Proposal;
pub use recovery::recover_from_retired_journal;
pub use reports::PeerNews;
pub use view::{GroupView, LeaderId, WriteRoute};
