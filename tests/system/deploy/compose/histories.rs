//! The load of [`crate::cluster::histories`], on containers: the checker judges what clients see while a node is
//! partitioned, killed or paused.

use std::time::Duration;

use causeway_checker::history::{NodeId, Volume, What};
use causeway_testkit::history::Recorder;
use causeway_testkit::load::{Load, Plan};
use causeway_testkit::{Api, Random, docker};

use super::cluster::{ALL, Cluster, NODES};

const ROUNDS: usize = 4;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn container_histories_pass_the_checker() {
    // A history begins with empty nodes.
    let cluster = Cluster::fresh(&[]);
    let seed = Random::seed("compose::histories");
    let mut random = Random::new(!seed);
    let recorder = Recorder::new();
    let nodes: Vec<(NodeId, Api)> = ALL.map(|node| (node as NodeId, Api::new(8000 + node as u16))).into();
    for (node, api) in &nodes {
        api.until_ready().await;
        recorder.node(*node, What::Up(Volume::Empty));
    }
    let think = Duration::from_millis(15);
    let plan = Plan { seed, sessions: 9, keys: 24, value_digits: 1, think, requests: usize::MAX, nodes };
    let load = Load::start(&plan, &recorder);
    for round in 0..ROUNDS {
        let (alone, victim) = (random.below(3) as usize, random.below(3) as usize);
        cluster.disconnect(alone);
        moment(&mut random).await;
        let (node, api) = &plan.nodes[victim];
        recorder.node(*node, What::Down);
        // Kills or pauses a node for some time.
        let (down, up) = [("kill", "start"), ("pause", "unpause")][round % 2];
        cluster.interrupt(victim, down).await;
        moment(&mut random).await;
        docker(&[up, NODES[victim]]);
        api.until_ready().await;
        recorder.node(*node, What::Up(Volume::Kept));
        moment(&mut random).await;
        cluster.connect(alone);
        moment(&mut random).await;
    }
    load.stop().await;
    recorder.finals(&plan.nodes).await;
    recorder.judge("compose-histories");
}

async fn moment(random: &mut Random) {
    tokio::time::sleep(Duration::from_millis(random.below(1_500))).await;
}
