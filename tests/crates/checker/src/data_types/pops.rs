//! Duplicate deliveries: how many a process must count, and how many it may, when the ops of its peers arrive.

use super::KeyOracle;
use super::event::{KeyEvent, mask};
use super::request::OpMask;
use crate::Violation;

/// The pops of one request from one key.
#[derive(Default)]
pub(super) struct RequestPops {
    pub(super) count: u64,
    /// The slots whose pop is the net effect of the request. An op can't tell of the other pops.
    pub(super) lasting: Vec<usize>,
}

/// A process has got ops from a peer.
#[derive(Clone, Copy, Debug)]
pub struct OpArrival {
    /// The ops that it had, and those of them that it has accepted itself since its start.
    pub held: OpMask,
    pub own: OpMask,
    pub arrived: OpMask,
    /// By how much its count of duplicate deliveries has grown.
    pub duplicate_deliveries: u64,
}

impl OpArrival {
    /// Judges the count by the oracles of all keys. Returns how many duplicate deliveries were certain.
    pub fn judge(&self, oracles: &[KeyOracle]) -> Result<u64, Violation> {
        let (mut least, mut most) = (0, 0);
        for oracle in oracles {
            let own = Vec::from_iter(oracle.popping(self.own));
            for (event, pops) in oracle.popping(self.arrived).filter(|_| !own.is_empty()) {
                let is_double = |slot: &&usize| {
                    // Both have popped the same value if the peer knew no other write of the element.
                    let writes = mask(oracle.events.iter().filter(|it| it.intent.has_fact(**slot))) & event.past;
                    let is_same = |own: &KeyEvent| !event.has_seen(own) && writes & !own.past == 0;
                    own.iter().any(|(own, pops)| pops.lasting.contains(slot) && is_same(own))
                };
                least += pops.lasting.iter().filter(is_double).count() as u64;
                let unseen = (self.held | self.arrived & (event.bit - 1)) & !event.past;
                most += if oracle.events.iter().any(|it| it.is_in(unseen)) { pops.count } else { 0 };
            }
        }
        if (least..=most).contains(&self.duplicate_deliveries) {
            return Ok(least);
        }
        let message = format!("found {} double pops, expected {least} to {most}", self.duplicate_deliveries);
        Err(super::violation(("double-pops", message)))
    }
}

impl KeyOracle {
    /// Iterates over the events among some ops that have popped.
    fn popping(&self, ops: OpMask) -> impl Iterator<Item = (&KeyEvent, &RequestPops)> {
        let events = self.events.iter().filter(move |event| event.is_in(ops));
        events.filter_map(|event| Some((event, self.pops.get(&event.op.number)?)))
    }
}
