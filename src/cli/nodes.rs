//! The nodes that a command asks, and how it verifies their certificates.

use std::fs;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use causeway_net::security::secrets::clean_pem;
use causeway_net::security::tls::{self, CertifiedIdentity, InvalidTlsFile, ServerTrust, TrustedAuthorities};
use clap::Args;
use reqwest::Url;
use rustls::ClientConfig;

use super::config::{self, ConfigSources};
use super::failure::CliError;

/// The local node, as the environment variables and the configuration file of this process describe it.
#[derive(Clone, Debug)]
pub(super) struct EnvironmentNode {
    /// The address at which the node serves clients.
    pub(super) listen: SocketAddr,
    /// The file with the node's certificate, if the node uses TLS.
    pub(super) certificate: Option<PathBuf>,
}

/// The nodes that a command asks.
#[derive(Clone, Debug, Args)]
pub(super) struct NodeAddresses {
    /// The node: http://HOST:PORT (or https), HOST:PORT, or PORT on this machine; for several, use commas or repeat the
    /// option
    ///
    /// If there are several, verify and backup --follow use all of them. Other commands ask the first one that accepts a
    /// connection. Without this option, the command asks the node that this environment configures (CAUSEWAY_LISTEN, or
    /// else 127.0.0.1:8000).
    #[arg(long = "node", env = "CAUSEWAY_NODE", hide_env_values = true, value_name = "URL", value_delimiter = ',')]
    nodes: Vec<String>,
    /// A PEM file with the CA certificates to trust for nodes at https://; the CAs of the system are not trusted
    #[arg(long, env = "CAUSEWAY_TLS_CA_FILE", hide_env_values = true, value_name = "FILE")]
    // A `String`, because clap rejects an empty `PathBuf`, and an empty variable must count as not set.
    ca_file: Option<String>,
}

impl NodeAddresses {
    /// Returns the addresses of the nodes, and the TLS configuration for connections to them.
    pub(super) fn resolve(
        &self,
        own: fn() -> Result<EnvironmentNode, String>,
    ) -> Result<(Vec<String>, ClientConfig), CliError> {
        let named: Vec<&str> = self.nodes.iter().map(|text| text.trim()).filter(|text| !text.is_empty()).collect();
        if named.is_empty() {
            let own = own().map_err(CliError::Usage)?;
            return Ok((vec![url_of(&own.origin())?], own.tls_config()?));
        }
        let urls = named.into_iter().map(url_of).collect::<Result<Vec<_>, _>>()?;
        let is_secure = urls.iter().any(|url| url.starts_with("https:"));
        let authorities = match self.ca_file.as_ref().filter(|path| is_secure && !path.is_empty()).map(Path::new) {
            Some(path) => Some(read_authorities(path)?),
            None if is_secure => {
                let why = "https:// needs a CA certificate: set --ca-file or CAUSEWAY_TLS_CA_FILE";
                return Err(CliError::Usage(why.to_owned()));
            }
            None => None,
        };
        Ok((urls, tls_config(ServerTrust::Authorities(authorities.as_ref()), None)?))
    }
}

impl EnvironmentNode {
    /// Reads the settings of this process. The error says why they are invalid.
    pub(super) fn load() -> Result<Self, String> {
        let own = config::load_own(&ConfigSources::of_process(None));
        own.map(|(listen, certificate)| Self { listen, certificate }).map_err(|problems| problems.to_string())
    }

    /// Returns the address for clients on this machine, such as `http://127.0.0.1:8000`.
    pub(super) fn origin(&self) -> String {
        let scheme = if self.certificate.is_some() { "https" } else { "http" };
        format!("{scheme}://{}", reachable(self.listen))
    }

    /// Returns a TLS configuration that trusts only the node's configured certificate. It does not check the host name, so the
    /// certificate need not list the local address to which the command connects.
    fn tls_config(&self) -> Result<ClientConfig, CliError> {
        let Some(path) = &self.certificate else { return tls_config(ServerTrust::Authorities(None), None) };
        let certificates = tls::certificates(&read_pem(path)?).map_err(|why| unusable(path, &why))?;
        let trust = certificates.into_iter().next().map_or(ServerTrust::Authorities(None), ServerTrust::Certificate);
        tls_config(trust, None)
    }
}

pub(super) fn read_pem(path: &Path) -> Result<Vec<u8>, CliError> {
    Ok(clean_pem(&fs::read(path).map_err(CliError::file(path))?).into_bytes())
}

pub(super) fn read_authorities(path: &Path) -> Result<TrustedAuthorities, CliError> {
    TrustedAuthorities::parse(&read_pem(path)?).map_err(|why| unusable(path, &why))
}

pub(super) fn unusable(path: &Path, why: &InvalidTlsFile) -> CliError {
    CliError::Usage(format!("{} {why}", path.display()))
}

/// Returns the TLS configuration for connections to servers that `trust` accepts.
pub(super) fn tls_config(
    trust: ServerTrust<'_>,
    identity: Option<&CertifiedIdentity>,
) -> Result<ClientConfig, CliError> {
    tls::calls(trust, identity).map_err(|error| CliError::Failed(format!("can't set up TLS: {error}")))
}

/// Returns the URL of a node, without a slash at its end.
pub(super) fn url_of(text: &str) -> Result<String, CliError> {
    let wrong = |why: &str| {
        CliError::Usage(format!(
            "'{text}' is not a node: {why} (expected http://HOST:PORT, https://HOST:PORT, HOST:PORT or PORT)"
        ))
    };
    let is_port = text.bytes().all(|byte| byte.is_ascii_digit());
    let full = match text {
        port if is_port => format!("http://{}:{port}", Ipv4Addr::LOCALHOST),
        url if url.contains("://") => url.to_owned(),
        host => format!("http://{host}"),
    };
    let url = Url::parse(&full).map_err(|error| wrong(&error.to_string()))?;
    match url.scheme() {
        "http" | "https" if url.query().is_some() || url.fragment().is_some() => {
            Err(wrong("the URL has a query or a fragment"))
        }
        "http" | "https" => Ok(url.as_str().trim_end_matches('/').to_owned()),
        other => Err(wrong(&format!("nodes speak http or https, not {other}"))),
    }
}

/// Returns an address that clients can connect to: if the node listens on all addresses, the loopback address.
fn reachable(listen: SocketAddr) -> SocketAddr {
    match listen {
        SocketAddr::V4(address) if address.ip().is_unspecified() => (Ipv4Addr::LOCALHOST, address.port()).into(),
        SocketAddr::V6(address) if address.ip().is_unspecified() => (Ipv6Addr::LOCALHOST, address.port()).into(),
        _ => listen,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn urls(nodes: &[&str]) -> Result<Vec<String>, String> {
        let nodes = NodeAddresses { nodes: nodes.iter().map(|node| (*node).to_owned()).collect(), ca_file: None };
        let own = || Ok(EnvironmentNode { listen: (Ipv4Addr::UNSPECIFIED, 8002).into(), certificate: None });
        let (urls, _) = nodes.resolve(own).map_err(|failure| failure.to_string())?;
        Ok(urls)
    }

    #[test]
    fn node_is_a_port_address_or_url() {
        let named = ["8001", "node1:8001", "http://[::1]:8001/", " https.example/behind/a/proxy "];
        let expected =
            ["http://127.0.0.1:8001", "http://node1:8001", "http://[::1]:8001", "http://https.example/behind/a/proxy"];
        assert_eq!(urls(&named).unwrap(), expected);
        assert_eq!(urls(&["", " "]).unwrap(), ["http://127.0.0.1:8002"], "none is named: this environment's");
    }

    #[test]
    fn an_invalid_address_is_reported() {
        for wrong in ["ftp://node1", "http://", "node1:port", "99999", "http://node1/?a=b", "a b"] {
            let message = urls(&[wrong]).unwrap_err();
            assert!(message.starts_with(&format!("'{wrong}' is not a node: ")), "{message}");
        }
    }
}
