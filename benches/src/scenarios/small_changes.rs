//! Commands that change little or nothing: their CPU time, and the bytes that they write, beside Valkey and Kvrocks.

use causeway_testkit::usage::written_bytes;

use crate::bench::Bench;
use crate::compared::ComparedSystem;
use crate::load::{KEY, Keys, Pace, Request, batch};

/// The commands take turns at this many keys.
const KEYS: u64 = 20;

pub(super) fn run(bench: &Bench) {
    let systems = ComparedSystem::start_all(bench);
    // `fill` is a command and the number of its keys or elements. It runs before each round, because `APPEND` makes a string grow.
    let compare = |case: &str, (fill, count): (&str, u64), commands: &[String]| {
        let requests = Vec::from_iter(commands.iter().map(|command| Request::resp(command, Keys::Uniform(KEYS))));
        let loads = systems.iter().map(ComparedSystem::target).map(|target| (target.name, target.load(&*requests)));
        bench.compare(case, loads, |load, row| {
            load.target.fill(fill, count).expect(load.target.name);
            load.run(1, Pace::For(bench.round_time() / 10));
            let written = || written_bytes(load.target.processes[0]).unwrap();
            let before = written();
            let requests = load.measure(1, bench.round_time(), row).requests();
            row.add("written bytes/op", (written() - before) as f64 / requests as f64);
            bench.settle(&load.target);
        });
    };
    for factor in [1, 10] {
        let last_bit = 800_000 * factor - 1;
        // Each bit is set and cleared at random, because Valkey writes nothing if it stays the same.
        let flips = [0, 1].map(|bit| format!("SETBIT bits{factor}:{KEY} {last_bit} {bit}"));
        compare(&format!("SETBIT in {} KB", 100 * factor), (&flips[1], KEYS), &flips);

        let text = format!("SET text:{KEY} {}", "v".repeat(10_000 * factor));
        compare(&format!("APPEND to {} KB", 10 * factor), (&text, KEYS), &[format!("APPEND text:{KEY} v")]);

        let elements = 1_000 * factor as u64;
        let known = [format!("PFADD visitors{factor} {KEY}")];
        let fill = batch(&format!("PFADD visitors{factor}"), KEY);
        compare(&format!("PFADD of a known element among {elements}"), (&fill, elements), &known);

        let message = [format!("PUBLISH news {}", "v".repeat(100 * factor))];
        compare(&format!("PUBLISH of {} bytes", 100 * factor), ("PING", 1), &message);
    }
}
