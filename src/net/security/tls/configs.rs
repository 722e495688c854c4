//! Builds rustls's client and server configurations from certificates and keys.

use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{self, CryptoProvider};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, ServerConfig, SignatureScheme,
};

use super::{CertifiedIdentity, TrustedAuthorities};

/// The only protocol that nodes speak over TLS.
const HTTP: &[u8] = b"http/1.1";

const BOTH_VERSIONS: &str = "the provider has suites for both versions";

fn provider() -> Arc<CryptoProvider> {
    Arc::new(crypto::ring::default_provider())
}

/// Checks that the certificate and the key are usable and belong together.
pub(super) fn check(identity: &CertifiedIdentity) -> Result<(), Error> {
    CertifiedKey::from_der(identity.chain.clone(), identity.key.clone_key(), &provider())?;
    rustls::server::ParsedCertificate::try_from(identity.leaf()).map(drop)
}

/// Checks that a node that trusts these CAs would accept `identity`, both as a client and as a server certificate.
pub(super) fn check_as_peer(
    identity: &CertifiedIdentity,
    authorities: &TrustedAuthorities,
    now: i64,
) -> Result<(), Error> {
    let now = UnixTime::since_unix_epoch(Duration::from_secs(now.max(0).unsigned_abs()));
    let intermediates = &identity.chain[1..];
    verifier(authorities).verify_client_cert(identity.leaf(), intermediates, now)?;
    let leaf = rustls::server::ParsedCertificate::try_from(identity.leaf())?;
    let algorithms = provider().signature_verification_algorithms.all;
    verify_server_cert_signed_by_trust_anchor(&leaf, &authorities.roots, intermediates, now, algorithms)
}

pub(super) fn verifier(authorities: &TrustedAuthorities) -> Arc<dyn ClientCertVerifier> {
    let builder = WebPkiClientVerifier::builder_with_provider(authorities.roots.clone(), provider());
    builder.build().expect("there is an authority, and no list of what is revoked")
}

/// Returns the configuration of a listener. With `client_auth`, each client must present a certificate from one of these CAs.
pub(super) fn server_config(
    identity: &CertifiedIdentity,
    client_auth: Option<&TrustedAuthorities>,
) -> Result<ServerConfig, Error> {
    let builder = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let builder = builder.expect(BOTH_VERSIONS);
    let builder = match client_auth {
        Some(authorities) => builder.with_client_cert_verifier(verifier(authorities)),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_single_cert(identity.chain.clone(), identity.key.clone_key())?;
    config.alpn_protocols = vec![HTTP.to_vec()];
    if client_auth.is_some() {
        // Disables session resumption. A resumed session would skip the check of the client's certificate, which may have
        // expired.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    Ok(config)
}

/// Which servers a TLS client trusts.
#[derive(Debug)]
pub enum ServerTrust<'a> {
    /// Servers with a certificate for the called host name from one of these CAs. With `None`, no server is trusted.
    Authorities(Option<&'a TrustedAuthorities>),
    /// Servers with exactly this certificate, whatever it contains.
    Certificate(CertificateDer<'static>),
    /// All servers.
    Anybody,
}

/// Returns the configuration for outgoing connections. If the server asks for a certificate, the client presents `identity`.
pub fn calls(trust: ServerTrust<'_>, identity: Option<&CertifiedIdentity>) -> Result<ClientConfig, Error> {
    let builder = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let builder = builder.expect(BOTH_VERSIONS);
    let pinned = |certificate| Arc::new(PeerCertVerifier { certificate, provider: provider() });
    let builder = match trust {
        ServerTrust::Authorities(Some(authorities)) => builder.with_root_certificates(authorities.roots.clone()),
        ServerTrust::Authorities(None) => builder.with_root_certificates(RootCertStore::empty()),
        ServerTrust::Certificate(certificate) => {
            builder.dangerous().with_custom_certificate_verifier(pinned(Some(certificate)))
        }
        ServerTrust::Anybody => builder.dangerous().with_custom_certificate_verifier(pinned(None)),
    };
    let mut config = match identity {
        Some(identity) => builder.with_client_auth_cert(identity.chain.clone(), identity.key.clone_key())?,
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![HTTP.to_vec()];
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// Accepts only the pinned `certificate`, or any certificate if that is `None`. In both cases, the server must prove that it has
/// the private key.
#[derive(Debug)]
struct PeerCertVerifier {
    certificate: Option<CertificateDer<'static>>,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for PeerCertVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match &self.certificate {
            Some(certificate) if certificate != end_entity => {
                Err(CertificateError::ApplicationVerificationFailure.into())
            }
            _ => Ok(ServerCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        crypto::verify_tls12_signature(message, certificate, signed, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        crypto::verify_tls13_signature(message, certificate, signed, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
