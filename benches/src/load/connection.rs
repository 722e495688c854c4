//! A connection of the load generator. It parses only the status and the length of answers.

use std::io::{self, ErrorKind};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Each answer must fit.
const BUFFER_BYTES: usize = 128 << 10;

#[derive(Clone, Copy)]
pub(super) enum Protocol {
    /// HTTP/1.1, where each answer has a `Content-Length`.
    Http,
    /// So many replies count as one answer.
    Resp { replies: usize },
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Answer {
    /// For Redis, 404 stands for a null, and 200 for any other reply that is no error.
    pub(super) status: u16,
    /// For Redis, this is the length of a bulk string, or else 0.
    pub(super) body_bytes: usize,
    total_bytes: usize,
}

pub(super) struct Connection {
    stream: TcpStream,
    buffer: Vec<u8>,
}

impl Connection {
    pub(super) async fn open(port: u16) -> io::Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        stream.set_nodelay(true)?;
        Ok(Self { stream, buffer: vec![0; BUFFER_BYTES] })
    }

    pub(super) async fn exchange(&mut self, protocol: Protocol, request: &[u8]) -> io::Result<Answer> {
        self.stream.write_all(request).await?;
        let mut filled = 0;
        loop {
            match self.stream.read(&mut self.buffer[filled..]).await? {
                0 => return Err(ErrorKind::UnexpectedEof.into()),
                read => filled += read,
            }
            match parse(protocol, &self.buffer[..filled])? {
                Some(answer) if answer.total_bytes == filled => return Ok(answer),
                Some(answer) if answer.total_bytes < filled => return Err(io::Error::other("bytes follow an answer")),
                _ => {}
            }
        }
    }
}

/// Parses the beginning of an answer. Returns `None` while its length is unknown.
fn parse(protocol: Protocol, bytes: &[u8]) -> io::Result<Option<Answer>> {
    match protocol {
        Protocol::Http => parse_http(bytes),
        Protocol::Resp { replies: 1 } => parse_reply(bytes),
        Protocol::Resp { replies } => parse_replies(bytes, 0, replies),
    }
}

fn parse_http(bytes: &[u8]) -> io::Result<Option<Answer>> {
    let mut headers = [httparse::EMPTY_HEADER; 32];
    let mut response = httparse::Response::new(&mut headers);
    let httparse::Status::Complete(head_bytes) = response.parse(bytes).map_err(io::Error::other)? else {
        return Ok(None);
    };
    let length = response.headers.iter().find(|header| header.name.eq_ignore_ascii_case("content-length"));
    let body_bytes = number(length.ok_or(ErrorKind::InvalidData)?.value)?;
    Ok(Some(Answer { status: response.code.unwrap_or(0), body_bytes, total_bytes: head_bytes + body_bytes }))
}

fn parse_reply(bytes: &[u8]) -> io::Result<Option<Answer>> {
    let Some(end) = bytes.iter().position(|byte| *byte == b'\n') else { return Ok(None) };
    let line_bytes = end + 1;
    match bytes[..end].trim_ascii_end() {
        [b'+' | b':', ..] => Ok(Some(Answer { status: 200, body_bytes: 0, total_bytes: line_bytes })),
        [b'*', count @ ..] => parse_replies(bytes, line_bytes, number(count)?),
        b"$-1" => Ok(Some(Answer { status: 404, body_bytes: 0, total_bytes: line_bytes })),
        [b'$', length @ ..] => {
            let body_bytes = number(length)?;
            Ok(Some(Answer { status: 200, body_bytes, total_bytes: line_bytes + body_bytes + "\r\n".len() }))
        }
        error => Err(io::Error::other(String::from_utf8_lossy(error).into_owned())),
    }
}

/// Parses `count` replies that begin at `start`.
fn parse_replies(bytes: &[u8], start: usize, count: usize) -> io::Result<Option<Answer>> {
    let mut total_bytes = start;
    for _ in 0..count {
        let Some(reply) = parse_reply(bytes.get(total_bytes..).unwrap_or_default())? else { return Ok(None) };
        total_bytes += reply.total_bytes;
    }
    Ok(Some(Answer { status: 200, body_bytes: 0, total_bytes }))
}

fn number(digits: &[u8]) -> io::Result<usize> {
    str::from_utf8(digits).map_err(io::Error::other)?.parse().map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answer_length_is_parsed_from_its_beginning() {
        let answer = |status, body_bytes, total_bytes| Some(Answer { status, body_bytes, total_bytes });
        let http = b"HTTP/1.1 404 Not Found\r\ncontent-length: 13\r\n\r\nkey";
        assert_eq!(parse_http(http).unwrap(), answer(404, 13, 59));
        assert_eq!(parse_http(&http[..20]).unwrap(), None);
        assert!(parse_http(b"HTTP/1.1 200 OK\r\n\r\n").is_err());
        assert_eq!(parse_reply(b"+OK\r\n").unwrap(), answer(200, 0, 5));
        assert_eq!(parse_reply(b"$-1\r\n").unwrap(), answer(404, 0, 5));
        assert_eq!(parse_reply(b"$3\r\nab").unwrap(), answer(200, 3, 9));
        let array = b"*2\r\n$1\r\na\r\n:1\r\n";
        assert_eq!(parse_reply(array).unwrap(), answer(200, 0, 15));
        assert!((0..array.len()).all(|length| parse_reply(&array[..length]).unwrap().is_none()));
        assert!(parse_reply(b"-ERR no\r\n").is_err());
    }
}
