//! HyperLogLogs beside other values, in stores that don't load them, and in mixed releases.

use causeway_protocol::causality::WallMs;
use causeway_protocol::types::{ExpiryChange, HyperLogLog, Keyspace, KeyspaceError, Ttl, Value};

use super::node::{KEY, exchange, pair};

fn pfadd(keys: &mut Keyspace<'_>, element: &[u8]) -> Result<(), KeyspaceError> {
    let old = keys.string(KEY)?;
    let mut value = old.as_ref().map(|old| HyperLogLog::parse(&old.value.bytes()).unwrap()).unwrap_or_default();
    let has_changed = value.add(element).unwrap();
    keys.update_hyperloglog(KEY, old.as_ref(), &value, has_changed)
}

#[test]
fn union_has_one_end_on_both_ports_also_without_its_bytes() {
    let [a, b] = &mut pair();
    a.run(|keys| pfadd(keys, b"a").and(keys.renew(KEY, Ttl::Millis(50))));
    b.run(|keys| pfadd(keys, b"b"));
    exchange(a, b);
    let end = a.now.wall.plus(50);
    let loaded = &a.records.of(KEY);
    let unloaded = loaded.with(loaded.iter().map(|it| it.with(Value::NotLoaded, it.expiry)).collect());
    assert_eq!(Vec::from_iter(loaded.show(WallMs(0)).iter().map(|it| it.expiry.at)), [end, end]);
    assert_eq!(unloaded.summary().reap_time, loaded.summary().reap_time);
    assert_eq!(unloaded.last_end(KEY, &a.records).unwrap(), end);
    assert_eq!(a.keys().outline_of(KEY, unloaded).unwrap().unwrap().expiry.end(a.now.wall), Some(end));
}

#[test]
fn of_a_hyperloglog_and_a_damaged_one_the_newer_is_shown() {
    let valid = HyperLogLog::default().as_bytes().to_vec();
    let damaged = [&valid[..], b"x"].concat();
    for (older, newer) in [(&valid, &damaged), (&damaged, &valid)] {
        let [a, b] = &mut pair();
        a.run(|keys| keys.set(KEY, older, ExpiryChange::Set(Ttl::Millis(50))));
        b.run(|keys| keys.set(KEY, newer, ExpiryChange::UNLIMITED));
        exchange(a, b);
        let shown = a.keys().string(KEY).unwrap().unwrap();
        assert_eq!((&shown.value.bytes()[..], shown.expiry), (&newer[..], ExpiryChange::UNLIMITED));
    }
}

#[test]
fn hyperloglog_that_was_stored_as_a_plain_string_is_continued() {
    let [a, b] = &mut pair();
    a.store(Value::from_bytes(HyperLogLog::default().as_bytes()));
    b.receive(a);
    a.run(|keys| pfadd(keys, b"a"));
    b.run(|keys| pfadd(keys, b"b"));
    exchange(a, b);
    let shown = a.keys().string(KEY).unwrap().unwrap();
    assert_eq!(HyperLogLog::parse(&shown.value.bytes()).unwrap().count(), Ok(2));
}
