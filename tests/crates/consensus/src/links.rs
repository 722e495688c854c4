//! Schedules for the default settings, with faults of the links and clean stops. Their oracle knows only the clients' requests, and
//! which nodes can reach each other.
//!
//! A link is *stable* if it has carried all packets both ways for [`SETTLE_MS`], with a round trip of at most 350 ms. The nodes are
//! *connected* if a majority has stable links among each other, and each other node that runs has one to that majority. Of two nodes,
//! one is a majority while the other makes a clean stop during which their link is stable.
//!
//! | property | what holds |
//! |---|---|
//! | `linearizable`, `ordered` | for all writes that begin and end while the nodes are connected |
//! | `available` | no write is refused, and none waits longer than [`MAX_WAIT_MS`] after the last change of the links |
//! | `once` | no write takes effect twice, and each one that was answered takes effect |
//!
//! A link that is flaky, or flaps and is never down for a whole second, keeps a node in contact with its primary. It may be too slow
//! for the node to catch up, but the node must not write by itself. So such a link counts as changing all the time.
//!
//! Other links that carry only some messages have that effect in rare schedules, or delay an election. So a long run tolerates a few
//! that only miss a deadline: the longest wait, or that of [`primary`](crate::availability). It prints their seeds.

use fastrand::Rng;

use crate::cluster::{Cluster, ROUND_MS};
use crate::network::LinkFault;
use crate::recorder::{self, Millis, count_if, miss_deadline, now, say};
use crate::schedule::{
    self, Action, CutShape, MACHINES, NodeSet, Schedule, ScheduleKind, Settings, Step, Target, pick,
};

pub(crate) const MAX_ROUND_TRIP_MS: Millis = 350;
/// The time in which the nodes must notice that a link works again, and exchange what they have written without it.
const SETTLE_MS: Millis = 8_000;
/// Ten seconds without a route, and the time that the node and its side need to notice a cut.
const MAX_WAIT_MS: Millis = 16_000;
/// The group has formed by then, also over the longest links.
const FORMED_MS: Millis = 5_000;

#[derive(Default)]
pub(crate) struct Reachability {
    /// For each pair of nodes, when their link is stable again.
    stable_from: [[Millis; MACHINES]; MACHINES],
    /// When the nodes count as connected again, after too few of them have run, or a node's only link has led to a stopped one.
    settled_from: Millis,
    is_connected: bool,
    /// Whether a link has been unstable between running nodes, since all nodes last served.
    was_unstable: bool,
    last_erratic: Millis,
}

pub(crate) fn generate(seed: u64) -> Schedule {
    let rng = &mut schedule::rng_of(seed);
    let size = pick(rng, &[2, 2, 3, 3, 3, 3, 3, 5, 5]);
    let mut settings = Settings { needs_majority: false, counts_runs: true, ..Settings::draw(rng, [size, 0, 0]) };
    let has_long_links = rng.u32(..4) == 0;
    let mut steps = Vec::new();
    let mut at = if has_long_links { FORMED_MS } else { FORMED_MS / 2 };
    for _ in 0..pick(rng, &[1, 1, 1, 2]) {
        steps.extend(episode(rng, at, settings.first_list));
        let end = steps.iter().map(|step| step.at + step.lasts).max().unwrap_or(at);
        at = pick(rng, &[at, end, end + SETTLE_MS]) + rng.u64(..2_000);
    }
    if has_long_links {
        settings.link_ms = 10;
        let delay = LinkFault::Delay(MAX_ROUND_TRIP_MS / 2 - settings.link_ms - ROUND_MS);
        let lasts = steps.iter().map(|step| step.at + step.lasts).max().unwrap_or(at);
        let action = Action::Cut(delay, CutShape::Any([NodeSet::ALL; MACHINES]));
        steps.push(Step { at: 0, lasts, target: Target::Primary, action });
    }
    steps.sort_by_key(|step| step.at);
    Schedule { kind: ScheduleKind::Links, seed, settings, steps }
}

fn episode(rng: &mut Rng, at: Millis, list: NodeSet) -> Vec<Step> {
    let mut nodes = Vec::from_iter(list.iter());
    rng.shuffle(&mut nodes);
    let lasts = pick(rng, &[1_000, 6_000, 6_000, 6_000, 12_000, 17_000]) + rng.u64(..2_000);
    let cut = |rng: &mut Rng, target, shape| Step { at, lasts, target, action: Action::Cut(link_fault(rng), shape) };
    match rng.u32(..10) {
        // One of two nodes stops again at about the time when it gets its vote back.
        0 if nodes.len() == 2 => {
            let stop = |at, lasts| Step { at, lasts, target: Target::Node(nodes[0]), action: Action::Stop };
            vec![stop(at, 1_500), stop(at + rng.u64(2_000..3_000), lasts)]
        }
        // A rolling restart, which may not wait for each node.
        0 | 1 => {
            nodes.truncate(rng.usize(1..=2));
            let mut at = at;
            let stop = |node: &usize| {
                let lasts = pick(rng, &[50, 500, 1_500, 6_000]);
                let step = Step { at, lasts, target: Target::Node(*node), action: Action::Stop };
                at += lasts + pick(rng, &[500, 2_000, 4_000]);
                step
            };
            nodes.iter().map(stop).collect()
        }
        // A node behind a bridge loses its relays, too, while they may have its writes.
        2 if nodes.len() > 2 => {
            let bridge = cut(rng, Target::Primary, CutShape::Toward(NodeSet::of(nodes[0])));
            let action = Action::Cut(LinkFault::Flapping { up_ms: 700, down_ms: 2_500 }, CutShape::Toward(list));
            vec![bridge, Step { at: at + rng.u64(2_500..4_000), lasts, target: Target::Node(nodes[0]), action }]
        }
        // A bridge: only the link between the primary and one node fails.
        2..5 => vec![cut(rng, Target::Primary, CutShape::Toward(nodes[..1].iter().copied().collect()))],
        // Each node outside of a majority has one link, so the primary may be three links away.
        5 | 6 => {
            let (majority, others) = nodes.split_at(nodes.len() / 2 + 1);
            let keep_one_link = |node: &usize| {
                let kept = NodeSet::of(pick(rng, majority));
                cut(rng, Target::Node(*node), CutShape::Toward(list.without(kept)))
            };
            others.iter().map(keep_one_link).collect()
        }
        _ => {
            let random_cut = |_| {
                let (target, shape) = (schedule::target(rng), schedule::shape(rng));
                cut(rng, target, shape)
            };
            (0..1 + at % 2).map(random_cut).collect()
        }
    }
}

fn link_fault(rng: &mut Rng) -> LinkFault {
    use LinkFault::{Answers, Calls, Delay, Flaky, Flapping, Packets, Refused};
    let flapping = Flapping { up_ms: pick(rng, &[100, 700, 3_000]), down_ms: pick(rng, &[300, 1_500, 5_500]) };
    let delay = Delay(rng.u64(150..=1_000));
    pick(rng, &[Packets, Packets, Packets, Refused, Calls, Answers, Flaky, flapping, flapping, delay, delay])
}

impl Cluster {
    pub(crate) fn play_link_faults(&mut self, steps: &[Step]) {
        self.reachability = Some(Reachability::default());
        self.play_steps(steps, 30);
        self.recover();
        let Some(node) = self.list.iter().next().filter(|_| !recorder::has_violation()) else { return };
        self.history.lock().judge_runs(&self.machines[node].disk.volume.read());
    }

    /// Tells the history whether the nodes are connected, and checks that no write waits for ever. Call it in each round.
    pub(crate) fn record_reachability(&mut self) {
        let Some(mut state) = self.reachability.take() else { return };
        for (one, other) in self.list.iter().flat_map(|one| self.list.iter().map(move |other| (one, other))) {
            if !self.network.is_link_sound(one, other, MAX_ROUND_TRIP_MS) {
                state.stable_from[one][other] = now() + SETTLE_MS;
            }
        }
        let serving = self.serving_nodes();
        let all_run = self.list.iter().all(|node| self.machines[node].running.is_some());
        state.was_unstable &= serving != self.list;
        state.was_unstable |= all_run && !self.has_hub(&state, self.list, self.list.len(), now());
        let needed = if self.list.len() == 2 && !state.was_unstable { 1 } else { self.list.len() / 2 + 1 };
        let has_hub = |at: Millis| self.has_hub(&state, serving, needed, at);
        let is_connected = self.is_formed && has_hub(now());
        if self.is_formed && !has_hub(now() + SETTLE_MS - 1) {
            state.settled_from = now() + SETTLE_MS;
        }
        let is_connected = is_connected && now() >= state.settled_from;
        let mut history = self.history.lock();
        if std::mem::replace(&mut state.is_connected, is_connected) != is_connected {
            say(|| format!("connected: {is_connected}"));
            count_if(is_connected && now() > SETTLE_MS, "connected again");
            history.set_connected(is_connected);
        }
        count_if(self.machines.iter().any(|machine| machine.only_voter().is_some()), "only voter");
        let is_erratic = |fault| matches!(fault, LinkFault::Flaky | LinkFault::Flapping { down_ms: ..1_000, .. });
        if self.network.cuts.lock().iter().any(|cut| is_erratic(cut.fault)) {
            state.last_erratic = now();
        }
        let changed = self.last_step_at.max(state.last_erratic);
        let mut waiting = history.waiting_since.iter();
        if let Some((number, _)) = waiting.find(|(_, (_, since))| now() > changed.max(*since) + MAX_WAIT_MS) {
            miss_deadline("available", &format!("request {number} has waited for {MAX_WAIT_MS} ms"));
        }
        drop(history);
        self.reachability = Some(state);
    }

    /// Returns the nodes that run, are not stopping, and have passed their readiness check.
    fn serving_nodes(&self) -> NodeSet {
        let serves = |node: &usize| {
            let running = self.machines[*node].running.as_ref();
            running.is_some_and(|it| it.stop.is_none() && it.process.group().views().borrow().is_ready)
        };
        self.list.iter().filter(serves).collect()
    }

    /// Whether `needed` serving nodes have stable links among each other, and each other node has one to them. The links are
    /// judged at the time `at`, as if no further fault came.
    fn has_hub(&self, state: &Reachability, serving: NodeSet, needed: usize, at: Millis) -> bool {
        let is_stable = |one: usize, other: usize| at >= state.stable_from[one][other];
        let is_hub = |hub: NodeSet| {
            let is_attached = |node: usize| hub.iter().any(|member| is_stable(node, member));
            hub.len() >= needed
                && serving.includes(hub)
                && hub.iter().all(|one| hub.iter().all(|other| is_stable(one, other)))
                && self.list.iter().all(is_attached)
        };
        (1..=serving.0).map(NodeSet).any(is_hub)
    }
}
