//! The receiver's side: verifies a request by its method, path and signature header, then checks its body piece by piece, and signs
//! the response.

use std::sync::Arc;

use blake3::Hasher;
use parking_lot::Mutex;

use super::header::{Challenge, Digest, PeerHeader, RequestSignature, SignedHeader};
use super::keys::{KeyId, SharedKeyring, SigningKey};
use super::replays::ReplayFilter;

/// Accepts only requests that prove that they come from a node of the cluster.
#[derive(Debug)]
pub struct RequestVerifier {
    keys: SharedKeyring,
    replays: Mutex<ReplayFilter>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RejectedRequest {
    /// The sender's id according to the request; unproven.
    pub from: Option<u32>,
    pub why: RejectReason,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RejectReason {
    #[error("this node has a secret, and the request is not signed")]
    SecretMissing,
    #[error("this node has no secret, and the request is signed")]
    NoSecret,
    #[error("the request is signed with an unknown secret, or for another cluster (key {0})")]
    UnknownKey(KeyId),
    #[error("the request signature is malformed")]
    Malformed,
    #[error("the request does not match its signature")]
    WrongMac,
    /// The signature does not include this process's current [`Challenge`], for example because the node has restarted. The sender
    /// reacts by asking for the current challenge.
    #[error("the request is signed for another process, or for this node before its restart")]
    OtherChallenge,
    /// The request was accepted before, or its number is so old that the replay filter can no longer tell.
    #[error("the request is a replay")]
    Replayed,
    #[error("the body does not match the request signature")]
    BodyAltered,
}

impl RejectReason {
    /// One value of each variant, for metrics.
    pub const ALL: [Self; 8] = [
        Self::SecretMissing,
        Self::NoSecret,
        Self::UnknownKey(KeyId(0)),
        Self::Malformed,
        Self::WrongMac,
        Self::OtherChallenge,
        Self::Replayed,
        Self::BodyAltered,
    ];

    /// The stable name of the reason, for responses and metrics.
    pub fn reason(self) -> &'static str {
        match self {
            Self::SecretMissing => "secret-missing",
            Self::NoSecret => "no-secret",
            Self::UnknownKey(_) => "unknown-key",
            Self::Malformed => "malformed",
            Self::WrongMac => "wrong-mac",
            Self::OtherChallenge => "other-challenge",
            Self::Replayed => "replayed",
            Self::BodyAltered => "body-altered",
        }
    }

    /// The reason with this name.
    pub fn of_reason(reason: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|refusal| refusal.reason() == reason)
    }
}

#[derive(Clone, Debug)]
pub enum VerifiedRequest {
    /// The request is unsigned, and this node allows that.
    Unsigned,
    /// The sender knows the secret.
    Signed(VerifiedHead),
}

/// A request whose signature header is verified. Its body must still be checked against the signed digest.
#[derive(Clone, Debug)]
pub struct VerifiedHead {
    signature: RequestSignature,
    from: u32,
    body: Digest,
}

impl RequestVerifier {
    /// `boot` is a random number that identifies this process.
    pub fn new(keys: SharedKeyring, boot: u64) -> Self {
        Self { keys, replays: Mutex::new(ReplayFilter::new(boot)) }
    }

    /// Verifies a request by its method, its path and its signature header, without the body. A signed request is accepted only
    /// once.
    pub fn admit(&self, method: &str, path: &str, header: Option<&str>) -> Result<VerifiedRequest, RejectedRequest> {
        let Some((claim, key)) = self.identify(method, path, header)? else { return Ok(VerifiedRequest::Unsigned) };
        let refused = |why| RejectedRequest { from: Some(claim.from), why };
        let challenge = claim.challenge.ok_or(refused(RejectReason::OtherChallenge))?;
        self.replays.lock().accept(challenge, claim.series, claim.number).map_err(refused)?;
        Ok(VerifiedRequest::Signed(VerifiedHead::new(&claim, key)))
    }

    /// Verifies a *hello*, the request with which a peer asks for this process's challenge, and returns the challenge. A hello has
    /// no other effect, so it needs no replay protection.
    pub(crate) fn admit_hello(
        &self,
        method: &str,
        path: &str,
        header: Option<&str>,
    ) -> Result<(VerifiedRequest, Challenge), RejectedRequest> {
        match self.identify(method, path, header)? {
            Some((claim, key)) if claim.challenge.is_none() => {
                Ok((VerifiedRequest::Signed(VerifiedHead::new(&claim, key)), self.replays.lock().challenge()))
            }
            Some((claim, _)) => Err(RejectedRequest { from: Some(claim.from), why: RejectReason::Malformed }),
            None => Err(RejectedRequest { from: None, why: RejectReason::SecretMissing }),
        }
    }

    /// Verifies the signature of a request. Returns `None` if it is unsigned and this node allows that.
    fn identify<'a>(
        &self,
        method: &str,
        path: &str,
        header: Option<&'a str>,
    ) -> Result<Option<(SignedHeader<'a>, Arc<SigningKey>)>, RejectedRequest> {
        let keyring = self.keys.current();
        let claim = match PeerHeader::parse(header) {
            PeerHeader::Unsigned { .. } if keyring.accepts_unsigned => return Ok(None),
            PeerHeader::Unsigned { from } => return Err(RejectedRequest { from, why: RejectReason::SecretMissing }),
            PeerHeader::Malformed => return Err(RejectedRequest { from: None, why: RejectReason::Malformed }),
            PeerHeader::Signed(claim) => claim,
        };
        let refused = |why| RejectedRequest { from: Some(claim.from), why };
        if !keyring.has_keys() {
            return Err(refused(RejectReason::NoSecret));
        }
        let key = keyring.find(claim.key).ok_or(refused(RejectReason::UnknownKey(claim.key)))?;
        if !claim.is_proven(key, method, path) {
            return Err(refused(RejectReason::WrongMac));
        }
        Ok(Some((claim, key.clone())))
    }
}

impl VerifiedHead {
    fn new(claim: &SignedHeader<'_>, key: Arc<SigningKey>) -> Self {
        Self { signature: RequestSignature { key, mac: claim.mac }, from: claim.from, body: claim.body }
    }

    /// The sender's id.
    pub fn from(&self) -> u32 {
        self.from
    }

    pub fn body_check(&self) -> BodyCheck {
        BodyCheck { expected: self.body, hasher: Hasher::new() }
    }

    /// Returns the header that signs the response.
    pub fn sign_answer(&self, status: u16, content_type: &[u8], body: &[u8]) -> String {
        self.signature.sign_answer(status, content_type, body)
    }
}

/// Checks a body piece by piece, as it arrives.
#[derive(Clone)]
pub struct BodyCheck {
    expected: Digest,
    hasher: Hasher,
}

impl BodyCheck {
    pub fn update(&mut self, chunk: &[u8]) {
        self.hasher.update(chunk);
    }

    /// Whether the body is the one that was signed.
    pub fn is_whole(self) -> bool {
        self.hasher.finalize() == self.expected.0
    }
}
