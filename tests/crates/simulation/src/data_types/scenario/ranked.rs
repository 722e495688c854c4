//! The commands that scenarios have for sorted sets and lists.

use std::ops::Bound;

use causeway_checker::data_types::{
    LIST_NAMES, NAMES, RankRange, RankedCommand, RedisCommand, Scalar, Side, ValueKind,
};

use super::{ScenarioGenerator, Types};
use crate::schedule::pick;

/// Like [`BASE_BIT`](super::BASE_BIT), but so low that all sums of scores fit into the 53 bits of an `f64`.
const SCORE_BIT: u32 = 44;

/// What the clients have done so far.
pub(super) struct RankedClients {
    increments: u32,
    /// How many scores each member has got. So a member gets a score only once, but members often have equal scores.
    scores: [i64; NAMES],
    /// For each key, how many elements its list has got.
    list_names: Vec<usize>,
    /// What chose the last command for a list: its kind, its side and its rank.
    list_choice: (u8, Side, usize),
}

impl RankedClients {
    pub(super) fn new(keys: usize) -> Self {
        Self { increments: 0, scores: [0; NAMES], list_names: vec![0; keys], list_choice: (0, Side::Last, 0) }
    }
}

/// Returns -1, 2, -3, 4 and so on, above the bits of the increments.
fn nth_score(count: i64) -> i64 {
    (if count % 2 == 0 { count } else { -count }) << SCORE_BIT
}

impl ScenarioGenerator {
    pub(super) fn on_sorted_set(&mut self, name: usize) -> RedisCommand {
        let kind = ValueKind::SortedSet;
        let command = match self.rng.u8(0..28) {
            0..8 if self.ranked.increments < SCORE_BIT - 2 => {
                return RedisCommand::Raise(kind, name, self.score_amount());
            }
            0..16 => {
                self.ranked.scores[name] += 1;
                return RedisCommand::Put(kind, name, Scalar::Number(nth_score(self.ranked.scores[name])));
            }
            16 | 17 => return RedisCommand::Remove(kind, name),
            18..23 => RankedCommand::Pop(self.side()),
            23 => RankedCommand::Trim(self.ranks()),
            24 => RankedCommand::Range(self.ranks()),
            25 => RankedCommand::Rank(name),
            26 => RankedCommand::Names(self.bound(NAMES), self.bound(NAMES), self.side()),
            _ => {
                let [min, max] = [(); 2].map(|()| self.bound(5).map(|count| nth_score(count as i64)));
                RankedCommand::Scores(min, max, self.side())
            }
        };
        RedisCommand::Ranked(kind, command)
    }

    pub(super) fn on_list(&mut self, key: usize) -> RedisCommand {
        // Repeated commands make runs of pushes, inserts into the same gap, and duplicate deliveries.
        if self.rng.bool() {
            self.ranked.list_choice = (self.rng.u8(0..24), self.side(), self.rng.usize(0..LIST_NAMES));
        }
        let (choice, side, rank) = self.ranked.list_choice;
        let name = if choice < 14 { self.new_list_name(key) } else { None };
        let command = match (choice, name) {
            (0..9, Some(name)) => RankedCommand::Push(side, name),
            (9..14, Some(name)) => RankedCommand::Insert { rank: rank % 2, side, name },
            (14..19, _) => RankedCommand::Pop(side),
            (19, _) => RankedCommand::Trim(self.ranks()),
            (20, _) => RankedCommand::Range(self.ranks()),
            _ => RankedCommand::Replace(rank, self.value(0)),
        };
        RedisCommand::Ranked(ValueKind::List, command)
    }

    /// Returns an unused name, if one is left. Copies keep their names, so their keys share one supply.
    pub(super) fn new_list_name(&mut self, key: usize) -> Option<usize> {
        let used = &mut self.ranked.list_names[if self.types == Types::Copied { 0 } else { key }];
        let name = *used;
        *used += 1;
        (name < LIST_NAMES).then_some(name)
    }

    fn score_amount(&mut self) -> i64 {
        if self.adds_zero() {
            return 0;
        }
        self.ranked.increments += 1;
        pick(&mut self.rng, &[1, 1, -1]) << (self.ranked.increments - 1)
    }

    pub(super) fn side(&mut self) -> Side {
        *pick(&mut self.rng, &[Side::First, Side::Last])
    }

    fn ranks(&mut self) -> RankRange {
        RankRange { first: self.rng.usize(0..LIST_NAMES), count: self.rng.usize(1..4) }
    }

    fn bound(&mut self, values: usize) -> Bound<usize> {
        let value = self.rng.usize(0..values);
        *pick(&mut self.rng, &[Bound::Included(value), Bound::Excluded(value), Bound::Unbounded])
    }
}
