//! More and more keys: measures reads, memory, disk space, and how fast a node starts after a kill.

use std::time::Instant;

use anyhow::{Context, Result};

use crate::bench::Bench;
use crate::load::{Amount, Keys, Pace};
use crate::report::{Row, mb};
use crate::systems::Shape;
use crate::systems::causeway::{Node, read};
use crate::usage::until_idle;

const CLIENTS: usize = 64;

pub(super) fn run_all(bench: &Bench) -> Result<()> {
    // Begins with 10,000 keys, unless the options ask for fewer.
    let least = bench.options.keys.min(10_000);
    let sizes = (0..).map(|power| least * 10u64.pow(power)).take_while(|keys| *keys <= bench.options.keys);
    let (alike, popular) = sizes.map(|keys| measure(bench, keys)).collect::<Result<_>>()?;
    bench.report.add("keys of 64 bytes with values of 32, all read alike", alike);
    bench.report.add("the same, popular ones read (zipf 0.99)", popular);
    Ok(())
}

/// Measures a node with this many keys. The second row is for reads of popular keys.
fn measure(bench: &Bench, keys: u64) -> Result<(Row, Row)> {
    eprintln!("{keys} keys");
    let shape = Shape { keys, key_bytes: 64, value_bytes: 32 };
    let launch = bench.launch()?;
    let mut node = launch.start()?;
    let mut row = Row::new(&format!("{keys} keys")).with("filled at keys/s", keys as f64 / node.fill(shape)?.seconds);
    add_memory("filled", &node, &mut row)?;
    for _ in 0..bench.options.rounds {
        // Dropping the node kills its process.
        drop(node);
        let began = Instant::now();
        node = launch.start()?;
        row.add("start ms", began.elapsed().as_secs_f64() * 1e3);
    }
    node.expect_keys(keys).context("after a kill")?;
    row.add("disk MB", mb(node.disk()?.all));
    until_idle(&[node.process.id()])?;
    let mut popular = Row::new(&row.system);
    for (choice, row) in [(shape.uniform(), &mut row), (Keys::zipf(keys, 0.99), &mut popular)] {
        let load = node.http([read(shape, choice)]);
        for _ in 0..bench.options.rounds {
            load.measure(CLIENTS, Pace::Closed, Amount::Time(bench.slice()), row)?;
        }
        add_memory("read", &node, row)?;
    }
    Ok((row, popular))
}

fn add_memory(when: &str, node: &Node, row: &mut Row) -> Result<()> {
    let memory = node.memory()?;
    row.add(&format!("{when}: RssAnon MB"), mb(memory.anonymous));
    row.add(&format!("{when}: RSS MB"), mb(memory.resident));
    Ok(())
}
