//! Floods of requests to a real process: its memory stays bounded, and others are served.

use causeway_testkit::raw::{self, SET};
use causeway_testkit::{HANG_TIMEOUT, Launch, Process, send, until};
use futures_util::{StreamExt, stream};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;

const MIB: usize = 1 << 20;

/// The limit for all bodies, and for all answers, in these tests.
const LIMIT: usize = 32 * MIB;

/// Other memory of a node: its caches (16 MiB here), five write buffers of 32 MiB, 64 MiB of writes that wait for the
/// disk, the end of the log, read buffers of the connections, pieces in transit, and the process itself.
const BESIDES: usize = 352 * MIB;

async fn start() -> Process {
    let launch = Launch::temporary()
        .with("CAUSEWAY_MAX_BODIES_BYTES", &LIMIT.to_string())
        .with("CAUSEWAY_MAX_ANSWERS_BYTES", &LIMIT.to_string())
        .with("CAUSEWAY_CACHE_BYTES", "16777216");
    launch.start_ready().await
}

#[track_caller]
fn assert_bounded_memory(process: &Process) {
    let memory = process.most_memory();
    assert!(memory < LIMIT + BESIDES, "{} MiB", memory / MIB);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a flood"]
async fn unread_answers_cost_bounded_memory() {
    let process = start().await;
    for key in 0..7 {
        process.api.set(&key.to_string(), &"v".repeat(MIB - 1)).await;
    }
    let body = json!({"keys": (0..7).map(|key| key.to_string()).collect::<Vec<_>>()}).to_string();
    let head = "POST /read HTTP/1.1\r\nhost: x\r\ncontent-type: application/json\r\n";
    let request = format!("{head}content-length: {}\r\n\r\n{body}", body.len());
    let (mut slow, mut statuses) = (Vec::new(), Vec::new());
    // All answers together would have 560 MiB.
    for _ in 0..80 {
        let mut stream = raw::begin(process.port, &request).await;
        let mut status = [0; 12];
        stream.read_exact(&mut status).await.unwrap();
        statuses.push(status[9]);
        slow.push(stream);
    }
    let refused = statuses.iter().filter(|status| **status == b'5').count();
    assert!(refused > 40 && refused < 80, "{refused} of 80 were refused");
    assert_bounded_memory(&process);
    // Other clients are served.
    for key in 10..20 {
        process.api.set(&key.to_string(), "value").await;
        assert_eq!(process.api.read(&key.to_string()).await.as_deref(), Some("value"));
    }
    drop(slow);
}

/// Clients send most of a large body, and then stop.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "a flood"]
async fn bodies_that_do_not_end_cost_bounded_memory() {
    let process = start().await;
    let mut sending = JoinSet::new();
    for _ in 0..60 {
        let port = process.port;
        sending.spawn(async move {
            let mut stream = raw::begin(port, format!("{SET}content-length: {}\r\n\r\n", 8 * MIB)).await;
            // A refused client can't send all of it.
            let _ = stream.write_all(&vec![b' '; 7 * MIB]).await;
            stream
        });
    }
    let stuck = sending.join_all().await;
    // Other clients get through, at the latest when the node has given up the slow ones.
    let write = async || send(process.api.patch("", &json!({"key": "value"}))).await.ok();
    until(async || write().await.filter(|answer| answer.status == 200), async || process.log()).await;
    // A client whose body still fits into the budget has no answer yet.
    let status_of = |stream: &TcpStream| {
        let mut status = [0; 12];
        (stream.try_read(&mut status).ok()? == status.len()).then(|| String::from_utf8_lossy(&status[9..]).into_owned())
    };
    let answers: Vec<String> = stuck.iter().filter_map(status_of).collect();
    assert!(answers.iter().all(|status| status == "503" || status == "408"), "{answers:?}");
    assert!(answers.iter().any(|status| status == "503"), "{answers:?}");
    assert_bounded_memory(&process);
}

/// A body whose last byte waits for the signal. So bodies pile up however fast the node is.
fn held_back(mut body: String, mut signal: watch::Receiver<bool>) -> reqwest::Body {
    let last = body.split_off(body.len() - 1);
    let last = stream::once(async move { signal.wait_for(|is_given| *is_given).await.map(|_| last) });
    reqwest::Body::wrap_stream(stream::iter([Ok(body)]).chain(last))
}

/// Many more writes at once than may wait: each is done or refused for a retry, and none that was done is lost.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "a flood"]
async fn large_write_flood_is_bounded_and_loses_nothing() {
    let process = start().await;
    let (mut writing, is_full) = (JoinSet::new(), watch::Sender::new(false));
    for client in 0..100 {
        let (api, is_full) = (process.api.clone(), is_full.clone());
        writing.spawn(async move {
            let mut done = Vec::new();
            for round in 0..3 {
                let key = format!("{client}-{round}");
                let body = format!(r#"{{"values":{{"{key}":"{}"}}}}"#, "v".repeat(MIB / 2));
                let request = api.patch("", &json!({})).header("content-length", body.len()).timeout(HANG_TIMEOUT);
                let answer = request.body(held_back(body, is_full.subscribe())).send().await;
                is_full.send_replace(true);
                // If the node refuses the write early, the client may find the connection closed.
                let Ok(answer) = answer else { continue };
                match answer.status().as_u16() {
                    200 => done.push(key),
                    503 => assert_eq!(answer.headers()["retry-after"], "1"),
                    other => panic!("{other}"),
                }
            }
            done
        });
    }
    let done = writing.join_all().await.concat();
    assert!(!done.is_empty() && done.len() < 300, "{} of 300", done.len());
    assert_bounded_memory(&process);
    for key in &done {
        assert_eq!(process.api.read(key).await.map(|value| value.len()), Some(MIB / 2), "{key}");
    }
}
