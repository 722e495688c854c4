//! An outage of all nodes but one, the *survivor*. The survivor renews three keys, and the others return with their old state.
//!
//! Here time passes in small steps, in which nodes call each other and reap what is due. So the wait on a low disk runs as in a
//! real cluster.

use std::collections::BTreeSet;

use causeway_checker::data_types::{Datum, Millis, RedisCommand, Scalar, ValueKind};
use causeway_checker::renewals::{RunningPeriod, TimelyRenewal};
use causeway_protocol::replica::DiskShortage;
use fastrand::Rng;

use super::MixedRun;
use super::scenario::MixedMove;
use crate::data_types::scenario::{Layout, Move};
use crate::data_types::{Judgement, MONTH_MS, ports};
use crate::schedule::pick;

/// A string, a counter and a hash.
const KEYS: [&str; 3] = ["renewed-string", "renewed-counter", "renewed-hash"];
const WRITES: [RedisCommand; 3] = [
    RedisCommand::Set { value: Scalar::Text(1), ttl: None, only_if_absent: false },
    RedisCommand::IncrBy(1),
    RedisCommand::Put(ValueKind::Hash, 0, Scalar::Text(1)),
];

const STEP_MS: Millis = 2_000;
const MINUTE: Millis = 60_000;
const DAY: Millis = 24 * 60 * MINUTE;
/// Most outages use this, because the default wait takes many steps.
const SHORT_WAIT_MS: Millis = 20_000;

#[derive(Clone, Debug)]
pub(super) enum OutageMove {
    /// A node writes the keys with this time to live.
    Write(usize, Millis),
    /// A node gives each key that it shows an end beyond that of the run.
    Renew(usize),
    /// Each of the `calls` succeeds at each step. The ops of the `slow` node arrive one by one, and seldom. The `low` nodes have a low disk.
    Pass {
        steps: u64,
        calls: BTreeSet<(usize, usize)>,
        slow: Option<usize>,
        low: BTreeSet<usize>,
    },
    Judge,
}

/// A key that was renewed in time, and what it held.
pub(super) struct RenewedKey {
    name: &'static str,
    datum: Datum,
    renewal: TimelyRenewal,
}

/// Returns how long expired values wait on a low disk, and the moves of an outage, each with the pause before it.
pub(super) fn generate(
    rng: &mut Rng,
    Layout { nodes, has_low_disks, .. }: Layout,
) -> (Millis, Vec<(Millis, MixedMove)>) {
    let wait_ms = if rng.u8(0..16) == 0 { 10 * MINUTE } else { SHORT_WAIT_MS };
    let survivor = rng.usize(0..nodes);
    let mut moves = vec![
        (0, MixedMove::Outage(OutageMove::Write(rng.usize(0..nodes), *pick(rng, &[10_000, MINUTE])))),
        (0, MixedMove::Cluster(Move::DeliverEverywhere)),
        (
            0,
            MixedMove::Outage(OutageMove::Pass { steps: 1, calls: all_calls(nodes), slow: None, low: BTreeSet::new() }),
        ),
        (1_000, MixedMove::Outage(OutageMove::Renew(survivor))),
    ];
    for round in 0..rng.usize(1..5) {
        // A node that does not restart was frozen, or alone.
        for node in 0..nodes {
            match rng.u8(0..8) {
                0..3 => moves.push((0, MixedMove::Cluster(Move::Restart(node)))),
                3 if node != survivor && round == 0 => moves.push((0, MixedMove::Wipe(node))),
                _ => {}
            }
        }
        let outage_ms =
            if round == 0 { *pick(rng, &[3 * MINUTE, 60 * MINUTE, 8 * DAY]) } else { rng.u64(2 * MINUTE..DAY) };
        let low = (0..nodes).filter(|_| has_low_disks && rng.u8(0..3) == 0).collect();
        let mut calls = all_calls(nodes);
        let [can_call, can_be_called] = [rng.bool(), rng.bool()];
        calls.retain(|(from, to)| (*from != survivor || can_call) && (*to != survivor || can_be_called));
        let steps = rng.u64(1..wait_ms * 3 / 2 / STEP_MS);
        moves.push((outage_ms, MixedMove::Outage(OutageMove::Pass { steps, calls, slow: Some(survivor), low })));
    }
    moves.push((0, MixedMove::Outage(OutageMove::Judge)));
    (wait_ms, moves)
}

pub(super) fn all_calls(nodes: usize) -> BTreeSet<(usize, usize)> {
    (0..nodes).flat_map(|from| (0..nodes).map(move |to| (from, to))).filter(|(from, to)| from != to).collect()
}

impl MixedRun {
    pub(super) fn make_in_outage(&mut self, next: &OutageMove) -> Judgement {
        match *next {
            OutageMove::Write(node, ttl) => {
                let mut writes = KEYS.into_iter().zip(WRITES);
                writes.try_for_each(|(key, write)| self.run_commands(node, key, &[write, RedisCommand::Expire(ttl)]))
            }
            OutageMove::Renew(node) => KEYS.into_iter().try_for_each(|key| self.renew(node, key)),
            OutageMove::Pass { steps, ref calls, slow, ref low } => self.pass(steps, calls, slow, low),
            OutageMove::Judge => self.judge_renewals(),
        }
    }

    fn run_commands(&mut self, node: usize, key: &str, commands: &[RedisCommand]) -> Judgement {
        let entries = self.cluster.nodes[node].transact(self.cluster.time, |mut keys| {
            commands.iter().for_each(|command| _ = ports::execute(&mut keys, key, *command));
            keys.into_changes()
        });
        self.write(node, entries.expect("the commands are valid and small"))?;
        self.cluster.commit(node)
    }

    fn renew(&mut self, node: usize, name: &'static str) -> Judgement {
        let Some(shown) = ports::read(&self.cluster.nodes[node].volume, name, self.cluster.time).redis else {
            return Ok(());
        };
        self.renewed.push(RenewedKey { name, datum: shown.datum, renewal: TimelyRenewal { node, old_end: shown.end } });
        self.run_commands(node, name, &[RedisCommand::Expire(MONTH_MS)])
    }

    fn pass(
        &mut self,
        steps: u64,
        calls: &BTreeSet<(usize, usize)>,
        slow: Option<usize>,
        low: &BTreeSet<usize>,
    ) -> Judgement {
        let cluster = &mut self.cluster;
        let begin = cluster.time;
        for step in 0..=steps {
            cluster.time = begin + step * STEP_MS;
            for &(from, to) in calls {
                if Some(from) != slow {
                    cluster.deliver(from, to, None)?;
                } else if cluster.rng.u8(0..64) == 0 {
                    cluster.deliver(from, to, Some(0))?;
                }
                cluster.hear(from, to);
            }
            for node in 0..cluster.nodes.len() {
                cluster.remove_with_disk(
                    node,
                    if low.contains(&node) { DiskShortage::Low } else { DiskShortage::Nothing },
                )?;
            }
        }
        self.renewals.periods.push(RunningPeriod { begin, end: cluster.time, low: low.clone() });
        Ok(())
    }

    fn judge_renewals(&mut self) -> Judgement {
        self.cluster.deliver_everywhere()?;
        for RenewedKey { name, datum, renewal } in &self.renewed {
            let shown = ports::read(&self.cluster.nodes[0].volume, name, self.cluster.time).redis;
            let is_whole = shown.is_some_and(|shown| shown.datum == *datum);
            self.renewals.judge(name, *renewal, is_whole)?;
            self.cluster.record.coverage.count(if is_whole {
                "renewal outlives an outage"
            } else {
                "renewal lost on a low disk"
            });
        }
        Ok(())
    }
}
