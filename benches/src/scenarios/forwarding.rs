//! Ordered databases: their round trips beside Valkey at one of three sites, and their throughput beside local databases.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

use causeway_testkit::Link;

use crate::bench::Bench;
use crate::load::{Pace, Request, Shape, Target};
use crate::report::{Row, median, ms};
use crate::servers::{NODES, RespCluster, durable_valkey, valkey_target};
use crate::waiting::block_on;

pub(super) const DELAY: Duration = Duration::from_millis(20);
const PIPELINE: usize = 16;
const KEYS: u64 = 1_000;
/// All clients use database 0.
pub(super) const ORDERED: &str = "CAUSEWAY_REDIS_ORDERED";

pub(super) fn run(bench: &Bench) {
    with_delay(bench, Shape::of(KEYS));
    without_delay(bench, Shape::of(KEYS));
}

fn with_delay(bench: &Bench, shape: Shape) {
    let round_trip_ms = round_trip_ms();
    bench.report.add("the link", vec![Row::new("idle").with("round trip ms", round_trip_ms)]);
    let ordered = RespCluster::start(&bench.build(), DELAY, &[(ORDERED, "0")]);
    let primary = ordered.primary();
    let valkey = durable_valkey();
    let link = block_on(Link::distant(valkey.port, DELAY));
    let mut targets = Vec::from(ordered_targets(&ordered, primary));
    targets.push(Target { ports: vec![link.port], ..valkey_target(&valkey).named("valkey, elsewhere") });
    targets.push(valkey_target(&valkey).named("valkey, at its site"));
    let comparison = Comparison { bench, targets, time: bench.round_time() / 5, round_trip_ms: Some(round_trip_ms) };
    for (name, request) in [("SET", shape.set()), ("pipelines of 16", shape.pipeline_of_sets(PIPELINE))] {
        for clients in [1, 64] {
            comparison.run(name, std::slice::from_ref(&request), clients);
        }
    }
    comparison.run("GET", &[shape.get()], 1);
    comparison.run("90 % reads", &[vec![shape.get(); 9], vec![shape.set()]].concat(), 64);
    assert_eq!(ordered.primary(), primary, "the primary has changed");
}

fn without_delay(bench: &Bench, shape: Shape) {
    let local = RespCluster::start(&bench.build().named("local"), Duration::ZERO, &[(ORDERED, "1")]);
    let plain_build = bench.baseline().unwrap_or(bench.build().named("without the setting"));
    let plain = RespCluster::start(&plain_build, Duration::ZERO, &[]);
    let ordered = RespCluster::start(&bench.build(), Duration::ZERO, &[(ORDERED, "0")]);
    let primary = ordered.primary();
    let targets = [[local.at(0), plain.at(0)], ordered_targets(&ordered, primary)].concat();
    let comparison = Comparison { bench, targets, time: bench.round_time() / 3, round_trip_ms: None };
    comparison.run("SET", &[shape.set()], 64);
    comparison.run("pipelines of 16", &[shape.pipeline_of_sets(PIPELINE)], 64);
    comparison.run("GET", &[shape.get()], 64);
    assert_eq!(ordered.primary(), primary, "the primary has changed");
}

fn ordered_targets(nodes: &RespCluster, primary: usize) -> [Target; 2] {
    [nodes.at((primary + 1) % NODES).named("ordered, elsewhere"), nodes.at(primary).named("ordered, at the primary")]
}

/// Measures the median round trip of one byte through an idle link.
pub(super) fn round_trip_ms() -> f64 {
    let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
    let link = block_on(Link::distant(listener.local_addr().unwrap().port(), DELAY));
    let near = TcpStream::connect(("127.0.0.1", link.port)).unwrap();
    let (far, _) = listener.accept().unwrap();
    let round_trip = |_| {
        let began = Instant::now();
        for (mut sender, mut receiver) in [(&near, &far), (&far, &near)] {
            sender.write_all(&[0]).unwrap();
            receiver.read_exact(&mut [0]).unwrap();
        }
        ms(began.elapsed())
    };
    median(&Vec::from_iter((0..15).map(round_trip))).unwrap()
}

struct Comparison<'a> {
    bench: &'a Bench,
    /// Each system as the clients of one site reach it.
    targets: Vec<Target>,
    /// The length of one measurement.
    time: Duration,
    /// `None` if the sites have no delay between them.
    round_trip_ms: Option<f64>,
}

impl Comparison<'_> {
    fn run(&self, name: &str, requests: &[Request], clients: usize) {
        let link = if self.round_trip_ms.is_some() { "with delay" } else { "without delay" };
        let noun = if clients == 1 { "client" } else { "clients" };
        let case = format!("{name} by {clients} {noun} {link}");
        if self.bench.wants(&case) {
            self.targets.iter().for_each(|target| target.fill_strings(Shape::of(KEYS)));
        }
        let loads = self.targets.iter().map(|target| (target.name, target.load(requests)));
        self.bench.compare(&case, loads, |load, row| {
            load.run(clients, Pace::For(self.time / 10));
            let outcome = load.measure(clients, self.time, row);
            if let Some(round_trip_ms) = self.round_trip_ms {
                let mean_ms = outcome.latencies_ms.iter().sum::<f64>() / outcome.requests() as f64;
                row.add("round trips", mean_ms / round_trip_ms);
            }
            self.bench.settle(&load.target);
        });
    }
}
