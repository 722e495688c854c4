//! Prepared requests, and the keys and values in them.

use causeway_testkit::redis::encode;
use fastrand::Rng;

use super::connection::{Answer, Protocol};
use super::keys::Keys;

/// The place of a key's number: nine digits.
pub(crate) const KEY: &str = "#########";

/// A kind of request. Each connection has its own copy.
#[derive(Clone)]
pub(crate) struct Request {
    pub(super) protocol: Protocol,
    bytes: Vec<u8>,
    /// Where each [`KEY`] begins in the bytes.
    key_offsets: Vec<usize>,
    keys: Keys,
    expected_status: u16,
    /// `None` accepts any length.
    expected_body_bytes: Option<usize>,
}

impl Request {
    fn new(protocol: Protocol, text: String, keys: Keys) -> Self {
        let key_offsets = text.match_indices(KEY).map(|(at, _)| at).collect();
        Self { protocol, bytes: text.into(), key_offsets, keys, expected_status: 200, expected_body_bytes: None }
    }

    /// Prepares Redis commands that must succeed, written as for the kit's client. A pipeline counts as one request.
    pub(crate) fn resp(commands: &str, keys: Keys) -> Self {
        let replies = commands.split("; ").count();
        Self::new(Protocol::Resp { replies }, String::from_utf8(encode(commands)).unwrap(), keys)
    }

    pub(crate) fn http_get(path: &str, keys: Keys) -> Self {
        Self::new(Protocol::Http, format!("GET {path} HTTP/1.1\r\nHost: bench\r\n\r\n"), keys)
    }

    pub(crate) fn http_json(method_and_path: &str, body: &str, keys: Keys) -> Self {
        let headers = format!("Host: bench\r\nContent-Type: application/json\r\nContent-Length: {}\r\n", body.len());
        Self::new(Protocol::Http, format!("{method_and_path} HTTP/1.1\r\n{headers}\r\n{body}"), keys)
    }

    pub(crate) fn expecting(self, status: u16, body_bytes: usize) -> Self {
        Self { expected_status: status, expected_body_bytes: Some(body_bytes), ..self }
    }

    pub(super) fn accepts(&self, answer: Answer) -> bool {
        answer.status == self.expected_status && self.expected_body_bytes.is_none_or(|bytes| bytes == answer.body_bytes)
    }

    /// Chooses keys, and returns the bytes to send.
    pub(super) fn next(&mut self, random: &mut Rng) -> &[u8] {
        for (at, mut number) in self.key_offsets.iter().zip(self.keys.choose(self.key_offsets.len(), random)) {
            for digit in self.bytes[*at..*at + KEY.len()].iter_mut().rev() {
                *digit = b'0' + (number % 10) as u8;
                number /= 10;
            }
        }
        &self.bytes
    }
}

/// Returns a Redis command with a hundred times these arguments.
pub(crate) fn batch(command: &str, arguments: &str) -> String {
    format!("{command}{}", format!(" {arguments}").repeat(100))
}

/// The number and the size of the keys and values of a load.
#[derive(Clone, Copy)]
pub(crate) struct Shape {
    pub(crate) keys: u64,
    /// At least the length of [`KEY`].
    pub(crate) key_bytes: usize,
    pub(crate) value_bytes: usize,
}

impl Shape {
    /// Returns the shape of so many short keys with short values.
    pub(crate) fn of(keys: u64) -> Self {
        Self { keys, key_bytes: 12, value_bytes: 32 }
    }

    /// Returns a key, with a place for its number.
    pub(crate) fn key(self) -> String {
        format!("{}{KEY}", "k".repeat(self.key_bytes - KEY.len()))
    }

    pub(crate) fn value(self) -> String {
        "v".repeat(self.value_bytes)
    }

    pub(crate) fn uniform(self) -> Keys {
        Keys::Uniform(self.keys)
    }

    /// Prepares a read of an existing key.
    pub(crate) fn http_read(self, choice: Keys) -> Request {
        Request::http_get(&format!("/read?key={}", self.key()), choice).expecting(200, self.value_bytes)
    }

    /// Prepares one write of so many keys.
    pub(crate) fn http_write(self, keys: usize, choice: Keys) -> Request {
        let entries = vec![format!(r#""{}":"{}""#, self.key(), self.value()); keys].join(",");
        Request::http_json("PATCH /set", &format!(r#"{{"values":{{{entries}}}}}"#), choice)
    }

    /// Prepares a `GET` of a random key, which must exist.
    pub(crate) fn get(self) -> Request {
        Request::resp(&format!("GET {}", self.key()), self.uniform()).expecting(200, self.value_bytes)
    }

    /// Prepares a `SET` of a random key.
    pub(crate) fn set(self) -> Request {
        self.pipeline_of_sets(1)
    }

    pub(crate) fn pipeline_of_sets(self, commands: usize) -> Request {
        Request::resp(&vec![format!("SET {} {}", self.key(), self.value()); commands].join("; "), self.uniform())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_substitutes_key_numbers() {
        let mut request = Request::new(Protocol::Http, format!("a{KEY}b{KEY}"), Keys::One(123_456_788));
        assert_eq!(request.next(&mut Rng::with_seed(0)), b"a123456788b123456789");
        request.keys = Keys::One(1);
        assert_eq!(request.next(&mut Rng::with_seed(0)), b"a000000001b000000002");
    }
}
