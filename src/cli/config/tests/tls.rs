//! Tests of the settings for TLS.

use std::fs;

use rcgen::{CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use tempfile::TempDir;

use super::*;

/// A directory with valid and broken files of a node and of its authority.
struct Files(TempDir);

impl Files {
    fn new() -> Self {
        let files = Self(TempDir::new().unwrap());
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let key = KeyPair::generate().unwrap();
        let node = CertificateParams::new(["node0".to_owned()]).unwrap().signed_by(&key, &authority).unwrap();
        files.write("node.pem", &node.pem());
        files.write("key.pem", &key.serialize_pem());
        files.write("other.pem", &KeyPair::generate().unwrap().serialize_pem());
        files.write("ca.pem", &authority.pem());
        files.write("text", "no PEM at all");
        files.write("cut.pem", &node.pem()[..200]);
        files.write("strange.pem", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n");
        files
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), text).unwrap();
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).to_str().unwrap().to_owned()
    }

    /// Node 0 of two, with these files and more variables.
    fn node0(&self, certificate: &str, key: &str, ca: &str, variables: &[(&str, &str)]) -> ConfigSources {
        let named =
            [("CAUSEWAY_TLS_CERT_FILE", certificate), ("CAUSEWAY_TLS_KEY_FILE", key), ("CAUSEWAY_TLS_CA_FILE", ca)];
        let paths = named.map(|(name, file)| (name, if file.is_empty() { String::new() } else { self.path(file) }));
        let paths = paths.each_ref().map(|(name, path)| (*name, path.as_str()));
        super::node0(&[&paths[..], variables].concat())
    }
}

#[test]
fn every_tls_file_problem_is_reported() {
    let files = Files::new();
    let unreadable_certificate = "TLS_CERT_FILE.*; it has a certificate that can't be read: ";
    let unreadable_authority = "TLS_CA_FILE.*; it has a certificate that can't be read: ";
    let wrong: [(_, _, _, &[&str]); _] = [
        ("node.pem", "", "", &["CAUSEWAY_TLS_CERT_FILE is '.*node.pem': expected that CAUSEWAY_TLS_KEY_FILE is set"]),
        ("", "key.pem", "", &["CAUSEWAY_TLS_KEY_FILE is '.*key.pem': expected that CAUSEWAY_TLS_CERT_FILE is set"]),
        (
            "node.pem",
            "other.pem",
            "",
            &["CAUSEWAY_TLS_KEY_FILE is.*; it has a key that does not match the certificate"],
        ),
        ("text", "node.pem", "", &["TLS_CERT_FILE.*; it has no certificate in PEM", "it has no private key in PEM"]),
        ("cut.pem", "key.pem", "", &[unreadable_certificate]),
        ("strange.pem", "key.pem", "", &[unreadable_certificate]),
        ("none.pem", "text", "strange.pem", &["TLS_CERT_FILE.*; it can't be read: No such file", unreadable_authority]),
        ("node.pem", "key.pem", "key.pem", &["TLS_CA_FILE.*; it has no certificate in PEM"]),
    ];
    for (certificate, key, ca, expected) in wrong {
        let found = problems(&files.node0(certificate, key, ca, &[]));
        assert_eq!(found.len(), expected.len(), "{found:?}");
        for (found, expected) in found.iter().zip(expected) {
            let mut rest = found.as_str();
            for piece in expected.split(".*") {
                let at = rest.find(piece).unwrap_or_else(|| panic!("no '{piece}' in {found}"));
                rest = &rest[at + piece.len()..];
            }
        }
    }
}

#[test]
fn peers_at_https_need_authorities() {
    let files = Files::new();
    let list = ("CAUSEWAY_PEERS", "0=https://node0.replication:7000,1=https://node1.replication:7000");
    let config = load(&files.node0("node.pem", "key.pem", "ca.pem", &[list])).unwrap();
    assert_eq!(peers(&config), [(Some(1), "https://node1.replication:7000")]);
    assert!(!format!("{config:?}").contains("PRIVATE KEY"));
    let listed = problems(&files.node0("node.pem", "key.pem", "", &[list]));
    assert!(listed.len() == 1 && listed[0].contains("expected that CAUSEWAY_TLS_CA_FILE is set, too"), "{listed:?}");
    let twice = ("CAUSEWAY_PEERS", "0=http://node0:7000,1=http://node1:7000,2=https://node1:7000");
    assert!(problems(&files.node0("", "", "ca.pem", &[twice]))[0].contains("expected each address once"));

    let mut ports = files.node0("node.pem", "key.pem", "ca.pem", &[]);
    ports.arguments = arguments("0", "8000", "8000,8001").arguments;
    assert_eq!(peers(&load(&ports).unwrap()), [(None, "https://127.0.0.1:8001")]);
}

#[test]
fn own_url_that_does_not_fit_the_certificate_gets_a_warning() {
    let files = Files::new();
    let warnings = |certificate, key, list| {
        load(&files.node0(certificate, key, "ca.pem", &[("CAUSEWAY_PEERS", list)])).unwrap().warnings.join("\n")
    };
    assert!(warnings("node.pem", "key.pem", "0=http://node0:1,1=http://b:1").contains("https:// in CAUSEWAY_PEERS"));
    assert!(warnings("node.pem", "key.pem", "0=https://[::1]:1,1=https://b:1").contains("is for node0, not for ::1"));
    assert!(warnings("", "", "0=https://node0:1,1=https://b:1").contains("set CAUSEWAY_TLS_CERT_FILE"));
    for working in ["0=http://node0:1", "0=https://node0:1,1=http://b:1"] {
        assert_eq!(warnings("node.pem", "key.pem", working), "");
    }
}

#[test]
fn certificates_protect_a_separate_peer_port() {
    let files = Files::new();
    let open = [("CAUSEWAY_LISTEN", "0.0.0.0:8000")];
    let separate = [open[0], ("CAUSEWAY_PEER_LISTEN", "0.0.0.0:7000")];
    let list = ("CAUSEWAY_PEERS", "0=https://node0:7000,1=https://node1:7000");
    let protected = [separate[0], separate[1], list, ("CAUSEWAY_ALLOW_ANONYMOUS", "1")];
    assert!(load(&files.node0("node.pem", "key.pem", "ca.pem", &protected)).is_ok());
    let listed = problems(&files.node0("node.pem", "key.pem", "ca.pem", &protected[..3]));
    assert!(matches!(&listed[..], [only] if only.contains("has no tokens")), "{listed:?}");
    for (ca, variables) in [("ca.pem", &open[..]), ("", &separate)] {
        let listed = problems(&files.node0("node.pem", "key.pem", ca, variables));
        assert_eq!(listed.len(), variables.len(), "{listed:?}");
        assert!(listed[0].contains("CAUSEWAY_TLS_CA_FILE"), "{listed:?}");
    }
}

/// Tests each kind of secret in files that are broken in different ways.
#[test]
fn errors_never_show_file_contents() {
    let files = Files::new();
    let key = fs::read_to_string(files.path("key.pem")).unwrap();
    let secret = "correct horse battery staple";
    let secrets = [key.clone(), secret.to_owned(), format!("shop read * {secret} {secret}")];
    let breaks: [fn(&str) -> String; 7] = [
        |text| text.to_owned(),
        |text| text[..text.len() - 10].to_owned(),
        |text| text.replace('\n', " "),
        |text| text.replacen("-----\n", "", 1),
        |text| text.replace('A', "*"),
        |text| format!("\u{feff}\"{}\"", text.replace('\n', "\\n\\t")),
        |text| text.encode_utf16().map(|unit| format!("{unit} ")).collect(),
    ];
    for (text, change) in secrets.iter().flat_map(|text| breaks.map(|change| (text, change))) {
        files.write("broken", &change(text));
        let broken = files.path("broken");
        let mut said = Vec::new();
        for (certificate, key, ca) in [("broken", "key.pem", "ca.pem"), ("node.pem", "broken", ""), ("", "", "broken")]
        {
            said.extend(load(&files.node0(certificate, key, ca, &[])).err().map(|problems| problems.to_string()));
        }
        for name in ["CAUSEWAY_SECRET_FILE", "CAUSEWAY_TOKENS_FILE"] {
            said.extend(load(&super::node0(&[(name, &broken)])).err().map(|problems| problems.to_string()));
        }
        assert!(said.len() >= 3, "{said:?}");
        for (piece, said) in text.as_bytes().windows(16).flat_map(|piece| said.iter().map(move |said| (piece, said))) {
            let numbers = format!("{piece:?}");
            let shown =
                said.contains(std::str::from_utf8(piece).unwrap()) || said.contains(numbers.trim_matches(['[', ']']));
            assert!(!shown, "{said}");
        }
    }
}

#[test]
fn pem_files_may_have_bom_quotes_and_escapes() {
    let files = Files::new();
    for (name, saved) in [("node.pem", "saved.pem"), ("key.pem", "saved-key.pem"), ("ca.pem", "saved-ca.pem")] {
        let text = fs::read_to_string(files.path(name)).unwrap();
        files.write(saved, &format!("\u{feff}\"{}\"", text.replace('\n', "\\n")));
    }
    let clean = load(&files.node0("node.pem", "key.pem", "ca.pem", &[])).unwrap();
    let saved = load(&files.node0("saved.pem", "saved-key.pem", "saved-ca.pem", &[])).unwrap();
    assert_eq!(clean.tls.1, saved.tls.1);
}
