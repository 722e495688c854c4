//! A bounded model of delivery, siblings, contexts, incarnations, renewals and counters. The tests visit every state
//! that its steps can reach within the bounds.
//!
//! The network is as bad as possible: a node may receive any op that another node shows as soon as it has the op's
//! dependencies, or never.
//!
//! Two simplifications hide nothing. Of states that differ only in the names of nodes, one is visited. A node receives
//! no op while it has unsynced writes: such an op would be synced or lost with them, and receiving it before or after
//! gives the same states.
//!
//! The model does not contain state transfer, the delivery buffer and its limits, contexts of more than eight dots, and
//! merged contexts of two clients. No time passes in it, so nothing expires.

#![allow(clippy::unwrap_used)]

mod runs;
mod state;
mod truth;

use causeway_protocol::causality::{CausalContext, NodeId};
use state::{Client, EventBudget, Names, OpSet, Process, State, VolumeContents};
use stateright::{Model, Property};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Deliberate mistakes in the model. The properties must detect each.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Variant {
    Right,
    /// The answer to a write with a context covers everything that the node holds.
    TokenCoversVector,
    /// The first op of an incarnation removes all other entries of its node, even if they are not its parents.
    FoldingDropsAllOlder,
    /// A restarted node continues with the incarnation that its volume has.
    IncarnationSurvivesCrash,
    /// An op is delivered before its dependencies.
    DependenciesAreIgnored,
    /// A touch writes the value again.
    RenewalWritesAgain,
    /// An add takes over the counter shards of its node's earlier incarnations.
    SumIsTakenOver,
}

/// What a write does to a key.
#[derive(Clone, Copy, Debug, PartialEq, Hash)]
pub(crate) enum Change {
    Set,
    Delete,
    Touch,
    Add,
}

/// The model: how much exists, and how much may happen.
#[derive(Clone, Debug)]
pub(crate) struct Bounds {
    /// The node id of each process.
    pub(crate) nodes: Vec<u32>,
    /// The possible writes: keys, each with its change.
    pub(crate) shapes: Vec<Vec<(usize, Change)>>,
    pub(crate) clients: usize,
    /// Whether to visit only one of the states that differ only in the names of nodes. Must be false if nodes share an
    /// id.
    pub(crate) is_reduced: bool,
    pub(crate) left: EventBudget,
    pub(crate) names: Names,
    pub(crate) variant: Variant,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Step {
    /// A process accepts a write: a client's with its context, or one without a context.
    Write { process: usize, client: Option<usize>, shape: usize },
    /// The writes of a process become durable and visible, and are answered.
    Sync { process: usize },
    /// A client reads and gets the context of the state. A client that never read has an empty context.
    Read { process: usize, client: usize },
    /// A process receives an op from any process that shows it.
    Deliver { process: usize, op: usize },
    /// A process is killed and started. Unsynced writes are lost.
    Crash { process: usize },
    /// A volume is copied.
    Copy { process: usize },
    /// The volume is replaced by its copy, or by an empty volume if there is none.
    Restore { process: usize },
}

impl Bounds {
    fn write_steps(&self, state: &State, steps: &mut Vec<Step>) {
        if state.left.writes == 0 {
            return;
        }
        // A client sends one request after the other.
        let waits = |client: usize| {
            state.processes.iter().any(|process| process.waiting.iter().any(|(_, by)| *by == Some(client)))
        };
        let free: Vec<usize> = (0..state.clients.len()).filter(|client| !waits(*client)).collect();
        for (process, writer) in state.processes.iter().enumerate() {
            let reached = |client: &Client| {
                let shown = &writer.durable;
                shown.ancestry.includes(&shown.vector, &client.context.wait)
            };
            let ready = free.iter().filter(|client| reached(&state.clients[**client])).map(|client| Some(*client));
            let clients: Vec<_> = ready.chain([None]).collect();
            for shape in 0..self.shapes.len() {
                steps.extend(clients.iter().map(|client| Step::Write { process, client: *client, shape }));
            }
        }
        for client in free {
            steps.extend((0..state.processes.len()).map(|process| Step::Read { process, client }));
        }
    }

    fn deliver_steps(&self, state: &State, steps: &mut Vec<Step>) {
        let shown = state.processes.iter().fold(OpSet::default(), |set, process| set.or(process.durable.held));
        for (process, receiver) in state.processes.iter().enumerate().filter(|(_, process)| process.is_synced()) {
            let holding = &receiver.durable;
            let new = shown.without(holding.held).iter();
            let ready = new.filter(|id| holding.first_missing(&state.ops[*id].op, self.variant).is_none());
            steps.extend(ready.map(|op| Step::Deliver { process, op }));
        }
    }

    fn fault_steps(&self, state: &State, steps: &mut Vec<Step>) {
        for (process, at) in state.processes.iter().enumerate() {
            if !at.is_synced() {
                steps.push(Step::Sync { process });
            }
            if state.left.crashes > 0 && at.origin.is_some() {
                steps.push(Step::Crash { process });
            }
            if state.left.restores > 0 && at.durable.held != OpSet::default() {
                if state.copy.is_none() && state.left.writes > 0 {
                    steps.push(Step::Copy { process });
                }
                steps.push(Step::Restore { process });
            }
        }
    }
}

impl Model for Bounds {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let processes = self.nodes.iter().map(|node| Process::new(NodeId(*node), VolumeContents::empty()));
        let clients = vec![Client::default(); self.clients];
        let processes = processes.collect();
        vec![State { ops: Vec::new(), processes, clients, copy: None, incarnations: 0, left: self.left }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        self.write_steps(state, steps);
        self.deliver_steps(state, steps);
        self.fault_steps(state, steps);
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut state = last.clone();
        let variant = self.variant;
        match step {
            Step::Write { mut process, client, shape } => {
                if self.is_reduced {
                    process = state.shift_writers(process);
                }
                state.write(process, client, shape, self);
                // Between a write and its sync, only a crash or a restore of that process makes a difference.
                if state.left.crashes == 0 && state.left.restores == 0 {
                    state.sync(process, variant);
                }
            }
            Step::Sync { process } => state.sync(process, variant),
            Step::Read { process, client } => {
                let shown = &state.processes[process].durable;
                let context = CausalContext::of_state(shown.vector.clone());
                state.clients[client] = Client { context, wait: shown.held, seen: shown.held };
            }
            Step::Deliver { process, op } => {
                let accepted = state.ops[op].clone();
                state.processes[process].deliver(op, &accepted.op, variant);
            }
            Step::Crash { process } => {
                state.processes[process] = state.processes[process].restarted(variant);
                state.left.crashes -= 1;
            }
            Step::Copy { process } => state.copy = Some((process, state.processes[process].durable.clone())),
            Step::Restore { process } => {
                let copy = state.copy.take_if(|(owner, _)| *owner == process);
                let copy = copy.map_or_else(VolumeContents::empty, |(_, copy)| copy);
                state.processes[process].durable = copy;
                state.processes[process] = state.processes[process].restarted(variant);
                state.left.restores -= 1;
            }
        }
        if state.left.restores == 0 {
            state.copy = None;
        }
        if self.is_reduced {
            state.normalize();
        }
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        truth::properties()
    }
}
