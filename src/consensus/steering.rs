//! Runs the tasks of a [seat](crate::seat), and steers its Raft instance at each tick of the driver: it begins and ends this node's
//! leadership, hands the role over, changes the members, and keeps the log short. It never waits for the library.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use causeway_protocol::causality::NodeId;
use causeway_protocol::format::group::journal::JournalRecord;
use causeway_protocol::format::group::reports::{GroupPosition, GroupStatus, Standing, VoterReport};
use causeway_protocol::format::group::{GroupEntry, GroupEntryId, VoterId};
use futures_util::FutureExt;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft::{Instant as _, RaftMetrics, ServerState};
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;

use crate::context::{FRESH, GroupContext};
use crate::leadership::Leadership;
use crate::members::Roster;
use crate::raft::{self, RaftTypes};
use crate::roll_call::{MAX_AGE, RollCall};
use crate::seat::{PrimaryContact, Seat};
use crate::watchdog::REST;
use crate::{HostCondition, Primacy, proposer, submission};

/// After a cut or a restart, the reports can take so long to say that the voters reach the primary again. A lost bundle
/// needs no such wait, because its sender has waited already.
const UNREACHED_FOR: Duration = Duration::from_millis(1_500);

/// A successor has so long to get the last entries. Further calls would keep the others from electing another one.
const HANDOVER_TIME: Duration = Duration::from_millis(500);

/// What the driver learns of the group at a tick.
#[derive(Default)]
pub(crate) struct SeatFacts {
    pub(crate) position: Option<GroupPosition>,
    pub(crate) has_primary: bool,
    /// The primary, if this node keeps up with it.
    pub(crate) followed: Option<Primacy>,
    /// Whether this node is a voter, or no primary would make it one.
    pub(crate) is_settled: bool,
    pub(crate) is_resting: bool,
    pub(crate) has_hung_disk: bool,
    /// A primary that has just left a bundle of this node without an answer.
    pub(crate) unreached: Option<NodeId>,
    /// Without the standing.
    pub(crate) status: GroupStatus,
}

pub(crate) struct Steering {
    pub(crate) seat: Arc<Seat>,
    journal_writer: JoinHandle<()>,
    bundle_sender: JoinHandle<()>,
    /// The term that this node leads.
    led: Option<LedTerm>,
    /// When this node last handed the role to a majority of others. The library would campaign at once if that fails, and win.
    stood_back: Option<Instant>,
    progress: FollowerProgress,
    began: Instant,
    last_snapshot: Instant,
    /// As they were last logged.
    voters: Vec<VoterId>,
}

#[derive(Default)]
struct LedTerm {
    term: u64,
    /// When this node began to hand the role over.
    gave_way: Option<Instant>,
    /// Since when a majority reaches another voter, and not this node.
    unreached_since: Option<Instant>,
    /// Dropping a set ends its task.
    proposer: JoinSet<Option<()>>,
    member_change: JoinSet<()>,
}

#[derive(Default)]
struct FollowerProgress {
    /// The oldest call whose commit this node has not applied yet.
    awaited: Option<PrimaryContact>,
    /// The newest call whose commit it has applied.
    reached: Option<PrimaryContact>,
    applied: LastChange<Option<GroupEntryId>>,
    received_ops: LastChange<u64>,
}

/// A value, and since when it has been seen.
#[derive(Default)]
struct LastChange<T>(Option<(T, Instant)>);

impl Steering {
    /// Returns `None` if the library refuses the stored state.
    pub(crate) async fn start(context: &Arc<GroupContext>, stored: JournalRecord) -> Option<Self> {
        let (waiting, batches) = mpsc::unbounded_channel();
        let seat = Arc::new(Seat::start(context.clone(), stored, waiting).await?);
        let (journal, host) = (seat.state.journal.clone(), context.host.clone());
        Some(Self {
            journal_writer: tokio::spawn(async move { journal.keep_writing(&*host).await }),
            bundle_sender: tokio::spawn(submission::keep_sending(seat.clone(), batches)),
            seat,
            led: None,
            stood_back: None,
            progress: FollowerProgress::default(),
            began: Instant::now(),
            last_snapshot: Instant::now(),
            voters: Vec::new(),
        })
    }

    /// Ends all tasks, and returns the entries that were not applied.
    pub(crate) async fn stop(self) -> Vec<GroupEntry> {
        let Self { seat, journal_writer, bundle_sender, led, .. } = self;
        drop((led, seat.leading.lock().take()));
        bundle_sender.abort();
        seat.state.has_ended.send_replace(true);
        seat.state.open.give_up();
        let _ = seat.raft.shutdown().await;
        seat.state.journal.close();
        let _ = journal_writer.await;
        seat.state.journal.log.lock().unapplied().cloned().collect()
    }

    /// Returns `None` if the library has ended.
    pub(crate) async fn tick(
        &mut self,
        roll: &RollCall<'_>,
        condition: HostCondition,
        is_stopping: bool,
    ) -> Option<SeatFacts> {
        let seat = self.seat.clone();
        let state = &seat.state;
        let warn = |error: &_| tracing::error!(%error, "Raft has ended, and this node joins its group anew");
        let metrics = running_metrics(&seat).inspect_err(warn).ok()?;
        let members = raft::members(metrics.membership_config.membership());
        let roster = Roster { group: state.group, members: &members, roll };
        let applied = state.journal.log.lock().applied.last;
        let is_leader = metrics.state == ServerState::Leader;
        let has_majority = is_leader && has_majority(&metrics);

        let is_read_only = state.context.durable().read_only;
        let sickness = state.watchdog.check(&state.journal, is_read_only, has_majority, roster.has_other_majority());
        let is_resting = state.watchdog.is_resting();
        self.lead(is_leader.then_some(metrics.current_term), applied);
        if is_leader {
            self.give_way(&roster, sickness, is_stopping).await;
            self.change_members(&roster);
        }
        self.stood_back.take_if(|since| since.elapsed() >= REST || seat.contact().is_some_and(|it| it.at > *since));
        seat.raft.runtime_config().elect(!is_resting && !is_stopping && self.stood_back.is_none());
        let gave_way = self.led.as_ref().and_then(|led| led.gave_way);
        state.watchdog.set_deposed(gave_way.is_some_and(|at| at.elapsed() >= HANDOVER_TIME));
        self.shorten_log().await;
        state.kept.drop_old();

        let mut facts = self.describe(&roster, &metrics);
        (facts.is_resting, facts.has_hung_disk) = (is_resting, state.journal.is_hung());
        let unanswered = seat.unanswered.lock().filter(|(_, at)| at.elapsed() < 2 * UNREACHED_FOR);
        facts.unreached = unanswered.map(|(primary, _)| primary.node);
        if is_leader {
            let is_open = has_majority && !is_resting && self.led.as_ref().is_some_and(|led| led.gave_way.is_none());
            let leadership = seat.leading.lock().clone();
            leadership.iter().for_each(|leadership| leadership.is_open.store(is_open, Ordering::Relaxed));
            facts.followed = leadership.filter(|_| is_open).map(|it| Primacy { term: it.term, voter: state.own });
            facts.has_primary = facts.followed.is_some();
            facts.status.primary = facts.has_primary.then_some(state.own.node);
        } else {
            self.follow(&mut facts, roll, condition, metrics.current_term);
        }
        Some(facts)
    }

    /// `term` is set if this node is its leader. The node takes batches from when it has applied the term's blank entry.
    fn lead(&mut self, term: Option<u64>, applied: Option<GroupEntryId>) {
        let state = &self.seat.state;
        if self.led.as_ref().map(|led| led.term) != term {
            self.led = term.map(|term| LedTerm { term, ..LedTerm::default() });
            *self.seat.leading.lock() = None;
            state.watchdog.note_committed();
            if term.is_some() {
                state.watchdog.note_proposed(state.journal.log.lock().unapplied().map(GroupEntry::size).sum());
            }
        }
        let has_begun = |led: &&mut LedTerm| applied.is_some_and(|last| last.term == led.term);
        let Some(led) = self.led.as_mut().filter(has_begun).filter(|led| led.proposer.is_empty()) else { return };
        // A start drops a damaged last commit of the store. Replication brings its ops again.
        if !state.context.durable().includes(&state.journal.log.lock().applied.vector) {
            return;
        }
        let (seat, term, (jobs, queue)) = (self.seat.clone(), led.term, mpsc::unbounded_channel());
        state.watchdog.note_committed();
        *seat.leading.lock() = Some(Arc::new(Leadership::new(state.context.clone(), term, jobs)));
        led.proposer.spawn(async move { proposer::keep_proposing(&seat, term, queue).await });
    }

    /// Hands the role over, if another voter would be a better primary. The term ends even if that voter does not take it.
    async fn give_way(&mut self, roster: &Roster<'_>, sickness: Option<&str>, is_stopping: bool) {
        let Some(led) = self.led.as_mut().filter(|led| led.gave_way.is_none()) else { return };
        let own = &roster.roll.own;
        let others = || roster.voters().iter().copied().filter(|voter| *voter != own.voter);
        let reports =
            others().filter(|voter| roster.is_current(*voter)).filter_map(|voter| roster.roll.report_of(voter));
        let wanted_list = roster.wanted_list();
        let has_wanted_list = |list: &Option<Vec<_>>| wanted_list.is_none_or(|wanted| list.as_deref() == Some(wanted));
        let is_reached = |report: &VoterReport| roster.is_reached_by_majority(report.voter);
        let best = reports.min_by_key(|report| {
            (
                !report.is_fit,
                !is_reached(report),
                !has_wanted_list(&report.list),
                Reverse(report.group.map(|at| at.last)),
            )
        });
        let fit = best.filter(|best| best.is_fit);
        let is_unreached = !is_reached(own) && fit.is_some_and(is_reached);
        led.unreached_since = led.unreached_since.or(Some(Instant::now())).filter(|_| is_unreached);
        let is_lasting = |since: Instant| since.elapsed() >= UNREACHED_FOR || roster.loses_bundles();
        let (successor, why) = if let Some(sickness) = sickness {
            (best.map(|best| best.voter).or(others().next()), sickness)
        } else if is_stopping {
            (best.map(|best| best.voter), "it stops")
        } else if !own.is_fit {
            (fit.map(|fit| fit.voter), "it drains, catches up, or lacks room on its disk")
        } else if led.unreached_since.is_some_and(is_lasting) {
            (fit.map(|fit| fit.voter), "the calls of most voters don't reach it")
        } else {
            let better = fit.filter(|fit| is_reached(fit) && has_wanted_list(&fit.list) && !has_wanted_list(&own.list));
            (better.map(|better| better.voter), "most voters have another CAUSEWAY_PEERS")
        };
        if let Some(successor) = successor {
            tracing::info!("this node hands the role of the primary to node {}, because {why}", successor.node);
            led.gave_way = Some(Instant::now());
            self.stood_back = led.gave_way.filter(|_| roster.has_other_majority());
            let _ = self.seat.raft.trigger().transfer_leader(successor).await;
        }
    }

    fn change_members(&mut self, roster: &Roster<'_>) {
        let Some(led) = self.led.as_mut().filter(|led| led.gave_way.is_none()) else { return };
        // The roster may be older than a change that has just ended.
        let is_busy = !led.member_change.is_empty();
        led.member_change.try_join_next();
        if !is_busy && let Some(change) = roster.next_change() {
            let raft = self.seat.raft.clone();
            // After a failure, the next tick decides again.
            led.member_change.spawn(async move { drop(raft.change_membership(change, false).await) });
        }
    }

    /// Drops the entries up to the last snapshot, and makes the next one.
    async fn shorten_log(&mut self) {
        let (state, trigger) = (&self.seat.state, self.seat.raft.trigger());
        let options = &state.context.options;
        let through = {
            let mut log = state.journal.log.lock();
            if self.last_snapshot.elapsed() < options.log_period && log.new_bytes < options.log_bytes {
                return;
            }
            log.new_bytes = 0;
            log.snapshot.last
        };
        self.last_snapshot = Instant::now();
        if let Some(through) = through {
            let _ = trigger.purge_log(through.index).await;
            let _ = trigger.snapshot().await;
        }
    }

    fn describe(&mut self, roster: &Roster<'_>, metrics: &RaftMetrics<RaftTypes>) -> SeatFacts {
        let state = &self.seat.state;
        let log = state.journal.log.lock();
        let last = log.last().max(log.applied.last);
        let is_doomed = if last.is_none() {
            // This node has not got the members yet. At first, the inviter's report may be older than its call.
            let has_lost_group = |inviter: &VoterReport| inviter.group.is_none_or(|at| at.is_doomed);
            let has_doomed_inviter = roster.roll.report_of(log.inviter).is_some_and(has_lost_group);
            let is_unlisted = roster.roll.own.list.as_ref().is_some_and(|list| !list.contains(&log.inviter.node));
            self.began.elapsed() > MAX_AGE
                && (has_doomed_inviter || is_unlisted || roster.roll.is_dead(log.inviter, state.group))
        } else {
            roster.is_doomed(last)
        };
        if let [voters] = &log.applied.members.voters[..]
            && *voters != self.voters
        {
            self.voters.clone_from(voters);
            let ids: Vec<_> = voters.iter().map(|voter| voter.node.to_string()).collect();
            tracing::info!("the voters of the ordered databases are the nodes {}", ids.join(", "));
        }
        let is_voter =
            self.voters.contains(&state.own) && metrics.membership_config == metrics.committed_membership_config;
        SeatFacts {
            position: Some(GroupPosition { id: state.group, last, is_doomed }),
            is_settled: is_voter || !roster.goal().contains(&state.own.node),
            status: GroupStatus {
                term: log.applied.last.map_or(0, |last| last.term),
                voters: nodes(roster.members.voters.iter().flatten().copied()),
                learners: nodes(roster.learners()),
                lagging: nodes(roster.all().filter(|member| !roster.is_current(*member))),
                ..GroupStatus::default()
            },
            ..SeatFacts::default()
        }
    }

    /// A follower has a primary if that calls it, has a majority and answers it, unless nothing arrives that it could apply.
    fn follow(&mut self, facts: &mut SeatFacts, roll: &RollCall<'_>, condition: HostCondition, term: u64) {
        let state = &self.seat.state;
        let Some(contact) = self.seat.contact().filter(|it| it.ballot.term == term && it.at.elapsed() < FRESH) else {
            return;
        };
        let applied = state.journal.log.lock().applied.last;
        let primary = contact.ballot.candidate;
        let is_current = self.progress.is_current(contact, applied) && applied.is_some_and(|last| last.term == term);
        let has_applied = self.progress.applied.is_fresh(applied);
        let is_advancing = self.progress.received_ops.is_fresh(state.context.durable().received_ops)
            || has_applied
            || condition.is_receiving_state
            || state.is_applying.load(Ordering::Relaxed);
        // A commit proves a majority sooner than a report does.
        let is_leading = roll.report_of(primary).is_some_and(|report| report.standing == Standing::Led || has_applied);
        // This node does not ask a primary that it does not list.
        facts.has_primary = (is_leading || !roll.listed.contains(&primary.node)) && (is_current || is_advancing);
        facts.followed = is_current.then_some(Primacy { term, voter: primary });
        facts.status.primary = Some(primary.node);
    }
}

impl FollowerProgress {
    /// Whether the node has applied all that was committed a second ago.
    fn is_current(&mut self, newest: PrimaryContact, applied: Option<GroupEntryId>) -> bool {
        for contact in self.awaited.take().into_iter().chain([newest]) {
            if contact.committed > applied {
                self.awaited = Some(contact);
                break;
            }
            self.reached = Some(contact);
        }
        self.reached.is_some_and(|contact| contact.at.elapsed() < FRESH)
    }
}

impl<T: PartialEq> LastChange<T> {
    /// Notes the present value, and returns whether it has changed within the last second.
    fn is_fresh(&mut self, value: T) -> bool {
        self.0.take_if(|(seen, _)| *seen != value);
        self.0.get_or_insert((value, Instant::now())).1.elapsed() < FRESH
    }
}

/// Fails if the library has ended. After a panic, its last metrics say that it runs, and only their channel is closed.
fn running_metrics(seat: &Seat) -> Result<RaftMetrics<RaftTypes>, Fatal<RaftTypes>> {
    let mut changes = seat.raft.metrics();
    let metrics = changes.borrow_and_update().clone();
    metrics.running_state.clone()?;
    if let Some(Err(_)) = changes.changed().now_or_never() { Err(Fatal::Panicked) } else { Ok(metrics) }
}

fn has_majority(metrics: &RaftMetrics<RaftTypes>) -> bool {
    let is_only_voter = metrics.membership_config.voter_ids().eq([metrics.id]);
    is_only_voter || metrics.last_quorum_acked.is_some_and(|acked| acked.elapsed() < FRESH)
}

/// Returns the node ids in order, each once.
fn nodes(members: impl Iterator<Item = VoterId>) -> Vec<NodeId> {
    Vec::from_iter(members.map(|member| member.node).collect::<BTreeSet<_>>())
}
