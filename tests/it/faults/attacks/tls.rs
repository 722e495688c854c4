//! TLS: a node refuses peers without a certificate, and with one that has expired or is of another authority. Clients
//! that don't speak TLS do no harm. Certificates and authorities are replaced under load.

mod exchange;

use std::fs;
use std::time::{Duration, UNIX_EPOCH};

use causeway_testkit::{
    Api, Authority, Cluster, Launch, Process, TlsFiles, ask, client, raw, run, run_with_variables, send, until,
};
use rcgen::{CertificateParams, date_time_ymd};
use reqwest::Method;
use reqwest::tls::Version;
use serde_json::json;
use tempfile::TempDir;

use super::{file, spread};

/// A single node that speaks TLS.
struct Alone {
    node: Process,
    authority: Authority,
    files: TlsFiles,
}

impl Alone {
    async fn start() -> Self {
        let launch = Launch::temporary();
        let authority = Authority::new("one");
        let files = TlsFiles::new(&launch.directory, "node", &authority.issue(), &[&authority]);
        let node = files.of(launch, &[authority.pem()]).start_ready().await;
        Self { node, authority, files }
    }

    /// Sends these bytes, and returns everything that the node answers.
    async fn raw(&self, bytes: &[u8]) -> Vec<u8> {
        raw::rest(&mut raw::begin(self.node.port, bytes).await).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_are_served_only_over_tls() {
    let world = Alone::start().await;
    let api = &world.node.api;
    api.set("key", "value").await;
    assert_eq!(api.read("key").await.as_deref(), Some("value"));
    let mut events = api.events("/watch?prefix=ke").await;
    api.set("key", "later").await;
    while events.next().await.unwrap().unwrap().name != "change" {}

    let url = format!("https://127.0.0.1:{}", world.node.port);
    let old = client(&[world.authority.pem()]).max_tls_version(Version::TLS_1_2);
    assert_eq!(Api::at(url.clone(), old).read("key").await.as_deref(), Some("later"));
    for stranger in [vec![], vec![Authority::new("one").pem()]] {
        let refused = Api::at(url.clone(), client(&stranger)).request(Method::GET, "/read?key=key").send().await;
        assert!(refused.unwrap_err().is_connect());
    }

    let plain = send(Api::new(world.node.port).patch("", &json!({"key": "plain"}))).await.unwrap();
    assert_eq!((plain.status, plain.json()["type"].as_str()), (400, Some("/problems/tls-needed")), "{plain:?}");
    assert!(plain.body.contains("https://"), "{plain:?}");
    let long = format!("GET / HTTP/1.1\r\nx: {}\r\n\r\n", "x".repeat(100_000));
    assert!(world.raw(long.as_bytes()).await.starts_with(b"HTTP/1.1 400 "));
    assert_eq!(api.read("key").await.as_deref(), Some("later"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn invalid_handshakes_do_not_affect_other_clients() {
    let world = Alone::start().await;
    let open = raw::connect(world.node.port).await;
    let half = raw::begin(world.node.port, b"\x16\x03\x01\x02\x00\x01").await;
    let large = [b"\x16\x03\x01\xff\xff\x01\xff\xff\xff".as_slice(), &[0; 200_000]].concat();
    let greeting = [b"\x16\x03\x01\x00\x30\x01\x00\x00\x2c\x03\x03".as_slice(), &[0xaa; 42]].concat();
    for garbage in
        [&b"\x16\x03\x01\x00\x04abcd"[..], b"\x16\x00\x00\x00\x00", &large, &greeting, b"\x15\x03\x03\0\x02\x01\0"]
    {
        let answer = world.raw(garbage).await;
        // A TLS alert, or the answer to clients that don't speak TLS.
        assert!(answer.is_empty() || answer[0] == 0x15 || answer.starts_with(b"HTTP/1.1 400 "), "{answer:?}");
    }
    world.node.api.set("key", "value").await;
    world.node.api.until_metric(r#"causeway_tls_failures_total{listener="clients"}"#, |count| count >= 5.0).await;
    drop((open, half));
    // An unfinished handshake does not delay the shutdown.
    let _half = raw::begin(world.node.port, b"\x16\x03\x01\x02\x00\x01").await;
    assert_eq!(world.node.terminate().await.code(), Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_verify_nodes_by_authority_or_own_certificate() {
    let world = Alone::start().await;
    world.node.api.set("key", "value").await;
    let url = format!("https://127.0.0.1:{}", world.node.port);
    let get = ["get", "key", "--node", &url];
    let trusted = world.files.authorities.to_str().unwrap();
    let stranger = file(world.files.key.parent().unwrap(), "other.pem", &[&Authority::new("other").pem()]);
    let with_option = [&get[..], &["--ca-file", trusted]].concat();
    assert_eq!(run(&with_option).printed(), "value");
    assert_eq!(run_with_variables(&get, &[("CAUSEWAY_TLS_CA_FILE", trusted)]).printed(), "value");
    let refused = run_with_variables(&get, &[("CAUSEWAY_TLS_CA_FILE", stranger.to_str().unwrap())]).failed(3);
    assert!(refused.contains("its certificate is not from a trusted CA"), "{refused}");
    for none in
        [&[][..], &[("CAUSEWAY_TLS_CA_FILE", "")], &[("CAUSEWAY_TLS_CA_FILE", world.files.key.to_str().unwrap())]]
    {
        let why = run_with_variables(&get, none).failed(2);
        assert!(why.contains("CAUSEWAY_TLS_CA_FILE") || why.contains("has no certificate in PEM"), "{why}");
    }
    let plain = ask(world.node.port, &["get", "key"]).failed(3);
    assert!(plain.contains("This port speaks TLS"), "{plain}");

    // As in the node's container: commands trust the node's own certificate, whatever its names and dates.
    let listen = format!("127.0.0.1:{}", world.node.port);
    let own = |certificate| [("CAUSEWAY_LISTEN", &*listen), ("CAUSEWAY_TLS_CERT_FILE", certificate)];
    let own_files = own(world.files.certificate.to_str().unwrap());
    assert_eq!(run_with_variables(&["get", "key"], &own_files).printed(), "value");
    run_with_variables(&["healthcheck"], &own_files).printed();
    let another = own(stranger.to_str().unwrap());
    assert_eq!(run_with_variables(&["get", "key"], &another).code, Some(3));
    // A health check sends no secrets, so it trusts any certificate, also while the file is being replaced.
    run_with_variables(&["healthcheck"], &another).printed();
    assert!(run_with_variables(&["healthcheck"], &[("CAUSEWAY_LISTEN", &listen)]).failed(1).contains("400"));
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_tls_files_are_ignored_and_reported() {
    let world = Alone::start().await;
    let (api, node) = (&world.node.api, &world.node);
    let expires = async || api.metric("causeway_tls_certificate_expires_timestamp_seconds").await.unwrap();
    let bad = async || api.metric("causeway_tls_files_bad").await.unwrap();
    assert_eq!((expires().await, bad().await), (67_090_118_400.0, 0.0), "the year 4096");
    let key = fs::read(&world.files.key).unwrap();
    fs::write(&world.files.key, world.authority.issue().key).unwrap();
    let said = "has a key that does not match the certificate: the node keeps the previous content";
    node.until_logged(said).await;
    assert_eq!(bad().await, 1.0);
    let fresh = || Api::over_tls(world.node.port, &[world.authority.pem()]);
    fresh().set("key", "value").await;
    fs::write(&world.files.key, key).unwrap();
    until(async || (bad().await == 0.0).then_some(()), async || node.log()).await;
    assert_eq!(node.times_logged("the node keeps the previous content"), 1);
    assert!(!node.log().contains("PRIVATE"));
}

#[tokio::test(flavor = "multi_thread")]
async fn certificate_replaces_a_valid_one_only_while_it_is_valid() {
    let world = Alone::start().await;
    let node = &world.node;
    let fresh = || Api::over_tls(node.port, &[world.authority.pem()]);
    let begin = |at| move |params: &mut CertificateParams| params.not_before = at;
    world.files.show(&world.authority.issue_until(2020));
    node.until_logged("to 2020-01-01T00:00:00Z: the node keeps the previous content").await;
    fresh().set("key", "value").await;
    world.files.show(&world.authority.issue_with(begin(date_time_ymd(4000, 1, 1))));
    node.until_logged("is valid only from 4000-01-01T00:00:00Z").await;
    fresh().set("key", "value").await;
    assert_eq!(node.api.metric("causeway_tls_files_bad").await, Some(1.0));

    // The node reads the file within two seconds, and must take it later without another change.
    let soon = date_time_ymd(1970, 1, 1) + UNIX_EPOCH.elapsed().unwrap() + Duration::from_secs(4);
    world.files.show(&world.authority.issue_with(begin(soon)));
    node.until_logged("the files for TLS were reloaded").await;
    fresh().set("key", "value").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_starts_with_an_expired_certificate_and_takes_a_new_one() {
    let launch = Launch::temporary();
    let authority = Authority::new("one");
    let files = TlsFiles::new(&launch.directory, "node", &authority.issue_until(2020), &[&authority]);
    let node = files.of(launch, &[authority.pem()]).start();
    node.until_logged("this node's certificate has EXPIRED, at 2020-01-01T00:00:00Z").await;
    node.until_logged("causeway runs").await;
    assert!(node.api.request(Method::GET, "/read?key=key").send().await.unwrap_err().is_connect());
    files.show(&authority.issue());
    node.until_logged("the files for TLS were reloaded").await;
    node.api.set("key", "value").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn first_expiry_of_chain_and_authorities_is_named() {
    const DAY: Duration = Duration::from_secs(24 * 60 * 60);
    let world = Alone::start().await;
    let (api, node) = (&world.node.api, &world.node);
    let expect_first = async |name: &str, lasts: Duration| {
        node.until_logged(&format!("{name} expires at")).await;
        let expires = api.metric("causeway_tls_certificate_expires_timestamp_seconds").await.unwrap();
        let latest = UNIX_EPOCH.elapsed().unwrap() + lasts;
        assert!(((latest - DAY / 2).as_secs_f64()..=latest.as_secs_f64()).contains(&expires), "{expires}");
        let metrics = api.get("/metrics").await.body;
        let named: Vec<_> = metrics.lines().filter(|line| line.starts_with("causeway_tls_first_to_expire")).collect();
        assert_eq!(named, [format!("causeway_tls_first_to_expire{{certificate=\"{name}\"}} 1")]);
    };

    let issuer = world.authority.intermediate("sales", 2 * DAY);
    let mut issued = issuer.issue();
    issued.certificate += &issuer.pem();
    world.files.show(&issued);
    expect_first("the issuer 'sales' in this node's chain", 2 * DAY).await;

    world.files.trust(&[&world.authority, &world.authority.intermediate("old", DAY)]);
    expect_first("the CA 'old' in CAUSEWAY_TLS_CA_FILE", DAY).await;

    // The node reads the file within two seconds, and must notice the expiry without another change.
    world.files.trust(&[&world.authority, &world.authority.intermediate("brief", Duration::from_secs(4))]);
    node.until_logged("the CA 'brief' in CAUSEWAY_TLS_CA_FILE has EXPIRED").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shared_port_with_a_secret_replicates_over_tls() {
    let directory = TempDir::new().unwrap();
    let secret = file(directory.path(), "secret", &[super::SECRET]);
    let authority = Authority::new("one");
    let files =
        [0, 1, 2].map(|id: u32| TlsFiles::new(directory.path(), &id.to_string(), &authority.issue(), &[&authority]));
    let cluster = Cluster::mesh_with(|id, launch| {
        let launch = launch.with_path("CAUSEWAY_SECRET_FILE", &secret);
        files[id as usize].of(launch, &[authority.pem()])
    });
    let cluster = cluster.await;
    spread(&cluster, 0).await;
    let peers = cluster.api(0).status().await["peers"].clone();
    assert!(peers[0]["address"].as_str().unwrap().starts_with("https://"), "{peers}");
}
