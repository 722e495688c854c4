//! TLS: a node refuses peers without a certificate, and with one that has expired or is of another authority. Clients
//! that don't speak TLS do no harm. Certificates and authorities are replaced under load.

mod exchange;

use std::fs;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use causeway_testkit::{
    Api, Authority, Cluster, Events, Launch, Process, Run, TlsFiles, causeway, client, free_ports, send, until,
};
use reqwest::Method;
use reqwest::tls::Version;
use serde_json::json;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{file, spread};

/// A single node that speaks TLS.
struct Alone {
    node: Process,
    port: u16,
    authority: Authority,
    files: TlsFiles,
    directory: TempDir,
}

impl Alone {
    async fn start() -> Self {
        let directory = TempDir::new().unwrap();
        let authority = Authority::new("one");
        let files = TlsFiles::new(directory.path(), "node", &authority.issue(), &[&authority]);
        let [port] = free_ports();
        let launch = Launch::by_arguments(&directory.path().join("0"), 0, port, &[port]);
        let node = files.of(launch, &[authority.pem()]).start_ready().await;
        Self { node, port, authority, files, directory }
    }

    /// Sends these bytes, and returns everything that the node answers.
    async fn raw(&self, bytes: &[u8]) -> Vec<u8> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).await.unwrap();
        let mut answer = Vec::new();
        stream.write_all(bytes).await.unwrap();
        // A reset ends the answer, too.
        let _ = stream.read_to_end(&mut answer).await;
        answer
    }

    /// Runs a command with these variables.
    async fn command(&self, arguments: &[&str], variables: &[(&str, &str)]) -> Run {
        let mut command: Command = causeway();
        command.args(arguments).envs(variables.iter().copied());
        tokio::task::spawn_blocking(move || Run::of(command, b"")).await.unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_are_served_only_over_tls() {
    let world = Alone::start().await;
    let api = &world.node.api;
    api.set("key", "value").await;
    assert_eq!(api.read("key").await.as_deref(), Some("value"));
    let mut events = Events::open(api.request(Method::GET, "/watch?prefix=ke")).await.unwrap().unwrap();
    api.set("key", "later").await;
    while events.next().await.unwrap().unwrap().name != "change" {}

    let url = format!("https://127.0.0.1:{}", world.port);
    let old = client(&[world.authority.pem()]).max_tls_version(Version::TLS_1_2);
    assert_eq!(Api::at(url.clone(), old).read("key").await.as_deref(), Some("later"));
    for stranger in [vec![], vec![Authority::new("one").pem()]] {
        let refused = Api::at(url.clone(), client(&stranger)).request(Method::GET, "/read?key=key").send().await;
        assert!(refused.unwrap_err().is_connect());
    }

    let plain = send(Api::new(world.port).patch("", &json!({"key": "plain"}))).await.unwrap();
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
    let open = TcpStream::connect(("127.0.0.1", world.port)).await.unwrap();
    let mut half = TcpStream::connect(("127.0.0.1", world.port)).await.unwrap();
    half.write_all(b"\x16\x03\x01\x02\x00\x01").await.unwrap();
    let large = [b"\x16\x03\x01\xff\xff\x01\xff\xff\xff".as_slice(), &[0; 200_000]].concat();
    let greeting = [b"\x16\x03\x01\x00\x30\x01\x00\x00\x2c\x03\x03".as_slice(), &[0xaa; 38]].concat();
    for garbage in
        [&b"\x16\x03\x01\x00\x04abcd"[..], b"\x16\x00\x00\x00\x00", &large, &greeting, b"\x15\x03\x03\0\x02\x01\0"]
    {
        let answer = world.raw(garbage).await;
        // A TLS alert, or the answer to clients that don't speak TLS.
        assert!(answer.is_empty() || answer[0] == 0x15 || answer.starts_with(b"HTTP/1.1 400 "), "{answer:?}");
    }
    world.node.api.set("key", "value").await;
    let failures = async || world.node.api.metric(r#"causeway_tls_failures_total{listener="clients"}"#).await.unwrap();
    until(async || (failures().await >= 5.0).then_some(()), async || failures().await.to_string()).await;
    drop((open, half));
    // An unfinished handshake does not delay the shutdown.
    let mut half = TcpStream::connect(("127.0.0.1", world.port)).await.unwrap();
    half.write_all(b"\x16\x03\x01\x02\x00\x01").await.unwrap();
    assert_eq!(world.node.terminate().await.code(), Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_verify_nodes_by_authority_or_own_certificate() {
    let world = Alone::start().await;
    world.node.api.set("key", "value").await;
    let url = format!("https://127.0.0.1:{}", world.port);
    let get = ["get", "key", "--node", &url];
    let trusted = world.files.authorities.to_str().unwrap();
    let stranger = file(world.directory.path(), "other.pem", &[&Authority::new("other").pem()]);
    let with_option = [&get[..], &["--ca-file", trusted]].concat();
    assert_eq!(world.command(&with_option, &[]).await.printed(), "value");
    assert_eq!(world.command(&get, &[("CAUSEWAY_TLS_CA_FILE", trusted)]).await.printed(), "value");
    let refused = world.command(&get, &[("CAUSEWAY_TLS_CA_FILE", stranger.to_str().unwrap())]).await.failed(3);
    assert!(refused.contains("its certificate is not from a trusted authority"), "{refused}");
    for none in
        [&[][..], &[("CAUSEWAY_TLS_CA_FILE", "")], &[("CAUSEWAY_TLS_CA_FILE", world.files.key.to_str().unwrap())]]
    {
        let why = world.command(&get, none).await.failed(2);
        assert!(why.contains("CAUSEWAY_TLS_CA_FILE") || why.contains("has no certificate in PEM"), "{why}");
    }
    let plain = world.command(&["get", "key", "--node", &world.port.to_string()], &[]).await.failed(3);
    assert!(plain.contains("This port speaks TLS"), "{plain}");

    // As in the node's container: commands trust the node's own certificate, whatever its names and dates.
    let listen = format!("localhost:{}", world.port).replace("localhost", "127.0.0.1");
    let own =
        |certificate: &str| [("CAUSEWAY_LISTEN", listen.clone()), ("CAUSEWAY_TLS_CERT_FILE", certificate.to_owned())];
    let own_files = own(world.files.certificate.to_str().unwrap());
    let own_files = own_files.each_ref().map(|(name, value)| (*name, value.as_str()));
    assert_eq!(world.command(&["get", "key"], &own_files).await.printed(), "value");
    world.command(&["healthcheck"], &own_files).await.printed();
    let another = own(stranger.to_str().unwrap());
    let another = another.each_ref().map(|(name, value)| (*name, value.as_str()));
    assert_eq!(world.command(&["get", "key"], &another).await.code, Some(3));
    // A health check sends no secrets, so it trusts any certificate, also while the file is being replaced.
    world.command(&["healthcheck"], &another).await.printed();
    assert!(world.command(&["healthcheck"], &[("CAUSEWAY_LISTEN", &listen)]).await.failed(1).contains("400"));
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
    let fresh = || Api::over_tls(world.port, &[world.authority.pem()]);
    fresh().set("key", "value").await;
    fs::write(&world.files.key, key).unwrap();
    until(async || (bad().await == 0.0).then_some(()), async || node.log()).await;

    // The node uses an expired certificate, because it has to start. Clients that check it refuse to connect.
    world.files.show(&world.authority.issue_until(2020));
    let said = "this node's certificate has EXPIRED, at 2020-01-01T00:00:00Z";
    node.until_logged(said).await;
    assert!(fresh().request(Method::GET, "/read?key=key").send().await.unwrap_err().is_connect());
    assert_eq!(expires().await, 1_577_836_800.0, "kept connections go on");
    assert_eq!(node.times_logged("the node keeps the previous content"), 1);
    assert!(!node.log().contains("PRIVATE"));
}

#[tokio::test(flavor = "multi_thread")]
async fn first_expiry_of_chain_and_authorities_is_named() {
    const DAY: Duration = Duration::from_secs(24 * 60 * 60);
    let world = Alone::start().await;
    let (api, node) = (&world.node.api, &world.node);
    let until_logged = async |text: &str| until(async || node.log().find(text), async || node.log()).await;
    let expect_first = async |name: &str, lasts: Duration| {
        until_logged(&format!("{name} expires at")).await;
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
    expect_first("the authority 'old' in CAUSEWAY_TLS_CA_FILE", DAY).await;

    // The node reads the file within two seconds, and must notice the expiry without another change.
    world.files.trust(&[&world.authority, &world.authority.intermediate("brief", Duration::from_secs(4))]);
    until_logged("the authority 'brief' in CAUSEWAY_TLS_CA_FILE has EXPIRED").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shared_port_with_a_secret_replicates_over_tls() {
    let directory = TempDir::new().unwrap();
    let secret = file(directory.path(), "secret", &[super::SECRET]);
    let authority = Authority::new("one");
    let files =
        [0, 1, 2].map(|id: u32| TlsFiles::new(directory.path(), &id.to_string(), &authority.issue(), &[&authority]));
    let cluster = Cluster::mesh_with(|id, launch| {
        let launch = launch.with("CAUSEWAY_SECRET_FILE", secret.to_str().unwrap());
        files[id as usize].of(launch, &[authority.pem()])
    });
    let cluster = cluster.await;
    spread(&cluster, 0).await;
    let peers = cluster.api(0).status().await["peers"].clone();
    assert!(peers[0]["address"].as_str().unwrap().starts_with("https://"), "{peers}");
}
