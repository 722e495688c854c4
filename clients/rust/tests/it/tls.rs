//! Tokens and certificates, with a TLS server in place of a node.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::Duration;

use causeway_client::{Client, Error};
use causeway_testkit::{Authority, until};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};

const ANSWER: &str = "HTTP/1.1 200 OK\r\ncausal-context: c\r\ncontent-length: 62\r\n\r\n\
                      {\"dot\":\"0.00c0ffee00c0ffee.1\",\"context\":\"c\",\"durable_on\":[0]}\n";

/// Starts a server that answers writes over TLS. Returns its URL and the requests that it gets.
fn start(authority: &Authority) -> (String, Receiver<String>) {
    let issued = authority.issue();
    let certificate = CertificateDer::from_pem_slice(issued.certificate.as_bytes()).unwrap();
    let key = PrivateKeyDer::from_pem_slice(issued.key.as_bytes()).unwrap();
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let config = Arc::new(config.with_no_client_auth().with_single_cert(vec![certificate], key).unwrap());
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let (asked, requests) = channel();
    thread::spawn(move || {
        for stream in listener.incoming() {
            if let Some(request) = serve(&config, stream.unwrap()) {
                asked.send(request).unwrap();
            }
        }
    });
    (url, requests)
}

/// Answers one request; `None` if none came, as from a client that does not trust the server.
fn serve(config: &Arc<ServerConfig>, stream: TcpStream) -> Option<String> {
    let mut stream = StreamOwned::new(ServerConnection::new(config.clone()).unwrap(), stream);
    let mut request = Vec::new();
    let mut buffer = [0; 4096];
    while !request.ends_with(b"}") {
        match stream.read(&mut buffer) {
            Ok(length @ 1..) => request.extend_from_slice(&buffer[..length]),
            _ => return None,
        }
    }
    stream.write_all(ANSWER.as_bytes()).ok()?;
    stream.conn.send_close_notify();
    stream.flush().ok()?;
    String::from_utf8(request).ok()
}

#[tokio::test]
async fn tokens_are_sent_and_certificates_are_checked() {
    let authority = Authority::new("one");
    let (url, requests) = start(&authority);
    let client = Client::builder([&url]).token("secret").root_certificates(authority.pem()).build().unwrap();
    let written = client.session().set("k", "v").await.unwrap();
    assert_eq!(written.durable_on, [0]);
    let request = requests.recv().unwrap();
    assert!(request.contains("\r\nauthorization: Bearer secret\r\n"), "{request}");

    // The system does not trust the certificate, so nothing was sent.
    let client = Client::builder([&url]).timeout(Duration::from_millis(500)).build().unwrap();
    let reason = async || match client.session().set("k", "v").await.unwrap_err() {
        Error::Unreachable { reasons } => reasons[&url].clone(),
        error => panic!("{error}"),
    };
    // On a busy machine, the timeout can end an attempt before its handshake.
    until(async || reason().await.contains("certificate").then_some(()), &reason).await;
    assert!(requests.try_recv().is_err());
}
