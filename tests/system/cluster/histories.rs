//! Three nodes under load, while links are cut and broken, and nodes are killed and paused. The checker then checks the
//! history.
//!
//! `CAUSEWAY_TEST_ROUNDS` sets the number of rounds, and `CAUSEWAY_TEST_SEED` repeats the random choices.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use causeway_checker::history::{NodeId, Volume, What};
use causeway_testkit::history::Recorder;
use causeway_testkit::load::{Load, Plan};
use causeway_testkit::{Cluster, Random};
use rustix::process::Signal;

/// The default number of rounds.
const ROUNDS: usize = 12;
/// The load stops after this many requests, even if the test takes longer.
const REQUESTS: usize = 400_000;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Network {
    /// Two nodes can't reach each other.
    CutPair,
    /// One node can't reach another, which can still reach it.
    CutOneWay,
    /// One node is isolated.
    CutNode,
    /// Every node is isolated.
    CutAll,
    /// All existing connections fall silent without a reset. New ones work.
    HalfOpen,
}

/// Faults of a node during a network fault.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    /// The node is killed and restarted some time later.
    Kill,
    /// The process is suspended and continues some time later.
    Pause,
    Nothing,
}

const NETWORK: [Network; 5] =
    [Network::CutPair, Network::CutOneWay, Network::CutNode, Network::CutAll, Network::HalfOpen];
const FAULTS: [Fault; 3] = [Fault::Kill, Fault::Pause, Fault::Nothing];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn histories_under_faults_pass_the_checker() {
    let rounds = std::env::var("CAUSEWAY_TEST_ROUNDS").map_or(ROUNDS, |text| text.parse().unwrap());
    let seed = Random::seed("histories");
    let cluster = Cluster::linked().await;
    let recorder = Recorder::new();
    for node in 0..3 {
        recorder.node(node, What::Up(Volume::Empty));
    }
    let nodes = (0..).zip(&cluster.nodes).map(|(id, node)| (id, node.api.clone())).collect();
    let think = Duration::from_millis(15);
    let plan = Plan { seed, sessions: 9, keys: 24, value_digits: 1, think, requests: REQUESTS, nodes };
    let load = Load::start(&plan, &recorder);
    let mut chaos = Chaos { cluster, recorder, random: Random::new(!seed), done: BTreeMap::new() };
    let (mut networks, mut faults) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        let network = draw(&mut networks, &NETWORK, &mut chaos.random);
        let fault = draw(&mut faults, &FAULTS, &mut chaos.random);
        chaos.round(network, fault).await;
    }
    load.stop().await;
    chaos.recorder.finals(&plan.nodes).await;
    eprintln!("histories: {} events; {:?}", chaos.recorder.event_count(), chaos.done);
    // The test is only valid if every kind of fault occurred.
    if rounds >= NETWORK.len() {
        let kinds = NETWORK.map(|kind| format!("{kind:?}")).into_iter().chain(FAULTS.map(|kind| format!("{kind:?}")));
        kinds.for_each(|kind| assert!(chaos.done.contains_key(&kind), "no {kind}: {:?}", chaos.done));
    }
    chaos.recorder.judge("histories");
}

/// Draws a random kind. Every kind comes once before any kind comes again.
fn draw<T: Copy>(deck: &mut Vec<T>, kinds: &[T], random: &mut Random) -> T {
    if deck.is_empty() {
        deck.extend(kinds);
    }
    deck.swap_remove(random.below(deck.len() as u64) as usize)
}

/// The cluster, and how often each fault occurred.
struct Chaos {
    cluster: Cluster,
    recorder: Arc<Recorder>,
    random: Random,
    done: BTreeMap<String, usize>,
}

impl Chaos {
    async fn round(&mut self, network: Network, fault: Fault) {
        *self.done.entry(format!("{network:?}")).or_default() += 1;
        *self.done.entry(format!("{fault:?}")).or_default() += 1;
        let node = self.random.below(3) as usize;
        let other = (node + 1 + self.random.below(2) as usize) % 3;
        for ((from, to), link) in &self.cluster.links {
            let both = [*from, *to];
            match network {
                Network::CutPair if both.contains(&node) && both.contains(&other) => link.cut(),
                Network::CutOneWay if both == [node, other] => link.cut(),
                Network::CutNode if both.contains(&node) => link.cut(),
                Network::CutAll => link.cut(),
                Network::HalfOpen => link.break_connections(),
                _ => {}
            }
        }
        self.moment(400).await;
        let victim = self.random.below(3) as usize;
        match fault {
            Fault::Kill => self.kill(victim).await,
            Fault::Pause => self.pause(victim).await,
            Fault::Nothing => {}
        }
        self.moment(800).await;
        self.cluster.heal();
        // Sometimes the next cut comes before all nodes have the same ops.
        self.moment(1_200).await;
    }

    async fn kill(&mut self, node: usize) {
        self.recorder.node(node as NodeId, What::Down);
        self.cluster.nodes.remove(node).kill();
        self.moment(500).await;
        self.cluster.put_back(node).await;
        self.recorder.node(node as NodeId, What::Up(Volume::Kept));
    }

    /// Some pauses are longer than a peer's timeout.
    async fn pause(&mut self, node: usize) {
        self.recorder.node(node as NodeId, What::Down);
        self.cluster.nodes[node].signal(Signal::STOP);
        self.moment(3_000).await;
        self.cluster.nodes[node].signal(Signal::CONT);
        self.cluster.nodes[node].until_ready().await;
        self.recorder.node(node as NodeId, What::Up(Volume::Kept));
    }

    /// Waits a random time of up to `most` milliseconds.
    async fn moment(&mut self, most: u64) {
        tokio::time::sleep(Duration::from_millis(self.random.below(most + 1))).await;
    }
}
