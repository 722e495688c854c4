//! Idle watches: what they add to a write of other keys, and how soon they end with their clients. Valkey has subscribers of
//! keyspace notifications instead.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Instant;

use causeway_testkit::redis::{Client, encode};

use crate::bench::Bench;
use crate::load::{Shape, Target};
use crate::report::ms;
use crate::servers::{RespCluster, durable_valkey, valkey_target};
use crate::waiting::until;

const WRITERS: usize = 16;

struct WatchedServer {
    target: Target,
    /// The HTTP port of a node; `None` for Valkey.
    http_port: Option<u16>,
}

impl WatchedServer {
    fn of(nodes: &RespCluster) -> Self {
        Self { target: nodes.target.clone(), http_port: Some(nodes.cluster.nodes[0].port) }
    }

    /// Opens watches, each for a key of its own.
    fn watch(&self, count: u64) -> Vec<TcpStream> {
        let open = |number| {
            let (request, expected) = match self.http_port {
                Some(_) => (
                    format!("GET /watch?prefix=other/{number}/ HTTP/1.1\r\nHost: bench\r\n\r\n").into(),
                    "HTTP/1.1 200",
                ),
                None => (encode(&format!("SUBSCRIBE __keyspace@0__:other/{number}")), "*3"),
            };
            let mut stream = TcpStream::connect(("127.0.0.1", self.http_port.unwrap_or(self.target.ports[0]))).unwrap();
            stream.write_all(&request).unwrap();
            // Reads the whole first event, too, because closing a connection with unread bytes would reset it.
            let mut answer = Vec::new();
            while !answer.ends_with(if self.http_port.is_some() { b"\n\n\r\n" } else { b":1\r\n" }) {
                let mut buffer = [0; 1024];
                let read = stream.read(&mut buffer).unwrap();
                answer.extend(&buffer[..read]);
                assert!(read > 0 && answer.starts_with(expected.as_bytes()), "{}", answer.escape_ascii());
            }
            stream
        };
        (0..count).map(open).collect()
    }

    fn open_files(&self) -> u64 {
        std::fs::read_dir(format!("/proc/{}/fd", self.target.processes[0])).unwrap().count() as u64
    }
}

pub(super) fn run(bench: &Bench) {
    let shape = Shape::of(bench.size(10_000, 100));
    let start = |build| RespCluster::single(&build, |launch| launch);
    let unwatched = start(bench.build().named("no watches"));
    for count in [1, 10].map(|factor| factor * bench.size(100, 10)) {
        let nodes = Vec::from_iter(bench.builds().map(start));
        let valkey = durable_valkey();
        Client::connect(valkey.port).call("CONFIG SET notify-keyspace-events KA");
        let mut servers = Vec::from_iter(nodes.iter().map(WatchedServer::of));
        servers.push(WatchedServer { target: valkey_target(&valkey), http_port: None });

        bench.compare(
            &format!("{count} watchers disconnect"),
            servers.iter().map(|it| (it.target.name, it)),
            |server, row| {
                let watches = server.watch(count);
                let files = server.open_files();
                let began = Instant::now();
                drop(watches);
                let have_ended = async || (server.open_files() <= files - count).then_some(());
                until(have_ended, || format!("{} keeps the connections", server.target.name));
                row.add("ms until the server has closed them", ms(began.elapsed()));
            },
        );

        let _watches = Vec::from_iter(servers.iter().map(|server| server.watch(count)));
        let targets = servers.iter().map(|server| &server.target).chain([&unwatched.target]);
        let loads = Vec::from_iter(targets.map(|target| target.load([shape.set()])));
        for writers in [1, WRITERS] {
            bench.side_by_side(&format!("SET by {writers} beside {count} watchers"), writers, &loads);
        }
    }
}
