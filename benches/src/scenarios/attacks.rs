//! Eight clients write, one request after the other, while their node is attacked. Measures how many of their writes
//! still succeed. The node has a separate port for peers, uses a secret, and requires tokens.
//!
//! Attackers, clients and the node share the processors. An attacker that sends again after each answer uses processor
//! time whatever the node does, so there are also floods at a fixed rate. In each round, every attack is compared with
//! a time without attack right before it.

use std::io::Write;
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use causeway_testkit::free_port;

use crate::bench::Bench;
use crate::client;
use crate::load::{Flood, Flooded, Keys, Pace, Request};
use crate::report::{Row, mib, quantile_ms};
use crate::systems::Shape;
use crate::systems::causeway::{Node, write_with};
use crate::usage::cpu_seconds;
use crate::waiting::beside;

const CLIENTS: usize = 8;
/// The number of keys that the clients write. Few, so that compactions stay small.
const KEYS: u64 = 256;
/// The connections of a flood.
const CONNECTIONS: usize = 64;

enum Attack {
    /// Connections that send one byte of a header a second.
    Slow { port: u16, connections: u64 },
    /// Complete requests.
    Flood(Flood),
}

pub(super) fn run_all(bench: &Bench) -> Result<()> {
    let peer_port = free_port();
    let launch = bench.launch()?.with_secret()?.with("CAUSEWAY_PEER_LISTEN", format!("127.0.0.1:{peer_port}"));
    let (launch, token) = launch.with_token()?;
    let node = launch.start()?;
    let request = write_with(&token, Shape::of(KEYS), 1, Keys::Uniform(KEYS));
    let clients = Flood { port: node.port, request, asks_first: false, clients: CLIENTS, pace: Pace::Closed };
    // A warm-up: memory grows until caches and buffers are full.
    play_clients(&clients, bench.slice())?;
    let attacks = attacks(node.port, peer_port, &token, bench.size(2_000, 50));
    let rows = bench.in_turns(attacks, |attack, row| measure(&node, &clients, attack, bench.slice(), row))?;
    bench.report.add("8 clients write", rows);
    Ok(())
}

/// `token` is the header line with a token that the node accepts.
fn attacks(port: u16, peer_port: u16, token: &str, slow: u64) -> [(&'static str, Attack); 8] {
    let flood = |port, text: &str, status, clients, pace| {
        let mut request = Request::new(text, Keys::One(0));
        request.right.status = status;
        Attack::Flood(Flood { port, request, asks_first: false, clients, pace })
    };
    let no_token = client::request("GET", "/read?key=k", "", "");
    let large_head = client::request("GET", "/read?key=k", &format!("X: {}\r\n", "x".repeat(70_000)), "");
    let push = "Content-Type: application/vnd.causeway.replication\r\nContent-Length: 1000\r\n";
    let unsigned = client::request("POST", "/replication/v1/push", push, "") + &"x".repeat(1000);
    let json = format!("{{\"values\":{{\"a\":null{}}}}}", ",\"a\":null".repeat(900_000));
    let large_json = client::request("PATCH", "/set", token, &json);
    [
        ("2,000 slow connections", Attack::Slow { port, connections: slow }),
        ("reads without a token, 2,000 a second", flood(port, &no_token, 401, CONNECTIONS, Pace::Open(2_000.0))),
        ("the same, as fast as they are answered", flood(port, &no_token, 401, CONNECTIONS, Pace::Closed)),
        ("unsigned pushes, 2,000 a second", flood(peer_port, &unsigned, 401, CONNECTIONS, Pace::Open(2_000.0))),
        ("the same, as fast as they are answered", flood(peer_port, &unsigned, 401, CONNECTIONS, Pace::Closed)),
        ("heads of 70 KB, 500 a second", flood(port, &large_head, 431, CONNECTIONS, Pace::Open(500.0))),
        ("the same, as fast as they are answered", flood(port, &large_head, 431, CONNECTIONS, Pace::Closed)),
        ("JSON of 8 MB with a token, 8 a second", flood(port, &large_json, 413, 4, Pace::Open(8.0))),
    ]
}

fn play_clients(clients: &Flood, time: Duration) -> Result<Flooded> {
    let flooded = clients.run_for(time)?;
    ensure!(flooded.refused.is_empty() && flooded.lost == 0, "a client that behaves is refused");
    Ok(flooded)
}

/// Measures the clients without the attack, and then with it.
fn measure(node: &Node, clients: &Flood, attack: &Attack, time: Duration, row: &mut Row) -> Result<()> {
    let alone = play_clients(clients, time)?;
    let before = node.memory()?;
    let (preparing, prepared) = mpsc::channel();
    let under_attack = || {
        // Returns when the attacker drops its end.
        let _ = prepared.recv();
        let cpu = cpu_seconds(&[node.process.id()])?;
        let attacked = play_clients(clients, time)?;
        Ok((attacked, cpu_seconds(&[node.process.id()])? - cpu, node.memory()?))
    };
    let (answered, (attacked, cpu, after)) = beside(|is_done| attack.play(preparing, is_done), under_attack)?;
    row.add("writes/s", attacked.accepted_per_second());
    row.add("alone", alone.accepted_per_second());
    row.add("of alone", attacked.accepted_per_second() / alone.accepted_per_second());
    row.add("p99 ms", quantile_ms(&attacked.accepted, 0.99));
    row.add("p99 alone", quantile_ms(&alone.accepted, 0.99));
    row.add("attacks answered/s", answered as f64 / attacked.seconds);
    row.add("node's CPU ms/s", cpu * 1e3 / attacked.seconds);
    row.add("RSS MiB more", mib(after.resident) - mib(before.resident));
    Ok(())
}

impl Attack {
    /// Drops `preparing` when the attack begins, and goes on until the flag is set. Returns how many requests were answered.
    fn play(&self, preparing: mpsc::Sender<()>, is_done: &Arc<AtomicBool>) -> Result<u64> {
        match self {
            Self::Slow { port, connections } => {
                let mut held = Vec::new();
                for _ in 0..*connections {
                    let mut stream = TcpStream::connect(("127.0.0.1", *port))?;
                    stream.write_all(b"GET /read?key=k HTTP/1.1\r\nHost: bench\r\nX: ")?;
                    held.push(stream);
                }
                drop(preparing);
                while !is_done.load(Ordering::Relaxed) {
                    thread::park_timeout(Duration::from_secs(1));
                    held.iter_mut().try_for_each(|stream| stream.write_all(b"x"))?;
                }
                Ok(0)
            }
            Self::Flood(flood) => {
                // Requests may be lost, because the node may close the connection during one.
                let flooded = flood.run_until(|| drop(preparing), is_done.clone())?;
                ensure!(flooded.refused.is_empty(), "an attack is refused as overload");
                Ok(flooded.accepted.len())
            }
        }
    }
}
