//! Judges whether renewals survive an outage. The oracle knows only the requests, and which node could call which.
//!
//! | property | what must hold |
//! |---|---|
//! | `renewal-stays` | A key that was renewed in time is lost only if another node has waited for the renewing node in vain. |
//!
//! A node *waits* after the key's old end and its grace period, while it can call a majority. It has waited in vain after
//! [`RenewalOracle::silent_ms`] without a call in either direction, or after [`RenewalOracle::stalled_ms`] in all.

use std::collections::BTreeSet;

use crate::Violation;
use crate::data_types::Millis;

/// The shortest grace period.
const GRACE_MS: Millis = 60_000;

/// A time in which the same calls succeed. Between two periods, none does.
#[derive(Clone, Debug)]
pub struct CallPeriod {
    pub begin: Millis,
    pub end: Millis,
    /// Each caller, with a node that answers it.
    pub calls: BTreeSet<(usize, usize)>,
}

/// A request that gave a live key an end beyond that of the run.
#[derive(Clone, Copy, Debug)]
pub struct TimelyRenewal {
    pub node: usize,
    pub old_end: Millis,
}

pub struct RenewalOracle {
    pub nodes: usize,
    pub silent_ms: Millis,
    pub stalled_ms: Millis,
    pub periods: Vec<CallPeriod>,
}

impl RenewalOracle {
    /// Judges a renewed key after all nodes have exchanged their ops.
    pub fn judge(&self, key: &str, renewal: TimelyRenewal, is_whole: bool) -> Result<(), Violation> {
        let mut others = (0..self.nodes).filter(|node| *node != renewal.node);
        if is_whole || others.any(|node| self.has_waited_in_vain(node, renewal)) {
            return Ok(());
        }
        let message = format!("{key} is lost after {renewal:?}, although no node has waited long enough");
        Err(Violation { property: "renewal-stays", events: Vec::new(), message })
    }

    fn has_waited_in_vain(&self, node: usize, renewal: TimelyRenewal) -> bool {
        let mut waited_ms = 0;
        let mut silent_ms = 0;
        for CallPeriod { begin, end, calls } in &self.periods {
            let reached = 1 + calls.iter().filter(|(caller, _)| *caller == node).count();
            let has_majority = 2 * reached > self.nodes;
            let length_ms = if has_majority { end.saturating_sub((renewal.old_end + GRACE_MS).max(*begin)) } else { 0 };
            let is_heard = calls.contains(&(node, renewal.node)) || calls.contains(&(renewal.node, node));
            waited_ms += length_ms;
            silent_ms = if is_heard { 0 } else { silent_ms + length_ms };
            if silent_ms >= self.silent_ms || waited_ms >= self.stalled_ms {
                return true;
            }
        }
        false
    }
}
