//! One run of a case on one server, and the other clients that wait meanwhile.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use causeway_testkit::redis::{Client, encode};
use causeway_testkit::usage::thread_cpu_times;
use causeway_testkit::{Api, send};
use reqwest::Method;

use super::cases::{AnswerCheck, CaseCommands};
use super::servers::RespServer;
use crate::waiting::block_on;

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
    pub(super) answer: io::Result<Vec<AnswerDigest>>,
}

impl CommandSample {
    pub(super) fn take(server: RespServer, commands: &CaseCommands, bystanders: &mut Bystanders) -> Self {
        let mut clients = Vec::from_iter(commands.measured.iter().map(|_| server.connect()));
        if !commands.before.is_empty() {
            clients[0].call(&commands.before);
        }
        let cpu_times = || {
            thread::sleep(FALLING_ASLEEP);
            thread_cpu_times(server.process).expect("the server has ended, maybe for lack of memory")
        };
        let before = cpu_times();
        let answer = bystanders.during(|| run_clients(&clients, &commands.measured));
        let growth = cpu_times().into_iter().map(|(id, time)| time - before.get(&id).copied().unwrap_or_default());
        let cpu_micros = growth.sum::<Duration>().as_secs_f64() * 1e6;
        if answer.is_ok() && !commands.after.is_empty() {
            // A node closes its connections when the primary moves.
            server.connect().call(&commands.after);
        }
        Self { cpu_micros, answer }
    }
}

fn run_clients(clients: &[Client], pipelines: &[String]) -> io::Result<Vec<AnswerDigest>> {
    thread::scope(|scope| {
        let pairs = clients.iter().zip(pipelines);
        let threads =
            Vec::from_iter(pairs.map(|(client, commands)| scope.spawn(|| AnswerDigest::of(client, commands))));
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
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
    /// Sends a pipeline, and adds each string, number and length of an array in its replies. The kit's client would keep
    /// a whole reply, and parse it again after each read.
    fn of(client: &Client, commands: &str) -> io::Result<Self> {
        (&client.stream).write_all(&encode(commands))?;
        let mut replies = BufReader::new(&client.stream);
        let mut digest = Self::default();
        let mut line = String::new();
        let mut string = Vec::new();
        let mut missing = commands.split("; ").count();
        while missing > 0 {
            missing -= 1;
            line.clear();
            replies.read_line(&mut line)?;
            match line.trim_end().split_at_checked(1).ok_or(ErrorKind::UnexpectedEof)? {
                ("-", error) => return Err(io::Error::other(error)),
                ("$", length) if length != "-1" => {
                    string.resize(length.parse::<usize>().unwrap() + "\r\n".len(), 0);
                    replies.read_exact(&mut string)?;
                    digest.add(&string);
                }
                ("*", count) if count != "-1" => {
                    missing += count.parse::<usize>().unwrap();
                    digest.add(line.as_bytes());
                }
                _ => digest.add(line.as_bytes()),
            }
        }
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
    request: Box<dyn FnMut() -> io::Result<()> + Send>,
    longest_wait: Duration,
    error: Option<String>,
}

impl Bystanders {
    pub(super) fn connect(node: RespServer, api: Api) -> Self {
        let [reader, writer, prober] = BYSTANDER_ROLES;
        // The node has at most one serving thread for each processor.
        let readers = std::iter::repeat_n((reader, "GET bystander"), thread::available_parallelism().unwrap().get());
        let mut all = Vec::new();
        for (role, command) in readers.chain([(writer, "SET bystander 1")]) {
            let mut client = node.connect();
            client.call("SELECT 9");
            all.push(Bystander::new(role, move || client.try_call(command).map(drop)));
        }
        all.push(Bystander::new(prober, move || {
            let answer = block_on(send(api.request(Method::GET, "/livez"))).map_err(io::Error::other)?;
            if answer.status == 200 { Ok(()) } else { Err(io::Error::other(answer.body)) }
        }));
        Self(all)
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
    fn new(role: &'static str, request: impl FnMut() -> io::Result<()> + Send + 'static) -> Self {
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
