//! The commands of a single Redis server that depend on the order of a list or a sorted set. They work on a plain `Vec`.

use std::ops::RangeBounds;

use super::event::element_slot;
use super::list_order::Placement;
use super::reading::{NamedValue, Scalar, ValueKind};
use super::redis::RedisKey;
use super::request::{RankedCommand, RedisReply, Side};

impl RedisKey {
    pub(super) fn execute_ranked(&mut self, kind: ValueKind, command: RankedCommand) -> Result<RedisReply, RedisReply> {
        let mut all = self.elements(kind)?;
        let found = match command {
            RankedCommand::Push(side, name) => {
                let rank = if side == Side::First { 0 } else { all.len() };
                self.insert(all, rank, name, Some(side));
                Vec::new()
            }
            RankedCommand::Rank(name) => return Ok(RedisReply::Rank(all.iter().position(|it| it.0 == name))),
            _ if all.is_empty() => Vec::new(),
            RankedCommand::Insert { rank, side, name } => {
                let rank = rank % all.len();
                let pivot = all[rank];
                self.insert(all, rank + usize::from(side == Side::Last), name, None);
                vec![pivot]
            }
            RankedCommand::Replace(rank, value) => {
                let old = all[rank % all.len()];
                self.put(kind, old.0, value)?;
                vec![old]
            }
            RankedCommand::Pop(side) => {
                let outermost = read_from(side, all)[0];
                self.pop(kind, outermost.0)?;
                vec![outermost]
            }
            RankedCommand::Trim(ranks) => {
                let removed = &all[ranks.within(all.len())];
                removed.iter().try_for_each(|(name, _)| self.remove(kind, *name).map(drop))?;
                removed.to_vec()
            }
            RankedCommand::Keep(ranks) => {
                all.drain(ranks.within(all.len()));
                all.iter().try_for_each(|(name, _)| self.remove(kind, *name).map(drop))?;
                Vec::new()
            }
            RankedCommand::Range(ranks) => all[ranks.within(all.len())].to_vec(),
            RankedCommand::Scores(min, max, side) => {
                all.retain(|(_, score)| (min.map(Scalar::Number), max.map(Scalar::Number)).contains(score));
                read_from(side, all)
            }
            RankedCommand::Names(min, max, side) => {
                all.retain(|(name, _)| (min, max).contains(name));
                all.sort_unstable();
                read_from(side, all)
            }
        };
        Ok(RedisReply::Elements(found))
    }

    fn insert(&mut self, mut list: Vec<NamedValue>, rank: usize, name: usize, pushed: Option<Side>) {
        list.insert(rank, (name, Scalar::NEW_IN_LIST));
        self.store(ValueKind::List, &list);
        self.intent.overwrite(element_slot(ValueKind::List, name), Some(Scalar::NEW_IN_LIST));
        self.placements.push(Placement { name, pushed, list });
    }

    fn pop(&mut self, kind: ValueKind, name: usize) -> Result<bool, RedisReply> {
        let slot = element_slot(kind, name);
        self.pops.count += 1;
        self.pops.lasting.extend((!self.intent.has_fact(slot)).then_some(slot));
        self.remove(kind, name)
    }
}

fn read_from(side: Side, mut elements: Vec<NamedValue>) -> Vec<NamedValue> {
    if side == Side::Last {
        elements.reverse();
    }
    elements
}
