//! Schedules for the default settings, in which nodes lose power after they have shown ops that their stores have not synced.
//!
//! | property | what holds |
//! |---|---|
//! | `shown` | once a node has recovered, it again has all ops that it ever showed. All kinds of schedules check this |
//! | `once` | no write takes effect twice, and each one that was answered takes effect |
//!
//! A node that recovers without a primary may apply an entry that was never committed. So `linearizable` then skips the keys of the
//! writes that have no reply, and `one-line` is not checked.

use fastrand::Rng;

use crate::cluster::Cluster;
use crate::disk::DiskFault;
use crate::network::LinkFault;
use crate::process::Process;
use crate::recorder::{self, Millis, count, count_if, now, violate};
use crate::schedule::{self, Action, CutShape, NodeSet, Schedule, ScheduleKind, Settings, Step, Target, pick};

/// How long a node searches for a primary, less the inaccuracy of its timer.
const SEARCH_MS: Millis = 4_800;
/// Long enough for a node that restarts in a partition to recover without a primary.
const PARTITION_MS: Millis = 8_000;

pub(crate) fn generate(seed: u64) -> Schedule {
    let rng = &mut schedule::rng_of(seed);
    let size = pick(rng, &[2, 3, 3, 3, 3, 5]);
    let settings = Settings { needs_majority: false, counts_runs: true, ..Settings::draw(rng, [size, 0, 0]) };
    let mut steps = episode(rng, settings.first_list);
    steps.sort_by_key(|step| step.at);
    Schedule { kind: ScheduleKind::PowerCuts, seed, settings, steps }
}

fn episode(rng: &mut Rng, list: NodeSet) -> Vec<Step> {
    let start = rng.u64(3_000..3_500);
    let step = |after, lasts, target, action| Step { at: start + after, lasts, target, action };
    let isolate = Action::Cut(LinkFault::Packets, CutShape::Around);
    let (follower, soon) = (Target::Follower(0), rng.u64(20..250));
    match rng.u32(..6) {
        0 => vec![step(0, pick(rng, &[100, 2_000, 20_000]), Target::Primary, Action::CrashAll)],
        1 => vec![step(0, rng.u64(500..3_000), Target::Primary, Action::CrashAllAndUnorder)],
        2 => {
            let target = pick(rng, &[Target::Primary, follower]);
            let partition = step(0, pick(rng, &[0, 2_000, PARTITION_MS]), Target::Previous, isolate);
            vec![step(0, pick(rng, &[20, 3_000]), target, Action::Crash), partition]
        }
        // The primary stores entries that no follower gets.
        3 => vec![
            step(0, soon, Target::Primary, Action::Cut(LinkFault::Calls, CutShape::Outbound)),
            step(soon, pick(rng, &[20, 3_000]), Target::Previous, Action::Crash),
            step(soon, pick(rng, &[0, PARTITION_MS]), Target::Previous, isolate),
        ],
        // Only one follower stores an entry. It restarts in a partition, and the primary returns without the entry.
        _ if list.len() == 3 => {
            // The node with the lowest id founds the group, and is its first primary.
            let nodes = Vec::from_iter(list.iter());
            let [first, storing] = [nodes[0], nodes[1]].map(Target::Node);
            let to_third = std::array::from_fn(|from| NodeSet::from_iter((from == nodes[0]).then_some(nodes[2])));
            vec![
                step(0, soon, first, Action::Disk(DiskFault::Hung)),
                step(0, soon, first, Action::Cut(LinkFault::Calls, CutShape::Any(to_third))),
                step(soon, 20, first, Action::Crash),
                step(soon, 20, storing, Action::Crash),
                step(soon, PARTITION_MS, storing, isolate),
            ]
        }
        _ => crate::episodes::narrow_majority(rng, start, list),
    }
}

impl Cluster {
    pub(crate) fn play_power_cuts(&mut self, steps: &[Step]) {
        self.play_steps(steps, 4);
        self.recover();
        let Some(node) = self.list.iter().next().filter(|_| !recorder::has_violation()) else { return };
        self.history.lock().judge_runs(&self.machines[node].disk.volume.read());
    }

    /// Checks the property `shown`. Call it in each round.
    pub(crate) fn judge_shown_ops(&self) {
        for process in self.machines.iter().filter_map(|machine| machine.process()) {
            let has_shown_ops = process.views.borrow().includes(&process.disk.files.lock().shown);
            if !has_shown_ops && !process.is_recovering() && !recorder::has_rolled_back() {
                violate("shown", format!("node{} serves clients without ops that it has shown", process.node));
            }
        }
    }
}

/// Call this when the group hands ops to the replica.
pub(crate) fn record_delivery(process: &Process, may_skip_sync: bool) {
    count_if(may_skip_sync, "entry applied early");
    if !process.is_recovering() {
        return;
    }
    let has_retired_journal = process.disk.files.lock().retired_journal.is_some();
    // Only in the other kinds of schedules can a node be removed, or leave its group. It then recovers without a delay.
    let may_leave = !process.history.lock().counts_runs && !may_skip_sync;
    if has_retired_journal || may_leave || now() >= process.started + SEARCH_MS {
        count(if has_retired_journal { "retired journal recovered" } else { "recovered without a primary" });
        process.history.lock().excuse_open_writes();
    } else {
        count("recovered through a primary");
    }
}
