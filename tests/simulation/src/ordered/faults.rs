//! Starts, stops and faults. The history gets each fault as it was injected.

use causeway_checker::data_types::Millis;
use causeway_checker::ordered::{Disruption, DisruptionKind, WriteEnding};
use causeway_protocol::causality::NodeId;
use causeway_protocol::replica::{Input, LinkId, LinkView};

use super::calls::CallRequest;
use super::site::{Resignation, SimulatedSite, SiteProcess};
use super::{OrderedCluster, RUNNING, SiteEvent};

/// How long a node that stops takes at most to pass its role on, and in all, with its clients' last writes.
const RESIGN_TIMEOUT_MS: Millis = 3_000;
const STOP_TIMEOUT_MS: Millis = 4_000;

impl OrderedCluster {
    pub(super) fn start(&mut self, node: usize) {
        self.say(|| format!("node{node} starts"));
        let nodes = self.sites.len();
        let mut process = SiteProcess::new(NodeId(node as u32), nodes, &self.sites[node], self.rng.u64(..), self.now);
        process.order(self.history.needs_majority);
        self.sites[node].process = Some(process);
        self.decide(node);
        self.feed(node, Input::Tick);
        for link in 0..nodes - 1 {
            self.call(node, LinkId(link), 0, CallRequest::Role);
        }
    }

    pub(super) fn inject(&mut self, kind: DisruptionKind, node: Option<usize>, lasts: Millis) {
        let can_fail = |node: &usize| {
            let site = &self.sites[*node];
            site.frozen_until <= self.now && site.process.as_ref().is_some_and(|it| it.resignation.is_none())
        };
        let Some(node) = node.into_iter().chain(self.primaries()).chain(0..self.sites.len()).find(can_fail) else {
            return;
        };
        let until = self.now + lasts;
        let fault = self.history.disruptions.len();
        self.history.disruptions.push(Disruption { kind, node, from: self.now, until });
        self.say(|| format!("FAULT at node{node}: {kind:x?} for {lasts} ms"));
        match kind {
            DisruptionKind::Kill => self.end_process(node, until),
            DisruptionKind::PowerLoss => {
                self.sites[node].powerless_until = until;
                self.end_process(node, until);
            }
            DisruptionKind::Wipe => {
                self.end_process(node, until);
                self.sites[node] = SimulatedSite::default();
            }
            DisruptionKind::Stop => {
                let deadline = self.now + RESIGN_TIMEOUT_MS;
                self.process(node).resignation = Some(Resignation { fault, is_replaced: false, deadline });
                self.decide(node);
                self.advance(node);
            }
            DisruptionKind::Drain => self.process(node).drains_until = until,
            DisruptionKind::Freeze => self.sites[node].frozen_until = until,
            DisruptionKind::Isolation => self.cut(until, |from, to| from == node || to == node),
            DisruptionKind::Cuts(bits) => self.cut(until, |from, to| bits >> (8 * from + to) & 1 == 1),
            DisruptionKind::LateReports => self.sites[node].late_until = until,
        }
    }

    fn cut(&mut self, until: Millis, is_cut: impl Fn(usize, usize) -> bool) {
        for (from, row) in self.cut_until.iter_mut().enumerate() {
            for (_, end) in row.iter_mut().enumerate().filter(|(to, _)| is_cut(from, *to)) {
                *end = until.max(*end);
            }
        }
    }

    fn end_process(&mut self, node: usize, restart: Millis) {
        for task in std::mem::take(&mut self.process(node).clients) {
            self.end_write(
                node,
                &task,
                if task.open.is_some() { WriteEnding::InDoubt } else { WriteEnding::TurnedAway },
            );
        }
        let process = self.sites[node].process.take().expect(RUNNING);
        for call in process.bundles.iter().map(|task| task.call).chain(process.pushes) {
            self.lose(call);
        }
        self.agenda.add(restart, SiteEvent::Start(node));
    }

    pub(super) fn advance_stop(&mut self, node: usize) {
        let Some(mut stop) = self.process(node).resignation else { return };
        if !stop.is_replaced && (self.is_due(node, stop.deadline) || self.is_replaced(node)) {
            stop = Resignation {
                is_replaced: true,
                deadline: stop.deadline - RESIGN_TIMEOUT_MS + STOP_TIMEOUT_MS,
                ..stop
            };
            self.process(node).resignation = Some(stop);
        }
        let is_idle = self.process(node).clients.iter().all(|task| task.open.is_none());
        if stop.is_replaced && (is_idle || self.is_due(node, stop.deadline)) {
            self.say(|| format!("node{node} has stopped"));
            let fault = &mut self.history.disruptions[stop.fault];
            fault.until = fault.until.max(self.now + 20);
            let restart = fault.until;
            self.end_process(node, restart);
        }
    }

    /// Whether no node follows this one, and the peers that answer have its ops.
    fn is_replaced(&mut self, node: usize) -> bool {
        let process = self.process(node);
        if process.choice.is_followed() {
            return false;
        }
        let view = process.replica.view();
        let own = view.vector.entries_of(NodeId(node as u32)).collect();
        view.links.iter().all(|link: &LinkView| link.away_since.is_some() || view.has(link, &own))
    }
}
