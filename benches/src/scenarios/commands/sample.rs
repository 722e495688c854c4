//! One run of a case on one server, and the other clients that wait meanwhile.

use std::io;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use causeway_testkit::redis::Client;
use causeway_testkit::{Api, send};
use reqwest::Method;

use super::cases::CaseCommands;
use super::servers::RespServer;
use crate::answers::AnswerDigest;
use crate::waiting::{block_on, with_cpu_time};

/// The pause of a bystander before each request. If a command ends within this time, bystanders add nothing to its CPU time.
const PAUSE: Duration = Duration::from_millis(10);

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
        let run = || bystanders.during(|| run_clients(&clients, &commands.measured));
        let (answer, cpu_time) = with_cpu_time(server.process, run);
        let cpu_micros = cpu_time.as_secs_f64() * 1e6;
        if answer.is_ok() && !commands.after.is_empty() {
            // This needs a new connection, because a node closes its connections when the primary moves.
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
        // One reader for each processor, to cover all serving threads: the node has at most that many.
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
            // Dropping the senders stops the bystanders.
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
