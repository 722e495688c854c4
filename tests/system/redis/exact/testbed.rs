//! Nodes on volumes of their own, and all that an operator or an accident can do to one of them.
//!
//! The testbed records each fault that it causes. So it knows, without asking the product, which nodes owe their clients what.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;

use causeway_testkit::namespace::{self, SmallDisk};
use causeway_testkit::redis::histories::Histories;
use causeway_testkit::redis::{Client, encode, with_all, with_port};
use causeway_testkit::{Api, Launch, Process, send, until, until_equal};
use itertools::Itertools;
use parking_lot::Mutex;
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::network::{self, Damage, http_port, redis_port};
use super::volume::{HungDisk, Volume};
use super::{ORDERED, without};

/// A node logs this, and exits with 1, if a write still waits for the majority at the end of its stop.
pub(super) const CUT_AT_STOP: &str = "connections were closed";

/// For each node that runs on a working disk, a number that changes with each interruption.
pub(super) type Uptimes = Arc<Mutex<BTreeMap<u32, u64>>>;

pub(super) struct Testbed {
    /// The ids in `CAUSEWAY_PEERS`. Like the next two fields, it counts for the starts that follow.
    pub(super) list: Vec<u32>,
    pub(super) removed: Vec<u32>,
    pub(super) settings: Vec<(&'static str, &'static str)>,
    pub(super) histories: Histories,
    pub(super) uptimes: Uptimes,
    last_uptime: u64,
    // The fields below must be dropped in this order.
    hung: BTreeMap<u32, HungDisk>,
    /// Also those that have ended, because a failure prints their logs.
    processes: BTreeMap<u32, Process>,
    volumes: BTreeMap<u32, Volume>,
    _memory: SmallDisk,
    directory: TempDir,
}

impl Testbed {
    /// Starts a cluster, and waits until it takes writes. Outside of the namespaces, runs the test in them and returns `None`.
    pub(super) async fn start(ids: &[u32], settings: &[(&'static str, &'static str)]) -> Option<Self> {
        if !namespace::enter_both_as_root() {
            return None;
        }
        let directory = TempDir::new().unwrap();
        let mut bed = Self {
            list: ids.to_vec(),
            removed: Vec::new(),
            settings: settings.to_vec(),
            histories: Histories::default(),
            uptimes: Uptimes::default(),
            last_uptime: 0,
            hung: BTreeMap::new(),
            processes: BTreeMap::new(),
            volumes: BTreeMap::new(),
            _memory: SmallDisk::mount(directory.path(), 4 << 30),
            directory,
        };
        bed.run(ids).await;
        bed.settle().await;
        Some(bed)
    }

    /// Starts nodes that don't run, and waits for their `/readyz`.
    pub(super) async fn run(&mut self, ids: &[u32]) {
        self.spawn(ids);
        for id in ids {
            self.processes.get_mut(id).unwrap().until_ready().await;
            self.record_up(*id);
        }
    }

    /// Starts nodes that may never be ready, and waits until they listen.
    pub(super) async fn run_unready(&mut self, ids: &[u32]) {
        self.spawn(ids);
        for node in ids.iter().map(|id| self.node(*id)) {
            until(async || node.log_of_this_start().contains("causeway runs").then_some(()), async || node.log()).await;
        }
    }

    fn spawn(&mut self, ids: &[u32]) {
        for id in ids {
            self.disturb(&[*id]);
            let root = self.path(&id.to_string());
            let data = self.volumes.entry(*id).or_insert_with(|| Volume::create(&root)).data();
            let peers = Vec::from_iter(self.list.iter().map(|peer| (*peer, http_port(*peer))));
            let launch = Launch::by_environment(self.directory.path(), *id, http_port(*id), &peers)
                .with("CAUSEWAY_REMOVED", &self.removed.iter().join(","))
                .with("CAUSEWAY_MIN_FREE_BYTES", "16Mi")
                .with_path("CAUSEWAY_DATA_DIR", &data)
                .under(network::wrapper(*id));
            self.processes.insert(*id, with_all(with_port(launch, redis_port(*id)), &self.settings).start());
        }
    }

    pub(super) async fn stop(&mut self, id: u32) {
        self.record_down(id);
        let process = self.processes.get_mut(&id).unwrap();
        process.signal(Signal::TERM);
        let code = process.ended().await.code();
        assert_eq!(code, Some(process.log_of_this_start().contains(CUT_AT_STOP).into()));
    }

    pub(super) async fn restart(&mut self, id: u32) {
        self.stop(id).await;
        self.run(&[id]).await;
    }

    /// Restarts the nodes one by one, as the docs advise.
    pub(super) async fn roll(&mut self, ids: &[u32]) {
        for id in ids {
            self.restart(*id).await;
            self.until_strictly_ready(*id).await;
        }
    }

    /// Kills the nodes at the same moment.
    pub(super) fn kill(&mut self, ids: &[u32]) {
        ids.iter().for_each(|id| self.record_down(*id));
        ids.iter().for_each(|id| self.node(*id).signal(Signal::KILL));
        ids.iter().for_each(|id| self.processes.get_mut(id).unwrap().crash());
    }

    /// Kills the nodes, and deletes their data.
    pub(super) fn wipe(&mut self, ids: &[u32]) {
        self.kill(ids);
        ids.iter().for_each(|id| fs::remove_dir_all(self.volume(*id).data()).unwrap());
    }

    /// Takes a node off the list for good. It still runs, but refuses all writes once it learns of that.
    pub(super) fn remove(&mut self, id: u32) {
        self.record_down(id);
        self.list.retain(|listed| *listed != id);
        self.removed.push(id);
    }

    /// Frees the memory of a node that has ended for good.
    pub(super) fn discard_volume(&mut self, id: u32) {
        self.volumes.remove(&id);
    }

    pub(super) async fn freeze(&mut self, id: u32) {
        self.record_down(id);
        self.node(id).freeze().await;
    }

    pub(super) fn thaw(&mut self, id: u32) {
        self.node(id).signal(Signal::CONT);
        self.record_up(id);
    }

    pub(super) fn hang_disk(&mut self, id: u32) {
        self.record_down(id);
        self.hung.insert(id, self.volume(id).hang());
    }

    pub(super) fn release_disk(&mut self, id: u32) {
        self.hung.remove(&id).unwrap();
        self.record_up(id);
    }

    /// Waits until the node has noticed.
    pub(super) async fn fill_disk(&mut self, id: u32) {
        self.record_down(id);
        self.volume(id).fill();
        let is_full = async || (!self.api(id).is_ready().await).then_some(());
        until(is_full, async || format!("node {id} does not notice its full disk")).await;
    }

    /// A node whose commit has failed needs a restart.
    pub(super) async fn free_disk(&mut self, id: u32) {
        self.volume(id).free();
        let api = self.api(id);
        let is_read_only = async || match send(api.patch("", &json!({ "probe": "" }))).await.unwrap().status {
            200 => Some(false),
            _ => (api.status().await["read_only"] == true).then_some(true),
        };
        if until(is_read_only, async || format!("node {id} does not notice its free disk")).await {
            self.restart(id).await;
        } else {
            self.record_up(id);
        }
    }

    /// Cuts all links between these nodes and the other listed ones. Only the former count as disturbed.
    pub(super) async fn cut(&self, side: &[u32]) {
        self.disturb(side);
        network::damage(&network::links_between(side, &without(&self.list, side)), Damage::Silence).await;
    }

    /// Records that these nodes may fail their ordered writes, until the cluster [settles](Self::settle).
    pub(super) fn disturb(&self, ids: &[u32]) {
        ids.iter().for_each(|id| self.histories.disturb(redis_port(*id)));
    }

    /// Records that the node may fail all writes.
    pub(super) fn record_down(&self, id: u32) {
        self.disturb(&[id]);
        self.uptimes.lock().remove(&id);
    }

    fn record_up(&mut self, id: u32) {
        self.last_uptime += 1;
        self.uptimes.lock().insert(id, self.last_uptime);
    }

    /// Heals all links, and waits until all listed nodes have the same primary and take ordered writes.
    pub(super) async fn settle(&self) {
        namespace::heal();
        for id in &self.list {
            self.until_strictly_ready(*id).await;
        }
        if self.settings.contains(&ORDERED) {
            self.primary_among(&self.list).await;
        }
        for id in &self.list {
            self.until_reply(*id, "DEL nothing", |reply| reply == 0).await;
        }
        self.histories.calm();
    }

    pub(super) async fn until_strictly_ready(&self, id: u32) {
        let answer = async || self.api(id).get("/readyz/strict").await;
        let is_ready = async || (answer().await.status == 200).then_some(());
        until(is_ready, async || format!("node {id}: {}", answer().await.body)).await;
    }

    /// Repeats a command until it gets a wanted reply.
    pub(super) async fn until_reply(&self, id: u32, command: &str, is_wanted: impl Fn(&Value) -> bool) {
        let reply = || {
            let mut client = self.client(id);
            client.stream.write_all(&encode(command)).ok()?;
            client.next_reply()
        };
        until(async || reply().filter(&is_wanted), async || format!("{command} at node {id}: {:?}", reply())).await;
    }

    /// Waits until the node refuses ordered writes.
    pub(super) async fn until_partitioned(&self, id: u32) {
        self.until_reply(id, "DEL nothing", |reply| reply.to_string().contains("-NOREPLICAS")).await;
    }

    /// Waits until these nodes name the same one of them as the primary.
    pub(super) async fn primary_among(&self, ids: &[u32]) -> u32 {
        let named = async || {
            let mut named = Vec::new();
            for id in ids {
                named.push(self.api(*id).status().await["primary"].take());
            }
            named
        };
        let agreed = async || {
            let named = named().await;
            ids.iter().copied().find(|id| named.iter().all(|primary| primary == id))
        };
        until(agreed, async || format!("the nodes {ids:?} name {:?}", named().await)).await
    }

    /// Waits until the listed nodes are the voters, and the only members.
    pub(super) async fn until_all_vote(&self) {
        let are_voters = |group: &Value| group["voters"] == json!(self.list) && group["learners"] == json!([]);
        for id in &self.list {
            self.api(*id).until_status(|status| are_voters(&status["ordered"]["group"])).await;
        }
    }

    /// Waits until the listed nodes have the same ops.
    pub(super) async fn until_converged(&self) {
        until_equal(&Vec::from_iter(self.list.iter().map(|id| self.api(*id))), 0).await;
    }

    /// Checks the histories since the last call, with the last state of each listed node.
    pub(super) async fn assert_linearizable(&self) {
        self.until_converged().await;
        let violations = self.histories.finish(&network::redis_ports(&self.list)).await;
        assert!(violations.is_empty(), "{} histories fail; the first: {}", violations.len(), violations[0].message);
    }

    /// Counts in the logs of all nodes and starts.
    pub(super) fn times_logged(&self, text: &str) -> usize {
        self.processes.values().map(|process| process.times_logged(text)).sum()
    }

    pub(super) fn node(&self, id: u32) -> &Process {
        &self.processes[&id]
    }

    pub(super) fn api(&self, id: u32) -> &Api {
        &self.node(id).api
    }

    pub(super) fn client(&self, id: u32) -> Client {
        Client::connect(redis_port(id))
    }

    pub(super) fn volume(&self, id: u32) -> &Volume {
        &self.volumes[&id]
    }

    /// Returns a path that is on no volume.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }
}
