//! The *driver*: the task that makes a node's decisions about the group, ten times a second. It applies the [rules](crate::rules),
//! and publishes two results. The node's *report* tells the peers its state as a voter. The *route* says where its ordered writes
//! run, or that they wait or are rejected.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use causeway_protocol::format::group::reports::{GroupState, GroupStatus};
use causeway_protocol::replica::View;
use tokio::time::{Instant, timeout};

use crate::group::ConsensusGroup;
use crate::host::{GroupNetwork, HostCondition};
use crate::lifecycle::MemberLifecycle;
use crate::reports::VoterReports;
use crate::rules::diagnosis;
use crate::rules::group_state::{self, GroupStateRule, OwnCondition};
use crate::rules::rivalry::{RivalGroup, RivalryRule};
use crate::rules::side::{OwnActivity, SideRule, SideState};
use crate::tasks::MemberStatus;
use crate::view::{GroupView, WriteRoute};

const TICK: Duration = Duration::from_millis(100);

/// After its start, a node takes no part in a group until each peer has responded once, but it waits at most this long. A response
/// may say that the node is removed, or that a second group exists. The wait costs little, because an election takes about as long
/// to begin.
const FIRST_ANSWERS: Duration = Duration::from_millis(1_500);

/// If no quorum is required, a node reports that it is ready at most this long after its start, even without a primary. Such a node
/// can accept writes without the group.
const READY_AFTER: Duration = Duration::from_secs(10);

impl ConsensusGroup {
    /// Takes part in the group, and never returns. Call it once, on a runtime that clients can't keep busy.
    pub async fn run(&self, network: Arc<dyn GroupNetwork>) {
        self.context.network.get_or_init(|| network);
        let mut driver = GroupDriver {
            group: self,
            lifecycle: MemberLifecycle::start(self).await,
            group_state: GroupStateRule::default(),
            side: SideRule::default(),
            side_state: SideState::default(),
            rivalry: RivalryRule::default(),
            began: Instant::now(),
            wait_for_answers: FIRST_ANSWERS,
        };
        let mut last_tick = Instant::now();
        loop {
            // Count at most two tick intervals since the last tick. A longer gap means that the process was frozen, and that time
            // must not count toward the timeouts of the rules.
            let awake = std::mem::replace(&mut last_tick, Instant::now()).elapsed().min(2 * TICK);
            driver.tick(awake).await;
            let _ = timeout(TICK, self.context.wake.notified()).await;
        }
    }
}

fn is_blocked_by(rival: Option<&RivalGroup>) -> bool {
    rival.is_some_and(|rival| rival.blocks_this_node)
}

struct GroupDriver<'a> {
    group: &'a ConsensusGroup,
    lifecycle: MemberLifecycle<'a>,
    group_state: GroupStateRule,
    side: SideRule,
    side_state: SideState,
    rivalry: RivalryRule,
    began: Instant,
    /// How much longer this node waits for the first response of each peer; see [`FIRST_ANSWERS`].
    wait_for_answers: Duration,
}

impl GroupDriver<'_> {
    async fn tick(&mut self, awake: Duration) {
        let context = &self.group.context;
        self.lifecycle.accept_invitation().await;
        let durable = context.replica_view();
        let is_removed = durable.agreed_removals.has_this_node();
        if !is_removed {
            self.lifecycle.return_from_removal().await;
        }
        let host = context.host.condition();
        if host.is_serving {
            *self.group.last_served.lock() = Some(Instant::now());
        }
        if context.has_relayed.swap(false, Ordering::Relaxed) {
            context.host.forward_ops();
        }
        let mut reports = context.peers.lock().reports(&context.options, self.group.report());
        let rival = self.rivalry.update(awake, &reports);
        reports.own.is_suspended = self.awaits_answers(awake, &durable, &reports) || is_removed || rival.is_some();
        context.set_suspended(reports.own.is_suspended);
        reports.own.relays_to.retain(|peer| context.talks_to(*peer));
        reports.own.is_stopping = self.group.stopping_since.get().is_some();
        reports.own.has_confirmed_time = durable.time.is_confirmed;
        reports.own.is_fit = host.is_serving && !reports.own.is_stopping && !reports.lacks_confirmed_time();
        reports.own.is_fit &= !durable.links.iter().any(|link| link.rejects_as_removed);

        let mut status = self.lifecycle.tick_member(&reports).await;
        reports.own.group = status.position;
        reports.own.voters = status.voters.take();
        reports.own.was_member |= status.position.is_some();
        reports.own.is_fit &= !status.is_resting;
        reports.own.is_current = status.followed.is_some();
        reports.own.reached.retain(|peer| status.unanswered.is_none_or(|leader| leader.voter.node != *peer));
        reports.own.unanswered_term = status.unanswered.map(|leader| leader.term);

        // Time with a hung disk does not count toward the timeout after which the node writes without a quorum. The disk could
        // not store those writes either, and the node may find a healthy group when the disk works again.
        let counted = if status.has_hung_disk && !context.options.needs_majority { Duration::ZERO } else { awake };
        let condition = OwnCondition {
            has_primary: status.has_primary,
            is_joining: host.is_joining,
            is_removed,
            refuses_ops: host.refuses_ops,
            is_blocked: is_blocked_by(rival.as_ref()),
            side: self.side_state,
        };
        reports.own.group_state = self.group_state.update(counted, condition, &reports);
        let is_recovering = self.recover(&mut reports);
        self.update_side(awake, host, &reports);
        let route = match self.group_state.route(reports.own.voter, status.followed, self.side_state) {
            WriteRoute::WithoutQuorum(_) if is_recovering => WriteRoute::Wait,
            route => route,
        };
        let obstacle = if is_removed { Some(diagnosis::REMOVED.to_owned()) } else { self.lifecycle.obstacle() };
        self.publish_view(route, status, obstacle, rival.as_ref(), &reports);
        self.publish_report(&mut reports);
        if is_removed {
            self.lifecycle.give_up_vote().await;
        } else if rival.is_some_and(|rival| rival.takes_this_node) {
            self.lifecycle.leave_for_rival().await;
        }
        self.lifecycle.form(&reports).await;
    }

    /// Advances the [recovery](crate::recovery) after a crash, and returns whether it is still running. Meanwhile this node reports
    /// that it is searching, so that its side writes nothing without the recovered ops.
    fn recover(&mut self, reports: &mut VoterReports<'_>) -> bool {
        self.lifecycle.recover(reports.own.group_state);
        let is_recovering = *self.group.context.is_recovering.borrow();
        if is_recovering && reports.own.group_state == GroupState::WithoutQuorum {
            reports.own.group_state = GroupState::Searching;
        }
        is_recovering
    }

    fn awaits_answers(&mut self, awake: Duration, durable: &View, reports: &VoterReports<'_>) -> bool {
        let knows_rivals =
            reports.own.group.is_none() || reports.peers.len() + reports.non_voters.len() == durable.links.len();
        let has_all = knows_rivals && durable.links.iter().all(|link| link.has_answered);
        self.wait_for_answers = if has_all { Duration::ZERO } else { self.wait_for_answers.saturating_sub(awake) };
        !self.wait_for_answers.is_zero()
    }

    fn update_side(&mut self, awake: Duration, host: HostCondition, reports: &VoterReports<'_>) {
        let context = &self.group.context;
        // Check for running direct writes (those that run without Raft) first, and read the view second. If none was running, the
        // view then includes them all. In the other order, a write could end between the two reads, and be missing from the view.
        let activity =
            OwnActivity { is_idle: self.group.direct.is_idle(), is_receiving_state: host.is_receiving_state };
        let durable = context.replica_view();
        self.side_state = self.side.update(awake, &durable, activity, reports);
        let awaits = self.side.awaits_last_writes(&durable, reports);
        context.awaits_side.send_if_modified(|before| std::mem::replace(before, awaits) != awaits);
    }

    fn publish_view(
        &self,
        route: WriteRoute,
        member: MemberStatus,
        obstacle: Option<String>,
        rival: Option<&RivalGroup>,
        reports: &VoterReports<'_>,
    ) {
        let group_state = reports.own.group_state;
        let primary = match route {
            WriteRoute::WithoutQuorum(writer) => Some(writer.node),
            _ => member.group.primary.filter(|_| group_state == GroupState::Led),
        };
        let is_ready = match group_state {
            GroupState::Led => member.followed.is_some() && member.is_settled,
            GroupState::Searching => false,
            GroupState::Partitioned => {
                !group_state::is_expected(reports)
                    || self.lifecycle.has_failed()
                    || rival.is_some_and(|rival| !rival.supersedes)
            }
            GroupState::WithoutQuorum | GroupState::Unordered | GroupState::Alone => true,
        };
        let is_ready = is_ready || (!reports.options.needs_majority && self.began.elapsed() >= READY_AFTER);
        let is_unavailable = route == WriteRoute::Refuse || self.group_state.is_far_behind();
        let rivalry = rival
            .filter(|_| matches!(group_state, GroupState::Partitioned | GroupState::WithoutQuorum))
            .map(diagnosis::rivalry);
        let obstacle = obstacle.or(rivalry).or_else(|| diagnosis::obstacle(reports, &member.forgotten_voters));
        let status =
            GroupStatus { group_state, primary, obstacle, warnings: diagnosis::warnings(reports), ..member.group };
        let views = &self.group.context.view;
        let old = views.borrow().clone();
        let is_blocked = is_blocked_by(rival);
        let new = GroupView { route, status, is_ready: old.is_ready || is_ready, is_unavailable, is_blocked };
        if new != old {
            log_changes(&old.status, &new.status);
            views.send_replace(new);
        }
        if let (GroupState::Partitioned | GroupState::WithoutQuorum, Some(member)) =
            (group_state, &*self.group.member.borrow())
        {
            member.state.open.give_up();
        }
    }

    /// Publishes this node's report for its peers. First publish the *route*, which decides where new ordered writes run. Otherwise
    /// the peers could act on the new report while this node still starts writes on the old route.
    fn publish_report(&self, reports: &mut VoterReports<'_>) {
        // Before a node founds a group, it waits until it has all ops in the version vectors that the other nodes report. That must
        // cover all their direct writes (those that run without Raft), so a node reports its vector only after these writes have
        // ended. A node that writes without a quorum reports it at once: such writes continue until there is a primary, and are
        // merged later.
        let has_all = match reports.own.group_state {
            GroupState::WithoutQuorum => true,
            GroupState::Searching | GroupState::Partitioned => self.group.direct.is_idle(),
            GroupState::Led | GroupState::Unordered | GroupState::Alone => false,
        };
        reports.own.vector =
            (has_all && self.lifecycle.may_form()).then(|| self.group.context.replica_view().vector.clone());
        reports.own.side.clone_from(&self.side.report);
        self.group.report.lock().clone_from(&reports.own);
    }
}

fn log_changes(old: &GroupStatus, new: &GroupStatus) {
    if let Some(obstacle) = new.obstacle.as_ref().filter(|_| new.obstacle != old.obstacle) {
        tracing::warn!("{obstacle}");
    }
    for warning in new.warnings.iter().filter(|warning| !old.warnings.contains(warning)) {
        tracing::warn!("{warning}");
    }
    match new.group_state {
        unchanged if unchanged == old.group_state => {}
        GroupState::Partitioned => tracing::warn!("this node has no primary, and rejects writes to ordered databases"),
        GroupState::WithoutQuorum => tracing::warn!(
            "this node has no primary, and its side of the partition writes without a quorum: ids, locks and jobs can repeat. To reject \
             such writes, run three nodes or more with CAUSEWAY_REDIS_ORDERED_MAJORITY=1"
        ),
        GroupState::Unordered => {
            tracing::warn!("writes to ordered databases are not ordered, because a peer has no ordered databases");
        }
        GroupState::Led if matches!(old.group_state, GroupState::Partitioned | GroupState::WithoutQuorum) => {
            tracing::info!("this node has a primary again");
        }
        GroupState::Led | GroupState::Searching | GroupState::Alone => {}
    }
}
