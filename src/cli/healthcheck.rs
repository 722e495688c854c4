//! `causeway healthcheck`: checks whether a node is ready.
//!
//! The check trusts any server at the node's address, with any certificate. This is safe: the request has no secrets, and the response
//! only says that the server is ready. So the check does not depend on the names in the certificate, and works while the certificate
//! file is being replaced.

use std::error::Error;
use std::time::{Duration, Instant};

use causeway_client::{Client, RawRequest};
use causeway_net::security::tls::{self, ServerTrust};
use clap::Args;
use reqwest::StatusCode;

use super::failure::CliError;
use super::nodes::{EnvironmentNode, url_of};
use super::session::seconds;

/// The timeout for the node's response.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The time between two checks, with `--wait`.
const PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone, Debug, Args)]
pub struct HealthcheckArgs {
    /// Asks GET /readyz/strict: the node must also have caught up with the peers that it reaches, and its disk must not hang
    #[arg(long)]
    strict: bool,
    /// Checks this node instead: http://HOST:PORT (or https), HOST:PORT, or PORT on this machine
    #[arg(long, value_name = "URL")]
    node: Option<String>,
    /// Repeats the check until the node is ready, for at most so long
    #[arg(long, value_name = "SECONDS", default_value = "0", value_parser = seconds)]
    wait: f64,
}

pub(super) async fn run(check: &HealthcheckArgs) -> Result<(), CliError> {
    let node = match &check.node {
        Some(node) => url_of(node.trim())?,
        // The exit code must not be 2, which Docker reserves in health checks.
        None => EnvironmentNode::load().map_err(CliError::Negative)?.origin(),
    };
    let deadline = Instant::now() + Duration::from_secs_f64(check.wait);
    loop {
        match check_once(&node, if check.strict { "/readyz/strict" } else { "/readyz" }).await {
            Err(_) if Instant::now() < deadline => tokio::time::sleep(PAUSE).await,
            outcome => return outcome,
        }
    }
}

async fn check_once(node: &str, path: &str) -> Result<(), CliError> {
    let why = match ask(node, path).await {
        Ok((StatusCode::OK, _)) => return Ok(()),
        Ok((status, body)) => format!("{node}{path} responded with {status}: {}", body.trim()),
        Err(error) => {
            let why = tls::explain(&*error, tls::CA_SETTING).unwrap_or_else(|| error.to_string());
            format!("{node}{path}: {why}")
        }
    };
    Err(CliError::Negative(format!("not ready: {why}")))
}

async fn ask(node: &str, path: &str) -> Result<(StatusCode, String), Box<dyn Error>> {
    let tls = tls::calls(ServerTrust::Anybody, None)?;
    let client = Client::builder([node]).timeout(TIMEOUT).connect_timeout(TIMEOUT).tls_config(tls).build()?;
    let answer = client.send(node, &RawRequest::get(path)).await?;
    Ok((answer.status().try_into()?, String::from_utf8_lossy(answer.body()).into_owned()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::io::{Read, Write};
    use std::net::{SocketAddr, TcpListener};
    use std::thread;

    use super::*;

    async fn check(listen: SocketAddr) -> Result<(), CliError> {
        check_once(&EnvironmentNode { listen, certificate: None }.origin(), "/readyz").await
    }

    #[tokio::test]
    async fn another_status_is_reported() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let _ = stream.read(&mut [0; 4_096]).unwrap();
            stream.write_all(b"HTTP/1.1 503 Service Unavailable\r\ncontent-length: 9\r\n\r\nread-only").unwrap();
        });
        let error = check(address).await.unwrap_err().to_string();
        assert!(error.ends_with("responded with 503 Service Unavailable: read-only"), "{error}");
    }

    #[tokio::test]
    async fn refused_connection_is_reported_with_the_address() {
        // A bound socket that does not listen refuses connections, and prevents other tests from taking the port.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let free = socket.local_addr().unwrap();
        let error = check(free).await.unwrap_err().to_string();
        assert!(error.contains(&free.to_string()) && error.contains("refused"), "{error}");
    }

    #[tokio::test]
    async fn silent_node_times_out() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let error = check(listener.local_addr().unwrap()).await.unwrap_err().to_string();
        assert!(error.ends_with("no response within 2 s"), "{error}");
    }
}
