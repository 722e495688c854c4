//! Restricts a listener to some of this machine's addresses.
//!
//! A container on two networks has an address on each, and these addresses change when the container is reconnected. So a
//! listener that serves only one of the networks binds to all addresses, and checks the local address of each connection.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

/// The local addresses on which connections are accepted.
#[derive(Clone, Debug)]
pub enum LocalFilter {
    /// The addresses in one network.
    Subnet(IpNet),
    /// The addresses that a host name, such as `node0.replication`, currently resolves to.
    Name(NameFilter),
}

/// A host name with the result of its last look-up.
#[derive(Clone, Debug)]
pub struct NameFilter {
    name: Arc<str>,
    cache: Arc<Mutex<ResolvedName>>,
}

#[derive(Debug, Default)]
struct ResolvedName {
    addresses: Vec<IpAddr>,
    looked_up: Option<Instant>,
}

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// The minimum time between two DNS lookups, however many connections arrive on a wrong address.
const LOOKUP_INTERVAL: Duration = Duration::from_millis(100);

impl LocalFilter {
    /// Returns a filter that accepts connections on the addresses of the host `name`. The DNS lookup is deferred until a connection
    /// arrives.
    pub fn name(name: &str) -> Self {
        Self::Name(NameFilter { name: name.into(), cache: Arc::default() })
    }

    pub(super) async fn allows(&self, stream: &TcpStream) -> bool {
        let Ok(local) = stream.local_addr().map(|address| address.ip().to_canonical()) else { return false };
        match self {
            Self::Subnet(subnet) => subnet.contains(&local),
            Self::Name(filter) => filter.resolves_to(local).await,
        }
    }
}

impl NameFilter {
    async fn resolves_to(&self, local: IpAddr) -> bool {
        let mut cache = self.cache.lock().await;
        if cache.addresses.contains(&local) {
            return true;
        }
        if cache.looked_up.is_none_or(|at| at.elapsed() >= LOOKUP_INTERVAL) {
            // Ask the system's resolver again: the name can get other addresses while this process runs.
            let found = timeout(LOOKUP_TIMEOUT, lookup_host((&*self.name, 0))).await;
            let found = found.ok().and_then(Result::ok).into_iter().flatten();
            cache.addresses = found.map(|address: SocketAddr| address.ip().to_canonical()).collect();
            cache.looked_up = Some(Instant::now());
        }
        cache.addresses.contains(&local)
    }
}
