//! The traffic between two nodes, and what compression gains on a narrow link and costs on a fast one.

use std::thread;
use std::time::{Duration, Instant};

use causeway_testkit::redis::{Client, LAYOUT, encode_words, write_sessions};

use crate::bench::Bench;
use crate::servers::{NODES, RespCluster};
use crate::waiting::{block_on, total_cpu_time, until_included, until_replicated};

const DELAY: Duration = Duration::from_millis(20);
const BITS_PER_SECOND: u32 = 10_000_000;

pub(super) fn run(bench: &Bench) {
    traffic(bench);
    backlog(bench);
    let sessions = bench.size(30_000, 300) as usize;
    on_loopback(bench, "sessions on loopback", sessions, write_sessions);
    on_loopback(bench, "random values of 1 KiB on loopback", sessions, write_random);
}

fn clusters(
    bench: &Bench,
    delay: Duration,
    settings: &[(&str, &str)],
) -> impl Iterator<Item = (&'static str, RespCluster)> {
    bench.builds().map(move |build| (build.name, RespCluster::start(&build, delay, settings)))
}

/// Returns the bytes that the nodes 0 and 2 have exchanged.
fn bytes(nodes: &RespCluster) -> f64 {
    [(0, 2), (2, 0)]
        .iter()
        .map(|ends| &nodes.cluster.links[ends])
        .map(|link| (link.request_bytes() + link.answer_bytes()) as f64)
        .sum()
}

fn traffic(bench: &Bench) {
    for (case, settings) in [("traffic of one link", &[][..]), ("traffic of one link, with ordered databases", &LAYOUT)]
    {
        bench.compare(case, clusters(bench, DELAY, settings), |nodes, row| {
            let before = bytes(nodes);
            thread::sleep(bench.round_time());
            let idle = (bytes(nodes) - before) / bench.round_time().as_secs_f64();
            row.add("idle bytes/s", idle);
            let mut client = Client::connect(nodes.target.ports[0]);
            let began = Instant::now();
            let before = bytes(nodes);
            let writes = bench.size(50, 2);
            (0..writes).for_each(|_| drop(client.call("SET key value; WAIT 2 0")));
            row.add(
                "bytes of a lone write",
                (bytes(nodes) - before - idle * began.elapsed().as_secs_f64()) / writes as f64,
            );
        });
    }
}

fn backlog(bench: &Bench) {
    let sessions = bench.size(50_000, 500) as usize;
    bench.compare(
        &format!("a backlog of {sessions} sessions at 10 Mbit/s"),
        clusters(bench, DELAY, &[]),
        |nodes, row| {
            let cluster = &nodes.cluster;
            cluster.cut_all();
            write_sessions(&mut Client::connect(nodes.target.ports[0]), sessions);
            let context = block_on(cluster.api(0).set("last", "v")).context();
            let before = bytes(nodes);
            let began = Instant::now();
            for link in [(0, 2), (2, 0)].map(|ends| &cluster.links[&ends]) {
                link.narrow(BITS_PER_SECOND);
                link.heal();
            }
            until_included(cluster.api(2), &context);
            row.add("ops/s", sessions as f64 / began.elapsed().as_secs_f64());
            row.add("bytes a session", (bytes(nodes) - before) / sessions as f64);
        },
    );
}

fn write_random(client: &mut Client, count: usize) {
    let command = |_| {
        let mut value = vec![0; 1 << 10];
        value.chunks_mut(8).for_each(|part| part.copy_from_slice(&fastrand::u64(..).to_le_bytes()));
        encode_words([b"SET".to_vec(), fastrand::u64(..).to_string().into_bytes(), value].into_iter())
    };
    for _ in 0..count / 100 {
        client.send(&Vec::from_iter((0..100).map(command)).concat());
        (0..100).for_each(|_| assert_eq!(client.reply(), "+OK"));
    }
}

/// Measures a cluster without a delay between its nodes. At each node, `write` makes `writes` writes with one client.
fn on_loopback(bench: &Bench, case: &str, writes: usize, write: fn(&mut Client, usize)) {
    bench.compare(case, clusters(bench, Duration::ZERO, &[]), |nodes, row| {
        let before = total_cpu_time(&nodes.target.processes);
        let began = Instant::now();
        thread::scope(|scope| {
            for port in &nodes.target.ports {
                scope.spawn(|| write(&mut Client::connect(*port), writes));
            }
        });
        until_replicated(&nodes.cluster.nodes);
        row.add("ops/s", (NODES * writes) as f64 / began.elapsed().as_secs_f64());
        row.add_cpu_time(total_cpu_time(&nodes.target.processes) - before, (NODES * writes) as u64);
        bench.settle(&nodes.target);
    });
}
