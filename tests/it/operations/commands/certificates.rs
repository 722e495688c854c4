//! Mistakes with TLS get their cause and remedy: from a command, in the node's log, and in the status of a link.

use causeway_testkit::{Authority, Issued, Launch, Process, Run, TlsFiles, free_ports, run, until};
use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, date_time_ymd};
use tempfile::TempDir;

/// Node 0 with a good certificate, and node 1 with the given one, or without TLS.
struct Pair {
    nodes: [Process; 2],
    files: TlsFiles,
    _directory: TempDir,
}

impl Pair {
    async fn start(authority: &Authority, second: Option<Issued>, scheme: &str) -> Self {
        let directory = TempDir::new().unwrap();
        let ports = free_ports::<2>();
        let peers: Vec<(u32, u16)> = (0..).zip(free_ports::<2>()).collect();
        let launch = |id: usize| {
            Launch::by_urls(directory.path(), id as u32, ports[id], &peers, scheme)
                .with("CAUSEWAY_PEER_LISTEN", &format!("127.0.0.1:{}", peers[id].1))
        };
        let files = TlsFiles::new(directory.path(), "0", &authority.issue(), &[authority]);
        let second = match second {
            Some(issued) => {
                TlsFiles::new(directory.path(), "1", &issued, &[authority]).of(launch(1), &[authority.pem()])
            }
            None => launch(1).with_path("CAUSEWAY_TLS_CA_FILE", &files.authorities),
        };
        let second = second.start();
        let first = files.of(launch(0), &[authority.pem()]).start_ready().await;
        let pair = Self { nodes: [first, second], files, _directory: directory };
        pair.nodes[1].until_logged("causeway runs").await;
        pair
    }

    fn command(&self, node: usize, name: &str) -> Run {
        let url = format!("https://127.0.0.1:{}", self.nodes[node].port);
        run(&[name, "--node", &url, "--ca-file", self.files.authorities.to_str().unwrap()])
    }

    async fn until_link_shows(&self, from: usize, text: &str) {
        self.nodes[from].api.until_status(|status| status["peers"][0]["why"].to_string().contains(text)).await;
    }

    fn assert_command_says(&self, text: &str) {
        let message = self.command(1, "keys").failed(3);
        assert!(message.contains(text) && !message.contains("is a node running"), "{message}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_certificate_is_explained_everywhere() {
    let ours = Authority::new("ours");
    let changed = |change: fn(&mut CertificateParams)| ours.issue_with(change);
    for (issued, cause) in [
        (changed(|params| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained)), "a CA certificate (CA:TRUE), as"),
        (changed(|params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth]), "lacks serverAuth"),
        (changed(|params| drop(params.subject_alt_names.remove(0))), "is for localhost, not for 127.0.0.1"),
        (changed(|params| params.subject_alt_names.clear()), "the common name does not count"),
        (changed(|params| params.not_before = date_time_ymd(4000, 1, 1)), "is not valid before 4000-01-01"),
        (ours.issue_until(2020), "at 2020-01-01T00:00:00Z: "),
        (Authority::new("theirs").issue(), "is not from a trusted CA"),
        (Authority::new("ours").issue(), "a different CA that has the name of a trusted one"),
    ] {
        let pair = Pair::start(&ours, Some(issued), "https").await;
        pair.assert_command_says(cause);
        pair.nodes[1].until_logged(cause).await;
        pair.until_link_shows(0, cause).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_client_auth_is_named() {
    let ours = Authority::new("ours");
    let issued = ours.issue_with(|params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]);
    let pair = Pair::start(&ours, Some(issued), "https").await;
    pair.nodes[1].until_logged("it lacks clientAuth").await;
    pair.until_link_shows(1, "which lacks clientAuth").await;
    let status = || pair.command(1, "status").out;
    let shows_remedy = async || status().contains("extendedKeyUsage = serverAuth, clientAuth").then_some(());
    until(shows_remedy, async || status()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_scheme_is_explained() {
    let ours = Authority::new("ours");
    let pair = Pair::start(&ours, Some(ours.issue()), "http").await;
    pair.until_link_shows(0, "write https:// in CAUSEWAY_PEERS").await;

    let pair = Pair::start(&ours, None, "https").await;
    pair.assert_command_says("its port does not speak TLS");
    pair.until_link_shows(0, "its port does not speak TLS").await;
    pair.until_link_shows(1, "a node needs CAUSEWAY_TLS_CERT_FILE").await;
}
