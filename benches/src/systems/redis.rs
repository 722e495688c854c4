//! Redis, Valkey and Kvrocks, configured to sync every write before they answer, and requests in their protocol. Redis
//! and Valkey never rewrite their log.

use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::Value;

use super::{Shape, System, installed};
use crate::load::{Amount, Keys, Pace, Protocol, Request, Right, Template, Workload, run};
use crate::process::{PATIENCE, Process, free_ports};
use crate::resp_client::RespClient;

/// Starts those of Redis and Valkey that are installed, with these keys.
pub fn start_all(directory: &Path, shape: Shape) -> Result<Vec<System>> {
    let found = ["redis", "valkey"].into_iter().filter_map(|name| Some((name, installed(&format!("{name}-server"))?)));
    found.map(|(name, program)| start(name, &program, &directory.join(name), shape)).collect()
}

fn start(name: &'static str, program: &Path, directory: &Path, shape: Shape) -> Result<System> {
    let system = start_empty(name, program, directory)?;
    fill(system.ports[0], &write_command(shape, shape.keys_a_request()), shape.keys)?;
    Ok(system)
}

pub fn start_empty(name: &'static str, program: &Path, directory: &Path) -> Result<System> {
    let port = free_ports(1)?[0];
    let mut command = Command::new(program);
    command.args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--save", ""]);
    command.args(["--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0"]);
    let mut process = Process::start(name, directory, &command)?;
    process.until("ready", || TcpStream::connect(("127.0.0.1", port)).is_ok())?;
    Ok(System { name, processes: vec![process], ports: vec![port] })
}

/// Starts Valkey with replicas. The primary is first.
pub fn start_replicated(program: &Path, directory: &Path, replicas: usize) -> Result<System> {
    let mut system = start_empty("valkey", program, &directory.join("primary"))?;
    let primary = system.ports[0];
    call(primary, "CONFIG SET repl-diskless-sync-delay 0")?;
    for index in 0..replicas {
        let replica = start_empty("valkey", program, &directory.join(format!("replica{index}")))?;
        call(replica.ports[0], &format!("REPLICAOF 127.0.0.1 {primary}"))?;
        system.processes.extend(replica.processes);
        system.ports.extend(replica.ports);
    }
    until_replicated(&system)?;
    Ok(system)
}

/// Waits until all replicas have the primary's writes on their disks.
pub fn until_replicated(system: &System) -> Result<()> {
    let replicas = system.ports.len() - 1;
    let mut client = RespClient::connect(([127, 0, 0, 1], system.ports[0]).into(), PATIENCE)?;
    // `WAITAOF` concerns the last write of its connection.
    client.call("INCR mark")?;
    let counts = client.call(&format!("WAITAOF 1 {replicas} 0"))?;
    ensure!(counts[1] == replicas, "WAITAOF is answered {counts}");
    Ok(())
}

/// Starts an empty Kvrocks, if it is installed.
pub fn start_kvrocks(directory: &Path) -> Result<Option<System>> {
    let Some(program) = installed("kvrocks") else { return Ok(None) };
    let port = free_ports(1)?[0];
    let mut command = Command::new(program);
    command.args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--dir", "."]);
    command.args(["--rocksdb.write_options.sync", "yes"]);
    let mut process = Process::start("kvrocks", directory, &command)?;
    process.until("ready", || expect_number(port, "EXISTS nothing", 0).is_ok())?;
    Ok(Some(System { name: "kvrocks", processes: vec![process], ports: vec![port] }))
}

/// Repeats a command until it has had the first `count` numbers in its places for keys.
pub fn fill(port: u16, command: &str, count: u64) -> Result<()> {
    let request = request(command, Keys::fresh(0));
    let requests = count.div_ceil(request.template.keys().max(1) as u64);
    run(&workload(port, vec![request]), 8, Pace::Closed, Amount::Requests(requests)).map(drop)
}

pub fn connect(port: u16) -> Result<TcpStream> {
    let stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Sends a command on a new connection.
pub fn call(port: u16, command: &str) -> Result<Value> {
    RespClient::connect(([127, 0, 0, 1], port).into(), PATIENCE)?.call(command)
}

/// Sends a command on a new connection, and checks its reply.
pub fn expect_number(port: u16, command: &str, expected: u64) -> Result<()> {
    let reply = call(port, command)?;
    ensure!(reply == expected, "{command} is answered {reply} instead of {expected}");
    Ok(())
}

/// A load of one or several kinds of requests.
pub fn workload(port: u16, requests: Vec<Request>) -> Workload {
    Workload { protocol: Protocol::Resp, ports: vec![port], requests }
}

/// A command that must succeed. Spaces separate its words.
pub fn request(command: &str, keys: Keys) -> Request {
    Request { share: 1, template: Template::new(&encode(command)), keys, right: Right { status: 200, body: None } }
}

/// `SET`, or `MSET` for several keys.
pub fn write(shape: Shape, keys: usize, choice: Keys) -> Request {
    request(&write_command(shape, keys), choice)
}

/// `GET`.
pub fn read(shape: Shape, choice: Keys) -> Request {
    let right = Right { status: 200, body: Some(shape.value_bytes) };
    Request { right, ..request(&format!("GET {}", shape.key()), choice) }
}

pub fn write_command(shape: Shape, keys: usize) -> String {
    let name = if keys == 1 { "SET" } else { "MSET" };
    format!("{name}{}", format!(" {} {}", shape.key(), shape.value()).repeat(keys))
}

/// Spaces separate the words of the command.
pub fn encode(command: &str) -> String {
    let words: Vec<String> = command.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    format!("*{}\r\n{}", words.len(), words.concat())
}
