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
mod template;

pub use connection::{Answer, Connection, Protocol};
pub use flood::{Flood, Flooded, STEP};
pub use keys::Keys;
pub(crate) use run::histogram;
pub use run::{Amount, Outcome, Pace, run};
pub use template::{KEY, Template};

/// A kind of request. Cheap to clone: every connection has its own.
#[derive(Clone)]
pub struct Request {
    /// How frequent it is, in relation to the other kinds.
    pub share: u32,
    pub template: Template,
    pub keys: Keys,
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

/// A load for one system.
#[derive(Clone)]
pub struct Workload {
    pub protocol: Protocol,
    /// The load generator distributes its connections over these ports.
    pub ports: Vec<u16>,
    /// The kinds of requests, mixed by their shares.
    pub requests: Vec<Request>,
}
