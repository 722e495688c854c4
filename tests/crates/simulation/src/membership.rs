//! Simulates new, wiped and restored nodes, beside a second cluster of the same name. The replicas and the formats of their messages
//! are the real ones. Each move is one push and its answer, a write, or what an operator does to a node.
//!
//! | property | what must hold |
//! |---|---|
//! | `loaded-has-data` | A wiped node that has stopped loading has the ops that were at all nodes before the wipe. |
//! | `clusters-stay-apart` | No node has ops of both clusters. |
//! | `members-meet` | In the end, all members have one cluster id and the same ops, and none is loading. |
//!
//! The operator never wipes the last node that has loaded. A node gets the other cluster's directory, or a backup of it, only while all
//! other members have loaded and have the id: an empty node can't tell which of two clusters is its own.

use causeway_checker::{Report, Violation};
use causeway_protocol::causality::{Dot, NodeId, WallMs};
use causeway_protocol::format::{message, op};
use causeway_protocol::replica::{
    ClusterId, Effect, Input, LinkId, MonoMs, Now, Replica, ReplicaOptions, RequestId, Seed, SendOrder, Write,
};
use causeway_protocol::types::{Change, ExpiryChange, Value};
use fastrand::Rng;

use crate::data_types::violation_of;
use crate::machine::{peers, replica_options};
use crate::recorder::Record;
use crate::volume::{Commit, Volume};

pub(crate) const SITUATIONS: &[&str] =
    &["majority wiped", "own backup without an id", "foreign directory", "foreign backup without an id", "new id lost"];

const STEP_MS: u64 = 50;
const LAST_ROUNDS: usize = 40;

/// Each `usize` is the index of a node.
#[derive(Clone, Copy, Debug)]
pub enum Move {
    Call(usize, usize),
    CallAll,
    Write(usize),
    Restart(usize),
    Wipe(usize),
    /// Replaces the directory with a backup of itself.
    Restore {
        node: usize,
        has_id: bool,
    },
    /// Runs the node on data of the other cluster for a while, and then on its own again.
    Mistake {
        node: usize,
        has_id: bool,
    },
}

pub struct MembershipScenario {
    seed: u64,
    nodes: usize,
    pub moves: Vec<Move>,
}

pub fn generate(seed: u64) -> MembershipScenario {
    let mut rng = Rng::with_seed(seed ^ 0x6d65_6d62);
    let nodes = rng.usize(2..=4);
    let any_move = |_| {
        let node = rng.usize(0..nodes);
        match rng.u8(0..32) {
            0..16 => Move::Call(node, (node + rng.usize(1..nodes)) % nodes),
            16..20 => Move::CallAll,
            20..24 => Move::Write(node),
            24..26 => Move::Restart(node),
            26..29 => Move::Wipe(node),
            29 => Move::Restore { node, has_id: rng.bool() },
            _ => Move::Mistake { node, has_id: rng.bool() },
        }
    };
    MembershipScenario { seed, nodes, moves: (0..120).map(any_move).collect() }
}

pub fn play(scenario: &MembershipScenario, only: Option<&[usize]>, traced: bool) -> (Record, Report) {
    let mut run = MembershipRun::new(scenario, traced);
    let moves = scenario.moves.iter().enumerate().filter(|(place, _)| only.is_none_or(|only| only.contains(place)));
    let violation = violation_of(|| {
        for (_, next) in moves {
            run.make(*next)?;
        }
        run.finish()
    });
    let checked = [("moves", run.record.events)].into();
    (run.record, Report { violations: violation.into_iter().collect(), checked })
}

/// What a node stores.
#[derive(Clone, Default)]
struct Directory {
    volume: Volume,
    is_loading: bool,
    cluster_id: Option<ClusterId>,
    is_restored: bool,
}

impl Directory {
    fn empty() -> Self {
        Self { is_loading: true, ..Self::default() }
    }

    fn restored(&self, has_id: bool) -> Self {
        let cluster_id = self.cluster_id.filter(|_| has_id);
        Self { volume: self.volume.clone(), is_loading: false, cluster_id, is_restored: cluster_id.is_none() }
    }
}

struct Member {
    replica: Replica,
    directory: Directory,
    /// For each link, the push that waits to be sent.
    orders: Vec<Option<SendOrder>>,
}

struct MembershipRun {
    members: Vec<Member>,
    /// The other cluster's directory, and its only op.
    foreign: (Directory, Option<Dot>),
    own_ops: Vec<Dot>,
    /// Those of `own_ops` that have been at all nodes at once.
    replicated: Vec<Dot>,
    time: u64,
    rng: Rng,
    record: Record,
}

impl MembershipRun {
    fn new(scenario: &MembershipScenario, traced: bool) -> Self {
        let mut run = Self {
            members: Vec::new(),
            foreign: Default::default(),
            own_ops: Vec::new(),
            replicated: Vec::new(),
            time: 0,
            rng: Rng::with_seed(scenario.seed),
            record: Record::new(traced),
        };
        let start = |run: &mut Self, node| run.start(node, scenario.nodes, Directory::empty());
        run.members = vec![start(&mut run, 0)];
        run.write(0);
        let directory =
            Directory { cluster_id: Some(ClusterId(1)), is_loading: false, ..run.members[0].directory.clone() };
        run.foreign = (directory, run.own_ops.pop());
        run.members = (0..scenario.nodes).map(|node| start(&mut run, node)).collect();
        run
    }

    fn start(&mut self, node: usize, nodes: usize, directory: Directory) -> Member {
        let Directory { is_loading, cluster_id, is_restored, .. } = directory;
        let options = ReplicaOptions {
            is_loading,
            cluster_id,
            is_restored,
            max_in_flight: 1,
            ..replica_options(NodeId(node as u32), nodes)
        };
        let seed = Seed { boot: self.rng.u64(..), random: self.rng.u64(..) };
        Member {
            replica: Replica::new(options, seed, directory.volume.recover()),
            directory,
            orders: vec![None; nodes - 1],
        }
    }

    /// Stops a node, and starts it on a directory. That takes long enough for its peers to notice.
    fn replace(&mut self, node: usize, directory: Directory) {
        let nodes = self.members.len();
        for peer in peers(NodeId(node as u32), nodes) {
            self.time += 1_000;
            if let Some(order) = self.take_order(peer, node) {
                self.feed(peer, Input::SendFailed { link: order.link, rejection: None });
            }
        }
        self.members[node] = self.start(node, nodes, directory);
    }

    /// Does what the shell does: it commits, stores what the view says, and makes the cluster's id.
    fn feed(&mut self, node: usize, input: Input) -> Vec<Effect> {
        let now = Now { mono: MonoMs(self.time), wall: WallMs(self.time) };
        let Member { replica, directory, orders } = &mut self.members[node];
        let (mut appends, mut others) = (Vec::new(), Vec::new());
        for effect in replica.handle(now, input, &directory.volume) {
            match effect {
                Effect::Append(append) => appends.push(append),
                Effect::Send(order) => orders[order.link.0] = Some(order.clone()),
                other => others.push(other),
            }
        }
        let view = replica.view();
        directory.is_loading = view.is_loading;
        directory.cluster_id = view.cluster_id;
        directory.is_restored &= view.cluster_id.is_none();
        if !appends.is_empty() {
            let commit = Commit::new(appends, replica.checkpoint());
            directory.volume.apply(&commit, self.time);
            others.extend(self.feed(node, Input::Persisted { through: commit.through }));
        } else if view.makes_cluster_id {
            let id = ClusterId(self.rng.u64(2..));
            others.extend(self.feed(node, Input::ClusterId(id)));
        }
        others
    }

    fn take_order(&mut self, from: usize, to: usize) -> Option<SendOrder> {
        let link = LinkId(to - usize::from(to > from));
        self.feed(from, Input::Ask { link });
        self.members[from].orders[link.0].take()
    }

    fn call(&mut self, from: usize, to: usize) {
        self.time += STEP_MS;
        let Some(SendOrder { link, push, ops, probe, .. }) = self.take_order(from, to) else { return };
        let limit = if probe { 0 } else { self.rng.usize(1..4) };
        let ops = Vec::from_iter(self.members[from].directory.volume.ops(&ops, limit).into_iter().map(|(_, op)| op));
        let carried = ops.iter().map(|bytes| op::decode(bytes).expect("as it was encoded").dot).collect();
        let push = message::decode_push(&message::encode_push(&push, &ops)).expect("as it was encoded");
        let outcome = self
            .feed(to, Input::Push { request: RequestId(0), push })
            .into_iter()
            .find_map(|effect| if let Effect::Pushed { outcome, .. } = effect { Some(outcome) } else { None });
        match outcome.expect("a disk without a delay answers at once") {
            Ok(answer) => self.feed(from, Input::Answered { link, carried, answer }),
            Err(rejection) => self.feed(from, Input::SendFailed { link, rejection: Some(rejection) }),
        };
    }

    fn call_all(&mut self) {
        let nodes = self.members.len();
        for from in 0..nodes {
            peers(NodeId(from as u32), nodes).for_each(|to| self.call(from, to));
        }
    }

    fn write(&mut self, node: usize) {
        let change = Change::Set(Value::String("v".as_bytes().into()), ExpiryChange::UNLIMITED);
        let write = Write::new(vec![(format!("k{}", self.own_ops.len()).into(), change)]);
        for effect in self.feed(node, Input::Write { request: RequestId(0), write }) {
            if let Effect::Written { outcome: Ok(written), .. } = effect {
                self.own_ops.push(written.dot);
            }
        }
    }

    fn others(&self, node: usize) -> impl Iterator<Item = &Directory> {
        self.members.iter().enumerate().filter(move |(other, _)| *other != node).map(|(_, member)| &member.directory)
    }

    fn make(&mut self, next: Move) -> Result<(), Violation> {
        self.record.events += 1;
        self.record.say(self.time * 1_000, || format!("{next:?}"));
        match next {
            Move::Call(from, to) => self.call(from, to),
            Move::CallAll => self.call_all(),
            Move::Write(node) => self.write(node),
            Move::Restart(node) => self.replace(node, self.members[node].directory.clone()),
            Move::Wipe(node) if self.others(node).any(|other| !other.is_loading) => {
                let wiped = 1 + self.others(node).filter(|other| other.is_loading).count();
                self.record.coverage.count_if(2 * wiped > self.members.len(), "majority wiped");
                let had_only_id = self.others(node).all(|other| other.cluster_id.is_none());
                self.record
                    .coverage
                    .count_if(had_only_id && self.members[node].directory.cluster_id.is_some(), "new id lost");
                self.replace(node, Directory::empty());
            }
            Move::Restore { node, has_id }
                if !self.replicated.is_empty() && !self.members[node].directory.is_loading =>
            {
                self.record.coverage.count_if(!has_id, "own backup without an id");
                self.replace(node, self.members[node].directory.restored(has_id));
            }
            Move::Mistake { node, has_id } if self.is_established_without(node) => self.mistake(node, has_id)?,
            Move::Wipe(_) | Move::Restore { .. } | Move::Mistake { .. } => {}
        }
        self.judge()
    }

    fn is_established_without(&self, node: usize) -> bool {
        !self.replicated.is_empty() && self.others(node).all(|other| !other.is_loading && other.cluster_id.is_some())
    }

    fn mistake(&mut self, node: usize, has_id: bool) -> Result<(), Violation> {
        self.record.coverage.count(if has_id { "foreign directory" } else { "foreign backup without an id" });
        let own = self.members[node].directory.clone();
        self.replace(node, self.foreign.0.restored(has_id));
        (0..4).for_each(|_| self.call_all());
        self.judge_separation()?;
        self.replace(node, own);
        Ok(())
    }

    fn judge_separation(&self) -> Result<(), Violation> {
        let is_mixed = |member: &Member| {
            let has = |dot: &Dot| member.directory.volume.has_op(*dot);
            self.foreign.1.iter().any(has) && self.own_ops.iter().any(has)
        };
        self.expect_none("clusters-stay-apart", is_mixed)
    }

    fn judge(&mut self) -> Result<(), Violation> {
        let lacks_data = |member: &Member| self.replicated.iter().any(|dot| !member.directory.volume.has_op(*dot));
        self.expect_none("loaded-has-data", |member| !member.directory.is_loading && lacks_data(member))?;
        let is_everywhere = |dot: &Dot| self.members.iter().all(|member| member.directory.volume.has_op(*dot));
        let replicated = self.own_ops.iter().filter(|dot| self.replicated.contains(dot) || is_everywhere(dot));
        self.replicated = replicated.copied().collect();
        self.judge_separation()
    }

    fn finish(&mut self) -> Result<(), Violation> {
        for _ in 0..LAST_ROUNDS {
            self.time += 500;
            self.call_all();
        }
        let first = &self.members[0].directory;
        self.expect_none("members-meet", |member| {
            let Directory { volume, is_loading, cluster_id, .. } = &member.directory;
            let has_same_id = cluster_id.is_some() && *cluster_id == first.cluster_id;
            *is_loading || !has_same_id || volume.vector() != first.volume.vector()
        })
    }

    fn expect_none(&self, property: &'static str, is_wrong: impl Fn(&Member) -> bool) -> Result<(), Violation> {
        let Some(node) = self.members.iter().position(is_wrong) else { return Ok(()) };
        Err(Violation { property, events: Vec::new(), message: format!("node{node} violates it") })
    }
}
