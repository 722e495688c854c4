//! A cluster with the Compose file and the image of the last release is upgraded as the manual says, while clients write at all nodes.

use causeway_testkit::history::Recorder;
use causeway_testkit::{docker, setting, until};

use super::cluster::{ALL, Cluster, NODES, assert_never_crashed, compose};
use super::pushes::Pushers;
use crate::deploy::upgrade::ledger::{Ledger, read_back};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker, and the image of a release"]
async fn last_release_is_upgraded_without_a_lost_write() {
    let [file, image] = ["CAUSEWAY_TEST_PREVIOUS_COMPOSE_FILE", "CAUSEWAY_TEST_PREVIOUS_IMAGE"].map(setting);
    let cluster = Cluster::fresh(&[("COMPOSE_FILE", &file), ("CAUSEWAY_IMAGE", &image)]);
    let ledger = Ledger::new(Recorder::new());
    let writers = ledger.start_writers(&cluster.apis);
    let pushers = Pushers::start();

    for node in ALL {
        ledger.go_on().await;
        pushers.until_all_push().await;
        until_status_shows_all_up(node).await;
        assert_ne!(cluster.apis[node].status().await["version"], env!("CARGO_PKG_VERSION"));
        ledger.set_down(node, true);
        compose(&["stop", NODES[node]], &[]);
        compose(&["up", "-d", NODES[node]], &[]);
        docker(&["exec", NODES[node], "/causeway", "healthcheck", "--strict", "--wait", "600"]);
        ledger.set_down(node, false);
        assert_eq!(cluster.apis[node].status().await["version"], env!("CARGO_PKG_VERSION"));
    }
    cluster.apis[0].until_status(|status| status["ordered"]["group"]["primary"].is_number()).await;
    ledger.go_on().await;
    pushers.until_all_push().await;

    ledger.stop_writers(writers).await;
    pushers.stop_and_check(&cluster).await;
    let values = ledger.acknowledged();
    println!("{} HTTP writes were acknowledged", values.len());
    for node in ALL {
        assert_never_crashed(node);
        assert_eq!(read_back(&cluster.apis[node], &values).await, values, "node{node}");
    }
}

async fn until_status_shows_all_up(node: usize) {
    let status = || docker(&["exec", NODES[node], "/causeway", "status"]);
    let nodes_up = || status().lines().filter(|row| row.split_whitespace().nth(1) == Some("up")).count();
    until(async || (nodes_up() == ALL.len()).then_some(()), async || status()).await;
}
