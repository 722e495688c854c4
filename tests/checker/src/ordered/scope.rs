//! Which promises apply under the faults of a history.

use super::DisruptionKind::{Cuts, Drain, Freeze, Isolation, Kill, LateReports, PowerLoss, Stop, Wipe};
use super::{Disruption, ExactWrite, Millis, OrderedHistory};

/// So long after a fault has ended, its node counts as caught up, and its peers must know that.
pub const RECOVERY_MS: Millis = 4_000;
const WAIT_MS: Millis = 5_000;
/// If only some links are cut, the ops that a reply waits for may have to pass other nodes, which takes a second each.
const PARTIAL_CUTS_WAIT_MS: Millis = 7_000;
/// A stop has a time limit, and need not wait for a longer script.
const STOP_SCRIPT_MS: Millis = 2_000;

impl Disruption {
    fn is_cut(&self) -> bool {
        matches!(self.kind, Freeze | Isolation | Cuts(_))
    }

    fn is_crash(&self) -> bool {
        matches!(self.kind, Kill | PowerLoss | Wipe)
    }

    fn is_outage(&self) -> bool {
        !matches!(self.kind, Drain | LateReports)
    }
}

impl OrderedHistory {
    /// Returns the faults from which the cluster has not recovered at some moment of a period.
    fn during(&self, from: Millis, until: Millis) -> impl Iterator<Item = &Disruption> {
        self.disruptions.iter().filter(move |fault| fault.from <= until && from < fault.until + RECOVERY_MS)
    }

    /// Returns until when keys that are new at `from` must have the replies of one Redis.
    pub(super) fn exact_until(&self, from: Millis) -> Millis {
        let breaks = self.during(from, Millis::MAX).filter(|fault| !self.is_tolerated(fault));
        breaks.map(|fault| fault.from).min().unwrap_or(Millis::MAX)
    }

    fn is_tolerated(&self, fault: &Disruption) -> bool {
        match fault.kind {
            Drain | LateReports => true,
            Kill | PowerLoss | Wipe | Stop => self.is_single(fault),
            Freeze | Isolation => self.needs_majority && self.is_single(fault),
            Cuts(_) => false,
        }
    }

    /// Whether all other nodes run with their data, and one of them has caught up.
    fn is_single(&self, fault: &Disruption) -> bool {
        let others = || self.during(fault.from, fault.from).filter(|it| it.is_outage() && it.node != fault.node);
        let has_caught_up = |node| node != fault.node && others().all(|other| other.node != node);
        others().all(|other| other.until <= fault.from && other.kind != Wipe) && (0..self.nodes).any(has_caught_up)
    }

    /// A wiped disk may have had the only copy of a write, if there was another fault.
    pub(super) fn may_lose_writes(&self) -> bool {
        self.disruptions.iter().any(|fault| fault.kind == Wipe) && self.exact_until(0) != Millis::MAX
    }

    fn may_lack_majority(&self, write: &ExactWrite, ended: Millis) -> bool {
        let is_out = |node: &usize| self.during(write.sent, ended).any(|it| it.is_outage() && it.node == *node);
        self.needs_majority && 2 * (0..self.nodes).filter(is_out).count() >= self.nodes
    }

    pub(super) fn may_doubt(&self, write: &ExactWrite, ended: Millis) -> bool {
        let has_long_script = self.writes.iter().any(|it| it.takes > STOP_SCRIPT_MS);
        let interrupts = |it: &Disruption| it.is_crash() || it.is_cut() || (it.kind == Stop && has_long_script);
        self.during(write.sent, ended).any(interrupts) || self.may_lack_majority(write, ended)
    }

    pub(super) fn may_refuse(&self, write: &ExactWrite, ended: Millis) -> bool {
        // Beside a silent node, a second fault can make the others follow different primaries for a moment.
        let has_several = self.during(write.sent, ended).count() > 1;
        let cuts_it_off = |it: &Disruption| match it.kind {
            Cuts(_) => true,
            Freeze | Isolation => it.node == write.node || has_several,
            PowerLoss => has_several,
            Kill | Wipe | Stop | Drain | LateReports => false,
        };
        (self.needs_majority && self.during(write.sent, ended).any(cuts_it_off)) || self.may_lack_majority(write, ended)
    }

    /// Returns the longest time for which a write waited while no fault began or ended, and its own node was not frozen.
    pub(super) fn longest_wait(&self, write: &ExactWrite, ended: Millis) -> Millis {
        let changes = || self.disruptions.iter().flat_map(|fault| [fault.from, fault.until]);
        let freezes = || self.disruptions.iter().filter(|fault| fault.kind == Freeze && fault.node == write.node);
        let starts = changes().chain([write.sent]).filter(|at| (write.sent..ended).contains(at));
        let awake = starts.filter(|at| !freezes().any(|freeze| (freeze.from..freeze.until).contains(at)));
        awake.map(|start| changes().filter(|at| *at > start).fold(ended, Ord::min) - start).max().unwrap_or(0)
    }

    /// The limit doubles with late reports. Long scripts add their time.
    pub(super) fn wait_limit(&self, write: &ExactWrite, ended: Millis) -> Millis {
        let limits = self.during(write.sent, ended).map(|fault| match fault.kind {
            LateReports => 2 * WAIT_MS,
            Cuts(_) => PARTIAL_CUTS_WAIT_MS,
            _ => WAIT_MS,
        });
        limits.max().unwrap_or(WAIT_MS) + self.writes.iter().map(|write| write.takes).sum::<Millis>()
    }
}
