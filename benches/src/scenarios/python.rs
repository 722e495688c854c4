//! The CPU time of the Python client, beside `http.client`. `benches/python/client.py` measures it in the client's process.

use std::process::Command;

use causeway_testkit::succeed;

use crate::bench::Bench;
use crate::waiting::block_on;

pub(super) const PYTHON: &str = "python3";
const SCRIPT: &str = include_str!("../../python/client.py");
const CLIENTS: [&str; 5] = ["sync", "http.client", "async-1", "async-50", "async-500"];

pub(super) fn run(bench: &Bench) {
    let node = block_on(bench.build().launch().start_ready());
    // An operation takes about half a millisecond.
    let count = (2_000.0 * bench.options.seconds).ceil().to_string();
    for operation in ["read", "write", "read-many"] {
        for value_bytes in ["100", "1000"] {
            let case = format!("{operation}, values of {value_bytes} bytes");
            bench.compare(&case, CLIENTS.map(|client| (client, client)), |client, row| {
                let arguments = ["-c", SCRIPT, &node.api.url(""), client, operation, &count, value_bytes];
                let printed = succeed(Command::new(PYTHON).args(arguments)).stdout;
                row.add("CPU µs/op", String::from_utf8(printed).unwrap().trim().parse().unwrap());
            });
        }
    }
}
