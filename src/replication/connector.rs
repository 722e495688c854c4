//! How connections to peers are made: name look-up, timeouts, and TLS.

use std::sync::Arc;
use std::time::Duration;

use causeway_net::security::tls::ActiveTls;
use reqwest::{Client, ClientBuilder};
use rustls::ClientConfig;

use super::resolver::SystemResolver;

/// What all connections of a node to its peers share. Cheap to clone.
#[derive(Clone)]
pub(super) struct Connector {
    resolver: SystemResolver,
    connect_timeout: Duration,
    tls: ActiveTls,
    mark: Option<&'static str>,
}

impl Connector {
    pub(super) fn new(connect_timeout: Duration, tls: ActiveTls) -> Self {
        Self { resolver: SystemResolver::new(), connect_timeout, tls, mark: None }
    }

    /// Returns a connector whose connections have a text in their first packet: as the user agent, or as a protocol that
    /// the TLS handshake offers.
    pub(super) fn marking(&self, mark: &'static str) -> Self {
        Self { mark: Some(mark), ..self.clone() }
    }

    /// The TLS settings for the next connection: the same allocation until they change.
    pub(super) fn tls(&self) -> Arc<ClientConfig> {
        self.tls.calls()
    }

    /// How long connecting to this address may take. TLS needs up to two more round trips.
    pub(super) fn timeout(&self, url: &str) -> Duration {
        if url.starts_with("https:") { self.connect_timeout * 3 } else { self.connect_timeout }
    }

    /// A client for the peer at this address.
    pub(super) fn client(&self, url: &str, tls: &ClientConfig) -> ClientBuilder {
        let mut builder = Client::builder();
        let mut tls = tls.clone();
        if let Some(mark) = self.mark {
            builder = builder.user_agent(mark);
            tls.alpn_protocols.push(mark.into());
        }
        builder
            .tls_backend_preconfigured(tls)
            .connect_timeout(self.timeout(url))
            .dns_resolver(self.resolver.clone())
            .http1_only()
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            .retry(reqwest::retry::never())
    }
}
