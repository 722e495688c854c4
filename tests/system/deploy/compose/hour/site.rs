//! The clients of one node. They use the library redis-rs, and connect again after a failure.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use causeway_testkit::{HANG_TIMEOUT, Random, WORK_TIMEOUT};
use redis::{Connection, FromRedisValue, Pipeline, RedisResult};
use tokio::sync::RwLock;

use super::super::cluster::REDIS_PORTS;
use super::ORDERED;
use super::applications::Application;

/// The mean time between two steps of a client.
const STEP_MS: u64 = 200;

pub(super) struct Site {
    pub(super) node: usize,
    /// Each step of a client shares it, so a writer pauses the site.
    pub(super) gate: RwLock<()>,
    pub(super) answered_commands: AtomicU64,
    is_closed: AtomicBool,
}

pub(super) struct SiteClient {
    site: Arc<Site>,
    connection: Connection,
    /// The node and the database, for messages.
    pub(super) place: String,
}

impl Site {
    pub(super) fn new(node: usize) -> Self {
        Self {
            node,
            gate: RwLock::default(),
            answered_commands: AtomicU64::default(),
            is_closed: AtomicBool::default(),
        }
    }

    pub(super) fn connect(self: &Arc<Self>, database: u8) -> RedisResult<SiteClient> {
        let client = redis::Client::open(format!("redis://127.0.0.1:{}", REDIS_PORTS[self.node]))?;
        let mut connection = client.get_connection_with_timeout(HANG_TIMEOUT)?;
        // A node holds ordered writes back until it has caught up, which takes as long as the machine needs.
        connection.set_read_timeout(Some(if database == ORDERED { WORK_TIMEOUT } else { HANG_TIMEOUT }))?;
        // With the database in the URL, the library would report a broken connection as a refusal.
        redis::cmd("SELECT").arg(database).exec(&mut connection)?;
        Ok(SiteClient { site: self.clone(), connection, place: format!("node{}, database {database}", self.node) })
    }

    /// Waits until each client has ended the step that it has begun.
    pub(super) async fn until_steps_end(&self) {
        drop(self.gate.write().await);
    }

    pub(super) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }

    /// Starts a client that works until the site closes. Its connection may break, but no command may be refused or hang.
    pub(super) fn spawn(
        self: &Arc<Self>,
        database: u8,
        application: Arc<dyn Application>,
        seed: u64,
    ) -> JoinHandle<()> {
        let site = self.clone();
        thread::spawn(move || {
            let mut random = Random::new(seed);
            let mut open = None;
            while !site.is_closed.load(Ordering::Relaxed) {
                let next = Instant::now() + Duration::from_millis(STEP_MS / 2 + random.below(STEP_MS));
                let gate = site.gate.blocking_read();
                let connected = open.take().map_or_else(|| site.connect(database), Ok);
                match connected.and_then(|mut client| application.step(&mut client, &mut random).map(|()| client)) {
                    Ok(client) => open = Some(client),
                    Err(error) if error.is_io_error() && !error.is_timeout() => {}
                    Err(error) => panic!("node{}, database {database}: {error}", site.node),
                }
                drop(gate);
                thread::sleep(next.saturating_duration_since(Instant::now()));
            }
        })
    }
}

impl SiteClient {
    pub(super) fn node(&self) -> usize {
        self.site.node
    }

    pub(super) fn send<T: FromRedisValue>(&mut self, commands: &Pipeline) -> RedisResult<T> {
        let replies = commands.query(&mut self.connection)?;
        self.site.answered_commands.fetch_add(commands.len() as u64, Ordering::Relaxed);
        Ok(replies)
    }

    /// Sends one command, with blanks between its words.
    pub(super) fn call<T: FromRedisValue>(&mut self, command: &str) -> RedisResult<T> {
        let reply = redis::Cmd::new().arg(Vec::from_iter(command.split(' '))).query(&mut self.connection)?;
        self.site.answered_commands.fetch_add(1, Ordering::Relaxed);
        Ok(reply)
    }
}
