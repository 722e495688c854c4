//! Elements for tests of removals, and writes that a removal has not seen.

use crate::cluster::Cluster;
use crate::redis::client::Client;
use crate::redis::until_newer;

pub fn names(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|number| format!("e{number:05}"))
}

/// Cuts node 0 off once it has all ops, and writes at node 1. The next write of node 0 is newer.
pub async fn write_unseen(cluster: &Cluster, ports: [u16; 3], commands: &str) {
    let [mut here, mut there, _] = ports.map(Client::connect);
    cluster.until_equal(1).await;
    cluster.cut_off(0);
    there.call(commands);
    until_newer(&mut here, &mut there).await;
}
