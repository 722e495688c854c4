//! Short schedules in which the operator takes a removal back. Each step of the operator waits for the result of the last one, and
//! the faults begin when the removed nodes return.
//!
//! | property | what holds |
//! |---|---|
//! | `superseded` | A node of the old group runs no batch while it is in touch with a node that has gone on to the new group. The new group remains. |
//! | `one-group` | Once all nodes are in touch, only one group runs batches. |
//!
//! `linearizable` skips the keys that the old group writes after its loss. An undone removal makes it skip no keys.

use fastrand::Rng;

use crate::cluster::{Cluster, RECOVERY_MS, ROUND_MS};
use crate::disk::{DiskFault, Files};
use crate::network::LinkFault;
use crate::process::{Configuration, Process};
use crate::recorder::{self, Millis, count, count_if, now, say, violate};
use crate::schedule::{
    self, Action, CutShape, MACHINES, NodeSet, Schedule, ScheduleKind, Settings, Step, Target, pick,
};
use crate::volume::Volume;

/// How long two nodes must be in touch before each must act on the other's group. A request for a report can take a second to fail,
/// and a primary can hold a bundle for another second.
const NOTICED_MS: Millis = 2_500;
/// Each row has the numbers of nodes that stay, that come and that are lost. The first row takes the least time to simulate.
const LOSSES: [[usize; 3]; 3] = [[1, 1, 2], [1, 2, 2], [2, 0, 3]];
const TOTAL_LOSSES: [[usize; 3]; 4] = [[0, 2, 2], [0, 2, 3], [0, 3, 2], [0, 3, 3]];

/// What the oracle knows of a group whose hosts were lost.
#[derive(Default)]
pub(crate) struct LostGroup {
    id: u64,
    /// The nodes of the lost group that have become voters of the new group.
    survivors: NodeSet,
    /// The nodes that must know of a survivor's new group.
    informed: NodeSet,
    are_all_in_touch: bool,
    /// The group that has run a batch since all nodes are in touch.
    writing_group: Option<u64>,
}

/// Generates a schedule in which removed nodes return. `last_list` in its settings is the list before that return, except for an
/// undone removal, where it includes the node that is removed by mistake.
pub(crate) fn generate(kind: ScheduleKind, seed: u64) -> Schedule {
    let rng = &mut schedule::rng_of(seed);
    let [staying, coming, going] = match kind {
        ScheduleKind::Superseded if rng.u32(..4) > 0 => LOSSES[0],
        ScheduleKind::Superseded => pick(rng, &LOSSES),
        ScheduleKind::Rivals if rng.bool() => pick(rng, &LOSSES),
        ScheduleKind::Rivals => pick(rng, &TOTAL_LOSSES),
        _ => [3, 1, 0],
    };
    let settings = Settings { large_replies_percent: 0, ..Settings::draw(rng, [staying, coming, going]) };
    let mut steps = Vec::from_iter((0..rng.u32(1..=3)).map(|_| short_fault(rng)));
    steps.sort_by_key(|step| step.at);
    Schedule { kind, seed, settings, steps }
}

fn short_fault(rng: &mut Rng) -> Step {
    let action = match schedule::action(rng) {
        Action::Lose(_) => Action::Crash,
        other => other,
    };
    let longest = if rng.u32(..16) == 0 { 4_000 } else { 500 };
    Step { at: rng.u64(..800), lasts: rng.u64(20..longest), target: schedule::target(rng), action }
}

fn group_of(process: &Process) -> Option<u64> {
    Some(process.group.get()?.report().group?.id)
}

impl Cluster {
    /// Most voters are lost, the operator recovers, and then lists the lost hosts again.
    pub(crate) fn play_superseded_group(&mut self, faults: &[Step]) {
        let lost = self.lose_hosts_and_recover();
        let survivors = self.settings.first_list.without(lost);
        let witness = survivors.iter().next().expect("a node stays");
        let new_group = self.group_of_voter(witness);
        self.history.lock().lost_group.get_or_insert_default().survivors = survivors;
        count("superseded group returns");
        self.list_again(self.list.with(lost), faults);
        self.play_until("one group", |cluster| cluster.is_formed);
        self.recover();
        if self.group_of_voter(witness) != new_group {
            violate("superseded", "the new group has not remained".to_owned());
        }
    }

    /// The lost hosts return, and no disk tells which group is the later one.
    pub(crate) fn play_rival_groups(&mut self, faults: &[Step]) {
        let lost = self.lose_hosts_and_recover();
        for survivor in self.settings.first_list.without(lost).iter() {
            self.machines[survivor].crash(fastrand::u64(..3_000));
            self.machines[survivor].replace_directory(Volume::default(), Files::default());
            self.history.lock().is_uncovered = true;
        }
        self.list_again(self.list.with(lost), faults);
        self.play_for(2 * NOTICED_MS);
        self.play_until("one group, or advice", |cluster| cluster.is_formed || cluster.advised_nodes().len() > 0);
        let ending = self.advised_nodes().iter().find_map(|node| group_of(self.machines[node].process()?));
        count_if(ending.is_some(), "operator ends one of two groups");
        for machine in &mut self.machines {
            if ending.is_some() && machine.process().is_some_and(|process| group_of(process) == ending) {
                machine.remove_journal();
            }
        }
        self.recover();
    }

    /// A node is removed by mistake while its journal has entries that no other running node has.
    pub(crate) fn play_undone_removal(&mut self, faults: &[Step]) {
        self.play_until_formed();
        let all = self.settings.last_list;
        let primary = self.resolve(Target::Primary);
        let choice = fastrand::usize(..2);
        let [follower, bystander] = [choice, choice + 1].map(|choice| self.resolve(Target::Follower(choice)));
        let is_committed = fastrand::u32(..3) > 0;
        let [victim, dying] = if is_committed { [follower, primary] } else { [primary, follower] };
        if is_committed {
            self.cause(bystander, 400, Action::Crash);
            self.cause(victim, 400, Action::Disk(DiskFault::Full));
        } else {
            self.cause(victim, 400, Action::Cut(LinkFault::Packets, CutShape::Around));
        }
        self.play_busily(300);
        self.shut_down(NodeSet::of(victim));
        if is_committed || fastrand::bool() {
            self.shut_down(NodeSet::of(dying));
        }

        self.begin_list(all.without(NodeSet::of(victim)));
        self.edges.removed_for_a_while = NodeSet::of(victim);
        for node in self.used().with(all.without(self.settings.first_list)).iter() {
            self.configure(node, NodeSet::of(victim));
        }
        self.play_busily(if self.used().has(dying) { 3_000 } else { 300 });
        self.machines[victim].starts_at = Some(now());
        self.play_until("a removal", |cluster| cluster.machines[victim].process().is_some_and(|it| it.is_removed()));
        self.play_busily(fastrand::u64(..400));

        count("removal undone");
        let dead = if fastrand::u32(..3) > 0 { NodeSet::of(dying) } else { NodeSet::default() };
        self.shut_down(dead);
        self.list_again(all.without(dead), faults);
        self.recover();
    }

    /// Forms a group, loses most or all of its hosts, and forms a new group of the last list. Returns the lost hosts. Some
    /// schedules let them run on behind a partition.
    fn lose_hosts_and_recover(&mut self) -> NodeSet {
        self.play_until_formed();
        let lost = self.list.without(self.settings.last_list);
        let host = lost.iter().next().expect("a host is lost");
        let id = self.group_of_voter(host).unwrap_or_default();
        if fastrand::u32(..8) == 0 {
            self.cause(host, RECOVERY_MS, Action::Cut(LinkFault::Refused, CutShape::Sides(lost)));
        } else {
            self.shut_down(lost);
        }
        self.shut_down(self.list.without(lost));
        self.history.lock().end_key_sets();
        self.history.lock().lost_group = Some(LostGroup { id, ..LostGroup::default() });
        self.begin_list(self.settings.last_list);
        self.list.iter().for_each(|node| self.configure(node, lost));
        self.play_until_formed();
        lost
    }

    /// Gives a list to its nodes, in any order, while the faults occur. A node may first run with its old settings.
    fn list_again(&mut self, list: NodeSet, faults: &[Step]) {
        let returning = list.without(self.list);
        let removed = self.list.without(list);
        say(|| format!("the nodes {returning:?} return"));
        self.begin_list(list);
        let start = now();
        // In most schedules, the returning nodes come too late to learn of their removal.
        let delay = if fastrand::u32(..4) == 0 { 0 } else { 300 };
        self.network.cuts.lock().iter_mut().for_each(|cut| cut.until = start + delay);
        self.healed_at = start + delay;
        let mut steps = Vec::from_iter(faults.iter().map(|fault| Step { at: start + fault.at, ..*fault }));
        for node in list.iter() {
            let at = start + fastrand::u64(..300) + if returning.has(node) { delay } else { 0 };
            steps.push(Step { at, lasts: ROUND_MS, target: Target::Node(node), action: Action::ListAgain { removed } });
            if fastrand::u32(..4) == 0 {
                self.machines[node].starts_at.get_or_insert(start + delay);
            }
        }
        steps.sort_by_key(|step| step.at);
        self.play_steps(&steps, 100);
    }

    fn begin_list(&mut self, list: NodeSet) {
        self.list = list;
        self.is_formed = false;
    }

    /// Starts or restarts a node with the present list.
    pub(crate) fn configure(&mut self, node: usize, removed: NodeSet) {
        let machine = &mut self.machines[node];
        machine.configuration = Configuration { list: self.list, removed, is_ordered: true };
        machine.starts_at.get_or_insert(now());
        machine.crash(ROUND_MS);
    }

    fn shut_down(&mut self, nodes: NodeSet) {
        for node in nodes.iter() {
            self.machines[node].starts_at = None;
            self.machines[node].crash(0);
        }
    }

    fn cause(&mut self, node: usize, lasts: Millis, action: Action) {
        self.carry_out(Step { at: now(), lasts, target: Target::Node(node), action });
    }

    /// Returns the nodes that ask the operator to end a group.
    fn advised_nodes(&self) -> NodeSet {
        let obstacle = |node: usize| self.machines[node].process()?.group().views().borrow().status.obstacle.clone();
        self.list
            .iter()
            .filter(|node| obstacle(*node).is_some_and(|text| text.contains("Dissolve one of them")))
            .collect()
    }

    fn play_until_formed(&mut self) {
        self.play_until("a group", |cluster| cluster.is_formed);
        self.play_busily(40);
    }

    fn play_until(&mut self, awaited: &str, has_come: impl Fn(&Self) -> bool) {
        let deadline = now() + RECOVERY_MS;
        while !has_come(self) && !recorder::has_violation() {
            if now() >= deadline {
                violate("recovers", format!("the operator waits in vain for {awaited}"));
            }
            self.send_clients(400);
            self.play_round();
        }
    }

    fn play_busily(&mut self, length: Millis) {
        for _ in 0..length / ROUND_MS {
            self.send_clients(12);
            self.play_round();
        }
    }

    /// Updates which nodes must know of the new group by now. `last_parted` has, for each pair of nodes, the last time at which one
    /// of them could not call the other.
    pub(crate) fn record_lost_group(&self, last_parted: &[[Millis; MACHINES]; MACHINES]) {
        let Some(lost) = &mut self.history.lock().lost_group else { return };
        let has_noticed = |node: usize, peer: usize| now() >= last_parted[node][peer] + NOTICED_MS;
        let has_started_beside = |node: usize, peer: usize| {
            self.machines[node].running.as_ref().is_some_and(|it| last_parted[node][peer] < it.clock.started)
        };
        let is_informed = |node: &usize| {
            lost.survivors.iter().any(|peer| has_noticed(*node, peer) || has_started_beside(*node, peer))
        };
        lost.informed = self.used().iter().filter(is_informed).collect();
        let all = self.settings.first_list.with(self.settings.last_list);
        lost.are_all_in_touch = all.iter().all(|node| all.iter().all(|peer| has_noticed(node, peer)));
        lost.writing_group.take_if(|_| !lost.are_all_in_touch);
    }
}

impl LostGroup {
    /// Checks the properties `superseded` and `one-group` when a primary begins to run a batch. Returns whether that primary
    /// belongs to the lost group.
    pub(crate) fn judge_run(&mut self, process: &Process) -> bool {
        let Some(group) = group_of(process) else { return false };
        count_if(group == self.id, "lost group writes");
        if group == self.id && self.informed.has(process.node) {
            violate("superseded", format!("node{} runs a batch in the old group", process.node));
        }
        if self.are_all_in_touch && *self.writing_group.get_or_insert(group) != group {
            violate("one-group", format!("node{} runs a batch in a second group", process.node));
        }
        group == self.id
    }
}
