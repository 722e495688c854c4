//! A *side* of a copy is the source or the target. This module has the connection to one side, and the commands that a hosted
//! server or a proxy may lack.

use std::ops::{Deref, DerefMut};

use super::address::ServerAddress;
use super::connection::{RedisClient, Reply};
use super::login::{self, SharedTls};
use super::slots::SlotSet;
use crate::clock;
use crate::failure::CliError;

pub(super) struct CopySide {
    address: ServerAddress,
    tls: SharedTls,
    client: RedisClient,
    database: u64,
    /// The hash slots that both the source and the target own. Scans skip the keys of all other slots.
    pub(super) copied_slots: SlotSet,
    /// Whether the server has `PEXPIRETIME`, which came with Redis 7.0.
    pub(super) tells_expiry_time: bool,
}

impl CopySide {
    pub(super) async fn connect(address: ServerAddress, tls: SharedTls) -> Result<Self, CliError> {
        let client = login::connect(&address, &tls).await?;
        let mut side =
            Self { address, tls, client, database: 0, copied_slots: SlotSet::all(), tells_expiry_time: false };
        side.tells_expiry_time = side.try_command(&[b"PEXPIRETIME", b"any"]).await?.is_ok();
        Ok(side)
    }

    /// Opens a further connection to the server.
    pub(super) async fn another_client(&self) -> Result<RedisClient, CliError> {
        login::connect(&self.address, &self.tls).await
    }

    /// Returns the name of this side in messages: `FROM` for the source, `TO` for the target.
    pub(super) fn name(&self) -> &'static str {
        self.address.argument
    }

    pub(super) fn expiry_command(&self) -> &'static [u8] {
        if self.tells_expiry_time { b"PEXPIRETIME" } else { b"PTTL" }
    }

    /// Converts the reply of [`Self::expiry_command`] to Unix milliseconds.
    pub(super) fn expiry_time(&self, reply: i64) -> Option<u64> {
        Some(u64::try_from(reply).ok()? + if self.tells_expiry_time { 0 } else { clock::now().0 })
    }

    pub(super) fn database(&self) -> u64 {
        self.database
    }

    /// Sends a command that the server may lack. A proxy may reject such a command by closing the connection. To detect that, this
    /// function repeats the command on a second connection if the first one closes. If the second closes, too, the command counts as
    /// rejected: the function reconnects, and returns an error reply. If the second stays open, the function fails, because the
    /// first connection closed for another reason, such as a restart of the server.
    pub(super) async fn try_command(&mut self, words: &[&[u8]]) -> Result<Reply, CliError> {
        let loss = match self.client.probe(words).await {
            Err(loss @ CliError::Failed(_)) => loss,
            outcome => return outcome,
        };
        if self.another_client().await?.probe(words).await.is_ok() {
            return Err(loss);
        }
        let watch = self.client.watch.clone();
        self.client = self.another_client().await?;
        self.client.watch = watch;
        if self.database != 0 {
            self.client.require(&[b"SELECT", self.database.to_string().as_bytes()]).await?;
        }
        Ok(Err(format!("the server closes the connection at {}", words[0].escape_ascii())))
    }

    /// Selects a database, unless it is selected already. A new connection starts in database 0. The inner error is the
    /// server's error reply.
    pub(super) async fn select(&mut self, database: u64) -> Result<Result<(), String>, CliError> {
        if database != self.database {
            if let Err(why) = self.try_command(&[b"SELECT", database.to_string().as_bytes()]).await? {
                return Ok(Err(why));
            }
            self.database = database;
        }
        Ok(Ok(()))
    }

    pub(super) async fn has_transactions(&mut self) -> Result<bool, CliError> {
        if self.try_command(&[b"MULTI"]).await?.is_err() {
            return Ok(false);
        }
        self.client.require(&[b"EXEC"]).await.map(|_| true)
    }

    /// Selects a database, and fails if the server rejects it.
    pub(super) async fn require_database(&mut self, index: u64) -> Result<(), CliError> {
        let selected = self.select(index).await?;
        selected.map_err(|why| CliError::Failed(format!("{} rejects database {index}: {why}", self.name())))
    }
}

impl Deref for CopySide {
    type Target = RedisClient;

    fn deref(&self) -> &RedisClient {
        &self.client
    }
}

impl DerefMut for CopySide {
    fn deref_mut(&mut self) -> &mut RedisClient {
        &mut self.client
    }
}
