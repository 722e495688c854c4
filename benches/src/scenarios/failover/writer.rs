//! The client program, which is the same for all systems. It follows Sentinel's client specification.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::network::{SITES, site_address};
use crate::resp_client::RespClient;

/// The limit for a connect and for a reply.
const TIMEOUT: Duration = Duration::from_millis(500);
/// The pause after an error, before a client asks the Sentinels again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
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
    /// Returns the server that the Sentinel of a site names.
    pub(super) fn ask(self, site: usize) -> Result<SocketAddr> {
        let mut sentinel = RespClient::connect((site_address(site), self.port).into(), TIMEOUT)?;
        let reply = sentinel.call(&format!("SENTINEL get-master-addr-by-name {}", self.name))?;
        let (host, port) = reply[0].as_str().zip(reply[1].as_str()).context("the Sentinel names no server")?;
        Ok(SocketAddr::new(host.parse()?, port.parse()?))
    }

    /// Connects to the server that the first Sentinel with an answer names, beginning with that of the own site.
    fn connect(self, site: usize) -> Result<RespClient> {
        let address = (0..SITES).find_map(|step| self.ask((site + step) % SITES).ok());
        let mut server = RespClient::connect(address.context("no Sentinel names a server")?, TIMEOUT)?;
        ensure!(server.call("ROLE")?[0] == "master", "the server is no primary");
        Ok(server)
    }
}

/// Writes new keys, one at a time, until `stop` is set. A write that fails is not repeated.
pub(super) fn write_until(stop: &AtomicBool, sentinels: Sentinels, site: usize, prefix: &str) -> Vec<Acknowledgement> {
    let (mut acknowledgements, mut connection, mut number) = (Vec::new(), None, 0_u64);
    while !stop.load(Ordering::Relaxed) {
        number += 1;
        let key = format!("{prefix}:{number:07}");
        let written = connection.take().map_or_else(|| sentinels.connect(site), Ok).and_then(|mut server| {
            ensure!(server.call(&format!("SET {key} {VALUE}"))? == "OK", "the write is not acknowledged");
            Ok(server)
        });
        connection = written.ok();
        match connection {
            Some(_) => acknowledgements.push(Acknowledgement { key, site, at: Instant::now() }),
            None => thread::sleep(RETRY_PAUSE),
        }
    }
    acknowledgements
}
