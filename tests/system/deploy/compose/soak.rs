//! The soak test: clients read and write while nodes are partitioned, paused, killed, stopped, replaced and wiped, logs are
//! trimmed and states are transferred. The checker judges what clients see, and no node may use more and more
//! resources.
//!
//! `CAUSEWAY_TEST_SOAK_SECONDS` sets the duration: a minute before a release, and 50 minutes in `tests/run soak`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use causeway_checker::history::{NodeId, Volume, What};
use causeway_testkit::history::Recorder;
use causeway_testkit::load::{Load, Plan};
use causeway_testkit::redis::SHORT_LOG_BYTES;
use causeway_testkit::{Api, Random, docker, reading, send};

use super::cluster::{ALL, Cluster, NODES, SHORT_LOGS, assert_never_crashed};

/// The number of samples of each node, and the shortest time between two.
const SAMPLES: u32 = 240;
const SAMPLE_EVERY: Duration = Duration::from_secs(1);

/// A resource that a node uses.
#[derive(Clone, Copy, Debug)]
struct Taken {
    name: &'static str,
    metric: &'static str,
    /// The metric's value is divided by this.
    unit: f64,
    /// The median in the last third of a soak may exceed that in the second third by `more`, plus a quarter of it.
    more: f64,
    /// Whether a node needs more of it while a peer is unreachable: requests wait, and each look-up of the peer's name has a thread
    /// and a socket. One fault can fill most of a third, so the median after the faults takes the place of the last third's.
    follows_faults: bool,
}

const TAKEN: [Taken; 6] = [
    Taken { name: "memory MiB", metric: "process_resident_memory_bytes", unit: MIB, more: 48.0, follows_faults: false },
    Taken { name: "open files", metric: "process_open_fds", unit: 1.0, more: 20.0, follows_faults: true },
    Taken { name: "threads", metric: "process_threads", unit: 1.0, more: 8.0, follows_faults: true },
    Taken { name: "tasks", metric: "causeway_tasks", unit: 1.0, more: 20.0, follows_faults: true },
    Taken { name: "disk MiB", metric: "causeway_disk_bytes", unit: MIB, more: 24.0, follows_faults: false },
    Taken { name: "log MiB", metric: "causeway_log_bytes", unit: MIB, more: 8.0, follows_faults: false },
];

/// The longest time that a node is partitioned, in a soak of several minutes.
const LONGEST: Duration = Duration::from_secs(30);

/// For this long after the last fault, the clients go on and samples are taken.
const CALM: Duration = Duration::from_secs(30);

const MIB: f64 = 1_048_576.0;

/// Seconds since the start, the node, and its values of [`TAKEN`].
type Sample = (f64, usize, [f64; TAKEN.len()]);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn soak_stays_consistent_with_bounded_resources() {
    let cluster = Cluster::fresh(&[SHORT_LOGS]);
    let seconds = std::env::var("CAUSEWAY_TEST_SOAK_SECONDS").map_or(60, |text| text.parse().unwrap());
    let (began, time) = (Instant::now(), Duration::from_secs(seconds));
    let seed = Random::seed("compose::soak");
    let recorder = Recorder::new();
    let nodes: Vec<(NodeId, Api)> = ALL.map(|node| (node as NodeId, Api::new(8000 + node as u16))).into();
    for (node, api) in &nodes {
        api.until_ready().await;
        api.until_loaded().await;
        recorder.node(*node, What::Up(Volume::Empty));
    }
    let think = Duration::from_millis(60);
    let plan = Plan { seed, sessions: 9, keys: 300, value_digits: 2_000, think, requests: usize::MAX, nodes };
    let load = Load::start(&plan, &recorder);
    let samples = tokio::spawn(sample(plan.nodes.clone(), began, time));

    let longest = LONGEST.min(time / 8);
    let mut faults = Faults { cluster, random: Random::new(!seed), longest, counts: BTreeMap::new() };
    while began.elapsed() < time {
        faults.next(&recorder).await;
    }
    let samples = samples.await.unwrap();
    eprintln!("soak: {} s; faults: {:?}", began.elapsed().as_secs(), faults.counts);
    let told = write(&samples);
    let calm_samples = sample(plan.nodes.clone(), Instant::now(), CALM).await;
    load.stop().await;
    recorder.finals(&plan.nodes).await;
    recorder.judge("compose-soak");
    for (node, api) in &plan.nodes {
        api.until_trimmed(SHORT_LOG_BYTES).await;
        assert_never_crashed(*node as usize);
    }
    let grown = grown(&samples, &calm_samples);
    assert!(grown.is_empty(), "{}\n{told}", grown.join("\n"));
}

/// Injects faults, one after the other.
struct Faults {
    cluster: Cluster,
    random: Random,
    longest: Duration,
    counts: BTreeMap<&'static str, usize>,
}

impl Faults {
    async fn next(&mut self, recorder: &Recorder) {
        let node = self.random.below(3) as usize;
        let kinds: [&str; 8] = ["cut", "cut", "cut two", "pause", "kill", "stop", "made anew", "wiped"];
        let kind = kinds[self.random.below(kinds.len() as u64) as usize];
        *self.counts.entry(kind).or_default() += 1;
        match kind {
            "cut" | "cut two" => {
                let cut = BTreeSet::from([node, if kind == "cut" { node } else { (node + 1) % 3 }]);
                cut.iter().for_each(|node| self.cluster.disconnect(*node));
                self.moment(self.longest).await;
                cut.iter().for_each(|node| self.cluster.connect(*node));
            }
            _ => self.unreachable(recorder, node, kind).await,
        }
        self.moment(self.longest / 6).await;
    }

    /// Makes a node unavailable for a while.
    async fn unreachable(&mut self, recorder: &Recorder, node: usize, kind: &str) {
        let id = node as NodeId;
        recorder.node(id, What::Down);
        let name = NODES[node];
        match kind {
            "made anew" | "wiped" => {
                self.cluster.remove(node, kind == "wiped");
                if kind == "wiped" {
                    // From its start on, the node answers with this volume, also before the test sees that it is ready.
                    recorder.node(id, What::Up(Volume::Empty));
                    recorder.node(id, What::Down);
                }
                self.moment(self.longest / 6).await;
                self.cluster.create(node);
                docker(&["start", name]);
            }
            _ => {
                self.cluster.interrupt(node, kind).await;
                self.moment(self.longest / 3).await;
                docker(&[if kind == "pause" { "unpause" } else { "start" }, name]);
            }
        }
        self.cluster.apis[node].until_ready().await;
        self.cluster.apis[node].until_loaded().await;
        recorder.node(id, What::Up(Volume::Kept));
    }

    async fn moment(&mut self, most: Duration) {
        tokio::time::sleep(Duration::from_millis(self.random.below(most.as_millis() as u64))).await;
    }
}

/// Takes samples of the nodes that answer.
async fn sample(nodes: Vec<(NodeId, Api)>, began: Instant, time: Duration) -> Vec<Sample> {
    let mut samples = Vec::new();
    let every = (time / SAMPLES).max(SAMPLE_EVERY);
    while began.elapsed() < time {
        for (node, api) in &nodes {
            let Ok(shown) = send(api.request(reqwest::Method::GET, "/metrics")).await else { continue };
            let values = TAKEN.map(|taken| Some(reading(&shown.body, taken.metric)? / taken.unit));
            if values.iter().all(Option::is_some) {
                samples.push((began.elapsed().as_secs_f64(), *node as usize, values.map(Option::unwrap)));
            }
        }
        tokio::time::sleep(every).await;
    }
    samples
}

/// Writes the samples to a file, and returns a summary.
fn write(samples: &[Sample]) -> String {
    let mut lines = format!("seconds,node,{}\n", TAKEN.map(|taken| taken.name).join(","));
    for (at, node, values) in samples {
        writeln!(lines, "{at:.0},{node},{}", values.map(|value| format!("{value:.1}")).join(",")).unwrap();
    }
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join("soak.csv");
    fs::write(&path, lines).unwrap();
    let mut told = format!("{} samples in {}\n", samples.len(), path.display());
    for node in ALL {
        for (index, taken) in TAKEN.iter().enumerate() {
            let values = values_of(samples, node, index);
            let [first, last] = thirds(&values);
            let most = values.into_iter().fold(0.0, f64::max);
            let medians = format!("{first:.0} in the second third, {last:.0} in the last");
            writeln!(told, "node{node} {:10} {medians}; at most {most:.0}", taken.name).unwrap();
        }
    }
    eprint!("{told}");
    told
}

/// A node's values of the resource at this index.
fn values_of(samples: &[Sample], node: usize, index: usize) -> Vec<f64> {
    samples.iter().filter(|sample| sample.1 == node).map(|sample| sample.2[index]).collect()
}

/// The medians of the second and of the last third. In the first third, caches fill.
fn thirds(values: &[f64]) -> [f64; 2] {
    let third = values.len() / 3;
    [values[third..2 * third].to_vec(), values[2 * third..].to_vec()].map(median)
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(0.0)
}

/// The resources that grew too much.
fn grown(samples: &[Sample], calm_samples: &[Sample]) -> Vec<String> {
    let mut grown = Vec::new();
    for node in ALL {
        for (index, taken) in TAKEN.into_iter().enumerate() {
            let [first, last_third] = thirds(&values_of(samples, node, index));
            let calm_values = values_of(calm_samples, node, index);
            assert!(!calm_values.is_empty(), "{} gave no sample after the faults", NODES[node]);
            let last = if taken.follows_faults { median(calm_values) } else { last_third };
            if last > first * 1.25 + taken.more {
                grown.push(format!("{}: {} went from {first:.0} to {last:.0}", NODES[node], taken.name));
            }
        }
    }
    grown
}
