//! A cluster with the Compose file and the image of the last release is upgraded as the manual says, while clients write at all nodes.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use causeway_testkit::history::Recorder;
use causeway_testkit::redis::{Client, strings};
use causeway_testkit::{docker, setting, until};
use parking_lot::Mutex;

use super::cluster::{ALL, Cluster, NODES, REDIS_PORTS, assert_never_crashed, compose};
use crate::deploy::upgrade::ledger::{Ledger, read_back};

const MAX_PUSHES: usize = 1_000_000;
const PUSHES_PER_STEP: usize = 40;
const THINK: Duration = Duration::from_millis(4);

/// The jobs that each node has acknowledged.
type AcknowledgedJobs = Mutex<[Vec<String>; 3]>;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker, and the image of a release"]
async fn last_release_is_upgraded_without_a_lost_write() {
    let [file, image] = ["CAUSEWAY_TEST_PREVIOUS_COMPOSE_FILE", "CAUSEWAY_TEST_PREVIOUS_IMAGE"].map(setting);
    let cluster = Cluster::fresh(&[("COMPOSE_FILE", &file), ("CAUSEWAY_IMAGE", &image)]);
    let ledger = Ledger::new(Recorder::new());
    let writers = ledger.start_writers(&cluster.apis);
    let jobs = Arc::new(AcknowledgedJobs::default());
    let is_running = Arc::new(());
    let pushers = ALL.map(|node| {
        let (jobs, is_running) = (jobs.clone(), Arc::downgrade(&is_running));
        thread::spawn(move || push(node, &jobs, &is_running))
    });

    for node in ALL {
        ledger.go_on().await;
        until_all_push(&jobs).await;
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
    until_all_push(&jobs).await;

    ledger.stop_writers(writers).await;
    drop(is_running);
    pushers.into_iter().for_each(|pusher| pusher.join().unwrap());
    cluster.until_equal().await;
    let (values, jobs) = (ledger.acknowledged(), jobs.lock().concat());
    println!("{} HTTP writes and {} Redis writes were acknowledged", values.len(), jobs.len());
    for node in ALL {
        assert_never_crashed(node);
        assert_eq!(read_back(&cluster.apis[node], &values).await, values, "node{node}");
        let list = strings(&Client::connect(REDIS_PORTS[node]).call("LRANGE jobs 0 -1"));
        let stored = BTreeSet::from_iter(&list);
        assert_eq!(stored.len(), list.len(), "a push ran twice");
        let lost = Vec::from_iter(jobs.iter().filter(|job| !stored.contains(job)));
        assert!(lost.is_empty(), "node{node} lacks {lost:?}");
    }
}

/// Pushes until the test drops `is_running`, as it also does when it fails.
fn push(node: usize, jobs: &AcknowledgedJobs, is_running: &Weak<()>) {
    let mut open = None;
    for number in (0..MAX_PUSHES).take_while(|_| is_running.strong_count() > 0) {
        let job = format!("{node}-{number}");
        if let Some(mut client) = open.take().or_else(|| Client::try_connect(REDIS_PORTS[node]).ok())
            && client.try_call(&format!("RPUSH jobs {job}")).is_ok()
        {
            jobs.lock()[node].push(job);
            open = Some(client);
        }
        thread::sleep(THINK);
    }
}

async fn until_all_push(jobs: &AcknowledgedJobs) {
    let counts = || jobs.lock().each_ref().map(Vec::len);
    let before = counts();
    let has_pushed = |node: usize| counts()[node] >= before[node] + PUSHES_PER_STEP;
    let describe = async || format!("a node stalls: {before:?} pushes, then {:?}", counts());
    until(async || ALL.into_iter().all(has_pushed).then_some(()), describe).await;
}
