//! Answers in plain HTTP to connections that are not served.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{LINGER, linger};

/// An answer that does not depend on the request.
pub(super) struct RawRefusal {
    status: &'static str,
    /// One more header with its line break, or nothing.
    header: &'static str,
    problem: &'static str,
}

pub(super) const TOO_MANY: RawRefusal = RawRefusal {
    status: "503 Service Unavailable",
    header: "retry-after: 1\r\n",
    problem: r#"{"type":"/problems/overloaded","title":"Too much at once","status":503,"detail":"this node has reached its connection limit (CAUSEWAY_MAX_CONNECTIONS)","setting":"CAUSEWAY_MAX_CONNECTIONS"}"#,
};

pub(super) const TLS_NEEDED: RawRefusal = RawRefusal {
    status: "400 Bad Request",
    header: "",
    problem: r#"{"type":"/problems/tls-needed","title":"This port speaks TLS","status":400,"detail":"use https:// instead of http:// here"}"#,
};

/// Sends the refusal and closes the connection.
pub(super) async fn refuse(mut stream: TcpStream, RawRefusal { status, header, problem }: &RawRefusal) {
    // Wait for a request first: clients take an answer without a request for a broken connection.
    let mut beginning = [0; 1024];
    if !matches!(timeout(LINGER, stream.read(&mut beginning)).await, Ok(Ok(1..))) {
        return;
    }
    let answer = format!(
        "HTTP/1.1 {status}\r\ncontent-type: application/problem+json\r\n{header}cache-control: no-store\r\n\
         connection: close\r\ncontent-length: {}\r\n\r\n{problem}",
        problem.len()
    );
    if let Ok(Ok(())) = timeout(LINGER, stream.write_all(answer.as_bytes())).await {
        linger(stream).await;
    }
}
