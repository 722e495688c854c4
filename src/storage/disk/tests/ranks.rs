//! Ranks by block counts, with real replicas on real stores that have tiny blocks.

mod costs;
mod hidden;
mod model;

use causeway_protocol::replica::{MonoMs, Now};
use causeway_protocol::types::CollectionType::{List, SortedSet};
use causeway_protocol::types::{Element, End, Keyspace, Score, Span};

use super::node::{LIMITS, StoredNode, options};
use super::*;

const KEY: &str = "k";

fn score(number: impl Into<f64>) -> Score {
    Score::new(number.into()).unwrap()
}

fn tiny_blocks() -> OnDisk {
    OnDisk::with(DiskOptions { write_buffer_bytes: 256 << 10, block_elements: 8, ..DiskOptions::default() })
}

fn ranking_node(id: u32) -> StoredNode {
    ranking_node_on(tiny_blocks(), id, id.into())
}

fn ranking_node_on(directory: OnDisk, id: u32, boot: u64) -> StoredNode {
    let mut options = options(id);
    options.delete_budgets.small.elements = 40;
    options.max_trimmed_elements = 4;
    let mut node = StoredNode::open(directory, options, boot);
    // Offsets each node's clock, so that two nodes that create the same collection begin different lives of it.
    node.now.wall = node.now.wall.plus(id.into());
    node
}
