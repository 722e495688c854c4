//! The scenarios. `docs/internals/benchmarks.md` says what each measures.

mod archive;
mod cloud_disk;
mod cold_reads;
mod collections;
mod commands;
mod distance;
mod failover;
mod forwarding;
mod instructions;
mod keys;
mod links;
mod objects;
mod ordered;
mod python;
mod reads;
mod redis;
mod rejoin;
mod replicas;
mod restarts;
mod shards;
mod small_changes;
mod traces;
mod watches;
mod writes;

use clap::ValueEnum;

pub(crate) use self::collections::Dataset;
use self::redis::GENERATOR;
use crate::bench::Bench;
use crate::servers::{KVROCKS, VALKEY};

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Scenario {
    /// The default Redis writes at three nodes, beside Valkey that waits for two disks
    Ordered,
    /// Strings, collections and scripts at one node, beside Valkey
    Redis,
    /// The CPU time of everyday uses of collections, beside Valkey and Kvrocks
    Collections,
    /// Many small hashes and JSON strings: loading, the size of the tables, and reads, beside Valkey and Kvrocks
    Objects,
    /// SETBIT, APPEND, PFADD and PUBLISH, beside Valkey and Kvrocks
    SmallChanges,
    /// Three nodes with a trace collector, beside three without one
    Traces,
    /// Writes beside idle watches, and the end of these watches, beside Valkey's subscribers
    Watches,
    /// The CPU time of the Python client, beside http.client
    Python,
    /// The instructions of one GET, SET and HSET, beside Valkey
    Instructions,
    /// SET in a cache database, beside Valkey without a log
    Caches,
    /// 48 readers and 16 writers on a disk whose syncs take 2 ms longer, beside Valkey
    CloudDisk,
    /// Data that exceeds the caches, on a disk whose reads take 1 ms longer, beside Kvrocks
    ColdReads,
    /// 64 clients read over HTTP, beside a server without a lookup
    Reads,
    /// 1 to 256 clients write over HTTP, beside Valkey
    Writes,
    /// Three nodes, beside Valkey with two replicas
    Replicas,
    /// Three nodes that are 20 or 80 ms apart, with clients at each
    Distance,
    /// The traffic between nodes, and a backlog on a narrow link
    Links,
    /// Ordered databases: 20 ms apart beside Valkey, and without delay beside local ones
    Forwarding,
    /// A killed server and a partition, beside Valkey with Sentinel
    Failover,
    /// A node rejoins by a state transfer under load: the longest write at each node
    Rejoin,
    /// Ten thousand to ten million keys: reads, memory, disk, and the time for a start
    Keys,
    /// The same commands on one, two and four shards: the CPU time and the disk of a node
    Shards,
    /// Writes after 500 restarts, and after 500 changes of the primary
    Restarts,
    /// The cost of a continuous backup beside that of a peer, and the time for a restore
    Archive,
    /// Each Redis command on a thousand and on a million elements, beside Valkey
    Commands,
}

impl Scenario {
    pub(crate) fn name(self) -> String {
        self.to_possible_value().unwrap().get_name().to_owned()
    }

    /// Returns the programs that must be in `PATH`.
    pub(crate) fn tools(self) -> &'static [&'static str] {
        match self {
            Self::Reads
            | Self::Distance
            | Self::Links
            | Self::Keys
            | Self::Shards
            | Self::Restarts
            | Self::Archive
            | Self::Traces => &[],
            Self::Collections
            | Self::Objects
            | Self::SmallChanges
            | Self::Watches
            | Self::Writes
            | Self::Replicas
            | Self::Forwarding => &[VALKEY],
            Self::Python => &[python::PYTHON],
            Self::Redis => &[VALKEY, GENERATOR],
            Self::Instructions => &[VALKEY, GENERATOR, "valgrind", "callgrind_control"],
            Self::Caches => &[VALKEY, GENERATOR, "strace"],
            Self::Ordered | Self::CloudDisk => &[VALKEY, "strace"],
            Self::ColdReads => &[KVROCKS, "cc"],
            Self::Rejoin => &["cc"],
            Self::Failover => &[VALKEY, "unshare", "ip"],
            Self::Commands => &[VALKEY, "docker"],
        }
    }

    pub(crate) fn run(self, bench: &Bench) {
        match self {
            Self::Ordered => ordered::run(bench),
            Self::Redis => redis::run(bench),
            Self::Collections => collections::run(bench),
            Self::Objects => objects::run(bench),
            Self::SmallChanges => small_changes::run(bench),
            Self::Traces => traces::run(bench),
            Self::Watches => watches::run(bench),
            Self::Python => python::run(bench),
            Self::Instructions => instructions::run(bench),
            Self::Caches => redis::run_caches(bench),
            Self::CloudDisk => cloud_disk::run(bench),
            Self::ColdReads => cold_reads::run(bench),
            Self::Reads => reads::run(bench),
            Self::Writes => writes::run(bench),
            Self::Replicas => replicas::run(bench),
            Self::Distance => distance::run(bench),
            Self::Links => links::run(bench),
            Self::Forwarding => forwarding::run(bench),
            Self::Failover => failover::run(bench),
            Self::Rejoin => rejoin::run(bench),
            Self::Keys => keys::run(bench),
            Self::Shards => shards::run(bench),
            Self::Restarts => restarts::run(bench),
            Self::Archive => archive::run(bench),
            Self::Commands => commands::run(bench),
        }
    }
}
