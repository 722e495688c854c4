//! Too many connections, commands and unread replies: memory stays under the documented bound, and another client is
//! served meanwhile. Its latency is only printed.

use std::io::{Read, Write};
use std::thread;
use std::time::{Duration, Instant};

use causeway_testkit::redis::{Client, RedisNode, assert_error, encode, is_error};
use tokio::sync::{Mutex, MutexGuard};

const MIB: usize = 1 << 20;
/// The defaults of `CAUSEWAY_MAX_BODIES_BYTES` and `CAUSEWAY_MAX_ANSWERS_BYTES`.
const BUDGETS: usize = (96 + 64) * MIB;
/// The default of `CAUSEWAY_MAX_PUBSUB_BYTES`.
const PUBSUB_BYTES: usize = 32 * MIB;
const CONNECTION_BYTES: usize = 128 << 10;
const IDLE_CONNECTION_BYTES: usize = 12 << 10;
const PROBES: usize = 100;

/// The floods share this process's open files, and would disturb each other's figures.
static FLOOD_LOCK: Mutex<()> = Mutex::const_new(());

struct Flood {
    node: RedisNode,
    _guard: MutexGuard<'static, ()>,
}

impl Flood {
    async fn start(settings: &[(&str, &str)]) -> Self {
        let _guard = FLOOD_LOCK.lock().await;
        causeway_net::listen::raise_open_files();
        let node = RedisNode::start(settings).await;
        node.client().call(&format!("MSET large {} medium {}", "v".repeat(MIB), "v".repeat(1_000)));
        Self { node, _guard }
    }

    /// Runs a flood beside another client. The connections that it returns stay open for some more requests.
    fn run(&self, name: &str, max_growth: usize, flood: impl FnOnce(u16) -> Vec<Client> + Send + 'static) {
        let (mut other, port) = (self.node.client(), self.node.port);
        let mut sum = 0;
        let mut probe = || {
            let began = Instant::now();
            sum += 1;
            assert_eq!(other.call("INCR probes"), sum);
            let took = began.elapsed();
            // An ordinary client is not a flood itself.
            thread::sleep(Duration::from_millis(2));
            took
        };
        let quiet = (0..PROBES).map(|_| probe()).collect();
        let before = self.node.process.most_memory();
        let flood = thread::spawn(move || flood(port));
        let mut during: Vec<_> = std::iter::from_fn(|| (!flood.is_finished()).then(&mut probe)).collect();
        let open = flood.join().unwrap();
        during.extend((0..if open.is_empty() { 1 } else { PROBES }).map(|_| probe()));
        let growth = self.node.process.most_memory().saturating_sub(before);
        let (quiet, during) = (percentiles(quiet), percentiles(during));
        eprintln!("{name}: +{} of {} MiB; INCR before: {quiet}, meanwhile: {during}", growth / MIB, max_growth / MIB);
        assert!(growth <= max_growth, "{name}: memory grew by {growth} bytes");
    }
}

fn percentiles(mut times: Vec<Duration>) -> String {
    times.sort();
    format!("median {:.1?}, 99% {:.1?}", times[times.len() / 2], times[times.len() * 99 / 100])
}

/// Opens connections, and sends as much of the bytes on each as the node and the kernel take. Reads nothing.
fn send_without_reading(port: u16, connections: usize, bytes: &[u8]) -> Vec<Client> {
    let mut senders: Vec<_> = (0..connections).map(|_| (Client::connect(port), bytes)).collect();
    let mut pacer = Client::connect(port);
    for _ in 0..100 {
        for (client, rest) in &mut senders {
            client.stream.set_nonblocking(true).unwrap();
            *rest = &rest[client.stream.write(&rest[..rest.len().min(64 << 10)]).unwrap_or(0)..];
        }
        pacer.call("INCR rounds");
    }
    senders.into_iter().map(|(client, _)| client).collect()
}

#[tokio::test]
#[ignore = "a flood"]
async fn ten_thousand_idle_connections() {
    const CONNECTIONS: usize = 10_000;
    assert!(causeway_net::listen::raise_open_files() >= 16_000, "this test needs 16,000 open files");
    Flood::start(&[]).await.run("idle connections", CONNECTIONS * IDLE_CONNECTION_BYTES, |port| {
        let open = |_| {
            let mut client = Client::connect(port);
            assert!(client.call("GET medium").is_string());
            client
        };
        (0..CONNECTIONS).map(open).collect()
    });
}

#[tokio::test]
#[ignore = "a flood"]
async fn clients_that_never_read() {
    const CONNECTIONS: usize = 100;
    for command in ["GET large", "GET medium", "MGET large large large medium"] {
        let bytes = encode(command).repeat(100_000);
        Flood::start(&[]).await.run(
            &format!("unread {command}"),
            BUDGETS + CONNECTIONS * CONNECTION_BYTES,
            move |port| send_without_reading(port, CONNECTIONS, &bytes),
        );
    }
}

#[tokio::test]
#[ignore = "a flood"]
async fn commands_and_transactions_that_never_end() {
    const CONNECTIONS: usize = 60;
    let command = [&b"*2\r\n$4\r\nECHO\r\n$8000000\r\n"[..], &vec![b'v'; 5 * MIB]].concat();
    let transaction = [encode("MULTI"), encode(&format!("SET a {} NX", "v".repeat(1_000))).repeat(5_000)].concat();
    for (name, bytes) in [("unfinished commands", command), ("open transactions", transaction)] {
        let flood = Flood::start(&[]).await;
        flood.run(name, BUDGETS + CONNECTIONS * CONNECTION_BYTES, move |port| {
            send_without_reading(port, CONNECTIONS, &bytes)
        });
        let waits = r#"causeway_overload_waits_total{limit="bodies"}"#;
        flood.node.process.api.until_metric(waits, |waits| waits > 0.0).await;
    }
}

#[tokio::test]
#[ignore = "a flood"]
async fn a_pipeline_of_a_million_commands() {
    const COMMANDS: usize = 1_000_000;
    for (name, reads_at_once) in [("a pipeline that is read at once", true), ("a pipeline that is read later", false)] {
        let expected: String = (1..=COMMANDS).map(|sum| format!(":{sum}\r\n")).collect();
        Flood::start(&[]).await.run(name, BUDGETS + CONNECTION_BYTES, move |port| {
            let (stream, mut replies) = (Client::connect(port).stream, vec![0; expected.len()]);
            thread::scope(|scope| {
                let writer = scope.spawn(|| (&stream).write_all(&encode("INCR n").repeat(COMMANDS)).unwrap());
                if !reads_at_once {
                    writer.join().unwrap();
                }
                (&stream).read_exact(&mut replies).unwrap();
            });
            assert!(replies == expected.as_bytes());
            Vec::new()
        });
    }
}

#[tokio::test]
#[ignore = "a flood"]
async fn announced_lengths_take_no_memory() {
    const CONNECTIONS: usize = 200;
    Flood::start(&[]).await.run("announced lengths", CONNECTIONS * CONNECTION_BYTES, |port| {
        for head in ["*2147483648\r\n", "*2147483647\r\n", "*1\r\n$2147483648\r\n"].repeat(50) {
            let mut client = Client::connect(port);
            client.send(head.as_bytes());
            assert_error(&client.reply(), "Protocol error: invalid");
            assert_eq!(client.next_reply(), None);
        }
        send_without_reading(port, CONNECTIONS, b"*2000000\r\n$8000000\r\nv")
    });
}

#[tokio::test]
#[ignore = "a flood"]
async fn commands_with_many_arguments_take_little_more_than_their_bytes() {
    const FIELDS: usize = 1_500_000;
    // By default the allocator keeps freed buffers for a while, which adds 10 to 35 MiB here, depending on timing.
    // The reply has a limit of its own, which must not hide the memory of the arguments.
    let settings = [("MIMALLOC_PURGE_DELAY", "0"), ("CAUSEWAY_MAX_RESULT_BYTES", "8388608")];
    Flood::start(&settings).await.run("many arguments", 48 * MIB, |port| {
        let mut client = Client::connect(port);
        client.call("HSET h f v");
        for (name, is_refused) in [("HMGET", true), ("HDEL", false)] {
            client.send(format!("*{}\r\n${}\r\n{name}\r\n$1\r\nh\r\n", FIELDS + 2, name.len()).as_bytes());
            client.send(&b"$1\r\nf\r\n".repeat(FIELDS));
            assert_eq!(is_error(&client.reply()), is_refused);
        }
        Vec::new()
    });
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a flood"]
async fn ten_thousand_subscribers_and_a_hundred_that_never_read() {
    const READERS: usize = 10_000;
    const DEAF: usize = 100;
    let _guard = FLOOD_LOCK.lock().await;
    assert!(causeway_net::listen::raise_open_files() >= 16_000, "this test needs 16,000 open files");
    let (cluster, ports) = causeway_testkit::redis::cluster(&[]).await;
    let subscribe = |channel: String| {
        let mut client = Client::connect(ports[1]);
        client.call(&format!("SUBSCRIBE {channel}"));
        client
    };
    let (before, times_unreachable) = (cluster.nodes[1].most_memory(), cluster.times_unreachable());
    let mut readers: Vec<_> = (0..READERS).map(|_| subscribe("news".to_owned())).collect();
    let _deaf: Vec<_> = (0..DEAF).map(|number| subscribe(format!("bulk{}", number % 10))).collect();
    let (mut publisher, bulk) = (Client::connect(ports[0]), "b".repeat(MIB));
    for round in 0..20 {
        (0..10).for_each(|channel| drop(publisher.call(&format!("PUBLISH bulk{channel} {bulk}"))));
        publisher.call(&format!("PUBLISH news {round}"));
        readers.iter_mut().for_each(|reader| assert_eq!(reader.reply()[2], round.to_string()));
    }
    let slow = r#"causeway_redis_dropped_subscribers_total{reason="slow"}"#;
    // The messages of the last channel or two fit into the limit.
    cluster.api(1).until_metric(slow, |dropped| (80.0..=DEAF as f64).contains(&dropped)).await;
    let growth = cluster.nodes[1].most_memory() - before;
    let max_growth = BUDGETS + PUBSUB_BYTES + READERS * IDLE_CONNECTION_BYTES;
    eprintln!("subscribers: +{} of {} MiB", growth / MIB, max_growth / MIB);
    assert!(growth <= max_growth, "memory grew by {growth} bytes");
    assert_eq!(cluster.times_unreachable(), times_unreachable);
}
