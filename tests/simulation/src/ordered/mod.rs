//! Simulates ordered databases: real replicas, transactions and rules for the primary, with the node's own intervals and
//! time limits. The shell around them is written again here, without threads. Clocks are right, and no log is trimmed.

mod calls;
mod commands;
mod faults;
pub mod plan;
mod replication;
mod shell;
mod site;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use calls::{CallAnswer, CallRequest, PeerCall};
use causeway_checker::Report;
use causeway_checker::data_types::Millis;
use causeway_checker::ordered::{ExactWrite, OrderedHistory, check};
use causeway_protocol::causality::Dot;
use causeway_protocol::replica::{Input, Op};
use causeway_protocol::roles::Route;
use causeway_protocol::types::KeyVersion;
use plan::{OrderedPlan, PlannedStep};
use site::{SimulatedSite, SiteProcess};

use crate::recorder::Record;

const RUNNING: &str = "only a running node acts";

/// How long after its last step a schedule ends at the latest.
const OVERTIME_MS: Millis = 40_000;

/// Plays a schedule and judges it. `only` has the indices of the steps to play.
pub fn play(plan: &OrderedPlan, only: Option<&[usize]>, traced: bool) -> (Record, Report) {
    let mut cluster = OrderedCluster::new(plan, traced);
    for (index, (at, step)) in plan.steps.iter().enumerate() {
        if only.is_none_or(|only| only.contains(&index)) {
            cluster.agenda.add(*at, SiteEvent::Step(*step));
        }
    }
    let last_step = plan.steps.last().map_or(0, |(at, _)| *at);
    let report = match catch_unwind(AssertUnwindSafe(|| cluster.run(last_step))) {
        Ok(()) => check(&cluster.history),
        Err(panic) => Report { violations: vec![crate::no_panic(&crate::message_of(&*panic))], ..Report::default() },
    };
    let OrderedCluster { mut record, history, now, .. } = cluster;
    record.requests = history.writes.len() as u64;
    record.faults = history.disruptions.len() as u64;
    record.length = now * 1_000;
    (record, report)
}

enum SiteEvent {
    Step(PlannedStep),
    Start(usize),
    Request(PeerCall, CallRequest),
    Answer(PeerCall, CallAnswer),
    Commit { node: usize, boot: u64 },
    Wake { node: usize, boot: u64 },
}

/// The coming events. They are large, so the heap has only their times and slots.
#[derive(Default)]
struct SiteAgenda {
    times: BinaryHeap<Reverse<(Millis, usize)>>,
    slots: Vec<Option<SiteEvent>>,
    free: Vec<usize>,
}

impl SiteAgenda {
    fn add(&mut self, at: Millis, event: SiteEvent) {
        let slot = self.free.pop().unwrap_or(self.slots.len());
        if slot == self.slots.len() {
            self.slots.push(None);
        }
        self.slots[slot] = Some(event);
        self.times.push(Reverse((at, slot)));
    }

    fn pop(&mut self) -> Option<(Millis, SiteEvent)> {
        let Reverse((at, slot)) = self.times.pop()?;
        self.free.push(slot);
        Some((at, self.slots[slot].take()?))
    }
}

struct OrderedCluster {
    now: Millis,
    rng: fastrand::Rng,
    agenda: SiteAgenda,
    sites: Vec<SimulatedSite>,
    /// For each caller and receiver.
    cut_until: Vec<Vec<Millis>>,
    max_latency: Millis,
    calls: u64,
    /// For each push under way, its last op of each origin.
    carried: BTreeMap<u64, Vec<Dot>>,
    /// In the order of their bits.
    ops: Vec<Arc<Op>>,
    /// For each write.
    watched: Vec<Option<KeyVersion>>,
    history: OrderedHistory,
    record: Record,
}

impl OrderedCluster {
    fn new(plan: &OrderedPlan, traced: bool) -> Self {
        let OrderedPlan { nodes, needs_majority, .. } = *plan;
        let mut rng = plan.rng.clone();
        let mut agenda = SiteAgenda::default();
        (0..nodes).for_each(|node| agenda.add(rng.u64(..250), SiteEvent::Start(node)));
        let mut record = Record::new(traced);
        record.say(0, || format!("{nodes} nodes; writes need a majority: {needs_majority}"));
        Self {
            now: 0,
            max_latency: rng.u64(2..40),
            rng,
            agenda,
            sites: (0..nodes).map(|_| SimulatedSite::default()).collect(),
            cut_until: vec![vec![0; nodes]; nodes],
            calls: 0,
            carried: BTreeMap::new(),
            ops: Vec::new(),
            watched: Vec::new(),
            history: OrderedHistory { nodes, needs_majority, ..OrderedHistory::default() },
            record,
        }
    }

    fn run(&mut self, last_step: Millis) {
        while let Some((at, event)) = self.agenda.pop() {
            if at > last_step + OVERTIME_MS || (at > last_step && self.is_at_rest()) {
                break;
            }
            self.now = at;
            self.record.events += 1;
            self.handle(event);
        }
        self.history.jobs_left = self.sites.iter().map(|site| commands::jobs(&site.keyspace(self.now))).collect();
    }

    fn is_at_rest(&self) -> bool {
        let is_idle = |process: &SiteProcess| process.clients.is_empty() && process.bundles.is_empty();
        self.sites
            .iter()
            .all(|site| site.durable == self.sites[0].durable && site.process.as_ref().is_some_and(is_idle))
    }

    fn handle(&mut self, event: SiteEvent) {
        let (node, is_running) = match event {
            SiteEvent::Start(node) => return self.start(node),
            SiteEvent::Request(call, request) => return self.request_arrives(call, request),
            SiteEvent::Step(PlannedStep::Fault { kind, node, lasts }) => return self.inject(kind, node, lasts),
            SiteEvent::Step(PlannedStep::Write { node, .. } | PlannedStep::LocalWrite { node }) => {
                (node, self.sites[node].process.is_some())
            }
            SiteEvent::Answer(PeerCall { from: node, boot, .. }, _)
            | SiteEvent::Commit { node, boot }
            | SiteEvent::Wake { node, boot } => (node, self.runs(node, boot)),
        };
        if !is_running {
            return;
        }
        if self.now < self.sites[node].frozen_until {
            return self.agenda.add(self.sites[node].frozen_until + self.rng.u64(..20), event);
        }
        match event {
            SiteEvent::Step(PlannedStep::Write { command, database, takes, .. }) => {
                self.submit(ExactWrite { node, command, database, takes, sent: self.now, ended: None });
            }
            SiteEvent::Step(PlannedStep::LocalWrite { .. }) => {
                self.transact(node, |keys| commands::increment(keys, "local"));
            }
            SiteEvent::Answer(call, answer) => self.answer_arrives(call, answer),
            SiteEvent::Commit { .. } => self.commit(node),
            _ => {}
        }
        self.advance(node);
    }

    /// Lets a node do all that it can do at this moment.
    fn advance(&mut self, node: usize) {
        self.advance_tasks(node);
        if self.replica_due(node).is_some_and(|due| due <= self.now) {
            self.feed(node, Input::Tick);
        }
        if let Some(due) = self.replica_due(node) {
            self.wake(node, due);
        }
        self.advance_stop(node);
    }

    fn replica_due(&mut self, node: usize) -> Option<Millis> {
        let process = self.process(node);
        process.replica.due().map(|due| due.0.saturating_add(process.started))
    }

    fn wake(&mut self, node: usize, at: Millis) {
        let now = self.now;
        let at = at.max(now + 1);
        let process = self.process(node);
        if process.wakes_at <= now || at < process.wakes_at {
            process.wakes_at = at;
            let boot = process.boot;
            self.agenda.add(at, SiteEvent::Wake { node, boot });
        }
    }

    /// Returns whether a moment has come. If not, the node wakes up then.
    fn is_due(&mut self, node: usize, at: Millis) -> bool {
        if self.now < at {
            self.wake(node, at);
        }
        at <= self.now
    }

    fn decide(&mut self, node: usize) {
        let process = self.sites[node].process.as_mut().expect(RUNNING);
        let outline = |SiteProcess { choice, .. }: &SiteProcess| {
            let (report, routing) = (choice.report(), choice.routing());
            let reached = report.reached.as_ref().map(Vec::len);
            (report.primary, report.is_serving, reached, routing.route, routing.ticket, routing.witnesses.len())
        };
        let before = outline(process);
        process.decide(self.now);
        if before != outline(process) {
            self.record.say(self.now * 1_000, || process.describe());
        }
    }

    /// Returns the nodes that would run a write.
    fn primaries(&self) -> impl Iterator<Item = usize> {
        let is_primary = |process: &SiteProcess| process.choice.routing().route == Route::Here;
        (0..self.sites.len()).filter(move |node| self.sites[*node].process.as_ref().is_some_and(is_primary))
    }

    fn runs(&self, node: usize, boot: u64) -> bool {
        self.sites[node].process.as_ref().is_some_and(|process| process.boot == boot)
    }

    fn process(&mut self, node: usize) -> &mut SiteProcess {
        self.sites[node].process.as_mut().expect(RUNNING)
    }

    fn say(&mut self, line: impl FnOnce() -> String) {
        self.record.say(self.now * 1_000, line);
    }
}
