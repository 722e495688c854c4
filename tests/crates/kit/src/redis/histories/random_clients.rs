//! Clients that take ids, locks and jobs at random, as programs would.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use causeway_checker::linearizability::{Command, Reply};
use parking_lot::Mutex;

use super::{Histories, RecordingClient};
use crate::Random;

const CLIENTS_PER_PORT: usize = 3;

/// The usual pause before each task of a client, and the number of tasks after which it ends by itself.
const THINK: Duration = Duration::from_millis(2);
const MAX_TASKS: usize = 1_000_000;

/// A history gets no further task when it has so many operations, or so many without a reply. That keeps the checker's
/// search short.
const MAX_OPERATIONS: usize = 100;
const MAX_OPEN_OPERATIONS: usize = 4;

/// Each kind of task has its own histories. All clients share these, so the sides of a partition use the same keys.
const TASKS: [fn(&mut Worker, usize); 5] = [Worker::id, Worker::lock, Worker::queue, Worker::swap, Worker::stream];

/// The clients stop when this is dropped.
pub struct RandomClients {
    shared: Arc<SharedState>,
    threads: Vec<JoinHandle<()>>,
}

struct SharedState {
    histories: Histories,
    /// For each kind of task, the history that gets the next one.
    current: Mutex<[usize; TASKS.len()]>,
    next_value: AtomicU64,
    is_over: AtomicBool,
}

impl RandomClients {
    pub fn start(histories: &Histories, ports: &[u16], seed: u64) -> Self {
        Self::paced(histories, ports, seed, THINK)
    }

    /// Each client pauses before each task, on average for `think`.
    pub fn paced(histories: &Histories, ports: &[u16], seed: u64, think: Duration) -> Self {
        let shared = Arc::new(SharedState {
            histories: histories.clone(),
            current: Mutex::new(TASKS.map(|_| histories.begin())),
            next_value: AtomicU64::new(1),
            is_over: AtomicBool::new(false),
        });
        let mut seeds = Random::new(seed);
        let start = |port| {
            let random = Random::new(seeds.number());
            let mut worker = Worker { client: histories.client(port), random, shared: shared.clone() };
            thread::spawn(move || worker.work(think))
        };
        let threads = ports.repeat(CLIENTS_PER_PORT).into_iter().map(start).collect();
        Self { shared, threads }
    }

    /// Waits until each client has finished its task. Panics if a client has.
    pub fn stop(mut self) {
        let threads = std::mem::take(&mut self.threads);
        drop(self);
        threads.into_iter().for_each(|thread| thread.join().unwrap());
    }
}

impl Drop for RandomClients {
    fn drop(&mut self) {
        self.shared.is_over.store(true, Ordering::Relaxed);
    }
}

impl SharedState {
    fn history_for(&self, task: usize) -> usize {
        let current = &mut self.current.lock()[task];
        let is_full = {
            let history = &self.histories.0.lock().histories[*current];
            let open = history.iter().filter(|operation| operation.reply.is_none()).count();
            history.len() >= MAX_OPERATIONS || open >= MAX_OPEN_OPERATIONS
        };
        if is_full {
            *current = self.histories.begin();
        }
        *current
    }
}

struct Worker {
    client: RecordingClient,
    random: Random,
    shared: Arc<SharedState>,
}

impl Worker {
    fn work(&mut self, think: Duration) {
        for _ in 0..MAX_TASKS {
            thread::sleep(think * self.random.below(200) as u32 / 100);
            if self.shared.is_over.load(Ordering::Relaxed) {
                return;
            }
            self.client.renew_connection();
            let task = self.random.below(TASKS.len() as u64) as usize;
            let history = self.shared.history_for(task);
            TASKS[task](self, history);
        }
    }

    fn id(&mut self, history: usize) {
        self.write_one_of(history, &[Command::TakeId, Command::TakeIdByScript { busy_rounds: 0 }]);
    }

    /// A client without a reply may hold the lock, so it unlocks, too.
    fn lock(&mut self, history: usize) {
        let token = self.new_value();
        if matches!(self.write(history, Command::Lock { token }), Some(Reply::Changed(true)) | None) {
            self.write(history, Command::Unlock { token });
        }
    }

    /// More pops than pushes keep the queue short, and let some blocking pops wait.
    fn queue(&mut self, history: usize) {
        let job = self.new_value();
        let commands =
            [Command::Push { job }, Command::PushWithId { job }, Command::Pop, Command::Pop, Command::BlockingPop];
        self.write_one_of(history, &commands);
    }

    fn swap(&mut self, history: usize) {
        let value = self.new_value();
        if let Some(swap) = self.client.watch(history, value) {
            self.write(history, swap);
        }
    }

    /// Half of the delivered entries stay pending, for a claim.
    fn stream(&mut self, history: usize) {
        let job = self.new_value();
        let next = match self.write_one_of(history, &[Command::AddEntry { job }, Command::Deliver, Command::Claim]) {
            Some(Reply::NoGroup) => Command::CreateGroup,
            Some(Reply::Job(Some(job))) if self.random.percent(50) => Command::Acknowledge { job },
            _ => return,
        };
        self.write(history, next);
    }

    fn new_value(&self) -> u64 {
        self.shared.next_value.fetch_add(1, Ordering::Relaxed)
    }

    fn write_one_of(&mut self, history: usize, commands: &[Command]) -> Option<Reply> {
        let command = *self.random.pick(commands).unwrap();
        self.write(history, command)
    }

    fn write(&mut self, history: usize, command: Command) -> Option<Reply> {
        if self.random.percent(25) {
            self.client.write_and_read(history, command)
        } else {
            self.client.write(history, command)
        }
    }
}
