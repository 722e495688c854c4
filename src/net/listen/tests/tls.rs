//! The limits of a listener with TLS.

use rcgen::{CertificateParams, KeyPair};
use rustls::HandshakeKind;
use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::*;
use crate::security::tls::{ActiveTls, CertifiedIdentity, ServerTrust, TlsMaterial, TrustedAuthorities, calls};

fn material() -> TlsMaterial {
    let (certificate, key) = pem();
    TlsMaterial { identity: Some(CertifiedIdentity::parse(&certificate, &key).unwrap()), authorities: None }
}

fn pem() -> (Vec<u8>, Vec<u8>) {
    let key = KeyPair::generate().unwrap();
    let certificate = CertificateParams::default().self_signed(&key).unwrap().pem();
    (certificate.into_bytes(), key.serialize_pem().into_bytes())
}

fn over_tls(options: ListenOptions) -> ListenOptions {
    ListenOptions { tls: ActiveTls::new(Arc::new(material())).clients(), ..options }
}

async fn connect(address: SocketAddr) -> TlsStream<TcpStream> {
    try_connect(address).await.unwrap()
}

async fn try_connect(address: SocketAddr) -> std::io::Result<TlsStream<TcpStream>> {
    let connector = TlsConnector::from(Arc::new(calls(ServerTrust::Anybody, None).unwrap()));
    let stream = TcpStream::connect(address).await.unwrap();
    connector.connect(ServerName::from(address.ip()), stream).await
}

/// Waits until the listener serves one more connection.
async fn until_there_is_capacity(address: SocketAddr) {
    let deadline = Instant::now() + DEADLINE;
    while try_connect(address).await.is_err() {
        assert!(Instant::now() < deadline, "there is no room");
    }
}

/// Returns the answer. It must end with TLS's own close message, which an attacker can't forge.
async fn ask(stream: &mut TlsStream<TcpStream>, path: &str) -> String {
    stream.write_all(last_request(path).as_bytes()).await.unwrap();
    let mut answer = String::new();
    timeout(DEADLINE, stream.read_to_string(&mut answer)).await.expect("an end").unwrap();
    answer
}

#[tokio::test]
async fn a_stop_lets_requests_finish_and_waits_for_no_handshake() {
    for workers in [None, some_workers()] {
        let options = over_tls(ListenOptions { stop_grace: DEADLINE, workers, ..ListenOptions::default() });
        let listening = listening(options).await;
        let address = listening.address;
        let silent = TcpStream::connect(address).await.unwrap();
        let mut half_open = TcpStream::connect(address).await.unwrap();
        half_open.write_all(b"\x16\x03\x01").await.unwrap();
        let idle = connect(address).await;
        let asked = tokio::spawn(async move { ask(&mut connect(address).await, "/slow").await });
        listening.begun.notified().await;
        listening.stop.send(()).unwrap();
        listening.finish.add_permits(1);
        assert!(asked.await.unwrap().ends_with("done"));
        assert_eq!(timeout(DEADLINE, listening.ended).await.unwrap().unwrap(), ListenerEnd { cut: 0 });
        drop((silent, half_open, idle));
    }
}

#[tokio::test]
async fn stalled_handshakes_time_out() {
    let options =
        ListenOptions { handshake_timeout: Duration::from_millis(200), max_connections: 8, ..ListenOptions::default() };
    let listening = listening(over_tls(options)).await;
    let mut half_open = Vec::new();
    for _ in 0..8 {
        let mut stream = TcpStream::connect(listening.address).await.unwrap();
        stream.write_all(b"\x16\x03\x01").await.unwrap();
        half_open.push(stream);
    }
    until_there_is_capacity(listening.address).await;
    drop(half_open);
}

#[tokio::test]
async fn connection_that_never_reads_is_closed() {
    let options =
        ListenOptions { write_timeout: Duration::from_millis(100), max_connections: 1, ..ListenOptions::default() };
    let listening = listening(over_tls(options)).await;
    let mut stuck = connect(listening.address).await;
    stuck.write_all(b"GET /large HTTP/1.1\r\nhost: x\r\n\r\n").await.unwrap();
    // The next connection is served only after this one was closed.
    until_there_is_capacity(listening.address).await;
    let mut rest = Vec::new();
    assert!(stuck.read_to_end(&mut rest).await.is_err());
}

#[tokio::test]
async fn a_large_answer_comes_whole() {
    let listening = listening(over_tls(ListenOptions::default())).await;
    let answer = ask(&mut connect(listening.address).await, "/large").await;
    assert!(answer.len() > 64 << 20, "{}", answer.len());
}

/// New connections see the new certificate, and open ones continue.
#[tokio::test]
async fn new_certificate_applies_to_new_connections() {
    let tls = ActiveTls::new(Arc::new(material()));
    let listening = listening(ListenOptions { tls: tls.clients(), ..ListenOptions::default() }).await;
    let mut before = connect(listening.address).await;
    tls.replace(Arc::new(material()));
    let after = connect(listening.address).await;
    let shown = |stream: &TlsStream<TcpStream>| stream.get_ref().1.peer_certificates().unwrap().to_vec();
    assert_ne!(shown(&before), shown(&after));
    let answer = ask(&mut before, "/fast").await;
    assert!(answer.ends_with("done"), "{answer}");
}

/// The client shows its certificate at each connection, although it would resume a session. After a replacement, a
/// connection only completes the request under way.
#[tokio::test]
async fn client_certificate_is_checked_per_connection() {
    let (certificate, key) = pem();
    let identity = || CertifiedIdentity::parse(&certificate, &key).unwrap();
    let authorities = || TrustedAuthorities::parse(&certificate).unwrap();
    let material = || TlsMaterial { identity: Some(identity()), authorities: Some(authorities()) };
    let tls = ActiveTls::new(Arc::new(material()));
    let listening = listening(ListenOptions { tls: tls.peers(), ..ListenOptions::default() }).await;
    let name = ServerName::from(listening.address.ip());
    let mut shows = calls(ServerTrust::Anybody, Some(&identity())).unwrap();
    shows.resumption = Resumption::in_memory_sessions(8);
    let connector = TlsConnector::from(Arc::new(shows));
    let connect = async || {
        let stream = TcpStream::connect(listening.address).await.unwrap();
        connector.connect(name.clone(), stream).await.unwrap()
    };
    for _ in 0..3 {
        let mut stream = connect().await;
        ask(&mut stream, "/fast").await;
        assert_eq!(stream.get_ref().1.handshake_kind(), Some(HandshakeKind::Full));
    }
    let mut busy = connect().await;
    let mut idle = connect().await;
    busy.write_all(b"GET /slow HTTP/1.1\r\nhost: x\r\n\r\n").await.unwrap();
    listening.begun.notified().await;
    tls.replace(Arc::new(material()));
    assert_eq!(idle.read_to_end(&mut Vec::new()).await.unwrap(), 0);
    listening.finish.add_permits(1);
    let mut answer = String::new();
    busy.read_to_string(&mut answer).await.unwrap();
    assert!(answer.contains("connection: close") && answer.ends_with("done"), "{answer}");

    let mut stranger = self::connect(listening.address).await;
    // The listener refuses after the client's half of the handshake, so the client may believe for a moment that it is
    // connected.
    let _ = stranger.write_all(b"GET /fast HTTP/1.1\r\nhost: x\r\n\r\n").await;
    let refused = stranger.read_to_end(&mut Vec::new()).await.unwrap_err();
    assert!(refused.to_string().contains("CertificateRequired"), "{refused}");
}
