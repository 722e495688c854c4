//! Streams and their consumer groups.

use causeway_protocol::causality::NodeId;
use causeway_protocol::types::{
    CollectionType, DeliveryLimits, GroupName, GroupStart, Keyspace, KeyspaceError, NewId, PendingEntry, StreamId, Ttl,
};

use super::node::{KEY, TestNode, exchange, pair};

const GROUP: GroupName = GroupName { key: KEY, name: b"g" };

fn id(ms: u64) -> StreamId {
    StreamId { ms, sequence: 0 }
}

fn add(keys: &mut Keyspace<'_>, ms: u64) -> Result<(), KeyspaceError> {
    assert!(keys.add_entry(KEY, NewId::Exact(id(ms)), [&b"f"[..], b"v"].into_iter())?.is_some());
    Ok(())
}

fn start(keys: &mut Keyspace<'_>) -> Result<(), KeyspaceError> {
    keys.start_group(GROUP, GroupStart::After(StreamId::ZERO), None)
}

/// Delivers all new entries, and returns the times of their ids.
fn deliver(node: &mut TestNode, consumer: &[u8]) -> Vec<u64> {
    let mut times = Vec::new();
    node.run(|keys| {
        let limits = DeliveryLimits { entries: usize::MAX, bytes: usize::MAX, skipped: usize::MAX };
        for entry in keys.deliver(GROUP, keys.group(GROUP)?.unwrap(), limits)?.entries {
            let id = StreamId::of_name(&entry.name);
            keys.put_pending(GROUP, id, &PendingEntry::new(consumer, keys.now().0, 1))?;
            times.push(id.ms);
        }
        keys.see_consumer(GROUP, consumer)
    });
    times
}

/// Adds an entry as another process of the node.
fn add_after_restart(node: &mut TestNode, ms: u64) {
    node.run_as(|op| op.process = ms, |keys| add(keys, ms));
}

#[test]
fn restarts_make_no_write_larger_and_lose_no_late_entry() {
    let [mut here, mut there] = pair();
    here.run(start);
    here.run(|keys| add(keys, 2_000));
    assert_eq!(deliver(&mut here, b"c"), [2_000]);
    (1_000..1_300).for_each(|ms| add_after_restart(&mut there, ms));
    exchange(&mut here, &mut there);
    assert_eq!(deliver(&mut here, b"c"), Vec::from_iter(1_000..1_300));
    here.run(|keys| add(keys, 2_001));
    assert_eq!(deliver(&mut here, b"c"), [2_001]);
    assert!(here.log.iter().rev().take(2).all(|op| op.entries[0].size() < 1_000));
    assert_eq!(here.keys().stream_summary(KEY).unwrap().entries_added, 302);
}

#[test]
fn lag_counts_the_late_entries_of_a_wiped_node() {
    let [mut wiped, mut earlier] = pair();
    earlier.run_as(|op| op.node = NodeId(0), |keys| add(keys, 1));
    wiped.run(|keys| add(keys, 2).and_then(|()| keys.start_group(GROUP, GroupStart::Unseen, None)));
    exchange(&mut wiped, &mut earlier);
    let keys = wiped.keys();
    let lag = keys.group_lag(GROUP, &keys.group(GROUP).unwrap().unwrap(), &keys.stream_summary(KEY).unwrap());
    assert_eq!(lag.unwrap().lag, Some(1));
}

#[test]
fn new_start_of_a_group_wins_against_a_concurrent_delivery() {
    let [mut here, mut there] = pair();
    here.run(|keys| start(keys).and_then(|()| add(keys, 1)));
    exchange(&mut here, &mut there);
    here.run(start);
    assert_eq!(deliver(&mut there, b"c"), [1]);
    exchange(&mut here, &mut there);
    assert_eq!(deliver(&mut there, b"c"), [1]);
}

#[test]
fn concurrent_creations_keep_the_archived_deliveries_of_both() {
    let [mut here, mut there] = pair();
    for (node, times) in [(&mut here, [1, 2]), (&mut there, [3, 4])] {
        node.run(start);
        times.into_iter().for_each(|ms| add_after_restart(node, ms));
        assert_eq!(deliver(node, b"c"), times);
    }
    exchange(&mut here, &mut there);
    for ms in [5, 6] {
        here.run(|keys| add(keys, ms));
        assert_eq!(deliver(&mut here, b"c"), [ms]);
    }
}

#[test]
fn group_without_a_creation_delivers_until_it_is_made_anew() {
    /// The name and the value with which release 0.4.0 creates the group at 0.
    const NOTE: [&[u8]; 2] = [b"\x04g", b"\x84\x82\0\0\x82\0\0\x82\x80\xf4\0"];
    let [mut here, mut there] = pair();
    here.run(|keys| add(keys, 1).and_then(|()| keys.put_element(KEY, CollectionType::Stream, NOTE[0], NOTE[1])));
    exchange(&mut here, &mut there);
    assert_eq!(deliver(&mut there, b"c"), [1]);
    here.run(|keys| keys.destroy_group(GROUP, usize::MAX));
    here.run(start);
    exchange(&mut here, &mut there);
    assert_eq!(deliver(&mut there, b"c"), [1]);
}

#[test]
fn concurrent_deliveries_are_one_pending_entry_and_leave_no_record() {
    let [mut here, mut there] = pair();
    here.run(|keys| start(keys).and_then(|()| add(keys, 1)));
    exchange(&mut here, &mut there);
    let records = here.records.elements.len();
    assert_eq!([deliver(&mut here, b"older"), deliver(&mut there, b"newer")], [[1], [1]]);
    exchange(&mut here, &mut there);
    let count = |consumer| here.keys().pending_entries(GROUP, consumer, id(0)..=id(9)).unwrap().count();
    assert_eq!([None, Some(&b"older"[..]), Some(b"newer")].map(count), [1, 0, 1]);
    here.run(|keys| keys.acknowledge(GROUP, id(1)));
    assert_eq!(here.records.elements.len(), records + 2, "only the consumers stay");
}

/// A writer drops the replaced values of a long record, and not those of a short one.
#[test]
fn write_of_a_note_keeps_the_value_of_a_hidden_one() {
    for consumer in [&b"c"[..], &[b'c'; 300]] {
        let assign = |keys: &mut Keyspace<'_>| keys.put_pending(GROUP, id(1), &PendingEntry::new(consumer, 0, 1));
        let [mut here, mut there] = pair();
        here.run(|keys| assign(keys).and_then(|()| keys.renew(KEY, Ttl::Millis(1))));
        there.now = crate::builders::at(100_000);
        there.run(assign);
        exchange(&mut here, &mut there);
        there.run(assign);
        exchange(&mut here, &mut there);
        let values = |node: &TestNode| {
            let siblings = node.records.elements.values().flat_map(|record| record.iter());
            Vec::from_iter(siblings.map(|sibling| sibling.value.clone()))
        };
        assert_eq!(values(&here), values(&there));
    }
}

/// A full disk admits only such changes.
#[test]
fn consuming_and_removing_entries_count_as_deletes() {
    let [mut node, _] = pair();
    let only_removes = |node: &TestNode, commands: fn(&mut Keyspace<'_>) -> Result<(), KeyspaceError>| {
        let mut keys = node.keys();
        commands(&mut keys).unwrap();
        keys.into_changes().unwrap()[0].1.only_removes()
    };
    assert!(!only_removes(&node, start));
    node.run(|keys| start(keys).and_then(|()| add(keys, 1)));
    assert!(!only_removes(&node, |keys| add(keys, 2)));
    assert!(only_removes(&node, |keys| keys.put_pending(GROUP, id(1), &PendingEntry::new(b"c", 0, 1))));
    assert!(only_removes(&node, |keys| keys.delete_entry(KEY, id(1)).map(drop)));
}

/// Later releases must read these bytes.
#[test]
fn records_have_their_golden_bytes() {
    let [_, mut node] = pair();
    node.run_as(|op| op.id = 10, start);
    for ms in [1, 2] {
        node.run_as(|op| (op.id, op.process) = (10 + ms, 20 + ms), |keys| add(keys, ms));
    }
    deliver(&mut node, b"c");
    let hex = |bytes: &[u8]| String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}")));
    let mut text = format!("key {}\n", hex(&causeway_protocol::format::siblings::encode(&node.records.of(KEY))));
    for element in node.elements(CollectionType::Stream) {
        text += &format!("{} {}\n", hex(element.address.as_bytes()), hex(&element.value));
    }
    assert!(text == include_str!("stream-records.txt"), "the records are:\n{text}");
}
