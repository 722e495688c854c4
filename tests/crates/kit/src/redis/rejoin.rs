//! A node rejoins its cluster through a state transfer, while clients write at all nodes. Tests judge the outcome, and a benchmark reports it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use serde_json::{Map, json};
use tokio::task::spawn_blocking;

use super::{Client, SHORT_LOG, SHORT_LOG_BYTES, cluster_with, encode, with_all};
use crate::{Api, Cluster, Launch, SlowDisk, WORK_TIMEOUT, until_within};

const VALUE_BYTES: usize = 1_000;
const KEYS_PER_WRITE: usize = 20;
/// The pause after each write. Each client then writes at most 1 MB a second.
const THINK: Duration = Duration::from_millis(20);
/// After this time, the clients slow down. So a machine that is too busy for the full load still lets the node catch up.
const FULL_LOAD_FOR: Duration = Duration::from_secs(120);
/// The state takes at least so many seconds, in which the clients write several times as much as the log keeps.
const TRANSFER_SECONDS: u64 = 16;

#[derive(Clone, Copy, Debug)]
pub struct Rejoin {
    /// The size of the data, as a multiple of the log's limit.
    pub logs: u64,
    /// Whether node 2 has lost its disk. Otherwise it has old data, and its client writes without a pause.
    pub is_wiped: bool,
    /// How much longer each read takes, at all nodes.
    pub read_delay: Duration,
}

#[derive(Debug)]
pub struct RejoinOutcome {
    pub transfers: usize,
    /// From the start of node 2 until it has caught up with both peers.
    pub duration: Duration,
    /// The longest write at each node.
    pub longest_writes: [Duration; 3],
    pub written_bytes: u64,
}

impl Rejoin {
    /// Runs three nodes with the default kind of database.
    pub async fn run(self, change: impl Fn(Launch) -> Launch) -> RejoinOutcome {
        let (disk, data_bytes) = (SlowDisk::install(), self.logs * SHORT_LOG_BYTES);
        let rate = (data_bytes / TRANSFER_SECONDS).to_string();
        let settings = [
            SHORT_LOG,
            ("CAUSEWAY_REDIS_ORDERED", ""),
            ("CAUSEWAY_STATE_MAX_BYTES_PER_SECOND", &rate),
            ("CAUSEWAY_MEMORY_BYTES", "256Mi"),
        ];
        let (mut cluster, ports) = cluster_with(|_, launch| disk.attach(with_all(change(launch), &settings))).await;
        let keys = data_bytes as usize / VALUE_BYTES;
        fill(&cluster, keys).await;
        cluster.until_converged().await;
        cluster.nodes[2].crash();
        if self.is_wiped {
            cluster.wipe(2);
        } else {
            fill(&cluster, 2 * SHORT_LOG_BYTES as usize / VALUE_BYTES).await;
        }
        for (node, port) in cluster.nodes[..2].iter().zip(ports) {
            node.api.until_trimmed(SHORT_LOG_BYTES).await;
            // Returns when the two have a primary.
            Client::connect(port).call("SET ready 1");
        }
        cluster.restart(2).await;
        disk.set_delay(self.read_delay);
        let outcome = self.catch_up(&cluster, ports, keys).await;
        disk.set_delay(Duration::ZERO);
        cluster.until_converged().await;
        outcome
    }

    async fn catch_up(self, cluster: &Cluster, ports: [u16; 3], keys: usize) -> RejoinOutcome {
        let (began, is_over) = (Instant::now(), Arc::new(AtomicBool::new(false)));
        let writers = [0, 1, 2].map(|node| {
            let (api, is_over, runtime) =
                (cluster.api(node).clone(), is_over.clone(), tokio::runtime::Handle::current());
            let think = if node == 2 && !self.is_wiped { Duration::ZERO } else { THINK };
            let mut client = Client::patient(ports[node]);
            spawn_blocking(move || {
                keep_writing(&is_over, think, || {
                    let chosen = (0..KEYS_PER_WRITE).map(|_| fastrand::usize(..keys));
                    // A loading node takes only writes over HTTP.
                    if node == 2 {
                        runtime.block_on(set_all(&api, chosen))
                    } else {
                        mset(&mut client, ports[node], chosen)
                    }
                })
            })
        });
        let transfers = || cluster.nodes[2].log_of_this_start().matches("a state transfer begins").count();
        let has_ended = async || {
            let status = cluster.api(2).status().await;
            let has_caught_up = status["caught_up"] == true && status["catching_up"].is_null();
            (transfers() > 2 || (transfers() > 0 && has_caught_up && has_recent_writes(cluster).await)).then_some(())
        };
        until_within(WORK_TIMEOUT, has_ended, async || cluster.nodes[2].log()).await;
        let duration = began.elapsed();
        is_over.store(true, Relaxed);
        let (mut longest_writes, mut written_bytes) = ([Duration::ZERO; 3], 0);
        for (longest, writer) in longest_writes.iter_mut().zip(writers) {
            let times = writer.await.unwrap();
            written_bytes += (times.len() * KEYS_PER_WRITE * VALUE_BYTES) as u64;
            *longest = times.into_iter().max().unwrap();
        }
        RejoinOutcome { transfers: transfers(), duration, longest_writes, written_bytes }
    }
}

/// Whether each peer has less than a quarter of its log to send to node 2.
async fn has_recent_writes(cluster: &Cluster) -> bool {
    for node in 0..2 {
        if cluster.api(node).until_peer(2, |_| true).await["bytes_to_ship"].as_u64().unwrap() > SHORT_LOG_BYTES / 4 {
            return false;
        }
    }
    true
}

/// Returns the time of each write.
fn keep_writing(is_over: &AtomicBool, think: Duration, mut write: impl FnMut()) -> Vec<Duration> {
    let (start, mut times) = (Instant::now(), Vec::new());
    while !is_over.load(Relaxed) && start.elapsed() < WORK_TIMEOUT {
        let began = Instant::now();
        write();
        times.push(began.elapsed());
        std::thread::sleep(think + start.elapsed().saturating_sub(FULL_LOAD_FOR) / 100);
    }
    times
}

async fn fill(cluster: &Cluster, keys: usize) {
    for first in (0..keys).step_by(500) {
        set_all(cluster.api(0), first..keys.min(first + 500)).await;
    }
}

fn value() -> String {
    std::iter::repeat_with(fastrand::alphanumeric).take(VALUE_BYTES).collect()
}

async fn set_all(api: &Api, keys: impl Iterator<Item = usize>) {
    api.write(json!({ "values": Map::from_iter(keys.map(|key| (format!("key{key}"), value().into()))) })).await;
}

/// Reconnects if the node closes the connection, as it does when a busy machine makes it lose its primary during a write.
fn mset(client: &mut Client, port: u16, keys: impl Iterator<Item = usize>) {
    client.send(&encode(&format!("MSET{}", String::from_iter(keys.map(|key| format!(" key{key} {}", value()))))));
    match client.next_reply() {
        Some(reply) => assert_eq!(reply, "+OK"),
        None => *client = Client::patient(port),
    }
}
