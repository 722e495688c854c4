//! What restarts cost numbers. Each process that adds to a counter or a score leaves a part in its record.

use anyhow::Result;

use crate::bench::Bench;
use crate::comparison::{Contender, side_by_side};
use crate::load::{KEY, Keys};
use crate::systems::causeway::Launch;
use crate::systems::redis;

const PLAYERS: u64 = 100;

pub(super) fn run_all(bench: &mut Bench) -> Result<()> {
    let (launch, port) = Launch::alone(&bench.directory()?)?.with_redis_port()?;
    let add = |age: &str| {
        redis::fill(port, &format!("ZINCRBY {age}-board 1 {KEY}"), PLAYERS)?;
        redis::call(port, &format!("INCR {age}-counter"))
    };
    let restarts = bench.size(300, 3);
    for _ in 0..restarts {
        let node = launch.start(&bench.options.binary)?;
        add("old")?;
        node.process.stop()?;
    }
    let node = launch.start(&bench.options.binary)?;
    add("new")?;
    redis::expect_number(port, &format!("ZCOUNT old-board {restarts} {restarts}"), PLAYERS)?;
    let commands = [
        ("the top 100", "ZREVRANGE @-board 0 99 WITHSCORES".to_owned()),
        ("ZINCRBY", format!("ZINCRBY @-board 1 {KEY}")),
        ("INCR", "INCR @-counter".to_owned()),
    ];
    for (name, command) in commands {
        let contenders = ["old", "new"].map(|age| {
            let requests = vec![redis::request(&command.replace('@', age), Keys::Uniform(PLAYERS))];
            Contender::new(age, vec![node.process.id()], redis::workload(port, requests))
        });
        side_by_side(bench, &format!("{name} after {restarts} restarts"), 64, &contenders)?;
    }
    redis::expect_number(port, "ZCARD old-board", PLAYERS)
}
