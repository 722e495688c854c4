//! Clients of database 1, which tests make a cache.

use crate::redis::client::Client;
use crate::redis::info::info;
use crate::until;

pub const CACHE: (&str, &str) = ("CAUSEWAY_REDIS_CACHE", "1");

pub fn connect(port: u16) -> Client {
    let mut client = Client::connect(port);
    client.call("SELECT 1");
    client
}

/// Returns the size of a node's caches.
pub fn size(client: &mut Client) -> usize {
    info(client, "INFO memory")["causeway_cache_size"].parse().unwrap()
}

pub async fn until_size(port: u16, is_wanted: impl Fn(usize) -> bool) {
    let mut client = connect(port);
    let has_it = async || is_wanted(size(&mut client)).then_some(());
    until(has_it, async || format!("the caches have {} bytes", size(&mut connect(port)))).await;
}
