//! The three files for TLS. They belong together: a change takes effect only if all of them are valid.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use prometheus::Registry;
use tokio::task::JoinSet;

use super::{FileWatch, InvalidFile, Role, SecretsError, bytes, gauge, invalid_gauge, text};
use crate::background::watched;
use crate::security::tls::{ActiveTls, CertifiedIdentity, TlsMaterial, TrustedAuthorities};

/// The size limit of a file in PEM. A node may trust many authorities.
const MAX_PEM_BYTES: u64 = 1 << 20;

/// The paths of the files for TLS that are configured.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsFiles {
    /// The node's certificate, and its key.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// The authorities whose certificates are trusted.
    pub authorities: Option<PathBuf>,
}

/// Reads the files for TLS. Returns the errors of all files, not only the first.
pub fn read_tls(files: &TlsFiles) -> Result<TlsMaterial, Vec<InvalidFile>> {
    let identity = files.identity.as_ref().map(|(certificate, key)| read_identity(certificate, key)).transpose();
    let authorities = files.authorities.as_ref().map(|path| {
        let pem = pem(path).map_err(|why| InvalidFile::new(Role::Authorities, path, why))?;
        TrustedAuthorities::parse(&pem).map_err(|why| InvalidFile::new(Role::Authorities, path, why))
    });
    match (identity, authorities.transpose()) {
        (Ok(identity), Ok(authorities)) => Ok(TlsMaterial { identity, authorities }),
        (identity, authorities) => {
            let invalid = identity.err().unwrap_or_default();
            Err(invalid.into_iter().chain(authorities.err()).collect())
        }
    }
}

fn read_identity(certificate: &Path, key: &Path) -> Result<CertifiedIdentity, Vec<InvalidFile>> {
    let certificate_pem = pem(certificate).map_err(|why| InvalidFile::new(Role::Certificate, certificate, why));
    let key_pem = pem(key).map_err(|why| InvalidFile::new(Role::Key, key, why));
    let (certificate_pem, key_pem) = match (certificate_pem, key_pem) {
        (Ok(certificate_pem), Ok(key_pem)) => (certificate_pem, key_pem),
        (certificate_pem, key_pem) => return Err(certificate_pem.err().into_iter().chain(key_pem.err()).collect()),
    };
    CertifiedIdentity::parse(&certificate_pem, &key_pem).map_err(|wrong| {
        let invalid = wrong.into_iter().map(|why| match why.is_of_key() {
            true => InvalidFile::new(Role::Key, key, why),
            false => InvalidFile::new(Role::Certificate, certificate, why),
        });
        invalid.collect()
    })
}

fn pem(path: &Path) -> Result<Vec<u8>, SecretsError> {
    Ok(text::pem(&bytes(path, MAX_PEM_BYTES)?).into_bytes())
}

/// Returns the TLS configuration of a node. It begins with `material`, which the files had at the start, and changes
/// with the files until the returned set is dropped.
pub fn start_tls(files: TlsFiles, material: Arc<TlsMaterial>, registry: &Registry) -> (ActiveTls, JoinSet<()>) {
    let invalid_gauge = invalid_gauge("causeway_tls_files_bad", "a certificate or key", registry);
    let expires = gauge(
        "causeway_tls_certificate_expires_timestamp_seconds",
        "When the current certificate expires, as Unix time; 0 without one.",
        registry,
    );
    let tls = ActiveTls::new(material.clone());
    let identity = files.identity.iter().flat_map(|(certificate, key)| [certificate, key]);
    let paths: Vec<PathBuf> = identity.chain(&files.authorities).cloned().collect();
    if paths.is_empty() {
        return (tls, JoinSet::new());
    }
    log_material("this node speaks TLS", &material);
    expires.set(expiry(&material));
    // Only one error is logged at a time: the next one follows when that is corrected.
    let read = move || read_tls(&files).map(Arc::new).map_err(|mut invalid| invalid.swap_remove(0));
    let active = tls.clone();
    let watch = FileWatch::new(paths, material, invalid_gauge, read, move |material| {
        active.replace(material.clone());
        expires.set(expiry(material));
        // Log this last: when the line appears, the new files are in force.
        log_material("the files for TLS were reloaded", material);
    });
    (tls, JoinSet::from_iter([watched("the reload of certificates", watch.run())]))
}

fn expiry(material: &TlsMaterial) -> i64 {
    material.validity().map_or(0, |validity| validity.not_after)
}

/// Logs what is in force, and what will not work.
fn log_material(what: &str, material: &TlsMaterial) {
    let expires = expiry(material);
    let (shows, trusts) = (material.identity.is_some(), material.authorities.is_some());
    tracing::info!(shows, trusts, expires, "{what}");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs() as i64);
    material.warnings(now).iter().for_each(|warning| tracing::warn!("{warning}"));
}
