//! The load generator. It shares the processors with the measured system, so it does as little as possible. Requests
//! are prepared, and only their keys are filled in. It checks only the status and length of answers. One thread serves
//! all connections.
//!
//! In a *closed* loop, each connection sends its next request when the last one is answered. This measures throughput.
//! In an *open* loop, requests are due at a given rate, even if answers are late. Latency then counts from when a
//! request was due, so that a server which stalls can't hide the requests that would have come meanwhile ("coordinated
//! omission").

mod connection;
mod flood;
mod keys;
mod run;

use anyhow::Result;
use fastrand::Rng;
use hdrhistogram::Histogram;
use tokio::task::LocalSet;

pub use self::connection::{Answer, Connection, Protocol};
pub use self::flood::{Flood, Flooded, STEP};
pub use self::keys::Keys;
pub use self::run::{Amount, Outcome, Pace, Workload};

/// The place of a key's number: nine digits. They are valid as plain text and as base64 (etcd).
pub const KEY: &str = "#########";

/// A kind of request. Cheap to clone: every connection has its own.
#[derive(Clone)]
pub struct Request {
    /// How frequent it is, in relation to the other kinds.
    pub share: u32,
    bytes: Vec<u8>,
    /// Where each [`KEY`] begins in the bytes.
    pub key_offsets: Vec<usize>,
    keys: Keys,
    /// The expected answer. Any other ends the run.
    pub right: Right,
}

#[derive(Clone, Copy, Debug)]
pub struct Right {
    /// The HTTP status. For Redis, 200 stands for `OK`, a number, a value or an array, and 404 for a missing key.
    pub status: u16,
    /// The length of the body, if it is known.
    pub body: Option<usize>,
}

impl Request {
    /// A request that must succeed. Every [`KEY`] in its text is the number of a key.
    pub fn new(text: &str, keys: Keys) -> Self {
        let key_offsets = text.match_indices(KEY).map(|(at, _)| at).collect();
        Self { share: 1, bytes: text.into(), key_offsets, keys, right: Right { status: 200, body: None } }
    }

    pub fn expecting(self, status: u16, body_bytes: usize) -> Self {
        Self { right: Right { status, body: Some(body_bytes) }, ..self }
    }

    pub fn with_share(self, share: u32) -> Self {
        Self { share, ..self }
    }

    /// Chooses keys, and returns the bytes to send.
    fn next(&mut self, random: &mut Rng) -> &[u8] {
        for (at, mut number) in self.key_offsets.iter().zip(self.keys.choose(self.key_offsets.len(), random)) {
            for digit in self.bytes[*at..*at + KEY.len()].iter_mut().rev() {
                *digit = b'0' + (number % 10) as u8;
                number /= 10;
            }
        }
        &self.bytes
    }
}

/// A histogram for nanoseconds up to a minute.
pub fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, 60_000_000_000, 3).expect("the bounds are right")
}

/// Runs a future, and the tasks that it spawns, on this thread.
pub fn block_on<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    LocalSet::new().block_on(&tokio::runtime::Builder::new_current_thread().enable_all().build()?, future)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_substitutes_key_numbers() {
        let mut request = Request::new("a#########b#########", Keys::One(123_456_788));
        assert_eq!(request.next(&mut Rng::with_seed(0)), b"a123456788b123456789");
        request.keys = Keys::One(1);
        assert_eq!(request.next(&mut Rng::with_seed(0)), b"a000000001b000000002");
    }

    #[test]
    fn lengths_count_the_body() {
        let text = crate::client::request("PATCH", "/set", "", "{}");
        assert!(text.ends_with("Content-Length: 2\r\n\r\n{}"), "{text}");
    }
}
