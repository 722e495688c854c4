//! Publish and subscribe: the deliveries of one server, beside Redis and Valkey; and the delay of a message in a cluster.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::nodes::NODES;
use super::resp::start_node;
use crate::bench::Bench;
use crate::comparison::settle;
use crate::load::histogram;
use crate::process::{free_ports, own_cpu_seconds};
use crate::report::Row;
use crate::systems::causeway::Launch;
use crate::systems::cluster::Cluster;
use crate::systems::redis::{self, connect, encode};
use crate::systems::{Shape, System};
use crate::usage::Usage;

const PAYLOAD_BYTES: usize = 64;
/// The pause between two measurements of the delay.
const PAUSE: Duration = Duration::from_millis(2);

/// Publishers and subscribers of one channel. Each publisher sends one message in each *wave*.
struct Channel {
    publishers: Vec<TcpStream>,
    subscribers: Vec<TcpStream>,
    command: String,
    /// The reply to the command.
    reply: String,
    /// What a subscriber receives of a wave.
    wave: String,
}

impl Channel {
    /// Takes a port and a number of connections for each side. Each call needs another name.
    fn open(name: &str, (from, publishers): (u16, usize), (to, subscribers): (u16, usize)) -> Result<Self> {
        let subscribe = |_| {
            let mut stream = connect(to)?;
            stream.write_all(encode(&format!("SUBSCRIBE {name}")).as_bytes())?;
            expect(&mut stream, &format!("*3\r\n$9\r\nsubscribe\r\n${}\r\n{name}\r\n:1\r\n", name.len()))?;
            Ok(stream)
        };
        let payload = "m".repeat(PAYLOAD_BYTES);
        Ok(Self {
            publishers: (0..publishers).map(|_| connect(from)).collect::<Result<_>>()?,
            subscribers: (0..subscribers).map(subscribe).collect::<Result<_>>()?,
            command: encode(&format!("PUBLISH {name} {payload}")),
            reply: format!(":{}\r\n", if from == to { subscribers } else { 0 }),
            wave: encode(&format!("message {name} {payload}")).repeat(publishers),
        })
    }

    fn publish(&mut self) -> Result<()> {
        Ok(self.publishers.iter_mut().try_for_each(|stream| stream.write_all(self.command.as_bytes()))?)
    }

    fn read_replies(&mut self) -> Result<()> {
        self.publishers.iter_mut().try_for_each(|stream| expect(stream, &self.reply))
    }

    fn read_messages(&mut self) -> Result<()> {
        self.subscribers.iter_mut().try_for_each(|stream| expect(stream, &self.wave))
    }
}

fn expect(stream: &mut TcpStream, expected: &str) -> Result<()> {
    let mut received = vec![0; expected.len()];
    stream.read_exact(&mut received).with_context(|| format!("waiting for {expected:.80?}"))?;
    ensure!(received == expected.as_bytes(), "{:.80} instead of {expected:.80?}", received.escape_ascii().to_string());
    Ok(())
}

pub(super) fn run_all(bench: &mut Bench) -> Result<()> {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    compare_deliveries(bench)?;
    measure_delays(bench)
}

fn compare_deliveries(bench: &mut Bench) -> Result<()> {
    let mut systems = vec![start_node("causeway", &bench.directory()?, &bench.options.binary)?];
    systems.extend(redis::start_all(&bench.directory()?, Shape::of(100))?);
    let subscribers = bench.size(1_000, 20) as usize;
    for publishers in [1, 64] {
        let case = format!("deliveries to {subscribers} subscribers from {publishers} publishers");
        if !bench.wants(&case) {
            continue;
        }
        let mut rows: Vec<_> = systems.iter().map(|system| Row::new(system.name)).collect();
        for round in 0..bench.options.rounds {
            for (system, row) in systems.iter().zip(&mut rows) {
                let (name, port) = (format!("news:{publishers}:{round}"), system.ports[0]);
                let channel = Channel::open(&name, (port, publishers), (port, subscribers))?;
                deliver(system, channel, bench.slice(), row).with_context(|| format!("{} in {case}", system.name))?;
                settle(bench, &system.ids())?;
            }
        }
        bench.report.compare(&case, rows);
    }
    Ok(())
}

/// Adds one round to a row. The server works on the next wave while the subscribers read, so none falls far behind.
fn deliver(system: &System, mut channel: Channel, time: Duration, row: &mut Row) -> Result<()> {
    let (before, own, began) = (Usage::of(&system.ids())?, own_cpu_seconds()?, Instant::now());
    let (mut deliveries, mut is_last) = (0, false);
    channel.publish()?;
    while !is_last {
        channel.read_replies()?;
        is_last = began.elapsed() >= time;
        if !is_last {
            channel.publish()?;
        }
        channel.read_messages()?;
        deliveries += channel.publishers.len() * channel.subscribers.len();
    }
    row.add("ops/s", deliveries as f64 / began.elapsed().as_secs_f64());
    Usage::of(&system.ids())?.report(&before, deliveries as u64, row);
    row.add("load's CPU µs/op", (own_cpu_seconds()? - own) * 1e6 / deliveries as f64);
    Ok(())
}

fn measure_delays(bench: &mut Bench) -> Result<()> {
    let case = format!("delay from PUBLISH to a subscriber, in a cluster of {NODES}");
    if !bench.wants(&case) {
        return Ok(());
    }
    // The nodes may choose some of these for HTTP.
    let free = free_ports(2 * NODES)?;
    let port_of =
        |launch: &Launch| Vec::from_iter(free.iter().copied().filter(|port| !launch.ports.contains(port)))[launch.id];
    let cluster = Cluster::start_with(&bench.directory()?, NODES, &bench.options.binary, |launch| {
        let address = format!("127.0.0.1:{}", port_of(&launch));
        launch.with("CAUSEWAY_REDIS_LISTEN", &address)
    })?;
    let mut rows = vec![Row::new("at the same node"), Row::new("at another node")];
    for round in 0..bench.options.rounds {
        for (launch, row) in cluster.launches.iter().zip(&mut rows) {
            let name = format!("news:{}:{round}", launch.id);
            let channel = Channel::open(&name, (port_of(&cluster.launches[0]), 1), (port_of(launch), 1))?;
            probe(channel, bench.slice(), row)?;
            cluster.settle()?;
        }
    }
    bench.report.add(&case, rows);
    Ok(())
}

/// Adds one round to a row.
fn probe(mut channel: Channel, time: Duration, row: &mut Row) -> Result<()> {
    let (mut delays, began) = (histogram(), Instant::now());
    while began.elapsed() < time {
        let sent = Instant::now();
        channel.publish()?;
        channel.read_messages()?;
        delays.saturating_record(sent.elapsed().as_nanos() as u64);
        channel.read_replies()?;
        thread::sleep(PAUSE);
    }
    for (metric, quantile) in [("p50 ms", 0.5), ("p99 ms", 0.99)] {
        row.add(metric, delays.value_at_quantile(quantile) as f64 / 1e6);
    }
    row.add("messages", delays.len() as f64);
    Ok(())
}
