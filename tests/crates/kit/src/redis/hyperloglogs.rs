//! HyperLogLogs with known counts.

use std::ops::Range;

use crate::cluster::Cluster;
use crate::redis::client::Client;

/// For a number of elements, their count. Stores keep only the first in the record of a key with siblings, and the last is dense.
pub const COUNTS: [(u64, u64); 3] = [(60, 60), (1_200, 1_191), (12_000, 11_984)];

pub fn add(client: &mut Client, key: &str, elements: Range<u64>) {
    client.call_in_batches(&format!("PFADD {key}"), elements.map(|number| format!("element-{number}")));
}

/// Gives each key a HyperLogLog at node 0 and another at node 2, which count 1,191 together. At node 1, `mixed` gets a string.
pub async fn add_concurrently(cluster: &Cluster, ports: [u16; 3], keys: &[&str]) {
    cluster.until_acknowledged().await;
    cluster.cut_all();
    for key in keys {
        add(&mut Client::connect(ports[0]), key, 0..600);
        add(&mut Client::connect(ports[2]), key, 600..1_200);
    }
    if keys.contains(&"mixed") {
        cluster.api(1).set("mixed", "text").await;
    }
    cluster.heal();
    cluster.until_converged().await;
}
