//! The files that protect a node: secrets, tokens, and TLS files. A node without protection listens only on loopback addresses, unless
//! the user sets `CAUSEWAY_INSECURE`. A secret authenticates only peers, so a client port also needs tokens, or
//! `CAUSEWAY_ALLOW_ANONYMOUS`.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use causeway_net::security::auth::{Secrets, Tokens};
use causeway_net::security::secrets::{self, Role, SecretsError, TlsFiles};
use causeway_net::security::tls::TlsMaterial;

use super::layers::MergedValues;
use super::{PeerListen, parse};

const EXPECTED_PROTECTION: &str = "a loopback address, such as 127.0.0.1:8000, because anyone who can connect to an \
     unprotected node has full access. To use other addresses, set CAUSEWAY_SECRET_FILE for the peers, and \
     CAUSEWAY_TOKENS_FILE for the clients. If peers have a separate port, CAUSEWAY_TLS_CERT_FILE with CAUSEWAY_TLS_CA_FILE \
     can replace the secret. CAUSEWAY_INSECURE=1 turns this check off";

const EXPECTED_TOKENS: &str = "a loopback address, because this node has no tokens, and a secret does not protect a client port: \
     anyone who can connect could read and write all keys. Set CAUSEWAY_TOKENS_FILE (see 'causeway token --help'). If the network \
     admits only your clients, set CAUSEWAY_ALLOW_ANONYMOUS=1";

/// The files with secrets and tokens, and their content.
#[derive(Debug)]
pub(super) struct Protection {
    pub(super) secrets: Option<(PathBuf, Secrets)>,
    pub(super) tokens: Option<(PathBuf, Tokens)>,
    pub(super) flush_needs_admin: bool,
    insecure: bool,
    pub(super) allows_anonymous: bool,
}

const SECRETS: &str = "a file with a secret of at least 32 characters, or several, one per line";
const TOKENS: &str = "a file with tokens, NAME SCOPES PREFIXES HASH per line, as 'causeway token' makes them";

/// Reads the files with the secrets and the tokens. Returns `None` after recording a problem.
pub(super) fn take(values: &mut MergedValues) -> Option<Protection> {
    // All settings are read before the first `?`, so that every problem is reported.
    let insecure = values.switch("insecure");
    let allows_anonymous = values.switch("allow_anonymous");
    let secrets = read(values, "secret_file", SECRETS, secrets::read);
    let tokens = read(values, "tokens_file", TOKENS, secrets::read_tokens);
    let flush_needs_admin = values.switch("flush_needs_admin")?;
    if flush_needs_admin && matches!(tokens, Some(None)) {
        let expected = "that CAUSEWAY_TOKENS_FILE is set, too: without tokens, each client has all scopes";
        return values.invalid("flush_needs_admin", expected);
    }
    Some(Protection {
        secrets: secrets?,
        tokens: tokens?,
        flush_needs_admin,
        insecure: insecure?,
        allows_anonymous: allows_anonymous?,
    })
}

/// Reads a file if one is configured. Returns `None` after recording a problem.
fn read<T>(
    values: &mut MergedValues,
    key: &'static str,
    expected: &str,
    read: fn(&Path) -> Result<T, SecretsError>,
) -> Option<Option<(PathBuf, T)>> {
    let Some(path) = values.optional_text(key, parse::path)? else { return Some(None) };
    match read(&path) {
        Ok(found) => Some(Some((path, found))),
        Err(error) => values.invalid(key, &format!("{expected}; it {}", file_fault(&path, &error))),
    }
}

/// The configured files for TLS, and their content.
pub(super) type TlsSettings = (TlsFiles, Arc<TlsMaterial>);

/// Reads the configured TLS files. Returns `None` after recording a problem.
pub(super) fn take_tls(values: &mut MergedValues) -> Option<TlsSettings> {
    let certificate = values.optional_text("tls_cert_file", parse::path);
    let key = values.optional_text("tls_key_file", parse::path);
    let authorities = values.optional_text("tls_ca_file", parse::path);
    let identity = match (certificate?, key?) {
        (Some(certificate), Some(key)) => Some((certificate, key)),
        (None, None) => None,
        (Some(_), None) => return values.invalid("tls_cert_file", "that CAUSEWAY_TLS_KEY_FILE is set, too"),
        (None, Some(_)) => return values.invalid("tls_key_file", "that CAUSEWAY_TLS_CERT_FILE is set, too"),
    };
    let files = TlsFiles { identity, authorities: authorities? };
    match secrets::read_tls(&files) {
        Ok(material) => Some((files, Arc::new(material))),
        Err(bad) => {
            for bad in bad {
                let (key, expected) = tls_setting(bad.role);
                values.invalid::<()>(key, &format!("{expected}; it {}", file_fault(&bad.path, &bad.why)));
            }
            None
        }
    }
}

fn tls_setting(role: Role) -> (&'static str, &'static str) {
    match role {
        Role::Key => ("tls_key_file", "a file with the key of this node's certificate in PEM"),
        Role::Authorities => ("tls_ca_file", "a file with CA certificates in PEM"),
        _ => ("tls_cert_file", "a file with this node's certificate in PEM, followed by its intermediates"),
    }
}

/// Describes why a file can't be used. Adds a hint if a relative path is not found: the node resolves the path against its
/// working directory, but users expect the directory of the configuration file.
fn file_fault(path: &Path, error: &SecretsError) -> String {
    match error {
        SecretsError::Io(cause) if cause.kind() == ErrorKind::NotFound && path.is_relative() => {
            format!("{error}. The path is relative: start the node in the directory that it is relative to")
        }
        _ => error.to_string(),
    }
}

impl Protection {
    /// Records a problem for each unprotected listener that other machines can reach. With `CAUSEWAY_INSECURE=1`, it
    /// only adds a warning.
    pub(super) fn check(
        &self,
        values: &mut MergedValues,
        listen: Option<SocketAddr>,
        redis: Option<SocketAddr>,
        sentinel: Option<SocketAddr>,
        peers: Option<&PeerListen>,
        (files, _): &TlsSettings,
    ) {
        // Tokens protect only the routes for clients, and not those for peers. So if peers share the clients' listener, tokens alone
        // don't protect that listener.
        let only_clients = !matches!(peers, Some(PeerListen::WithClients));
        let requires_peer_certificates = files.identity.is_some() && files.authorities.is_some();
        let is_protected = self.secrets.is_some() || (requires_peer_certificates && only_clients);
        if is_protected && self.tokens.is_none() && !self.allows_anonymous {
            for (key, address) in [("listen", listen), ("redis_listen", redis)] {
                match address.filter(|address| !is_local(*address)) {
                    Some(address) if self.insecure => values.warnings.push(format!(
                        "CAUSEWAY_INSECURE=1, and this node listens on {address}: anyone who can connect can read and write all keys"
                    )),
                    Some(_) => _ = values.invalid::<()>(key, EXPECTED_TOKENS),
                    None => {}
                }
            }
        }
        let clients_allowed = is_protected || (self.tokens.is_some() && only_clients);
        let clients = listen.filter(|listen| !clients_allowed && !is_local(*listen)).map(|listen| listen.to_string());
        let redis_allowed = is_protected || self.tokens.is_some();
        let [redis, sentinel] = [redis, sentinel]
            .map(|port| port.filter(|listen| !redis_allowed && !is_local(*listen)).map(|listen| listen.to_string()));
        let peers = peers.filter(|listen| !is_protected && !are_local(listen)).map(PeerListen::to_string);
        for (key, address) in
            [("listen", clients), ("redis_listen", redis), ("sentinel_listen", sentinel), ("peer_listen", peers)]
        {
            let Some(address) = address else { continue };
            if self.insecure {
                let warning = "anyone who can connect can read and write all keys, and can act as a peer";
                values.warnings.push(format!("CAUSEWAY_INSECURE=1, and this node listens on {address}: {warning}"));
            } else {
                values.invalid::<()>(key, EXPECTED_PROTECTION);
            }
        }
    }
}

fn is_local(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

fn are_local(peers: &PeerListen) -> bool {
    match peers {
        // Peers use the clients' listener, whose address is checked separately.
        PeerListen::WithClients => true,
        PeerListen::Address { address, .. } => is_local(*address),
        // Only `localhost` is local. For any other name, the node listens on all addresses, and the name may later resolve to an
        // address that other machines can reach.
        PeerListen::Name { host, .. } => host.eq_ignore_ascii_case("localhost"),
    }
}
