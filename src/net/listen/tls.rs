//! The TLS handshake of a new connection.

use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::server::TlsStream;

use super::write_deadline::WriteDeadline;
use super::{Connection, ConnectionRefusal, WireProtocol, linger, refuse};

/// The first byte of a TLS handshake.
const HANDSHAKE: u8 = 0x16;

impl Connection for Box<TlsStream<WriteDeadline>> {
    fn transport(&self) -> &WriteDeadline {
        self.get_ref().0
    }
}

/// The outcome of a handshake.
pub(super) enum AcceptedStream {
    Tls(Box<TlsStream<WriteDeadline>>),
    /// The handshake failed. If possible, the client was told why. The connection is closed.
    HandshakeFailed,
    /// The client closed the connection without sending anything, as port checks do.
    Closed,
}

/// Performs the handshake, with the timeout `within`. `write_timeout` is passed to [`WriteDeadline`].
pub(super) async fn begin<P: WireProtocol>(
    stream: TcpStream,
    config: Arc<ServerConfig>,
    write_timeout: Duration,
    within: Duration,
) -> AcceptedStream {
    let handshake = async {
        let mut first = [0];
        if matches!(stream.peek(&mut first).await, Ok(0) | Err(_)) {
            return AcceptedStream::Closed;
        }
        if first[0] != HANDSHAKE {
            refuse(stream, P::refusal(ConnectionRefusal::TlsNeeded)).await;
            return AcceptedStream::HandshakeFailed;
        }
        // `WriteDeadline` must wrap the TCP stream, below TLS, so that it sees all bytes that are sent.
        let stream = WriteDeadline::new(stream, write_timeout);
        match TlsAcceptor::from(config).accept(stream).into_fallible().await {
            Ok(stream) => AcceptedStream::Tls(Box::new(stream)),
            Err((_, stream)) => {
                // rustls has sent an alert with the reason. Linger, so that the client can read it.
                linger(stream).await;
                AcceptedStream::HandshakeFailed
            }
        }
    };
    timeout(within, handshake).await.unwrap_or(AcceptedStream::HandshakeFailed)
}
