//! Recognizes the rare situations of extended schedules, for the coverage. Nothing here judges.

use causeway_checker::values::journal::Clock;
use causeway_protocol::causality::WallMs;
use causeway_protocol::replica::{Append, CLOCK_AGREEMENT_MS, KeyStates, Op};
use causeway_protocol::types::{Sibling, Siblings, Value};

use super::World;
use crate::machine::Machine;

impl World {
    pub(super) fn count_clock(&mut self, machine: usize, clock: Clock) {
        let (machine, coverage) = (&self.machines[machine], &mut self.record.coverage);
        let is_wrong = |ms: u64| ms.abs_diff(machine.true_ms(self.now)) > CLOCK_AGREEMENT_MS;
        match (is_wrong(machine.now(self.now).wall.0), is_wrong(clock.now)) {
            (true, false) => coverage.count("wrong clock outvoted"),
            (true, true) => coverage.count("cluster time wrong with the own clock"),
            (false, true) => coverage.count("cluster time wrong despite the own clock"),
            (false, false) => {}
        }
    }

    pub(super) fn count_read(&mut self, stored: &Siblings, now: WallMs) {
        let coverage = &mut self.record.coverage;
        let sum: i128 = stored.iter().filter_map(shard_total).sum();
        coverage.count_if(
            stored.iter().any(|it| it.value.string().is_some() && it.value.text().is_none()),
            "bytes that are not text",
        );
        coverage.count_if(stored.iter().any(|sibling| sibling.expiry.at <= now), "expired value hidden");
        coverage.count_if(i64::try_from(sum).is_err(), "sum beyond 64 bits");
    }

    pub(super) fn count_append(&mut self, machine: usize, Append { op, states, .. }: &Append) {
        let now = WallMs(self.machines[machine].true_ms(self.now));
        let (Machine { volume, node, replaced, .. }, coverage) = (&self.machines[machine], &mut self.record.coverage);
        for (entry, after) in op.entries.iter().zip(states) {
            let before = volume.siblings(&entry.key).expect("nothing damages simulated records");
            for touched in &entry.touches {
                let expiry = |of: &Siblings| of.iter().find(|it| it.dot == *touched).map(|it| it.expiry);
                match (expiry(&before), expiry(&after.siblings)) {
                    (_, None) => coverage.count("renewal of a value that is gone"),
                    (Some(old), _) if old.stamp == entry.expiry.stamp => coverage.count("renewals with equal stamps"),
                    (_, Some(new)) if new != entry.expiry => coverage.count("renewal lost against a newer one"),
                    (Some(old), Some(new)) if old.at <= now && now < new.at => coverage.count("hidden value renewed"),
                    _ => {}
                }
            }
            if op.dot.origin.node != *node {
                continue;
            }
            coverage.count_if(entry.is_touch() && entry.touches.is_empty(), "touch of a missing key");
            coverage.count_if(entry.is_touch() && entry.expiry.stamp > op.hlc, "stamp raised above the clock");
            if entry.is_add() {
                let own_shards = after.siblings.dots().filter(|dot| dot.origin.node == *node).count();
                coverage.count_if(own_shards > 1, "add beside a part of another incarnation");
                coverage.count_if(replaced.is_some(), "add on a wiped or restored volume");
                coverage.count_if(machine >= self.settings.nodes, "add on a copied volume");
            }
        }
    }

    /// Counts an op that reaps, unless it is part of the clean-up at the end.
    pub(super) fn count_reaping(&mut self, machine: usize, op: &Op) {
        if self.healed {
            return;
        }
        let (Machine { process, node, replaced, .. }, coverage) = (&self.machines[machine], &mut self.record.coverage);
        let is_writer = op.entries.iter().flat_map(|entry| &entry.replaces).any(|dot| dot.origin.node == *node);
        let is_receiving = process.as_ref().is_some_and(|process| process.incoming.is_some());
        coverage.count(if is_writer { "removal by the writer" } else { "removal by another node" });
        coverage.count_if(op.entries.len() > 1, "removal from several keys");
        coverage.count_if(replaced.is_some(), "removal on a wiped or restored volume");
        coverage.count_if(is_receiving, "removal while a state is coming in");
    }

    /// Compares the keys of a peer's chunk with the machine's own.
    pub(super) fn count_merge(&mut self, machine: usize, key: &str, theirs: &Siblings) {
        let own = self.machines[machine].volume.siblings(key).expect("nothing damages simulated records");
        let coverage = &mut self.record.coverage;
        for theirs in theirs.iter() {
            let own = own.iter().find(|own| own.dot == theirs.dot).map(|own| own.expiry);
            coverage.count_if(own.is_none() && shard_total(theirs).is_some(), "state has a part of a counter");
            coverage.count_if(own.is_some_and(|own| own < theirs.expiry), "state has a newer expiry");
            coverage.count_if(own.is_some_and(|own| own > theirs.expiry), "state has an older expiry");
        }
    }
}

fn shard_total(sibling: &Sibling) -> Option<i128> {
    if let Value::CounterShard(shard) = &sibling.value { Some(shard.total.truncated()) } else { None }
}
