//! The certificate authority (CA) of a cluster. Its certificates have the key identifiers and key usages that OpenSSL's strict
//! verification requires. Python 3.13 verifies strictly by default.

use std::path::Path;
use std::time::{Duration, SystemTime};

use causeway_net::security::secrets::clean_pem;
use causeway_net::security::tls::TrustedAuthorities;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};

use super::CA_KEY;
use super::folder::{CA, HostFolder};
use crate::failure::CliError;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The validity of the CA. It should outlast the cluster, because a new CA would need a change at every client.
const AUTHORITY_DAYS: u32 = 30 * 365;

pub(super) struct ClusterAuthority {
    key: KeyPair,
}

/// A node's certificate and its key, in PEM.
pub(super) struct IssuedCertificate {
    pub(super) certificate: String,
    pub(super) key: String,
}

impl ClusterAuthority {
    /// Returns a new CA, and its certificate in PEM.
    pub(super) fn generate() -> Result<(Self, String), CliError> {
        let authority = Self { key: KeyPair::generate().map_err(failed)? };
        let certificate = authority.params().self_signed(&authority.key).map_err(failed)?;
        Ok((authority, certificate.pem()))
    }

    pub(super) fn read(key_file: &Path) -> Result<Self, CliError> {
        let unusable = |why: String| {
            CliError::Usage(format!("{}: {why}; restore the key that 'causeway init' wrote", key_file.display()))
        };
        let pem = std::fs::read(key_file).map_err(|error| unusable(error.to_string()))?;
        let key = KeyPair::from_pem(&clean_pem(&pem)).map_err(|_| unusable("not a private key".to_owned()))?;
        Ok(Self { key })
    }

    pub(super) fn key_pem(&self) -> String {
        self.key.serialize_pem()
    }

    /// Issues a certificate for the node of a folder. Fails unless a node that trusts `ca` would accept it.
    pub(super) fn issue(&self, folder: &HostFolder, ca: &str, days: u32) -> Result<IssuedCertificate, CliError> {
        let mut params = base_params(format!("Causeway node {}", folder.settings.node_id), days);
        params.subject_alt_names = CertificateParams::new(folder.names()).map_err(failed)?.subject_alt_names;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate().map_err(failed)?;
        let certificate = params.signed_by(&key, &Issuer::new(self.params(), &self.key)).map_err(failed)?;
        let trusted = TrustedAuthorities::parse(clean_pem(ca.as_bytes()).as_bytes());
        if !trusted.is_ok_and(|trusted| trusted.have_issued(certificate.der())) {
            return Err(CliError::Usage(format!(
                "{CA_KEY} does not belong to the {CA} in the hosts' directories: restore the files that 'causeway \
                 init' wrote, or get the certificate from your own CA"
            )));
        }
        Ok(IssuedCertificate { certificate: certificate.pem(), key: key.serialize_pem() })
    }

    /// Returns the parameters of the CA's certificate. The CA's name is derived from its key. So the name differs between clusters,
    /// and a renewal of node certificates can compute their issuer's name without parsing the CA's certificate. Don't change the
    /// derivation: certificates of existing clusters could then not be renewed.
    fn params(&self) -> CertificateParams {
        let fingerprint = blake3::hash(self.key.public_key_raw()).to_hex();
        let mut params = base_params(format!("Causeway authority {}", &fingerprint[..16]), AUTHORITY_DAYS);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params
    }
}

/// Returns the parameters that all certificates share. The validity begins a day ago, for hosts whose clocks are behind.
fn base_params(common_name: String, days: u32) -> CertificateParams {
    let now = rcgen::date_time_ymd(1970, 1, 1) + SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.not_before = now - DAY;
    params.not_after = now + DAY * days;
    params
}

fn failed(error: rcgen::Error) -> CliError {
    CliError::Failed(format!("can't create a certificate: {error}"))
}
