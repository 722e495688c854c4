//! Scenarios for HyperLogLogs. They have the deliveries and faults of the other types, but their own key, commands and oracle.

use causeway_checker::Report;
use causeway_checker::data_types::{FOREVER, Millis};
use causeway_checker::hyperloglogs::{ElementMask, HllCommand, HllOracle, HllReading, HllRequest};
use causeway_protocol::causality::WallMs;
use causeway_protocol::replica::Replaces;
use causeway_protocol::types::{ExpiryChange, HyperLogLog, Item, KeyStates, Keyspace, KeyspaceError};
use fastrand::Rng;

use super::clients::Submission;
use super::ports::{LIMITS, READABLE, ttl};
use super::scenario::{Forms, Move, Types, TypesScenario, generate_with};
use super::{Judgement, SmallCluster, violation_of};
use crate::recorder::Record;
use crate::schedule::pick;

const KEY: &str = "hyperloglog";
const VALID: &str = "clients write only small and valid HyperLogLogs";

/// Its requests only say when a node gets commands.
pub fn generate(seed: u64) -> TypesScenario {
    let mut scenario = generate_with(seed, Forms::New, Types::Unranked);
    scenario.layout.keys = 0;
    scenario
}

/// `only` has the indices of the moves to make.
pub fn play(scenario: &TypesScenario, only: Option<&[usize]>, traced: bool) -> (Record, Report) {
    let mut run = HllRun { cluster: SmallCluster::new(scenario, traced), oracle: HllOracle::default() };
    let violation = violation_of(|| run.play(scenario, only));
    let checked = [("states with concurrent HyperLogLogs", run.oracle.unions)].into();
    (run.cluster.record, Report { violations: violation.into_iter().collect(), checked })
}

struct HllRun {
    cluster: SmallCluster,
    oracle: HllOracle,
}

impl HllRun {
    fn play(&mut self, scenario: &TypesScenario, only: Option<&[usize]>) -> Judgement {
        let mut rng = Rng::with_seed(scenario.seed);
        for (place, (pause, next)) in scenario.moves.iter().enumerate() {
            self.cluster.time += pause;
            self.cluster.record.length += pause * 1_000;
            let commands = any_commands(&mut rng);
            if only.is_none_or(|places| places.contains(&place)) {
                self.make(next, &commands)?;
            }
        }
        self.make(&Move::DeliverEverywhere, &[])?;
        if read(&self.cluster.nodes[0].volume, FOREVER - 1).is_some() {
            self.request(0, &[HllCommand::Del])?;
        }
        self.cluster.finish()
    }

    fn make(&mut self, next: &Move, commands: &[HllCommand]) -> Judgement {
        self.oracle.has_wrong_clocks |= matches!(next, Move::Clock(..));
        match *next {
            Move::Request { node, commits, .. } => {
                self.request(node, commands)?;
                if commits {
                    self.cluster.commit(node)?;
                }
            }
            Move::Remove { node, unreachable, gets_ops } => {
                self.cluster.hear_peers(node, unreachable, gets_ops)?;
                self.request(node, &[])?;
            }
            _ => self.cluster.make(next)?,
        }
        for member in &mut self.cluster.nodes {
            let held = member.held;
            member.with_staged(self.cluster.time, |records, _| self.oracle.observe(held, &|at| read(records, at)))?;
        }
        Ok(())
    }

    /// Without commands, the node reaps what is due.
    fn request(&mut self, node: usize, commands: &[HllCommand]) -> Judgement {
        let Self { cluster, oracle } = self;
        let past = cluster.nodes[node].held;
        let (now, before) = cluster.nodes[node].with_staged(cluster.time, |records, now| (now.0, read(records, now.0)));
        cluster.say(|| format!("--- node{node} has {past:b}, shows {before:?} at {now}, and gets {commands:?}"));
        if commands.is_empty() {
            cluster.remove_due(node, None)?;
        } else {
            cluster.record.requests += 1;
            let entries = cluster.nodes[node].transact(cluster.time, |mut keys| {
                commands.iter().try_for_each(|command| execute(&mut keys, *command))?;
                keys.into_changes()
            });
            let entries = entries.expect(VALID);
            cluster.submit(node, Submission { entries, replaces: Replaces::Held, requests: Vec::new() })?;
        }
        let request = HllRequest { commands, op: cluster.nodes[node].held & !past, past, now, before };
        cluster.nodes[node].with_staged(cluster.time, |records, _| oracle.execute(&request, &|at| read(records, at)))
    }
}

fn any_commands(rng: &mut Rng) -> Vec<HllCommand> {
    let mut commands = Vec::new();
    for _ in 0..*pick(rng, &[1, 1, 2, 3]) {
        let element = 1 << rng.u32(0..ElementMask::BITS);
        commands.push(match rng.u8(0..16) {
            0 => HllCommand::Del,
            // With an `EXPIRE` after it, it could be a renewal, by exception `same-bytes`.
            1 => return vec![HllCommand::Set(element)],
            2..7 => HllCommand::Expire(*pick(rng, &[500, 1_000, 3_000, 15_000, 200_000, FOREVER])),
            _ => HllCommand::Add(element),
        });
    }
    commands
}

fn execute(keys: &mut Keyspace<'_>, command: HllCommand) -> Result<(), KeyspaceError> {
    match command {
        HllCommand::Add(elements) => {
            let old = keys.string(KEY)?;
            let mut value = old.as_ref().map(parse).unwrap_or_default();
            let has_changed = add(&mut value, elements) != 0;
            keys.update_hyperloglog(KEY, old.as_ref(), &value, has_changed)
        }
        HllCommand::Set(elements) => {
            let mut value = HyperLogLog::default();
            add(&mut value, elements);
            keys.set(KEY, value.as_bytes(), ExpiryChange::UNLIMITED)
        }
        HllCommand::Expire(ms) => keys.renew(KEY, ttl(ms)),
        HllCommand::Del => keys.delete(KEY).map(drop),
    }
}

fn parse(item: &Item) -> HyperLogLog {
    HyperLogLog::parse(&item.value.bytes()).expect(VALID)
}

/// Returns the elements that are new.
fn add(value: &mut HyperLogLog, elements: ElementMask) -> ElementMask {
    let each = (0..ElementMask::BITS).map(|bit| elements & 1 << bit).filter(|element| *element != 0);
    each.filter(|element| value.add(&element.to_be_bytes()).expect(VALID)).sum()
}

fn read(records: &dyn KeyStates, now: Millis) -> Option<HllReading> {
    let item = Keyspace::new(records, LIMITS, WallMs(now)).string(KEY).expect(READABLE)?;
    let end = item.expiry.end(WallMs(now)).map_or(FOREVER, |end| end.0);
    Some(HllReading { elements: !add(&mut parse(&item), ElementMask::MAX), end })
}
