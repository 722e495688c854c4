//! One run of a case on one server, and the other clients that wait meanwhile.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::cases::{AnswerCheck, CaseCommands};
use super::servers::RespServer;
use crate::client;
use crate::resp_client::RespClient;
use crate::usage::Usage;

/// A bystander pauses for so long before each request. So it adds nothing to the CPU time of a shorter command.
const PAUSE: Duration = Duration::from_millis(10);
/// The kernel updates the CPU time of a thread when it goes to sleep, which is a moment after its reply.
const FALLING_ASLEEP: Duration = Duration::from_micros(500);
/// How much of an answer a message quotes.
const QUOTED_BYTES: usize = 60;

pub(super) const BYSTANDER_ROLES: [&str; 3] = ["reader", "writer", "/livez"];

pub(super) struct CommandSample {
    pub(super) cpu_micros: f64,
    /// What each client got, or the first error.
    pub(super) answer: Result<Vec<AnswerDigest>>,
}

impl CommandSample {
    pub(super) fn take(server: RespServer, commands: &CaseCommands, bystanders: &mut Bystanders) -> Result<Self> {
        let mut clients = commands.measured.iter().map(|_| server.connect()).collect::<Result<Vec<_>>>()?;
        clients[0].pipeline(&commands.before)?;
        let usage = || {
            thread::sleep(FALLING_ASLEEP);
            Usage::of(&[server.process])
        };
        let before = usage()?;
        let answer = bystanders.during(|| run_clients(&mut clients, &commands.measured));
        let cpu_micros = usage()?.cpu_micros_since(&before);
        if answer.is_ok() {
            // A node closes its connections when the primary moves.
            server.connect()?.pipeline(&commands.after)?;
        }
        Ok(Self { cpu_micros, answer })
    }
}

fn run_clients(clients: &mut [RespClient], pipelines: &[Vec<String>]) -> Result<Vec<AnswerDigest>> {
    thread::scope(|scope| {
        let pairs = clients.iter_mut().zip(pipelines);
        let threads =
            Vec::from_iter(pairs.map(|(client, commands)| scope.spawn(|| AnswerDigest::of(client, commands))));
        threads.into_iter().map(|thread| thread.join().expect("a client does not panic")).collect()
    })
}

/// Stands for the replies to a pipeline, which may be large.
#[derive(Debug, Default)]
pub(super) struct AnswerDigest {
    beginning: String,
    items: u64,
    ordered_hash: u64,
    unordered_hash: u64,
}

impl AnswerDigest {
    fn of(client: &mut RespClient, commands: &[String]) -> Result<Self> {
        let mut digest = Self::default();
        client.skim(commands, |item| digest.add(item))?;
        Ok(digest)
    }

    fn add(&mut self, item: &[u8]) {
        if self.beginning.len() + item.len() <= QUOTED_BYTES {
            self.beginning += &String::from_utf8_lossy(item);
        }
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(item);
        self.items += 1;
        self.ordered_hash = self.ordered_hash.wrapping_add(hash.wrapping_mul(self.items));
        self.unordered_hash = self.unordered_hash.wrapping_add(hash);
    }

    pub(super) fn matches(&self, other: &Self, check: AnswerCheck) -> bool {
        match check {
            AnswerCheck::Same => self.ordered_hash == other.ordered_hash,
            AnswerCheck::Unordered => self.unordered_hash == other.unordered_hash,
            AnswerCheck::Length => self.items == other.items,
            AnswerCheck::Success | AnswerCheck::NodeOnly => true,
        }
    }
}

/// Clients that send small requests while a case runs.
#[derive(Default)]
pub(super) struct Bystanders(Vec<Bystander>);

struct Bystander {
    role: &'static str,
    request: Box<dyn FnMut() -> Result<()> + Send>,
    longest_wait: Duration,
    error: Option<String>,
}

impl Bystanders {
    pub(super) fn connect(node: RespServer, http_port: u16) -> Result<Self> {
        let [reader, writer, prober] = BYSTANDER_ROLES;
        // The node has at most one serving thread for each processor.
        let readers = std::iter::repeat_n((reader, "GET bystander"), thread::available_parallelism()?.get());
        let mut all = Vec::new();
        for (role, command) in readers.chain([(writer, "SET bystander 1")]) {
            let mut client = node.connect()?;
            client.call("SELECT 9")?;
            all.push(Bystander::new(role, move || client.call(command).map(drop)));
        }
        all.push(Bystander::new(prober, move || client::get(http_port, "/livez")?.ok().map(drop)));
        Ok(Self(all))
    }

    fn during<T>(&mut self, work: impl FnOnce() -> T) -> T {
        thread::scope(|scope| {
            // Dropping these stops the bystanders.
            let _senders = Vec::from_iter(self.0.iter_mut().map(|bystander| {
                let (sender, stop) = mpsc::channel();
                scope.spawn(move || bystander.run(&stop));
                sender
            }));
            work()
        })
    }

    /// Returns the longest wait for each of the [roles](BYSTANDER_ROLES).
    pub(super) fn longest_waits(&self) -> [Duration; 3] {
        BYSTANDER_ROLES.map(|role| {
            let of_role = self.0.iter().filter(|bystander| bystander.role == role);
            of_role.map(|bystander| bystander.longest_wait).max().unwrap_or_default()
        })
    }

    pub(super) fn error(self) -> Option<String> {
        self.0.into_iter().find_map(|bystander| bystander.error)
    }
}

impl Bystander {
    fn new(role: &'static str, request: impl FnMut() -> Result<()> + Send + 'static) -> Self {
        Self { role, request: Box::new(request), longest_wait: Duration::ZERO, error: None }
    }

    fn run(&mut self, stop: &Receiver<()>) {
        while self.error.is_none() && stop.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
            let began = Instant::now();
            self.error = (self.request)().err().map(|error| format!("{}: {error}", self.role));
            self.longest_wait = self.longest_wait.max(began.elapsed());
        }
    }
}
