//! Reads of one key each over HTTP, beside a server that gives the same answer without a lookup.

use causeway_testkit::Process;

use crate::bare::BareServer;
use crate::bench::Bench;
use crate::load::{KEY, Keys, Request, Shape};
use crate::servers::{Build, fill_node, http_target};
use crate::waiting::block_on;

const CLIENTS: usize = 64;
/// The least memory that a cached key takes.
const CACHED_BYTES: u64 = 240;

pub(super) fn run(bench: &Bench) {
    let shape = Shape::of(bench.size(1_000_000, 2_000));
    let nodes = Vec::from_iter(bench.builds().map(|build| (build.name, restarted_node(&build, shape, None))));
    let existing = format!("/read?key={}", shape.key().replace('#', "0"));
    let popular = shape.http_read(Keys::zipf(shape.keys, 0.99));
    compare(bench, "one hot key", &nodes, &existing, &shape.http_read(Keys::One(1)));
    compare(bench, "all keys alike", &nodes, &existing, &shape.http_read(shape.uniform()));
    compare(bench, "popular keys (zipf 0.99)", &nodes, &existing, &popular);

    let build = bench.build();
    let cache_bytes = (shape.keys / 10 * CACHED_BYTES).max(1 << 20);
    let small = [(build.name, restarted_node(&build, shape, Some(cache_bytes)))];
    compare(bench, "popular keys, memory for a tenth of them", &small, &existing, &popular);

    let miss = Request::http_get(&format!("/read?key=missing{KEY}"), shape.uniform());
    compare(bench, "no such key", &nodes, "/read?key=missing", &miss.expecting(404, "key not found".len()));
}

/// Starts a node on the data of an earlier process, which has written these keys.
fn restarted_node(build: &Build, shape: Shape, cache_bytes: Option<u64>) -> Process {
    let mut launch = build.launch();
    let earlier = block_on(launch.start_ready());
    fill_node(&earlier, shape);
    block_on(earlier.terminate());
    if let Some(bytes) = cache_bytes {
        launch = launch.with("CAUSEWAY_CACHE_BYTES", &bytes.to_string());
    }
    block_on(launch.start_ready())
}

/// Compares the named nodes with a server that repeats the first node's answer to `path`.
fn compare(bench: &Bench, case: &str, nodes: &[(&'static str, Process)], path: &str, request: &Request) {
    let bare = BareServer::start(&nodes[0].1, path);
    let targets = nodes.iter().map(|(name, node)| http_target(name, node)).chain([bare.target.clone()]);
    bench.side_by_side(case, CLIENTS, &Vec::from_iter(targets.map(|target| target.load([request.clone()]))));
}
