//! Values that come and expire under a steady load: measures what they leave behind in memory, on disk and in listings.
//!
//! One node gets 2,000 writes a second, each of another key. A million take 500 s; with the time to live and the grace
//! period, the last is removed within ten minutes of the first write. The expiring keys sort before the permanent ones, so
//! a listing must pass all that remains of them.

use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::bench::{Bench, fill};
use crate::client;
use crate::comparison::{Contender, measure};
use crate::load::{Amount, KEY, Keys, Pace, Request, Right, Template};
use crate::process::{PATIENCE, memory, until_idle};
use crate::report::Row;
use crate::systems::Shape;
use crate::systems::causeway::{DiskUsage, Launch, Node, workload};

const WRITES_A_SECOND: f64 = 2_000.0;
const CLIENTS: usize = 64;
const PREFIX: &str = "expiring/";
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
const ROW_INTERVAL_SECONDS: u64 = 50;
const COLUMNS: [&str; 4] = ["stored keys", "RssAnon MB", "disk: keys MB", "disk: log MB"];

pub(super) fn run_all(bench: &mut Bench) -> Result<()> {
    let permanent = Shape::of(bench.size(100_000, 1_000));
    let launch = Launch::alone(&bench.directory()?)?;
    let node = launch.start(&bench.options.binary)?;
    fill(&node, permanent)?;
    until_idle(&[node.process.id()])?;
    let mut monitor =
        Monitor { node: &node, data: launch.data(), began: Instant::now(), peak: [0.0; 4], timeline: Vec::new() };
    let mut stages = vec![monitor.stage("before")?];

    let ttl = Duration::from_millis(bench.size(30_000, 100));
    let (load, values) = (load(&node, permanent, ttl), bench.options.ops);
    let mut writes = Row::new("writes");
    thread::scope(|scope| {
        let writing =
            scope.spawn(|| measure(&load, CLIENTS, Pace::Open(WRITES_A_SECOND), Amount::Requests(values), &mut writes));
        monitor.until(|| Ok(writing.is_finished()))?;
        writing.join().ok().context("the load generator panicked")?
    })?;
    let all_hidden = Instant::now() + ttl + SAMPLE_INTERVAL;
    monitor.until(|| Ok(Instant::now() > all_hidden))?;
    stages.push(monitor.stage("all expired")?);

    // The grace period is at least a minute: too long for a smoke test.
    if !bench.options.smoke {
        monitor.until(|| {
            ensure!(all_hidden.elapsed() < PATIENCE, "removal is too slow: {} keys are stored", node.keys()?);
            Ok(node.keys()? == permanent.keys)
        })?;
        until_idle(&[node.process.id()])?;
        stages.push(monitor.stage("all removed")?);
    }
    monitor.timeline.push(row("peak", monitor.peak));
    bench.report.add(&format!("{values} values with a ttl of {ttl:?}, 2,000 a second"), vec![writes]);
    bench.report.add("the node over time", monitor.timeline);
    bench.report.add("before and after, with a listing of the first 100 keys", stages);
    Ok(())
}

fn load(node: &Node, shape: Shape, ttl: Duration) -> Contender {
    let body = json!({"values": {format!("{PREFIX}{KEY}"): shape.value()}, "ttl": ttl.as_secs_f64()});
    let template = Template::http("PATCH", "/set", &body.to_string());
    let request = Request { share: 1, template, keys: Keys::fresh(0), right: Right { status: 200, body: None } };
    Contender::new("", vec![node.process.id()], workload(&[node.port], vec![request]))
}

/// Samples the [`COLUMNS`] of a node.
struct Monitor<'a> {
    node: &'a Node,
    data: PathBuf,
    began: Instant,
    peak: [f64; 4],
    timeline: Vec<Row>,
}

impl Monitor<'_> {
    fn sample(&mut self) -> Result<[f64; 4]> {
        let DiskUsage { keys, log } = DiskUsage::of(&self.data)?;
        let memory = memory(self.node.process.id())?.anonymous;
        let sample = [self.node.keys()? as f64, memory as f64 / 1e6, keys as f64 / 1e6, log as f64 / 1e6];
        self.peak = std::array::from_fn(|column| self.peak[column].max(sample[column]));
        Ok(sample)
    }

    /// Takes samples until a condition holds.
    fn until(&mut self, is_done: impl Fn() -> Result<bool>) -> Result<()> {
        while !is_done()? {
            let (sample, seconds) = (self.sample()?, self.began.elapsed().as_secs());
            if seconds >= self.timeline.len() as u64 * ROW_INTERVAL_SECONDS {
                self.timeline.push(row(&format!("{seconds} s"), sample));
            }
            thread::sleep(SAMPLE_INTERVAL);
        }
        Ok(())
    }

    /// Takes a sample and measures listings, while only permanent keys are live.
    fn stage(&mut self, name: &str) -> Result<Row> {
        let mut row = row(name, self.sample()?).with("at s", self.began.elapsed().as_secs_f64());
        for _ in 0..9 {
            let began = Instant::now();
            list_permanent_keys(self.node.port)?;
            row.add("listing ms", began.elapsed().as_secs_f64() * 1e3);
        }
        Ok(row)
    }
}

/// Reads pages until one has keys.
fn list_permanent_keys(port: u16) -> Result<()> {
    let mut page = client::json(port, "/keys")?;
    loop {
        if let Some(first) = page["keys"][0]["key"].as_str() {
            ensure!(!first.starts_with(PREFIX), "{first} has expired, but is listed");
            return Ok(());
        }
        let next = page["next"].as_str().context("the permanent keys are not listed")?;
        page = client::json(port, &format!("/keys?after={next}"))?;
    }
}

fn row(name: &str, sample: [f64; 4]) -> Row {
    COLUMNS.into_iter().zip(sample).fold(Row::new(name), |row, (column, value)| row.with(column, value))
}
