//! Values that come and expire under a steady load: measures what they leave behind in memory, on disk and in listings.
//!
//! One node gets 2,000 writes a second, each of another key. A million take 500 s; with the time to live and the grace
//! period, the last is removed within ten minutes of the first write. The expiring keys sort before the permanent ones, so
//! a listing must pass all that remains of them.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::bench::Bench;
use crate::client;
use crate::load::{Amount, KEY, Keys, Pace, Request};
use crate::report::{Row, mb};
use crate::systems::Shape;
use crate::systems::causeway::Node;
use crate::usage::until_idle;
use crate::waiting::{sampling, until};

const WRITES_A_SECOND: f64 = 2_000.0;
const CLIENTS: usize = 64;
const PREFIX: &str = "expiring/";
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
const ROW_INTERVAL_SECONDS: u64 = 50;
const COLUMNS: [&str; 4] = ["stored keys", "RssAnon MB", "disk: keys MB", "disk: log MB"];

pub(super) fn run_all(bench: &Bench) -> Result<()> {
    let permanent = Shape::of(bench.size(100_000, 1_000));
    let node = bench.launch()?.start_filled(permanent)?;
    until_idle(&[node.process.id()])?;
    let began = Instant::now();
    let mut stages = vec![stage("before", &node, began)?];

    let ttl = Duration::from_millis(bench.size(30_000, 100));
    let body = json!({"values": {format!("{PREFIX}{KEY}"): permanent.value()}, "ttl": ttl.as_secs_f64()});
    let load = node.http([Request::new(&client::request("PATCH", "/set", "", &body.to_string()), Keys::fresh(0))]);
    let values = bench.options.ops;
    let mut writes = Row::new("writes");
    let come_and_go = || {
        load.measure(CLIENTS, Pace::Open(WRITES_A_SECOND), Amount::Requests(values), &mut writes)?;
        thread::sleep(ttl + SAMPLE_INTERVAL);
        stages.push(stage("all expired", &node, began)?);
        // The grace period is at least a minute: too long for a smoke test.
        if !bench.options.smoke {
            until("the values are removed", SAMPLE_INTERVAL, || node.expect_keys(permanent.keys))?;
            until_idle(&load.processes)?;
            stages.push(stage("all removed", &node, began)?);
        }
        Ok(())
    };
    let (samples, ()) = sampling(SAMPLE_INTERVAL, || Ok((began.elapsed().as_secs(), sample(&node)?)), come_and_go)?;
    bench.report.add(&format!("{values} values with a ttl of {ttl:?}, 2,000 a second"), vec![writes]);
    bench.report.add("the node over time", timeline(&samples));
    bench.report.add("before and after, with a listing of the first 100 keys", stages);
    Ok(())
}

/// Samples the [`COLUMNS`] of a node.
fn sample(node: &Node) -> Result<[f64; 4]> {
    let disk = node.disk()?;
    Ok([node.keys()? as f64, mb(node.memory()?.anonymous), mb(disk.keys), mb(disk.log)])
}

/// Takes samples with their times in seconds. Returns a row for each interval, and one with the peaks.
fn timeline(samples: &[(u64, [f64; 4])]) -> Vec<Row> {
    let intervals = samples.chunk_by(|a, b| a.0 / ROW_INTERVAL_SECONDS == b.0 / ROW_INTERVAL_SECONDS);
    let rows = intervals.map(|interval| interval[0]).map(|(seconds, sample)| row(&format!("{seconds} s"), sample));
    let peak = std::array::from_fn(|column| samples.iter().map(|(_, sample)| sample[column]).fold(0.0, f64::max));
    rows.chain([row("peak", peak)]).collect()
}

/// Takes a sample and measures listings, while only permanent keys are live.
fn stage(name: &str, node: &Node, scenario_began: Instant) -> Result<Row> {
    let mut row = row(name, sample(node)?).with("at s", scenario_began.elapsed().as_secs_f64());
    for _ in 0..9 {
        let began = Instant::now();
        list_permanent_keys(node.port)?;
        row.add("listing ms", began.elapsed().as_secs_f64() * 1e3);
    }
    Ok(row)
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
