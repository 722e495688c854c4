//! An HTTP client that sends any bytes, and stops where a test wants.

use reqwest::header::HeaderName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::HANG_TIMEOUT;
use crate::api::Answer;

/// The head of a write, without the length of its body and the empty line.
pub const SET: &str = "PATCH /set HTTP/1.1\r\nhost: x\r\ncontent-type: application/json\r\n";

pub async fn connect(port: u16) -> TcpStream {
    TcpStream::connect(("127.0.0.1", port)).await.unwrap()
}

/// Connects, and sends these bytes.
pub async fn begin(port: u16, bytes: impl AsRef<[u8]>) -> TcpStream {
    let mut stream = connect(port).await;
    stream.write_all(bytes.as_ref()).await.unwrap();
    stream
}

/// Reads an answer until the server closes the connection, which it must do without a reset.
pub async fn answer(stream: &mut TcpStream) -> Answer {
    let mut bytes = Vec::new();
    timeout(HANG_TIMEOUT, stream.read_to_end(&mut bytes)).await.expect("an answer, and then the end").unwrap();
    parse(&bytes)
}

/// Reads until the server closes or resets the connection.
pub async fn rest(stream: &mut (impl AsyncRead + Unpin)) -> Vec<u8> {
    let mut bytes = Vec::new();
    let _ = timeout(HANG_TIMEOUT, stream.read_to_end(&mut bytes)).await.expect("the end of the connection");
    bytes
}

pub fn parse(bytes: &[u8]) -> Answer {
    let text = std::str::from_utf8(bytes).unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap_or_else(|| panic!("no answer: {text:?}"));
    let status = head.strip_prefix("HTTP/1.1 ").unwrap()[..3].parse().unwrap();
    let headers = head.lines().skip(1).filter_map(|line| line.split_once(": "));
    let headers = headers.map(|(name, value)| (name.parse::<HeaderName>().unwrap(), value.parse().unwrap()));
    Answer { status, headers: headers.collect(), body: body.to_owned() }
}
