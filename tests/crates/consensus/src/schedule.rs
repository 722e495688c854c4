//! Schedules: the cluster and its faults, all generated from the seed before the run starts.

use std::fmt;
use std::time::Duration;

use fastrand::Rng;

use crate::disk::DiskFault;
use crate::episodes::{edge_episode, lone_episode, narrow_majority, wrong_clock};
use crate::network::LinkFault;
use crate::recorder::Millis;
use crate::{links, returns};

/// Node ids are below this.
pub(crate) const MACHINES: usize = 6;

/// A bit for each node.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct NodeSet(pub(crate) u8);

impl NodeSet {
    pub(crate) const ALL: Self = Self((1 << MACHINES) - 1);

    pub(crate) fn of(node: usize) -> Self {
        Self(1 << node)
    }

    pub(crate) fn has(self, node: usize) -> bool {
        self.0 & 1 << node != 0
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = usize> {
        (0..MACHINES).filter(move |node| self.has(*node))
    }

    pub(crate) fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    pub(crate) fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(crate) fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    pub(crate) fn includes(self, other: Self) -> bool {
        other.without(self).0 == 0
    }
}

impl FromIterator<usize> for NodeSet {
    fn from_iter<I: IntoIterator<Item = usize>>(nodes: I) -> Self {
        Self(nodes.into_iter().fold(0, |bits, node| bits | 1 << node))
    }
}

impl fmt::Debug for NodeSet {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.debug_set().entries(self.iter()).finish()
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) first_list: NodeSet,
    /// Differs from `first_list` if the operator changes the members.
    pub(crate) last_list: NodeSet,
    /// Whether the new configuration names the nodes that go as removed.
    pub(crate) names_removed: bool,
    pub(crate) starts_unordered: bool,
    pub(crate) needs_majority: bool,
    /// Whether the lists have node ids, or only addresses.
    pub(crate) lists_ids: bool,
    pub(crate) log_period: Duration,
    pub(crate) log_bytes: usize,
    /// The longest time that a message (`link_ms`) and a write to a disk (`disk_ms`) take without a fault.
    pub(crate) link_ms: Millis,
    pub(crate) disk_ms: Millis,
    pub(crate) large_replies_percent: u32,
    /// Whether the clock of any process may be up to 3 s ahead. Otherwise at most one node has a wrong clock.
    pub(crate) has_rough_clocks: bool,
    /// Whether each command also counts its runs in a key of its own.
    pub(crate) counts_runs: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Target {
    Primary,
    /// A node that is not the primary. The number is an index into those nodes, modulo their count.
    Follower(usize),
    /// The node of the step before.
    Previous,
    Node(usize),
}

/// The links of a fault, seen from its target.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CutShape {
    Around,
    Outbound,
    Inbound,
    /// Between the target and these nodes.
    Toward(NodeSet),
    /// A partition, with the target and these nodes on one side, and all other nodes on the other.
    Sides(NodeSet),
    /// For each node, the nodes to which it can't send.
    Any([NodeSet; MACHINES]),
}

/// How a node loses its state before it starts again. In each case it loses its journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    Wiped,
    Restored,
    /// The node keeps its keys, and runs without ordered databases for a while.
    SettingOff,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Action {
    Crash,
    CrashAll,
    /// Crashes all nodes, which then run without ordered databases for a while.
    CrashAllAndUnorder,
    Stop,
    Freeze,
    Drain,
    /// The replica takes no input, as during a long script.
    Busy,
    Disk(DiskFault),
    /// Sets the target's clock wrong for the rest of the run. A schedule does that at most once.
    SetClock {
        error_ms: i64,
    },
    /// Restarts the target with the given node moved from its peers to its removed nodes, and corrects that later.
    WronglyRemove(usize),
    Cut(LinkFault, CutShape),
    /// Crashes the target, which loses its state. If the design does not cover one more lost disk, the target only crashes.
    Lose(Loss),
    BackUp,
    /// Restores all nodes from their last backups, or with `is_fresh` from backups of this moment.
    RestoreAll {
        is_fresh: bool,
    },
    /// Restarts or starts the target with the last list and with ordered databases.
    Reconfigure,
    /// Restarts or starts the target with the list to which removed nodes have returned.
    ListAgain {
        removed: NodeSet,
    },
    /// Stops the target for good.
    Retire,
    /// Replaces the target's directory by its older copy. After `RollBack` or `WipeMost`, the design promises only convergence.
    RollBack,
    WipeMost,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    pub(crate) at: Millis,
    pub(crate) lasts: Millis,
    pub(crate) target: Target,
    pub(crate) action: Action,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum ScheduleKind {
    /// Faults of all kinds, and changes of the members.
    Faults,
    /// The default settings, with faults of the links and clean stops.
    Links,
    /// The default settings, with crashes between the commit of an entry and the sync of its ops.
    PowerCuts,
    /// Lost hosts return with a group that is superseded.
    Superseded,
    /// Lost hosts return, and neither group is superseded.
    Rivals,
    /// A node is removed by mistake, and listed again.
    Undone,
}

pub(crate) struct Schedule {
    pub(crate) kind: ScheduleKind,
    pub(crate) seed: u64,
    pub(crate) settings: Settings,
    /// In the order of their times.
    pub(crate) steps: Vec<Step>,
}

/// The number of nodes that stay, that come and that go.
const CHANGES: [[usize; 3]; 12] = [
    [1, 1, 0],
    [1, 2, 0],
    [2, 1, 0],
    [3, 2, 0],
    [3, 2, 0],
    [3, 0, 2],
    [2, 0, 1],
    [1, 0, 1],
    [2, 1, 1],
    [4, 1, 1],
    [1, 0, 2],
    [1, 2, 2],
];
const SIZES: [usize; 20] = [1, 2, 2, 2, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 5, 5, 5, 5, 5];

pub(crate) fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}

pub(crate) fn rng_of(seed: u64) -> Rng {
    Rng::with_seed(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

impl Settings {
    pub(crate) fn draw(rng: &mut Rng, [staying, coming, going]: [usize; 3]) -> Self {
        let mut nodes: [usize; MACHINES] = std::array::from_fn(|node| node);
        rng.shuffle(&mut nodes);
        Self {
            first_list: nodes[..going + staying].iter().copied().collect(),
            last_list: nodes[going..going + staying + coming].iter().copied().collect(),
            names_removed: going >= staying || rng.bool(),
            starts_unordered: false,
            needs_majority: rng.u32(..4) > 1,
            lists_ids: rng.bool(),
            log_period: Duration::from_millis(pick(rng, &[300, 1_500, 30_000, 30_000])),
            log_bytes: pick(rng, &[4 << 10, 32 << 20, 32 << 20, 32 << 20]),
            link_ms: pick(rng, &[2, 10, 40, 80]),
            disk_ms: pick(rng, &[2, 10, 30]),
            large_replies_percent: pick(rng, &[3, 3, 3, 3, 3, 70]),
            has_rough_clocks: rng.u32(..4) == 0,
            counts_runs: false,
        }
    }
}

pub(crate) fn generate(kind: ScheduleKind, seed: u64) -> Schedule {
    match kind {
        ScheduleKind::Faults => generate_faults(seed),
        ScheduleKind::Links => links::generate(seed),
        ScheduleKind::PowerCuts => crate::power_cuts::generate(seed),
        ScheduleKind::Superseded | ScheduleKind::Rivals | ScheduleKind::Undone => returns::generate(kind, seed),
    }
}

fn generate_faults(seed: u64) -> Schedule {
    let kind = ScheduleKind::Faults;
    let rng = &mut rng_of(seed);
    let story = rng.u32(..100);
    let [staying, coming, going] = if story < 25 { pick(rng, &CHANGES) } else { [pick(rng, &SIZES), 0, 0] };
    let mut settings =
        Settings { starts_unordered: (25..31).contains(&story), ..Settings::draw(rng, [staying, coming, going]) };
    if story >= 70 {
        let is_edge = story >= 92 && staying >= 3;
        let mut steps = if is_edge { edge_episode(rng, &mut settings) } else { lone_episode(rng, settings.first_list) };
        steps.sort_by_key(|step| step.at);
        return Schedule { kind, seed, settings, steps };
    }
    let mut steps = faults(rng, settings.first_list);
    let end = steps.last().map_or(0, |last| last.at) + 2_000;
    let mut add = |rng: &mut Rng, action| {
        steps.push(Step { at: rng.u64(1_000..end.max(3_000)), lasts: length(rng), target: target(rng), action });
    };
    add(rng, Action::BackUp);
    if rng.u32(..3) == 0 {
        let action = wrong_clock(rng);
        add(rng, action);
    }
    match story {
        31..38 => add(rng, Action::RestoreAll { is_fresh: story > 32 }),
        38..42 => add(rng, Action::RollBack),
        42..44 => add(rng, Action::WipeMost),
        _ => {}
    }
    if let Some(&Step { at, lasts, action: Action::RestoreAll { .. }, .. }) = steps.last() {
        // One backup lacks ops, and its node is slow to get them.
        let action = Action::Cut(LinkFault::Pushes, CutShape::Inbound);
        steps.push(Step { at: at - 300, lasts: lasts + rng.u64(..2_500), target: target(rng), action });
    }
    if settings.starts_unordered || story < 25 {
        steps.extend(operator_steps(rng, &settings));
    }
    steps.sort_by_key(|step| step.at);
    Schedule { kind, seed, settings, steps }
}

/// Each node gets its last configuration, in any order.
fn operator_steps(rng: &mut Rng, settings: &Settings) -> Vec<Step> {
    let mut nodes = Vec::from_iter(NodeSet(settings.first_list.0 | settings.last_list.0).iter());
    rng.shuffle(&mut nodes);
    let mut at = rng.u64(1_000..3_000);
    let step = |node| {
        at += pick(rng, &[0, 300, 1_000, 2_500]) + rng.u64(..300);
        let action = if settings.last_list.has(node) { Action::Reconfigure } else { Action::Retire };
        Step { at, lasts: rng.u64(20..800), target: Target::Node(node), action }
    };
    nodes.into_iter().map(step).collect()
}

/// Returns a few episodes, each of faults that overlap.
fn faults(rng: &mut Rng, list: NodeSet) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut at = if rng.u32(..6) == 0 { rng.u64(..800) } else { rng.u64(1_000..2_000) };
    for _ in 0..rng.u32(1..=3) {
        if rng.u32(..4) == 0 {
            steps.extend(narrow_majority(rng, at, list));
            at = steps.last().map_or(at, |last| last.at) + rng.u64(2_000..4_000);
            continue;
        }
        let lasts = length(rng);
        steps.push(Step { at, lasts, target: target(rng), action: action(rng) });
        let end = at + lasts;
        for _ in 0..pick(rng, &[0, 1, 1, 2, 3]) {
            let most = pick(rng, &[20, 300, 300, 2_500]);
            at += rng.u64(..most);
            let target = if rng.u32(..3) == 0 { Target::Previous } else { target(rng) };
            steps.push(Step { at, lasts: length(rng), target, action: action(rng) });
        }
        at = at.max(end) + rng.u64(..2_000);
    }
    steps
}

/// Draws the duration of a fault from three ranges: the fault ends before an election, before a node counts as partitioned,
/// or after that.
fn length(rng: &mut Rng) -> Millis {
    let [least, most] = pick(rng, &[[20, 800], [20, 800], [1_000, 4_000], [1_000, 4_000], [5_500, 8_000]]);
    rng.u64(least..most)
}

pub(crate) fn target(rng: &mut Rng) -> Target {
    if rng.bool() { Target::Primary } else { Target::Follower(rng.usize(..60)) }
}

pub(crate) fn action(rng: &mut Rng) -> Action {
    use DiskFault::{Failing, Full, Hung, Slow, SlowJournal, StoreStalled};
    use LinkFault::{Answers, Calls, Flaky, Large, Packets, Pushes, Refused};
    match rng.u32(..100) {
        0..13 => Action::Crash,
        13..16 => Action::CrashAll,
        16..21 => Action::Stop,
        21..29 => Action::Freeze,
        29..32 => Action::Drain,
        32..35 => Action::Busy,
        35..50 => Action::Disk(pick(rng, &[Hung, Hung, Failing, Full, Slow, SlowJournal, StoreStalled])),
        50..63 => Action::Lose(pick(rng, &[Loss::Wiped, Loss::Wiped, Loss::Wiped, Loss::Restored, Loss::SettingOff])),
        _ => {
            let fault = pick(rng, &[Packets, Packets, Packets, Refused, Calls, Answers, Large, Pushes, Pushes, Flaky]);
            Action::Cut(fault, shape(rng))
        }
    }
}

pub(crate) fn shape(rng: &mut Rng) -> CutShape {
    match rng.u32(..10) {
        0..4 => CutShape::Around,
        4 => CutShape::Outbound,
        5 => CutShape::Inbound,
        6 | 7 => CutShape::Toward(NodeSet(rng.u8(..))),
        8 => CutShape::Sides(NodeSet(rng.u8(..) & rng.u8(..))),
        _ => CutShape::Any(std::array::from_fn(|_| NodeSet(rng.u8(..) & rng.u8(..)))),
    }
}
