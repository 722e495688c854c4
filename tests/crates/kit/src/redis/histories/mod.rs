//! Records what Redis clients send and get, for the [checker of linearizability](causeway_checker::linearizability).
//!
//! Each history has keys of its own, whose names begin with its number. A test sends chosen commands through a
//! [`RecordingClient`], or lets [`RandomClients`] work.
//!
//! A test can also say which nodes it [disturbs](Histories::disturb). The clients of all others should notice at most a
//! pause. In the histories, a disturbance excuses only one reply: the abort of a transaction that watches a missing key. A primary that
//! has restarted, or received a state transfer, can't tell whether that key existed meanwhile.

mod busy_script;
mod random_clients;
mod wire;

use std::collections::BTreeMap;
use std::io::Write;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use causeway_checker::Violation;
use causeway_checker::linearizability::{self, Command, Operation, Reply, Tick};
use parking_lot::Mutex;
use serde_json::Value;

pub use self::busy_script::freeze_with_waiting_script;
pub use self::random_clients::RandomClients;
use self::wire::{KeyNames, Request};
use crate::redis::client::Client;
use crate::{HANG_TIMEOUT, until, until_done};

/// A reply can wait for a whole fault, which lasts until the other nodes have made progress, and then for the recovery. A test
/// allows each of these its own [`HANG_TIMEOUT`].
const REPLY_TIMEOUT: Duration = HANG_TIMEOUT.saturating_mul(4);

/// The histories of one database. Clones share them.
#[derive(Clone, Default)]
pub struct Histories(Arc<Mutex<Recording>>);

#[derive(Default)]
struct Recording {
    last_tick: Tick,
    histories: Vec<Vec<Operation>>,
    /// For each port, how many writes have had a reply that is no refusal.
    acknowledged: BTreeMap<u16, usize>,
    /// How many of the first histories are finished.
    finished: usize,
    /// For each port, when its last disturbance has ended; `Tick::MAX` while that lasts.
    calm_since: BTreeMap<u16, Tick>,
    side_effects: SideEffects,
}

/// What the clients of undisturbed nodes have noticed.
#[derive(Clone, Debug, Default)]
pub struct SideEffects {
    /// The port of each refused write.
    pub refusals: Vec<u16>,
    /// The port of each closed connection.
    pub closings: Vec<u16>,
    /// The longest wait for a reply.
    pub longest_pause: Duration,
}

impl Recording {
    fn tick(&mut self) -> Tick {
        self.last_tick += 1;
        self.last_tick
    }

    /// Whether the node has been undisturbed since that tick.
    fn is_calm(&self, port: u16, since: Tick) -> bool {
        self.calm_since.get(&port).is_none_or(|calm_since| *calm_since < since)
    }

    fn are_all_calm(&self, since: Tick) -> bool {
        self.calm_since.values().all(|calm_since| *calm_since < since)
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
        RecordingClient {
            histories: self.clone(),
            port,
            connection: None,
            connected: 0,
            watched: 0,
            entry_ids: BTreeMap::new(),
        }
    }

    /// Returns the operations of all histories.
    pub fn operations(&self) -> Vec<Operation> {
        self.0.lock().histories.concat()
    }

    /// Records that the clients of this port may be refused or closed, until the next call of [`calm`](Self::calm).
    pub fn disturb(&self, port: u16) {
        self.0.lock().calm_since.insert(port, Tick::MAX);
    }

    /// Ends all disturbances.
    pub fn calm(&self) {
        let mut recording = self.0.lock();
        let now = recording.tick();
        recording.calm_since.values_mut().for_each(|since| *since = now.min(*since));
    }

    /// Returns the side effects since the last call.
    pub fn take_side_effects(&self) -> SideEffects {
        std::mem::take(&mut self.0.lock().side_effects)
    }

    /// Returns how many writes the server at this port has acknowledged.
    pub fn acknowledged(&self, port: u16) -> usize {
        self.0.lock().acknowledged.get(&port).copied().unwrap_or(0)
    }

    /// Waits until the server at each port has acknowledged so many more writes.
    pub async fn until_more(&self, writes: usize, ports: &[u16]) {
        let count = |port: &u16| self.acknowledged(*port);
        for (port, before) in ports.iter().zip(Vec::from_iter(ports.iter().map(count))) {
            until_done(async || (port, count(port) - before), |(_, more)| *more >= writes).await;
        }
    }

    /// Reads the keys of each history at each port, and returns the first violation of each history that has one.
    /// The nodes should have exchanged all their ops, so that the reads show a write that has merged late.
    /// A later call takes only the histories that begin after this one.
    pub async fn finish(&self, ports: &[u16]) -> Vec<Violation> {
        let unfinished = self.skip();
        for port in ports {
            let mut client = self.client(*port);
            let read = async || client.read_all(unfinished.clone());
            until(read, async || format!("port {port} takes no write")).await;
        }
        let histories = &self.0.lock().histories[unfinished];
        histories.iter().filter_map(|history| linearizability::check(history).err()).collect()
    }

    /// Finishes the histories without a check, and returns their numbers.
    pub fn skip(&self) -> Range<usize> {
        let mut recording = self.0.lock();
        let count = recording.histories.len();
        std::mem::replace(&mut recording.finished, count)..count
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
    connected: Tick,
    /// When this client sent its last `WATCH`.
    watched: Tick,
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
        self.watched = self.histories.0.lock().tick();
        let replies = self.exchange(&KeyNames::of(history).watch())?;
        let seen = wire::watched_value(&replies);
        if seen.is_none() {
            self.exchange(&Request::of("UNWATCH"))?;
        }
        Some(Command::Swap { seen: seen?, value })
    }

    /// Takes ids by script, and tries again after a failure. Increments would be added to a value that merges late,
    /// which gives the right sum.
    pub async fn take_ids(&mut self, history: usize, count: usize) {
        for _ in 0..count {
            let id = async || self.write(history, Command::TakeIdByScript { busy_rounds: 0 }).filter(is_acknowledged);
            until(id, async || "the node gives no id".into()).await;
        }
    }

    /// Reads the keys of these histories after one shared write. The write changes no key, so each history can record it as its own.
    fn read_all(&mut self, histories: Range<usize>) -> Option<()> {
        let (index, _) =
            self.record_write(histories.start, Command::DeleteNothing).filter(|(_, it)| is_acknowledged(it))?;
        let write = self.histories.0.lock().histories[histories.start].remove(index);
        for history in histories {
            let keys = wire::keys(&self.exchange(&KeyNames::of(history).read())?);
            let mut recording = self.histories.0.lock();
            let read = Some((recording.tick(), keys));
            recording.histories[history].push(Operation { read, ..write.clone() });
        }
        Some(())
    }

    /// Drops a connection from before the end of a disturbance, because its side effects would never count.
    fn renew_connection(&mut self) {
        let recording = self.histories.0.lock();
        if recording.is_calm(self.port, Tick::MAX) && !recording.is_calm(self.port, self.connected) {
            self.connection = None;
        }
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
        let is_excused = matches!((command, reply), (Command::Swap { seen: None, .. }, Reply::Changed(false)))
            && !recording.are_all_calm(self.watched);
        let reply = if is_excused { Reply::Refused } else { reply };
        recording.histories[history][index].reply = Some((recording.tick(), reply));
        *recording.acknowledged.entry(self.port).or_default() += usize::from(is_acknowledged(&reply));
        if !is_acknowledged(&reply) && !is_excused && recording.is_calm(self.port, self.connected) {
            recording.side_effects.refusals.push(self.port);
        }
        Some((index, reply))
    }

    fn connect(&mut self) -> Option<()> {
        if self.connection.is_none() {
            self.connected = self.histories.0.lock().tick();
            self.connection = Some(Client::try_connect_to(([127, 0, 0, 1], self.port).into(), REPLY_TIMEOUT).ok()?);
        }
        Some(())
    }

    /// Drops the connection unless all replies arrive.
    fn exchange(&mut self, request: &Request) -> Option<Vec<Value>> {
        let mut connection = self.connection.take()?;
        let began = Instant::now();
        let sent = connection.stream.write_all(&request.bytes).ok();
        let replies: Option<_> = sent.and_then(|()| (0..request.commands).map(|_| connection.next_reply()).collect());
        let mut recording = self.histories.0.lock();
        if recording.is_calm(self.port, self.connected) {
            let SideEffects { closings, longest_pause, .. } = &mut recording.side_effects;
            closings.extend(replies.is_none().then_some(self.port));
            *longest_pause = began.elapsed().max(*longest_pause);
        }
        self.connection = replies.is_some().then_some(connection);
        replies
    }
}
