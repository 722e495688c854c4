//! Durable writes of one key each over HTTP, beside Valkey, which gets the same writes as `SET`.

use causeway_testkit::Process;

use crate::bench::Bench;
use crate::load::Shape;
use crate::servers::{durable_valkey, fill_node, http_target, valkey_target};
use crate::waiting::block_on;

pub(super) fn run(bench: &Bench) {
    let shape = Shape::of(bench.size(1_000_000, 2_000));
    let mut nodes = Vec::new();
    let mut loads = Vec::new();
    for build in bench.builds() {
        // Like Valkey, the node is not restarted after it is filled.
        let node = block_on(build.launch().start_ready());
        fill_node(&node, shape);
        loads.push(http_target(build.name, &node).load([shape.http_write(1, shape.uniform())]));
        nodes.push(node);
    }
    let valkey = durable_valkey();
    valkey_target(&valkey).fill_strings(shape);
    loads.push(valkey_target(&valkey).load([shape.set()]));
    for clients in [1, 32, 64, 256] {
        let ops_before = ops(&nodes[0]);
        let answered = bench.side_by_side(&format!("{clients} clients"), clients, &loads);
        assert_eq!(ops(&nodes[0]) - ops_before, answered, "each acknowledged write is one op");
    }
}

/// Returns the number of ops in a node's version vector.
fn ops(node: &Process) -> u64 {
    let status = block_on(node.api.status());
    status["vector"].as_object().unwrap().values().map(|counter| counter.as_u64().unwrap()).sum()
}
