//! Sends pushes, chunks of states, bundles of commands or requests for roles to one peer, and returns the answer or why there is none.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use bytes::Bytes;
use causeway_protocol::format::forwarding::{self, Bundle, BundleAnswer};
use causeway_protocol::format::role::{self, RoleReport};
use causeway_protocol::format::state_transfer::{self, ChunkAnswer};
use causeway_protocol::format::{FormatError, message};
use causeway_protocol::replica::PushAnswer;
use parking_lot::Mutex;
use reqwest::Client;
use rustls::ClientConfig;

use super::calls::PeerCalls;
use super::connection::{CallBody, LastProgress, PeerConnection};
use super::connector::Connector;
use super::failure::PushFailure;
use super::{CALL, COMMANDS_CALL, ROLE_CALL, SenderOptions, TRANSFER_CALL};

/// How often the peer's network is probed while the peer works on an answer.
const KEEPALIVE: Duration = Duration::from_secs(1);

/// A peer gets more time to answer a large push. Otherwise it would get the push again while it still applies it.
const APPLIED_BYTES_PER_SECOND: u64 = 2 << 20;

/// Reaches one peer. Each exchange that is under way has a connection of its own, which later ones use again.
pub(super) struct Transport {
    url: String,
    calls: PeerCalls,
    options: SenderOptions,
    connector: Connector,
    /// The connections, and the TLS settings they were made with. Dropped after every failure: a cut network sends no
    /// reset, and another node may have the address by now.
    client: Mutex<Option<(Client, Arc<ClientConfig>)>>,
}

impl Transport {
    pub(super) fn new(url: &str, options: &SenderOptions, calls: PeerCalls, connector: Connector) -> Self {
        Self { url: url.to_owned(), calls, options: options.clone(), connector, client: Mutex::default() }
    }

    /// Sends one push and waits for its answer.
    pub(super) async fn push(&self, body: impl Into<CallBody>) -> Result<PushAnswer, PushFailure> {
        let body = body.into();
        let stall_timeout =
            self.options.progress_timeout + Duration::from_secs(body.len() as u64 / APPLIED_BYTES_PER_SECOND);
        self.exchange(CALL, body, stall_timeout, message::decode_answer).await
    }

    /// Sends one chunk of a state and waits for its answer.
    pub(super) async fn chunk(&self, body: Bytes, is_last: bool) -> Result<ChunkAnswer, PushFailure> {
        let stall_timeout = if is_last { self.options.install_timeout } else { self.options.progress_timeout };
        match self.exchange(TRANSFER_CALL, body.into(), stall_timeout, state_transfer::decode_answer).await {
            Err(PushFailure::Unexpected(StatusCode::NOT_FOUND, _)) => Err(PushFailure::TakesNoState),
            other => other,
        }
    }

    pub(super) async fn role(&self, request: Vec<u8>, stall_timeout: Duration) -> Result<RoleReport, PushFailure> {
        self.exchange(ROLE_CALL, request.into(), stall_timeout, role::decode).await
    }

    pub(super) async fn commands(&self, bundle: Bundle) -> Result<BundleAnswer, PushFailure> {
        /// A flush can take minutes. Role reports tell much sooner that a primary is gone.
        const BUNDLE_TIMEOUT: Duration = Duration::from_secs(3_600);
        let body = forwarding::encode_bundle(&bundle);
        drop(bundle);
        self.exchange(COMMANDS_CALL, body.into(), BUNDLE_TIMEOUT, forwarding::decode_answer).await
    }

    /// Fails if the exchange makes no progress for `stall_timeout`.
    async fn exchange<T>(
        &self,
        path: &str,
        body: CallBody,
        stall_timeout: Duration,
        decode: fn(&[u8]) -> Result<T, FormatError>,
    ) -> Result<T, PushFailure> {
        let client = self.client()?;
        let progress = Arc::new(LastProgress::new());
        let (url, connect_timeout) = (self.url.as_str(), self.connector.timeout(&self.url));
        let wire = PeerConnection { client: &client, url, connect_timeout, progress: progress.clone() };
        let reply = progress.or_stalled(stall_timeout, self.calls.call(&wire, path, body)).await;
        let answer = reply.and_then(|reply| Ok(decode(&reply.accepted()?)?));
        answer.inspect_err(|_| *self.client.lock() = None)
    }

    fn client(&self) -> Result<Client, PushFailure> {
        let tls = self.connector.tls();
        match &mut *self.client.lock() {
            // After a change of the TLS settings, the certificates of a connection may no longer be valid.
            Some((client, by)) if Arc::ptr_eq(by, &tls) => Ok(client.clone()),
            slot => Ok(slot.insert((self.connect(&tls)?, tls)).0.clone()),
        }
    }

    fn connect(&self, tls: &ClientConfig) -> Result<Client, PushFailure> {
        let client = self.connector.client(&self.url, tls).pool_idle_timeout(self.options.idle_timeout);
        // A slow peer still acknowledges what it gets; a cut network does not.
        #[cfg(target_os = "linux")]
        let client = client.tcp_user_timeout(self.options.unacknowledged_timeout);
        // Keepalive finds a cut while the peer works on its answer, which may take long after a last chunk.
        let client = client.tcp_keepalive(KEEPALIVE).tcp_keepalive_interval(KEEPALIVE).tcp_keepalive_retries(3);
        client.tcp_nodelay(true).build().map_err(|error| PushFailure::Connect(error.to_string()))
    }
}
