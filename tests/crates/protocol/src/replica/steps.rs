//! The steps of random schedules, and what the nodes must hold after them.

use std::collections::{BTreeMap, BTreeSet};

use causeway_protocol::causality::{CausalContext, Dot, MAX_SEEN_DOTS, VersionVector};
use causeway_protocol::replica::*;
use proptest::prelude::*;

use super::world::{Content, World};

pub(super) const KEYS: [&str; 2] = ["a", "b"];

#[derive(Clone, Debug)]
pub(super) enum Step {
    Write { node: usize, key: usize, delete: bool, second: bool },
    WriteSeen { node: usize, key: usize },
    Read { node: usize },
    Persist { node: usize },
    FailCommit { node: usize },
    Deliver { pick: usize },
    Duplicate { pick: usize },
    Cut { from: usize, to: usize },
    HealAll,
    Tick { ms: u64 },
    Restart { node: usize, writes: bool },
    Trim { node: usize, keep: usize },
    CopyDisk { node: usize },
    RestoreDisk { node: usize, writes: bool },
}

/// The sum of the weights in [`common_step`].
pub(super) const COMMON_WEIGHT: u32 = 33;

/// Returns the steps that all schedules have: those of disks, the network and time.
pub(super) fn common_step(nodes: usize) -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (0..nodes).prop_map(|node| Step::Persist { node }),
        16 => (0..8usize).prop_map(|pick| Step::Deliver { pick }),
        2 => (0..nodes, 0..nodes).prop_map(|(from, to)| Step::Cut { from, to }),
        1 => Just(Step::HealAll),
        4 => (1..700u64).prop_map(|ms| Step::Tick { ms }),
        1 => (0..nodes).prop_map(|node| Step::Restart { node, writes: false }),
        1 => (0..nodes).prop_map(|node| Step::CopyDisk { node }),
    ]
}

/// Returns the ops that existed only on a disk that was replaced by an older copy: only these may be lost.
pub(super) fn play(world: &mut World, steps: &[Step]) -> BTreeSet<Dot> {
    let mut client = Client::default();
    let mut gone = BTreeSet::new();
    for (index, step) in steps.iter().enumerate() {
        let value = index.to_string();
        match *step {
            Step::Write { node, key, delete, second } => {
                let mut entries = vec![(KEYS[key], (!delete).then_some(value.as_str()))];
                entries.extend(second.then_some((KEYS[1 - key], Some("both"))));
                world.write(node, &entries, Replaces::Held);
            }
            Step::WriteSeen { node, key } => client.write(world, node, KEYS[key], &value),
            Step::Read { node } => client.read(world, node),
            Step::Persist { node } => world.persist(node),
            Step::FailCommit { node } => world.fail_commit(node),
            Step::Deliver { pick } => drop(world.deliver(pick % world.messages.len().max(1))),
            Step::Duplicate { pick } => duplicate(world, pick),
            Step::Cut { from, to } => drop(world.cut.insert((from, to))),
            Step::HealAll => world.cut.clear(),
            Step::Tick { ms } => world.tick(ms),
            Step::Restart { node, .. } => world.restart(node),
            Step::Trim { node, keep } => world.trim(node, keep),
            Step::CopyDisk { node } => world.copy_disk(node),
            Step::RestoreDisk { node, .. } => {
                let before = world.included(node);
                world.restore_disk(node);
                let elsewhere: BTreeSet<Dot> = (0..world.nodes.len()).flat_map(|other| world.included(other)).collect();
                gone.extend(before.difference(&elsewhere));
                client = Client::default();
            }
        }
        if let Step::Restart { node, writes: true } | Step::RestoreDisk { node, writes: true } = *step {
            world.set(node, "a", &value);
        }
        world.nodes.iter().for_each(|node| assert_normal_form(&node.replica));
    }
    gone
}

fn assert_normal_form(replica: &Replica) {
    let View { vector: applied, ancestry, .. } = replica.view();
    for vector in [applied, replica.checkpoint().vector] {
        let mut normal = VersionVector::new();
        ancestry.join(&mut normal, &vector);
        assert_eq!(normal, vector, "not in normal form");
    }
}

/// A client that passes its causal context on, and itself remembers which ops it has seen.
#[derive(Default)]
struct Client {
    context: CausalContext,
    seen: BTreeSet<Dot>,
    writes_since_read: usize,
}

impl Client {
    fn read(&mut self, world: &World, node: usize) {
        self.context = CausalContext::of_state(world.nodes[node].vector());
        self.seen = world.included(node);
        self.writes_since_read = 0;
    }

    /// Writes if the node includes the client's context. The write must replace exactly what the client has seen.
    fn write(&mut self, world: &mut World, node: usize, key: &str, value: &str) {
        world.persist(node);
        let view = world.nodes[node].replica.view();
        if !view.ancestry.includes(&view.vector, &self.context.wait) {
            return;
        }
        let held = world.nodes[node].records.of(key);
        let mut replaced: Vec<Dot> = held.dots().filter(|dot| self.seen.contains(dot)).collect();
        world.write(node, &[(key, Some(value))], Replaces::Seen(self.context.clone()));
        world.persist(node);
        let written = world.effects.iter().rev().find_map(|(_, effect)| match effect {
            Effect::Written { outcome: Ok(written), .. } => Some(written.clone()),
            _ => None,
        });
        let written = written.unwrap();
        let op = world.nodes[node].log.last().unwrap();
        if self.writes_since_read > MAX_SEEN_DOTS {
            // The context may have forgotten the oldest dots. Then a sibling too many stays, but none is lost.
            replaced.retain(|dot| op.entries[0].replaces.contains(dot));
        }
        assert_eq!(op.entries[0].replaces, replaced, "replaced and seen");
        self.context = written.context;
        self.seen.insert(written.dot);
        self.writes_since_read += 1;
    }
}

/// Delivers a copy of a push. Nobody waits for the answer.
fn duplicate(world: &mut World, pick: usize) {
    let pushes = world.messages.iter().filter_map(|message| match &message.content {
        Content::Push(push) => Some((message.to, push.clone())),
        _ => None,
    });
    let pushes: Vec<_> = pushes.collect();
    if let Some((to, push)) = pushes.get(pick % pushes.len().max(1)) {
        world.push_again(*to, push.clone());
    }
}

/// Returns the values that must be left of each key: all that were written, except those that an op replaces.
pub(super) fn expected(world: &World) -> BTreeMap<String, BTreeSet<Dot>> {
    let mut written: BTreeMap<String, BTreeSet<Dot>> = BTreeMap::new();
    let ops: Vec<_> = world.included(0).iter().map(|dot| &world.all_ops[dot]).collect();
    for op in &ops {
        for entry in op.entries.iter().filter(|entry| entry.value.is_some()) {
            written.entry(entry.key.to_string()).or_default().insert(op.dot);
        }
    }
    for entry in ops.iter().flat_map(|op| &op.entries) {
        if let Some(dots) = written.get_mut(&*entry.key) {
            dots.retain(|dot| !entry.replaces.contains(dot));
        }
    }
    written.retain(|_, dots| !dots.is_empty());
    written
}

pub(super) fn held(world: &World, node: usize) -> BTreeMap<String, BTreeSet<Dot>> {
    let keys = world.nodes[node].records.keys.iter();
    keys.map(|(key, siblings)| (key.to_string(), siblings.dots().collect())).collect()
}
