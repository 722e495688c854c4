//! Causeway, Valkey and Kvrocks, which sync each write and can restart with their data.

use causeway_testkit::redis::RealRedis;

use crate::bench::Bench;
use crate::load::Target;
use crate::servers::{Build, DURABLE_KVROCKS, KVROCKS, RespCluster, durable_valkey, is_installed, valkey_target};
use crate::waiting::block_on;

pub(crate) enum ComparedSystem {
    Nodes(RespCluster),
    Other(&'static str, Box<RealRedis>),
}

impl ComparedSystem {
    /// Starts all compared systems, each with one server. The measured build is the first in the result.
    pub(crate) fn start_all(bench: &Bench) -> Vec<Self> {
        Self::start_with(bench, |build| RespCluster::single(&build, |launch| launch))
    }

    /// Like [`start_all`](Self::start_all), but `start` starts the nodes of a build.
    pub(crate) fn start_with(bench: &Bench, start: impl Fn(Build) -> RespCluster) -> Vec<Self> {
        let mut systems = Vec::from_iter(bench.builds().map(start).map(Self::Nodes));
        systems.push(Self::Other("valkey", durable_valkey().into()));
        if is_installed(KVROCKS) {
            systems.push(Self::Other(KVROCKS, block_on(RealRedis::start_program(KVROCKS, &DURABLE_KVROCKS)).into()));
        } else {
            eprintln!("{KVROCKS} is left out, because it is not in PATH");
        }
        systems
    }

    /// The first process and the first port are those of the measured server.
    pub(crate) fn target(&self) -> Target {
        match self {
            Self::Nodes(nodes) => nodes.target.clone(),
            Self::Other(name, server) => valkey_target(server).named(name),
        }
    }

    /// Restarts the measured server.
    pub(crate) fn restart(&mut self) {
        match self {
            Self::Nodes(nodes) => nodes.restart(0),
            Self::Other(_, server) => block_on(server.restart()),
        }
    }
}
