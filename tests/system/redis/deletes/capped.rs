//! Three nodes with 1 GiB of memory each delete 2 GB of elements. `memory` tests the same deletes with less data.

use causeway_testkit::scaled;

use super::memory::{delete_all_but_a_later_field, expire_and_push, hdel_all_but_ten, hset_all, write_large_elements};
use crate::redis::capped_node::{CappedNode, check_nodes_survive};

const ELEMENTS: usize = 20_000;
const VALUE_BYTES: usize = 100_000;

async fn filled_cluster(write: &str) -> [CappedNode; 3] {
    let nodes = CappedNode::cluster().await;
    write_large_elements(&mut nodes[0].client(), write, scaled(ELEMENTS), VALUE_BYTES, 2);
    nodes
}

async fn check_delete(write: &str, delete: &str, read: &str, expected: usize) {
    let nodes = filled_cluster(write).await;
    nodes[0].client().call(delete);
    check_nodes_survive(&nodes, read, expected).await;
}

#[tokio::test]
#[ignore = "needs Docker, and takes long"]
async fn endurance_del_fits_the_memory() {
    check_delete("RPUSH k", "DEL k", "LLEN k", 0).await;
}

#[tokio::test]
#[ignore = "needs Docker, and takes long"]
async fn endurance_overwrite_fits_the_memory() {
    check_delete("HSET k", "SET k v", "STRLEN k", 1).await;
}

#[tokio::test]
#[ignore = "needs Docker, and takes long"]
async fn endurance_rename_fits_the_memory() {
    check_delete("RPUSH k", "RPUSH small v; RENAME small k", "LLEN k", 1).await;
}

#[tokio::test]
#[ignore = "needs Docker, and takes long"]
async fn endurance_flushdb_fits_the_memory() {
    check_delete("HSET k", "FLUSHDB", "HLEN k", 0).await;
}

#[tokio::test]
#[ignore = "needs Docker, and takes long"]
async fn endurance_trim_fits_the_memory() {
    check_delete("RPUSH k", "LTRIM k -10 -1", "LLEN k", 10).await;
}

#[tokio::test]
#[ignore = "needs Docker, and takes long"]
async fn endurance_trim_in_a_transaction_fits_the_memory() {
    check_delete("RPUSH k", "MULTI; LTRIM k 0 9; EXEC", "LLEN k", 10).await;
}

#[tokio::test]
#[ignore = "needs Docker, and takes long"]
async fn endurance_hdel_fits_the_memory() {
    check_delete("HSET k", &hdel_all_but_ten(scaled(ELEMENTS)), "HLEN k", 10).await;
}

#[tokio::test]
#[ignore = "needs Docker, and takes long"]
async fn endurance_hset_fits_the_memory() {
    check_delete("HSET k", &hset_all(scaled(ELEMENTS)), "HSTRLEN k e00007", "short".len()).await;
}

#[tokio::test]
#[ignore = "needs Docker, and takes long"]
async fn endurance_expiry_fits_the_memory() {
    let nodes = filled_cluster("RPUSH k").await;
    expire_and_push(&mut nodes[0].client()).await;
    check_nodes_survive(&nodes, "LLEN k", 1).await;
}

#[tokio::test]
#[ignore = "needs Docker, and takes long"]
async fn endurance_http_delete_fits_the_memory() {
    let nodes = filled_cluster("HSET k").await;
    delete_all_but_a_later_field(&mut nodes[0].client(), &nodes[0].api).await;
    check_nodes_survive(&nodes, "HLEN k", 1).await;
}
