//! The header of a signed request: its sender, the receiving process, and the proof that the sender knows the secret.
//!
//! ```text
//! v1 <node> <key> <challenge> <series> <number> <digest of the body> <MAC>
//! none <node>
//! ```
//!
//! A node without a secret sends the second form. That form proves nothing, but tells the receiver which node still lacks the
//! secret.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;

use super::keys::{KeyId, SigningKey};

/// The BLAKE3 hash of a body. The sender of a push hashes it for each peer, and each peer hashes it again; SHA-256
/// would take several times as long for large bodies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest(pub(super) [u8; 32]);

pub fn digest(body: &[u8]) -> Digest {
    digest_of_pieces(&[body])
}

pub fn digest_of_pieces(body: &[impl AsRef<[u8]>]) -> Digest {
    let mut hasher = blake3::Hasher::new();
    for piece in body {
        hasher.update(piece.as_ref());
    }
    Digest(hasher.finalize().into())
}

/// A value that the receiver of requests chooses, and that each signature must cover. So a recorded request can't be replayed to
/// another process. `boot` is a random number of the receiving process, and `epoch` counts how often that process has changed its
/// challenge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Challenge {
    pub(super) boot: u64,
    pub(super) epoch: u64,
}

impl fmt::Display for Challenge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}.{}", self.boot, self.epoch)
    }
}

impl FromStr for Challenge {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (boot, epoch) = text.split_once('.').ok_or(())?;
        let boot = u64::from_str_radix(boot, 16).map_err(drop)?;
        let challenge = Self { boot, epoch: epoch.parse().map_err(drop)? };
        // Accepts only the canonical form, so that equal challenges are also equal as text.
        if challenge.to_string() == text { Ok(challenge) } else { Err(()) }
    }
}

/// Takes the place of the [`Challenge`] in the header of a *hello*: the request with which a sender asks for the receiver's
/// challenge.
const UNKNOWN: &str = "-";
const VERSION: &str = "v1";
const UNSIGNED: &str = "none";

/// A parsed signature header. Nothing in it is verified yet.
#[derive(Debug)]
pub(super) enum PeerHeader<'a> {
    /// Sent by a node without a secret. If a request has no header at all, `from` is unknown.
    Unsigned {
        from: Option<u32>,
    },
    Signed(SignedHeader<'a>),
    Malformed,
}

/// The fields of a signed header. None of them can be trusted before the MAC is checked.
#[derive(Debug)]
pub(super) struct SignedHeader<'a> {
    /// The header without its MAC.
    signed: &'a str,
    pub(super) from: u32,
    pub(super) key: KeyId,
    /// `None` in a *hello*: the request with which a sender asks for the receiver's [`Challenge`].
    pub(super) challenge: Option<Challenge>,
    pub(super) series: u64,
    pub(super) number: u64,
    pub(super) body: Digest,
    pub(super) mac: [u8; 32],
}

impl<'a> PeerHeader<'a> {
    pub(super) fn parse(header: Option<&'a str>) -> Self {
        let Some(header) = header else { return Self::Unsigned { from: None } };
        if let Some(from) = header.strip_prefix(UNSIGNED) {
            return match from.trim_start().parse() {
                Ok(from) => Self::Unsigned { from: Some(from) },
                Err(_) => Self::Malformed,
            };
        }
        SignedHeader::parse(header).map_or(Self::Malformed, Self::Signed)
    }
}

/// Returns the node that a header names, without a check of its signature.
pub fn claimed_sender(header: &str) -> Option<u32> {
    header.split(' ').nth(1)?.parse().ok()
}

impl<'a> SignedHeader<'a> {
    fn parse(header: &'a str) -> Option<Self> {
        let (signed, mac) = header.rsplit_once(' ')?;
        let fields: Vec<&str> = signed.splitn(8, ' ').collect();
        let [VERSION, from, key, challenge, series, number, body] = fields[..] else { return None };
        let challenge = match challenge {
            UNKNOWN => None,
            known => Some(known.parse().ok()?),
        };
        Some(Self {
            signed,
            from: from.parse().ok()?,
            key: KeyId(u64::from_str_radix(key, 16).ok()?),
            challenge,
            series: u64::from_str_radix(series, 16).ok()?,
            number: number.parse().ok()?,
            body: Digest(decode(body)?),
            mac: decode(mac)?,
        })
    }

    /// Returns whether the sender knows `key` and has signed this method and path.
    pub(super) fn is_proven(&self, key: &SigningKey, method: &str, path: &str) -> bool {
        hmac::verify(&key.requests, &request_message(method, path, self.signed), &self.mac).is_ok()
    }
}

/// The fields of a request that its signature covers.
pub(super) struct RequestClaims<'a> {
    pub(super) method: &'a str,
    pub(super) path: &'a str,
    pub(super) from: u32,
    pub(super) challenge: Option<Challenge>,
    pub(super) series: u64,
    pub(super) number: u64,
    pub(super) body: Digest,
}

/// Returns the header that signs a request, and the signature in it.
pub(super) fn sign(key: &Arc<SigningKey>, claims: &RequestClaims<'_>) -> (String, RequestSignature) {
    let RequestClaims { method, path, from, challenge, series, number, body } = claims;
    let challenge = challenge.map_or_else(|| UNKNOWN.to_owned(), |challenge| challenge.to_string());
    let body = URL_SAFE_NO_PAD.encode(body.0);
    let signed = format!("{VERSION} {from} {} {challenge} {series:016x} {number} {body}", key.id);
    let mac = tag(&key.requests, &request_message(method, path, &signed));
    (format!("{signed} {}", URL_SAFE_NO_PAD.encode(mac)), RequestSignature { key: key.clone(), mac })
}

/// Returns the header of a node that has no secret to sign with.
pub(super) fn unsigned(from: u32) -> String {
    format!("{UNSIGNED} {from}")
}

/// The key and the MAC of a request. The signature of its response depends on both.
#[derive(Clone, Debug)]
pub(super) struct RequestSignature {
    pub(super) key: Arc<SigningKey>,
    pub(super) mac: [u8; 32],
}

impl RequestSignature {
    /// Returns the header that signs this response.
    pub(super) fn sign_answer(&self, status: u16, content_type: &[u8], body: &[u8]) -> String {
        let mac = tag(&self.key.answers, &self.answer_message(status, content_type, body));
        format!("{VERSION} {}", URL_SAFE_NO_PAD.encode(mac))
    }

    /// Returns whether `header` signs this response.
    pub(super) fn is_answer_proven(&self, header: &str, status: u16, content_type: &[u8], body: &[u8]) -> bool {
        let mac = header.strip_prefix(VERSION).and_then(|rest| rest.strip_prefix(' ')).and_then(decode::<32>);
        let message = self.answer_message(status, content_type, body);
        mac.is_some_and(|mac| hmac::verify(&self.key.answers, &message, &mac).is_ok())
    }

    fn answer_message(&self, status: u16, content_type: &[u8], body: &[u8]) -> Vec<u8> {
        message(&[&self.mac, &status.to_be_bytes(), content_type, &digest(body).0])
    }
}

fn tag(key: &hmac::Key, message: &[u8]) -> [u8; 32] {
    hmac::sign(key, message).as_ref().try_into().expect("HMAC-SHA-256 has 32 bytes")
}

fn request_message(method: &str, path: &str, signed: &str) -> Vec<u8> {
    message(&[method.as_bytes(), path.as_bytes(), signed.as_bytes()])
}

/// Joins the fields that a MAC covers. Each field has a length prefix, so two different lists never give the same bytes.
fn message(fields: &[&[u8]]) -> Vec<u8> {
    let mut message = Vec::with_capacity(fields.iter().map(|field| 8 + field.len()).sum());
    for field in fields {
        message.extend_from_slice(&(field.len() as u64).to_be_bytes());
        message.extend_from_slice(field);
    }
    message
}

fn decode<const BYTES: usize>(text: &str) -> Option<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    // The text must decode to exactly `BYTES` bytes. The decoder accepts only their canonical Base64 encoding.
    let written = URL_SAFE_NO_PAD.decode_slice(text, &mut bytes).ok()?;
    (written == BYTES).then_some(bytes)
}
