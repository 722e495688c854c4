//! A client at each node pushes jobs onto one list, and records which of them were acknowledged.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use std::{io, thread};

use causeway_testkit::redis::{Client, strings};
use causeway_testkit::until;
use parking_lot::Mutex;

use super::cluster::{ALL, Cluster, REDIS_PORTS};

const MAX_PUSHES: usize = 1_000_000;
const PUSHES_PER_STEP: usize = 40;
const THINK: Duration = Duration::from_millis(2);

/// The jobs that the client of one node has pushed.
#[derive(Default)]
struct SitePushes {
    acknowledged: Vec<(String, Instant)>,
    failed: Vec<(String, io::Error)>,
}

type PushJournal = Mutex<[SitePushes; 3]>;

/// The clients end when this is dropped, so also when a test fails.
pub(super) struct Pushers {
    journal: Arc<PushJournal>,
    is_running: Arc<()>,
    clients: [thread::JoinHandle<()>; 3],
}

impl Pushers {
    pub(super) fn start() -> Self {
        let (journal, is_running) = (Arc::new(PushJournal::default()), Arc::new(()));
        let clients = ALL.map(|node| {
            let (journal, is_running) = (journal.clone(), Arc::downgrade(&is_running));
            thread::spawn(move || push(node, &journal, &is_running))
        });
        Self { journal, is_running, clients }
    }

    /// Returns how many pushes each node has acknowledged.
    pub(super) fn counts(&self) -> [usize; 3] {
        self.journal.lock().each_ref().map(|site| site.acknowledged.len())
    }

    pub(super) async fn until_all_push(&self) {
        let before = self.counts();
        let has_pushed = |node: usize| self.counts()[node] >= before[node] + PUSHES_PER_STEP;
        let describe = async || format!("a node stalls: {before:?} pushes, then {:?}", self.counts());
        until(async || ALL.into_iter().all(has_pushed).then_some(()), describe).await;
    }

    /// Returns each node's longest time between two acknowledgements, since it had these counts.
    pub(super) fn longest_pauses(&self, counts: [usize; 3]) -> [Duration; 3] {
        ALL.map(|node| {
            let pushes = &self.journal.lock()[node].acknowledged[counts[node] - 1..];
            pushes.windows(2).map(|pair| pair[1].1 - pair[0].1).max().unwrap()
        })
    }

    /// Stops the clients, and checks that all nodes have the same list, with each acknowledged job once. Returns the errors of the
    /// other pushes.
    pub(super) async fn stop_and_check(self, cluster: &Cluster) -> Vec<io::Error> {
        drop(self.is_running);
        self.clients.into_iter().for_each(|client| client.join().unwrap());
        cluster.until_equal().await;

        let lists = REDIS_PORTS.map(|port| strings(&Client::connect(port).call("LRANGE jobs 0 -1")));
        assert!(lists.iter().all(|list| *list == lists[0]), "the lists differ");
        let mut stored = BTreeSet::from_iter(&lists[0]);
        assert_eq!(stored.len(), lists[0].len(), "a push ran twice");
        let mut errors = Vec::new();
        for site in std::mem::take(&mut *self.journal.lock()) {
            println!("{} pushes were acknowledged, and {} failed", site.acknowledged.len(), site.failed.len());
            for (job, _) in &site.acknowledged {
                assert!(stored.remove(job), "{job} is lost");
            }
            for (job, error) in site.failed {
                stored.remove(&job);
                errors.push(error);
            }
        }
        assert!(stored.is_empty(), "no client pushed {stored:?}");
        errors
    }
}

fn push(node: usize, journal: &PushJournal, is_running: &Weak<()>) {
    let mut open = None;
    for number in (0..MAX_PUSHES).take_while(|_| is_running.strong_count() > 0) {
        let job = format!("{node}-{number}");
        let connected = open.take().map_or_else(|| Client::try_connect(REDIS_PORTS[node]), Ok);
        match connected.and_then(|mut client| client.try_call(&format!("RPUSH jobs {job}")).map(|_| client)) {
            Ok(client) => {
                journal.lock()[node].acknowledged.push((job, Instant::now()));
                open = Some(client);
            }
            Err(error) => journal.lock()[node].failed.push((job, error)),
        }
        thread::sleep(THINK);
    }
}
