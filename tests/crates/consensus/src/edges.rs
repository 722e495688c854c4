//! Judges the rules for removed nodes, for writes without a quorum at stale nodes, and for wrong clocks.
//! The simulation derives the required behaviour of a node from the injected faults, and not from what the node reports.
//!
//! | property | what holds |
//! |---|---|
//! | `removed` | A removed node that returns runs no ordered write. No other node leaves the service, or is partitioned by one wrong setting. |
//! | `side` | A node that writes without a quorum has all ids that the peers in touch with it had given to clients until a moment before, unless it is overdue. |
//! | `time` | While each majority has a node that has run since a start without faults, one wrong clock does not move the primary's time. |

use causeway_checker::linearizability::Reply;
use causeway_consensus::{RunMode, WriteRoute};
use causeway_protocol::causality::WallMs;

use crate::cluster::Cluster;
use crate::commands;
use crate::disk::DiskFault;
use crate::network::LinkFault;
use crate::owner::EPOCH_MS;
use crate::process::Process;
use crate::recorder::{self, Millis, count_if, now, say, violate};
use crate::schedule::{MACHINES, NodeSet};

/// The time in which nodes without a fault confirm their time.
const CALM_MS: Millis = 1_000;
/// How long after a fault two nodes count as *in touch* again. A call can take two seconds to fail, and a node then avoids a
/// primary that has lost its bundle for three more seconds.
const IN_TOUCH_AFTER_MS: Millis = 5_500;
/// A node that gets no ops for ten seconds writes without them. A lost push can take two more seconds to fail after its fault.
const OVERDUE_MS: Millis = 8_000;
/// The greatest age of a peer's report on a link without a fault.
const REPORT_MS: Millis = 700;
const TIME_ERROR_MS: u64 = 1_000;
/// How long the simulation plays after removed nodes return: enough for an election, and for a node to count as partitioned.
const RETURN_MS: Millis = 6_500;

#[derive(Default)]
pub(crate) struct Edges {
    has_early_fault: bool,
    restarted: NodeSet,
    /// The nodes of the last list that the operator removes by mistake.
    pub(crate) removed_for_a_while: NodeSet,
    /// For each pair of nodes, the last time at which one of them could not call the other.
    last_parted: [[Millis; MACHINES]; MACHINES],
    /// The last time at which there was a group, no link was cut, and no store stalled.
    last_undisturbed: Millis,
    /// For each node, the last time at which lost pushes or its stalled store may have made it overdue.
    last_overdue: [Millis; MACHINES],
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct AnsweredId {
    at: Millis,
    key_set: usize,
    id: u64,
}

impl Edges {
    pub(crate) fn record_fault(&mut self) {
        self.has_early_fault |= now() < CALM_MS;
    }
}

impl Cluster {
    pub(crate) fn record_edges(&mut self) {
        let now = now();
        for (node, machine) in self.machines.iter().enumerate() {
            let running = machine.running.as_ref();
            self.edges.restarted.0 |= u8::from(running.is_some_and(|it| it.clock.started >= CALM_MS)) << node;
            if self.settings.last_list.without(self.edges.removed_for_a_while).has(node)
                && running.is_some_and(|it| it.process.is_removed())
            {
                violate("removed", format!("node{node} has left the service"));
            }
            let active = running.filter(|it| it.configuration.is_ordered && !machine.is_frozen());
            let listed = active.map_or(NodeSet::default(), |it| it.configuration.list);
            let cuts = self.network.cuts.lock();
            let of_calls = cuts.iter().filter(|cut| cut.fault != LinkFault::Pushes);
            let called = of_calls.fold(listed, |called, cut| called.without(cut.links[node]));
            for peer in NodeSet::ALL.without(called).iter() {
                self.edges.last_parted[node][peer] = now;
                self.edges.last_parted[peer][node] = now;
            }
        }
        self.record_lost_group(&self.edges.last_parted);
        self.record_withheld_ops();
        let mut history = self.history.lock();
        let Edges { last_parted, last_overdue, .. } = &self.edges;
        let is_in_touch = |node: usize, peer: usize| {
            now >= last_parted[node][peer].max(last_overdue[node]).max(last_overdue[peer]) + IN_TOUCH_AFTER_MS
        };
        history.in_touch = std::array::from_fn(|node| (0..MACHINES).filter(|peer| is_in_touch(node, *peer)).collect());
        history.owes_right_time = !self.settings.has_rough_clocks
            && !self.edges.has_early_fault
            && self.settings.first_list == self.settings.last_list
            && self.list.len() > 1
            && self.edges.restarted.len() <= self.list.len() / 2;
    }

    /// Records which nodes may be overdue, because pushes are lost or the node's store can't commit them.
    fn record_withheld_ops(&mut self) {
        let cuts = self.network.cuts.lock();
        let is_stalled = |node: &usize| self.machines[*node].disk.fault() == Some(DiskFault::StoreStalled);
        let stalled: NodeSet = (0..MACHINES).filter(is_stalled).collect();
        if cuts.is_empty() && stalled.len() == 0 && self.is_formed {
            self.edges.last_undisturbed = now();
        } else if now() >= self.edges.last_undisturbed + OVERDUE_MS {
            let loses_pushes = cuts.iter().any(|cut| cut.fault == LinkFault::Pushes);
            let overdue = if loses_pushes { NodeSet::ALL } else { stalled };
            overdue.iter().for_each(|node| self.edges.last_overdue[node] = now());
        }
    }

    /// Starts the removed nodes of a cluster that has recovered, with their old settings.
    pub(crate) fn bring_back_removed_nodes(&mut self) {
        let going = self.settings.first_list.without(self.list);
        if !self.settings.names_removed || going.len() == 0 || self.list.len() < 2 || recorder::has_violation() {
            return;
        }
        self.play_for(IN_TOUCH_AFTER_MS.saturating_sub(now() - self.healed_at));
        say(|| "the removed nodes return".to_owned());
        count_if(2 * going.len() > self.settings.first_list.len(), "removed majority returns");
        if fastrand::bool() {
            // Only one node knows of the removal, and only from its disk.
            let witness = self.settings.first_list.without(going).iter().next();
            self.list
                .iter()
                .for_each(|node| self.machines[node].crash(if Some(node) == witness { 0 } else { 2 * RETURN_MS }));
        }
        self.history.lock().returned = going;
        going.iter().for_each(|node| self.machines[node].starts_at = Some(now() + fastrand::u64(20..500)));
        self.play_for(RETURN_MS);
        if fastrand::u32(..4) == 0 {
            // Stop the listed nodes and restart the removed ones, which then know of their removal only from their own disks.
            self.list.iter().for_each(|node| self.machines[node].crash(RETURN_MS));
            going.iter().for_each(|node| self.machines[node].crash(20));
            self.play_for(RETURN_MS);
        }
    }

    pub(crate) fn play_for(&mut self, length: Millis) {
        let end = now() + length;
        self.judge_availability();
        while now() < end && !recorder::has_violation() {
            self.send_clients(100);
            self.play_round();
        }
    }
}

pub(crate) fn record_replies(process: &Process, key_set: usize, replies: &[Reply]) {
    if let [Reply::Id(id) | Reply::IdAndLength(id, _), ..] = *replies {
        process.disk.files.lock().answered_ids.push(AnsweredId { at: now(), key_set, id });
    }
}

pub(crate) fn judge_route(process: &Process, route: WriteRoute) {
    if matches!(route, WriteRoute::Refuse | WriteRoute::WithoutQuorum(_))
        && process.history.lock().never_partitioned.has(process.node)
    {
        violate("removed", format!("node{} is cut off by the wrong setting of a peer", process.node));
    }
}

/// Checks the properties `removed` and `side`. Call this when a batch begins to run.
pub(crate) fn judge_run(process: &Process, mode: &RunMode) {
    let history = process.history.lock();
    if history.returned.has(process.node) {
        violate("removed", format!("node{} is removed, and runs an ordered write", process.node));
    }
    if !matches!(mode, RunMode::Direct) {
        return;
    }
    let listeners = process.network.listeners.lock().clone();
    for peer in history.in_touch[process.node].iter().filter_map(|peer| listeners[peer].as_ref()) {
        count_if(lacking_id(peer, process).is_some(), "write apart beside a node that is behind");
        if let Some(id) = lacking_id(process, peer) {
            violate("side", format!("node{} writes apart without {id:?} of node{}", process.node, peer.node));
        }
    }
}

/// Returns an id that `giver` has given out a while ago, and that `process` does not show.
fn lacking_id(process: &Process, giver: &Process) -> Option<AnsweredId> {
    let last = *giver.disk.files.lock().answered_ids.iter().rfind(|id| id.at + REPORT_MS < now())?;
    (commands::read(&process.disk.volume.read(), last.key_set).last_id < last.id).then_some(last)
}

/// Checks the property `time`. `cluster_time` is the time by which a tentative entry sets expiries and hides expired values.
pub(crate) fn judge_time(process: &Process, cluster_time: WallMs) {
    if process.history.lock().owes_right_time {
        count_if(process.views.borrow().time.own_skew_ms.abs() > 2_000, "time judged at a primary with a wrong clock");
        let error_ms = cluster_time.0.abs_diff(EPOCH_MS + now());
        if error_ms > TIME_ERROR_MS {
            violate("time", format!("node{} is the primary, and its time is off by {error_ms} ms", process.node));
        }
    }
}
