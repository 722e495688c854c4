//! The schedules for ordered databases: a few faults, with writes around the moments at which the primary may change.

use causeway_checker::data_types::Millis;
use causeway_checker::ordered::DisruptionKind::{
    self, Cuts, Drain, Freeze, Isolation, Kill, LateReports, PowerLoss, Stop, Wipe,
};
use causeway_checker::ordered::{ExactCommand, RECOVERY_MS};
use fastrand::Rng;

#[derive(Clone, Copy, Debug)]
pub enum PlannedStep {
    /// The client fills in the value that it unlocks or has seen.
    Write {
        node: usize,
        command: ExactCommand,
        database: usize,
        takes: Millis,
    },
    LocalWrite {
        node: usize,
    },
    /// Without a node, it hits a primary.
    Fault {
        kind: DisruptionKind,
        node: Option<usize>,
        lasts: Millis,
    },
}

pub struct OrderedPlan {
    pub nodes: usize,
    pub needs_majority: bool,
    pub steps: Vec<(Millis, PlannedStep)>,
    pub(super) rng: Rng,
    /// Most commands are of one kind, so that few of them are enough for a conflict.
    favourite: u8,
}

pub fn generate(seed: u64) -> OrderedPlan {
    let mut rng = Rng::with_seed(seed);
    let nodes = [2, 2, 3, 3, 3, 3, 3, 3, 3, 5][rng.usize(..10)];
    let needs_majority = nodes > 2 && rng.bool();
    let mut plan = OrderedPlan { nodes, needs_majority, steps: Vec::new(), favourite: rng.u8(..4), rng };
    plan.add_writes(1, 300, 1_500, 0);
    let mut at = plan.rng.u64(1_400..2_300);
    let mut healed = at;
    if plan.rng.u8(..25) == 0 {
        let (node, takes) = (plan.rng.usize(..nodes), plan.rng.u64(..=5_000));
        plan.steps.push((at - 50, PlannedStep::Write { node, command: ExactCommand::TakeId, database: 0, takes }));
    }
    for _ in 0..[1, 1, 1, 2, 2, 2, 3, 4][plan.rng.usize(..8)] {
        let until = plan.add_fault(at);
        healed = healed.max(until);
        at = match plan.rng.u8(..8) {
            0..2 => plan.rng.u64(at..=until),
            2..4 => at.max(until - plan.rng.u64(..500)),
            4..7 => until + plan.rng.u64(..900),
            _ => until + plan.rng.u64(..RECOVERY_MS + 1_000),
        };
    }
    // After any faults, new keys must be exact again.
    if plan.rng.u8(..10) == 0 {
        plan.add_writes(4, healed + RECOVERY_MS, 30, 1);
    }
    plan.steps.sort_by_key(|(at, _)| *at);
    plan
}

impl OrderedPlan {
    /// Returns when the fault ends.
    fn add_fault(&mut self, at: Millis) -> Millis {
        let rng = &mut self.rng;
        let cuts = Cuts(rng.u64(..) & if rng.bool() { rng.u64(..) } else { u64::MAX });
        let kinds = [Kill, Kill, PowerLoss, Wipe, Stop, Stop, Drain, Drain, Freeze, Isolation, cuts, LateReports];
        let kind = kinds[rng.usize(..kinds.len())];
        let lasts = match (kind, rng.u8(..4)) {
            // The longest faults outlast the time that a write may wait.
            (Cuts(_), 1..) => rng.u64(7_200..9_000),
            (Freeze | Isolation | PowerLoss, 3) => rng.u64(5_200..6_500),
            (Freeze | Isolation | PowerLoss | LateReports, 1..) | (_, 3) => rng.u64(1_800..4_000),
            _ => rng.u64(20..1_500),
        };
        let node = (rng.u8(..3) == 0).then(|| rng.usize(..self.nodes));
        self.steps.push((at, PlannedStep::Fault { kind, node, lasts }));
        self.steps.push((at - 100 + rng.u64(..lasts), PlannedStep::LocalWrite { node: rng.usize(..self.nodes) }));
        // The node returns with old data, and is the only one that can have the role.
        if kind == Freeze && lasts > 3_000 && rng.bool() {
            let drain = |node| PlannedStep::Fault { kind: Drain, node: Some(node), lasts: 1_000 };
            self.steps.extend((0..self.nodes).map(|node| (at + lasts - rng.u64(1..500), drain(node))));
        }
        self.add_writes(3, at - 80, 100, 0);
        self.add_writes(2, at, lasts.min(600), 0);
        self.add_writes(2 + lasts / 2_000, at, lasts + 300, 0);
        at + lasts
    }

    fn add_writes(&mut self, count: u64, from: Millis, within: Millis, database: usize) {
        let rng = &mut self.rng;
        for _ in 0..count {
            let kind = if rng.u8(..5) == 0 { rng.u8(..4) } else { self.favourite };
            let command = match (kind, rng.u8(..5)) {
                (0, _) => ExactCommand::TakeId,
                (1, 0) => ExactCommand::Unlock { holder: None },
                (1, _) => ExactCommand::Lock { ttl: rng.u64(10..4_000) },
                (2, 0..3) => ExactCommand::PushJob,
                (2, _) => ExactCommand::PopJob,
                _ => ExactCommand::Swap { seen: None },
            };
            let write = PlannedStep::Write { node: rng.usize(..self.nodes), command, database, takes: 0 };
            self.steps.push((from + rng.u64(..within), write));
        }
    }
}
