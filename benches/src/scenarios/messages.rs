//! Publish and subscribe: the deliveries of one server, beside Redis and Valkey; and the delay of a message in a cluster.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::bench::Bench;
use crate::load::histogram;
use crate::report::Row;
use crate::resp_client::encode;
use crate::systems::cluster::{Cluster, NODES};
use crate::systems::{System, redis};
use crate::usage::Usage;

const PAYLOAD_BYTES: usize = 64;
/// The pause between two measurements of the delay.
const PAUSE: Duration = Duration::from_millis(2);

/// Each channel has another name, because a server may still count the subscribers of the last one.
static NEXT_CHANNEL: AtomicU64 = AtomicU64::new(0);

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
    /// Takes a port and a number of connections for each side.
    fn open((from, publishers): (u16, usize), (to, subscribers): (u16, usize)) -> Result<Self> {
        let name = format!("news:{}", NEXT_CHANNEL.fetch_add(1, Ordering::Relaxed));
        let subscribe = |_| {
            let mut stream = redis::connect(to)?.into_stream();
            stream.write_all(encode(&format!("SUBSCRIBE {name}")).as_bytes())?;
            expect(&mut stream, &format!("*3\r\n$9\r\nsubscribe\r\n${}\r\n{name}\r\n:1\r\n", name.len()))?;
            Ok(stream)
        };
        let payload = "m".repeat(PAYLOAD_BYTES);
        Ok(Self {
            publishers: (0..publishers).map(|_| Ok(redis::connect(from)?.into_stream())).collect::<Result<_>>()?,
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

pub(super) fn run_all(bench: &Bench) -> Result<()> {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    compare_deliveries(bench)?;
    measure_delays(bench)
}

fn compare_deliveries(bench: &Bench) -> Result<()> {
    let mut systems = vec![bench.launch()?.with_redis().start()?.into_redis()];
    systems.extend(redis::start_all(&["redis", "valkey"], &bench.directory()?)?);
    let subscribers = bench.size(1_000, 20) as usize;
    for publishers in [1, 64] {
        let case = format!("deliveries to {subscribers} subscribers from {publishers} publishers");
        bench.compare(&case, systems.iter().map(|system| (system.name, system)), |system, row| {
            let channel = Channel::open((system.ports[0], publishers), (system.ports[0], subscribers))?;
            deliver(system, channel, bench.slice(), row)?;
            bench.settle(&system.ids())
        })?;
    }
    Ok(())
}

/// Adds one round to a row. The server works on the next wave while the subscribers read, so none falls far behind.
fn deliver(system: &System, mut channel: Channel, time: Duration, row: &mut Row) -> Result<()> {
    let before = Usage::of(&system.ids())?;
    let began = Instant::now();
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
    before.report_growth(deliveries as u64, row)
}

fn measure_delays(bench: &Bench) -> Result<()> {
    let case = format!("delay from PUBLISH to a subscriber, in a cluster of {NODES}");
    if !bench.wants(&case) {
        return Ok(());
    }
    let cluster = Cluster::start(bench.launch()?.with_redis(), NODES)?;
    let rows = bench.in_turns([("at the same node", 0), ("at another node", 1)], |id, row| {
        let channel = Channel::open((cluster.nodes[0].redis_port, 1), (cluster.nodes[*id].redis_port, 1))?;
        probe(channel, bench.slice(), row)?;
        cluster.settle()
    })?;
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
    row.add_quantiles("", &delays);
    row.add("messages", delays.len() as f64);
    Ok(())
}
