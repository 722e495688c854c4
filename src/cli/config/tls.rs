//! The settings for TLS: the node's certificate, and the authorities that it trusts.

use std::sync::Arc;

use causeway_net::security::secrets::{self, Role, TlsFiles};
use causeway_net::security::tls::TlsMaterial;

use super::layers::MergedValues;
use super::parse;
use super::protection::file_fault;

/// The configured files, and their content.
pub(super) type TlsSettings = (TlsFiles, Arc<TlsMaterial>);

/// Reads all configured files. Returns `None` after recording a problem.
pub(super) fn take(values: &mut MergedValues) -> Option<TlsSettings> {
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
                let (key, expected) = expected(bad.role);
                values.invalid::<()>(key, &format!("{expected}; it {}", file_fault(&bad.path, &bad.why)));
            }
            None
        }
    }
}

fn expected(role: Role) -> (&'static str, &'static str) {
    match role {
        Role::Key => ("tls_key_file", "a file with the key of this node's certificate in PEM"),
        Role::Authorities => ("tls_ca_file", "a file with certificates of authorities in PEM"),
        _ => ("tls_cert_file", "a file with this node's certificate in PEM, followed by its intermediates"),
    }
}

/// Whether a listener that serves only peers requires certificates from them.
pub(super) fn requires_peer_certificates((files, _): &TlsSettings) -> bool {
    files.identity.is_some() && files.authorities.is_some()
}
