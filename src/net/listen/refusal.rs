//! Unencrypted answers to connections that are not served.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{LINGER, linger};

#[derive(Clone, Copy, Debug)]
pub enum ConnectionRefusal {
    TooMany,
    TlsNeeded,
}

/// Sends the refusal and closes the connection.
pub(super) async fn refuse(mut stream: TcpStream, answer: String) {
    // Wait for a request first: clients take an answer without a request for a broken connection.
    let mut beginning = [0; 1024];
    if !matches!(timeout(LINGER, stream.read(&mut beginning)).await, Ok(Ok(1..))) {
        return;
    }
    if let Ok(Ok(())) = timeout(LINGER, stream.write_all(answer.as_bytes())).await {
        linger(stream).await;
    }
}
