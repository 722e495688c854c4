//! The default databases in containers: every site writes on while any node is partitioned.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Instant;

use causeway_testkit::redis::{Client, encode, strings};
use causeway_testkit::until;
use parking_lot::Mutex;

use super::cluster::{ALL, Cluster, REDIS_PORTS};

const PUSHES_PER_STEP: usize = 20;
const MAX_PUSHES: usize = 1_000_000;

/// The jobs that the client of one site has pushed.
#[derive(Default)]
struct SitePushes {
    acknowledged: Vec<(String, Instant)>,
    in_doubt: Vec<String>,
}

type PushJournal = Mutex<[SitePushes; 3]>;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn every_site_pushes_on_through_disconnects() {
    let cluster = Cluster::fresh(&[]);
    let journal = Arc::new(PushJournal::default());
    let is_running = Arc::new(());
    until_primaries(&cluster, 1).await;
    let clients = ALL.map(|node| {
        let journal = journal.clone();
        let is_running = Arc::downgrade(&is_running);
        thread::spawn(move || push(node, &journal, &is_running))
    });
    until_all_push(&journal).await;
    for node in ALL {
        cut_and_heal(&cluster, node, &journal).await;
    }
    // The role moves, so the cuts above may have hit only primaries.
    let follower = (until_primaries(&cluster, 1).await[0] + 1) % ALL.len();
    cut_and_heal(&cluster, follower, &journal).await;
    drop(is_running);
    clients.into_iter().for_each(|client| client.join().unwrap());
    cluster.until_equal().await;

    let lists = REDIS_PORTS.map(|port| strings(&Client::connect(port).call("LRANGE jobs 0 -1")));
    assert!(lists.iter().all(|list| *list == lists[0]), "the lists differ");
    let mut stored = BTreeSet::from_iter(&lists[0]);
    assert_eq!(stored.len(), lists[0].len(), "a push ran twice");
    for site in journal.lock().iter() {
        println!("{} acknowledged, {} in doubt", site.acknowledged.len(), site.in_doubt.len());
        for (job, _) in &site.acknowledged {
            assert!(stored.remove(job), "{job} is lost");
        }
        stored.retain(|job| !site.in_doubt.contains(job));
    }
    assert!(stored.is_empty(), "no client pushed {stored:?}");
}

/// Pushes until the test drops `is_running`, as it also does when it fails. No push may be refused.
fn push(node: usize, journal: &PushJournal, is_running: &Weak<()>) {
    let mut client = Client::connect(REDIS_PORTS[node]);
    for number in (0..MAX_PUSHES).take_while(|_| is_running.strong_count() > 0) {
        let job = format!("{node}-{number}");
        client.send(&encode(&format!("RPUSH jobs {job}")));
        if let Some(reply) = client.next_reply() {
            assert!(reply.is_number(), "{job}: {reply}");
            journal.lock()[node].acknowledged.push((job, Instant::now()));
        } else {
            journal.lock()[node].in_doubt.push(job);
            client = Client::connect(REDIS_PORTS[node]);
        }
    }
}

async fn cut_and_heal(cluster: &Cluster, node: usize, journal: &PushJournal) {
    let role = if until_primaries(cluster, 1).await == [node] { "the primary" } else { "a follower" };
    for (step, act, primaries) in [("cut", Cluster::disconnect as fn(_, _), 2), ("heal", Cluster::connect, 1)] {
        let before = counts(journal);
        act(cluster, node);
        until_primaries(cluster, primaries).await;
        until_all_push(journal).await;
        let pauses = ALL.map(|site| {
            let pushes = &journal.lock()[site].acknowledged[before[site] - 1..];
            pushes.windows(2).map(|pair| pair[1].1 - pair[0].1).max().unwrap()
        });
        println!("{step} of node{node}, {role}: the longest pause of each site is {pauses:.1?}");
    }
}

fn counts(journal: &PushJournal) -> [usize; 3] {
    journal.lock().each_ref().map(|site| site.acknowledged.len())
}

async fn until_all_push(journal: &PushJournal) {
    let before = counts(journal);
    let has_pushed = |site: usize| counts(journal)[site] >= before[site] + PUSHES_PER_STEP;
    let describe = async || format!("a site stalls: {before:?} pushes, then {:?}", counts(journal));
    until(async || ALL.into_iter().all(has_pushed).then_some(()), describe).await;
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
