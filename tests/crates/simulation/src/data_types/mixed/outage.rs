//! An outage of all nodes but one, the *survivor*. The survivor renews three keys, and the others return with their old state.
//!
//! Here time passes in small steps, in which nodes call each other and remove what is due. So the waits of a removal run as in a
//! real cluster.

use std::collections::BTreeSet;

use causeway_checker::data_types::{Datum, Millis, RedisCommand, Scalar, ValueKind};
use causeway_checker::renewals::{CallPeriod, TimelyRenewal};
use causeway_protocol::replica::RemovalWaits;
use fastrand::Rng;

use super::MixedRun;
use super::scenario::MixedMove;
use crate::data_types::scenario::Move;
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
/// Most outages use these, because the default waits take many steps.
const SHORT_WAITS: RemovalWaits = RemovalWaits { silent_ms: 20_000, stalled_ms: 2 * MINUTE };

#[derive(Clone, Debug)]
pub(super) enum OutageMove {
    /// A node writes the keys with this time to live.
    Write(usize, Millis),
    /// A node gives each key that it shows an end beyond that of the run.
    Renew(usize),
    /// Each of the `calls` succeeds at each step. The ops of the `slow` node arrive one by one, and seldom.
    Pass {
        steps: u64,
        calls: BTreeSet<(usize, usize)>,
        slow: Option<usize>,
    },
    Judge,
}

/// A key that was renewed in time, and what it held.
pub(super) struct RenewedKey {
    name: &'static str,
    datum: Datum,
    renewal: TimelyRenewal,
}

/// Returns the waits of the nodes, and the moves of an outage, each with the pause before it.
pub(super) fn generate(rng: &mut Rng, nodes: usize) -> (RemovalWaits, Vec<(Millis, MixedMove)>) {
    let waits = if rng.u8(0..16) == 0 { RemovalWaits::default() } else { SHORT_WAITS };
    let survivor = rng.usize(0..nodes);
    let mut moves = vec![
        (0, MixedMove::Outage(OutageMove::Write(rng.usize(0..nodes), *pick(rng, &[10_000, MINUTE])))),
        (0, MixedMove::Cluster(Move::DeliverEverywhere)),
        (0, MixedMove::Outage(OutageMove::Pass { steps: 1, calls: all_calls(nodes), slow: None })),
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
        let outage_ms = if round == 0 { *pick(rng, &[3 * MINUTE, 60 * MINUTE, 8 * DAY]) } else { rng.u64(10_000..DAY) };
        let longest_ms = if waits == SHORT_WAITS && rng.u8(0..4) == 0 { waits.stalled_ms } else { waits.silent_ms };
        let mut calls = all_calls(nodes);
        let [can_call, can_be_called] = [rng.bool(), rng.bool()];
        calls.retain(|(from, to)| (*from != survivor || can_call) && (*to != survivor || can_be_called));
        let steps = rng.u64(1..longest_ms * 3 / 2 / STEP_MS);
        moves.push((outage_ms, MixedMove::Outage(OutageMove::Pass { steps, calls, slow: Some(survivor) })));
    }
    moves.push((0, MixedMove::Outage(OutageMove::Judge)));
    (waits, moves)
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
            OutageMove::Pass { steps, ref calls, slow } => self.pass(steps, calls, slow),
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

    fn pass(&mut self, steps: u64, calls: &BTreeSet<(usize, usize)>, slow: Option<usize>) -> Judgement {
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
            (0..cluster.nodes.len()).try_for_each(|node| cluster.remove_due(node, None))?;
        }
        self.renewals.periods.push(CallPeriod { begin, end: cluster.time, calls: calls.clone() });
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
                "renewal lost after the wait"
            });
        }
        Ok(())
    }
}
