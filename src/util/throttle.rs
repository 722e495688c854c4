//! [`Throttle`] keeps a frequent event from filling the log.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The most keys that a throttle allows in one interval. Keys may come from untrusted clients, which must not be able to fill the
/// memory or the log.
const MAX_KEYS: usize = 64;

/// Allows an action at most once in an interval, for each key.
#[derive(Debug)]
pub struct Throttle<K = ()> {
    interval: Duration,
    /// The keys that were allowed within the last interval, and when.
    allowed: Mutex<Vec<(K, Instant)>>,
}

impl<K: PartialEq> Throttle<K> {
    pub fn new(interval: Duration) -> Self {
        Self { interval, allowed: Mutex::default() }
    }

    /// Returns whether the action is due for this key. If it is, the key's next interval begins.
    pub fn allows_for(&self, key: K) -> bool {
        self.allows_at(key, Instant::now())
    }

    fn allows_at(&self, key: K, now: Instant) -> bool {
        let mut allowed = self.allowed.lock();
        allowed.retain(|(_, at)| now.duration_since(*at) < self.interval);
        let is_due = allowed.len() < MAX_KEYS && allowed.iter().all(|(known, _)| *known != key);
        if is_due {
            allowed.push((key, now));
        }
        is_due
    }

    /// Makes the next action due at once.
    pub fn reset(&self) {
        self.allowed.lock().clear();
    }
}

impl Throttle {
    /// Returns whether the action is due. If it is, the next interval begins.
    pub fn allows(&self) -> bool {
        self.allows_for(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(10);

    #[test]
    fn each_key_is_allowed_once_in_an_interval() {
        let throttle = Throttle::new(INTERVAL);
        let start = Instant::now();
        let events = [("a", 0, true), ("a", 9, false), ("b", 9, true), ("a", 10, true), ("b", 10, false)];
        for (key, second, is_due) in events {
            assert_eq!(throttle.allows_at(key, start + Duration::from_secs(second)), is_due, "{key} at {second}");
        }
        throttle.reset();
        assert!(throttle.allows_at("b", start + INTERVAL));
    }

    #[test]
    fn keys_of_one_interval_are_bounded() {
        let throttle = Throttle::new(INTERVAL);
        let start = Instant::now();
        assert_eq!((0..1_000).filter(|key| throttle.allows_at(*key, start)).count(), MAX_KEYS);
        assert!(throttle.allows_at(1_000, start + INTERVAL));
    }
}
