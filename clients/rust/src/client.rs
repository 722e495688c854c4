//! The client of a cluster, and its settings.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::error::Error;
use crate::http::{Tls, Wire};
use crate::logic::calls::{Settings, checked_header, checked_timeout};
use crate::logic::nodes::Nodes;
use crate::logic::watching::WatchedKeys;
use crate::{Session, Watch};

/// A client of one cluster. Its clones share connections and health information about the nodes.
///
/// Each URL must name a node, not a load balancer, which could send a retried write to another node. The first node is
/// the nearest one; the client asks the others when it is unavailable.
#[derive(Clone)]
pub struct Client {
    pub(crate) settings: Arc<Settings>,
    pub(crate) wire: Wire,
}

impl Client {
    /// Creates a client with the default settings.
    pub fn new<U: AsRef<str>>(nodes: impl IntoIterator<Item = U>) -> Result<Self, Error> {
        Self::builder(nodes).build()
    }

    /// Returns a builder for a client with other settings.
    pub fn builder<U: AsRef<str>>(nodes: impl IntoIterator<Item = U>) -> ClientBuilder {
        ClientBuilder {
            nodes: nodes.into_iter().map(|url| url.as_ref().to_owned()).collect(),
            token: None,
            timeout: Duration::from_secs(10),
            attempt_timeout: Duration::from_secs(3),
            connect_timeout: Duration::from_secs(1),
            wait: Duration::from_secs(2),
            tls: Tls::default(),
            follows_redirects: false,
        }
    }

    /// Starts a session.
    pub fn session(&self) -> Session {
        Session::new(self.clone(), None)
    }

    /// Continues a session from its [context](Session::context).
    pub fn session_from(&self, context: impl Into<String>) -> Session {
        Session::new(self.clone(), Some(context.into()))
    }

    /// Watches the keys that begin with `prefix`; an empty prefix matches all keys.
    pub fn watch(&self, prefix: impl Into<String>) -> Watch {
        Watch::new(self.clone(), WatchedKeys::Prefix(prefix.into()))
    }

    /// Watches exactly one key.
    pub fn watch_key(&self, key: impl Into<String>) -> Watch {
        Watch::new(self.clone(), WatchedKeys::Key(key.into()))
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("nodes", &self.settings.nodes.urls()).finish_non_exhaustive()
    }
}

/// The settings of a client.
#[derive(Clone)]
pub struct ClientBuilder {
    nodes: Vec<String>,
    token: Option<String>,
    timeout: Duration,
    attempt_timeout: Duration,
    connect_timeout: Duration,
    wait: Duration,
    tls: Tls,
    follows_redirects: bool,
}

impl ClientBuilder {
    /// Sets the token, which the client sends as `Authorization: Bearer …`.
    #[must_use]
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.token = Some(token.into());
        self
    }

    /// Limits the duration of a call with all its retries (default: 10 seconds; at most 5 minutes).
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Limits the time in which a node must answer (default: 3 seconds). If a request lets the node wait, the limit is at least that
    /// wait plus one second.
    #[must_use]
    pub fn attempt_timeout(mut self, timeout: Duration) -> Self {
        self.attempt_timeout = timeout;
        self
    }

    /// Limits the time to connect to a node (default: 1 second).
    #[must_use]
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// Limits how long a node may wait for writes that the session has seen (default: 2 seconds). Then the client asks other nodes.
    #[must_use]
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }

    /// Follows HTTP redirects, which a proxy in front of a node may send (default: no).
    #[must_use]
    pub fn follow_redirects(mut self) -> Self {
        self.follows_redirects = true;
        self
    }

    /// Trusts these certificates, in PEM, instead of those that the system trusts. Needs the feature `rustls`.
    #[cfg(feature = "rustls")]
    #[must_use]
    pub fn root_certificates(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.tls.roots = Some(pem.into());
        self
    }

    /// Uses this TLS configuration and ignores `root_certificates`, for example to pin a certificate.
    #[cfg(feature = "rustls")]
    #[must_use]
    pub fn tls_config(mut self, config: rustls::ClientConfig) -> Self {
        self.tls.config = Some(config);
        self
    }

    /// Creates the client, or returns an error if a setting is invalid.
    pub fn build(self) -> Result<Client, Error> {
        let Self { nodes, token, timeout, attempt_timeout, connect_timeout, wait, tls, follows_redirects } = self;
        checked_timeout(timeout)?;
        if attempt_timeout.is_zero() || connect_timeout.is_zero() {
            return Err(Error::Unusable("timeouts must be greater than 0".to_owned()));
        }
        checked_header("token", token.as_deref().unwrap_or_default())?;
        let nodes = Nodes::new(nodes)?;
        let is_tls_spoken = nodes.urls().iter().any(|url| url.starts_with("https:"));
        if cfg!(not(feature = "rustls")) && is_tls_spoken {
            return Err(Error::Unusable("https needs the feature `rustls`".to_owned()));
        }
        let wire = Wire::new(connect_timeout, &tls, is_tls_spoken, follows_redirects)?;
        let settings = Settings { nodes, token, timeout, attempt_timeout, wait, jitter };
        Ok(Client { settings: Arc::new(settings), wire })
    }
}

/// Returns a random number between 0 and 1 for the backoff, so that clients that failed together don't retry together.
fn jitter() -> f64 {
    getrandom::u32().map_or(1.0, |bits| f64::from(bits) / f64::from(u32::MAX))
}
