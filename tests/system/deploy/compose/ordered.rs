//! The default databases in containers: every site writes on while any node is partitioned.

use std::io::ErrorKind;

use causeway_testkit::until;

use super::cluster::{ALL, Cluster};
use super::pushes::Pushers;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn every_site_pushes_on_through_disconnects() {
    let cluster = Cluster::fresh(&[]);
    until_primaries(&cluster, 1).await;
    let pushers = Pushers::start();
    pushers.until_all_push().await;
    for node in ALL {
        cut_and_heal(&cluster, node, &pushers).await;
    }
    // The role moves, so the cuts above may have hit only primaries.
    let follower = (until_primaries(&cluster, 1).await[0] + 1) % ALL.len();
    cut_and_heal(&cluster, follower, &pushers).await;

    // A node closes the connection of a push that is in doubt. It may not refuse one.
    let errors = pushers.stop_and_check(&cluster).await;
    assert!(errors.iter().all(|error| error.kind() == ErrorKind::UnexpectedEof), "{errors:?}");
}

async fn cut_and_heal(cluster: &Cluster, node: usize, pushers: &Pushers) {
    let role = if until_primaries(cluster, 1).await == [node] { "the primary" } else { "a follower" };
    for (step, act, primaries) in [("cut", Cluster::disconnect as fn(_, _), 2), ("heal", Cluster::connect, 1)] {
        let before = pushers.counts();
        act(cluster, node);
        until_primaries(cluster, primaries).await;
        pushers.until_all_push().await;
        let pauses = pushers.longest_pauses(before);
        println!("{step} of node{node}, {role}: the longest pause of each site is {pauses:.1?}");
    }
}

/// Waits until so many nodes act as the primary, and returns them.
async fn until_primaries(cluster: &Cluster, count: usize) -> Vec<usize> {
    let primaries = async || {
        let mut primaries = Vec::new();
        for node in ALL {
            if cluster.apis[node].metric("causeway_primary").await == Some(1.0) {
                primaries.push(node);
            }
        }
        primaries
    };
    let describe = async || format!("expected {count} primaries, found {:?}", primaries().await);
    until(async || Some(primaries().await).filter(|nodes| nodes.len() == count), describe).await
}
