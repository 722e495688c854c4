//! Reads of one key each, compared with a server that gives the same answer without looking.

use anyhow::Result;

use crate::bench::Bench;
use crate::client;
use crate::load::{Keys, Request};
use crate::references::{self, Effort};
use crate::systems::Shape;
use crate::systems::causeway::{Node, read};

const CLIENTS: usize = 64;
/// The least memory that a cached key takes.
const CACHED_BYTES: u64 = 240;
const MISSING: &str = "/read?key=missing#########";

pub(super) fn run_all(bench: &Bench) -> Result<()> {
    let shape = bench.shape();
    let nodes = bench.start_builds(|launch| bench.restarted_node(launch, shape))?;
    let existing = format!("/read?key={}", shape.first_key());
    let popular = Keys::zipf(shape.keys, 0.99);
    compare(bench, "one hot key", &nodes, &existing, read(shape, Keys::One(1)))?;
    compare(bench, "all keys alike", &nodes, &existing, read(shape, shape.uniform()))?;
    compare(bench, "popular keys (zipf 0.99)", &nodes, &existing, read(shape, popular.clone()))?;

    let cache = (shape.keys / 10 * CACHED_BYTES).max(1 << 20);
    let small = [bench.restarted_node(bench.launch()?.with("CAUSEWAY_CACHE_BYTES", cache), shape)?];
    compare(bench, "popular keys, memory for a tenth of them", &small, &existing, read(shape, popular))?;

    let miss = Request::new(&client::request("GET", MISSING, "", ""), shape.uniform());
    compare(bench, "no such key", &nodes, MISSING, miss.expecting(404, "key not found".len()))
}

/// Reads of a key with one and with many siblings.
pub(super) fn siblings(bench: &Bench) -> Result<()> {
    let nodes = [bench.launch()?.start()?];
    // All writes carry the context of an empty node, so none replaces another.
    let nothing = format!("Causal-Context: {}\r\n", nodes[0].context()?);
    for siblings in [1, 8, 64] {
        let key = format!("key-with-{siblings}");
        for _ in 0..siblings {
            nodes[0].write(&key, &Shape::of(1).value(), &nothing)?;
        }
        for (which, query) in [("the last of", ""), ("all", "&resolve=all")] {
            let path = format!("/read?key={key}{query}");
            let bytes = client::get(nodes[0].port, &path)?.body.len();
            let request = Request::new(&client::request("GET", &path, "", ""), Keys::One(0)).expecting(200, bytes);
            compare(bench, &format!("{which} {siblings}"), &nodes, &path, request)?;
        }
    }
    Ok(())
}

/// Compares the nodes with a server that repeats the first node's answer to `path`.
fn compare(bench: &Bench, case: &str, nodes: &[Node], path: &str, request: Request) -> Result<()> {
    let bare = references::start(&bench.directory()?, client::get(nodes[0].port, path)?, Effort::Bare)?;
    let mut loads = Vec::from_iter(nodes.iter().map(|node| node.http([request.clone()])));
    loads.push(bare.load([request]));
    bench.side_by_side(case, CLIENTS, &loads).map(drop)
}
