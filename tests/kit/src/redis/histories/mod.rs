//! Records what Redis clients send and get, for the [checker of linearizability](causeway_checker::linearizability).
//!
//! Each history has keys of its own, whose names begin with its number. A test sends chosen commands through a
//! [`RecordingClient`], or lets [`RandomClients`] work.

mod random_clients;
mod wire;

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;

use causeway_checker::Violation;
use causeway_checker::linearizability::{self, Command, Operation, Reply, Tick};
use parking_lot::Mutex;
use serde_json::Value;

pub use self::random_clients::RandomClients;
use self::wire::{KeyNames, Request};
pub use self::wire::{SCRIPT_IS_BUSY, SCRIPT_IS_DONE};
use crate::redis::client::Client;
use crate::until;

/// The histories of one database. Clones share them.
#[derive(Clone, Default)]
pub struct Histories(Arc<Mutex<Recording>>);

#[derive(Default)]
struct Recording {
    last_tick: Tick,
    histories: Vec<Vec<Operation>>,
    /// For each port, how many writes have had a reply that is no refusal.
    acknowledged: BTreeMap<u16, usize>,
}

impl Recording {
    fn tick(&mut self) -> Tick {
        self.last_tick += 1;
        self.last_tick
    }
}

impl Histories {
    /// Begins a history, and returns its number.
    pub fn begin(&self) -> usize {
        let histories = &mut self.0.lock().histories;
        histories.push(Vec::new());
        histories.len() - 1
    }

    pub fn client(&self, port: u16) -> RecordingClient {
        RecordingClient { histories: self.clone(), port, connection: None, entry_ids: BTreeMap::new() }
    }

    /// Returns the operations of all histories.
    pub fn operations(&self) -> Vec<Operation> {
        self.0.lock().histories.concat()
    }

    /// Waits until the server at each port has acknowledged so many more writes.
    pub async fn until_more(&self, writes: usize, ports: &[u16]) {
        let count = |port| self.0.lock().acknowledged.get(port).copied().unwrap_or(0);
        for (port, before) in ports.iter().zip(Vec::from_iter(ports.iter().map(count))) {
            let describe = async || format!("port {port} has acknowledged {} writes", count(port) - before);
            until(async || (count(port) >= before + writes).then_some(()), describe).await;
        }
    }

    /// Reads the keys of each history at each port, and returns the first violation of each history that has one.
    /// The nodes should have exchanged all their ops, so that the reads show a write that has merged late.
    pub async fn finish(&self, ports: &[u16]) -> Vec<Violation> {
        let count = self.0.lock().histories.len();
        for port in ports {
            let mut client = self.client(*port);
            for history in 0..count {
                let read = async || client.write_and_read(history, Command::DeleteNothing).filter(is_acknowledged);
                until(read, async || format!("port {port} takes no write")).await;
            }
        }
        self.0.lock().histories.iter().filter_map(|history| linearizability::check(history).err()).collect()
    }
}

pub fn is_acknowledged(reply: &Reply) -> bool {
    *reply != Reply::Refused
}

/// A client that connects again when it has lost its connection. It never sends a command twice.
pub struct RecordingClient {
    histories: Histories,
    port: u16,
    connection: Option<Client>,
    /// For each job that a consumer group has given to this client, the id of its entry.
    entry_ids: BTreeMap<u64, String>,
}

impl RecordingClient {
    /// Returns `None` if the server can't be reached, or closes the connection.
    pub fn write(&mut self, history: usize, command: Command) -> Option<Reply> {
        self.record_write(history, command).map(|(_, reply)| reply)
    }

    /// Does the same, and reads all keys of the history unless the write is refused. Returns `None` if the read fails.
    pub fn write_and_read(&mut self, history: usize, command: Command) -> Option<Reply> {
        let (index, reply) = self.record_write(history, command)?;
        if is_acknowledged(&reply) {
            let keys = wire::keys(&self.exchange(&KeyNames::of(history).read())?);
            let mut recording = self.histories.0.lock();
            recording.histories[history][index].read = Some((recording.tick(), keys));
        }
        Some(reply)
    }

    /// Watches the register, and returns the command that sets it next. Returns `None` if the watched value is unknown.
    pub fn watch(&mut self, history: usize, value: u64) -> Option<Command> {
        self.connect()?;
        let replies = self.exchange(&KeyNames::of(history).watch())?;
        let seen = wire::watched_value(&replies);
        if seen.is_none() {
            self.exchange(&Request::of("UNWATCH"))?;
        }
        Some(Command::Swap { seen: seen?, value })
    }

    /// Also returns the index of the operation.
    fn record_write(&mut self, history: usize, command: Command) -> Option<(usize, Reply)> {
        self.connect()?;
        let request = KeyNames::of(history).write(command, &self.entry_ids);
        let index = {
            let mut recording = self.histories.0.lock();
            let sent = recording.tick();
            recording.histories[history].push(Operation { command, sent, reply: None, read: None });
            recording.histories[history].len() - 1
        };
        let replies = self.exchange(&request)?;
        let reply = wire::reply(command, &replies, &mut self.entry_ids);
        let mut recording = self.histories.0.lock();
        recording.histories[history][index].reply = Some((recording.tick(), reply));
        *recording.acknowledged.entry(self.port).or_default() += usize::from(is_acknowledged(&reply));
        Some((index, reply))
    }

    fn connect(&mut self) -> Option<()> {
        if self.connection.is_none() {
            self.connection = Some(Client::try_connect(self.port).ok()?);
        }
        Some(())
    }

    /// Drops the connection unless all replies arrive.
    fn exchange(&mut self, request: &Request) -> Option<Vec<Value>> {
        let mut connection = self.connection.take()?;
        connection.stream.write_all(&request.bytes).ok()?;
        let replies = (0..request.commands).map(|_| connection.next_reply()).collect::<Option<_>>()?;
        self.connection = Some(connection);
        Some(replies)
    }
}
