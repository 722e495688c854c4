//! The compared systems, which can restart with their data.

use std::time::Duration;

use causeway_testkit::redis::RealRedis;

use super::data::DatasetOrigin;
use crate::bench::Bench;
use crate::load::Target;
use crate::servers::{DURABLE_KVROCKS, KVROCKS, RespCluster, durable_valkey, is_installed, valkey_target};
use crate::waiting::block_on;

pub(super) enum ComparedSystem {
    Nodes(RespCluster),
    Other(&'static str, Box<RealRedis>),
}

impl ComparedSystem {
    /// Starts all compared systems. The measured build is the first in the result.
    pub(super) fn start_all(bench: &Bench) -> Vec<Self> {
        let start = |build| match bench.options.dataset.history {
            DatasetOrigin::ThreeNodes => RespCluster::start(&build, Duration::ZERO, &[]),
            DatasetOrigin::Restarted | DatasetOrigin::Fresh => RespCluster::single(&build, |launch| launch),
        };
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
    pub(super) fn target(&self) -> Target {
        match self {
            Self::Nodes(nodes) => nodes.target.clone(),
            Self::Other(name, server) => valkey_target(server).named(name),
        }
    }

    /// Restarts the measured server.
    pub(super) fn restart(&mut self) {
        match self {
            Self::Nodes(nodes) => nodes.restart(0),
            Self::Other(_, server) => block_on(server.restart()),
        }
    }
}
