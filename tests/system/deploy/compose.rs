//! Three nodes in containers on the real engine, used through the host's mapped ports, with partitions by `docker
//! network disconnect`.
//!
//! `tests/run` makes the image that `CAUSEWAY_IMAGE` names. The tests run one at a time, because there is one cluster.
//! They print times without judging them.

mod clients;
mod cluster;
mod disks;
mod down;
mod histories;
mod hour;
mod offline;
mod ordered;
mod partitions;
mod pushes;
mod readme;
mod sites;
mod soak;
mod traces;
mod upgrade;

/// Makes a new key: the volumes may hold those of earlier runs.
pub(super) fn unique(name: &str) -> String {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    format!("{name}-{}", now.as_nanos())
}
