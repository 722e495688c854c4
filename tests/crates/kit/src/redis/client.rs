//! A blocking client whose framing is that of the crate `redis-protocol`.
//!
//! Commands are text, with blanks between words and `; ` between commands. Replies are JSON. A status begins with `+`,
//! an error with `-`, a double with `,`, and verbatim text with `=`. The null of RESP3 is `"_"`, and a null array is `"*-1"`.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use redis_protocol::resp2::types::{OwnedFrame as Frame2, Resp2Frame};
use redis_protocol::resp3::types::OwnedFrame as Frame3;
use redis_protocol::{resp2, resp3};
use serde_json::{Value, json};

use crate::{HANG_TIMEOUT, WORK_TIMEOUT, until};

/// Words that stand for other bytes, as they do in inline commands.
pub const EMPTY: &str = r#""""#;
pub const BINARY: &str = r#""\xff\x00\r\n""#;

pub struct Client<S = TcpStream> {
    pub stream: S,
    received: Vec<u8>,
}

impl Client {
    pub fn connect(port: u16) -> Self {
        Self::try_connect(port).unwrap()
    }

    /// Connects a client whose commands may wait for much other work.
    pub fn patient(port: u16) -> Self {
        Self::try_connect_to(([127, 0, 0, 1], port).into(), WORK_TIMEOUT).unwrap()
    }

    pub fn try_connect(port: u16) -> io::Result<Self> {
        Self::try_connect_to(([127, 0, 0, 1], port).into(), HANG_TIMEOUT)
    }

    /// `timeout` limits the connect, and each read and write.
    pub fn try_connect_to(address: SocketAddr, timeout: Duration) -> io::Result<Self> {
        let stream = TcpStream::connect_timeout(&address, timeout)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        stream.set_nodelay(true)?;
        Ok(Self::over(stream))
    }
}

impl<S: Read + Write> Client<S> {
    pub fn over(stream: S) -> Self {
        Self { stream, received: Vec::new() }
    }

    /// Sends commands at once, and returns their replies.
    #[track_caller]
    pub fn pipeline(&mut self, commands: &str) -> Vec<Value> {
        self.send(&encode(commands));
        commands.split("; ").map(|_| self.reply()).collect()
    }

    /// Sends one command whose words are any bytes, and returns its reply.
    pub fn ask(&mut self, words: &[&[u8]]) -> Value {
        self.send(&encode_words(words.iter().map(|word| word.to_vec())));
        self.reply()
    }

    /// Sends commands that must succeed, and returns the last reply.
    #[track_caller]
    pub fn call(&mut self, commands: &str) -> Value {
        let mut replies = self.pipeline(commands);
        assert!(!replies.iter().any(is_error), "{commands:.200}: {replies:?}");
        replies.pop().unwrap()
    }

    /// Sends one command to a server that may fail. An error reply is an error, too.
    pub fn try_call(&mut self, command: &str) -> io::Result<Value> {
        self.stream.write_all(&encode(command))?;
        let reply = self.read_reply()?.ok_or(io::ErrorKind::UnexpectedEof)?;
        if is_error(&reply) { Err(io::Error::other(reply.to_string())) } else { Ok(reply) }
    }

    #[track_caller]
    pub fn expect(&mut self, commands: &str, replies: Value) {
        assert_eq!(Value::from(self.pipeline(commands)), replies, "{commands:.200}");
    }

    /// Expects that the last command gets an error with this text in it.
    #[track_caller]
    pub fn expect_error(&mut self, commands: &str, text: &str) {
        assert_error(&self.pipeline(commands).pop().unwrap(), text);
    }

    /// Returns the node's cluster time in milliseconds.
    pub fn time_ms(&mut self) -> u64 {
        let time = self.call("TIME");
        let [seconds, micros] = [0, 1].map(|at| time[at].as_str().unwrap().parse::<u64>().unwrap());
        seconds * 1_000 + micros / 1_000
    }

    /// Waits until the node's cluster time is later than this.
    pub async fn until_after(&mut self, time_ms: u64) {
        until(async || (self.time_ms() > time_ms).then_some(()), async || format!("{time_ms} does not pass")).await;
    }

    /// Sends a command for each thousand of the arguments.
    pub fn call_in_batches(&mut self, command: &str, arguments: impl IntoIterator<Item = String>) {
        for batch in Vec::from_iter(arguments).chunks(1_000) {
            self.call(&format!("{command} {}", batch.join(" ")));
        }
    }

    /// Runs a script without keys or arguments.
    pub fn script(&mut self, source: &str) -> Value {
        self.ask(&[b"EVAL", source.as_bytes(), b"0"])
    }

    /// Returns the command that runs the script, for a pipeline.
    #[track_caller]
    pub fn loaded(&mut self, source: &str) -> String {
        let sha = self.ask(&[b"SCRIPT", b"LOAD", source.as_bytes()]);
        assert!(sha.as_str().is_some_and(|sha| sha.len() == 40), "{sha}");
        format!("EVALSHA {} 0", sha.as_str().unwrap())
    }

    pub fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).unwrap();
    }

    #[track_caller]
    pub fn reply(&mut self) -> Value {
        self.next_reply().expect("the server closed the connection")
    }

    /// Returns all replies until the server closes the connection.
    pub fn last_replies(&mut self) -> Vec<Value> {
        std::iter::from_fn(|| self.next_reply()).collect()
    }

    /// Returns `None` if the server has closed the connection.
    pub fn next_reply(&mut self) -> Option<Value> {
        self.read_reply().unwrap()
    }

    fn read_reply(&mut self) -> io::Result<Option<Value>> {
        let mut chunk = [0; 16 << 10];
        loop {
            if let Some((reply, length)) = decode(&self.received) {
                self.received.drain(..length);
                return Ok(Some(reply));
            }
            match self.stream.read(&mut chunk) {
                Ok(0) => return Ok(None),
                Err(error) if error.kind() == io::ErrorKind::ConnectionReset => return Ok(None),
                read => self.received.extend(&chunk[..read?]),
            }
        }
    }
}

/// Returns the items of an array of strings.
#[track_caller]
pub fn strings(reply: &Value) -> Vec<String> {
    serde_json::from_value(reply.clone()).unwrap()
}

/// Returns the number in a string, or 0 for a missing key.
pub fn number(reply: &Value) -> u64 {
    reply.as_str().map_or(0, |text| text.parse().unwrap())
}

pub fn is_error(reply: &Value) -> bool {
    reply.as_str().is_some_and(|text| matches!(text.as_bytes(), [b'-', b'A'..=b'Z', ..]))
}

#[track_caller]
pub fn assert_error(reply: &Value, text: &str) {
    assert!(is_error(reply) && reply.to_string().contains(text), "no '{text}' in {:.200}", reply.to_string());
}

pub fn encode(commands: &str) -> Vec<u8> {
    let word = |word: &str| match word {
        EMPTY => Vec::new(),
        BINARY => b"\xff\0\r\n".to_vec(),
        plain => plain.into(),
    };
    commands.split("; ").map(|command| encode_words(command.split(' ').map(word))).collect::<Vec<_>>().concat()
}

pub fn encode_words(words: impl Iterator<Item = Vec<u8>>) -> Vec<u8> {
    let frame = Frame2::Array(words.map(Frame2::BulkString).collect());
    let mut bytes = vec![0; frame.encode_len(false)];
    resp2::encode::encode(&mut bytes, &frame, false).unwrap();
    bytes
}

fn decode(bytes: &[u8]) -> Option<(Value, usize)> {
    match resp2::decode::decode(bytes) {
        Ok(Some((Frame2::Null, length))) if bytes[0] == b'*' => Some(("*-1".into(), length)),
        Ok(decoded) => decoded.map(|(frame, length)| (from_resp2(frame), length)),
        Err(_) => resp3::decode::complete::decode(bytes).unwrap().map(|(frame, length)| (from_resp3(frame), length)),
    }
}

fn text(mark: &str, bytes: Vec<u8>) -> Value {
    let text = String::from_utf8(bytes).unwrap_or_else(|error| error.as_bytes().escape_ascii().to_string());
    format!("{mark}{text}").into()
}

fn from_resp2(frame: Frame2) -> Value {
    match frame {
        Frame2::SimpleString(bytes) => text("+", bytes),
        Frame2::Error(message) => text("-", message.into()),
        Frame2::Integer(number) => number.into(),
        Frame2::BulkString(bytes) => text("", bytes),
        Frame2::Array(items) => items.into_iter().map(from_resp2).collect(),
        Frame2::Null => Value::Null,
    }
}

fn from_resp3(frame: Frame3) -> Value {
    let name = |frame| from_resp3(frame).as_str().unwrap().to_owned();
    match frame {
        Frame3::SimpleString { data, .. } => text("+", data),
        Frame3::SimpleError { data, .. } => text("-", data.into()),
        Frame3::Number { data, .. } => data.into(),
        Frame3::Double { data, .. } => format!(",{data}").into(),
        Frame3::BlobString { data, .. } => text("", data),
        Frame3::VerbatimString { data, .. } => text("=", data),
        Frame3::Array { data, .. } => data.into_iter().map(from_resp3).collect(),
        Frame3::Set { data, .. } => {
            let mut members: Vec<_> = data.into_iter().map(from_resp3).collect();
            members.sort_by_key(Value::to_string);
            json!({"~": members})
        }
        Frame3::Map { data, .. } => data.into_iter().map(|(key, value)| (name(key), from_resp3(value))).collect(),
        Frame3::Push { data, .. } => json!({">": Value::from_iter(data.into_iter().map(from_resp3))}),
        Frame3::Null => "_".into(),
        other => panic!("no command has such a reply: {other:?}"),
    }
}

/// Returns the next message, as its channel and its payload.
#[track_caller]
pub fn next_message(subscriber: &mut Client) -> Value {
    let message = subscriber.reply();
    let [.., channel, payload] = &message.as_array().unwrap()[..] else { panic!("{message}") };
    json!([channel, payload])
}
