//! Certificates for one test.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd};

use crate::process::Launch;

pub struct Authority(CertifiedIssuer<'static, KeyPair>);

/// A certificate for 127.0.0.1 and localhost, with its key, both in PEM.
#[derive(Clone)]
pub struct Issued {
    pub certificate: String,
    pub key: String,
}

impl Authority {
    /// Each authority needs its own name, because certificates identify their issuer by name.
    pub fn new(name: &str) -> Self {
        Self(CertifiedIssuer::self_signed(authority_params(name), KeyPair::generate().unwrap()).unwrap())
    }

    /// Returns an authority that this one certifies for so long from now on.
    pub fn intermediate(&self, name: &str, lasts: Duration) -> Self {
        let mut params = authority_params(name);
        params.not_after = (SystemTime::now() + lasts).into();
        Self(CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), &self.0).unwrap())
    }

    pub fn pem(&self) -> String {
        self.0.pem()
    }

    pub fn issue(&self) -> Issued {
        self.issue_until(4096)
    }

    /// Issues a certificate that expires at the start of this year.
    pub fn issue_until(&self, year: i32) -> Issued {
        self.issue_with(|params| params.not_after = date_time_ymd(year, 1, 1))
    }

    pub fn issue_with(&self, change: impl FnOnce(&mut CertificateParams)) -> Issued {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(["127.0.0.1".to_owned(), "localhost".to_owned()]).unwrap();
        change(&mut params);
        let certificate = params.signed_by(&key, &self.0).unwrap();
        Issued { certificate: certificate.pem(), key: key.serialize_pem() }
    }
}

fn authority_params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

#[derive(Clone)]
pub struct TlsFiles {
    pub certificate: PathBuf,
    pub key: PathBuf,
    pub authorities: PathBuf,
}

impl TlsFiles {
    /// Writes the files; their names start with `name`.
    pub fn new(directory: &Path, name: &str, issued: &Issued, trusted: &[&Authority]) -> Self {
        let path = |what: &str| directory.join(format!("{name}-{what}.pem"));
        let files = Self { certificate: path("certificate"), key: path("key"), authorities: path("authorities") };
        files.show(issued);
        files.trust(trusted);
        files
    }

    /// Replaces the certificate and its key, as a renewal does.
    pub fn show(&self, issued: &Issued) {
        replace(&self.certificate, &issued.certificate);
        replace(&self.key, &issued.key);
    }

    pub fn trust(&self, trusted: &[&Authority]) {
        replace(&self.authorities, &trusted.iter().map(|authority| authority.pem()).collect::<String>());
    }

    /// Makes a node use these files, and its client trust the authorities `callers_trust`.
    pub fn of(&self, launch: Launch, callers_trust: &[String]) -> Launch {
        launch
            .with_path("CAUSEWAY_TLS_CERT_FILE", &self.certificate)
            .with_path("CAUSEWAY_TLS_KEY_FILE", &self.key)
            .with_path("CAUSEWAY_TLS_CA_FILE", &self.authorities)
            .called_over_tls(callers_trust)
    }
}

/// Replaces a file atomically, so that a node never reads half of it.
pub(crate) fn replace(path: &Path, text: &str) {
    let new = path.with_extension("new");
    fs::write(&new, text).unwrap();
    fs::rename(new, path).unwrap();
}
