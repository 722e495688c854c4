//! The options of `CLIENT TRACKING`, as a session keeps them.

use std::collections::BTreeSet;
use std::sync::Arc;

use causeway_util::budget::Reservation;

use super::ClientEntry;

/// The name of a key. As in Redis, it stands for that name in all databases.
pub(crate) type KeyName = Arc<[u8]>;

/// Selects the keys for which a client gets invalidations.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum TrackingMode {
    /// The keys that the client has read.
    #[default]
    Reads,
    /// The keys that the client has read right after `CLIENT CACHING YES`.
    OptIn,
    /// The keys that the client has read, except right after `CLIENT CACHING NO`.
    OptOut,
    /// All keys that have one of the client's prefixes.
    Broadcast,
}

/// The options of a client's `CLIENT TRACKING ON`.
pub(crate) struct TrackingOptions {
    pub(crate) mode: TrackingMode,
    /// The prefixes for `BCAST`. No prefix begins with another.
    pub(crate) prefixes: BTreeSet<KeyName>,
    pub(crate) _prefix_memory: Reservation,
    pub(crate) redirect: Option<Arc<ClientEntry>>,
    /// Whether the client has chosen `NOLOOP`, and so gets no invalidations for its own writes.
    pub(crate) skips_own_writes: bool,
}

impl TrackingOptions {
    pub(crate) fn is_redirect_broken(&self) -> bool {
        self.redirect.as_ref().is_some_and(|target| target.has_ended())
    }
}
