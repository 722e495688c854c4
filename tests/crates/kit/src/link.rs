//! A link to a node that a test can cut without root: a proxy that stops forwarding.
//!
//! Like a cut network, a cut link sends no resets: connections fall silent, and new ones get no answer. After the heal,
//! all of them continue, and bytes that were sent before the cut arrive, too.

use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};

/// A proxy from one caller to one node. It carries the requests of the caller, which is a node or a client, and their answers.
pub struct Link {
    /// The port where the caller reaches the node.
    pub port: u16,
    state: watch::Sender<State>,
    requests: Arc<Traffic>,
    answers: Arc<Traffic>,
}

#[derive(Default)]
struct Traffic {
    bytes: AtomicUsize,
    held: AtomicUsize,
    writes: AtomicUsize,
    /// When a link with limited bandwidth will have carried all bytes that are queued.
    busy_until: Mutex<Option<Instant>>,
}

impl Traffic {
    /// Queues bytes that occupy the link for `time`. Returns their total delay, including the wait for earlier bytes.
    fn queue(&self, time: Duration) -> Duration {
        let now = Instant::now();
        let mut busy_until = self.busy_until.lock().unwrap();
        let end = now.max(busy_until.unwrap_or(now)) + time;
        *busy_until = Some(end);
        end - now
    }
}

#[derive(Clone, Copy, Default)]
struct State {
    is_cut: bool,
    held_path: Option<&'static str>,
    loses_answers: bool,
    target: u16,
    /// The number of breaks. Connections from before the last break never carry anything again.
    breaks: u64,
    /// How long each byte occupies its own connection.
    byte_time: Duration,
    /// How long each byte occupies the bandwidth that all connections share.
    shared_byte_time: Duration,
}

impl Link {
    /// Creates an open link to the port `target`. It lives as long as the runtime.
    pub async fn to(target: u16) -> Self {
        Self::distant(target, Duration::ZERO).await
    }

    /// Like [`Self::to`], but delays all bytes each way. A connect takes no time, and TCP's windows don't limit the link.
    pub async fn distant(target: u16, delay: Duration) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let (state, gate) = watch::channel(State { target, ..State::default() });
        let requests = Arc::<Traffic>::default();
        let answers = Arc::<Traffic>::default();
        tokio::spawn(accept(listener, gate, delay, requests.clone(), answers.clone()));
        Self { port, state, requests, answers }
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    pub fn cut(&self) {
        self.state.send_modify(|state| state.is_cut = true);
    }

    pub fn heal(&self) {
        self.state.send_modify(|state| (state.is_cut, state.held_path) = (false, None));
    }

    /// Cuts the link only for the requests to one path.
    pub fn hold(&self, path: &'static str) {
        self.state.send_modify(|state| state.held_path = Some(path));
    }

    pub fn held_requests(&self) -> usize {
        self.requests.held.load(Ordering::Relaxed)
    }

    /// Sets whether the link forwards each `PATCH /set`, but closes the connection instead of forwarding the answer.
    pub fn lose_answers(&self, loses_answers: bool) {
        self.state.send_modify(|state| state.loses_answers = loses_answers);
    }

    /// Returns how many `PATCH /set` the link has forwarded.
    pub fn writes(&self) -> usize {
        self.requests.writes.load(Ordering::Relaxed)
    }

    pub fn request_bytes(&self) -> usize {
        self.requests.bytes.load(Ordering::Relaxed)
    }

    pub fn answer_bytes(&self) -> usize {
        self.answers.bytes.load(Ordering::Relaxed)
    }

    /// Lets each connection carry at most 10 MB/s.
    pub fn slow_down(&self) {
        self.state.send_modify(|state| state.byte_time = Duration::from_nanos(100));
    }

    /// Limits the total bandwidth of all connections, each way.
    pub fn narrow(&self, bits_per_second: u32) {
        self.state.send_modify(|state| state.shared_byte_time = Duration::from_secs(8) / bits_per_second);
    }

    /// Changes the target of new connections. An old connection closes as soon as something is sent on it.
    pub fn lead_to(&self, target: u16) {
        self.state.send_modify(|state| state.target = target);
    }

    /// Leaves existing connections half open: silent for ever, without a reset. New connections work.
    pub fn break_connections(&self) {
        self.state.send_modify(|state| state.breaks += 1);
    }
}

type Gate = watch::Receiver<State>;

/// Waits until the link is open; returns `None` when the test has ended.
async fn opened(gate: &mut Gate) -> Option<()> {
    gate.wait_for(|state| !state.is_cut).await.ok().map(drop)
}

async fn accept(listener: TcpListener, mut gate: Gate, delay: Duration, requests: Arc<Traffic>, answers: Arc<Traffic>) {
    while let Ok((near, _)) = listener.accept().await {
        if opened(&mut gate).await.is_none() {
            return;
        }
        // If the target is down, close the connection: the caller sees that, too.
        let target = gate.borrow().target;
        let Ok(far) = TcpStream::connect((Ipv4Addr::LOCALHOST, target)).await else { continue };
        let (near_read, near_write) = near.into_split();
        let (far_read, far_write) = far.into_split();
        let is_write = Arc::<AtomicBool>::default();
        tokio::spawn(carry(near_read, Outlet::new(far_write, delay), gate.clone(), requests.clone(), is_write.clone()));
        tokio::spawn(carry(far_read, Outlet::new(near_write, delay), gate.clone(), answers.clone(), is_write));
    }
}

/// The sending end of one direction. Dropping it shuts the direction down, after the bytes that are under way.
enum Outlet {
    Direct(OwnedWriteHalf),
    /// Each chunk has the time when it is due, so it does not wait for the delay of an earlier one.
    Delayed {
        delay: Duration,
        chunks: mpsc::Sender<(Instant, Vec<u8>)>,
    },
}

impl Outlet {
    fn new(mut socket: OwnedWriteHalf, delay: Duration) -> Self {
        const MAX_CHUNKS: usize = 4_096;
        if delay.is_zero() {
            return Self::Direct(socket);
        }
        // Nagle's algorithm would add a delay of its own. If this fails, the connection is gone, and a write says so.
        let _ = socket.as_ref().set_nodelay(true);
        let (chunks, mut under_way) = mpsc::channel::<(Instant, Vec<u8>)>(MAX_CHUNKS);
        let runtime = Handle::current();
        // This is a thread, because tokio rounds a sleep up to a millisecond.
        std::thread::spawn(move || {
            while let Some((due, chunk)) = under_way.blocking_recv() {
                std::thread::sleep(due.saturating_duration_since(Instant::now()));
                if runtime.block_on(socket.write_all(&chunk)).is_err() {
                    return;
                }
            }
        });
        Self::Delayed { delay, chunks }
    }

    /// Returns whether the connection has taken the bytes.
    async fn send(&mut self, bytes: &[u8]) -> bool {
        match self {
            Self::Direct(socket) => socket.write_all(bytes).await.is_ok(),
            Self::Delayed { delay, chunks } => chunks.send((Instant::now() + *delay, bytes.to_vec())).await.is_ok(),
        }
    }
}

/// Forwards one direction of a connection. `is_write` says whether the connection's last request was a write.
async fn carry(
    mut from: OwnedReadHalf,
    mut to: Outlet,
    mut gate: Gate,
    traffic: Arc<Traffic>,
    is_write: Arc<AtomicBool>,
) {
    let mut buffer = vec![0; 64 << 10];
    let State { breaks, target, .. } = *gate.borrow();
    loop {
        let read = from.read(&mut buffer).await;
        let bytes = &buffer[..*read.as_ref().unwrap_or(&0)];
        traffic.bytes.fetch_add(bytes.len(), Ordering::Relaxed);
        if gate.borrow().held_path.is_some_and(|path| bytes.starts_with(format!("POST {path} ").as_bytes())) {
            traffic.held.fetch_add(1, Ordering::Relaxed);
            let _ = gate.wait_for(|state| state.held_path.is_none()).await;
        }
        let State { byte_time, shared_byte_time, .. } = *gate.borrow();
        let delay = byte_time * bytes.len() as u32 + traffic.queue(shared_byte_time * bytes.len() as u32);
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        if opened(&mut gate).await.is_none() {
            return;
        }
        if gate.borrow().breaks > breaks {
            // Keep both ends open until the test has ended.
            let _ = gate.wait_for(|_| false).await;
            return;
        }
        if bytes.starts_with(b"PATCH /set") {
            traffic.writes.fetch_add(1, Ordering::Relaxed);
            is_write.store(true, Ordering::Relaxed);
        } else if bytes.starts_with(b"GET /") || bytes.starts_with(b"POST /") {
            is_write.store(false, Ordering::Relaxed);
        }
        let is_lost = gate.borrow().loses_answers && is_write.load(Ordering::Relaxed) && bytes.starts_with(b"HTTP/");
        match read {
            _ if gate.borrow().target != target => return,
            Ok(1..) if !is_lost && to.send(bytes).await => {}
            _ => return,
        }
    }
}
