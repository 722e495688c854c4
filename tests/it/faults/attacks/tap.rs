//! An attacker between two nodes, who reads, stores, blocks and forges messages.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};

use causeway_net::security::auth::HEADER;
use causeway_protocol::causality::NodeId;
use causeway_protocol::format::message;
use causeway_protocol::replica::{PeerState, PushAnswer};
use causeway_replication::CALL;
use causeway_testkit::{Answer, Api, send, until};
use reqwest::Method;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// The attacker's behaviour.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Does {
    /// Only reads.
    Nothing,
    /// Blocks every request that contains this text.
    Holds(&'static str),
    /// Blocks pushes. Answers in the peer's name, but without a signature, that the peer has everything.
    Acknowledges,
    /// Like `Acknowledges`, with the signature of an earlier answer.
    AcknowledgesWithAnOldProof,
}

/// A proxy in front of a node.
pub(super) struct Tap {
    /// The other node connects to this port.
    pub(super) port: u16,
    state: Arc<Mutex<State>>,
}

struct State {
    does: Does,
    caught: Vec<Caught>,
    /// The signature of the last answer that was forwarded.
    proof: Option<String>,
}

/// A captured request, forwarded or blocked.
#[derive(Clone, Debug)]
pub(super) struct Caught {
    pub(super) path: String,
    /// The request's signature.
    pub(super) proof: Option<String>,
    pub(super) body: Vec<u8>,
}

impl Caught {
    /// Sends the unchanged request to a node.
    pub(super) async fn send(&self, to: &Api) -> Answer {
        let request = to.request(Method::POST, &self.path).header("content-type", message::CONTENT_TYPE);
        let request = self.proof.iter().fold(request, |request, proof| request.header(HEADER, proof));
        send(request.body(self.body.clone())).await.unwrap()
    }
}

impl Tap {
    /// Starts a proxy to the port `target`. It runs as long as the runtime.
    pub(super) async fn to(target: u16) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let state = Arc::new(Mutex::new(State { does: Does::Nothing, caught: Vec::new(), proof: None }));
        let shared = state.clone();
        tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                tokio::spawn(carry(near, target, shared.clone()));
            }
        });
        Self { port, state }
    }

    /// Sets the behaviour, and forgets the captured requests.
    pub(super) fn does(&self, does: Does) {
        let mut state = self.state.lock().unwrap();
        state.does = does;
        state.caught.clear();
    }

    /// Writes this key at `sender` and returns the push that contains it. The push is blocked.
    pub(super) async fn catch(&self, key: &'static str, sender: &Api) -> Caught {
        self.does(Does::Holds(key));
        sender.set(key, "value").await;
        let has_key = |caught: &Caught| caught.path == CALL && contains(&caught.body, key);
        let found = async || self.caught().into_iter().find(has_key);
        until(found, async || format!("no push with {key}: {:?}", self.caught())).await
    }

    /// The requests since the last call of `does`.
    pub(super) fn caught(&self) -> Vec<Caught> {
        self.state.lock().unwrap().caught.clone()
    }
}

/// Forwards requests and answers, one after the other, until a connection ends.
async fn carry(mut near: TcpStream, target: u16, state: Arc<Mutex<State>>) -> Option<()> {
    let mut far = TcpStream::connect((Ipv4Addr::LOCALHOST, target)).await.ok()?;
    loop {
        let request = Message::read(&mut near).await?;
        let path = request.head.split(' ').nth(1)?.to_owned();
        let is_push = path == CALL;
        let caught = Caught { path, proof: request.header(HEADER), body: request.body.clone() };
        let (does, proof) = {
            let mut state = state.lock().unwrap();
            state.caught.push(caught);
            (state.does, state.proof.clone())
        };
        match does {
            Does::Holds(text) if contains(&request.body, text) => return None,
            Does::Acknowledges if is_push => near.write_all(&acknowledgement(&request.body, None)).await.ok()?,
            Does::AcknowledgesWithAnOldProof if is_push => {
                near.write_all(&acknowledgement(&request.body, proof)).await.ok()?;
            }
            _ => {
                far.write_all(&request.bytes()).await.ok()?;
                let answer = Message::read(&mut far).await?;
                if let Some(proof) = answer.header(HEADER) {
                    state.lock().unwrap().proof = Some(proof);
                }
                near.write_all(&answer.bytes()).await.ok()?;
            }
        }
    }
}

fn contains(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}

/// A forged answer: node 0 has everything that the sender of this push has.
fn acknowledgement(push: &[u8], proof: Option<String>) -> Vec<u8> {
    let sender = message::decode_push(push).unwrap().sender;
    let receiver = PeerState { node: NodeId(0), boot: 77, number: 1, ..sender };
    let answer = PushAnswer { receiver, implied: Vec::new(), missing: Vec::new(), redundant: 0, duplicate_ms: None };
    let body = message::encode_answer(&answer);
    let proof = proof.map_or_else(String::new, |proof| format!("{HEADER}: {proof}\r\n"));
    let (content_type, length) = (message::CONTENT_TYPE, body.len());
    let head = format!("HTTP/1.1 200 OK\r\ncontent-type: {content_type}\r\n{proof}content-length: {length}\r\n\r\n");
    [head.into_bytes(), body].concat()
}

/// An HTTP request or response.
struct Message {
    /// Includes the empty line at the end.
    head: String,
    body: Vec<u8>,
}

impl Message {
    async fn read(from: &mut TcpStream) -> Option<Self> {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(from.read_u8().await.ok()?);
        }
        let mut message = Self { head: String::from_utf8(head).ok()?, body: Vec::new() };
        message.body = vec![0; message.header("content-length").map_or(0, |length| length.parse().unwrap())];
        from.read_exact(&mut message.body).await.ok()?;
        Some(message)
    }

    fn header(&self, name: &str) -> Option<String> {
        let headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.into_iter().find(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value.to_owned())
    }

    fn bytes(&self) -> Vec<u8> {
        [self.head.as_bytes(), &self.body].concat()
    }
}
