//! Reads the validity and the name of a certificate, since rustls does not return them.

use rustls::pki_types::CertificateDer;
use x509_parser::certificate::{X509Certificate, X509CertificateParser};
use x509_parser::nom::Parser;

/// The first and the last second, since 1970, at which a certificate is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    pub not_before: i64,
    pub not_after: i64,
}

/// Returns `None` if the bytes are not a certificate.
pub fn validity(certificate: &CertificateDer<'_>) -> Option<Validity> {
    let validity = parse(certificate)?.tbs_certificate.validity;
    Some(Validity { not_before: validity.not_before.timestamp(), not_after: validity.not_after.timestamp() })
}

/// Returns the common name of a certificate's subject, if it has one.
pub(super) fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let certificate = parse(certificate)?;
    let name = certificate.subject().iter_common_name().next()?;
    Some(String::from_utf8_lossy(name.as_slice()).replace(char::is_control, ""))
}

fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    let mut parser = X509CertificateParser::new().with_deep_parse_extensions(false);
    parser.parse(certificate.as_ref()).ok().map(|(_, certificate)| certificate)
}
