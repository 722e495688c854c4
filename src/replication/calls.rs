//! Calls to one peer. If the cluster has a secret, requests are signed with it, and responses must be signed, too.
//!
//! Promises: a node with a secret sends nothing unsigned, and a response without a valid signature can only be a failure. This
//! module must not inspect the bodies.

use std::hash::{BuildHasher, RandomState};

use axum::http::StatusCode;
use causeway_net::security::auth::{
    self, Challenge, Digest, Keyring, RejectReason, RequestSigner, SharedKeyring, SignedCall,
};
use causeway_net::security::guard::{self, HELLO_CALL};
use causeway_protocol::causality::NodeId;
use parking_lot::Mutex;

use super::connection::{CallBody, PeerConnection, PeerReply};
use super::failure::PushFailure;

/// The hash of a larger body, which its signature needs, is computed on a blocking thread, and not on a thread that serves
/// requests.
const MAX_DIGESTED_INLINE_BYTES: usize = 256 << 10;

/// The maximum number of attempts for one request. A signed request must include the peer's *challenge*, a value that identifies
/// the peer's process. A retry is needed if the challenge has changed: the peer has restarted, or another process has taken its
/// address.
const TRIES: usize = 3;

const METHOD: &str = "POST";

pub(super) struct PeerCalls {
    keys: SharedKeyring,
    own: NodeId,
    /// The value that identifies the peer's process, and that signed requests must include; `None` while it is unknown.
    challenge: Mutex<Option<Challenge>>,
    /// The signers that no request is using. A signer numbers its requests, so that the peer can detect replays. Each request in
    /// flight has its own signer. With a shared one, the peer would reject a request as a replay if many later requests had
    /// overtaken it.
    idle_signers: Mutex<Vec<RequestSigner>>,
}

impl PeerCalls {
    pub(super) fn new(keys: SharedKeyring, own: NodeId) -> Self {
        Self { keys, own, challenge: Mutex::default(), idle_signers: Mutex::default() }
    }

    fn new_signer(&self) -> RequestSigner {
        RequestSigner::new(self.own.0, unique_number())
    }

    /// Sends a request and returns the response, whose signature is valid if this node has a secret.
    pub(super) async fn call(
        &self,
        wire: &PeerConnection<'_>,
        path: &str,
        body: CallBody,
    ) -> Result<PeerReply, PushFailure> {
        let keys = self.keys.current();
        if keys.signing_id().is_none() {
            let reply = wire.post(path, body, &self.new_signer().unsigned()).await?;
            return if reply.status == StatusCode::UNAUTHORIZED { Err(refused(&reply)) } else { Ok(reply) };
        }
        let digest = digest(body.clone()).await?;
        let mut tried = Vec::new();
        loop {
            let known = *self.challenge.lock();
            let challenge = match known {
                Some(challenge) => challenge,
                None => self.hello(wire, &keys).await?,
            };
            if tried.contains(&challenge) {
                // This request was just rejected for an outdated challenge, but the peer has now given the same challenge again. So
                // the rejection came from another process, and not from the peer. Do not retry: the peer may have received the
                // request, too, and would then run it twice.
                return Err(PushFailure::NotAdmitted(explained(RejectReason::OtherChallenge).to_owned()));
            }
            match self.signed(wire, &keys, path, Some(challenge), body.clone(), digest).await? {
                Ok(reply) => return Ok(reply),
                Err(reply) if tried.len() + 1 < TRIES && reason(&reply) == Some(RejectReason::OtherChallenge) => {
                    self.challenge.lock().take_if(|known| *known == challenge);
                    tried.push(challenge);
                }
                Err(reply) => return Err(refused(&reply)),
            }
        }
    }

    /// Asks the peer for the challenge that signed requests must include.
    async fn hello(&self, wire: &PeerConnection<'_>, keys: &Keyring) -> Result<Challenge, PushFailure> {
        let body = CallBody::from(Vec::new());
        let empty = auth::digest(&[]);
        let reply = match self.signed(wire, keys, HELLO_CALL, None, body, empty).await? {
            Ok(reply) => reply,
            Err(reply) => return Err(refused(&reply)),
        };
        let challenge = SignedCall::challenge(&reply.body).map_err(PushFailure::NotProven)?;
        *self.challenge.lock() = Some(challenge);
        Ok(challenge)
    }

    /// Sends a signed request. A response without a valid signature is returned as the inner error.
    async fn signed(
        &self,
        wire: &PeerConnection<'_>,
        keys: &Keyring,
        path: &str,
        challenge: Option<Challenge>,
        body: CallBody,
        digest: Digest,
    ) -> Result<Result<PeerReply, PeerReply>, PushFailure> {
        let signer = self.idle_signers.lock().pop().unwrap_or_else(|| self.new_signer());
        let call = signer.sign(keys, METHOD, path, challenge, digest).expect("these keys sign");
        let reply = wire.post(path, body, call.header()).await;
        self.idle_signers.lock().push(signer);
        let reply = reply?;
        match call.check(reply.proof.as_deref(), reply.status.as_u16(), &reply.content_type, &reply.body) {
            Ok(()) => Ok(Ok(reply)),
            // The response is a rejection without a valid signature. Return it anyway, so that the caller can read its reason. That
            // is safe, because a rejection changes no state.
            Err(_) if !reply.status.is_success() => Ok(Err(reply)),
            Err(not_proven) => Err(PushFailure::NotProven(not_proven)),
        }
    }
}

/// Returns random bits for an id that must be new, but not secret. Each `RandomState` has different keys.
pub(super) fn unique_number() -> u64 {
    RandomState::new().hash_one(0)
}

async fn digest(body: CallBody) -> Result<Digest, PushFailure> {
    if body.len() <= MAX_DIGESTED_INLINE_BYTES {
        return Ok(auth::digest_of_pieces(&body.0));
    }
    tokio::task::spawn_blocking(move || auth::digest_of_pieces(&body.0)).await.map_err(PushFailure::unreadable)
}

/// Returns the reason for which the peer rejected the request. The reason is not signed.
fn reason(reply: &PeerReply) -> Option<RejectReason> {
    let is_refusal = reply.status == StatusCode::UNAUTHORIZED;
    reply.wanted.as_deref().filter(|_| is_refusal).and_then(guard::reason_of).and_then(RejectReason::of_reason)
}

/// Converts an unsigned rejection into a failure.
fn refused(reply: &PeerReply) -> PushFailure {
    let why = match (reply.status, reason(reply)) {
        (_, Some(refusal)) => explained(refusal),
        (StatusCode::UNAUTHORIZED, None) => "it rejects this node's requests for an unknown reason",
        (status, None) => return PushFailure::of_status(status, reply.shown()),
    };
    PushFailure::NotAdmitted(why.to_owned())
}

/// Explains a rejection to this node's operator, and says how to fix it.
fn explained(refusal: RejectReason) -> &'static str {
    match refusal {
        RejectReason::SecretMissing => {
            "it has a secret and this node sent none: give this node the cluster's secret (CAUSEWAY_SECRET_FILE)"
        }
        RejectReason::NoSecret => {
            "this node has a secret and it has none: give it the cluster's secret (CAUSEWAY_SECRET_FILE)"
        }
        RejectReason::UnknownKey(_) => {
            "it does not know the secret that this node signs with: see CAUSEWAY_SECRET_FILE and CAUSEWAY_CLUSTER of both"
        }
        RejectReason::OtherChallenge => "another process responds to each attempt: two processes share its address",
        RejectReason::Malformed => "it can't read how this node signs: upgrade the older of them",
        RejectReason::WrongMac | RejectReason::Replayed | RejectReason::BodyAltered => {
            "this node's requests are altered or repeated on the way"
        }
    }
}
