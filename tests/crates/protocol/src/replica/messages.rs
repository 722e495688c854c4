//! When a message is late. The simulation checks the rest.

use causeway_protocol::causality::WallMs;
use causeway_protocol::replica::*;
use causeway_protocol::types::Message;

use super::single::visible;
use crate::builders::options;
use crate::node::TestNode;

const RIGHT_MS: u64 = 1_800_000_000_000;
const HOURS_MS: u64 = 7_200_000;

/// Returns one of three nodes, whose wall clock shows `start_ms` at its start.
fn member(id: u32, start_ms: u64) -> TestNode {
    TestNode { now: Now { mono: MonoMs(0), wall: WallMs(start_ms) }, ..TestNode::new(options(id, 3), 1) }
}

/// Publishes two messages, and returns their date.
fn publish(publisher: &mut TestNode) -> Option<WallMs> {
    let message = Message { channel: b"news"[..].into(), payload: b"hello"[..].into(), is_sharded: false };
    let op = publisher.write(Write { messages: vec![message; 2], ..Write::new(Vec::new()) });
    op.publication.as_ref().unwrap().at
}

/// Returns how many messages the receiver delivers when it gets the publisher's op.
fn delivered(receiver: &mut TestNode, publisher: &TestNode) -> usize {
    visible(receiver.receive(publisher)).next().unwrap().messages().len()
}

/// Returns how many of two messages are delivered and dropped after `delay_ms`. The third node is down.
fn outcome([publisher_ms, receiver_ms]: [u64; 2], delay_ms: u64) -> (usize, u64) {
    let (mut publisher, mut receiver) = (member(0, publisher_ms), member(1, receiver_ms));
    publisher.receive(&receiver);
    publish(&mut publisher);
    (delivered(receiver.after(delay_ms), publisher.after(delay_ms)), receiver.replica.view().late_messages)
}

#[test]
fn message_is_late_after_a_minute() {
    assert_eq!(outcome([RIGHT_MS; 2], 60_000), (2, 0));
    assert_eq!(outcome([RIGHT_MS; 2], 60_001), (0, 2));
}

#[test]
fn wrong_clock_without_a_majority_drops_no_message() {
    assert_eq!(outcome([RIGHT_MS - HOURS_MS, RIGHT_MS], 10), (2, 0));
    assert_eq!(outcome([RIGHT_MS, RIGHT_MS + HOURS_MS], 10), (2, 0));
}

#[test]
fn publisher_doubts_its_clock_only_once_a_peer_disagrees() {
    let mut publisher = member(0, RIGHT_MS - HOURS_MS);
    assert_eq!(publish(&mut publisher), Some(WallMs(RIGHT_MS - HOURS_MS)));
    publisher.receive(&member(1, RIGHT_MS));
    assert_eq!(publish(&mut publisher), None);
    publisher.receive(&member(2, RIGHT_MS));
    assert_eq!(publish(&mut publisher), Some(WallMs(RIGHT_MS)));
}

#[test]
fn receiver_with_a_disputed_clock_drops_no_message() {
    let (mut publisher, mut receiver) = (member(0, RIGHT_MS), member(1, RIGHT_MS + HOURS_MS));
    publish(&mut publisher);
    assert_eq!(delivered(receiver.after(10), publisher.after(10)), 2);
}
