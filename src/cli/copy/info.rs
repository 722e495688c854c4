//! The reply of `INFO`.

use super::side::CopySide;
use crate::failure::CliError;

#[derive(Clone)]
pub(super) struct ServerInfo(String);

impl ServerInfo {
    pub(super) fn new(reply: &[u8]) -> Self {
        Self(String::from_utf8_lossy(reply).into_owned())
    }

    /// Sends `INFO`. If the server rejects the command, the result has no fields.
    pub(super) async fn of(server: &mut CopySide) -> Result<Self, CliError> {
        Ok(Self::new(&server.try_command(&[b"INFO"]).await?.unwrap_or_default().concat()))
    }

    pub(super) fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.lines().filter_map(|line| line.split_once(':'))
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.fields().find(|(found, _)| *found == name).map(|(_, value)| value)
    }

    pub(super) fn has(&self, name: &str, value: &str) -> bool {
        self.get(name) == Some(value)
    }

    /// Returns how many keys the server has evicted; `None` if it does not evict from the selected database.
    pub(super) fn evicted_keys(&self) -> Option<u64> {
        self.get("evicted_keys").filter(|_| !self.has("maxmemory_policy", "noeviction"))?.parse().ok()
    }

    /// Returns the number of a Causeway node's peers, or 0 for any other server.
    pub(super) fn peers(&self) -> usize {
        pairs(self.get("causeway_peers").unwrap_or_default()).count()
    }

    pub(super) fn number(&self, name: &str) -> Option<u64> {
        self.get(name)?.parse().ok()
    }

    /// Returns the random id of the server's process.
    pub(super) fn process(&self) -> Option<&str> {
        self.get("run_id")
    }

    /// Returns the [replication id](super::replication_id) of the server's data.
    pub(super) fn replication_id(&self) -> Option<&str> {
        self.get("master_replid")
    }

    /// Returns the server's replication offset.
    pub(super) fn offset(&self) -> Option<u64> {
        self.number("master_repl_offset")
    }

    /// Returns the server's time in Unix milliseconds.
    pub(super) fn time_ms(&self) -> Option<u64> {
        self.number("server_time_usec").map(|micros| micros / 1_000)
    }

    /// Returns the kind of a Causeway node's database, such as `cache`.
    pub(super) fn database_kind(&self, database: u64) -> Option<&str> {
        self.get("causeway_databases")?.split(',').nth(database.try_into().ok()?)
    }

    pub(super) fn is_node(&self) -> bool {
        self.has("server_name", "causeway")
    }

    /// Whether the server is a Redis replica. False for a Causeway node, which calls itself a replica while it takes no writes.
    pub(super) fn is_replica(&self) -> bool {
        !self.is_node() && self.get("master_link_status").is_some()
    }
}

/// Splits a value such as `keys=7,expires=0`.
pub(super) fn pairs(value: &str) -> impl Iterator<Item = (&str, &str)> {
    value.split(',').filter_map(|pair| pair.split_once('='))
}
