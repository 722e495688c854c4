//! The cryptographic keys that a node derives from the cluster's secrets. Each purpose has a separate key.

use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use ring::{hkdf, hmac};

use super::secrets::{self, Secrets};

/// The salt of the key derivation. The constants below it are labels, one for each purpose of a derived key. Each label ends with a
/// zero byte, which separates it from the cluster's name in the input of the derivation.
const SALT: &[u8] = b"causeway peers v1";
const REQUESTS: &[u8] = b"requests\0";
const ANSWERS: &[u8] = b"answers\0";
const NAMES: &[u8] = b"names\0";

const LONG_ENOUGH: &str = "as many bytes as one hash has can always be derived";

/// The fingerprint of a key. It identifies the key without revealing anything about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyId(pub(super) u64);

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The keys derived from one secret for one cluster.
pub(super) struct SigningKey {
    pub(super) id: KeyId,
    pub(super) requests: hmac::Key,
    pub(super) answers: hmac::Key,
}

impl SigningKey {
    fn derive(secret: &str, cluster: &str) -> Self {
        let secret = hkdf::Salt::new(hkdf::HKDF_SHA256, SALT).extract(secret.as_bytes());
        let key = |purpose: &[u8]| -> hmac::Key {
            secret.expand(&[purpose, cluster.as_bytes()], hmac::HMAC_SHA256).expect(LONG_ENOUGH).into()
        };
        let mut id = [0; 8];
        secret.expand(&[NAMES, cluster.as_bytes()], KeyIdBytes).and_then(|name| name.fill(&mut id)).expect(LONG_ENOUGH);
        Self { id: KeyId(u64::from_be_bytes(id)), requests: key(REQUESTS), answers: key(ANSWERS) }
    }
}

/// Tells HKDF the length of a [`KeyId`].
struct KeyIdBytes;

impl hkdf::KeyType for KeyIdBytes {
    fn len(&self) -> usize {
        8
    }
}

/// Shows only the key's id.
impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.id)
    }
}

/// The keys that a node signs with and accepts.
#[derive(Debug)]
pub struct Keyring {
    pub(super) signing: Option<Arc<SigningKey>>,
    accepted: Vec<Arc<SigningKey>>,
    /// The keys derived from other spellings of the same secrets: with or without quotes and a byte order mark.
    spellings: Vec<Arc<SigningKey>>,
    pub(crate) accepts_unsigned: bool,
}

impl Keyring {
    /// The keyring of a node without a secret: it signs nothing, and accepts unsigned requests.
    pub fn unsigned() -> Self {
        Self { signing: None, accepted: Vec::new(), spellings: Vec::new(), accepts_unsigned: true }
    }

    /// Derives the keys from these secrets for the cluster of this name.
    pub fn new(secrets: &Secrets, cluster: &str) -> Self {
        let derive = |secret: &str| Arc::new(SigningKey::derive(secret, cluster));
        let accepted: Vec<Arc<SigningKey>> = secrets.all().map(derive).collect();
        let spellings = secrets.all().flat_map(secrets::spellings).map(|secret| derive(&secret)).collect();
        // If the first line of the file of secrets is `none`, this node signs nothing.
        let signing = secrets.first().and_then(|_| accepted.first().cloned());
        Self { signing, accepted, spellings, accepts_unsigned: secrets.accept_none() }
    }

    /// Returns the ids of all accepted keys, in the order of the file.
    pub fn ids(&self) -> impl Iterator<Item = KeyId> {
        self.accepted.iter().map(|key| key.id)
    }

    /// Returns the id of the signing key; `None` if this node signs nothing.
    pub fn signing_id(&self) -> Option<KeyId> {
        self.signing.as_ref().map(|key| key.id)
    }

    pub(super) fn has_keys(&self) -> bool {
        !self.accepted.is_empty()
    }

    pub(super) fn find(&self, id: KeyId) -> Option<&Arc<SigningKey>> {
        self.accepted.iter().chain(&self.spellings).find(|key| key.id == id)
    }
}

/// The keyring of a running node, replaced when its file changes. Cheap to clone: all clones share it.
#[derive(Clone)]
pub struct SharedKeyring(Arc<ArcSwap<Keyring>>);

impl SharedKeyring {
    pub fn new(keyring: Keyring) -> Self {
        Self(Arc::new(ArcSwap::from_pointee(keyring)))
    }

    pub fn current(&self) -> Arc<Keyring> {
        self.0.load_full()
    }

    pub fn replace(&self, keyring: Keyring) {
        self.0.store(Arc::new(keyring));
    }
}

impl Default for SharedKeyring {
    fn default() -> Self {
        Self::new(Keyring::unsigned())
    }
}

impl fmt::Debug for SharedKeyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.current().fmt(f)
    }
}
