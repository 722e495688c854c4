//! Three nodes whose links can be cut, with their URLs for a client.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use causeway_client::{Acks, Client, ClientBuilder, WriteOptions};
use causeway_testkit::{HANG_TIMEOUT, redis, until_within};

pub(crate) async fn until<T>(what: &str, condition: impl AsyncFnMut() -> Option<T>) -> T {
    until_within(Duration::from_secs(60), condition, async || format!("it never comes: {what}")).await
}

/// The options of a write that waits until all nodes have it.
pub(crate) fn at_all_nodes() -> WriteOptions {
    WriteOptions::new().acks(Acks::All).wait(HANG_TIMEOUT)
}

/// Prepares a client that gives up only on a node that hangs. With the default timeouts, a test would judge the machine's speed.
pub(crate) fn patient(urls: impl IntoIterator<Item = impl AsRef<str>>) -> ClientBuilder {
    Client::builder(urls).timeout(2 * HANG_TIMEOUT).attempt_timeout(HANG_TIMEOUT).connect_timeout(HANG_TIMEOUT)
}

pub(crate) struct Cluster {
    processes: causeway_testkit::Cluster,
    urls: Vec<String>,
    redis_ports: [u16; 3],
}

impl Cluster {
    pub(crate) async fn start() -> Self {
        // A test can exceed this limit of entries with one prefix.
        let settings = [("CAUSEWAY_MAX_ENTRIES", "1100"), ("CAUSEWAY_MIN_FREE_BYTES", "0")];
        let (processes, redis_ports) = redis::cluster(&settings).await;
        let urls = processes.nodes.iter().map(|node| node.api.url("")).collect();
        Self { processes, urls, redis_ports }
    }

    pub(crate) fn urls(&self) -> Vec<String> {
        self.urls.clone()
    }

    pub(crate) fn url(&self, node: usize) -> &str {
        &self.urls[node]
    }

    pub(crate) fn client(&self) -> Client {
        patient(&self.urls).build().unwrap()
    }

    /// Returns a client that knows only one node.
    pub(crate) fn client_of(&self, node: usize) -> Client {
        patient([self.url(node)]).build().unwrap()
    }

    /// Connects to the Redis port of node 0.
    pub(crate) fn redis(&self) -> redis::Client {
        redis::Client::connect(self.redis_ports[0])
    }
}

impl Deref for Cluster {
    type Target = causeway_testkit::Cluster;

    fn deref(&self) -> &Self::Target {
        &self.processes
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.processes
    }
}
