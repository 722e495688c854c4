//! Sends pushes, chunks of state transfers, calls of the group and report requests to one peer. Returns the response, or the
//! reason for the failure.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use causeway_node::{NodeHandle, PeerTraffic};
use causeway_protocol::causality::NodeId;
use causeway_protocol::format::report::{self, NodeReport, ReportRequest};
use causeway_protocol::format::role::{self, RoleReport};
use causeway_protocol::format::state_transfer::{self, ChunkAnswer};
use causeway_protocol::format::{FormatError, message};
use causeway_protocol::replica::{LinkId, PushAnswer};
use parking_lot::Mutex;
use reqwest::{Client, ClientBuilder};
use rustls::ClientConfig;

use super::calls::PeerCalls;
use super::compression::{CompressionChoice, compress};
use super::connection::{CallBody, LastProgress, PeerConnection, PeerReply, connect_timeout};
use super::failure::PushFailure;
use super::freeze::repeat_after_freeze;
use super::resolver::SystemResolver;
use super::{CALL, GROUP_CALL, REPORT_CALL, ROLE_CALL, SenderOptions, TRANSFER_CALL};

/// How long sent data may remain unacknowledged by the peer's TCP stack (`TCP_USER_TIMEOUT`). This is shorter than
/// [`SenderOptions::progress_timeout`], so that a partition is detected soon. A peer with a slow disk still acknowledges data, and
/// so gets the longer timeout.
#[cfg(target_os = "linux")]
const UNACKNOWLEDGED_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a peer may take to answer the last chunk of a state transfer. This is long, because the peer installs the state
/// first.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The interval of TCP keepalive probes, which check the connection while the peer works on a response.
const KEEPALIVE: Duration = Duration::from_secs(1);

/// A peer gets one more second to answer for each multiple of this size in a push. Otherwise the sender would retry a large push
/// while the peer still applies the first copy.
const APPLIED_BYTES_PER_SECOND: u64 = 2 << 20;

/// The HTTP client for one peer. Each request in flight has its own connection, and later requests reuse the connections.
pub(super) struct Transport {
    /// `http://HOST:PORT`, or `https`.
    pub(super) url: Arc<str>,
    pub(super) options: SenderOptions,
    /// A text by which the peer recognizes the kind of a connection from its first packet. It is sent as the user agent or, with
    /// TLS, as a protocol that the handshake offers.
    mark: Option<&'static str>,
    calls: PeerCalls,
    compression: Mutex<CompressionChoice>,
    traffic: Arc<PeerTraffic>,
    /// The connection pool, and the TLS settings it was made with. The pool is dropped after every failure, because its connections
    /// may be dead: a partition sends no TCP reset, and the peer's address may belong to another node by now.
    client: Mutex<Option<(Client, Arc<ClientConfig>)>>,
}

impl Transport {
    pub(super) fn new(url: &str, own: NodeId, options: &SenderOptions) -> Self {
        let calls = PeerCalls::new(options.keys.clone(), own);
        Self {
            url: url.into(),
            options: options.clone(),
            mark: None,
            calls,
            compression: Mutex::default(),
            traffic: Arc::default(),
            client: Mutex::default(),
        }
    }

    /// Like [`new`](Self::new). If the URL belongs to one of the node's listed peers, the transport adds to that peer's traffic counts.
    pub(super) fn of(node: &NodeHandle, url: &str, options: &SenderOptions) -> Self {
        let link = node.members().addresses.iter().position(|address| address == url);
        let traffic = link.map(|link| node.contacts().traffic(LinkId(link)).clone()).unwrap_or_default();
        Self { traffic, ..Self::new(url, node.members().own, options) }
    }

    pub(super) fn marking(self, mark: &'static str) -> Self {
        Self { mark: Some(mark), ..self }
    }

    /// Sends one push and waits for its response.
    pub(super) async fn push(&self, body: impl Into<CallBody>) -> Result<PushAnswer, PushFailure> {
        let body = body.into();
        let stall_timeout =
            self.options.progress_timeout + Duration::from_secs(body.len() as u64 / APPLIED_BYTES_PER_SECOND);
        repeat_after_freeze(|| self.exchange(CALL, body.clone(), stall_timeout, message::decode_answer)).await
    }

    /// Sends one chunk of a state transfer, and waits for its response.
    pub(super) async fn chunk(&self, body: Bytes, is_last: bool) -> Result<ChunkAnswer, PushFailure> {
        let stall_timeout = if is_last { INSTALL_TIMEOUT } else { self.options.progress_timeout };
        self.exchange(TRANSFER_CALL, body.into(), stall_timeout, state_transfer::decode_answer).await
    }

    pub(super) async fn role(&self, request: Vec<u8>, stall_timeout: Duration) -> Result<RoleReport, PushFailure> {
        self.exchange(ROLE_CALL, request.into(), stall_timeout, role::decode).await
    }

    pub(super) async fn group(&self, request: Vec<Bytes>, stall_timeout: Duration) -> Result<Vec<u8>, PushFailure> {
        self.exchange_bytes(GROUP_CALL, CallBody(request), stall_timeout).await
    }

    /// Asks for a node report. Each request uses a new connection, because the address may have passed to another node since the last.
    pub(super) async fn report(&self, request: &ReportRequest, timeout: Duration) -> Option<NodeReport> {
        let client = self.builder(&self.options.tls.calls()).timeout(timeout).build().ok()?;
        let wire =
            PeerConnection { client: &client, url: &self.url, progress: LastProgress::new(), traffic: &self.traffic };
        let reply = self.calls.call(&wire, REPORT_CALL, report::encode_request(request).into()).await.ok()?;
        let report = report::decode_report(&reply.accepted().ok()?).ok()?;
        request.to.is_none_or(|to| to == report.node).then_some(report)
    }

    /// Sends a request to the peer, and decodes its response. Fails if the call makes no progress for `stall_timeout`.
    async fn exchange<T>(
        &self,
        path: &str,
        body: CallBody,
        stall_timeout: Duration,
        decode: fn(&[u8]) -> Result<T, FormatError>,
    ) -> Result<T, PushFailure> {
        let answer = decode(&self.exchange_bytes(path, body, stall_timeout).await?);
        Ok(answer.inspect_err(|_| self.forget_peer())?)
    }

    async fn exchange_bytes(
        &self,
        path: &str,
        body: CallBody,
        stall_timeout: Duration,
    ) -> Result<Vec<u8>, PushFailure> {
        let client = self.client()?;
        let bytes = body.len();
        let body = self.compressed(body).await;
        let sent_bytes = body.len();
        let wire =
            PeerConnection { client: &client, url: &self.url, progress: LastProgress::new(), traffic: &self.traffic };
        let reply = wire.progress.or_stalled(stall_timeout, self.calls.call(&wire, path, body)).await;
        self.compression.lock().record(bytes, sent_bytes, reply.as_ref().ok().and_then(|reply| reply.network_time));
        reply.and_then(PeerReply::accepted).inspect_err(|_| self.forget_peer())
    }

    /// Compresses a body if that is worthwhile on this link. In effect, only pushes and chunks are compressed. The choice needs the
    /// peer's processing time, which only the responses to pushes and chunks report. Other calls use separate transports, which
    /// never learn that time.
    async fn compressed(&self, body: CallBody) -> CallBody {
        if !self.options.compresses || !self.compression.lock().compresses(body.len()) {
            return body;
        }
        let plain = body.clone();
        tokio::task::spawn_blocking(move || compress(&plain)).await.ok().flatten().unwrap_or(body)
    }

    /// Closes the pooled connections. After a failure, the peer's address may belong to another process.
    fn forget_peer(&self) {
        *self.client.lock() = None;
    }

    fn client(&self) -> Result<Client, PushFailure> {
        let tls = self.options.tls.calls();
        match &mut *self.client.lock() {
            // Reuse the client only if the TLS settings are unchanged. Otherwise the certificates of its open connections may no
            // longer be valid.
            Some((client, by)) if Arc::ptr_eq(by, &tls) => Ok(client.clone()),
            slot => Ok(slot.insert((self.connect(&tls)?, tls)).0.clone()),
        }
    }

    fn connect(&self, tls: &ClientConfig) -> Result<Client, PushFailure> {
        let client = self.builder(tls).pool_idle_timeout(self.options.idle_timeout);
        #[cfg(target_os = "linux")]
        let client = client.tcp_user_timeout(UNACKNOWLEDGED_TIMEOUT);
        // Keepalive detects a partition while the peer works on its response, which may take long after a last chunk.
        let client = client.tcp_keepalive(KEEPALIVE).tcp_keepalive_interval(KEEPALIVE).tcp_keepalive_retries(3);
        client.tcp_nodelay(true).build().map_err(|error| PushFailure::Connect(error.to_string()))
    }

    fn builder(&self, tls: &ClientConfig) -> ClientBuilder {
        let mut builder = Client::builder();
        let mut tls = tls.clone();
        if let Some(mark) = self.mark {
            builder = builder.user_agent(mark);
            tls.alpn_protocols.push(mark.into());
        }
        builder
            .tls_backend_preconfigured(tls)
            .connect_timeout(connect_timeout(&self.url))
            .dns_resolver(SystemResolver)
            .http1_only()
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            .retry(reqwest::retry::never())
    }
}
