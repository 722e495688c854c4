//! Connections on which almost nothing happens (*slowloris*): heads that arrive byte by byte, endless bodies, answers
//! that the client does not read. Below the connection limit, other clients notice nothing. At the limit, the node says
//! so to new clients, and peers with a separate port go on.

use std::time::Duration;

use causeway_net::listen::raise_open_files;
use causeway_testkit::raw::{self, SET};
use causeway_testkit::{Answer, Api, HANG_TIMEOUT, Launch, Process, free_ports, send_ok, until_answers};
use serde_json::json;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::local::{Node, Setup};

const CONNECTIONS: usize = 2_000;

/// How many of these clients read no answers. With more, the test would measure this machine's kernel, which buffers
/// 2.5 MiB for each of them.
const NOT_TAKING: usize = 100;

/// The most that one connection may add to a node's memory.
const MOST_BYTES: usize = 80 << 10;

/// Open files for all connections, and some more.
const FILES: u64 = 3_000;

/// The pause between two bytes of a slow client.
const PAUSE: Duration = Duration::from_secs(1);

/// How a client is slow.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    /// The head never ends.
    Head,
    /// The body never reaches its announced length.
    Body,
    /// The chunks never end.
    Chunks,
    /// The client reads no answers.
    Answer,
}

/// The clients that keep sending.
const SENDING: [Way; 3] = [Way::Head, Way::Body, Way::Chunks];

impl Way {
    fn begin(self) -> String {
        match self {
            Self::Head => "GET /read?key=kept HTTP/1.1\r\nhost: x\r\nslow: ".to_owned(),
            Self::Body => format!("{SET}content-length: 30000\r\n\r\n{{\"values\": {{\"slow\": \""),
            Self::Chunks => format!("{SET}transfer-encoding: chunked\r\n\r\n"),
            Self::Answer => "GET /read?key=large HTTP/1.1\r\nhost: x\r\n\r\n".repeat(64),
        }
    }

    /// The text that the client sends now and then.
    fn goes_on(self) -> &'static str {
        match self {
            Self::Head | Self::Body => "v",
            Self::Chunks => "1\r\nv\r\n",
            Self::Answer => "",
        }
    }
}

/// Connects a slow client, and begins its request.
async fn slow(port: u16, way: Way) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    if way == Way::Answer {
        socket.set_recv_buffer_size(4096).unwrap();
    }
    let mut stream = socket.connect(([127, 0, 0, 1], port).into()).await.unwrap();
    // The node may have refused this connection already.
    let _ = stream.write_all(way.begin().as_bytes()).await;
    stream
}

/// Sends a little after each pause until the node ends the connection. Returns the answer.
async fn until_ended(mut stream: TcpStream, way: Way, pause: Duration) -> String {
    let mut answer = String::new();
    while timeout(pause, stream.readable()).await.is_err() {
        let _ = stream.write_all(way.goes_on().as_bytes()).await;
    }
    // If the connection was reset, there is no answer.
    let _ = stream.read_to_string(&mut answer).await;
    answer
}

/// Keeps a slow connection open: connects again whenever the node ends it.
async fn stay_slow(mut stream: TcpStream, port: u16, way: Way) {
    loop {
        until_ended(stream, way, PAUSE).await;
        sleep(PAUSE).await;
        stream = slow(port, way).await;
    }
}

/// Several clients write and read, one request after the other. Each must read what it wrote.
async fn behave(api: &Api) {
    let mut clients = JoinSet::new();
    for client in 0..8 {
        let api = api.clone();
        clients.spawn(async move {
            for round in 0..50 {
                let (key, value) = (format!("own{client}"), round.to_string());
                api.set(&key, &value).await;
                assert_eq!(api.read(&key).await, Some(value));
            }
        });
    }
    clients.join_all().await;
}

async fn until_connections(node: &Process, least: usize) {
    node.api.until_metric("causeway_connections{listener=\"clients\"}", |open| open > least as f64).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a flood"]
async fn slow_connections_do_not_affect_other_clients() {
    assert!(raise_open_files() >= FILES, "this test needs {FILES} open files");
    let node = Launch::temporary().start_ready().await;
    let port = node.port;
    node.api.set("kept", "as it is").await;
    node.api.set("large", &"v".repeat(60 << 10)).await;
    behave(&node.api).await;
    let before = node.most_memory();

    let (mut sending, mut not_taking) = (JoinSet::new(), Vec::new());
    for index in 0..CONNECTIONS - NOT_TAKING {
        let way = SENDING[index % SENDING.len()];
        sending.spawn(stay_slow(slow(port, way).await, port, way));
    }
    until_connections(&node, CONNECTIONS - NOT_TAKING).await;
    for _ in 0..NOT_TAKING {
        let stream = slow(port, Way::Answer).await;
        // Waits for the first answer, so that the node is not asked for all answers at once.
        timeout(HANG_TIMEOUT, stream.readable()).await.expect("an answer").unwrap();
        not_taking.push(stream);
    }
    until_connections(&node, CONNECTIONS - NOT_TAKING).await;
    behave(&node.api).await;
    until_connections(&node, CONNECTIONS - NOT_TAKING).await;
    let grown = node.most_memory().saturating_sub(before);
    assert!(grown < CONNECTIONS * MOST_BYTES, "{} KiB more for each", (grown >> 10) / CONNECTIONS);
    assert_eq!(node.api.read("slow").await, None);
    assert_eq!(node.api.read("kept").await.as_deref(), Some("as it is"));
}

/// The limits apply to a whole head and a whole body, however often a byte arrives.
#[tokio::test]
async fn trickling_requests_time_out() {
    const LIMIT: Duration = Duration::from_secs(1);
    let mut setup = Setup::default();
    (setup.listen.idle_timeout, setup.http.body_timeout) = (LIMIT, LIMIT);
    let node = Node::alone(setup).await;
    for way in SENDING {
        let ended = until_ended(slow(node.port, way).await, way, LIMIT / 10);
        let answer = timeout(HANG_TIMEOUT, ended).await.expect("the node ends the connection");
        match way {
            Way::Head => assert_eq!(answer, ""),
            _ => assert!(answer.starts_with("HTTP/1.1 408 ") && answer.contains("body-too-slow"), "{way:?}: {answer}"),
        }
    }
    assert_eq!(node.handle.view().totals.keys, 0);
}

/// Two nodes with separate peer ports.
async fn pair(directory: &TempDir, max_connections: usize) -> [Process; 2] {
    let [client0, client1, peer0, peer1] = free_ports();
    let launch = |id: u32, port: u16, peer_port: u16| {
        let own = directory.path().join(id.to_string());
        Launch::by_environment(&own, id, port, &[(0, peer0), (1, peer1)])
            .with("CAUSEWAY_PEER_LISTEN", &format!("127.0.0.1:{peer_port}"))
            .with("CAUSEWAY_MAX_CONNECTIONS", &max_connections.to_string())
    };
    [launch(0, client0, peer0).start_ready().await, launch(1, client1, peer1).start_ready().await]
}

/// Reads a key on a new connection.
async fn one_more(port: u16) -> Answer {
    let request = "GET /read?key=kept HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";
    raw::answer(&mut raw::begin(port, request).await).await
}

#[tokio::test(flavor = "multi_thread")]
async fn client_connection_limit_does_not_block_peers() {
    const MOST: usize = 50;
    let directory = TempDir::new().unwrap();
    let [node0, node1] = pair(&directory, MOST).await;
    let port = node0.port;
    node0.api.set("kept", "as it is").await;
    node1.api.until_reads("kept", "as it is").await;
    let mut slow_ones = JoinSet::new();
    for index in 0..MOST {
        let way = SENDING[index % SENDING.len()];
        slow_ones.spawn(stay_slow(slow(port, way).await, port, way));
    }
    one_more(port).await.assert_unavailable("overloaded");
    let everywhere = node1.api.patch("?acks=all", &json!({"from": "a peer"})).header("prefer", "wait=10");
    send_ok(everywhere).await;

    slow_ones.abort_all();
    assert_eq!(until_answers(200, async || one_more(port).await).await.body, "as it is");
    assert_eq!(node0.api.read("from").await.as_deref(), Some("a peer"));
}
