//! TLS: parses certificates and keys, and provides the current rustls configurations.
//!
//! [`TlsMaterial`] is the validated content of the files. [`ActiveTls`] holds the material that is in use. Listeners ask it for
//! each connection ([`Acceptor`]), and senders for each call to a peer ([`ActiveTls::calls`]). So changed files apply from the
//! next connection on. rustls speaks TLS 1.2 and 1.3 with `ring`, which also computes the request signatures.
//!
//! Guarantees: a certificate is never used without its matching key. Keys are never shown. A client certificate is valid for its
//! connection only: a port that requires certificates resumes no session.
//!
//! This module must not read files ([`crate::security::secrets`] reads and watches them), nor know who listens or calls.

mod active;
mod configs;
mod errors;
mod expiry;
#[cfg(test)]
mod tests;
mod validity;

pub use active::{Acceptor, ActiveTls};
pub use configs::{ServerTrust, calls};
pub use errors::explain;
use rustls::RootCertStore;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error, InconsistentKeys};
pub use validity::{Validity, validity};

/// The setting that names the file with a node's trusted CAs.
pub const CA_SETTING: &str = "CAUSEWAY_TLS_CA_FILE";

const KEY_KINDS: &str = "use RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519";

/// Why a file can't be used. Never shows what the file contains.
#[derive(Debug, thiserror::Error)]
pub enum InvalidTlsFile {
    #[error("has no certificate in PEM")]
    NoCertificate,
    #[error("has a certificate that can't be read: {0}")]
    BadCertificate(String),
    #[error("has no private key in PEM without a password")]
    NoKey,
    #[error("has a private key that can't be used: {0}")]
    BadKey(String),
    #[error("has a key that does not match the certificate")]
    OtherKey,
    #[error("has a certificate that is valid only from {} to {}", shown_time(.0.not_before), shown_time(.0.not_after))]
    OutOfDate(Validity),
}

impl InvalidTlsFile {
    /// Whether the error is about the file with the key, not about one with certificates.
    pub fn is_of_key(&self) -> bool {
        !matches!(self, Self::NoCertificate | Self::BadCertificate(_) | Self::OutOfDate(_))
    }
}

/// A node's certificate with its intermediates, and its key.
#[derive(Debug, PartialEq, Eq)]
pub struct CertifiedIdentity {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

impl CertifiedIdentity {
    /// Parses two files in PEM. Returns the errors of both files, not only the first.
    pub fn parse(certificate: &[u8], key: &[u8]) -> Result<Self, Vec<InvalidTlsFile>> {
        let chain = certificates(certificate);
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|error| match error {
            pem::Error::NoItemsFound => InvalidTlsFile::NoKey,
            other => InvalidTlsFile::BadKey(describe_pem_error(&other).to_owned()),
        });
        let (chain, key) = match (chain, key) {
            (Ok(chain), Ok(key)) => (chain, key),
            (chain, key) => return Err(chain.err().into_iter().chain(key.err()).collect()),
        };
        let identity = Self { chain, key };
        match configs::check(&identity) {
            Ok(()) => Ok(identity),
            Err(Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => Err(vec![InvalidTlsFile::OtherKey]),
            Err(Error::InvalidCertificate(why)) => Err(vec![bad_certificate(&why)]),
            Err(_) => Err(vec![InvalidTlsFile::BadKey(KEY_KINDS.to_owned())]),
        }
    }

    /// If the certificate is not valid for the name `host`, explains why clients reject it. The text continues "the certificate
    /// …".
    pub fn name_fault(&self, host: &str) -> Option<String> {
        let name = ServerName::try_from(host.trim_matches(['[', ']'])).ok()?;
        match rustls::client::verify_server_name(&ParsedCertificate::try_from(self.leaf()).ok()?, &name) {
            Err(Error::InvalidCertificate(why)) => Some(errors::certificate_fault(&why, CA_SETTING)),
            _ => None,
        }
    }

    /// The certificate of the node itself.
    pub fn leaf(&self) -> &CertificateDer<'static> {
        self.chain.first().expect("there is no identity without a certificate")
    }
}

#[derive(Debug)]
pub struct TrustedAuthorities {
    certificates: Vec<CertificateDer<'static>>,
    roots: std::sync::Arc<RootCertStore>,
}

impl PartialEq for TrustedAuthorities {
    fn eq(&self, other: &Self) -> bool {
        self.certificates == other.certificates
    }
}

impl Eq for TrustedAuthorities {}

impl TrustedAuthorities {
    /// Parses a file in PEM. All certificates in it are trusted, so one invalid certificate is an error.
    pub fn parse(pem: &[u8]) -> Result<Self, InvalidTlsFile> {
        let certificates = certificates(pem)?;
        let mut roots = RootCertStore::empty();
        for certificate in &certificates {
            roots.add(certificate.clone()).map_err(|error| match error {
                Error::InvalidCertificate(why) => bad_certificate(&why),
                other => InvalidTlsFile::BadCertificate(other.to_string()),
            })?;
        }
        Ok(Self { certificates, roots: roots.into() })
    }

    /// Returns whether a node that trusts these CAs accepts a peer that presents only this certificate, without intermediates.
    pub fn have_issued(&self, certificate: &CertificateDer<'_>) -> bool {
        configs::verifier(self).verify_client_cert(certificate, &[], UnixTime::now()).is_ok()
    }

    /// Returns the usable CAs of the system's trust store, or those in `SSL_CERT_FILE`. There may be none.
    pub fn of_system() -> Self {
        let certificates = rustls_native_certs::load_native_certs().certs;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.clone());
        Self { certificates, roots: roots.into() }
    }

    /// Returns the union of both sets of CAs.
    pub fn and(mut self, other: Self) -> Self {
        std::sync::Arc::make_mut(&mut self.roots).roots.extend_from_slice(&other.roots.roots);
        self.certificates.extend(other.certificates);
        self
    }
}

/// Returns the certificates in a file in PEM, at least one.
pub fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, InvalidTlsFile> {
    let found = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>();
    match found {
        Ok(certificates) if certificates.is_empty() => Err(InvalidTlsFile::NoCertificate),
        Ok(certificates) => Ok(certificates),
        Err(error) => Err(InvalidTlsFile::BadCertificate(describe_pem_error(&error).to_owned())),
    }
}

/// Describes an error in PEM. Don't use the error's own text: it quotes the line, which may contain the whole private key.
fn describe_pem_error(error: &pem::Error) -> &'static str {
    match error {
        pem::Error::MissingSectionEnd { .. } => "a section has no END line",
        pem::Error::IllegalSectionStart { .. } => "a BEGIN line is not alone on its line, or is truncated",
        pem::Error::Base64Decode(_) => "the text between BEGIN and END is not base64",
        pem::Error::NoItemsFound => "there is no section of that kind",
        _ => "it can't be read",
    }
}

fn bad_certificate(why: &CertificateError) -> InvalidTlsFile {
    InvalidTlsFile::BadCertificate(format!("it {}", errors::certificate_fault(why, CA_SETTING)))
}

/// The certificates and keys that a node uses for TLS; none by default.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct TlsMaterial {
    /// The certificate that the node presents on its ports, and in its calls to peers.
    pub identity: Option<CertifiedIdentity>,
    /// The trusted CAs. One of them must have issued a peer's certificate.
    pub authorities: Option<TrustedAuthorities>,
}

impl TlsMaterial {
    /// Returns warnings about files that parse correctly but will make connections fail, now or soon. `now` is in seconds since
    /// 1970.
    pub fn warnings(&self, now: i64) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.dated_certificates().filter_map(|certificate| certificate.warning(now)));
        if let (Some(identity), Some(authorities)) = (&self.identity, &self.authorities)
            && let Err(Error::InvalidCertificate(why)) = configs::check_as_peer(identity, authorities, now)
            && !is_validity_error(&why)
        {
            warnings.push(format!(
                "this node's own certificate fails verification against {CA_SETTING}: it {}. Nodes that have the same \
                 CAs will reject it",
                errors::certificate_fault(&why, CA_SETTING)
            ));
        }
        warnings
    }
}

/// Formats a Unix time in seconds.
fn shown_time(at: i64) -> String {
    let at = std::time::UNIX_EPOCH.checked_add(std::time::Duration::from_secs(at.max(0).unsigned_abs()));
    at.map_or_else(|| "a time out of range".to_owned(), |at| humantime::format_rfc3339_seconds(at).to_string())
}

/// Whether an error is about a certificate's dates. [`TlsMaterial::warnings`] has separate warnings for those.
fn is_validity_error(why: &CertificateError) -> bool {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    matches!(why, Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. })
}
