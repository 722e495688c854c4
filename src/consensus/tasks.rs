//! Starts and stops the tasks of a [member](crate::member), and does its periodic work. Ten times a second (a *tick* of the
//! [driver](crate::driver)), the member does the work of a [leader](crate::term) or of a [follower](crate::follower), and
//! [compacts](crate::compaction) Raft's log. A tick never waits for `openraft`.

use std::collections::BTreeSet;
use std::sync::Arc;

use causeway_protocol::causality::NodeId;
use causeway_protocol::format::group::VoterId;
use causeway_protocol::format::group::journal::JournalRecord;
use causeway_protocol::format::group::reports::{GroupPosition, GroupStatus, VoterReport};
use openraft::{Instant as _, RaftMetrics, ServerState};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::compaction::LogCompaction;
use crate::context::{FRESH, GroupContext};
use crate::follower::FollowerProgress;
use crate::member::{RaftFailure, RaftMember};
use crate::raft::{self, RaftTypes};
use crate::reports::{MAX_AGE, VoterReports};
use crate::rules::forming;
use crate::rules::membership::Membership;
use crate::state::MemberState;
use crate::submission;
use crate::term::{LedTerm, UNREACHED_FOR};
use crate::view::LeaderId;
use crate::watchdog::REST;

/// The state of this node in its group. The [driver](crate::driver), the task that applies the group's rules, gets it ten times a
/// second.
#[derive(Default)]
pub(crate) struct MemberStatus {
    pub(crate) position: Option<GroupPosition>,
    pub(crate) voters: Option<Vec<Vec<VoterId>>>,
    pub(crate) has_primary: bool,
    /// The primary, if this node keeps up with it.
    pub(crate) followed: Option<LeaderId>,
    /// Whether this node has stopped waiting to become a voter: it is one already, or it is not among the intended voters.
    pub(crate) is_settled: bool,
    pub(crate) is_resting: bool,
    pub(crate) has_hung_disk: bool,
    /// A primary that has recently failed to respond when this node sent it a bundle of forwarded writes.
    pub(crate) unanswered: Option<LeaderId>,
    pub(crate) forgotten_voters: Vec<NodeId>,
    /// The status that operators see. Only the primary, the term and the members are set; the [driver](crate::driver) adds the
    /// other fields.
    pub(crate) group: GroupStatus,
}

pub(crate) struct MemberTasks {
    pub(crate) member: Arc<RaftMember>,
    journal_writer: JoinHandle<()>,
    bundle_sender: JoinHandle<()>,
    led: Option<LedTerm>,
    /// When this node last began a leadership transfer. For a while after that, the node does not campaign: if the transfer failed,
    /// it would be elected again at once. `None` if the other voters have no quorum without this node.
    stepped_down: Option<Instant>,
    quorum: QuorumContact,
    follower: FollowerProgress,
    compaction: LogCompaction,
    began: Instant,
    /// The voters as last logged, so that the node logs only changes.
    voters: Vec<VoterId>,
}

impl MemberTasks {
    pub(crate) async fn start(context: &Arc<GroupContext>, stored: JournalRecord) -> Result<Self, RaftFailure> {
        let (waiting, batches) = mpsc::unbounded_channel();
        let member = Arc::new(RaftMember::start(context.clone(), stored, waiting).await?);
        let state = member.state.clone();
        Ok(Self {
            journal_writer: tokio::spawn(async move { state.journal.keep_writing(&*state.context.host).await }),
            bundle_sender: tokio::spawn(submission::keep_sending(member.clone(), batches)),
            member,
            led: None,
            stepped_down: None,
            quorum: QuorumContact::default(),
            follower: FollowerProgress::default(),
            compaction: LogCompaction::new(),
            began: Instant::now(),
            voters: Vec::new(),
        })
    }

    /// Stops all tasks, and returns the final state of the journal, including the entries that were not applied or not synced.
    pub(crate) async fn stop(self) -> JournalRecord {
        let Self { member, journal_writer, bundle_sender, led, .. } = self;
        drop(led);
        bundle_sender.abort();
        member.state.has_ended.send_replace(true);
        member.state.open.give_up();
        let _ = member.raft.shutdown().await;
        member.state.journal.close();
        let _ = journal_writer.await;
        member.state.journal.log.lock().take_record(true)
    }

    pub(crate) async fn tick(&mut self, reports: &VoterReports<'_>) -> Result<MemberStatus, RaftFailure> {
        let member = self.member.clone();
        let metrics = member.metrics()?;
        let members = raft::members(metrics.membership_config.membership());
        let membership = Membership { group: member.state.group, members: &members, reports };
        let takes_batches = self.lead(&membership, &metrics).await;
        self.allow_campaigns(reports);
        self.tick_early_apply(&reports.own);
        self.compaction.tick(&member).await;
        member.state.kept.drop_old();
        self.log_voters();

        let mut status = self.describe(&membership, &metrics);
        if takes_batches {
            status.has_primary = true;
            status.followed = Some(LeaderId { term: metrics.current_term, voter: member.state.own });
            status.group.primary = Some(member.state.own.node);
        } else if let Some(primary) = self.follower.tick(&member, reports, metrics.current_term) {
            status.has_primary = primary.is_usable;
            status.followed = primary.is_followed.then_some(primary.leader);
            status.group.primary = Some(primary.leader.voter.node);
        }
        Ok(status)
    }

    /// Does a leader's work for one tick, if Raft has elected this node. Returns whether this node is the primary and accepts
    /// batches.
    async fn lead(&mut self, membership: &Membership<'_>, metrics: &RaftMetrics<RaftTypes>) -> bool {
        let state = &self.member.state;
        let is_leader = metrics.state == ServerState::Leader;
        let has_majority = is_leader && self.quorum.has_majority(metrics);
        let is_read_only = state.context.replica_view().read_only;
        self.led.iter_mut().for_each(|led| led.watch_commits(metrics.local_committed.map(raft::entry_id)));
        let sickness =
            state.watchdog.check(&state.journal, is_read_only, has_majority, membership.has_other_majority());
        self.led.take_if(|led| !is_leader || led.term != metrics.current_term);
        state.watchdog.set_deposed(self.led.as_ref().is_some_and(LedTerm::has_transfer_failed));
        if !is_leader {
            return false;
        }
        let led = self.led.get_or_insert_with(|| LedTerm::begin(self.member.clone(), metrics.current_term));
        led.start_proposer();
        if led.transfer(membership, sickness).await {
            self.stepped_down = membership.has_other_majority().then(Instant::now);
        }
        led.change_members(membership);
        led.set_open(has_majority && state.may_lead() && membership.has_best_time())
    }

    /// Decides whether this node may [apply entries early](crate::early_apply). Makes the store sync those that it has applied early,
    /// so that the journal can drop them.
    fn tick_early_apply(&self, own: &VoterReport) {
        let MemberState { context, journal, open, .. } = &*self.member.state;
        // A node that is stopping applies none early, or its next start would have to recover the entries in flight.
        let is_allowed = own.allows_early_apply && !own.is_stopping && context.peers.lock().allow_early_apply();
        journal.allow_early_apply(is_allowed.then_some(open.sender));
        let view = context.replica_view();
        let mut log = journal.log.lock();
        log.record_synced(&view);
        if log.synced.last != log.applied.last {
            context.host.sync();
        }
    }

    fn allow_campaigns(&mut self, reports: &VoterReports<'_>) {
        let member = &self.member;
        let has_successor = |since: Instant| member.contact().is_some_and(|contact| contact.at > since);
        self.stepped_down.take_if(|since| since.elapsed() >= REST || has_successor(*since));
        let may_campaign = member.state.may_lead() && !reports.own.is_stopping && self.stepped_down.is_none();
        member.raft.runtime_config().elect(may_campaign);
    }

    fn log_voters(&mut self) {
        if let [voters] = &self.member.state.journal.log.lock().applied.members.voters[..]
            && *voters != self.voters
        {
            self.voters.clone_from(voters);
            let ids: Vec<_> = voters.iter().map(|voter| voter.node.to_string()).collect();
            tracing::info!("the voters of the ordered databases are the nodes {}", ids.join(", "));
        }
    }

    /// Returns the member's status. The caller sets the fields about the primary.
    fn describe(&self, membership: &Membership<'_>, metrics: &RaftMetrics<RaftTypes>) -> MemberStatus {
        let state = &self.member.state;
        let log = state.journal.log.lock();
        let last = log.last().max(log.applied.last);
        let is_doomed = if last.is_none() {
            // The inviter is the member that called this node into the group. Just after the join, the inviter's last report may
            // predate the invitation, and wrongly show the inviter in no group. So wait until that report has expired.
            self.began.elapsed() > MAX_AGE && forming::is_inviter_lost(membership.reports, log.inviter, state.group)
        } else {
            membership.is_doomed(last)
        };
        let is_voter =
            self.voters.contains(&state.own) && metrics.membership_config == metrics.committed_membership_config;
        let term = log.applied.last.map_or(0, |last| last.term);
        // The first metrics of `openraft` after a start have no members, so fall back on the members in the journal.
        let known = if membership.members.voters.is_empty() { &log.applied.members } else { membership.members };
        let voters = Some(known.voters.clone());
        drop(log);
        let unanswered = self.member.unanswered.lock().filter(|(_, at)| at.elapsed() < 2 * UNREACHED_FOR);
        MemberStatus {
            position: Some(GroupPosition { id: state.group, last, is_doomed }),
            voters,
            is_settled: is_voter || !membership.goal().contains(&state.own.node),
            is_resting: state.watchdog.is_resting(),
            has_hung_disk: state.journal.is_hung(),
            unanswered: unanswered.map(|(leader, _)| leader),
            forgotten_voters: membership.forgotten_voters(),
            group: GroupStatus {
                term,
                voters: nodes(membership.members.voters.iter().flatten().copied()),
                learners: nodes(membership.learners()),
                lagging: nodes(membership.all().filter(|member| !membership.is_current(*member))),
                ..GroupStatus::default()
            },
            ..MemberStatus::default()
        }
    }
}

/// The leader's last call that a quorum has acknowledged within [`FRESH`]: when the leader sent it, and when the leader saw the
/// acknowledgements.
#[derive(Default)]
struct QuorumContact(Option<(SentAt, Instant)>);

type SentAt = openraft::metrics::SerdeInstant<openraft::type_config::alias::InstantOf<RaftTypes>>;

impl QuorumContact {
    /// Whether a quorum has responded within [`FRESH`]. That time is measured from the arrival of the responses, not from the
    /// sending of the call. Otherwise a primary with round trips of over half a second would seem to lose its quorum between any
    /// two responses, and could reject a follower's forwarded writes at every attempt.
    fn has_majority(&mut self, metrics: &RaftMetrics<RaftTypes>) -> bool {
        if let Some(sent) = metrics.last_quorum_acked.filter(|sent| sent.elapsed() < FRESH)
            && self.0.is_none_or(|(known, _)| known != sent)
        {
            self.0 = Some((sent, Instant::now()));
        }
        let is_only_voter = metrics.membership_config.voter_ids().eq([metrics.id]);
        is_only_voter || self.0.is_some_and(|(_, answered)| answered.elapsed() < FRESH)
    }
}

/// Returns the node ids in order, each once.
fn nodes(members: impl Iterator<Item = VoterId>) -> Vec<NodeId> {
    Vec::from_iter(members.map(|member| member.node).collect::<BTreeSet<_>>())
}
