//! Nodes that can be started, restarted with other lists, and stopped. All links between them can be cut.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use tempfile::TempDir;
use tokio::sync::RwLock;

use crate::api::{Api, until_equal};
use crate::free_ports;
use crate::link::Link;
use crate::process::{Launch, Process};

/// The configuration of a node, without its id.
#[derive(Clone, Debug, Default)]
pub struct Config {
    /// The ids in `CAUSEWAY_PEERS`.
    pub list: Vec<u32>,
    /// The ids in `CAUSEWAY_REMOVED`.
    pub removed: Vec<u32>,
}

impl Config {
    pub fn of(list: &[u32]) -> Self {
        Self { list: list.to_vec(), removed: Vec::new() }
    }

    pub fn without(list: &[u32], removed: &[u32]) -> Self {
        Self { list: list.to_vec(), removed: removed.to_vec() }
    }
}

/// Gives writers access to a node while nobody restarts it.
#[derive(Clone)]
pub struct Door {
    pub id: u32,
    /// The client, or `None` while the node takes no writes. A writer holds the lock until it has its answer.
    pub api: Arc<RwLock<Option<Api>>>,
}

pub type Doors = Arc<Mutex<Vec<Door>>>;

pub struct Group {
    ports: BTreeMap<u32, u16>,
    nodes: BTreeMap<u32, Process>,
    links: BTreeMap<(u32, u32), Link>,
    pub doors: Doors,
    change: Box<dyn Fn(u32, Launch) -> Launch>,
    directory: TempDir,
}

impl Group {
    /// Starts these nodes; each has all of them in its list.
    pub async fn start(ids: &[u32]) -> Self {
        Self::start_with(ids, |_, launch| launch).await
    }

    /// Does the same, with changes to each start of a node.
    pub async fn start_with(ids: &[u32], change: impl Fn(u32, Launch) -> Launch + 'static) -> Self {
        let directory = TempDir::new().unwrap();
        let (ports, nodes, links, doors) = Default::default();
        let mut group = Self { ports, nodes, links, doors, change: Box::new(change), directory };
        for id in ids {
            group.run(*id, &Config::of(ids)).await;
        }
        group
    }

    /// Starts a node, or restarts it with another configuration.
    pub async fn run(&mut self, id: u32, config: &Config) {
        let door = self.door(id);
        let mut api = door.api.write().await;
        if let Some(node) = self.nodes.remove(&id) {
            assert_eq!(node.terminate().await.code(), Some(0));
        }
        let mut peers = Vec::new();
        for peer in &config.list {
            peers.push((*peer, if *peer == id { self.port(id) } else { self.way(id, *peer).await }));
        }
        let removed = config.removed.iter().map(u32::to_string).collect::<Vec<_>>().join(",");
        let launch = Launch::by_environment(&self.directory.path().join(id.to_string()), id, self.port(id), &peers);
        let node = (self.change)(id, launch.with("CAUSEWAY_REMOVED", &removed)).start_ready().await;
        *api = Some(node.api.clone());
        self.nodes.insert(id, node);
    }

    pub async fn stop(&mut self, id: u32) {
        self.close(id).await;
        assert_eq!(self.nodes.remove(&id).unwrap().terminate().await.code(), Some(0));
    }

    /// Ends all writes to a node.
    pub async fn close(&self, id: u32) {
        *self.door(id).api.write().await = None;
    }

    fn door(&self, id: u32) -> Door {
        let mut doors = self.doors.lock().unwrap();
        if let Some(door) = doors.iter().find(|door| door.id == id) {
            return door.clone();
        }
        doors.push(Door { id, api: Arc::default() });
        doors.last().unwrap().clone()
    }

    pub fn port(&mut self, id: u32) -> u16 {
        *self.ports.entry(id).or_insert_with(|| free_ports::<1>()[0])
    }

    async fn way(&mut self, from: u32, to: u32) -> u16 {
        if !self.links.contains_key(&(from, to)) {
            let link = Link::to(self.port(to)).await;
            self.links.insert((from, to), link);
        }
        self.links[&(from, to)].port
    }

    /// Cuts all links between these nodes and the others.
    pub fn cut(&self, side: &[u32]) {
        let crossing = self.links.iter().filter(|((from, to), _)| side.contains(from) != side.contains(to));
        crossing.for_each(|(_, link)| link.cut());
    }

    pub fn heal(&self) {
        self.links.values().for_each(Link::heal);
    }

    pub fn ids(&self) -> Vec<u32> {
        self.nodes.keys().copied().collect()
    }

    pub fn api(&self, id: u32) -> &Api {
        &self.nodes[&id].api
    }

    pub fn log(&self, id: u32) -> String {
        self.nodes[&id].log()
    }

    /// Waits until all running nodes have the same version vector, and checks that they have all these keys.
    pub async fn until_equal(&self, written: &BTreeSet<String>) {
        until_equal(&Vec::from_iter(self.nodes.values().map(|node| &node.api)), 0).await;
        for id in self.ids() {
            let keys = self.keys(id).await;
            let missing: Vec<&String> = written.difference(&keys).collect();
            assert!(missing.is_empty(), "node {id} lost what was acknowledged: {missing:?}");
        }
    }

    async fn keys(&self, id: u32) -> BTreeSet<String> {
        let (mut keys, mut after) = (BTreeSet::new(), String::new());
        loop {
            let page = self.api(id).get(&format!("/keys?limit=1000{after}")).await.json();
            let names = page["keys"].as_array().unwrap().iter().map(|key| key["key"].as_str().unwrap().to_owned());
            keys.extend(names);
            match page["next"].as_str() {
                Some(next) => after = format!("&after={next}"),
                None => return keys,
            }
        }
    }
}
