//! The measured node, its peer, and Valkey.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::bench::Bench;
use crate::client;
use crate::container::CappedContainer;
use crate::resp_client::RespClient;
use crate::systems::causeway::Launch;
use crate::systems::cluster::Cluster;
use crate::systems::{System, redis};
use crate::usage::until_idle;
use crate::waiting::until;

const MEMORY_BYTES: u64 = 1 << 30;

/// The Redis port of a process.
#[derive(Clone, Copy)]
pub(super) struct RespServer {
    pub(super) port: u16,
    pub(super) process: u32,
}

impl RespServer {
    /// Returns a connection that the server has accepted.
    pub(super) fn connect(self) -> Result<RespClient> {
        let mut client = redis::connect(self.port)?;
        client.call("PING")?;
        Ok(client)
    }
}

pub(super) struct ComparedServers {
    pub(super) node: RespServer,
    container: Option<CappedContainer>,
    cluster: Cluster,
    valkey: Option<System>,
    /// The term in which the node last became the primary.
    term: Value,
    random: fastrand::Rng,
}

impl ComparedServers {
    pub(super) fn start(bench: &Bench) -> Result<Self> {
        let directory = bench.directory()?;
        let advertised = |launch: Launch| {
            let address = format!("127.0.0.1:{}", launch.redis_port);
            launch.with("CAUSEWAY_REDIS_ADVERTISE", address)
        };
        let mut launches = Vec::from_iter(bench.launch()?.with_redis().cluster(2).into_iter().map(advertised));
        let container = CappedContainer::prepare(&directory, MEMORY_BYTES)
            .inspect_err(|error| eprintln!("skipped: the cap on memory: {error:#}"))
            .ok();
        if let Some(container) = &container {
            launches[0].under = container.command(&launches[0]);
        }
        let cluster = Cluster::start_empty(&launches)?;
        let process = container.as_ref().map_or(Ok(cluster.nodes[0].process.id()), CappedContainer::process)?;
        let mut servers = Self {
            node: RespServer { port: launches[0].redis_port, process },
            container,
            cluster,
            valkey: redis::start("valkey", &directory)?,
            term: Value::Null,
            random: fastrand::Rng::with_seed(0),
        };
        servers.restore_primary()?;
        Ok(servers)
    }

    pub(super) fn is_capped(&self) -> bool {
        self.container.is_some()
    }

    pub(super) fn http_port(&self) -> u16 {
        self.cluster.nodes[0].port
    }

    pub(super) fn valkey(&self) -> Option<RespServer> {
        self.valkey.as_ref().map(|valkey| RespServer { port: valkey.ports[0], process: valkey.processes[0].id() })
    }

    /// Returns an index near the middle. It varies, so that a repeated case finds its element in no cache.
    pub(super) fn next_index(&mut self, size: u64) -> u64 {
        self.random.u64(size * 45 / 100..size * 55 / 100)
    }

    /// Waits until the peer has all writes, and both nodes have finished their background work.
    pub(super) fn settle(&self) -> Result<()> {
        self.cluster.settle()?;
        until_idle(&[self.node.process, self.cluster.nodes[1].process.id()])
    }

    /// Returns whether the primary has moved since the last call. If so, gives the role back to the node.
    pub(super) fn restore_primary(&mut self) -> Result<bool> {
        if self.term_of_node().is_ok_and(|term| term == self.term) {
            return Ok(false);
        }
        self.drain_peer(true)?;
        self.term = until("the node is the primary", Duration::from_millis(50), || self.term_of_node())?;
        self.drain_peer(false)?;
        Ok(true)
    }

    /// Returns the term of the primary. Fails unless both nodes name the measured one.
    fn term_of_node(&self) -> Result<Value> {
        let [own, of_peer] = [0, 1].map(|asked| {
            let reply = redis::call(self.cluster.nodes[asked].redis_port, "SENTINEL MASTER primary")?;
            let field = |name| Some(&reply.as_array()?.chunks(2).find(|pair| pair[0] == name)?[1]);
            ensure!(field("port") == Some(&self.node.port.to_string().into()), "the peer is the primary");
            field("config-epoch").cloned().context("the primary has no term")
        });
        let term = own?;
        ensure!(term == of_peer?, "the nodes name different terms");
        Ok(term)
    }

    fn drain_peer(&self, is_draining: bool) -> Result<()> {
        let body = json!({ "draining": is_draining }).to_string();
        client::send(self.cluster.nodes[1].port, "PUT", "/draining", "", &body)?.ok().map(drop)
    }
}
