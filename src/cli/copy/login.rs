//! Opens the connection to a server: TCP, TLS and `AUTH`.

use std::future::pending;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use causeway_net::security::tls::{CertifiedIdentity, ServerTrust, TrustedAuthorities, explain};
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;

use super::address::ServerAddress;
use super::connection::{RedisClient, failed, has_code};
use crate::client::{empty_token_file, token};
use crate::failure::CliError;
use crate::nodes::{read_authorities, tls_config};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// If the TLS handshake takes this long, the client sends a plaintext `PING` on a second connection, to test whether the port lacks
/// TLS. Such a port may treat the handshake as an incomplete command, and never reply.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(1);

/// The settings of TLS that both sides share.
#[derive(Clone)]
pub(super) struct SharedTls {
    /// A file with CAs to trust in addition to the system's CAs. Those stay trusted, because one server's certificate may come from
    /// a private CA, and the other's from a public one.
    pub(super) ca_file: Option<PathBuf>,
    pub(super) identity: Option<Arc<CertifiedIdentity>>,
}

impl SharedTls {
    fn connector(&self, address: &ServerAddress) -> Result<TlsConnector, CliError> {
        let authorities = match (&address.ca_file, &self.ca_file) {
            (Some(own), _) => read_authorities(own)?,
            (None, Some(shared)) => TrustedAuthorities::of_system().and(read_authorities(shared)?),
            (None, None) => TrustedAuthorities::of_system(),
        };
        let mut config = tls_config(ServerTrust::Authorities(Some(&authorities)), self.identity.as_deref())?;
        config.alpn_protocols.clear();
        Ok(Arc::new(config).into())
    }
}

pub(super) async fn connect(address: &ServerAddress, tls: &SharedTls) -> Result<RedisClient, CliError> {
    let connected = async {
        let mut client = match address.is_tls {
            true => open_tls(address, tls.connector(address)?).await?,
            false => RedisClient::over(address, open_tcp(address).await?),
        };
        authenticate(&mut client, address).await?;
        Ok(client)
    };
    let silent = |_| Err(failed(address, format_args!("no response within {CONNECT_TIMEOUT:?}")));
    timeout(CONNECT_TIMEOUT, connected).await.unwrap_or_else(silent)
}

async fn open_tcp(address: &ServerAddress) -> Result<TcpStream, CliError> {
    let stream = TcpStream::connect((&*address.host, address.port)).await.map_err(|error| failed(address, error))?;
    stream.set_nodelay(true).map_err(|error| failed(address, error))?;
    Ok(stream)
}

async fn open_tls(address: &ServerAddress, connector: TlsConnector) -> Result<RedisClient, CliError> {
    let no_tls = || failed(address, "the port does not speak TLS: use redis://, or the server's port for TLS");
    let name = ServerName::try_from(address.host.clone()).map_err(|error| failed(address, error))?;
    let handshake = connector.connect(name, open_tcp(address).await?);
    let found_plain = async {
        sleep(HANDSHAKE_TIMEOUT).await;
        if !answers_without_tls(address).await {
            pending::<()>().await;
        }
    };
    let outcome = tokio::select! {
        outcome = handshake => outcome,
        () = found_plain => return Err(no_tls()),
    };
    let error = match outcome {
        Ok(stream) => return Ok(RedisClient::over(address, stream)),
        Err(error) => error,
    };
    Err(match error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>()) {
        Some(rustls::Error::InvalidMessage(_)) => no_tls(),
        None if answers_without_tls(address).await => no_tls(),
        _ => {
            let why = explain(&error, "CAUSEWAY_TLS_CA_FILE, --ca-file, --from-ca-file or --to-ca-file");
            failed(address, why.unwrap_or_else(|| format!("the TLS handshake failed: {error}")))
        }
    })
}

/// Whether the port replies to a plaintext `PING`. Sends no password. A Causeway node's TLS port replies, too, but with `ERR`,
/// which does not count.
async fn answers_without_tls(address: &ServerAddress) -> bool {
    let Ok(stream) = open_tcp(address).await else { return false };
    match RedisClient::over(address, stream).probe(&[b"PING"]).await {
        Ok(Ok(_)) => true,
        Ok(Err(why)) => !has_code(&why, &["ERR"]),
        Err(_) => false,
    }
}

/// Logs in with the credentials of `address`. The token from the environment is sent only if the server demands a password and the
/// user has given none for that server.
async fn authenticate(client: &mut RedisClient, address: &ServerAddress) -> Result<(), CliError> {
    let greeting: Vec<&[u8]> = match (address.user.as_deref(), address.password.as_deref()) {
        (Some(user), Some(password)) => vec![b"AUTH", user, password],
        (None, Some(password)) => vec![b"AUTH", password],
        // Every connection starts as the user `default`, so no `AUTH` is needed.
        (None | Some(b"default"), None) => vec![b"PING"],
        (Some(user), None) => vec![b"AUTH", user, b""],
    };
    let Err(why) = client.probe(&greeting).await? else { return Ok(()) };
    if address.password.is_some() || !has_code(&why, &["NOAUTH", "WRONGPASS"]) {
        // A server that lacks `AUTH` echoes the password after ", with args", so cut the message there.
        return Err(failed(address, why.split(", with args").next().unwrap_or_default()));
    }
    let remedy = "give its password in the URL, --from-password-file or --to-password-file";
    let Some(token) = token()? else {
        let setting = empty_token_file().unwrap_or_else(|| "Set CAUSEWAY_TOKEN or CAUSEWAY_TOKEN_FILE".to_owned());
        return Err(failed(address, format_args!("{why} {setting}, or {remedy}")));
    };
    let reply = client.probe(&[b"AUTH", token.trim().as_bytes()]).await?;
    let refused = |_| failed(address, format_args!("it rejects CAUSEWAY_TOKEN or CAUSEWAY_TOKEN_FILE: {remedy}"));
    reply.map(drop).map_err(refused)
}
