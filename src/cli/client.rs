//! Sends the HTTP requests of commands with `causeway_client`, and turns error responses into errors.
//!
//! Commands use single requests, not that crate's sessions, because they report a rejection at once and print the node's JSON
//! unchanged. A command tries the next node only if the request never reached the previous one, so that no request runs twice.

use std::path::Path;
use std::time::Duration;
use std::{env, fs};

use causeway_client::{Client, RawRequest, RawResponse};
use causeway_net::security::tls::ServerTrust;
use causeway_net::security::{auth, tls};
use causeway_util::text;
use rustls::ClientConfig;
use serde::de::DeserializeOwned;

use super::failure::{CliError, NoAnswer};
use super::init::WrittenCluster;
use super::nodes::{EnvironmentNode, NodeAddresses, read_authorities, tls_config};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout for a request that does not make the node wait for anything.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

const RECONNECT_PAUSE: Duration = Duration::from_secs(1);

/// The page size for listings of keys or elements: the maximum that a node allows.
pub(super) const PAGE: &str = "1000";

/// The media type of server-sent events.
pub(super) const EVENTS: &str = "text/event-stream";

/// Sends requests to the nodes that the user named.
#[derive(Clone)]
pub(super) struct NodeClient {
    client: Client,
    /// The URLs of the nodes, in the order in which they are tried.
    pub(super) nodes: Vec<String>,
}

impl NodeClient {
    pub(super) fn new(nodes: &NodeAddresses) -> Result<Self, CliError> {
        let (nodes, tls) = nodes.resolve(EnvironmentNode::load)?;
        Self::with(nodes, tls, token()?)
    }

    /// Returns a client with the CA and the admin token in the cluster's directory. Without that token, it uses the environment's.
    pub(super) fn of_written(cluster: &WrittenCluster) -> Result<Self, CliError> {
        let authorities = read_authorities(&cluster.ca_file())?;
        let file = cluster.admin_token_file();
        let token = if file.exists() { token_in_file(&file)? } else { token()? };
        Self::with(cluster.urls(), tls_config(ServerTrust::Authorities(Some(&authorities)), None)?, token)
    }

    fn with(nodes: Vec<String>, tls: ClientConfig, token: Option<String>) -> Result<Self, CliError> {
        let mut builder = Client::builder(&nodes)
            .timeout(TIMEOUT)
            .connect_timeout(CONNECT_TIMEOUT)
            .tls_config(tls)
            .follow_redirects();
        if let Some(token) = token {
            builder = builder.token(token.trim());
        }
        // `resolve` has checked all other settings, so an error of the builder must come from the token.
        let bad_token = |error| CliError::Usage(format!("{error}; check CAUSEWAY_TOKEN or CAUSEWAY_TOKEN_FILE"));
        Ok(Self { client: builder.build().map_err(bad_token)?, nodes })
    }

    /// Returns a client that asks only this node.
    pub(super) fn only(&self, node: &str) -> Self {
        Self { client: self.client.clone(), nodes: vec![node.to_owned()] }
    }

    /// Returns the response of the first node that accepts a connection, even if it has an error status.
    pub(super) async fn send(&self, request: &RawRequest) -> Result<RawResponse, NoAnswer> {
        let mut failures = Vec::new();
        let mut connected = false;
        for node in &self.nodes {
            let failure = match self.client.send(node, request).await {
                Ok(answer) => return Ok(answer),
                Err(failure) => failure,
            };
            let tls_fault = tls::explain(&failure, "--ca-file or CAUSEWAY_TLS_CA_FILE");
            connected |= tls_fault.is_some();
            failures.push(format!("{node}: {}", tls_fault.unwrap_or_else(|| failure.to_string())));
            if failure.sent {
                return Err(NoAnswer { tried: failures.join(", "), sent: true });
            }
        }
        let hint =
            if connected { "" } else { "; is a node running there? --node or CAUSEWAY_NODE selects another node" };
        Err(NoAnswer { tried: failures.join(", ") + hint, sent: false })
    }

    /// Like [`send`](Self::send), but an error status becomes an error.
    pub(super) async fn ask(&self, request: &RawRequest) -> Result<RawResponse, CliError> {
        let answer = self.send(request).await?;
        check_status(&answer, None)?;
        Ok(answer)
    }

    /// Like [`ask`](Self::ask), and parses the response.
    pub(super) async fn fetch<T: DeserializeOwned>(&self, request: &RawRequest) -> Result<T, CliError> {
        parse(&self.ask(request).await?)
    }

    /// Opens a stream of this media type.
    pub(super) async fn stream(&self, request: &RawRequest, media_type: &str) -> Result<RawResponse, CliError> {
        of_type(self.ask(&request.clone().stream()).await?, media_type)
    }

    /// Opens a stream of events again. Retries until it succeeds or the error is permanent.
    pub(super) async fn reconnect(&self, request: &RawRequest) -> Result<RawResponse, CliError> {
        loop {
            tokio::time::sleep(RECONNECT_PAUSE).await;
            match self.stream(request, EVENTS).await {
                Err(CliError::NoAnswer(_) | CliError::Refused { status: 500..600, .. }) => {}
                outcome => return outcome,
            }
        }
    }
}

/// Returns the token that the environment sets, if there is one.
pub(super) fn token() -> Result<Option<String>, CliError> {
    let variable = |name: &str| env::var_os(name).filter(|value| !value.is_empty());
    match (variable("CAUSEWAY_TOKEN"), variable("CAUSEWAY_TOKEN_FILE")) {
        (Some(token), _) => Ok(Some(bare_token(token.as_encoded_bytes()))),
        (None, Some(path)) if auth::token_in(&path.to_string_lossy()).is_some() => {
            Err(CliError::Usage("CAUSEWAY_TOKEN_FILE is a token, not a path: set CAUSEWAY_TOKEN instead".to_owned()))
        }
        (None, Some(path)) => token_in_file(Path::new(&path)),
        (None, None) => Ok(None),
    }
}

/// Reads the token from a file. An empty file yields `None` and no error, because the node may need no token.
fn token_in_file(path: &Path) -> Result<Option<String>, CliError> {
    let token = bare_token(&fs::read(path).map_err(CliError::file(path))?);
    Ok(Some(token).filter(|token| !token.trim().is_empty()))
}

/// Returns a hint for the user if `CAUSEWAY_TOKEN_FILE` names a file that contains no token.
pub(super) fn empty_token_file() -> Option<String> {
    let path = env::var_os("CAUSEWAY_TOKEN_FILE").filter(|path| !path.is_empty() && matches!(token(), Ok(None)))?;
    Some(format!("{} (CAUSEWAY_TOKEN_FILE) is empty or not text: save your token in it", path.display()))
}

/// Extracts the token from the text that the user has saved. The text may also have quotes, a byte order mark, or the line that
/// `causeway token` prints for the nodes' tokens file.
fn bare_token(saved: &[u8]) -> String {
    let text = text::decode(saved).unwrap_or_default();
    // `causeway token` prints a token, and a line with its hash for the nodes' tokens file. If the user has saved only that line,
    // send it as the token: the node's rejection explains the mistake.
    let line_for_nodes = || text.lines().find(|line| auth::ends_with_hash(line));
    auth::token_in(&text).or_else(line_for_nodes).unwrap_or(&text).to_owned()
}

/// Checks the media type of a response.
pub(super) fn of_type(answer: RawResponse, media_type: &str) -> Result<RawResponse, CliError> {
    match answer.header("content-type") {
        Some(actual) if actual.starts_with(media_type) => Ok(answer),
        _ => Err(CliError::bad_answer(&answer, format_args!("its type is not {media_type}"))),
    }
}

/// Parses the JSON body of a response.
pub(super) fn parse<T: DeserializeOwned>(answer: &RawResponse) -> Result<T, CliError> {
    serde_json::from_slice(answer.body()).map_err(|error| CliError::bad_answer(answer, error))
}

/// Turns a rejection into an error with the node's reason, followed by `hint`.
pub(super) fn check_status(answer: &RawResponse, hint: Option<String>) -> Result<(), CliError> {
    let Some(problem) = answer.problem() else { return Ok(()) };
    let mut why = match problem.detail.is_empty() {
        true => String::from_utf8_lossy(answer.body()).chars().take(200).collect::<String>().trim().to_owned(),
        false => format!("{}: {}", problem.title, problem.detail),
    };
    if problem.status == 401 {
        const SOURCES: &str =
            "commands send the token in CAUSEWAY_TOKEN, or else in the file that CAUSEWAY_TOKEN_FILE names";
        why = format!("{why}; {}", empty_token_file().as_deref().unwrap_or(SOURCES));
    }
    why.extend(hint.map(|hint| format!("; {hint}")));
    Err(CliError::Refused { url: answer.url.clone(), status: problem.status, why })
}
