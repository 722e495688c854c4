//! Judges whether renewals survive an outage. The oracle knows only the requests, when the nodes ran, and which disks were low.
//!
//! | property | what must hold |
//! |---|---|
//! | `renewal-stays` | A key that was renewed in time is lost only if another node has a low disk, and has run for the whole wait after the key's grace period. |

use std::collections::BTreeSet;

use crate::Violation;
use crate::data_types::Millis;

/// The shortest grace period.
const GRACE_MS: Millis = 60_000;

/// A time in which all nodes run. Between two periods, none does.
#[derive(Clone, Debug)]
pub struct RunningPeriod {
    pub begin: Millis,
    pub end: Millis,
    /// The nodes with a low disk.
    pub low: BTreeSet<usize>,
}

/// A request that gave a live key an end beyond that of the run.
#[derive(Clone, Copy, Debug)]
pub struct TimelyRenewal {
    pub node: usize,
    pub old_end: Millis,
}

pub struct RenewalOracle {
    /// How long expired values wait on a low disk.
    pub wait_ms: Millis,
    pub periods: Vec<RunningPeriod>,
}

impl RenewalOracle {
    /// Judges a renewed key after all nodes have exchanged their ops.
    pub fn judge(&self, key: &str, renewal: TimelyRenewal, is_whole: bool) -> Result<(), Violation> {
        let may_remove = |RunningPeriod { begin, end, low }: &RunningPeriod| {
            let has_waited = *end >= (renewal.old_end + GRACE_MS).max(*begin) + self.wait_ms;
            has_waited && low.iter().any(|node| *node != renewal.node)
        };
        if is_whole || self.periods.iter().any(may_remove) {
            return Ok(());
        }
        let message =
            format!("{key} is lost after {renewal:?}, although no node with a low disk has waited long enough");
        Err(Violation { property: "renewal-stays", events: Vec::new(), message })
    }
}
