//! Checks duplicate node ids: both processes with the same id must learn it, and no node may report a duplicate id that
//! does not exist.

use causeway_protocol::causality::NodeId;
use causeway_protocol::replica::PROOF_MS;

use super::World;
use crate::Micros;

/// How long after the end of a duplicate process a node may still report it: as long as a proof of life counts, and as
/// messages may be under way.
const LATE: Micros = (PROOF_MS + 5_000) * 1_000;

impl World {
    /// A node reports that two processes have the same id, or that this is over.
    pub(super) fn duplicate_id(&mut self, machine: usize, node: NodeId, seen: bool) {
        self.record.say(self.now, || format!("node{machine} finds two of id {node}: {seen}"));
        if !seen {
            return;
        }
        let until = self.duplicate_until.get(&node).copied();
        let may_be = self.live(node) > 1 || until.is_some_and(|until| self.now < until + LATE);
        assert!(may_be, "node{machine} says that two processes have the id {node}, and they have not");
        self.record.coverage.count_if(self.machines[machine].node == node, "duplicate id detected");
    }

    /// Must be called before a process ends: if its id is a duplicate, records the time.
    pub(super) fn record_end_of_duplicate(&mut self, machine: usize) {
        let node = self.machines[machine].node;
        if self.live(node) > 1 {
            self.duplicate_until.insert(node, self.now);
        }
    }

    fn live(&self, node: NodeId) -> usize {
        self.machines.iter().filter(|machine| machine.node == node && machine.process.is_some()).count()
    }

    /// Whether every process with a duplicate node id knows that.
    pub(super) fn are_duplicates_detected(&self) -> bool {
        self.machines.iter().all(|machine| {
            let own = machine.node;
            let told = machine.process.as_ref().map(|process| process.replica.view().duplicate_ids.contains_key(&own));
            told.is_none_or(|told| told || self.live(own) < 2)
        })
    }
}
