//! The requests that scenarios have for many elements or several keys at once.

use causeway_checker::data_types::{LIST_NAMES, NAMES, RankRange, RankedCommand, RedisCommand, Scalar, ValueKind};

use super::{Forms, KeyCall, KeyCommand, KeyUsage, Move, ScenarioGenerator, Types};
use crate::schedule::pick;

impl ScenarioGenerator {
    pub(super) fn bulk_call(&mut self, key: usize) -> KeyCall {
        match self.rng.u8(0..16) {
            0 | 1 if self.has_http => KeyCall::Delete { key, has_context: true },
            2 if self.has_http => KeyCall::Put { key, value: self.value(4), ttl: self.ttl(), has_context: true },
            3 => {
                let harvest = |key| [(key, RedisCommand::Read.into()), (key, RedisCommand::Del.into())];
                KeyCall::Commands((0..self.layout.keys).flat_map(harvest).collect())
            }
            4..9 => self.fill_all(key),
            _ => {
                let count = *pick(&mut self.rng, &[1, 1, 2, 3, 4, 6]);
                KeyCall::Commands((0..count).map(|_| self.bulk_command(key)).collect())
            }
        }
    }

    /// Returns moves in which a key changes while a node scans it for a peer's bulk delete. Random moves seldom do that.
    pub(super) fn race_with_a_scan(&mut self) -> Vec<Move> {
        if self.layout.forms != Forms::New || self.types == Types::Unranked {
            return Vec::new();
        }
        if self.types != Types::Bulk && self.rng.bool() {
            return Vec::new();
        }
        let nodes = self.layout.nodes;
        // The scans of other keys in the same op are done while this one waits.
        let key = self.layout.keys - 1;
        let remover = self.rng.usize(0..nodes);
        let scanner = (remover + 1) % nodes;
        // In a cluster of two, this is the remover.
        let third = (remover + 2) % nodes;
        let committed = |node, call| Move::Request { node, call, commits: true };
        let mut moves = vec![
            committed(self.rng.usize(0..nodes), self.fill_all(0)),
            committed(self.rng.usize(0..nodes), self.fill_all(key)),
            Move::DeliverEverywhere,
            // Without a write that the remover has not seen, a delete needs no scan.
            committed(scanner, self.racing_call(key)),
            committed(remover, self.delete(key)),
            Move::BeginDelivery { from: remover, to: scanner },
        ];
        for _ in 0..self.rng.usize(2..6) {
            let call = if self.rng.u8(0..8) == 0 { self.delete(key) } else { self.racing_call(key) };
            if self.rng.u8(0..4) == 0 {
                moves.extend([committed(third, call), Move::BeginDelivery { from: third, to: scanner }]);
            } else {
                moves.push(Move::Request { node: scanner, call, commits: self.rng.bool() });
            }
        }
        moves
    }

    fn racing_call(&mut self, key: usize) -> KeyCall {
        let key = if self.rng.u8(0..4) == 0 { 0 } else { key };
        KeyCall::Commands(vec![(key, self.command(key, false).into())])
    }

    /// Returns trims, or a delete of this key or of all keys.
    fn delete(&mut self, key: usize) -> KeyCall {
        KeyCall::Commands(match (self.usage(key), self.rng.u8(0..4)) {
            (KeyUsage::List, 0) => vec![(key, self.trim().into())],
            (KeyUsage::List, 1) => {
                // The second trim keeps a push that lies beyond the elements that the first one took.
                let commands = [keep(1, 3), self.fill(key, 0), keep(self.rng.usize(0..2), 3)];
                commands.map(|command| (key, command.into())).into()
            }
            (_, 0..3) => (0..self.layout.keys).map(|key| (key, RedisCommand::Del.into())).collect(),
            _ => vec![(key, RedisCommand::Del.into())],
        })
    }

    fn fill_all(&mut self, key: usize) -> KeyCall {
        KeyCall::Commands((0..NAMES).map(|name| (key, self.fill(key, name).into())).collect())
    }

    /// Returns a command that most likely adds an element.
    fn fill(&mut self, key: usize, name: usize) -> RedisCommand {
        match self.usage(key) {
            KeyUsage::Set => RedisCommand::Put(ValueKind::Set, name, Scalar::Member),
            KeyUsage::HashOfCounters if self.rng.bool() => RedisCommand::Raise(ValueKind::Hash, name, self.amount()),
            KeyUsage::Hash | KeyUsage::HashOfCounters => RedisCommand::Put(ValueKind::Hash, name, self.value(7)),
            KeyUsage::SortedSet => self.on_sorted_set(name),
            KeyUsage::List => match self.new_list_name(key) {
                Some(name) => RedisCommand::Ranked(ValueKind::List, RankedCommand::Push(self.side(), name)),
                None => self.on_list(key),
            },
            _ => self.command(key, true),
        }
    }

    fn bulk_command(&mut self, usual_key: usize) -> (usize, KeyCommand) {
        let keys = self.layout.keys;
        let key = if self.rng.u8(0..4) == 0 { self.rng.usize(0..keys) } else { usual_key };
        let to = self.rng.usize(0..keys);
        let may_copy = self.types == Types::Copied && to != key;
        let command = match (self.usage(key), self.rng.u8(0..12)) {
            (_, 0..3) if may_copy => KeyCommand::Copy { to },
            (_, 3..5) if may_copy => KeyCommand::Rename { to },
            (KeyUsage::List, 5..9) => self.trim().into(),
            (KeyUsage::List, 9 | 10) => match self.new_list_name(to) {
                Some(name) => KeyCommand::MoveElement { to, sides: [self.side(), self.side()], name },
                None => self.on_list(key).into(),
            },
            _ => self.command(key, true).into(),
        };
        (key, command)
    }

    fn trim(&mut self) -> RedisCommand {
        let first = if self.rng.bool() { self.rng.usize(0..2) } else { self.rng.usize(0..LIST_NAMES) };
        let count = *pick(&mut self.rng, &[0, 1, 2, 2, 3, 4, 6, LIST_NAMES]);
        keep(first, count)
    }
}

fn keep(first: usize, count: usize) -> RedisCommand {
    RedisCommand::Ranked(ValueKind::List, RankedCommand::Keep(RankRange { first, count }))
}
