//! Random moments of an archive that was written under faults. The oracle is a real Redis that makes the same steps.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

use causeway_protocol::causality::Dot;
use causeway_storage::backup::archive::{Archive, ArchiveEvent, RestorePoint};
use causeway_testkit::redis::{
    Client, LAYOUT, RealRedis, SHORT_LOG, assert_same_contents, cluster, contents_of, heal_by_state_transfer, number,
};
use causeway_testkit::{BackupAgent, Cluster, Random, until_done};

const STEP: &str = include_str!("step.lua");
/// The node and the database of each writer.
const WRITERS: [(usize, usize); 6] = [(0, 0), (1, 0), (2, 0), (0, 2), (1, 2), (1, 1)];
const STEPS_PER_PHASE: u64 = 40;

/// The last step that each writer has made, and the last step that the writers may make before they wait.
#[derive(Default)]
struct WriterSteps {
    done: [AtomicU64; WRITERS.len()],
    allowed: AtomicU64,
}

impl WriterSteps {
    /// The writers end when the result is dropped.
    fn start(ports: [u16; 3], script: &str) -> Arc<Self> {
        let steps = Arc::new(Self::default());
        for (writer, (node, database)) in WRITERS.into_iter().enumerate() {
            let steps = Arc::downgrade(&steps);
            let script = script.to_owned();
            let make = move |step| {
                let mut client = Client::try_connect(ports[node])?;
                client.try_call(&format!("SELECT {database}"))?;
                client.try_call(&format!("{script} {writer} {step}"))
            };
            thread::spawn(move || {
                while let Some(steps) = steps.upgrade() {
                    let next = steps.done[writer].load(SeqCst) + 1;
                    if next <= steps.allowed.load(SeqCst) && make(next).is_ok_and(|last| last == next) {
                        steps.done[writer].store(next, SeqCst);
                    }
                    thread::sleep(Duration::from_millis(30));
                }
            });
        }
        steps
    }

    /// Lets the writers go on, and returns when they are in the middle of the next phase.
    async fn phase(&self, ports: [u16; 3]) {
        ports.into_iter().for_each(|port| drop(Client::connect(port).loaded(STEP)));
        self.until(self.allowed.fetch_add(STEPS_PER_PHASE, SeqCst) + STEPS_PER_PHASE / 2).await;
    }

    async fn until(&self, step: u64) {
        until_done(
            async || self.done.each_ref().map(|done| done.load(SeqCst)),
            |done| done.iter().all(|done| *done >= step),
        )
        .await;
    }

    async fn settle(&self, cluster: &Cluster) {
        self.until(self.allowed.load(SeqCst)).await;
        cluster.until_converged().await;
    }
}

async fn write_under_faults(cluster: &mut Cluster, ports: [u16; 3], agent: &mut BackupAgent, script: &str) {
    let steps = WriterSteps::start(ports, script);
    steps.phase(ports).await;
    agent.restart();
    steps.phase(ports).await;
    // The backup agent's node is partitioned. It has writes that the others lack, so the agent moves on after a gap.
    cluster.isolate(2);
    steps.phase(ports).await;
    agent.until_current().await;
    steps.phase(ports).await;
    heal_by_state_transfer(cluster).await;
    for node in 0..3 {
        steps.phase(ports).await;
        cluster.restart(node).await;
        steps.phase(ports).await;
        agent.restart();
    }
    steps.settle(cluster).await;
    cluster.wipe(2);
    cluster.restart(2).await;
    steps.phase(ports).await;
    agent.until_current().await;
    steps.phase(ports).await;
    steps.settle(cluster).await;
}

/// Returns, for each op that contains a writer's step, the last step of each writer before that op. A writer is missing if it
/// has made no step since the last gap in the archive.
fn moments(archive: &Archive, first: Dot) -> BTreeMap<Dot, BTreeMap<usize, u64>> {
    let mut moments = BTreeMap::new();
    let mut steps = BTreeMap::new();
    let mut walk = archive.walk(archive.chain_to(RestorePoint::Before(first)).unwrap().cut.place);
    while let Some(step) = walk.advance().unwrap() {
        match step {
            ArchiveEvent::File { is_after_gap: true, .. } => steps.clear(),
            ArchiveEvent::File { .. } => {}
            ArchiveEvent::Batch(batch) => {
                for op in walk.ops(&batch).unwrap() {
                    let made = BTreeMap::<usize, u64>::from_iter(op.entries.iter().filter_map(|entry| {
                        let step = str::from_utf8(entry.value.as_ref()?.string()?.as_bytes()).ok()?;
                        Some((entry.key.split_once("step:")?.1.parse().ok()?, step.parse().ok()?))
                    }));
                    for (writer, step) in &made {
                        assert_eq!(
                            *steps.entry(*writer).or_insert(step - 1),
                            step - 1,
                            "the archive lacks a step of {writer}"
                        );
                        moments.insert(op.dot, steps.clone());
                    }
                    steps.extend(made);
                }
            }
        }
    }
    moments
}

fn compare(restored: u16, steps: &BTreeMap<usize, u64>, oracle: &RealRedis, script: &str) {
    oracle.client().call("FLUSHALL");
    for (writer, (_, database)) in WRITERS.into_iter().enumerate().filter(|(_, (_, database))| *database != 1) {
        let select = format!("SELECT {database}");
        let in_backup = || number(&Client::connect(restored).call(&format!("{select}; GET step:{writer}")));
        let last = steps.get(&writer).copied().unwrap_or_else(in_backup);
        oracle.client().call(&(1..=last).fold(select, |all, step| all + &format!("; {script} {writer} {step}")));
    }
    for database in [0, 2] {
        let mut found = contents_of(restored, database);
        found.remove("filler");
        assert_same_contents(&found, &contents_of(oracle.port, database));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-server 7.2, and takes two minutes"]
async fn random_moments_are_those_of_an_oracle() {
    let oracle = RealRedis::start(&[]).await;
    let script = oracle.client().loaded(STEP);
    let (mut cluster, ports) = cluster(&[&LAYOUT[..], &[SHORT_LOG]].concat()).await;
    let nodes = [2, 0, 1].map(|node| cluster.launches[node].port);
    let mut agent = BackupAgent::start(&nodes, &["--patience", "2s"]).await;
    let first = cluster.api(0).set("filler", "v").await.dot().parse().unwrap();
    write_under_faults(&mut cluster, ports, &mut agent, &script).await;
    agent.until_current().await;
    println!("{}", agent.run("backup", &["--check"]).printed());

    let archive = Archive::open(&agent.archive).unwrap();
    let mut moments = Vec::from_iter(moments(&archive, first));
    let all = moments.len();
    // Drops the moments that can't be restored: the first backup after a gap already contains the first ops of its chain.
    moments.retain(|(dot, _)| archive.chain_to(RestorePoint::Before(*dot)).is_ok());
    assert!(all > 1_000 && moments.len() > all * 3 / 4, "{} of {all}", moments.len());
    let mut random = Random::new(Random::seed("random moments"));
    for _ in 0..50 {
        let (dot, steps) = random.pick(&moments).unwrap();
        println!("before {dot}: {steps:?}");
        compare(agent.restored(&["--before", &dot.to_string()]).await.port, steps, &oracle, &script);
    }

    cluster.until_converged().await;
    agent.until_current().await;
    let last = agent.restored(&[]).await;
    let fingerprint = last.process.api.get("/fingerprint").await.json()["fingerprint"].clone();
    assert!(fingerprint.is_string());
    assert_eq!(fingerprint, cluster.api(0).get("/fingerprint").await.json()["fingerprint"]);
}
