//! The fuzz target `body`, which needs the server.

use std::collections::BTreeSet;

use causeway_http::{HttpLimits, bodies};
use causeway_protocol::types::{Add, Change, ExpiryChange, MAX_TTL_MS, Ttl};

/// Parses bodies of the client API. The first byte selects the kind of request and the limits. A body is refused, or
/// all its entries are within the limits.
pub fn body(input: &[u8]) {
    let Some((kind, rest)) = input.split_first() else { return };
    let narrow = HttpLimits { key_bytes: 8, value_bytes: 8, entries: 3, ..HttpLimits::default() };
    let limits = if kind & 2 == 0 { HttpLimits::default() } else { narrow };
    if kind & 1 == 0 {
        let Ok(entries) = bodies::values(rest, &limits) else { return };
        let keys: BTreeSet<_> = entries.iter().map(|(key, _)| key).collect();
        assert!((1..=limits.entries).contains(&keys.len()) && keys.len() == entries.len(), "keys twice or too many");
        for (key, change) in &entries {
            assert!((1..=limits.key_bytes).contains(&key.len()), "a key of {} bytes", key.len());
            assert!(change.value().is_none_or(|value| value.size() <= limits.value_bytes), "a value is too long");
            if let Change::Set(_, ExpiryChange::Set(Ttl::Millis(ms)))
            | Change::Touch(Ttl::Millis(ms))
            | Change::Add(Add { ttl: Some(Ttl::Millis(ms)), .. }) = change
            {
                assert!((1..=MAX_TTL_MS).contains(ms), "a time to live of {ms} ms");
            }
        }
    } else if let Ok(keys) = bodies::keys(rest, &limits) {
        let distinct: BTreeSet<_> = keys.iter().collect();
        assert!((1..=limits.entries).contains(&keys.len()) && distinct.len() == keys.len(), "keys twice or too many");
        assert!(keys.iter().all(|key| !key.is_empty()), "a key is empty");
    }
}
