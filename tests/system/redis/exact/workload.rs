//! The clients of a testbed: random ones for the ordered database, and at each node a writer for HTTP and one for a local
//! database. A node that runs on a working disk must accept each write of those two, unless it replies `LOADING`, as a wiped node
//! does until it reaches a peer.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use causeway_testkit::redis::histories::{Histories, RandomClients, SideEffects};
use causeway_testkit::redis::{Client, encode};
use causeway_testkit::{Api, send, until};
use itertools::iproduct;
use parking_lot::Mutex;
use serde_json::json;
use tokio::runtime::Handle;

use super::network::{LARGE_BYTES, http_port, redis_port, redis_ports};
use super::testbed::{Testbed, Uptimes};

/// The pauses of the clients, in a cluster of one. Unoptimized nodes share few cores, so larger clusters get longer ones.
const ORDERED_THINK: Duration = Duration::from_millis(20);
const LOCAL_THINK: Duration = Duration::from_millis(40);
const MAX_LOCAL_WRITES: usize = 100_000;

/// A node may refuse or close after five seconds without a primary. Its clients wait for nearly all of that time.
const SHORTEST_PARTITIONED: Duration = Duration::from_secs(4);

/// So many ordered writes show that a node works.
const PROGRESS: usize = 6;

pub(super) struct Workload {
    histories: Histories,
    clients: Option<RandomClients>,
    local: Arc<LocalWrites>,
    writers: Vec<JoinHandle<()>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Interface {
    Http,
    Redis,
}

const INTERFACES: [Interface; 2] = [Interface::Http, Interface::Redis];

struct LocalWrites {
    uptimes: Uptimes,
    runtime: Handle,
    /// Counts the accepted writes, and the replies `LOADING`.
    answered: Mutex<BTreeMap<(u32, Interface), usize>>,
    failures: Mutex<Vec<String>>,
    is_over: AtomicBool,
}

impl Workload {
    /// The nodes need not run yet.
    pub(super) fn start(bed: &Testbed, ids: &[u32], seed: u64) -> Self {
        // Each node has clients, and gets the writes of all.
        let slowdown = ids.len().pow(2) as u32;
        let (answered, failures, is_over) = Default::default();
        let local =
            LocalWrites { uptimes: bed.uptimes.clone(), runtime: Handle::current(), answered, failures, is_over };
        let local = Arc::new(local);
        let start_writer = |(id, interface): (&u32, Interface)| {
            let (id, local) = (*id, local.clone());
            thread::spawn(move || local.keep_writing(id, interface, LOCAL_THINK * slowdown))
        };
        let writers = iproduct!(ids, INTERFACES).map(start_writer).collect();
        let clients = Some(RandomClients::paced(&bed.histories, &redis_ports(ids), seed, ORDERED_THINK * slowdown));
        Self { histories: bed.histories.clone(), clients, local, writers }
    }

    /// Waits for more ordered writes at each of these nodes, and for more local ones at each node that is up.
    pub(super) async fn until_progress(&self, ids: &[u32]) {
        let before = self.local.answered.lock().clone();
        self.histories.until_more(PROGRESS, &redis_ports(ids)).await;
        let up = self.local.uptimes.lock().clone();
        for (id, interface) in iproduct!(up.into_keys(), INTERFACES) {
            let has_more = async || {
                self.assert_local_writes_accepted();
                (self.local.answered.lock().get(&(id, interface)) > before.get(&(id, interface))).then_some(())
            };
            until(has_more, async || format!("node {id} takes no local write by {interface:?}")).await;
        }
    }

    /// Waits for more ordered writes, at any of these nodes.
    pub(super) async fn until_progress_at_any(&self, ids: &[u32]) {
        let count = || ids.iter().map(|id| self.histories.acknowledged(redis_port(*id))).sum::<usize>();
        let wanted = count() + PROGRESS;
        until(async || (count() >= wanted).then_some(()), async || "no node takes ordered writes".into()).await;
    }

    fn assert_local_writes_accepted(&self) {
        assert_eq!(*self.local.failures.lock(), [""; 0], "local writes have failed");
    }

    /// Settles the cluster, and ends the clients once all nodes have served them.
    pub(super) async fn stop(mut self, bed: &Testbed) -> SideEffects {
        bed.settle().await;
        self.until_progress(&bed.list).await;
        self.local.is_over.store(true, Ordering::Relaxed);
        self.clients.take().unwrap().stop();
        self.writers.drain(..).for_each(|writer| writer.join().unwrap());
        self.assert_local_writes_accepted();
        self.histories.take_side_effects()
    }

    /// Stops, and checks that the history is linearizable and that clients of undisturbed nodes have only paused.
    /// A busy machine can make a pause so long that it ends in a refusal, so the test does not judge its length.
    pub(super) async fn assert_exact(self, bed: &Testbed) {
        let SideEffects { refusals, closings, longest_pause } = self.stop(bed).await;
        bed.assert_linearizable().await;
        eprintln!("the longest pause at an undisturbed node: {longest_pause:.2?}");
        let have_only_paused = refusals.is_empty() && closings.is_empty();
        assert!(
            have_only_paused || longest_pause >= SHORTEST_PARTITIONED,
            "refused at {refusals:?}, closed at {closings:?}"
        );
    }
}

impl Drop for Workload {
    fn drop(&mut self) {
        self.local.is_over.store(true, Ordering::Relaxed);
    }
}

impl LocalWrites {
    /// Also writes while the node is down, so that faults meet writes that are under way.
    fn keep_writing(&self, id: u32, interface: Interface, think: Duration) {
        let uptime = || self.uptimes.lock().get(&id).copied();
        let (mut api, mut connection, mut connected) = (Api::new(http_port(id)), None, None);
        for _ in (0..MAX_LOCAL_WRITES).take_while(|_| !self.is_over.load(Ordering::Relaxed)) {
            let before = uptime();
            if std::mem::replace(&mut connected, before) != before {
                (api, connection) = (Api::new(http_port(id)), None);
            }
            let written = match interface {
                Interface::Http => self.runtime.block_on(write_by_http(id, &api)),
                Interface::Redis => write_by_redis(id, &mut connection),
            };
            match written {
                Err(why) if why.contains("-LOADING") => self.count_answer(id, interface),
                Ok(()) => self.count_answer(id, interface),
                Err(why) if before.is_some() && before == uptime() => {
                    self.failures.lock().push(format!("{interface:?} at node {id}: {why}"));
                }
                Err(_) => {}
            }
            thread::sleep(think);
        }
    }

    fn count_answer(&self, id: u32, interface: Interface) {
        *self.answered.lock().entry((id, interface)).or_default() += 1;
    }
}

/// The value is large, and the ordered writes that follow depend on it.
async fn write_by_http(id: u32, api: &Api) -> Result<(), String> {
    let values = json!({ format!("http:{id}"): "v".repeat(LARGE_BYTES) });
    let answer = send(api.patch("", &values)).await.map_err(|error| format!("{error:?}"))?;
    if answer.status == 200 { Ok(()) } else { Err(answer.body) }
}

fn write_by_redis(id: u32, connection: &mut Option<Client>) -> Result<(), String> {
    let connected = connection.take().map_or_else(|| Client::try_connect(redis_port(id)), Ok);
    let mut client = connected.map_err(|error| error.to_string())?;
    client.stream.write_all(&encode(&format!("SELECT 1; SET local:{id} v"))).map_err(|error| error.to_string())?;
    let replies = json!([client.next_reply(), client.next_reply()]);
    if replies != json!(["+OK", "+OK"]) {
        return Err(replies.to_string());
    }
    *connection = Some(client);
    Ok(())
}
