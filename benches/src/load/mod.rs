//! The load generator. It shares the processors with the measured system, so it does as little as possible. Requests
//! are prepared, and only their keys are filled in. It checks only the status and length of answers. One thread serves
//! all connections.

mod connection;
mod keys;
mod request;
mod run;

use std::io;

pub(crate) use self::keys::Keys;
pub(crate) use self::request::{KEY, Request, Shape, batch};
pub(crate) use self::run::{Pace, Workload, run_together};

/// A system as its clients reach it.
#[derive(Clone)]
pub(crate) struct Target {
    /// The name in the tables.
    pub(crate) name: &'static str,
    /// The processes whose CPU time is measured.
    pub(crate) processes: Vec<u32>,
    /// The load generator distributes its connections over these ports of loopback.
    pub(crate) ports: Vec<u16>,
}

impl Target {
    pub(crate) fn named(self, name: &'static str) -> Self {
        Self { name, ..self }
    }

    /// Returns a load that chooses one of these requests at random each time.
    pub(crate) fn load(&self, requests: impl Into<Vec<Request>>) -> Workload {
        Workload { target: self.clone(), requests: requests.into() }
    }

    /// Repeats a Redis command until it has had the first `count` numbers in its places for keys.
    pub(crate) fn fill(&self, command: &str, count: u64) -> io::Result<()> {
        let requests = count.div_ceil(command.matches(KEY).count().max(1) as u64);
        self.load([Request::resp(command, Keys::fresh())]).try_run(8, Pace::Times(requests)).map(drop)
    }

    /// Writes all keys of a shape with `MSET`.
    pub(crate) fn fill_strings(&self, shape: Shape) {
        self.fill(&batch("MSET", &format!("{} {}", shape.key(), shape.value())), shape.keys).expect(self.name);
    }
}
