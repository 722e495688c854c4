//! Stores the first hit of a rate limiter as an increment.
//!
//! Some limiters begin a window with `SET key 1`, and continue it with `INCR key`. A read shows only the newest of
//! concurrent values, so first hits at several nodes would count once. Therefore, if a script's code increments
//! `KEYS[n]` and that key has no value, the script's `SET` of 1 is stored as an increment. On one node, the replies are
//! the same.

use std::borrow::Cow;
use std::iter::Take;

use causeway_protocol::types::key_name::stored_key;
use causeway_protocol::types::{Item, ShownValue};

use crate::commands::Call;
use crate::error::Result;
use crate::scripts::counters::IncrementedKeys;
use crate::wire::framing::Words;

/// The `KEYS` of one call of a script, and which of them the script increments.
pub(super) struct ScriptCounters<'a> {
    pub(super) keys: Take<Words<'a>>,
    pub(super) incremented: IncrementedKeys,
}

impl ScriptCounters<'_> {
    /// Returns the key of a `SET` with these arguments, if that `SET` is a rate limiter's first hit: it writes 1 to a key that has
    /// no value, and that the script's code also increments.
    pub(super) fn first_hit<'w>(&self, call: &Call, mut args: Words<'w>) -> Result<Option<Cow<'w, str>>> {
        let (Some(name), Some(b"1")) = (args.next(), args.next()) else { return Ok(None) };
        let mut keys = (0..u64::BITS).zip(self.keys.clone());
        if !keys.any(|(bit, key)| self.incremented.has(bit) && key == name) {
            return Ok(None);
        }
        let key = stored_key(call.session.database, name);
        Ok(call.keys.outline(&key)?.is_none().then_some(key))
    }
}

/// Replaces the string `1`, which a rate limiter's script has set for the first request of a window, with a counter that was
/// incremented from 0 to 1. The key keeps its expiry.
pub(super) fn count_first_hit(call: &mut Call, key: &str) -> Result<()> {
    let Some(written) = call.keys.outline(key)? else { return Ok(()) };
    Ok(call.keys.add(key, Some(Item { value: ShownValue::Counter(0), expiry: written.expiry }), 1)?)
}
