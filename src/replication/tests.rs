//! A transport and peers that misbehave.

#![allow(clippy::unwrap_used)]

use std::time::Duration;

use causeway_net::security::auth::{Keyring, Secrets, SharedKeyring};
use causeway_protocol::causality::{NodeId, VersionVector};
use causeway_protocol::format::message;
use causeway_protocol::format::state_transfer::{self, ChunkAnswer, ChunkOutcome};
use causeway_protocol::replica::{PeerState, Protocol, PushAnswer, Rejection};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use super::failure::PushFailure;
use super::transport::Transport;
use super::*;

const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);
const CHUNK_REQUEST: &str = "POST /replication/v1/state HTTP/1.1\r\n";

fn transport(url: &str) -> Transport {
    transport_with(url, SharedKeyring::default())
}

fn transport_with(url: &str, keys: SharedKeyring) -> Transport {
    let options = SenderOptions { progress_timeout: PROGRESS_TIMEOUT, keys, ..SenderOptions::default() };
    Transport::new(url, NodeId(0), &options)
}

fn an_answer() -> PushAnswer {
    let receiver = PeerState::new(NodeId(1), 1, 1, VersionVector::new());
    PushAnswer { receiver, implied: Vec::new(), missing: Vec::new(), redundant: 0, duplicate_ms: None }
}

/// An answer as it goes over the wire.
fn response(status: &str, content_type: &str, body: &[u8]) -> Vec<u8> {
    let length = body.len();
    let head = format!("HTTP/1.1 {status}\r\ncontent-type: {content_type}\r\ncontent-length: {length}\r\n\r\n");
    [head.as_bytes(), body].concat()
}

fn good() -> Vec<u8> {
    response("200 OK", message::CONTENT_TYPE, &message::encode_answer(&an_answer()))
}

/// Returns a listener and its URL.
async fn listening() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    (listener, url)
}

/// Accepts a connection, and reads a request that must have this beginning.
async fn accept_request(listener: &TcpListener, start: &str) -> TcpStream {
    let (mut connection, _) = listener.accept().await.unwrap();
    let mut request = [0; 4096];
    let read = connection.read(&mut request).await.unwrap();
    assert!(request[..read].starts_with(start.as_bytes()));
    connection
}

/// A peer that sends the next of `answers` on each connection, and then closes it.
async fn peer(answers: Vec<Vec<u8>>) -> String {
    let (listener, url) = listening().await;
    tokio::spawn(async move {
        for answer in answers {
            accept_request(&listener, "POST /replication/v1/").await.write_all(&answer).await.unwrap();
        }
    });
    url
}

async fn fails(url: &str) -> PushFailure {
    transport(url).push(b"push".to_vec()).await.unwrap_err()
}

#[tokio::test]
async fn every_failure_has_its_error_type() {
    let rejection = Rejection::Misdirected { actual: NodeId(2) };
    let rejected = response("421 Misdirected Request", message::CONTENT_TYPE, &message::encode_rejection(&rejection));
    let busy = response("503 Service Unavailable", "application/problem+json", b"{}");
    let elsewhere = response("302 Found", "text/html", b"");
    let cut_short = good()[..good().len() - 3].to_vec();
    let no_answer = response("200 OK", message::CONTENT_TYPE, b"no answer");
    let page = response("200 OK", "text/html", b"<p>a page</p>");
    let endless = response("200 OK", message::CONTENT_TYPE, &vec![0; 2 << 20]);
    let cases = [
        ("misdirected", rejected),
        ("unavailable", busy),
        ("unexpected-answer", elsewhere),
        ("unexpected-answer", no_answer),
        ("unexpected-answer", page),
        ("unexpected-answer", endless),
        ("connection-lost", cut_short),
        ("connection-lost", Vec::new()),
        ("connection-lost", b"not HTTP at all\r\n\r\n".to_vec()),
    ];
    for (error_type, answer) in cases {
        let shown = String::from_utf8_lossy(&answer[..answer.len().min(60)]).into_owned();
        let failure = fails(&peer(vec![answer]).await).await;
        assert_eq!(failure.error_type(), error_type, "{shown:?}: {failure}");
    }
    let refused = fails("http://127.0.0.1:1").await;
    assert_eq!(refused.error_type(), "connect", "{refused}");
    // If no name server answers, the look-up runs into the connect timeout. So both errors are right.
    let unknown = fails("http://no-such-node.invalid:7000").await;
    assert!(["lookup", "connect-timeout"].contains(&unknown.error_type()), "{unknown}");
}

/// A node with a secret accepts only answers with a valid signature, and says what is wrong with others.
#[tokio::test]
async fn unsigned_answer_is_refused_with_a_secret() {
    let secrets = Secrets::parse("a secret that is long enough for anybody").unwrap();
    let keys = SharedKeyring::new(Keyring::new(&secrets, "c"));
    let rejection = message::encode_rejection(&Rejection::Misdirected { actual: NodeId(2) });
    let refused = |reason: &str| {
        let wanted = format!("application/problem+json\r\nwww-authenticate: Causeway-Peer reason={reason}");
        response("401 Unauthorized", &wanted, b"{}")
    };
    let mut signed = good();
    let proof = format!("causeway-peer-auth: v1 {}\r\n", "A".repeat(43));
    signed.splice(17..17, proof.into_bytes());
    let cases = [
        ("answer-not-authenticated", good(), "its response is not signed"),
        ("answer-not-authenticated", signed, "its response does not match its signature"),
        ("unexpected-answer", response("404 Not Found", "text/plain", b""), "404"),
        ("not-authenticated", refused("no-secret"), "this node has a secret and it has none"),
        ("not-authenticated", refused("unknown-key"), "it does not know the secret"),
        ("not-authenticated", refused("of-tomorrow"), "for an unknown reason"),
        ("unavailable", response("503 Service Unavailable", "text/plain", b"busy"), "busy"),
        ("unexpected-answer", response("421 Misdirected Request", message::CONTENT_TYPE, &rejection), "421"),
    ];
    for (error_type, answer, why) in cases {
        let url = peer(vec![answer]).await;
        let failure = transport_with(&url, keys.clone()).push(b"push".to_vec()).await.unwrap_err();
        assert_eq!(failure.error_type(), error_type, "{failure}");
        assert!(failure.to_string().contains(why), "{failure}");
        assert_eq!(failure.rejection(), None);
    }
    let refused = fails(&peer(vec![refused("secret-missing")]).await).await;
    assert_eq!(refused.error_type(), "not-authenticated");
    assert!(refused.to_string().contains("this node sent none"), "{refused}");
}

#[tokio::test]
async fn the_last_chunk_may_be_answered_late() {
    let answer = ChunkAnswer { answer: an_answer(), outcome: ChunkOutcome::All };
    let (listener, url) = listening().await;
    let late = response("200 OK", message::CONTENT_TYPE, &state_transfer::encode_answer(&answer));
    tokio::spawn(async move {
        let mut connection = accept_request(&listener, CHUNK_REQUEST).await;
        sleep(PROGRESS_TIMEOUT * 2).await;
        connection.write_all(&late).await.unwrap();
        sleep(PROGRESS_TIMEOUT * 8).await;
    });
    assert_eq!(transport(&url).chunk(b"chunk".to_vec().into(), true).await.unwrap(), answer);
}

#[tokio::test]
async fn a_rejection_is_passed_on() {
    let expected = Rejection::WrongCluster { actual: "other".into() };
    let answer = response("403 Forbidden", message::CONTENT_TYPE, &message::encode_rejection(&expected));
    assert_eq!(fails(&peer(vec![answer]).await).await.rejection(), Some(expected));
}

#[tokio::test]
async fn version_mismatch_is_reported() {
    // Releases 0.1.0 to 0.5.0 have this text.
    let why = "node 0 speaks version 6 of the protocol, this node versions 1 to 5: upgrade the older of them";
    let refused = fails(&peer(vec![response("400 Bad Request", "text/plain", why.as_bytes())]).await).await;
    assert_eq!(refused.error_type(), "incompatible-release");
    assert!(refused.to_string().ends_with("upgrade through each release, or upgrade all nodes at once"), "{refused}");
    let mut newer = an_answer();
    newer.receiver.protocol = Protocol { oldest: 10, newest: 11 };
    let answer = response("200 OK", message::CONTENT_TYPE, &message::encode_answer(&newer));
    let failure = fails(&peer(vec![answer]).await).await;
    let expected =
        "its response can't be read: node 1 speaks versions 10 to 11 of the protocol, this node versions 8 to 9";
    assert!(failure.to_string().starts_with(expected), "{failure}");
}

#[tokio::test]
async fn silent_peer_times_out() {
    let (_listener, url) = listening().await;
    let failure = fails(&url).await;
    assert!(matches!(failure, PushFailure::Stalled(PROGRESS_TIMEOUT)), "{failure}");
}

#[tokio::test]
async fn push_after_a_failure_uses_a_new_connection() {
    let url = peer(vec![b"garbage\r\n\r\n".to_vec(), good()]).await;
    let transport = transport(&url);
    transport.push(b"push".to_vec()).await.unwrap_err();
    assert_eq!(transport.push(b"push".to_vec()).await.unwrap(), an_answer());
}

/// More bytes than the socket buffers between sender and receiver can hold.
const BUFFERED_BYTES: usize = 16 << 20;

/// Reads a request slowly, for much longer than the progress timeout. Reads the last bytes at full speed: they are already in the
/// socket buffers, so the sender would see no progress while they are read.
async fn take_slowly(mut connection: TcpStream, bytes: usize) {
    let mut left = bytes;
    let mut chunk = vec![0; bytes / 16];
    while left > 0 {
        let read = connection.read(&mut chunk).await.unwrap();
        left = left.saturating_sub(read);
        if left > BUFFERED_BYTES {
            sleep(PROGRESS_TIMEOUT / 8).await;
        }
    }
    connection.write_all(&good()).await.unwrap();
}

#[tokio::test]
async fn slow_peer_does_not_time_out_while_reading() {
    const BYTES: usize = 4 * BUFFERED_BYTES;
    let (listener, url) = listening().await;
    tokio::spawn(async move { take_slowly(listener.accept().await.unwrap().0, BYTES).await });
    assert_eq!(transport(&url).push(vec![7; BYTES]).await.unwrap(), an_answer());
}
