//! A node rejoins a cluster whose data is 20 times its log, while clients write at all nodes.

use std::time::Duration;

use causeway_testkit::redis::rejoin::Rejoin;

use crate::bench::Bench;
use crate::report::{Row, ms};
use crate::waiting::block_on;

pub(super) fn run(bench: &Bench) {
    let slow = Duration::from_millis(2);
    let cases = [
        ("a wiped node", true, Duration::ZERO),
        ("a wiped node, with reads of 2 ms", true, slow),
        ("a busy node with old data, with reads of 2 ms", false, slow),
    ];
    for (case, is_wiped, read_delay) in cases.into_iter().filter(|(case, ..)| bench.wants(case)) {
        let rejoin = Rejoin { logs: bench.size(20, 2), is_wiped, read_delay };
        let build = bench.build();
        let outcome = block_on(rejoin.run(|launch| build.configure(launch)));
        let mut row =
            Row::new(build.name).with("transfers", outcome.transfers as f64).with("catch-up ms", ms(outcome.duration));
        for (node, longest) in outcome.longest_writes.into_iter().enumerate() {
            row.add(&format!("longest write at node {node} ms"), ms(longest));
        }
        bench.report.add(case, vec![row]);
    }
}
