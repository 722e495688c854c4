//! Joins, founds and leaves groups by the [rule for forming](crate::rules::forming), and stops a member whose Raft has failed.
//!
//! After a failure, the journal stays as it is, and the node takes no part in any group until a restart. A bug could hit all voters
//! at once. If they all dropped their journals, they would lose their votes and the entries that they have acknowledged.

use causeway_protocol::format::group::VoterId;
use causeway_protocol::format::group::calls::{GroupAnswer, GroupCall};
use causeway_protocol::format::group::journal::{JournalRecord, NO_GROUP};
use causeway_protocol::format::group::reports::{GroupState, VoterReport};
use futures_util::future::join_all;
use tokio::time::sleep;

use crate::context::CALL_TIMEOUT;
use crate::group::ConsensusGroup;
use crate::log::joining;
use crate::member::{RaftFailure, RaftMember};
use crate::recovery::JournalRecovery;
use crate::reports::VoterReports;
use crate::rules::diagnosis;
use crate::rules::forming::{self, AwaitedOps, FormingAction};
use crate::rules::membership::holds_for_majority;
use crate::tasks::{MemberStatus, MemberTasks};
use crate::{journal, machine};

pub(crate) struct MemberLifecycle<'a> {
    group: &'a ConsensusGroup,
    /// The tasks that run Raft at this node. `None` if the node is in no group, or if its Raft has failed.
    tasks: Option<MemberTasks>,
    failure: Option<RaftFailure>,
    recovery: JournalRecovery,
    /// The journal that [`Self::give_up_vote`] stored when this node was removed from the cluster. If the removal is undone, Raft
    /// restarts from this journal.
    kept_while_removed: Option<JournalRecord>,
    awaited: Option<AwaitedOps>,
    /// Whether the voters that are not in this node's list of members could be a majority of its group. The group might then keep
    /// running without the listed members. So this node must not leave it to form a new one: both groups could accept writes.
    is_outlived: bool,
    /// Whether the journal has this node's voter id.
    has_identity: bool,
}

impl<'a> MemberLifecycle<'a> {
    pub(crate) async fn start(group: &'a ConsensusGroup) -> Self {
        let stored = group.stored.lock().take();
        let has_identity = stored.is_some();
        let mut lifecycle = Self {
            group,
            tasks: None,
            failure: None,
            recovery: JournalRecovery::begin(&group.context, stored.as_ref()),
            kept_while_removed: None,
            awaited: None,
            is_outlived: false,
            has_identity,
        };
        if let Some(stored) = stored.filter(|stored| stored.group != NO_GROUP) {
            lifecycle.start_member(stored).await;
        }
        lifecycle
    }

    fn fail(&mut self, failure: RaftFailure) {
        tracing::error!(error = failure.0, "Raft has stopped, and this node keeps its journal");
        self.failure = Some(failure);
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    /// Whether this node may take part in forming a new group: its voter id is stored, its Raft has not failed, and it is not
    /// [suspended](crate::context::GroupContext::is_suspended).
    pub(crate) fn may_form(&self) -> bool {
        (self.has_identity || self.tasks.is_some()) && !self.has_failed() && !self.group.context.is_suspended()
    }

    pub(crate) fn obstacle(&self) -> Option<String> {
        match &self.failure {
            Some(RaftFailure(error)) => Some(diagnosis::raft_failure(error)),
            None => self.is_outlived.then(|| diagnosis::OUTLIVED.to_owned()),
        }
    }

    /// Advances the [recovery](crate::recovery) after a crash.
    pub(crate) fn recover(&mut self, group_state: GroupState) {
        let applied = self.tasks.as_ref().and_then(|tasks| tasks.member.state.journal.log.lock().applied.last);
        self.recovery.tick(applied, !matches!(group_state, GroupState::Led | GroupState::Searching));
    }

    /// Joins the Raft group from which this node has received a call.
    pub(crate) async fn accept_invitation(&mut self) {
        let invitation = self.group.invitation.lock().take();
        let is_free = self.tasks.is_none() && self.kept_while_removed.is_none() && !self.has_failed();
        if let Some(joining) = invitation.filter(|joining| is_free && joining.own == self.group.own()) {
            tracing::info!("this node joins the Raft group of node {} for the ordered databases", joining.inviter.node);
            self.start_member(joining).await;
        }
    }

    pub(crate) async fn tick_member(&mut self, reports: &VoterReports<'_>) -> MemberStatus {
        if let Some(tasks) = &mut self.tasks {
            match tasks.tick(reports).await {
                Ok(status) => return status,
                Err(failure) => self.fail(failure),
            }
        }
        if let Some(tasks) = self.tasks.take() {
            self.group.member.send_replace(None);
            // Stopping Raft waits for the disk. It runs in a task of its own, so that a hung disk does not block this task, which
            // makes all of the node's decisions about the group.
            tokio::spawn(tasks.stop());
        }
        // Even if Raft has failed here, keep reporting this node's last log position in its group, and the group's voters. The peers
        // must still count this node as a member, because it may vote again after a restart.
        MemberStatus { position: reports.own.group, voters: reports.own.voters.clone(), ..MemberStatus::default() }
    }

    pub(crate) async fn form(&mut self, reports: &VoterReports<'_>) {
        let context = &self.group.context;
        let earlier = self.awaited.take();
        self.is_outlived = false;
        if self.has_failed() || context.is_suspended() {
            return;
        }
        self.store_identity(reports).await;
        let Some(action) = forming::next_action(reports) else { return };
        let awaited = AwaitedOps::of(reports, earlier);
        if let Some(tasks) = &self.tasks {
            self.is_outlived = has_unlisted_majority(&tasks.member, reports).await;
        }
        match action {
            _ if self.is_outlived => {}
            FormingAction::Leave => self.leave_doomed(false).await,
            _ if !context.replica_view().includes(&awaited.vector) => self.awaited = Some(awaited),
            FormingAction::ApplyRestAndLeave => self.leave_doomed(true).await,
            FormingAction::Found => {
                tracing::info!("this node creates a Raft group for the ordered databases");
                self.start_member(forming::founding(context.random().max(NO_GROUP + 1), reports, awaited.vector)).await;
                if let Some(tasks) = &self.tasks {
                    let _ = tasks.member.raft.trigger().elect(false).await;
                }
            }
        }
    }

    /// Stores this node's voter id before the node joins a group. The founder of a group makes each node a voter before that node
    /// has joined. If the node restarted in between with a new voter id, its peers would assume that it has lost its disk.
    ///
    /// The node does not store the id until a group can form, because storing it creates the journal. A node that starts with a
    /// journal never enters the state `Unordered`. It needs that state while a peer has no ordered databases in its settings: no
    /// group can form then, and the state lets the node accept writes as in an active-active database.
    async fn store_identity(&mut self, reports: &VoterReports<'_>) {
        let lacks_primary = matches!(
            reports.own.group_state,
            GroupState::Searching | GroupState::Partitioned | GroupState::WithoutQuorum
        );
        if lacks_primary && reports.is_complete() && !self.has_identity && self.tasks.is_none() {
            self.has_identity =
                journal::replace(&*self.group.context.host, without_group(reports.own.voter)).await.is_ok();
        }
    }

    async fn start_member(&mut self, stored: JournalRecord) {
        match MemberTasks::start(&self.group.context, stored).await {
            Ok(tasks) => _ = self.group.member.send_replace(Some(self.tasks.insert(tasks).member.clone())),
            Err(failure) => self.fail(failure),
        }
    }

    /// Gives up this node's vote, because the node was removed from the cluster. The other nodes count its voter as dead, and may
    /// have formed a new group. If the operator later adds this node again, its old vote must not revive the old group.
    ///
    /// The node keeps its Raft log, under a new voter id, because the log may have the only copy of an acknowledged write. If the
    /// removal is undone, the node returns to its old group as a member without a vote. If that group has a primary, the primary
    /// overwrites the log's uncommitted entries. If the group has lost its quorum permanently, its members [form a new
    /// group](crate::rules::forming). Before that, they apply the most advanced of their logs, which may be this node's.
    pub(crate) async fn give_up_vote(&mut self) {
        let Some(tasks) = self.tasks.take() else { return };
        let last_state = tasks.stop().await;
        let kept = JournalRecord { own: self.new_voter(), ..last_state };
        self.become_voter_of(&kept).await;
        self.kept_while_removed = Some(kept);
    }

    /// Restarts Raft at this node if [`Self::give_up_vote`] has stopped it. Call this only while the node is not removed from the
    /// cluster.
    pub(crate) async fn return_from_removal(&mut self) {
        if let Some(kept) = self.kept_while_removed.take() {
            self.start_member(kept).await;
        }
    }

    pub(crate) async fn leave_for_rival(&mut self) {
        if self.tasks.is_some() {
            tracing::warn!("this node joins another Raft group for the ordered databases, which has replaced its own");
            self.leave(false).await;
        }
    }

    async fn leave_doomed(&mut self, applies_rest: bool) {
        tracing::warn!(
            "this node leaves its Raft group for the ordered databases, which can't continue: writes that only lost voters had are gone"
        );
        self.leave(applies_rest).await;
    }

    /// Leaves the group, and takes a new voter id. With `applies_rest`, first applies the log's entries that were not applied yet.
    async fn leave(&mut self, applies_rest: bool) {
        if let Some(tasks) = self.tasks.take() {
            let rest = tasks.stop().await.entries;
            if applies_rest {
                machine::apply_rest(&self.group.context, rest).await;
            }
        }
        // The journal may have the only durable copy of the ops that were applied early.
        let context = &self.group.context;
        let is_synced = async {
            self.recovery.finish().await;
            context.until_on_disk(&context.host.readable()).await;
        };
        tokio::select! {
            biased;
            () = is_synced => {}
            () = context.until_view(|view| view.read_only) => {
                self.group.member.send_replace(None);
                return self.fail(RaftFailure("the store can't sync the journal's last writes".to_owned()));
            }
        }
        self.become_voter_of(&without_group(self.new_voter())).await;
    }

    fn new_voter(&self) -> VoterId {
        VoterId { node: self.group.context.options.node, identity: self.group.context.random() }
    }

    async fn become_voter_of(&mut self, record: &JournalRecord) {
        let ConsensusGroup { context, member, report, .. } = self.group;
        // Store the new voter id before reporting it. Once the peers learn the new id, they count the old voter as dead, so a
        // restart must not bring the old id back.
        while journal::replace(&*context.host, record.clone()).await.is_err() {
            sleep(journal::RETRY_PAUSE).await;
        }
        self.has_identity = true;
        let mut report = report.lock();
        *report = VoterReport {
            voter: record.own,
            group: None,
            voters: None,
            is_current: false,
            vector: None,
            ..report.clone()
        };
        member.send_replace(None);
    }
}

/// Returns the content of a journal for a node that is in no group: it has only the node's voter id.
fn without_group(own: VoterId) -> JournalRecord {
    joining(NO_GROUP, own, own)
}

/// Whether the voters that are not in this node's configured list could be a majority of its group. A voter whose node was removed
/// from the cluster counts only if it answers a ping.
async fn has_unlisted_majority(member: &RaftMember, reports: &VoterReports<'_>) -> bool {
    let context = &member.state.context;
    let if_voting = async |voter: &VoterId| {
        let may_vote = if context.options.removed.contains(&voter.node) {
            let ping = member.state.request(*voter, GroupCall::Ping);
            context.call(&member.address_of(*voter), ping, 0, CALL_TIMEOUT).await == Ok(GroupAnswer::Accepted)
        } else {
            !reports.lists(voter.node)
        };
        may_vote.then_some(*voter)
    };
    for voters in member.members().voters {
        let voting = join_all(voters.iter().map(if_voting)).await;
        if holds_for_majority(&voters, |voter| voting.contains(&Some(voter))) {
            return true;
        }
    }
    false
}
