//! Turns the errors of rustls into a cause and a remedy.

use std::io;

use rustls::{AlertDescription, CertificateError, Error, ExtendedKeyPurpose, InvalidMessage};

use super::shown_time;

const BOTH_PURPOSES: &str = "issue it with extendedKeyUsage = serverAuth, clientAuth";

/// Explains why a call to a server failed; `None` if TLS is not the cause. `ca_setting` names the option or variable with the
/// caller's trusted CAs. In the returned text, "it" is the server.
pub fn explain(error: &(dyn std::error::Error + 'static), ca_setting: &str) -> Option<String> {
    Some(match tls_cause(error)? {
        Error::InvalidCertificate(why) => format!("its certificate {}", certificate_fault(why, ca_setting)),
        Error::AlertReceived(alert) => explain_alert(*alert),
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "its port does not speak TLS: use a URL without TLS, or give it a certificate (CAUSEWAY_TLS_CERT_FILE)"
                .to_owned()
        }
        other => format!("TLS failed ({other}): check the port, and any proxy on the way"),
    })
}

fn tls_cause<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a Error> {
    if let Some(found) = error.downcast_ref() {
        return Some(found);
    }
    match error.downcast_ref::<io::Error>() {
        // Uses `get_ref`, because `io::Error::source` skips the wrapped error and returns that error's source.
        Some(wrapper) => tls_cause(wrapper.get_ref()?),
        None => tls_cause(error.source()?),
    }
}

/// Says what is wrong with a certificate, and what to do. The text continues "the certificate …".
pub(super) fn certificate_fault(why: &CertificateError, ca_setting: &str) -> String {
    match why {
        CertificateError::UnknownIssuer => format!(
            "is not from a trusted CA: add the certificate of its CA to {ca_setting}, and put any intermediates after \
             the certificate in its own file"
        ),
        CertificateError::BadSignature => format!(
            "is from a different CA that has the name of a trusted one: put the one that signed it into {ca_setting}"
        ),
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("expired at {}: renew it, or correct this machine's clock", shown_time(not_after.as_secs() as i64))
        }
        CertificateError::Expired => "expires before it begins: issue it again".to_owned(),
        CertificateError::NotValidYetContext { not_before, .. } => format!(
            "is not valid before {}: check the clocks of this machine and of the one that issued it",
            shown_time(not_before.as_secs() as i64)
        ),
        CertificateError::NotValidForNameContext { expected, presented } => wrong_name(&expected.to_str(), presented),
        CertificateError::InvalidPurposeContext { required: ExtendedKeyPurpose::ClientAuth, .. } => {
            format!("lacks clientAuth, which a node needs to call its peers: {BOTH_PURPOSES}")
        }
        CertificateError::InvalidPurposeContext { .. } => format!("lacks serverAuth: {BOTH_PURPOSES}"),
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "has an unsupported signature: use SHA-256 or SHA-384, with RSA, P-256 or P-384".to_owned()
        }
        CertificateError::ApplicationVerificationFailure => {
            "is not the one in CAUSEWAY_TLS_CERT_FILE: name the node with --node, or try again if the file is new"
                .to_owned()
        }
        CertificateError::BadEncoding => "is damaged, or is not X.509: copy or issue it again".to_owned(),
        CertificateError::Other(other) => broken_rule(&other.to_string()),
        other => broken_rule(&other.to_string()),
    }
}

fn wrong_name(expected: &str, presented: &[String]) -> String {
    let remedy = format!("issue it with {expected} in subjectAltName");
    if presented.is_empty() {
        return format!("names no host, since the common name does not count: {remedy}");
    }
    // rustls formats the names as `DnsName("a")` and `IpAddress(10.0.0.1)`.
    let bare = presented.iter().map(|name| name.split(['(', ')']).nth(1).unwrap_or(name).trim_matches('"'));
    let names = bare.collect::<Vec<_>>().join(", ");
    format!("is for {}, not for {expected}: use such a name, or {remedy}", names.escape_debug())
}

/// Explains an error of the certificate verifier by the error's name. rustls has no enum variants for these errors.
fn broken_rule(name: &str) -> String {
    let fault = match name {
        "CaUsedAsEndEntity" => {
            "is a CA certificate (CA:TRUE), as 'openssl req -x509' makes it: let the CA issue one for the host, with \
             CA:FALSE, or use 'causeway init'"
        }
        "UnsupportedCertVersion" => {
            "is X.509 version 1, as 'openssl x509 -req' makes it without extensions: issue it with a subjectAltName"
        }
        "EndEntityUsedAsCa" => "has an intermediate that is not a CA: issue the intermediate with CA:TRUE",
        "PathLenConstraintViolated" => "has more intermediates than pathlen allows: let a higher CA issue it",
        "NameConstraintViolation" => "has a name that its CA may not certify: use another name or CA",
        "UnsupportedCriticalExtension" => "has an unknown critical extension: issue it without that extension",
        _ => return format!("breaks a rule of X.509 ({name}): issue it again, for example with 'causeway init'"),
    };
    fault.to_owned()
}

/// Explains a TLS alert from the server. The text may list several causes, because rustls and OpenSSL use one alert for several
/// faults.
fn explain_alert(alert: AlertDescription) -> String {
    let fault = match alert {
        AlertDescription::CertificateRequired => {
            return "it requires a client certificate, as a port for peers does: a node needs CAUSEWAY_TLS_CERT_FILE, \
                    and a client needs the port for clients"
                .to_owned();
        }
        AlertDescription::UnknownCA | AlertDescription::DecryptError => {
            "is not from a CA that it trusts: add that CA to its CAUSEWAY_TLS_CA_FILE"
        }
        AlertDescription::CertificateExpired => "has expired or is not valid yet: renew it, or correct the clocks",
        AlertDescription::UnsupportedCertificate => &format!("lacks clientAuth: {BOTH_PURPOSES}"),
        AlertDescription::BadCertificate | AlertDescription::CertificateUnknown => {
            "is malformed or a CA certificate (CA:TRUE): issue one for this host, as 'causeway init' does"
        }
        other => {
            return format!(
                "it ended TLS with the alert {other:?}: check that it speaks TLS 1.2 or 1.3, and whether it requires a \
                 client certificate"
            );
        }
    };
    format!("it rejects the caller's certificate, which {fault}")
}
