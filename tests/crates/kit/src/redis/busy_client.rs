//! A client that keeps sending commands while a test does something else.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::redis::client::Client;

const PAUSE: Duration = Duration::from_millis(5);
const MAX_ROUNDS: usize = 200_000;

/// Repeats commands that must succeed, until it is stopped or dropped.
pub struct BusyClient {
    running: Sender<()>,
    thread: JoinHandle<BusyReport>,
}

pub struct BusyReport {
    pub rounds: usize,
    pub longest_wait: Duration,
}

impl BusyClient {
    /// Returns after the first round. In `commands`, `#` stands for the number of the round, from 0.
    pub fn start(port: u16, commands: &str) -> Self {
        let mut client = Client::connect(port);
        let commands = commands.to_owned();
        let mut run_round = move |round: usize| {
            let began = Instant::now();
            client.call(&commands.replace('#', &round.to_string()));
            began.elapsed()
        };
        let mut report = BusyReport { rounds: 1, longest_wait: run_round(0) };
        let (running, stopped) = channel();
        let thread = thread::spawn(move || {
            while report.rounds < MAX_ROUNDS && stopped.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
                report.longest_wait = report.longest_wait.max(run_round(report.rounds));
                report.rounds += 1;
            }
            report
        });
        Self { running, thread }
    }

    pub fn stop(self) -> BusyReport {
        drop(self.running);
        self.thread.join().unwrap()
    }
}
