//! The compared systems, which can restart with their data.

use std::collections::BTreeMap;
use std::time::Duration;

use causeway_testkit::redis::{RealRedis, with_port};
use causeway_testkit::{Cluster, Launch, free_port};
use tempfile::TempDir;

use super::data::DataHistory;
use crate::bench::Bench;
use crate::load::Target;
use crate::servers::{Build, RespCluster, durable_valkey, is_installed, valkey_target};
use crate::waiting::block_on;

const KVROCKS: &str = "kvrocks";
const KVROCKS_OPTIONS: [&str; 4] = ["--dir", ".", "--rocksdb.write_options.sync", "yes"];

pub(super) enum ComparedSystem {
    Nodes(RespCluster),
    Other(&'static str, Box<RealRedis>),
}

impl ComparedSystem {
    /// Starts all compared systems. The measured build is the first in the result.
    pub(super) fn start_all(bench: &Bench) -> Vec<Self> {
        let start = |build| match bench.options.dataset.history {
            DataHistory::ThreeNodes => RespCluster::start(&build, Duration::ZERO, &[]),
            DataHistory::Restarted | DataHistory::Fresh => single_node(&build),
        };
        let mut systems = Vec::from_iter(bench.builds().map(start).map(Self::Nodes));
        systems.push(Self::Other("valkey", durable_valkey().into()));
        if is_installed(KVROCKS) {
            systems.push(Self::Other(KVROCKS, block_on(RealRedis::start_program(KVROCKS, &KVROCKS_OPTIONS)).into()));
        } else {
            eprintln!("{KVROCKS} is left out, because it is not in PATH");
        }
        systems
    }

    /// The first process and the first port are those of the measured server.
    pub(super) fn target(&self) -> Target {
        match self {
            Self::Nodes(nodes) => nodes.target.clone(),
            Self::Other(name, server) => valkey_target(server).named(name),
        }
    }

    /// Restarts the measured server.
    pub(super) fn restart(&mut self) {
        match self {
            Self::Nodes(RespCluster { cluster, target }) => {
                assert!(block_on(cluster.nodes.remove(0).terminate()).success());
                block_on(cluster.put_back(0));
                target.processes[0] = cluster.nodes[0].id();
            }
            Self::Other(_, server) => block_on(server.restart()),
        }
    }
}

fn single_node(build: &Build) -> RespCluster {
    let directory = TempDir::new().unwrap();
    let port = free_port();
    let launch = with_port(build.configure(Launch::alone(directory.path())), port);
    let cluster = block_on(Cluster::start(directory, vec![launch], BTreeMap::new()));
    let target = Target { name: build.name, processes: vec![cluster.nodes[0].id()], ports: vec![port] };
    RespCluster { cluster, target }
}
