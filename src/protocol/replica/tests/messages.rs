//! When a message is late. The simulation checks the rest.

use super::members::Empty;
use crate::causality::{NodeId, WallMs};
use crate::replica::*;
use crate::types::Message;

const RIGHT_MS: u64 = 1_800_000_000_000;
const HOURS_MS: u64 = 7_200_000;

/// One of three nodes, whose wall clock showed `start_ms` at its start.
struct Member {
    replica: Replica,
    start_ms: u64,
}

impl Member {
    fn new(id: u32, start_ms: u64) -> Self {
        let peers = (0..3).filter(|peer| *peer != id).map(|peer| Some(NodeId(peer))).collect();
        let options = ReplicaOptions::new("test", NodeId(id), peers);
        Self { replica: Replica::new(options, Seed { boot: 1, random: 1 }, Recovered::default()), start_ms }
    }

    /// Takes an input, and commits. Returns the op that became visible, if any.
    fn take(&mut self, after_ms: u64, input: Input) -> Option<Visible> {
        let now = Now { mono: MonoMs(after_ms), wall: WallMs(self.start_ms + after_ms) };
        drop(self.replica.handle(now, input, &Empty));
        let persisted = Input::Persisted { through: self.replica.checkpoint().position };
        self.replica.handle(now, persisted, &Empty).into_iter().find_map(|effect| match effect {
            Effect::Visible(visible) => Some(visible),
            _ => None,
        })
    }

    fn publish(&mut self) -> Visible {
        let message = Message { channel: b"news"[..].into(), payload: b"hello"[..].into(), is_sharded: false };
        let write = Write { messages: vec![message; 2], ..Write::new(Vec::new()) };
        self.take(0, Input::Write { request: RequestId(0), write }).unwrap()
    }

    fn hear(&mut self, peer: &mut Self, after_ms: u64, published: Option<Visible>) -> Option<Visible> {
        peer.take(after_ms, Input::Tick);
        let ops = published.into_iter().map(|visible| visible.op).collect();
        let push = Push { cluster: "test".into(), to: None, sender: peer.replica.statement(), ops, echo: None };
        self.take(after_ms, Input::Push { request: RequestId(0), push })
    }
}

/// Returns how many of two messages are delivered and dropped after `delay_ms`. The third node is down.
fn outcome([publisher_ms, receiver_ms]: [u64; 2], delay_ms: u64) -> (usize, u64) {
    let (mut publisher, mut receiver) = (Member::new(0, publisher_ms), Member::new(1, receiver_ms));
    publisher.hear(&mut receiver, 0, None);
    let published = publisher.publish();
    let visible = receiver.hear(&mut publisher, delay_ms, Some(published)).unwrap();
    (visible.messages().len(), receiver.replica.view().late_messages)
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
    let mut publisher = Member::new(0, RIGHT_MS - HOURS_MS);
    let date = |publisher: &mut Member| publisher.publish().op.publication.as_ref().unwrap().at;
    assert_eq!(date(&mut publisher), Some(WallMs(RIGHT_MS - HOURS_MS)));
    publisher.hear(&mut Member::new(1, RIGHT_MS), 0, None);
    assert_eq!(date(&mut publisher), None);
    publisher.hear(&mut Member::new(2, RIGHT_MS), 0, None);
    assert_eq!(date(&mut publisher), Some(WallMs(RIGHT_MS)));
}

#[test]
fn receiver_with_a_disputed_clock_drops_no_message() {
    let (mut publisher, mut receiver) = (Member::new(0, RIGHT_MS), Member::new(1, RIGHT_MS + HOURS_MS));
    let published = publisher.publish();
    assert_eq!(receiver.hear(&mut publisher, 10, Some(published)).unwrap().messages().len(), 2);
}
