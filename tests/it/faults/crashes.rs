//! Kills a node with `kill -9` again and again, while clients write and while it starts.
//!
//! After each start, the node must have every acknowledged write, without a peer to get it from. `CAUSEWAY_TEST_KILLS`
//! sets the number of kills under load; `CAUSEWAY_TEST_SEED` repeats the random choices.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use causeway_checker::history::{Volume, What};
use causeway_testkit::history::Recorder;
use causeway_testkit::load::{Load, Plan, read_all};
use causeway_testkit::{Api, Launch, Random, copy_directory, free_ports, sized, until};
use tempfile::TempDir;

/// With this many kills, at least one must hit a starting node.
const MANY: u64 = 50;
/// After so many kills under load, the node is also killed during a start.
const KILLS_PER_RECOVERY: u64 = 3;
/// A kill comes at a random moment within this time after the first acknowledged write.
const UNDER_LOAD: Duration = Duration::from_millis(300);

#[tokio::test(flavor = "multi_thread")]
async fn kills_lose_nothing_acknowledged() {
    let kills = std::env::var("CAUSEWAY_TEST_KILLS").map_or(sized(4, 10) as u64, |text| text.parse().unwrap());
    let seed = Random::seed("crashes");
    let mut random = Random::new(seed);
    let directory = TempDir::new().unwrap();
    // Nothing ever listens on the other two ports.
    let ports = free_ports::<3>();
    let launch = Launch::by_arguments(directory.path(), 0, ports[0], &ports);
    let mut node = launch.start_ready().await;
    node.api.bootstrap().await;
    let recorder = Recorder::new();
    recorder.node(0, What::Up(Volume::Empty));
    let nodes = vec![(0, node.api.clone())];
    let think = Duration::from_millis(2);
    let plan = Plan { seed, sessions: 6, keys: 100, value_digits: 1, think, requests: usize::MAX, nodes };
    let load = Load::start(&plan, &recorder);

    let written = || recorder.outcomes().get("written").copied().unwrap_or_default();
    let (mut in_recovery, mut ready_after) = (0, Duration::ZERO);
    for kill in 1..=kills {
        let before = written();
        until(async || (written() > before).then_some(()), async || format!("no write before kill {kill}")).await;
        tokio::time::sleep(below(&mut random, UNDER_LOAD)).await;
        recorder.node(0, What::Down);
        node.kill();
        if kill % KILLS_PER_RECOVERY == 0 {
            let starting = launch.start();
            tokio::time::sleep(below(&mut random, ready_after)).await;
            in_recovery += u64::from(!starting.api.is_ready().await);
            starting.kill();
        }
        let began = Instant::now();
        node = launch.start_ready().await;
        ready_after = began.elapsed();
        recorder.node(0, What::Up(Volume::Kept));
        assert!(read_all(&plan, &recorder, 0, &node.api).await, "no answer after kill {kill}");
    }
    load.stop().await;
    recorder.finals(&plan.nodes).await;
    eprintln!("crashes: {kills} kills under load, {in_recovery} while starting");
    // A start may end before its kill, but not every one of many.
    assert!(kills < MANY || in_recovery > 0, "no kill met a starting node");
    recorder.judge("crashes");
    let peers = node.api.status().await["peers"].take();
    assert!(peers.as_array().unwrap().iter().all(|peer| peer["heard"].is_null()), "{peers}");
}

/// With a short log and many overwrites, the kills meet the linking, emptying and deleting of value files.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn kills_lose_no_large_value() {
    const KEYS: u64 = 200;
    let launch = Launch::temporary().with("CAUSEWAY_LOG_MAX_BYTES", "4194304");
    let mut random = Random::new(Random::seed("large values"));
    let value = |number: u64| format!("{number:08}").repeat(4 << 10);
    // For each key, the last acknowledged write, and the last one that was sent.
    let (mut writes, mut number) = (BTreeMap::<u64, [u64; 2]>::new(), 0);
    let mut node = launch.start_ready().await;
    for kill in 0..5 {
        // A node looks after its files once a second.
        let lifetime = Duration::from_secs(1) + below(&mut random, Duration::from_secs(4));
        let load = async {
            loop {
                let key = random.below(KEYS).min(random.below(KEYS)).pow(2) / KEYS;
                number += 1;
                writes.entry(key).and_modify(|[_, sent]| *sent = number);
                node.api.set(&key.to_string(), &value(number)).await;
                writes.insert(key, [number; 2]);
            }
        };
        let Err(_) = tokio::time::timeout(lifetime, load).await;
        node.kill();
        node = launch.start_ready().await;
        for (key, numbers) in &mut writes {
            let body = node.api.get(&format!("/read?key={key}")).await.body;
            let found = numbers.iter().find(|number| value(**number) == body);
            *numbers = [*found.unwrap_or_else(|| panic!("key {key} after kill {kill}: {body:.200}")); 2];
        }
    }
}

/// Proves that these tests can fail: a node loses acknowledged writes, and the history does not mention the loss.
#[tokio::test(flavor = "multi_thread")]
async fn a_volume_that_lost_writes_is_found() {
    let launch = Launch::temporary();
    let (data, copy) = (launch.data_dir(0), launch.directory.join("copy"));
    let recorder = Recorder::new();
    let nodes = vec![(0, Api::new(launch.port))];
    let plan =
        Plan { seed: 0, sessions: 2, keys: 10, value_digits: 1, think: Duration::ZERO, requests: usize::MAX, nodes };
    for (volume, finished) in [(Volume::Empty, false), (Volume::Kept, false), (Volume::Kept, true)] {
        let node = launch.start_ready().await;
        recorder.node(0, What::Up(volume));
        let load = Load::start(&plan, &recorder);
        let events = recorder.event_count();
        until(async || (recorder.event_count() > events + 50).then_some(()), async || "too few requests".to_owned())
            .await;
        load.stop().await;
        assert!(read_all(&plan, &recorder, 0, &node.api).await);
        if finished {
            recorder.finals(&plan.nodes).await;
        }
        recorder.node(0, What::Down);
        node.kill();
        if copy.exists() {
            std::fs::remove_dir_all(&data).unwrap();
            std::fs::rename(&copy, &data).unwrap();
        } else {
            copy_directory(&data, &copy);
        }
    }
    let violations = recorder.report().violations;
    let lost = |violation: &causeway_checker::Violation| violation.property == "durability";
    assert!(violations.iter().any(lost), "{violations:?}");
}

fn below(random: &mut Random, most: Duration) -> Duration {
    Duration::from_micros(random.below(most.as_micros() as u64 + 1))
}
