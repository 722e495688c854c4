//! The cost of optional features: a secret for nodes, tokens for clients, and traces.

use std::process::Command;

use anyhow::Result;
use causeway_testkit::free_port;

use super::replicas::{self, ReplicatedSystem};
use crate::bench::Bench;
use crate::load::Protocol;
use crate::systems::causeway::{Node, read_with, write, write_with};
use crate::systems::cluster::{Cluster, NODES};
use crate::systems::{Shape, System};

const CLIENTS: usize = 64;

pub(super) fn authentication(bench: &Bench) -> Result<()> {
    secrets(bench)?;
    let shape = Shape::of(bench.size(10_000, 500));
    let mut nodes = Vec::new();
    for (launch, header) in
        [(bench.launch()?.named("no token"), String::new()), bench.launch()?.named("a token").with_token()?]
    {
        // The earlier process requires no token.
        nodes.push((bench.restarted_node(launch, shape)?, header));
    }
    compare_reads_and_writes(bench, shape, &nodes)
}

/// Clients write to one of three nodes. Measures until all nodes have everything.
fn secrets(bench: &Bench) -> Result<()> {
    let clusters = [
        Cluster::start(bench.launch()?.named("no secret"), NODES)?,
        Cluster::start(bench.launch()?.named("a secret").with_secret()?, NODES)?,
    ];
    // Signatures hash the whole body, so large values matter.
    for (value_bytes, clients, keys) in [(32, CLIENTS, 100_000), (4 << 10, CLIENTS, 10_000), (64 << 10, 16, 1_000)] {
        let shape = Shape { value_bytes, ..Shape::of(bench.size(keys, 100)) };
        let request = write(shape, 1, shape.uniform());
        let loads = clusters.each_ref().map(|it| (ReplicatedSystem::Nodes(it), it.http(1, request.clone())));
        replicas::compare(bench, &format!("three nodes, values of {value_bytes} B"), clients, &loads)?;
    }
    Ok(())
}

/// Traces of no requests, of 1 % of them, and of all. The collector drops the traces.
pub(super) fn tracing(bench: &Bench) -> Result<()> {
    let shape = Shape::of(bench.size(10_000, 500));
    let port = free_port();
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["serve-collector", &port.to_string()]);
    let _collector = System::start("collector", &bench.directory()?, &command, Protocol::Http, port)?;
    let mut nodes = Vec::new();
    for launch in [
        bench.launch()?.named("no traces"),
        bench.launch()?.named("1 % of requests").with_traces(port, 0.01),
        bench.launch()?.named("all requests").with_traces(port, 1.0),
    ] {
        nodes.push((launch.start_filled(shape)?, String::new()));
    }
    compare_reads_and_writes(bench, shape, &nodes)
}

/// Each node comes with the header lines that its clients send.
fn compare_reads_and_writes(bench: &Bench, shape: Shape, nodes: &[(Node, String)]) -> Result<()> {
    let reads = nodes.iter().map(|(node, headers)| node.http([read_with(headers, shape, shape.uniform())]));
    bench.side_by_side("reads", CLIENTS, &Vec::from_iter(reads))?;
    let writes = nodes.iter().map(|(node, headers)| node.http([write_with(headers, shape, 1, shape.uniform())]));
    bench.side_by_side("writes", CLIENTS, &Vec::from_iter(writes)).map(drop)
}
