//! The current TLS configuration, which can be replaced at any time.

use std::sync::Arc;

use rustls::{ClientConfig, ServerConfig};
use tokio::sync::watch;

use super::configs::{self, ServerTrust};
use super::{CertifiedIdentity, TlsMaterial};

/// The TLS configuration of a node. Cheap to clone: all clones share it.
#[derive(Clone, Debug)]
pub struct ActiveTls(watch::Sender<ActiveConfigs>);

#[derive(Clone, Debug)]
struct ActiveConfigs {
    material: Arc<TlsMaterial>,
    clients: Option<Arc<ServerConfig>>,
    peers: Option<Arc<ServerConfig>>,
    calls: Arc<ClientConfig>,
}

impl ActiveConfigs {
    fn new(material: Arc<TlsMaterial>) -> Self {
        const CHECKED: &str = "an identity was checked when it was parsed";
        let TlsMaterial { identity, authorities } = &*material;
        let server_config = |identity: &CertifiedIdentity, client_auth| {
            Arc::new(configs::server_config(identity, client_auth).expect(CHECKED))
        };
        let clients = identity.as_ref().map(|identity| server_config(identity, None));
        let peers = identity.as_ref().map(|identity| server_config(identity, authorities.as_ref()));
        let calls = configs::calls(ServerTrust::Authorities(authorities.as_ref()), identity.as_ref()).expect(CHECKED);
        Self { clients, peers, calls: Arc::new(calls), material }
    }
}

impl Default for ActiveTls {
    /// Returns a configuration without TLS, for both incoming and outgoing connections.
    fn default() -> Self {
        Self::new(Arc::default())
    }
}

impl ActiveTls {
    pub fn new(material: Arc<TlsMaterial>) -> Self {
        Self(watch::Sender::new(ActiveConfigs::new(material)))
    }

    pub fn replace(&self, material: Arc<TlsMaterial>) {
        self.0.send_replace(ActiveConfigs::new(material));
    }

    pub fn material(&self) -> Arc<TlsMaterial> {
        self.0.borrow().material.clone()
    }

    /// Returns the acceptor for a port that clients use; `None` if the node has no certificate. A reload never adds or removes the
    /// certificate, because the configured paths don't change while the node runs.
    pub fn clients(&self) -> Option<Acceptor> {
        self.acceptor(false)
    }

    /// Returns the acceptor for a port that only peers use.
    pub fn peers(&self) -> Option<Acceptor> {
        self.acceptor(true)
    }

    fn acceptor(&self, for_peers: bool) -> Option<Acceptor> {
        self.0.borrow().clients.as_ref()?;
        Some(Acceptor { tls: self.clone(), for_peers })
    }

    /// Returns the configuration for calls to peers. After a reload, it returns a new `Arc`, so callers can detect the reload by
    /// comparing pointers.
    pub fn calls(&self) -> Arc<ClientConfig> {
        self.0.borrow().calls.clone()
    }
}

/// Provides a listener with the TLS configuration of each connection. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Acceptor {
    tls: ActiveTls,
    for_peers: bool,
}

impl Acceptor {
    /// Returns the configuration for the next connection, and a future that completes when that connection must close. If the
    /// port requires client certificates, the future completes at the next reload, because the trusted CAs may have changed.
    /// Otherwise it never completes.
    pub fn begin(&self) -> (Arc<ServerConfig>, impl Future<Output = ()> + use<>) {
        let mut replaced = self.tls.0.subscribe();
        let state = replaced.borrow_and_update().clone();
        let config = if self.for_peers { &state.peers } else { &state.clients };
        let config = config.clone().expect("a certificate stays");
        let client_auth = self.for_peers && state.material.authorities.is_some();
        // An error means that the sender is gone, because the node is stopping.
        (config, async move { if client_auth { drop(replaced.changed().await) } else { std::future::pending().await } })
    }
}
