//! The client program, which is the same for all systems. It follows Sentinel's client specification.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use causeway_testkit::network::{SITES, site_address};
use causeway_testkit::redis::Client;

/// The limit for a connect and for a reply.
const TIMEOUT: Duration = Duration::from_millis(500);
/// The pause after an error, before a client asks the Sentinels again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The number in a key has seven digits.
const MAX_WRITES: u64 = 9_999_999;
pub(super) const VALUE: &str = "vvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvv";

/// A write that a server has acknowledged.
pub(super) struct Acknowledgement {
    pub(super) key: String,
    /// The site of the client.
    pub(super) site: usize,
    pub(super) at: Instant,
}

/// All that a client knows of a system: each site has a Sentinel on this port, which knows this name.
#[derive(Clone, Copy)]
pub(super) struct Sentinels {
    pub(super) port: u16,
    pub(super) name: &'static str,
}

impl Sentinels {
    /// Returns the server that the Sentinel of a site names, if it answers.
    pub(super) fn ask(self, site: usize) -> Option<SocketAddr> {
        let mut sentinel = Client::try_connect_to((site_address(site), self.port).into(), TIMEOUT).ok()?;
        let reply = sentinel.try_call(&format!("SENTINEL get-master-addr-by-name {}", self.name)).ok()?;
        format!("{}:{}", reply[0].as_str()?, reply[1].as_str()?).parse().ok()
    }

    /// Connects to the server that the first Sentinel with an answer names, beginning with that of the own site.
    fn connect(self, site: usize) -> Option<Client> {
        let address = (0..SITES).find_map(|step| self.ask((site + step) % SITES))?;
        let mut server = Client::try_connect_to(address, TIMEOUT).ok()?;
        (server.try_call("ROLE").ok()?[0] == "master").then_some(server)
    }
}

/// Writes new keys, one at a time, until `stop` is set. A write that fails is not repeated.
pub(super) fn write_until(stop: &AtomicBool, sentinels: Sentinels, site: usize, prefix: &str) -> Vec<Acknowledgement> {
    let mut acknowledgements = Vec::new();
    let mut connection = None;
    for number in (1..=MAX_WRITES).take_while(|_| !stop.load(Ordering::Relaxed)) {
        let key = format!("{prefix}:{number:07}");
        connection = connection.or_else(|| sentinels.connect(site));
        let reply = connection.as_mut().and_then(|server| server.try_call(&format!("SET {key} {VALUE}")).ok());
        if reply.is_some_and(|reply| reply == "+OK") {
            acknowledgements.push(Acknowledgement { key, site, at: Instant::now() });
        } else {
            connection = None;
            thread::sleep(RETRY_PAUSE);
        }
    }
    acknowledgements
}
