//! The measured node, its peer, and Valkey.

use std::collections::BTreeMap;

use causeway_testkit::redis::{ACTIVE_ACTIVE, Client, RealRedis, strings, with_all, with_port};
use causeway_testkit::{Api, Cluster, Launch, free_ports};
use tempfile::TempDir;

use super::container::CappedContainer;
use crate::servers::{Build, durable_valkey};
use crate::waiting::{WAIT_TIMEOUT, block_on, until, until_idle, until_replicated};

const ADVERTISE: &str = "CAUSEWAY_REDIS_ADVERTISE";

/// The Redis port of a process.
#[derive(Clone, Copy)]
pub(super) struct RespServer {
    pub(super) port: u16,
    pub(super) process: u32,
}

impl RespServer {
    /// Returns a connection that the server has accepted.
    pub(super) fn connect(self) -> Client {
        let mut client = Client::try_connect_to(([127, 0, 0, 1], self.port).into(), WAIT_TIMEOUT).unwrap();
        client.call("PING");
        client
    }
}

pub(super) struct ComparedServers {
    pub(super) node: RespServer,
    pub(super) valkey: RespServer,
    peer_port: u16,
    /// The term in which the node last became the primary.
    term: Option<String>,
    // The container must end before the cluster removes its directory.
    _container: CappedContainer,
    cluster: Cluster,
    _valkey: RealRedis,
}

impl ComparedServers {
    pub(super) fn start(build: &Build) -> Self {
        let directory = TempDir::new().unwrap();
        let http_ports = free_ports::<2>();
        let redis_ports = free_ports::<2>();
        let [node, peer] = [0, 1].map(|id| {
            let launch =
                build.configure(Launch::by_arguments(directory.path(), id as u32, http_ports[id], &http_ports));
            with_port(with_all(launch, &[ACTIVE_ACTIVE]), redis_ports[id])
                .with(ADVERTISE, &format!("127.0.0.1:{}", redis_ports[id]))
        });
        let container = CappedContainer::prepare(directory.path());
        let settings = ["CAUSEWAY_REDIS_LISTEN", ADVERTISE, ACTIVE_ACTIVE.0];
        let node = node.under(container.wrapper(&build.binary, directory.path(), &settings));
        let cluster = block_on(Cluster::start(directory, vec![node, peer], BTreeMap::new()));
        let valkey = durable_valkey();
        let mut servers = Self {
            node: RespServer { port: redis_ports[0], process: container.process() },
            valkey: RespServer { port: valkey.port, process: valkey.id() },
            peer_port: redis_ports[1],
            term: None,
            _container: container,
            cluster,
            _valkey: valkey,
        };
        servers.restore_primary();
        servers
    }

    pub(super) fn api(&self) -> &Api {
        self.cluster.api(0)
    }

    /// Waits until the peer has all writes, and both nodes have finished their background work.
    pub(super) fn settle(&self) {
        until_replicated(&self.cluster.nodes);
        until_idle(&[self.node.process, self.cluster.nodes[1].id()]);
    }

    /// Returns whether the primary has moved since the last call. If so, gives the role back to the node.
    pub(super) fn restore_primary(&mut self) -> bool {
        if self.term.is_some() && self.term == self.term_of_node() {
            return false;
        }
        block_on(self.cluster.api(1).set_draining(true));
        self.term = Some(until(async || self.term_of_node(), || "the node does not become the primary".into()));
        block_on(self.cluster.api(1).set_draining(false));
        true
    }

    /// Returns the term of the primary, if both nodes name the measured node and the same term.
    fn term_of_node(&self) -> Option<String> {
        let [own, of_peer] = [self.node.port, self.peer_port].map(|port| {
            let reply = strings(&Client::try_connect(port).ok()?.try_call("SENTINEL MASTER primary").ok()?);
            let field = |name: &str| reply.chunks(2).find(|pair| pair[0] == name).map(|pair| pair[1].clone());
            field("config-epoch").filter(|_| field("port") == Some(self.node.port.to_string()))
        });
        own.filter(|term| Some(term) == of_peer.as_ref())
    }
}
