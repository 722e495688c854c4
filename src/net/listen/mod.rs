//! The accept loop: serves the connections of clients and of peers in HTTP, or in another [`WireProtocol`].
//!
//! Guarantees:
//! - The number of connections, the size of a request head, and the time to send a head or to read a response are limited.
//! - A connection over the limit gets a response that says so. On a TLS port, it is closed without a response.
//! - A shutdown ends in bounded time.
//! - A client that does not speak HTTP, or TLS where that is required, loses its connection and affects no other client. For
//!   invalid HTTP, hyper sends a bare `400` or `431`.
//!
//! This module knows nothing of keys or ops.

mod close_unread;
mod endless;
mod http;
mod local;
mod metrics;
mod pauses;
#[cfg(test)]
mod tests;
mod tls;
mod workers;
mod write_deadline;

use std::future::pending;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, RawFd};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

pub use endless::EndlessResponse;
pub use http::serve;
pub use local::LocalFilter;
pub use metrics::ListenerMetrics;
pub use pauses::{AfterPause, LastRequest};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
pub use workers::{ExpressThread, Workers};

use self::tls::AcceptedStream;
use self::write_deadline::WriteDeadline;
use crate::security::tls::Acceptor;

/// The limits and components of a listener.
#[derive(Clone, Debug)]
pub struct ListenOptions {
    /// The maximum number of open connections. A further connection is rejected and closed.
    pub max_connections: usize,
    /// How long a connection may be idle. A request's head counts as idle time until it is complete, so a client that
    /// sends it slowly holds the connection no longer than one that sends nothing.
    pub idle_timeout: Duration,
    /// How long the TLS handshake may take.
    pub handshake_timeout: Duration,
    /// How long a client may read nothing, or almost nothing, of a response. `GET /watch` has a shorter timeout for slow clients.
    /// So the connection is still open when a watch gives up, and the watch can send a last event with the reason.
    pub write_timeout: Duration,
    /// How long requests in flight may take to finish after the listener stops.
    pub stop_grace: Duration,
    /// The threads that serve the connections. With `None`, the runtime that calls [`serve_protocol`] serves them.
    pub workers: Option<Arc<Workers>>,
    pub express: Option<ExpressThread>,
    /// If set, the listener accepts connections only on these local addresses.
    pub only_local: Option<LocalFilter>,
    /// Provides the TLS configuration; without it, connections are not encrypted.
    pub tls: Option<Acceptor>,
    pub metrics: ListenerMetrics,
}

impl Default for ListenOptions {
    fn default() -> Self {
        Self {
            max_connections: 4096,
            idle_timeout: Duration::from_secs(120),
            handshake_timeout: Duration::from_secs(30),
            write_timeout: Duration::from_secs(60),
            stop_grace: Duration::from_secs(3),
            workers: None,
            express: None,
            only_local: None,
            tls: None,
            metrics: ListenerMetrics::default(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListenerEnd {
    /// Connections that were closed because their requests did not finish within [`ListenOptions::stop_grace`].
    pub cut: usize,
}

/// The limits of a lingering close: for how long, and how many bytes, the listener reads and discards after the last response.
/// Closing while the client still sends would reset the connection, and the client could lose the response.
const LINGER: Duration = Duration::from_secs(1);
const LINGER_BYTES: u64 = 64 * 1024 * 1024;

/// How many rejected connections can be sent an error response concurrently. Further ones are closed without a response.
const MAX_REFUSALS: usize = 256;

/// The two ends of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Endpoints {
    pub remote: SocketAddr,
    pub local: SocketAddr,
    pub descriptor: RawFd,
}

/// Why a connection is not served. The error response is sent without encryption.
#[derive(Clone, Copy, Debug)]
pub enum ConnectionRefusal {
    TooMany,
    TlsNeeded,
}

/// The application protocol of a listener, such as HTTP or the Redis protocol.
pub trait WireProtocol: Clone + Send + Sync + 'static {
    /// Returns the error response for a connection that is not served.
    fn refusal(why: ConnectionRefusal) -> String;

    /// Serves a connection until it ends. Once `closing` is ready, finishes the request in flight and returns.
    fn serve(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send,
        endpoints: Endpoints,
        closing: impl Future<Output = ()> + Send,
    ) -> impl Future<Output = ()> + Send;
}

/// Serves `protocol` on `listener` until `shutdown` is ready. Then stops accepting, gives the requests in flight
/// [`ListenOptions::stop_grace`] to finish, and returns.
pub async fn serve_protocol<P: WireProtocol>(
    listener: TcpListener,
    protocol: P,
    options: ListenOptions,
    shutdown: impl Future<Output = ()>,
) -> ListenerEnd {
    let refusals = Arc::new(Semaphore::new(MAX_REFUSALS));
    let (stop, stopping) = watch::channel(false);
    let server = Server { protocol, options: options.clone(), stopping };
    let mut connections = JoinSet::new();
    let mut shutdown = pin!(shutdown);
    loop {
        options.metrics.open.set(connections.len() as i64);
        let accepted = tokio::select! {
            () = &mut shutdown => break,
            Some(_) = connections.join_next() => continue,
            accepted = listener.accept() => accepted,
        };
        let Ok((stream, _)) = accepted else {
            // Most likely, the process is out of file descriptors. The connection stays in the queue, so an immediate
            // retry would only spin.
            sleep(Duration::from_millis(50)).await;
            continue;
        };
        if connections.len() < options.max_connections {
            let server = server.clone();
            match &options.express {
                None => server.spawn(stream, options.workers.as_deref(), &mut connections),
                Some(express) => drop(connections.spawn(server.sort(stream, express.clone()))),
            }
        } else {
            options.metrics.refused.inc();
            // On a TLS port, closes the connection without a response. The response would need a TLS handshake, which is too
            // expensive for a listener that is already at its limit.
            if options.tls.is_some() {
                continue;
            }
            let Ok(permit) = refusals.clone().try_acquire_owned() else { continue };
            tokio::spawn(async move {
                let _permit = permit;
                refuse(stream, P::refusal(ConnectionRefusal::TooMany)).await;
            });
        }
    }
    drop(listener);
    // `send` fails only if no connection is open, and then there is nobody to notify.
    let _ = stop.send(true);
    let finished = timeout(options.stop_grace, async { while connections.join_next().await.is_some() {} }).await;
    let cut = if finished.is_ok() { 0 } else { connections.len() };
    connections.shutdown().await;
    ListenerEnd { cut }
}

#[derive(Clone)]
struct Server<P> {
    protocol: P,
    options: ListenOptions,
    stopping: watch::Receiver<bool>,
}

impl<P: WireProtocol> Server<P> {
    fn spawn(self, stream: TcpStream, workers: Option<&Workers>, tasks: &mut JoinSet<()>) {
        let Some(workers) = workers else { return drop(tasks.spawn(self.connection(stream))) };
        let Ok(stream) = stream.into_std() else { return };
        let connection = async move {
            // Registers the socket with the worker's runtime. If that fails for lack of file descriptors, the connection is
            // dropped.
            if let Ok(stream) = TcpStream::from_std(stream) {
                self.connection(stream).await;
            }
        };
        tasks.spawn_on(connection, workers.next());
    }

    /// Serves a connection on the [`ExpressThread`] if its first packet contains the marker text that asks for that thread, and
    /// otherwise on an ordinary thread.
    async fn sort(mut self, stream: TcpStream, express: ExpressThread) {
        let is_express = tokio::select! {
            is_express = express.takes(&stream) => is_express,
            _ = self.stopping.wait_for(|stop| *stop) => false,
        };
        let workers = if is_express { Some(express.workers) } else { self.options.workers.clone() };
        // If the listener aborts this task, dropping the `JoinSet` also aborts the connection's task.
        let mut task = JoinSet::new();
        self.spawn(stream, workers.as_deref(), &mut task);
        task.join_next().await;
    }

    async fn connection(mut self, stream: TcpStream) {
        if let Some(only) = &self.options.only_local
            && !only.allows(&stream).await
        {
            return;
        }
        // Disables Nagle's algorithm. Responses are written in one piece anyway, and the last packet must not wait for a TCP ACK.
        let _ = stream.set_nodelay(true);
        let write_timeout = self.options.write_timeout;
        let Some(acceptor) = &self.options.tls else {
            return self.serve(WriteDeadline::new(stream, write_timeout), pending()).await;
        };
        let (config, replaced) = acceptor.begin();
        let handshake = tokio::select! {
            handshake = tls::begin::<P>(stream, config, write_timeout, self.options.handshake_timeout) => handshake,
            _ = self.stopping.wait_for(|stop| *stop) => return,
        };
        match handshake {
            AcceptedStream::Tls(stream) => self.serve(stream, replaced).await,
            AcceptedStream::HandshakeFailed => self.options.metrics.tls_failures.inc(),
            AcceptedStream::Closed => {}
        }
    }

    /// Serves requests until either side ends the connection, this node stops, or the TLS configuration is replaced.
    async fn serve(mut self, mut stream: impl Connection, replaced: impl Future<Output = ()> + Send) {
        let socket = &stream.transport().stream;
        // An error means that the client is gone.
        let (Ok(remote), Ok(local)) = (socket.peer_addr(), socket.local_addr()) else { return };
        let endpoints = Endpoints { remote, local, descriptor: socket.as_raw_fd() };
        let closing = async {
            tokio::select! {
                _ = self.stopping.wait_for(|stop| *stop) => {}
                () = replaced => {}
            }
        };
        self.protocol.serve(&mut stream, endpoints, closing).await;
        if stream.transport().is_stuck() {
            // Reset the connection, so that the kernel does not keep the bytes that the client does not read.
            let _ = stream.transport().stream.set_zero_linger();
        } else {
            linger(stream).await;
        }
    }
}

/// A connection that requests arrive on, with or without TLS.
trait Connection: AsyncRead + AsyncWrite + Unpin + Send {
    fn transport(&self) -> &WriteDeadline;
}

impl Connection for WriteDeadline {
    fn transport(&self) -> &Self {
        self
    }
}

/// Sends the rejection and closes the connection.
async fn refuse(mut stream: TcpStream, answer: String) {
    // Waits for a request first, because clients treat a response without a request as a broken connection.
    let mut beginning = [0; 1024];
    if !matches!(timeout(LINGER, stream.read(&mut beginning)).await, Ok(Ok(1..))) {
        return;
    }
    if let Ok(Ok(())) = timeout(LINGER, stream.write_all(answer.as_bytes())).await {
        linger(stream).await;
    }
}

/// Closes the connection so that the client can still read its last response. See [`LINGER`].
async fn linger(mut stream: impl AsyncRead + AsyncWrite + Unpin) {
    let drain = async {
        stream.shutdown().await?;
        tokio::io::copy(&mut stream.take(LINGER_BYTES), &mut tokio::io::sink()).await
    };
    let _ = timeout(LINGER, drain).await;
}

/// Raises this process's limit of open files to the maximum that the system allows, and returns the limit. Each connection
/// needs one file.
pub fn raise_open_files() -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raised = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    // `None` means that there is no limit.
    if raised.is_ok() { maximum } else { current }.unwrap_or(u64::MAX)
}
