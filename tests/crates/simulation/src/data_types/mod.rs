//! Simulates clients of the data types. The replicas, the keyspace, the formats and the merge of states are the real ones.
//! There is no network: a [`TypesScenario`] says which node gets which op, and when. So a run is short and full of conflicts.
//!
//! After every change of a node, the checker's oracle judges what the node shows. At the end, every key is deleted or
//! expires, and the nodes must reap all of its records.

mod clients;
mod exchange;
pub mod hyperloglogs;
mod member;
pub mod mixed;
mod old_forms;
pub(crate) mod ports;
mod ranked;
mod rare_paths;
pub mod scenario;
mod score_order;
pub mod streams;
#[cfg(test)]
mod tests;
mod transaction;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use causeway_checker::data_types::{Datum, FOREVER, KeyOracle, Millis, OpMask, RedisCommand, Release, ValueKind};
use causeway_checker::{Report, Violation};
use causeway_protocol::causality::CausalContext;
use causeway_protocol::replica::{Effect, Op, Seed};
use causeway_protocol::types::{Key, KeyStates, LegacyValue, Value};
use member::SimulatedMember;
use scenario::{KeyCall, Layout, Move, TypesScenario};

use crate::recorder::Record;

/// The true time at which scenarios begin.
const BEGIN_MS: Millis = 1_800_000_000_000;
/// Longer than every time to live of a scenario, with its grace period.
const MONTH_MS: Millis = 30 * 86_400_000;
/// How often a node may have to reap records until none is left.
const LAST_REAP_ROUNDS: usize = 48;

type Judgement = Result<(), Violation>;

struct SmallCluster {
    layout: Layout,
    time: Millis,
    nodes: Vec<SimulatedMember>,
    keys: Vec<Key>,
    oracles: Vec<KeyOracle>,
    /// The keys whose garbage no node reaps.
    spared_keys: &'static [&'static str],
    /// All ops in the order of their bits, each with the ops that its node had.
    ops: Vec<(Arc<Op>, OpMask)>,
    /// What the client of HTTP has seen.
    context: Option<(CausalContext, OpMask)>,
    /// From each moment on, the ops that are durable on some node. Empty once a clock or a volume was changed.
    durable: Vec<(Millis, OpMask)>,
    rng: fastrand::Rng,
    record: Record,
}

/// Plays a scenario until its first violation. The same scenario gives the same record.
pub fn play(scenario: &TypesScenario, traced: bool) -> (Record, Report) {
    let mut stage = SmallCluster::new(scenario, traced);
    let violation = violation_of(|| stage.run(scenario));
    let SmallCluster { oracles, record, .. } = stage;
    let checked = [
        ("states, by all rules", oracles.iter().map(|oracle| oracle.exact_states).sum()),
        ("states with conflicts of release 0.2.0", oracles.iter().map(|oracle| oracle.inexact_states).sum()),
    ];
    (record, Report { violations: violation.into_iter().collect(), checked: checked.into() })
}

/// Returns the violation that ends a run. A panic counts as one.
pub(crate) fn violation_of(run: impl FnOnce() -> Judgement) -> Option<Violation> {
    let outcome = catch_unwind(AssertUnwindSafe(run));
    outcome.map_or_else(|panic| Some(crate::no_panic(&crate::message_of(&*panic))), Result::err)
}

impl SmallCluster {
    fn new(TypesScenario { seed, layout, .. }: &TypesScenario, traced: bool) -> Self {
        let mut rng = fastrand::Rng::with_seed(*seed);
        let node =
            |index| SimulatedMember::new(index, *layout, Seed { boot: rng.u64(..), random: rng.u64(..) }, BEGIN_MS);
        Self {
            layout: *layout,
            time: BEGIN_MS,
            nodes: (0..layout.nodes).map(node).collect(),
            keys: (0..layout.keys).map(|key| format!("k{key}").into()).collect(),
            oracles: (0..layout.keys).map(|_| KeyOracle::default()).collect(),
            spared_keys: &[],
            ops: Vec::new(),
            context: None,
            durable: vec![(0, 0)],
            rng,
            record: Record::new(traced),
        }
    }

    fn run(&mut self, scenario: &TypesScenario) -> Judgement {
        self.say(|| format!("{:?}", scenario.layout));
        for (pause, next) in &scenario.moves {
            self.time += pause;
            self.make(next)?;
        }
        self.record.length = (self.time - BEGIN_MS) * 1_000;
        self.finish()
    }

    fn say(&mut self, line: impl FnOnce() -> String) {
        self.record.say((self.time - BEGIN_MS) * 1_000, line);
    }

    fn make(&mut self, next: &Move) -> Judgement {
        self.record.events += 1;
        self.say(|| format!("--- {next:?}"));
        match *next {
            Move::Request { node, ref call, commits } => {
                self.record.requests += 1;
                self.request(node, call)?;
                self.record.coverage.count_if(self.nodes[node].replica.has_deferred_work(), "request during a scan");
                self.resume(node)?;
                return if commits { self.commit(node) } else { Ok(()) };
            }
            Move::NextCommit(node) => self.next_commit(node)?,
            Move::ReadContext(node) => {
                let SimulatedMember { volume, durable, .. } = &self.nodes[node];
                self.context = Some((CausalContext::of_state(volume.vector()), *durable));
            }
            Move::Deliver { from, to, choice } => self.deliver(from, to, choice)?,
            Move::BeginDelivery { from, to } => self.begin_delivery(from, to)?,
            Move::DeliverEverywhere => self.deliver_everywhere()?,
            Move::Remove { node, unreachable, gets_ops } => self.hear_and_remove(node, unreachable, gets_ops)?,
            Move::BeginTransfer { from, to } => self.begin_transfer(from, to),
            Move::Install(node) => self.install(node)?,
            Move::Restart(node) => self.restart(node)?,
            Move::Copy(node) => self.nodes[node].copy = (self.nodes[node].volume.clone(), self.nodes[node].durable),
            Move::Restore(node) => {
                self.record.coverage.count("volume replaced");
                self.durable.clear();
                self.nodes[node].restore();
                self.restart(node)?;
            }
            Move::Clock(node, skew_ms) => {
                self.record.faults += 1;
                self.record.coverage.count("wall clock set");
                self.durable.clear();
                self.nodes[node].skew_ms = skew_ms;
            }
            Move::Upgrade(node) => self.nodes[node].release = Release::Current,
        }
        Ok(())
    }

    fn restart(&mut self, node: usize) -> Judgement {
        self.record.faults += 1;
        self.record.coverage.count_if(!self.nodes[node].staged.is_empty(), "staged ops lost");
        let seed = Seed { boot: self.rng.u64(..), random: self.rng.u64(..) };
        self.nodes[node].restart(self.layout, seed, self.time);
        self.observe(node)
    }

    fn commit(&mut self, node: usize) -> Judgement {
        if self.nodes[node].staged.is_empty() {
            return Ok(());
        }
        self.make_durable(node);
        self.observe(node)
    }

    fn next_commit(&mut self, node: usize) -> Judgement {
        let before = self.nodes[node].durable;
        self.finish_commit(node);
        let member = &mut self.nodes[node];
        member.begin_commit();
        if member.durable == before {
            return Ok(());
        }
        self.record.coverage.count_if(!member.staged.is_empty(), "commit with later ops staged");
        self.observe(node)?;
        self.observe_staged(node)
    }

    /// Commits all staged ops, and returns the answers that waited for this.
    fn make_durable(&mut self, node: usize) -> Vec<Effect> {
        self.nodes[node].begin_commit();
        self.finish_commit(node)
    }

    fn finish_commit(&mut self, node: usize) -> Vec<Effect> {
        let answers = self.nodes[node].finish_commit(self.time);
        if let Some((_, ops)) = self.durable.last() {
            self.durable.push((self.time, ops | self.nodes[node].durable));
        }
        answers
    }

    /// Lets the oracle judge what a node's volume shows.
    fn observe(&mut self, node: usize) -> Judgement {
        let SimulatedMember { volume, durable, .. } = &self.nodes[node];
        let at = (self.time - BEGIN_MS) * 1_000;
        for (key, oracle) in self.keys.iter().zip(&mut self.oracles) {
            let ops = || Vec::from_iter(bits(*durable));
            self.record.say(at, || format!("node{node} has {:?}, {key}: {}", ops(), ports::describe(volume, key)));
            let read = |moment| ports::read(volume, key, moment);
            let outcome = oracle.observe(*durable, &read).and_then(|()| score_order::check_records(volume, key));
            outcome.map_err(|violation| located(violation, node, key))?;
            rare_paths::count_scores(&mut self.record.coverage, volume, key);
            rare_paths::count_packed_shards(&mut self.record.coverage, volume, key);
        }
        Ok(())
    }

    /// Lets the oracle judge what a node's next transaction would see.
    fn observe_staged(&mut self, node: usize) -> Judgement {
        let held = self.nodes[node].held;
        self.nodes[node].with_staged(self.time, |records, _| {
            self.keys.iter().zip(&mut self.oracles).try_for_each(|(key, oracle)| {
                let read = |moment| ports::read(records, key, moment);
                let outcome = oracle.observe(held, &read).and_then(|()| score_order::check_records(records, key));
                outcome.map_err(|violation| located(violation, node, key))
            })
        })
    }

    /// Heals everything, deletes the keys without an expiry, and lets one node reap the rest once it has expired.
    fn finish(&mut self) -> Judgement {
        self.say(|| "--- everything is healed".to_owned());
        for node in &mut self.nodes {
            node.skew_ms = 0;
            if !self.layout.forms.is_secret() {
                node.release = Release::Current;
            }
        }
        self.deliver_everywhere()?;
        let last = self.rng.usize(0..self.layout.nodes);
        for key in 0..self.keys.len() {
            let (volume, name) = (&self.nodes[last].volume, &self.keys[key]);
            let values = ports::read(volume, name, 0).http;
            // If concurrent deletes took all fields of an old map, it stays until the next write or delete of its key.
            let has_old_map = volume
                .siblings(name)
                .is_ok_and(|all| all.iter().any(|it| matches!(it.value, Value::Legacy(LegacyValue::Map(_)))));
            let has_hash = values.iter().any(|it| matches!(it.datum, Datum::Collection { kind: ValueKind::Hash, .. }));
            if values.iter().any(|value| value.end == FOREVER) || (has_old_map && !has_hash) {
                self.request(last, &KeyCall::Commands(vec![(key, RedisCommand::Del.into())]))?;
            }
        }
        self.commit(last)?;
        for _ in 0..LAST_REAP_ROUNDS {
            if self.nodes[last].volume.is_empty() {
                break;
            }
            self.time += MONTH_MS;
            self.hear_and_remove(last, None, true)?;
        }
        self.deliver_everywhere()?;
        let Some(node) = self.nodes.iter().position(|node| !node.volume.is_empty()) else { return Ok(()) };
        let message = format!("node{node} keeps records, although all values were deleted or have expired");
        Err(Violation { property: "nothing-stays", events: Vec::new(), message })
    }
}

/// Iterates over the numbers of the ops in a set, in an order in which they can be delivered.
fn bits(ops: OpMask) -> impl Iterator<Item = usize> {
    (0..(OpMask::BITS - ops.leading_zeros()) as usize).filter(move |number| ops >> number & 1 == 1)
}

fn located(violation: Violation, node: usize, key: &str) -> Violation {
    Violation { message: format!("node{node}, {key}: {}", violation.message), ..violation }
}
