//! The three files for TLS. They belong together: a change takes effect only if all of them are valid.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use causeway_util::background::watched;
use causeway_util::text;
use prometheus::{IntGauge, IntGaugeVec, Registry, register_int_gauge_vec_with_registry};
use tokio::time::sleep;

use super::{FileGauges, FileWatch, INTERVAL, InvalidFile, Role, SecretsError, bytes, gauge};
use crate::security::tls::{ActiveTls, CertifiedIdentity, TlsMaterial, TrustedAuthorities};

/// The size limit of a PEM file. It is large, because a node may trust many CAs.
const MAX_PEM_BYTES: u64 = 1 << 20;

/// The paths of the files for TLS that are configured.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsFiles {
    /// The node's certificate, and its key.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// The file with the certificates of the trusted CAs.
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
    Ok(clean_pem(&bytes(path, MAX_PEM_BYTES)?).into_bytes())
}

/// Repairs PEM that was copied from JSON or YAML: strips indentation, quotes and commas, and turns each literal `\n` into a line
/// break. No valid PEM section contains those characters. The text around the sections may be in any encoding.
pub fn clean_pem(bytes: &[u8]) -> String {
    let text = text::decode_lossy(bytes).replace("\\r", "").replace("\\n", "\n").replace(',', "");
    text.lines().map(text::trim_pasted).collect::<Vec<_>>().join("\n")
}

/// Returns the TLS configuration of a node. `material` is the content of the files at the start. A task on the current runtime
/// updates the configuration whenever the files change.
pub fn start_tls(files: TlsFiles, material: Arc<TlsMaterial>, gauges: &FileGauges) -> ActiveTls {
    let expiry = gauges.expiry.clone();
    let tls = ActiveTls::new(material.clone());
    let identity = files.identity.iter().flat_map(|(certificate, key)| [certificate, key]);
    let paths: Vec<PathBuf> = identity.chain(&files.authorities).cloned().collect();
    if paths.is_empty() {
        return tls;
    }
    let started = unix_time();
    log_material("this node uses TLS", &material);
    expiry.set(&material);
    let current = tls.clone();
    let read = move || read_replacement(&files, &current.material());
    let active = tls.clone();
    let watch = FileWatch::new(paths, material, gauges.invalid_tls.clone(), read, move |material| {
        active.replace(material.clone());
        expiry.set(material);
        // Logs last, so that the new files are already in use when the line appears.
        log_material("the files for TLS were reloaded", material);
    });
    tokio::spawn(watched("the reload of certificates", watch.run()));
    tokio::spawn(watched("the check of certificates' dates", keep_checking_dates(tls.clone(), started)));
    tls
}

fn read_replacement(files: &TlsFiles, current: &TlsMaterial) -> Result<Arc<TlsMaterial>, InvalidFile> {
    // Reports only the first error. The next one is logged after the operator has corrected the first.
    let material = read_tls(files).map_err(|mut invalid| invalid.swap_remove(0))?;
    if let Some((certificate, _)) = &files.identity {
        let checked = material.check_replaces(current, unix_time());
        checked.map_err(|why| InvalidFile::new(Role::Certificate, certificate, why))?;
    }
    Ok(material.into())
}

#[derive(Clone)]
pub struct ExpiryMetrics {
    time: IntGauge,
    name: IntGaugeVec,
}

impl ExpiryMetrics {
    pub(super) fn register(registry: &Registry) -> Self {
        let time = gauge(
            "causeway_tls_certificate_expires_timestamp_seconds",
            "When the first certificate of the node's chain and trusted CAs expires, as Unix time; 0 without one.",
            registry,
        );
        let help = "1 for the certificate that expires first.";
        let name =
            register_int_gauge_vec_with_registry!("causeway_tls_first_to_expire", help, &["certificate"], registry);
        let metrics = Self { time, name: name.expect("this is valid, and each node has a registry of its own") };
        metrics.set(&TlsMaterial::default());
        metrics
    }

    /// Returns the time until the earliest expiry of any certificate; `None` without a certificate.
    pub fn seconds_left(&self) -> Option<i64> {
        Some(self.time.get()).filter(|expires| *expires > 0).map(|expires| expires - unix_time())
    }

    fn set(&self, material: &TlsMaterial) {
        let first = material.first_to_expire();
        self.name.reset();
        self.name.with_label_values(&[first.as_ref().map_or("none", |first| &first.name)]).set(1);
        self.time.set(first.map_or(0, |first| first.validity.not_after));
    }
}

/// Logs which certificates are in use, and the warnings about them.
fn log_material(what: &str, material: &TlsMaterial) {
    let (expires, first_to_expire) =
        material.first_to_expire().map(|first| (first.validity.not_after, first.name)).unzip();
    let shows = material.identity.is_some();
    let trusts = material.authorities.is_some();
    tracing::info!(shows, trusts, expires, first_to_expire, "{what}");
    material.warnings(unix_time()).iter().for_each(|warning| tracing::warn!("{warning}"));
}

/// Logs a warning whenever a certificate nears or passes its expiry. `checked` is the Unix time of the last check.
async fn keep_checking_dates(tls: ActiveTls, mut checked: i64) {
    let mut material = Arc::default();
    let mut certificates = Vec::new();
    loop {
        sleep(INTERVAL).await;
        if !Arc::ptr_eq(&material, &tls.material()) {
            material = tls.material();
            certificates = material.dated_certificates().collect();
        }
        let now = unix_time();
        for certificate in &certificates {
            if let Some(warning) =
                certificate.warning(now).filter(|new| certificate.warning(checked).as_ref() != Some(new))
            {
                tracing::warn!("{warning}");
            }
        }
        checked = now;
    }
}

fn unix_time() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs() as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pem_out_of_json_and_yaml_is_pem() {
        let clean = "-----BEGIN X-----\nAAAA\n-----END X-----\n";
        for saved in [
            clean.to_owned(),
            clean.replace('\n', "\r\n"),
            clean.lines().map(|line| format!("    {line}\n")).collect(),
            format!("\"{}\"", clean.replace('\n', "\\n")),
            format!("'{clean}',"),
            format!("\u{feff}{clean}"),
        ] {
            assert_eq!(clean_pem(saved.as_bytes()).trim_end(), clean.trim_end(), "{saved}");
        }
    }
}
