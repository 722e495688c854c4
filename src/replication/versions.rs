//! Logs messages of other versions that can't be read here, once for each kind of refusal.

use std::collections::BTreeSet;

use causeway_protocol::format::FormatError;
use parking_lot::Mutex;

/// How many kinds are remembered and logged. Strangers must not be able to use up memory or fill the log.
const MAX_LOGGED: usize = 64;

#[derive(Default)]
pub(super) struct VersionRefusals(Mutex<BTreeSet<String>>);

impl VersionRefusals {
    /// Logs why a message was refused, if its version is the cause and this was not logged yet.
    pub(super) fn note(&self, error: &FormatError) {
        if !error.is_of_another_version() {
            return;
        }
        let mut logged = self.0.lock();
        if logged.len() < MAX_LOGGED && logged.insert(error.to_string()) {
            tracing::warn!(%error, "refusing a message from a peer of another version: {error}");
        }
    }
}
