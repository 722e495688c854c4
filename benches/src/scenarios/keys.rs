//! More and more keys: measures reads, memory, disk space, and how fast a node starts after a kill.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Instant;

use causeway_testkit::usage::memory;
use causeway_testkit::{Process, tree};

use crate::bench::Bench;
use crate::load::{Keys, Shape};
use crate::report::{Row, ms};
use crate::servers::{fill_node, http_target};
use crate::waiting::{block_on, until_idle};

const CLIENTS: usize = 64;

pub(super) fn run(bench: &Bench) {
    // Begins with 10,000 keys, unless the options ask for fewer.
    let least = bench.options.keys.min(10_000);
    let sizes = (0..10).map(|power| least * 10u64.pow(power)).take_while(|keys| *keys <= bench.options.keys);
    let (alike, popular) = sizes.map(|keys| measure(bench, keys)).unzip();
    bench.report.add("keys of 64 bytes with values of 32, all read alike", alike);
    bench.report.add("the same, popular ones read (zipf 0.99)", popular);
}

/// Measures a node with this many keys. The second row is for reads of popular keys.
fn measure(bench: &Bench, keys: u64) -> (Row, Row) {
    eprintln!("measuring {keys} keys");
    let shape = Shape { key_bytes: 64, ..Shape::of(keys) };
    let launch = bench.build().launch();
    let mut node = block_on(launch.start_ready());
    let mut row = Row::new(&format!("{keys} keys"));
    let mut popular = row.clone();
    row.add("filled at keys/s", keys as f64 / fill_node(&node, shape));
    add_memory("filled", &node, &mut row);
    for _ in 0..bench.options.rounds {
        node.kill();
        let began = Instant::now();
        node = block_on(launch.start_ready());
        row.add("start ms", ms(began.elapsed()));
    }
    assert_eq!(block_on(node.api.status())["keys"], keys, "the keys after a kill");
    row.add("disk MB", mb(disk_bytes(&launch.data_dir(0))));
    until_idle(&[node.id()]);
    for (choice, row) in [(shape.uniform(), &mut row), (Keys::zipf(keys, 0.99), &mut popular)] {
        let load = http_target("causeway", &node).load([shape.http_read(choice)]);
        for _ in 0..bench.options.rounds {
            load.measure(CLIENTS, bench.round_time(), row);
        }
        add_memory("read", &node, row);
    }
    (row, popular)
}

fn add_memory(when: &str, node: &Process, row: &mut Row) {
    let memory = memory(node.id()).unwrap();
    row.add(&format!("{when}: RssAnon MB"), mb(memory.anonymous));
    row.add(&format!("{when}: RSS MB"), mb(memory.resident));
}

/// Returns the disk space of all files below a directory. Files that disappear meanwhile don't count.
fn disk_bytes(directory: &Path) -> u64 {
    let files = tree(directory).into_iter().filter_map(|path| path.metadata().ok()).filter(|file| file.is_file());
    files.map(|file| file.blocks() * 512).sum()
}

fn mb(bytes: u64) -> f64 {
    bytes as f64 / 1e6
}
