//! The sender's side: signs requests to one peer, and verifies that the responses come from a node that knows the secret.

use std::sync::atomic::{AtomicU64, Ordering};

use super::header::{self, Challenge, Digest, RequestClaims, RequestSignature};
use super::keys::Keyring;

/// Signs the requests to one peer. Each signer numbers its requests within its own *series*, a random id, so that the peer can
/// detect replays.
#[derive(Debug)]
pub struct RequestSigner {
    from: u32,
    series: u64,
    /// The number of the last request.
    number: AtomicU64,
}

/// The signature of a request. The sender keeps it to verify the response.
#[derive(Debug)]
pub struct SignedCall {
    header: String,
    signature: RequestSignature,
}

/// Why a response is not proven to come from the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnverifiedAnswer {
    #[error("is not signed")]
    Unsigned,
    #[error("does not match its signature")]
    WrongMac,
    #[error("contains no challenge")]
    NoChallenge,
}

impl RequestSigner {
    /// `from` is the id of this node. `series` must be a random number: it identifies this signer's sequence of request numbers.
    pub fn new(from: u32, series: u64) -> Self {
        Self { from, series, number: 0.into() }
    }

    /// Returns the header of an unsigned request.
    pub fn unsigned(&self) -> String {
        header::unsigned(self.from)
    }

    /// Signs a request. Returns `None` if the keyring has no signing key.
    ///
    /// Without a challenge, the request is a *hello*. The peer's response to a hello contains the challenge
    /// ([`SignedCall::challenge`]), which all other requests must name.
    pub fn sign(
        &self,
        keys: &Keyring,
        method: &str,
        path: &str,
        challenge: Option<Challenge>,
        body: Digest,
    ) -> Option<SignedCall> {
        let key = keys.signing.as_ref()?;
        let from = self.from;
        let series = self.series;
        let number = self.number.fetch_add(1, Ordering::Relaxed) + 1;
        let (header, signature) =
            header::sign(key, &RequestClaims { method, path, from, challenge, series, number, body });
        Some(SignedCall { header, signature })
    }
}

impl SignedCall {
    pub fn header(&self) -> &str {
        &self.header
    }

    /// Verifies that this is the peer's response to the request.
    pub fn check(
        &self,
        header: Option<&str>,
        status: u16,
        content_type: &[u8],
        body: &[u8],
    ) -> Result<(), UnverifiedAnswer> {
        let header = header.ok_or(UnverifiedAnswer::Unsigned)?;
        let is_proven = self.signature.is_answer_proven(header, status, content_type, body);
        if is_proven { Ok(()) } else { Err(UnverifiedAnswer::WrongMac) }
    }

    /// Parses the peer's [`Challenge`] from the response to a *hello*, the request that asks for it. The response must be verified
    /// already.
    pub fn challenge(body: &[u8]) -> Result<Challenge, UnverifiedAnswer> {
        std::str::from_utf8(body).ok().and_then(|text| text.parse().ok()).ok_or(UnverifiedAnswer::NoChallenge)
    }
}
