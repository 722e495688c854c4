#![allow(clippy::unwrap_used)]

mod tls;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Instant;

use axum::Router;
use axum::body::Bytes;
use axum::routing::{get, post};
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinHandle;

use super::*;

const DEADLINE: Duration = Duration::from_secs(20);

struct Listening {
    address: SocketAddr,
    /// Notifies when a request to `/slow` has begun.
    begun: Arc<Notify>,
    /// Each permit lets one request to `/slow` finish.
    finish: Arc<Semaphore>,
    stop: oneshot::Sender<()>,
    ended: JoinHandle<ListenerEnd>,
}

/// Starts a listener whose `/slow` waits for a permit.
async fn listening(options: ListenOptions) -> Listening {
    let listener = TcpListener::bind("0.0.0.0:0").await.unwrap();
    let address = SocketAddr::from(([127, 0, 0, 1], listener.local_addr().unwrap().port()));
    let begun = Arc::new(Notify::new());
    let finish = Arc::new(Semaphore::new(0));
    let slow = {
        let begun = begun.clone();
        let finish = finish.clone();
        move || async move {
            begun.notify_one();
            drop(finish.acquire().await);
            "done"
        }
    };
    let large = async || vec![0; 64 << 20];
    let router = Router::new()
        .route("/slow", get(slow))
        .route("/fast", get(async || "done"))
        .route("/large", get(large))
        .route("/refuse", post(async || "refused"))
        .route("/take", post(async |body: Bytes| format!("{} bytes", body.len())));
    let (stop, stopped) = oneshot::channel();
    let ended = tokio::spawn(serve(listener, router, options, async { stopped.await.unwrap_or_default() }));
    Listening { address, begun, finish, stop, ended }
}

/// Returns a request after whose answer the connection ends.
fn last_request(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n")
}

async fn ask(address: SocketAddr, path: &str) -> String {
    exchange(address, &last_request(path)).await
}

/// Returns all that the listener sends. It may answer and close before it has read everything, or send nothing.
async fn exchange(address: SocketAddr, requests: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let mut answer = String::new();
    let _ = stream.write_all(requests.as_bytes()).await;
    let _ = timeout(DEADLINE, stream.read_to_string(&mut answer)).await.expect("an end");
    answer
}

fn some_workers() -> Option<Arc<Workers>> {
    Some(Arc::new(Workers::start("serve", 2, || async {}).unwrap()))
}

#[tokio::test]
async fn stop_finishes_open_requests_and_refuses_new_ones() {
    for workers in [None, some_workers()] {
        let listening = listening(ListenOptions { stop_grace: DEADLINE, workers, ..ListenOptions::default() }).await;
        let address = listening.address;
        let idle = TcpStream::connect(address).await.unwrap();
        let asked = tokio::spawn(async move { ask(address, "/slow").await });
        listening.begun.notified().await;
        listening.stop.send(()).unwrap();
        // The listener refuses new connections now, but still serves the old one.
        let deadline = Instant::now() + DEADLINE;
        while TcpStream::connect(address).await.is_ok() {
            assert!(Instant::now() < deadline, "it still accepts");
        }
        assert!(!listening.ended.is_finished());
        listening.finish.add_permits(1);
        assert!(asked.await.unwrap().ends_with("done"));
        assert_eq!(timeout(DEADLINE, listening.ended).await.unwrap().unwrap(), ListenerEnd { cut: 0 });
        drop(idle);
    }
}

#[tokio::test]
async fn a_stop_ends_though_a_request_does_not() {
    for workers in [None, some_workers()] {
        let options = ListenOptions { stop_grace: Duration::from_millis(50), workers, ..ListenOptions::default() };
        let listening = listening(options).await;
        let address = listening.address;
        let asked = tokio::spawn(async move { ask(address, "/slow").await });
        listening.begun.notified().await;
        listening.stop.send(()).unwrap();
        assert_eq!(timeout(DEADLINE, listening.ended).await.unwrap().unwrap(), ListenerEnd { cut: 1 });
        assert_eq!(asked.await.unwrap(), "");
    }
}

#[tokio::test]
async fn connection_that_never_reads_is_closed() {
    let options =
        ListenOptions { write_timeout: Duration::from_millis(100), max_connections: 1, ..ListenOptions::default() };
    let listening = listening(options).await;
    let mut stuck = TcpStream::connect(listening.address).await.unwrap();
    stuck.write_all(b"GET /large HTTP/1.1\r\nhost: x\r\n\r\n").await.unwrap();
    stuck.readable().await.unwrap();
    // The next connection is served only after this one was closed.
    let deadline = Instant::now() + DEADLINE;
    while !ask(listening.address, "/fast").await.ends_with("done") {
        assert!(Instant::now() < deadline, "it is still there");
    }
    let mut rest = Vec::new();
    assert_eq!(stuck.read_to_end(&mut rest).await.unwrap_err().kind(), std::io::ErrorKind::ConnectionReset);
}

/// A client that keeps reading gets the whole answer, even if that takes longer than the client may pause.
#[tokio::test]
async fn slow_reader_gets_the_whole_answer() {
    let write_timeout = Duration::from_secs(2);
    let began = Instant::now();
    let options = ListenOptions { write_timeout, ..ListenOptions::default() };
    let listening = listening(options).await;
    let mut slow = TcpStream::connect(listening.address).await.unwrap();
    slow.write_all(last_request("/large").as_bytes()).await.unwrap();
    let mut piece = vec![0; 1 << 20];
    let mut taken = 0;
    loop {
        match slow.read(&mut piece).await.unwrap() {
            0 => break,
            bytes => taken += bytes,
        }
        sleep(Duration::from_millis(40)).await;
    }
    assert!(taken > 64 << 20, "{taken}");
    assert!(began.elapsed() > write_timeout);
}

#[tokio::test]
async fn connections_are_filtered_by_local_address() {
    let subnet: ipnet::IpNet = "127.0.0.2/31".parse().unwrap();
    for only_local in [LocalFilter::Subnet(subnet), LocalFilter::name("127.0.0.2")] {
        let options = ListenOptions { only_local: Some(only_local), ..ListenOptions::default() };
        let listening = listening(options).await;
        let port = listening.address.port();
        assert!(ask(SocketAddr::from(([127, 0, 0, 2], port)), "/fast").await.ends_with("done"));
        assert_eq!(ask(listening.address, "/fast").await, "");
    }
}

#[tokio::test]
async fn unresolvable_name_admits_no_connection() {
    let options = ListenOptions { only_local: Some(LocalFilter::name("nobody.invalid")), ..ListenOptions::default() };
    let listening = listening(options).await;
    assert_eq!(ask(listening.address, "/fast").await, "");
}

#[test]
fn side_task_runs_before_most_connection_tasks() {
    const TASKS: usize = 1_000;
    let wake = Arc::new(Notify::new());
    let before = Arc::new(Mutex::new(None));
    let done = Arc::new(AtomicUsize::new(0));
    let (begin, begun) = mpsc::channel();
    let beside = || {
        let wake = wake.clone();
        let done = done.clone();
        let before = before.clone();
        let begin = begin.clone();
        async move {
            begin.send(()).unwrap();
            wake.notified().await;
            *before.lock().unwrap() = Some(done.load(Ordering::SeqCst));
        }
    };
    let workers = Workers::start("serve", 1, beside).unwrap();
    let (hold, held) = mpsc::channel::<()>();
    let (ended, end) = mpsc::channel();
    let runtime = workers.next();
    begun.recv_timeout(DEADLINE).unwrap();
    runtime.spawn(async move {
        begin.send(()).unwrap();
        let _ = held.recv();
    });
    begun.recv_timeout(DEADLINE).unwrap();
    for _ in 0..TASKS {
        let done = done.clone();
        let ended = ended.clone();
        runtime.spawn(async move {
            done.fetch_add(1, Ordering::SeqCst);
            ended.send(()).unwrap();
        });
    }
    wake.notify_one();
    hold.send(()).unwrap();
    for _ in 0..TASKS {
        end.recv_timeout(DEADLINE).unwrap();
    }
    let before = before.lock().unwrap().expect("it was told before the tasks could run");
    assert!(before < 100, "after {before} of {TASKS}");
}

/// Otherwise, the client would send its next request on a closing connection.
#[tokio::test]
async fn answer_to_an_unread_body_closes_the_connection() {
    let listening = listening(ListenOptions::default()).await;
    for (path, closes, answers) in [("/refuse", true, 1), ("/nowhere", true, 1), ("/take", false, 2)] {
        let body = format!("POST {path} HTTP/1.1\r\nhost: x\r\ncontent-length: 60000\r\n\r\n{:60000}", "");
        let answer = exchange(listening.address, &(body + &last_request("/fast"))).await;
        assert_eq!(answer.matches("HTTP/1.1 ").count(), answers, "{answer}");
        let (first, _) = answer.split_once("\r\n\r\n").unwrap();
        assert_eq!(first.contains("connection: close"), closes, "{answer}");
    }
}
