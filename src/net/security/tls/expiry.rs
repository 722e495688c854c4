//! The validity periods of all certificates that a node depends on: its own, the issuers in its chain, and the trusted CAs.

use rustls::pki_types::CertificateDer;

use super::validity::common_name;
use super::{CA_SETTING, InvalidTlsFile, TlsMaterial, Validity, shown_time, validity};

/// A node warns this long before a certificate expires.
const WARNING_SECONDS: i64 = 7 * 24 * 60 * 60;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DatedCertificate {
    /// A phrase that identifies the certificate in a message, such as "the issuer 'X' in this node's chain".
    pub(crate) name: String,
    pub(crate) validity: Validity,
    /// What to do about its expiry.
    remedy: &'static str,
}

impl TlsMaterial {
    pub(crate) fn first_to_expire(&self) -> Option<DatedCertificate> {
        self.dated_certificates().min_by_key(|certificate| certificate.validity.not_after)
    }

    /// Checks whether these certificates may replace those in `current`. Fails if the new chain is expired or not valid yet, while
    /// the current chain is valid. `now` is in seconds since 1970.
    pub(crate) fn check_replaces(&self, current: &Self, now: i64) -> Result<(), InvalidTlsFile> {
        match self.dates_that_exclude(now) {
            Some(dates) if current.dates_that_exclude(now).is_none() => Err(InvalidTlsFile::OutOfDate(dates)),
            _ => Ok(()),
        }
    }

    /// Returns the validity period of the first certificate in the node's chain that is not valid at `now`.
    fn dates_that_exclude(&self, now: i64) -> Option<Validity> {
        let mut dates = self.identity.as_ref()?.chain.iter().filter_map(validity);
        dates.find(|dates| !(dates.not_before..=dates.not_after).contains(&now))
    }

    /// Returns the node's chain and the trusted CAs. Leaves out certificates whose dates can't be read.
    pub(crate) fn dated_certificates(&self) -> impl Iterator<Item = DatedCertificate> {
        let chain = self.identity.iter().flat_map(|identity| identity.chain.iter().zip(1..));
        let chain = chain.map(|(certificate, number)| match number {
            1 => dated(certificate, "this node's certificate".to_owned(), "renew it"),
            _ => {
                let name = format!("the issuer {} in this node's chain", label(certificate, number));
                dated(certificate, name, "get a certificate with a newer chain")
            }
        });
        let trusted = self.authorities.iter().flat_map(|authorities| authorities.certificates.iter().zip(1..));
        let trusted = trusted.map(|(certificate, number)| {
            let name = format!("the CA {} in {CA_SETTING}", label(certificate, number));
            dated(certificate, name, "replace it, or remove it if no node needs it")
        });
        chain.chain(trusted).flatten()
    }
}

fn dated(certificate: &CertificateDer<'_>, name: String, remedy: &'static str) -> Option<DatedCertificate> {
    Some(DatedCertificate { name, validity: validity(certificate)?, remedy })
}

/// Names a certificate in a message: by its common name, or else by `number`, its place in its file.
fn label(certificate: &CertificateDer<'_>, number: usize) -> String {
    common_name(certificate).map_or_else(|| format!("number {number}"), |name| format!("'{name}'"))
}

impl DatedCertificate {
    /// Returns a warning if the certificate has expired, is not valid yet, or expires soon. `now` is in seconds since 1970.
    pub(crate) fn warning(&self, now: i64) -> Option<String> {
        let Self { name, validity: Validity { not_before, not_after }, remedy } = self;
        if now > *not_after {
            let end = shown_time(*not_after);
            Some(format!("{name} has EXPIRED, at {end}: clients and peers that verify it can't connect; {remedy}"))
        } else if now < *not_before {
            Some(format!("{name} is not valid before {}, or this clock is wrong", shown_time(*not_before)))
        } else if not_after - now < WARNING_SECONDS {
            Some(format!("{name} expires at {}: {remedy}", shown_time(*not_after)))
        } else {
            None
        }
    }
}
