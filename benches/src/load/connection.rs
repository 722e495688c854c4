//! A connection of the load generator. It reads only the status and the length of answers.

use std::io::{self, ErrorKind};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::resp_client::encode;

/// Large enough for the headers and most bodies. Longer bodies are read in pieces and dropped.
const BUFFER_BYTES: usize = 128 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// HTTP/1.1. Bodies have a `Content-Length`, or are chunked if they are small.
    Http,
    Resp,
    /// Each request has so many commands. Their replies count as one answer.
    RespPipeline(usize),
    /// Each request is an `XREADGROUP` of one entry. Its exchange includes the `XACK` of that entry.
    RespConsumer,
}

/// The parts of an answer that matter here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answer {
    pub status: u16,
    /// Bytes of the body.
    pub body: usize,
    /// Bytes before the body.
    head: usize,
    /// Bytes after the body (Redis ends a value with two).
    tail: usize,
}

impl Answer {
    pub(super) fn bytes(&self) -> usize {
        self.head + self.body + self.tail
    }
}

pub struct Connection {
    stream: TcpStream,
    protocol: Protocol,
    buffer: Vec<u8>,
    head: usize,
}

impl Connection {
    pub async fn open(port: u16, protocol: Protocol) -> io::Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        stream.set_nodelay(true)?;
        Ok(Self { stream, protocol, buffer: vec![0; BUFFER_BYTES], head: 0 })
    }

    pub async fn exchange(&mut self, request: &[u8]) -> io::Result<Answer> {
        // A server may refuse a request before it has received everything. Then sending can fail although there is an
        // answer.
        let sent = self.stream.write_all(request).await;
        let answer = self.answer(0).await.map_err(|error| sent.err().unwrap_or(error))?;
        if self.protocol == Protocol::RespConsumer {
            self.acknowledge(request).await?;
        }
        Ok(answer)
    }

    /// Acknowledges the entry in the last answer, and checks that it was pending.
    async fn acknowledge(&mut self, request: &[u8]) -> io::Result<()> {
        let line =
            |bytes, at| str::from_utf8(bytes).ok().and_then(|it| it.lines().nth(at)).ok_or(ErrorKind::InvalidData);
        let group = line(request, 6)?;
        let key = line(&self.buffer[..self.head], 3)?;
        let id = line(&self.buffer[..self.head], 7)?;
        let command = format!("XACK {key} {group} {id}");
        self.stream.write_all(encode(&command).as_bytes()).await?;
        self.answer(0).await?;
        match &self.buffer[..self.head] {
            b":1\r\n" => Ok(()),
            _ => Err(io::Error::other(format!("{command} finds no pending entry"))),
        }
    }

    /// Like `exchange`, but sends the headers first, and the body when the server asks for it.
    pub async fn exchange_asking(&mut self, request: &[u8]) -> io::Result<Answer> {
        const GO_ON: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";
        let head = request.windows(4).position(|bytes| bytes == b"\r\n\r\n").ok_or(ErrorKind::InvalidInput)? + 4;
        self.stream.write_all(&request[..head]).await?;
        let mut filled = 0;
        while filled < GO_ON.len() {
            filled += self.read_to(filled).await?;
        }
        if !self.buffer[..filled].starts_with(GO_ON) {
            return self.answer(filled).await;
        }
        self.buffer.copy_within(GO_ON.len()..filled, 0);
        self.stream.write_all(&request[head..]).await?;
        self.answer(filled - GO_ON.len()).await
    }

    /// Reads an answer of which `filled` bytes are already in the buffer.
    async fn answer(&mut self, mut filled: usize) -> io::Result<Answer> {
        let answer = loop {
            if let Some(answer) = head(self.protocol, &self.buffer[..filled])? {
                break answer;
            }
            filled += self.read_to(filled).await?;
        };
        self.head = answer.head;
        let mut left = answer.bytes().checked_sub(filled).ok_or(ErrorKind::InvalidData)?;
        while left > 0 {
            // Keeps the headers, because `header` reads them later.
            let read = self.read_to(answer.head).await?;
            left = left.checked_sub(read).ok_or(ErrorKind::InvalidData)?;
        }
        Ok(answer)
    }

    async fn read_to(&mut self, at: usize) -> io::Result<usize> {
        match self.stream.read(&mut self.buffer[at..]).await? {
            0 => Err(ErrorKind::UnexpectedEof.into()),
            read => Ok(read),
        }
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        let lines = str::from_utf8(&self.buffer[..self.head]).ok()?.lines();
        let (_, value) = lines.filter_map(|line| line.split_once(':')).find(|it| it.0.eq_ignore_ascii_case(name))?;
        Some(value.trim())
    }
}

/// Parses the beginning of an answer. Returns `None` while the headers are incomplete.
fn head(protocol: Protocol, bytes: &[u8]) -> io::Result<Option<Answer>> {
    match protocol {
        Protocol::Http => http_head(bytes),
        Protocol::Resp | Protocol::RespConsumer => resp_head(bytes),
        Protocol::RespPipeline(replies) => resp_items(bytes, 0, replies),
    }
}

fn http_head(bytes: &[u8]) -> io::Result<Option<Answer>> {
    let mut fields = [httparse::EMPTY_HEADER; 32];
    let mut response = httparse::Response::new(&mut fields);
    let parsed = response.parse(bytes).map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?;
    let httparse::Status::Complete(head) = parsed else { return Ok(None) };
    let field = |name: &str| response.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name));
    let body = match (field("content-length"), field("transfer-encoding")) {
        (Some(length), _) => number(length.value).ok_or(ErrorKind::InvalidData)?,
        // Requests don't overlap, so the last chunk is at the end of the received bytes.
        (None, Some(_)) if bytes.ends_with(b"\r\n0\r\n\r\n") => bytes.len() - head,
        (None, Some(_)) if bytes.len() < BUFFER_BYTES => return Ok(None),
        _ => return Err(io::Error::new(ErrorKind::InvalidData, "the length of an answer is not known")),
    };
    Ok(Some(Answer { status: response.code.unwrap_or(0), body, head, tail: 0 }))
}

fn resp_head(bytes: &[u8]) -> io::Result<Option<Answer>> {
    let Some(end) = bytes.iter().position(|byte| *byte == b'\n') else { return Ok(None) };
    let line = bytes[..end].trim_ascii_end();
    let answer = |status, body, tail| Ok(Some(Answer { status, body, head: end + 1, tail }));
    match line {
        [b'+' | b':', ..] => answer(200, 0, 0),
        [b'*', count @ ..] => resp_items(bytes, end + 1, number(count).ok_or(ErrorKind::InvalidData)?),
        b"$-1" => answer(404, 0, 0),
        [b'$', length @ ..] => answer(200, number(length).ok_or(ErrorKind::InvalidData)?, 2),
        _ => Err(io::Error::other(String::from_utf8_lossy(line).into_owned())),
    }
}

/// Parses `count` replies that follow the first `head` bytes. All of them count as the head.
fn resp_items(bytes: &[u8], mut head: usize, count: usize) -> io::Result<Option<Answer>> {
    for _ in 0..count {
        let Some(item) = resp_head(bytes.get(head..).unwrap_or_default())? else { return Ok(None) };
        head += item.bytes();
    }
    Ok((head <= bytes.len()).then_some(Answer { status: 200, body: 0, head, tail: 0 }))
}

fn number(digits: &[u8]) -> Option<usize> {
    std::str::from_utf8(digits).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn response_length_is_parsed_from_head() {
        let http = b"HTTP/1.1 404 Not Found\r\ncontent-length: 13\r\n\r\nkey";
        assert_eq!(http_head(http).unwrap(), Some(Answer { status: 404, body: 13, head: 46, tail: 0 }));
        assert_eq!(http_head(&http[..20]).unwrap(), None);
        assert!(http_head(b"HTTP/1.1 200 OK\r\n\r\n").is_err());
        let chunked = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n";
        assert_eq!(http_head(&chunked[..chunked.len() - 1]).unwrap(), None);
        assert_eq!(http_head(chunked).unwrap(), Some(Answer { status: 200, body: 13, head: 47, tail: 0 }));
        assert_eq!(resp_head(b"+OK\r\n").unwrap(), Some(Answer { status: 200, body: 0, head: 5, tail: 0 }));
        assert_eq!(resp_head(b":12\r\n").unwrap(), Some(Answer { status: 200, body: 0, head: 5, tail: 0 }));
        assert_eq!(resp_head(b"$-1\r\n").unwrap(), Some(Answer { status: 404, body: 0, head: 5, tail: 0 }));
        assert_eq!(resp_head(b"$3\r\nab").unwrap(), Some(Answer { status: 200, body: 3, head: 4, tail: 2 }));
        assert_eq!(resp_head(b"$3").unwrap(), None);
        let array = b"*2\r\n$1\r\na\r\n:1\r\n";
        assert_eq!(resp_head(array).unwrap(), Some(Answer { status: 200, body: 0, head: 15, tail: 0 }));
        assert!((0..array.len()).all(|length| resp_head(&array[..length]).unwrap().is_none()));
        assert!(resp_head(b"-ERR no\r\n").is_err());
    }
}
