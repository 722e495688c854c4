//! A read of a collection is never older than the last reply, although other readers keep filling the node's caches.
//!
//! A hash, a set, a list and a sorted set follow one model. A read must show the last state that was acknowledged before the read
//! began, or a later one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Sender, TryRecvError, channel};
use std::thread::{self, JoinHandle};

use causeway_testkit::redis::{Client, RedisNode, SHORT_LOG, cluster, heal_by_state_transfer, strings};
use causeway_testkit::sized;
use itertools::Itertools;
use parking_lot::Mutex;
use serde_json::{Value, json};

use self::ElementChange::{Append, Delete, Expire, Fill, Overwrite, RemoveFirst, Trim};

const SIZES: [usize; 3] = [10, 100, 2_000];
const EXPIRY_MS: u64 = 50;
const MAX_READER_ROUNDS: usize = 1_000_000;
/// Each entry is one transaction. Some keep the length of the collections, so that a cache can't detect a change by the length.
const TRANSACTIONS: [&[ElementChange]; 10] = [
    &[Fill],
    &[Overwrite],
    &[Append],
    &[RemoveFirst],
    &[Append, RemoveFirst],
    &[Delete, Fill],
    &[Trim],
    &[Delete],
    &[Fill],
    &[Expire],
];

#[derive(Clone, Copy, PartialEq)]
enum ElementChange {
    Fill,
    Append,
    Overwrite,
    RemoveFirst,
    Trim,
    Delete,
    Expire,
}

/// The elements by their number, each with the version that wrote it. All numbers have five digits, and so sort like text.
#[derive(Clone, Default)]
struct ElementModel {
    elements: BTreeMap<usize, usize>,
    version: usize,
}

const FIRST_NUMBER: usize = 10_000;

impl ElementModel {
    /// Applies a change to the model, and returns the commands that make the same change at a node.
    fn change(&mut self, change: ElementChange, size: usize) -> String {
        self.version += 1;
        let numbers = Vec::from_iter(self.elements.keys().copied());
        let half = numbers.len() / 2;
        match change {
            Fill => self.write("RPUSH l", FIRST_NUMBER + self.version % 3, size),
            Append => self.write("RPUSH l", numbers.last().unwrap() + 1, 1),
            Overwrite => self.write(&format!("LSET l {half}"), numbers[half], 1),
            RemoveFirst => format!("{}; LPOP l; ZREM z e{}", self.remove(&numbers[..1]), numbers[0]),
            Trim => format!("{}; LTRIM l {half} -1; ZREMRANGEBYRANK z 0 {}", self.remove(&numbers[..half]), half - 1),
            Delete => {
                self.elements.clear();
                "DEL h s l z".to_owned()
            }
            Expire => {
                self.elements.clear();
                ["h", "s", "l", "z"].map(|key| format!("PEXPIRE {key} {EXPIRY_MS}")).join("; ")
            }
        }
    }

    fn write(&mut self, list_command: &str, first: usize, count: usize) -> String {
        let version = self.version;
        let numbers = || first..first + count;
        self.elements.extend(numbers().map(|number| (number, version)));
        let fields = numbers().map(|number| format!("e{number} {}", value(number, version))).join(" ");
        let items = numbers().map(|number| value(number, version)).join(" ");
        let scores = numbers().map(|number| format!("{} e{number}", value(number, version))).join(" ");
        format!("HSET h {fields}; SADD s {}; {list_command} {items}; ZADD z {scores}", names(numbers()))
    }

    /// Removes elements from the model, and returns the commands that remove them from the hash and the set.
    fn remove(&mut self, numbers: &[usize]) -> String {
        self.elements.retain(|number, _| numbers.binary_search(number).is_err());
        format!("HDEL h {0}; SREM s {0}", names(numbers.iter().copied()))
    }

    fn explains(&self, read: &str, reply: &Value) -> bool {
        let members = || self.elements.keys().map(|number| format!("e{number}"));
        let values = || self.elements.iter().map(|(number, version)| value(*number, *version));
        let value_of = |name: &&str| {
            let number = name[1..].parse().unwrap();
            self.elements.get(&number).map(|version| value(number, *version))
        };
        match &Vec::from_iter(read.split(' '))[..] {
            ["HGETALL", _] => strings(reply).into_iter().tuples::<(_, _)>().sorted().eq(members().zip(values())),
            ["HMGET", _, names @ ..] => *reply == Value::from_iter(names.iter().map(value_of)),
            ["SMEMBERS" | "SINTER", ..] => strings(reply).into_iter().sorted().eq(members()),
            ["SRANDMEMBER", _] => reply.as_str().map_or(self.elements.is_empty(), |name| value_of(&name).is_some()),
            ["LRANGE", ..] => *reply == Value::from_iter(values()),
            ["ZRANGE", ..] => *reply == Value::from_iter(members().interleave(values())),
            ["ZRANK", _, name] => *reply == json!(members().position(|member| member == *name)),
            _ => panic!("the model lacks {read}"),
        }
    }
}

/// Returns the text that serves as an element's hash value, list item and score. Scores sort like the numbers of the elements.
fn value(number: usize, version: usize) -> String {
    format!("{number}{version:04}")
}

fn names(numbers: impl Iterator<Item = usize>) -> String {
    numbers.map(|number| format!("e{number}")).join(" ")
}

/// Returns all numbers that collections of a size ever have.
fn possible_numbers(size: usize) -> impl Iterator<Item = usize> {
    FIRST_NUMBER..FIRST_NUMBER + size + 5
}

struct ModelHistory {
    states: Vec<Arc<ElementModel>>,
    acknowledged: usize,
}

/// Sends each kind of read once, and checks its reply.
fn check_reads(client: &mut Client, history: &Mutex<ModelHistory>, size: usize) {
    let reads = format!(
        "HGETALL h; HMGET h {}; SMEMBERS s; SINTER s all; SRANDMEMBER s; LRANGE l 0 -1; ZRANGE z 0 -1 WITHSCORES; ZRANK z e{}",
        names(possible_numbers(size)),
        FIRST_NUMBER + size - 1
    );
    for read in reads.split("; ") {
        let oldest = history.lock().acknowledged;
        let reply = client.call(read);
        let states = history.lock().states[oldest..].to_vec();
        let is_current = states.iter().any(|state| state.explains(read, &reply));
        assert!(is_current, "{read:.30} of {size} after transaction {oldest}: {:.300}", reply.to_string());
    }
}

/// The four collections of one size, in a database of their own, and a thread that keeps reading them.
struct ReadCollections {
    size: usize,
    history: Arc<Mutex<ModelHistory>>,
    writer: Client,
    reader: Client,
    running: Sender<()>,
    thread: JoinHandle<()>,
}

impl ReadCollections {
    fn start(write_port: u16, read_port: u16, size: usize) -> Self {
        let database = SIZES.iter().position(|other| *other == size).unwrap();
        let [mut writer, reader, mut other_reader] = [write_port, read_port, read_port].map(|port| {
            let mut client = Client::connect(port);
            client.call(&format!("SELECT {database}"));
            client
        });
        writer.call(&format!("SADD all {}", names(possible_numbers(size))));
        let history = Arc::new(Mutex::new(ModelHistory { states: vec![Arc::default()], acknowledged: 0 }));
        let shared = history.clone();
        let (running, stopped) = channel();
        let thread = thread::spawn(move || {
            for _ in (0..MAX_READER_ROUNDS).take_while(|_| stopped.try_recv() == Err(TryRecvError::Empty)) {
                check_reads(&mut other_reader, &shared, size);
            }
        });
        Self { size, history, writer, reader, running, thread }
    }

    /// Makes changes in one transaction, and waits until `peers` peers have them.
    fn write(&mut self, changes: &[ElementChange], peers: usize) {
        let mut model = ElementModel::clone(self.history.lock().states.last().unwrap());
        let commands = changes.iter().map(|change| model.change(*change, self.size)).join("; ");
        self.history.lock().states.push(Arc::new(model));
        self.writer.call(&format!("MULTI; {commands}; EXEC"));
        if peers > 0 {
            self.writer.call(&format!("WAIT {peers} 0"));
        }
    }

    /// From now on, all reads must show the last write.
    fn expect_last_write(&mut self) {
        let last = self.history.lock().states.len() - 1;
        self.history.lock().acknowledged = last;
        check_reads(&mut self.reader, &self.history, self.size);
    }

    fn stop(self) {
        drop(self.running);
        self.thread.join().unwrap();
    }
}

async fn check_all_transactions(write_port: u16, read_port: u16, peers: usize) {
    for size in SIZES {
        let mut collections = ReadCollections::start(write_port, read_port, size);
        for changes in TRANSACTIONS.repeat(sized(1, 10)) {
            collections.write(changes, peers);
            if changes.contains(&Expire) {
                let expiry = collections.writer.time_ms() + EXPIRY_MS;
                collections.writer.until_after(expiry).await;
                collections.reader.until_after(expiry).await;
            }
            collections.expect_last_write();
        }
        collections.stop();
    }
}

#[tokio::test]
async fn cached_reads_follow_own_writes_and_deletes() {
    let node = RedisNode::start(&[]).await;
    check_all_transactions(node.port, node.port, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cached_reads_follow_pushes() {
    let (_cluster, ports) = cluster(&[]).await;
    check_all_transactions(ports[0], ports[2], 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cached_reads_follow_a_state_transfer() {
    let (cluster, ports) = cluster(&[SHORT_LOG]).await;
    let mut all = SIZES.map(|size| ReadCollections::start(ports[0], ports[2], size));
    for collections in &mut all {
        collections.write(&[Fill], 2);
        collections.expect_last_write();
    }
    cluster.isolate(2);
    for collections in &mut all {
        collections.write(&[Overwrite, Append, RemoveFirst], 1);
    }
    heal_by_state_transfer(&cluster).await;
    for mut collections in all {
        collections.writer.call("WAIT 2 0");
        collections.expect_last_write();
        collections.write(&[Trim], 2);
        collections.expect_last_write();
        collections.stop();
    }
}
