//! Authentication: peers prove to each other that they know their cluster's secret, without sending it.
//!
//! [`Tokens`] are for clients: they decide which client may do what.
//!
//! docs/internals/protocol.md describes the signatures, docs/operating/security.md the threats. [`RequestSigner`] signs
//! requests to a peer and verifies the responses. [`RequestVerifier`] verifies requests of peers and signs the responses.
//! Both take their keys from [`SharedKeyring`], which can be replaced at any time.
//!
//! - A request signature names the sender, the receiver's *challenge*, a *series* of the sender (random bits), the
//!   request's number in that series, and the digest of the body. Its MAC covers all of these, the method and the path. So
//!   the verifier can reject a request before it reads the body.
//! - A challenge is a random number of the receiver's process. So a signature is valid for one process only, not even for the
//!   next process on the same machine, and no clock is involved. A sender that does not know the challenge asks for it with a
//!   request that does nothing else (*hello*).
//! - The verifier accepts each number of a series once ([`replays`]).
//! - The MAC of a response covers the MAC of its request, so the response is valid for that request only.
//!
//! Guarantees: no input causes a panic or unbounded memory use. MACs are compared in constant time. Secrets and keys are never
//! shown. This module must not do I/O, so callers pass in the random numbers.

mod header;
mod keys;
mod replays;
mod secrets;
mod signer;
#[cfg(test)]
mod tests;
mod tokens;
mod verifier;

pub use header::{Challenge, Digest, claimed_sender, digest, digest_of_pieces};
pub use keys::{KeyId, Keyring, SharedKeyring};
pub use secrets::{InvalidSecrets, Secrets};
pub use signer::{RequestSigner, SignedCall, UnverifiedAnswer};
pub use tokens::{ClientAccess, Grant, InvalidTokens, Scope, Tokens, check_prefix, ends_with_hash, issue, token_in};
pub use verifier::{BodyCheck, RejectReason, RejectedRequest, RequestVerifier, VerifiedHead, VerifiedRequest};

/// The header that signs requests and responses.
pub const HEADER: &str = "causeway-peer-auth";
