//! The schedules for streams. Each has only some kinds of commands and faults, so that these meet often.
//!
//! A schedule has expiries or wrong clocks, but not both. None has `XSETID`, `COPY`, `RENAME`, a second type, or a command that
//! takes several ops, and the oracle does not judge `lag`.

use causeway_checker::data_types::{FOREVER, Millis};
use causeway_checker::streams::{EntryId, EntryTag, GroupCommand, StreamCommand};
use causeway_protocol::types::DeliveryLimits;
use fastrand::Rng;

use super::port::UNLIMITED;
use crate::data_types::BEGIN_MS;
use crate::data_types::scenario::{Forms, Layout, Move};
use crate::schedule::{other_than, pick};

pub(super) const CONSUMERS: u8 = 2;
/// After this pause, each stream with an end has expired.
const LONG_PAUSE_MS: Millis = 2 * 86_400_000;

pub struct StreamScenario {
    pub(super) seed: u64,
    pub(super) layout: Layout,
    pub(super) limits: DeliveryLimits,
    /// Each move with its true time.
    pub moves: Vec<(Millis, StreamMove)>,
}

#[derive(Debug)]
pub enum StreamMove {
    Request { node: usize, commands: Vec<StreamCommand>, commits: bool },
    Cluster(Move),
}

struct StreamGenerator {
    rng: Rng,
    nodes: usize,
    groups: u8,
    time: Millis,
    last_tag: EntryTag,
    /// How many of four entries get an explicit id.
    explicit_ids: u8,
    has_ends: bool,
    has_trims: bool,
    /// Whether clients delete the stream, and destroy and move groups.
    has_resets: bool,
    has_restarts: bool,
    has_transfers: bool,
}

pub fn generate(seed: u64) -> StreamScenario {
    let mut rng = Rng::with_seed(seed ^ 0x7374_7265_616d_0000);
    let layout = Layout {
        nodes: rng.usize(2..=3),
        keys: 0,
        size_limit: *pick(&mut rng, &[1, 2, 3, 10_000]),
        forms: Forms::New,
        ..Layout::default()
    };
    let limits = DeliveryLimits {
        bytes: *pick(&mut rng, &[20, usize::MAX, usize::MAX]),
        skipped: *pick(&mut rng, &[1, 2, usize::MAX]),
        ..UNLIMITED
    };
    let mut generator = StreamGenerator {
        nodes: layout.nodes,
        groups: *pick(&mut rng, &[1, 1, 1, 2]),
        time: BEGIN_MS,
        last_tag: 0,
        explicit_ids: *pick(&mut rng, &[0, 0, 1, 4]),
        has_ends: rng.u8(0..3) == 0,
        has_trims: rng.bool(),
        has_resets: rng.bool(),
        has_restarts: rng.bool(),
        has_transfers: rng.bool(),
        rng,
    };
    let mut moves = Vec::new();
    if generator.rng.bool() {
        let commands = vec![StreamCommand::CreateGroup(0, None)];
        moves.push((BEGIN_MS, StreamMove::Request { node: 0, commands, commits: true }));
        moves.push((BEGIN_MS, StreamMove::Cluster(Move::DeliverEverywhere)));
    }
    for _ in 0..generator.rng.usize(10..28) {
        let next = generator.any_move();
        generator.time += generator.pause_before(&next);
        moves.push((generator.time, next));
    }
    StreamScenario { seed, layout, limits, moves }
}

impl StreamGenerator {
    /// Many moves share a millisecond, so that ids could collide.
    fn pause_before(&mut self, next: &StreamMove) -> Millis {
        let rarity = if matches!(next, StreamMove::Cluster(Move::Remove { .. })) { 2 } else { 32 };
        if self.has_ends && self.rng.u8(0..rarity) == 0 { LONG_PAUSE_MS } else { self.rng.u64(0..=1) }
    }

    fn any_move(&mut self) -> StreamMove {
        let node = self.rng.usize(0..self.nodes);
        let other = other_than(node, &mut self.rng, self.nodes);
        if self.rng.u8(0..100) < 55 {
            let commands = (0..*pick(&mut self.rng, &[1, 1, 2, 2, 3, 5])).map(|_| self.command()).collect();
            return StreamMove::Request { node, commands, commits: self.rng.u8(0..5) > 0 };
        }
        StreamMove::Cluster(match self.rng.u8(0..24) {
            0 => Move::DeliverEverywhere,
            1 => Move::BeginDelivery { from: other, to: node },
            2 => Move::NextCommit(node),
            3..7 if self.has_ends => {
                Move::Remove { node, unreachable: self.rng.bool().then_some(other), gets_ops: true }
            }
            3 => Move::Clock(node, *pick(&mut self.rng, &[-90_000, -3, 3, 90_000])),
            7..11 if self.has_restarts => Move::Restart(node),
            11 if self.has_restarts => Move::Copy(node),
            12 | 13 if self.has_restarts => Move::Restore(node),
            14 if self.has_transfers => Move::BeginTransfer { from: other, to: node },
            15..18 if self.has_transfers => Move::Install(node),
            _ => Move::Deliver { from: other, to: node, choice: self.rng.bool().then(|| self.rng.usize(0..64)) },
        })
    }

    fn id_near_now(&mut self) -> EntryId {
        (self.time - 2 + self.rng.u64(0..4), self.rng.u64(0..2))
    }

    fn start(&mut self) -> Option<EntryId> {
        let starts = [None, Some((0, 0)), Some(self.id_near_now())];
        *pick(&mut self.rng, &starts)
    }

    fn command(&mut self) -> StreamCommand {
        let group = self.rng.u8(0..self.groups);
        let consumer = self.rng.u8(0..CONSUMERS);
        let rank = *pick(&mut self.rng, &[0, 0, 1, 2]);
        let in_group = |command| StreamCommand::InGroup(group, command);
        match self.rng.u8(0..40) {
            0 | 1 if self.has_trims => StreamCommand::DeleteEntry { rank },
            2 | 3 if self.has_trims => StreamCommand::TrimToLength(self.rng.usize(0..4)),
            4 if self.has_trims => StreamCommand::TrimBefore(self.id_near_now()),
            5 if self.has_resets => StreamCommand::Del,
            6 if self.has_resets => in_group(GroupCommand::Destroy),
            7 | 8 if self.has_resets => in_group(GroupCommand::SetId(self.start())),
            9..15 if self.has_ends => {
                StreamCommand::Expire(*pick(&mut self.rng, &[1, 2, 4, 100, 2 * LONG_PAUSE_MS, FOREVER]))
            }
            0..15 => self.command(),
            15 => StreamCommand::List,
            16..19 => StreamCommand::CreateGroup(group, self.start()),
            19 | 20 => in_group(GroupCommand::Ack { rank }),
            21 | 22 => in_group(GroupCommand::Claim { rank, consumer }),
            23 => in_group(GroupCommand::DeleteConsumer(consumer)),
            24..31 => {
                let count = *pick(&mut self.rng, &[1, 2, 100]);
                in_group(GroupCommand::Read { consumer, count, needs_ack: self.rng.u8(0..3) > 0 })
            }
            _ => {
                self.last_tag += 1;
                StreamCommand::Add((self.rng.u8(0..4) < self.explicit_ids).then(|| self.id_near_now()), self.last_tag)
            }
        }
    }
}
