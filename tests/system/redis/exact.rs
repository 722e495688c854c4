//! Ordered databases give the replies of one Redis, through faults of real processes, links and disks.
//!
//! Each test runs a [`testbed`] in namespaces of its own. The faults are the kernel's: signals, rules of the packet filter
//! ([`network`]), and a file system that hangs, fills up or loses its cache ([`volume`]).

mod edges;
mod fault;
mod known_faults;
mod library;
mod members;
mod network;
mod random_faults;
mod returns;
mod rules;
mod testbed;
mod volume;
mod workers;
mod workload;

use causeway_testkit::redis::ordered::MAJORITY;

/// The other databases are local.
const ORDERED: (&str, &str) = ("CAUSEWAY_REDIS_ORDERED", "0");
const EXACT: [(&str, &str); 2] = [ORDERED, MAJORITY];

const THREE: [u32; 3] = [0, 1, 2];
const FIVE: [u32; 5] = [0, 1, 2, 3, 4];

/// Begins the line that a node logs when it begins to write without a quorum, and then once a minute.
const WROTE_WITHOUT_QUORUM: &str = "this node has written without a quorum";

fn without(ids: &[u32], excluded: &[u32]) -> Vec<u32> {
    ids.iter().copied().filter(|id| !excluded.contains(id)).collect()
}
