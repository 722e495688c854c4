//! The task that makes a node's decisions, ten times a second: it joins, founds and leaves groups, steers its seat, and publishes its
//! report and the route of its writes.

use std::sync::atomic::Ordering;
use std::time::Duration;

use causeway_protocol::format::group::VoterId;
use causeway_protocol::format::group::journal::{JournalRecord, NO_GROUP};
use causeway_protocol::format::group::reports::{GroupStatus, Standing, VoterReport};
use tokio::time::{Instant, sleep, timeout};

use crate::forming::{self, AwaitedOps, FormingStep};
use crate::roll_call::RollCall;
use crate::standing::{self, StandingRule};
use crate::steering::{SeatFacts, Steering};
use crate::{ConsensusGroup, GroupView, WriteRoute, journal};

const TICK: Duration = Duration::from_millis(100);

pub(crate) struct GroupDriver<'a> {
    group: &'a ConsensusGroup,
    steering: Option<Steering>,
    rule: StandingRule,
    awaited: Option<AwaitedOps>,
    was_outlived: bool,
    /// Whether the journal has this node's voter id.
    has_identity: bool,
}

impl<'a> GroupDriver<'a> {
    /// Never returns.
    pub(crate) async fn run(group: &'a ConsensusGroup, stored: Option<JournalRecord>) {
        let (steering, rule, awaited, was_outlived) = Default::default();
        let mut driver = Self { group, steering, rule, awaited, was_outlived, has_identity: stored.is_some() };
        if let Some(stored) = stored.filter(|stored| stored.group != NO_GROUP) {
            driver.take_seat(stored).await;
        }
        let mut last_tick = Instant::now();
        loop {
            // A longer time between two ticks was a freeze.
            let awake = std::mem::replace(&mut last_tick, Instant::now()).elapsed().min(2 * TICK);
            driver.tick(awake).await;
            let _ = timeout(TICK, group.context.wake.notified()).await;
        }
    }

    async fn tick(&mut self, awake: Duration) {
        let ConsensusGroup { context, invitation, is_stopping, .. } = self.group;
        let invitation = invitation.lock().take();
        if let Some(joining) = invitation.filter(|it| self.steering.is_none() && it.own == self.group.own()) {
            tracing::info!("this node joins the group of node {} for the ordered databases", joining.inviter.node);
            self.take_seat(joining).await;
        }
        let (condition, is_stopping) = (context.host.condition(), is_stopping.load(Ordering::Relaxed));
        if condition.is_serving {
            *self.group.last_served.lock() = Some(Instant::now());
        }
        let mut roll = context.peers.lock().roll_call(&context.options, self.group.report());
        roll.own.is_fit = condition.is_serving && !is_stopping;
        let facts = match &mut self.steering {
            None => Some(SeatFacts::default()),
            Some(steering) => steering.tick(&roll, condition, is_stopping).await,
        };
        let Some(facts) = facts else { return self.leave(false).await };

        roll.own.group = facts.position;
        roll.own.was_member |= facts.position.is_some();
        roll.own.is_fit &= !facts.is_resting;
        roll.own.is_current = facts.followed.is_some();
        roll.own.reached.retain(|peer| Some(*peer) != facts.unreached);
        // A hung disk could not store writes apart either, and the group may be well when it works again.
        let awake = if facts.has_hung_disk && !context.options.needs_majority { Duration::ZERO } else { awake };
        let standing = self.rule.update(awake, facts.has_primary, condition, &roll);
        log_change(std::mem::replace(&mut roll.own.standing, standing), &roll);
        self.publish(facts, &mut roll);
        self.store_identity(&roll).await;
        self.form(&roll).await;
    }

    /// A founder makes a voter of each node, before that has joined. A restart then must not look like a lost disk.
    /// The write comes only when a group can form, because release 0.4.0 can't open a directory with a journal.
    async fn store_identity(&mut self, roll: &RollCall<'_>) {
        let may_form = matches!(roll.own.standing, Standing::Searching | Standing::CutOff | Standing::Apart)
            && roll.peers.len() == roll.options.peers.len();
        if may_form && !self.has_identity && self.steering.is_none() {
            self.has_identity = journal::write_identity(&*self.group.context.host, roll.own.voter).await.is_ok();
        }
    }

    fn publish(&self, facts: SeatFacts, roll: &mut RollCall<'_>) {
        let ConsensusGroup { context, direct, report, .. } = self.group;
        let standing = roll.own.standing;
        let route = standing::route(facts.followed, roll);
        let (primary, is_ready) = match standing {
            Standing::Led => (facts.status.primary, facts.followed.is_some() && facts.is_settled),
            Standing::Searching | Standing::Upgrading => (None, false),
            Standing::Apart => (if let WriteRoute::Apart(voter) = route { Some(voter.node) } else { None }, true),
            Standing::CutOff => (None, !is_expected(roll)),
            Standing::Unordered | Standing::Alone => (None, true),
        };
        let is_unavailable = route == WriteRoute::Refuse || self.rule.is_far_behind();
        let status = GroupStatus { standing, primary, ..facts.status };
        context.view.send_if_modified(|old| {
            let new = GroupView { route, status, is_ready: old.is_ready || is_ready, is_unavailable };
            std::mem::replace(old, new.clone()) != new
        });
        if let (Standing::CutOff | Standing::Apart, Some(steering)) = (standing, &self.steering) {
            steering.seat.state.open.give_up();
        }
        // Writes apart go on until a primary is there, and merge later. All others must be in the ops with which a group begins.
        let has_all = match standing {
            Standing::Apart => true,
            Standing::Searching | Standing::CutOff => direct.is_idle(),
            Standing::Led | Standing::Unordered | Standing::Upgrading | Standing::Alone => false,
        };
        let has_identity = self.has_identity || self.steering.is_some();
        roll.own.vector = (has_all && has_identity).then(|| context.durable().vector.clone());
        report.lock().clone_from(&roll.own);
    }

    async fn form(&mut self, roll: &RollCall<'_>) {
        let context = &self.group.context;
        let earlier = self.awaited.take();
        let Some(step) = forming::next_step(roll) else { return };
        let awaited = AwaitedOps::of(roll, earlier);
        if self.is_outlived(roll).await {
            return;
        }
        match step {
            FormingStep::Leave => self.leave(false).await,
            _ if !context.durable().includes(&awaited.vector) => self.awaited = Some(awaited),
            FormingStep::ApplyRestAndLeave => self.leave(true).await,
            FormingStep::Found => {
                tracing::info!("this node founds a group for the ordered databases");
                self.take_seat(forming::founding(context.random().max(NO_GROUP + 1), roll, awaited.vector)).await;
                if let Some(steering) = &self.steering {
                    let _ = steering.seat.raft.trigger().elect(false).await;
                }
            }
        }
    }

    /// Whether this node's group goes on without the listed nodes. A new group would then be a second one.
    async fn is_outlived(&mut self, roll: &RollCall<'_>) -> bool {
        let Some(steering) = &self.steering else { return false };
        let is_outlived = forming::has_unlisted_majority(&steering.seat, roll).await;
        if !std::mem::replace(&mut self.was_outlived, is_outlived) && is_outlived {
            tracing::warn!(
                "most voters are in CAUSEWAY_REMOVED, but still run: stop them, so that the others can take ordered writes"
            );
        }
        is_outlived
    }

    async fn take_seat(&mut self, stored: JournalRecord) {
        self.steering = Steering::start(&self.group.context, stored).await;
        match &self.steering {
            Some(steering) => _ = self.group.seat.send_replace(Some(steering.seat.clone())),
            None => self.leave(false).await,
        }
    }

    /// Leaves the group, and becomes another voter.
    async fn leave(&mut self, applies_rest: bool) {
        let ConsensusGroup { context, seat, report, .. } = self.group;
        tracing::warn!(
            "this node leaves its group for the ordered databases, which can't go on: writes that only lost voters had are gone"
        );
        if let Some(steering) = self.steering.take() {
            let rest = steering.stop().await;
            if applies_rest {
                forming::apply_rest(context, rest).await;
            }
        }
        // The others take the old voter for dead when they hear of the new one. So no restart may bring it back then.
        let voter = VoterId { node: context.options.node, identity: context.random() };
        while journal::write_identity(&*context.host, voter).await.is_err() {
            sleep(journal::RETRY_PAUSE).await;
        }
        self.has_identity = true;
        let mut report = report.lock();
        *report = VoterReport { voter, group: None, is_current: false, vector: None, ..report.clone() };
        seat.send_replace(None);
    }
}

/// Whether this node reaches peers that have a primary, and all of them list it. The group could then admit it.
fn is_expected(roll: &RollCall<'_>) -> bool {
    let mut led = roll.peers().filter(|peer| peer.standing == Standing::Led).peekable();
    led.peek().is_some() && led.all(|peer| peer.list.as_ref().is_some_and(|list| list.contains(&roll.own.voter.node)))
}

fn log_change(before: Standing, roll: &RollCall<'_>) {
    match roll.own.standing {
        unchanged if unchanged == before => {}
        Standing::CutOff => tracing::warn!("this node has no primary, and refuses writes to ordered databases"),
        Standing::Apart => tracing::warn!(
            "this node has no primary, and its side writes apart: ids, locks and jobs can repeat. To refuse such writes, set \
             CAUSEWAY_REDIS_ORDERED_MAJORITY=1"
        ),
        Standing::Unordered => {
            tracing::warn!("writes to ordered databases are local until all nodes have CAUSEWAY_REDIS_ORDERED");
        }
        Standing::Led if matches!(before, Standing::CutOff | Standing::Apart) => {
            tracing::info!("this node has a primary again");
        }
        Standing::Led | Standing::Searching | Standing::Upgrading | Standing::Alone => {}
    }
}
