//! Chooses the *writer* of a side: the node that runs the side's ordered writes without a quorum.
//!
//! A *side* is a set of nodes that reach each other and have no primary. The writer runs their ordered writes as its own ops,
//! without Raft.
//!
//! When a node becomes partitioned, it reports its version vector at that moment to the peers that it still reaches. A node that
//! has all ops that its peers have reported *claims* the role of the writer. Writes run once all nodes of the side support the same
//! claim. A node prefers a claim under which writes have already run, and otherwise supports the claimant with the lowest node id.
//!
//! When a node stops supporting a claim, it waits until its running writes have finished, and then reports its version vector
//! again. The next writer must have the ops of these reported vectors, which include the last ordered write. It need not have any
//! later op, so clients that keep writing to other databases can't delay it.
//!
//! The reported ops that a node still lacks are its *backlog*. If a node finds no writer, and receives no backlog, the
//! [rule for the group state](super::group_state) lets it write by itself.
//!
//! ```text
//! node 0 lacks ops of node 1      1 claims, 0 supports it, and 1 writes. The writes of node 0's clients wait until it has caught up
//! node 0 has caught up            the role stays at 1
//! node 1 stops                    1 withdraws, and reports its ops. 0 claims when it has them
//! two writers meet                the higher one withdraws, and reports its ops. The lower one lacks these, and withdraws, too
//! ```

use std::time::Duration;

use causeway_protocol::causality::{NodeId, VersionVector};
use causeway_protocol::format::group::VoterId;
use causeway_protocol::format::group::reports::{GroupState, SideReport, VoterReport, WriterClaim};
use causeway_protocol::replica::View;

use crate::reports::{MAX_AGE, VoterReports};

/// Whether the nodes that this node still reaches have chosen a writer: the node that runs their ordered writes without a quorum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum SideState {
    #[default]
    NoWriter,
    /// This node can't use a writer yet, but is catching up: it is receiving ops that its peers have reported and that it lacks.
    Backlog,
    Writer(VoterId),
}

/// The work that is in progress on this node.
#[derive(Clone, Copy)]
pub(crate) struct OwnActivity {
    /// Whether all ordered writes that this node runs without a quorum, or has sent to a peer to run that way, have finished.
    pub(crate) is_idle: bool,
    pub(crate) is_receiving_state: bool,
}

#[derive(Default)]
pub(crate) struct SideRule {
    pub(crate) report: Option<SideReport>,
    /// The number for this node's next offer to be the side's writer. Each offer has a new number, so that a peer's support for an
    /// earlier offer does not count for a later one.
    next_number: u64,
    /// The ops that the chosen writer had when this node accepted its offer to be the writer. This node forwards no write to that
    /// writer until it has these ops itself, because the client's reply would have to wait for them.
    awaited: VersionVector,
    /// For how long the node has not been partitioned; `None` while it is partitioned.
    since_partitioned: Option<Duration>,
    /// For how long the node has had a primary.
    led_for: Duration,
    /// This node's version vector at the last call of `update`. A comparison with it shows whether the node is catching up with its
    /// peers. Whenever it does, the node counts as catching up for [`MAX_AGE`] more; `backlog_arrives_for` is what remains of that
    /// time.
    last_vector: VersionVector,
    backlog_arrives_for: Duration,
}

impl SideRule {
    pub(crate) fn update(
        &mut self,
        awake: Duration,
        durable: &View,
        activity: OwnActivity,
        reports: &VoterReports<'_>,
    ) -> SideState {
        let group_state = reports.own.group_state;
        self.led_for = if group_state == GroupState::Led { self.led_for + awake } else { Duration::ZERO };
        self.keep_report(awake, durable, activity.is_idle, group_state);
        let is_without_quorum = group_state == GroupState::WithoutQuorum;
        self.support(is_without_quorum.then(|| self.best_claim(durable, reports)).flatten(), reports);
        let has_advanced =
            is_without_quorum && (activity.is_receiving_state || self.has_received_backlog(durable, reports));
        self.backlog_arrives_for = if has_advanced { MAX_AGE } else { self.backlog_arrives_for.saturating_sub(awake) };
        self.last_vector.clone_from(&durable.vector);
        if !is_without_quorum {
            return SideState::NoWriter;
        }
        // While a peer is still searching for a primary, an election with that peer may succeed. So choose no writer yet.
        let has_searching_peer = reports.peers().any(|peer| peer.group_state == GroupState::Searching);
        match (!has_searching_peer).then(|| self.writer(durable, reports)).flatten() {
            Some(writer) => SideState::Writer(writer),
            None if self.backlog_arrives_for.is_zero() => SideState::NoWriter,
            None => SideState::Backlog,
        }
    }

    /// Whether the node is making progress on its backlog: the ops that its peers have reported and that it lacks. That is the case
    /// if some node wrote an op of the backlog, and this node has received any op of that same node since the last call of
    /// `update`.
    fn has_received_backlog(&self, durable: &View, reports: &VoterReports<'_>) -> bool {
        let has_advanced = |node: NodeId| !durable.vector.entries_of(node).eq(self.last_vector.entries_of(node));
        let mut wanted =
            side_reports(reports).map(|side| &side.needed).chain([&self.awaited]).flat_map(VersionVector::entries);
        wanted.any(|dot| !durable.is_visible(dot) && has_advanced(dot.origin.node))
    }

    /// Whether this node, as a new primary, should wait for the last writes that it or its peers have run without a quorum. The
    /// node waits for at most [`MAX_AGE`], because a peer with such writes may have failed, and a quorum must be able to write
    /// without that peer.
    pub(crate) fn awaits_last_writes(&self, durable: &View, reports: &VoterReports<'_>) -> bool {
        let is_open = |side: &SideReport| side.has_written || !durable.includes(&side.needed);
        !reports.options.needs_majority
            && self.led_for < MAX_AGE
            && side_reports(reports).chain(&self.report).any(is_open)
    }

    /// Creates this node's [`SideReport`] when the node becomes partitioned, and drops it a while after the partition ends. The
    /// report tells the peers which ops they must have before one of them may run ordered writes without a quorum (its field
    /// `needed`). These are the ops that this node had when it became partitioned, or when it last finished writing without a
    /// quorum.
    fn keep_report(&mut self, awake: Duration, durable: &View, is_idle: bool, group_state: GroupState) {
        if !matches!(group_state, GroupState::Partitioned | GroupState::WithoutQuorum) {
            let since = self.since_partitioned.unwrap_or_default() + awake;
            self.since_partitioned = Some(since);
            self.report.take_if(|_| since >= 2 * MAX_AGE);
        } else if self.since_partitioned.take().is_some() || self.report.is_none() {
            self.report.get_or_insert_default().needed = durable.vector.clone();
        }
        if let Some(report) =
            self.report.as_mut().filter(|report| report.has_written && report.supported.is_none() && is_idle)
        {
            report.needed = durable.vector.clone();
            report.has_written = false;
        }
    }

    fn best_claim(&self, durable: &View, reports: &VoterReports<'_>) -> Option<WriterClaim> {
        let own = &reports.own;
        let has_caught_up = side_reports(reports).all(|side| durable.includes(&side.needed));
        let is_fit_enough = own.is_fit || !peers_without_quorum(reports).any(|peer| peer.is_fit);
        let may_claim = has_caught_up && is_fit_enough && !reports.lacks_confirmed_time();

        let own_side = self.report.as_ref().filter(|_| may_claim).map(|side| (own.voter, side));
        let sides =
            peers_without_quorum(reports).filter_map(|peer| Some((peer.voter, peer.side.as_ref()?))).chain(own_side);
        let claiming = sides.filter(|(voter, side)| side.supported.is_some_and(|claim| claim.voter == *voter));
        match claiming.min_by_key(|(voter, side)| (!side.has_written, *voter)) {
            Some((_, side)) => side.supported,
            None => may_claim.then_some(WriterClaim { voter: own.voter, number: self.next_number }),
        }
    }

    fn support(&mut self, claim: Option<WriterClaim>, reports: &VoterReports<'_>) {
        let Some(report) = self.report.as_mut().filter(|report| report.supported != claim) else { return };
        report.supported = claim.filter(|_| !report.has_written);
        self.next_number += 1;
        let claimant = claim.and_then(|claim| reports.report_of(claim.voter));
        let ops =
            claimant.and_then(|claimant| claimant.vector.as_ref().or(claimant.side.as_ref().map(|side| &side.needed)));
        self.awaited = ops.cloned().unwrap_or_default();
    }

    fn writer(&mut self, durable: &View, reports: &VoterReports<'_>) -> Option<VoterId> {
        let report = self.report.as_mut()?;
        let claim = report.supported?;
        let is_unanimous =
            peers_without_quorum(reports).all(|peer| peer.side.as_ref().and_then(|side| side.supported) == Some(claim));
        let claimant = reports.report_of(claim.voter)?;
        let has_begun = claim.voter == reports.own.voter || claimant.side.as_ref()?.has_written;
        report.has_written |= is_unanimous && has_begun;
        (is_unanimous && has_begun && durable.includes(&self.awaited)).then_some(claim.voter)
    }
}

/// Iterates over the peers that this node reaches, and that reach it.
fn linked_peers<'a>(reports: &'a VoterReports<'_>) -> impl Iterator<Item = &'a VoterReport> {
    reports.peers().filter(|peer| peer.has_path_to(reports.options.node))
}

fn peers_without_quorum<'a>(reports: &'a VoterReports<'_>) -> impl Iterator<Item = &'a VoterReport> {
    linked_peers(reports).filter(|peer| peer.group_state == GroupState::WithoutQuorum)
}

/// Iterates over the [`SideReport`]s of the peers that this node reaches and that reach it, directly or through a relay. That
/// includes peers that reject ordered writes because they require a quorum.
fn side_reports<'a>(reports: &'a VoterReports<'_>) -> impl Iterator<Item = &'a SideReport> {
    linked_peers(reports).filter_map(|peer| peer.side.as_ref())
}
