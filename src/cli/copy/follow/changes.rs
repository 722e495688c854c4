//! Collects the names of the keys that have changed at the source. The source sends them in *announcements*: the invalidation messages
//! of `CLIENT TRACKING … BCAST`. An announcement names no database, so the key may have changed in any of them.
//! Before a [take-over](super::take_over), the target is watched in the same way.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::copy::connection::RedisClient;
use crate::copy::info::ServerInfo;
use crate::copy::side::CopySide;
use crate::copy::slots::SlotSet;
use crate::failure::CliError;

const PING_PAUSE: Duration = Duration::from_millis(10);
const PING_TIMEOUT: Duration = Duration::from_secs(30);
/// How many connections the command opens at most, in order to find one that reaches the source's process.
const CONNECT_ATTEMPTS: usize = 16;
/// The memory overhead of one name, in addition to the name's bytes.
const NAME_BYTES: usize = 64;

/// The name of each changed key, and how often the source has announced it.
pub(super) type ChangedNames = BTreeMap<Vec<u8>, usize>;

pub(super) struct AnnouncedChanges {
    /// The slots that are copied. Announcements of keys in other slots are ignored.
    slots: SlotSet,
    names: RefCell<ChangedNames>,
    bytes: Cell<u64>,
    max_bytes: u64,
    /// Set if the names of some changed keys may have been missed, with the reason. Any key may then have changed.
    loss: Cell<Option<&'static str>>,
    answered: Notify,
}

/// Returns a connection on which the source announces the changed keys that begin with `prefix`. The inner error says why the server
/// refuses that.
pub(super) async fn subscribe(
    source: &CopySide,
    info: &ServerInfo,
    prefix: Option<&[u8]>,
) -> Result<Result<RedisClient, String>, CliError> {
    let mut client = connect_to_same_process(source, info).await?;
    let mut tracking: Vec<&[u8]> = vec![b"CLIENT", b"TRACKING", b"ON", b"BCAST"];
    tracking.extend(prefix.into_iter().flat_map(|prefix| [b"PREFIX", prefix]));
    for command in [&[&b"PING"[..]][..], &[b"HELLO", b"3"], &tracking] {
        if let Err(why) = client.probe(command).await.unwrap_or_else(|closed| Err(closed.to_string())) {
            return Ok(Err(why));
        }
    }
    Ok(Ok(client))
}

/// Opens another connection to the server process that has sent `info`. A load balancer may route each connection to a different
/// server. But announcements of changed keys must come from the server at which the copy reads these keys: another server may get a
/// change earlier or later.
async fn connect_to_same_process(source: &CopySide, info: &ServerInfo) -> Result<RedisClient, CliError> {
    // If the address leads to several servers and the source is a replica, the copy would follow a server that may lag behind its
    // master. So don't retry for a replica: fail as soon as a connection reaches another server.
    let attempts = if info.is_replica() { 1 } else { CONNECT_ATTEMPTS };
    // Keep the connections that reach a wrong server open until the search ends. A load balancer may prefer the server with the
    // fewest connections, and would otherwise choose the same wrong server again.
    let mut strays = Vec::new();
    for _ in 0..attempts {
        let mut client = source.another_client().await?;
        let Some(process) = info.process() else { return Ok(client) };
        let reply = client.probe(&[b"INFO", b"server"]).await?;
        if ServerInfo::new(&reply.unwrap_or_default().concat()).process() == Some(process) {
            return Ok(client);
        }
        strays.push(client);
    }
    Err(CliError::Failed(format!(
        "the address of {} leads to several servers: name only the master, or one node",
        source.name()
    )))
}

impl AnnouncedChanges {
    pub(super) fn new(max_bytes: u64, slots: SlotSet) -> Self {
        Self {
            slots,
            names: RefCell::default(),
            bytes: Cell::new(0),
            max_bytes,
            loss: Cell::new(None),
            answered: Notify::new(),
        }
    }

    /// Collects announcements until the connection fails. It keeps sending `PING`, and reads the announcements that precede each reply.
    pub(super) async fn listen(&self, mut client: RedisClient) -> Result<Infallible, CliError> {
        let silent = |_| CliError::Failed(format!("FROM has sent nothing for {PING_TIMEOUT:?}"));
        loop {
            let mut reply = timeout(PING_TIMEOUT, client.ask(&[b"PING"])).await.map_err(silent)??;
            loop {
                let mut words = reply.map_err(|why| CliError::Failed(format!("FROM: {why}")))?.into_iter();
                match words.next().as_deref() {
                    Some(b"PONG") => break,
                    Some(b"invalidate") if words.len() == 0 => {
                        self.lose("FROM was flushed, or has lost track of its changes")
                    }
                    Some(b"invalidate") => {
                        words.filter(|name| self.slots.has_key(name)).for_each(|name| self.add(name))
                    }
                    _ => {}
                }
                reply = timeout(PING_TIMEOUT, client.receive()).await.map_err(silent)??;
            }
            self.answered.notify_waiters();
            sleep(PING_PAUSE).await;
        }
    }

    /// Waits until the source has announced all writes so far. [`Self::listen`] keeps sending `PING`, and this waits for three
    /// replies. The first may answer a `PING` from before this call. The second may overtake the announcements, because Redis sends
    /// those only at the end of an event loop iteration. The third comes after them.
    pub(super) async fn catch_up(&self) {
        for _ in 0..3 {
            self.answered.notified().await;
        }
    }

    fn add(&self, name: Vec<u8>) {
        let bytes = (NAME_BYTES + name.len()) as u64;
        let count = *self.names.borrow_mut().entry(name).and_modify(|count| *count += 1).or_insert(1);
        if count == 1 {
            self.bytes.set(self.bytes.get() + bytes);
        }
        if self.bytes.get() > self.max_bytes {
            self.take();
            self.lose("more keys have changed than fit --max-behind");
        }
    }

    pub(super) fn count(&self) -> usize {
        self.names.borrow().len()
    }

    pub(super) fn take(&self) -> ChangedNames {
        self.bytes.set(0);
        self.names.take()
    }

    pub(super) fn lose(&self, why: &'static str) {
        self.loss.set(Some(why));
    }

    pub(super) fn take_loss(&self) -> Option<&'static str> {
        self.loss.take()
    }
}
