//! The sender's side: signs requests to one peer, and verifies that the answers come from a node that knows the secret.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::header::{self, Challenge, Digest, RequestClaims};
use super::keys::{Keyring, SigningKey};

/// Signs the requests to one peer. Each signer has a series of its own.
#[derive(Debug)]
pub struct RequestSigner {
    from: u32,
    series: u64,
    /// The number of the last request.
    number: AtomicU64,
}

/// The signature of a request, which also verifies the answer.
#[derive(Debug)]
pub struct SignedCall {
    key: Arc<SigningKey>,
    header: String,
    mac: [u8; 32],
}

/// Why an answer is not proven to come from the peer.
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
    /// `from` is this node; `series` are random bits.
    pub fn new(from: u32, series: u64) -> Self {
        Self { from, series, number: 0.into() }
    }

    /// Returns the header of an unsigned request.
    pub fn unsigned(&self) -> String {
        header::unsigned(self.from)
    }

    /// Signs a request. Returns `None` if these keys sign nothing.
    ///
    /// Without a challenge, the request is a hello: all other requests must name the challenge in its answer
    /// ([`SignedCall::challenge`]).
    pub fn sign(
        &self,
        keys: &Keyring,
        method: &str,
        path: &str,
        challenge: Option<Challenge>,
        body: Digest,
    ) -> Option<SignedCall> {
        let key = keys.signing()?;
        let (from, series, number) = (self.from, self.series, self.number.fetch_add(1, Ordering::Relaxed) + 1);
        let (header, mac) = header::sign(key, &RequestClaims { method, path, from, challenge, series, number, body });
        Some(SignedCall { key: key.clone(), header, mac })
    }
}

impl SignedCall {
    pub fn header(&self) -> &str {
        &self.header
    }

    /// Verifies that this is the peer's answer to the request.
    pub fn check(
        &self,
        header: Option<&str>,
        status: u16,
        content_type: &[u8],
        body: &[u8],
    ) -> Result<(), UnverifiedAnswer> {
        let header = header.ok_or(UnverifiedAnswer::Unsigned)?;
        let is_proven =
            header::is_answer_proven(&self.key, header, &self.mac, (status, content_type, header::digest(body)));
        if is_proven { Ok(()) } else { Err(UnverifiedAnswer::WrongMac) }
    }

    /// Reads the challenge in the answer to a hello. The answer must be verified already.
    pub fn challenge(body: &[u8]) -> Result<Challenge, UnverifiedAnswer> {
        std::str::from_utf8(body).ok().and_then(|text| text.parse().ok()).ok_or(UnverifiedAnswer::NoChallenge)
    }
}
