//! Redis, Valkey and Kvrocks, configured to sync every write before they answer, and requests in their protocol. Redis
//! and Valkey never rewrite their log.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use causeway_testkit::free_port;
use serde_json::Value;

use super::{Shape, System, installed};
use crate::load::{Keys, Protocol, Request, Workload};
use crate::resp_client::{RespClient, encode};
use crate::waiting::WAIT_TIMEOUT;

const DURABLE: [&str; 8] =
    ["--save", "", "--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0"];
const DURABLE_KVROCKS: [&str; 4] = ["--dir", ".", "--rocksdb.write_options.sync", "yes"];

/// Starts an empty `redis`, `valkey` or `kvrocks`, if it is installed.
pub fn start(name: &'static str, directory: &Path) -> Result<Option<System>> {
    let (program, settings) = match name {
        "kvrocks" => (installed(name), &DURABLE_KVROCKS[..]),
        _ => (installed(&format!("{name}-server")), &DURABLE[..]),
    };
    program.map(|program| start_with(name, &program, &directory.join(name), settings)).transpose()
}

/// Starts those of the named servers that are installed.
pub fn start_all(names: &[&'static str], directory: &Path) -> Result<Vec<System>> {
    names.iter().filter_map(|name| start(name, directory).transpose()).collect()
}

pub fn start_with(name: &'static str, program: &Path, directory: &Path, settings: &[&str]) -> Result<System> {
    let port = free_port();
    let mut command = Command::new(program);
    command.args(["--bind", "127.0.0.1", "--port", &port.to_string()]).args(settings);
    let mut system = System::start(name, directory, &command, Protocol::Resp, port)?;
    system.processes[0].until("ready", || expect_number(port, "EXISTS nothing", 0).is_ok())?;
    Ok(system)
}

/// Starts Valkey with replicas, if it is installed. The primary is the first process, and has the only port.
pub fn start_replicated(directory: &Path, replicas: usize) -> Result<Option<System>> {
    let Some(mut system) = start("valkey", directory)? else { return Ok(None) };
    call(system.ports[0], "CONFIG SET repl-diskless-sync-delay 0")?;
    for index in 0..replicas {
        let replica = start("valkey", &directory.join(format!("replica{index}")))?.context("Valkey is gone")?;
        call(replica.ports[0], &format!("REPLICAOF 127.0.0.1 {}", system.ports[0]))?;
        system.processes.extend(replica.processes);
    }
    until_replicated(&system)?;
    Ok(Some(system))
}

/// Waits until all replicas have the primary's writes on their disks.
pub fn until_replicated(system: &System) -> Result<()> {
    let replicas = system.processes.len() - 1;
    let mut client = connect(system.ports[0])?;
    // `WAITAOF` concerns the last write of its connection.
    client.call("INCR mark")?;
    let counts = client.call(&format!("WAITAOF 1 {replicas} 0"))?;
    ensure!(counts[1] == replicas, "WAITAOF is answered {counts}");
    Ok(())
}

/// Repeats a command until it has had the first `count` numbers in its places for keys.
pub fn fill(port: u16, command: &str, count: u64) -> Result<()> {
    let request = request(command, Keys::fresh(0));
    let requests = count.div_ceil(request.key_offsets.len().max(1) as u64);
    Workload::new("", Vec::new(), Protocol::Resp, vec![port], [request]).run_times(8, requests).map(drop)
}

/// Writes all keys of a shape.
pub fn fill_strings(port: u16, shape: Shape) -> Result<()> {
    fill(port, &write_command(shape, shape.keys_a_request()), shape.keys)
}

pub fn connect(port: u16) -> Result<RespClient> {
    RespClient::connect(([127, 0, 0, 1], port).into(), WAIT_TIMEOUT)
}

/// Sends a command on a new connection.
pub fn call(port: u16, command: &str) -> Result<Value> {
    connect(port)?.call(command)
}

/// Sends a command on a new connection, and checks its reply.
pub fn expect_number(port: u16, command: &str, expected: u64) -> Result<()> {
    let reply = call(port, command)?;
    ensure!(reply == expected, "{command} is answered {reply} instead of {expected}");
    Ok(())
}

/// A command that must succeed. Spaces separate its words.
pub fn request(command: &str, keys: Keys) -> Request {
    Request::new(&encode(command), keys)
}

/// `SET`, or `MSET` for several keys.
pub fn write(shape: Shape, keys: usize, choice: Keys) -> Request {
    request(&write_command(shape, keys), choice)
}

/// `GET`.
pub fn read(shape: Shape, choice: Keys) -> Request {
    request(&format!("GET {}", shape.key()), choice).expecting(200, shape.value_bytes)
}

pub fn write_command(shape: Shape, keys: usize) -> String {
    let name = if keys == 1 { "SET" } else { "MSET" };
    format!("{name}{}", format!(" {} {}", shape.key(), shape.value()).repeat(keys))
}
