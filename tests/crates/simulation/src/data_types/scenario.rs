//! Scenarios: the schedules for data types. Each has only some kinds of requests and faults, so that these meet often.
//!
//! In most schedules, a delete counts as large above one, two or three elements. Scores are quarters, so their sums are exact.
//! The schedules have no rounding and no infinite scores.

mod bulk;
mod moves;
mod ranked;

use causeway_checker::data_types::{FOREVER, Millis, NAMES, RedisCommand, Release, Scalar, ValueKind};
use fastrand::Rng;
pub use moves::{KeyCall, KeyCommand, Move};
use ranked::RankedClients;

use crate::schedule::{CacheNodes, other_than, pick};

const MINUTE: Millis = 60_000;
const DAY: Millis = 24 * 60 * MINUTE;

/// Each increment is a different power of two below this bit, and numbers that clients set use only the bits from this one up.
/// So a sum shows which writes it includes.
const BASE_BIT: u32 = 48;

/// Errors of wall clocks: within the minute in which clocks agree, just beyond it, and far beyond it.
const SKEWS_MS: [i64; 6] = [0, 700, 9_000, 45_000, 90_000, 86_400_000];

/// The choices for `Layout::size_limit`. Most are so small that ordinary requests exceed them.
const SIZE_LIMITS: [usize; 6] = [1, 2, 1, 2, 3, 10_000];

#[derive(Clone, Debug)]
pub struct TypesScenario {
    pub seed: u64,
    pub layout: Layout,
    /// Each move, with the milliseconds that pass before it.
    pub moves: Vec<(Millis, Move)>,
}

#[derive(Clone, Copy, Debug)]
pub struct Layout {
    pub nodes: usize,
    pub keys: usize,
    /// The value of every limit that counts elements. The oracle does not know it.
    pub size_limit: usize,
    pub forms: Forms,
    /// The nodes that name database 1 as a cache.
    pub caches: CacheNodes,
    /// Whether the nodes begin with database 3 as a session database.
    pub has_sessions: bool,
    /// Whether each node has other limits: they grow with its id.
    pub has_uneven_limits: bool,
    /// Whether disks get low, so that nodes reap expired values while a member is unreachable.
    pub has_low_disks: bool,
    pub expiry_wait_ms: Millis,
}

impl Default for Layout {
    fn default() -> Self {
        Self {
            nodes: 2,
            keys: 2,
            size_limit: 2,
            forms: Forms::New,
            caches: CacheNodes::None,
            has_sessions: false,
            has_uneven_limits: false,
            has_low_disks: true,
            // Lets reaping meet renewals as often as a schedule allows.
            expiry_wait_ms: 0,
        }
    }
}

/// Which release's forms of ops the nodes write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Forms {
    New,
    /// The forms of an earlier release, until each node is upgraded.
    OldAtFirst(Release),
    /// The forms of an earlier release, which the oracle takes for the current one. The oracle must then find that release's bugs.
    OldInSecret(Release),
}

impl Forms {
    pub fn of(seed: u64) -> Self {
        match seed % 8 {
            6 => Self::OldAtFirst(Release::V0_3),
            7 => Self::OldAtFirst(Release::V0_2),
            _ => Self::New,
        }
    }

    pub(super) fn first_release(self) -> Release {
        match self {
            Self::New => Release::Current,
            Self::OldAtFirst(release) | Self::OldInSecret(release) => release,
        }
    }

    pub(super) fn is_secret(self) -> bool {
        matches!(self, Self::OldInSecret(_))
    }
}

/// Which types the clients write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Types {
    /// Strings, counters, hashes and sets.
    Unranked,
    /// Sorted sets and lists, and on some keys all types.
    Ranked,
    /// Collections that clients fill, trim and delete as a whole, also several in one op.
    Bulk,
    /// Like `Bulk`, but with all types, which clients also copy and rename.
    Copied,
}

/// What clients mostly do with a key.
#[derive(Clone, Copy)]
enum KeyUsage {
    String,
    Counter,
    Hash,
    HashOfCounters,
    Set,
    SortedSet,
    List,
    /// All types but sorted sets and lists.
    Mixed,
    All,
}

struct ScenarioGenerator {
    rng: Rng,
    layout: Layout,
    types: Types,
    usages: Vec<KeyUsage>,
    names: usize,
    /// All durations are multiples of this unit. With a large unit, expiries and writes often have the same time.
    unit: Millis,
    has_ends: bool,
    has_http: bool,
    /// Whether increments may be zero. This is set for some scenarios of each size limit.
    has_zeros: bool,
    has_wrong_clocks: bool,
    has_restores: bool,
    has_transfers: bool,
    longest_pause: Millis,
    /// How many of 100 moves are requests.
    requests: u8,
    increments: u32,
    values: u32,
    /// Whether commits take so long that several ops are staged meanwhile.
    has_slow_disks: bool,
    ranked: RankedClients,
}

pub fn generate(seed: u64) -> TypesScenario {
    let all = [Types::Unranked, Types::Ranked, Types::Unranked, Types::Ranked, Types::Bulk, Types::Copied];
    let types = all[(seed / 8) as usize % all.len()];
    let mut scenario = generate_moves(seed, Forms::of(seed), types, true);
    if seed % 5 == 4 {
        add_restarts(&mut scenario);
    }
    scenario
}

/// Restarts a node after most of its requests. Counters and scores then have many counter shards, as in an old cluster.
fn add_restarts(scenario: &mut TypesScenario) {
    let mut rng = Rng::with_seed(scenario.seed);
    for (pause, next) in std::mem::take(&mut scenario.moves) {
        let restart =
            if let Move::Request { node, commits: true, .. } = next { Some(Move::Restart(node)) } else { None };
        scenario.moves.push((pause, next));
        scenario.moves.extend(restart.filter(|_| rng.u8(0..4) > 0).map(|restart| (0, restart)));
    }
}

/// Generates only random moves, so that the seeds that tests have stored keep their meaning.
pub fn generate_with(seed: u64, forms: Forms, types: Types) -> TypesScenario {
    generate_moves(seed, forms, types, false)
}

fn generate_moves(seed: u64, forms: Forms, types: Types, may_race: bool) -> TypesScenario {
    let mut generator = ScenarioGenerator::new(seed, forms, types);
    let count = generator.rng.usize(16..40);
    let mut moves = Vec::with_capacity(2 * count);
    if forms == Forms::OldAtFirst(Release::V0_2) {
        generator.old_phase(&mut moves);
    }
    // The race is generated first, because the names for elements of lists run out.
    let race = if may_race { generator.race_with_a_scan() } else { Vec::new() };
    for _ in 0..count - race.len() / 2 {
        moves.push((generator.pause(), generator.any_move()));
        if let Some((_, Move::Request { node, .. })) = moves.last().filter(|_| generator.has_slow_disks) {
            moves.extend(generator.rng.bool().then_some((0, Move::NextCommit(*node))));
        }
    }
    if !race.is_empty() {
        let place = generator.rng.usize(0..moves.len());
        moves.splice(place..place, race.into_iter().map(|next| (generator.duration(100), next)));
    }
    if forms == Forms::OldAtFirst(Release::V0_3) {
        for node in 0..generator.layout.nodes {
            let place = generator.rng.usize(moves.len() / 4..moves.len());
            moves.insert(place, (0, Move::Upgrade(node)));
        }
    }
    TypesScenario { seed, layout: generator.layout, moves }
}

impl TypesScenario {
    /// Drops all moves but those at these indices, which keep their times.
    pub fn keep_only(&mut self, places: &[usize]) {
        let mut waited = 0;
        for (place, (pause, kept)) in std::mem::take(&mut self.moves).into_iter().enumerate() {
            waited += pause;
            self.moves.extend(places.contains(&place).then(|| (std::mem::take(&mut waited), kept)));
        }
    }
}

impl ScenarioGenerator {
    fn new(seed: u64, forms: Forms, types: Types) -> Self {
        use KeyUsage::{All, Counter, Hash, HashOfCounters, List, Mixed, Set, SortedSet, String};
        let mut rng = Rng::with_seed(seed ^ 0x7479_7065_7300_0000);
        let nodes = *pick(&mut rng, &[2, 3, 3, 3, 3, 4]);
        let keys = *pick(
            &mut rng,
            match types {
                Types::Unranked | Types::Ranked => &[1, 1, 1, 2],
                Types::Bulk => &[1, 1, 2, 3],
                Types::Copied => &[2, 2, 2, 3],
            },
        );
        let limit_choice = rng.usize(0..SIZE_LIMITS.len());
        let layout = Layout { nodes, keys, size_limit: SIZE_LIMITS[limit_choice], forms, ..Layout::default() };
        let usages: &[_] = match types {
            Types::Unranked => {
                &[String, Counter, Counter, Counter, Hash, HashOfCounters, HashOfCounters, Set, Mixed, Mixed]
            }
            Types::Ranked => &[SortedSet, SortedSet, List, List, All],
            Types::Bulk => &[HashOfCounters, HashOfCounters, Set, SortedSet, List, List, List, List, All],
            // All keys have the same usage, so that the commands for a key still fit its type after a copy from another key.
            Types::Copied => &[*pick(&mut rng, &[Counter, HashOfCounters, Set, SortedSet, List, List, All])],
        };
        Self {
            usages: (0..layout.keys).map(|_| *pick(&mut rng, usages)).collect(),
            names: rng.usize(2..=NAMES),
            unit: *pick(&mut rng, &[1, 1, 1_000]),
            has_ends: rng.u8(0..4) > 0,
            has_http: rng.u8(0..3) < if types == Types::Bulk { 2 } else { 1 },
            has_zeros: limit_choice >= 2,
            has_wrong_clocks: rng.u8(0..4) == 0,
            has_restores: rng.u8(0..3) == 0,
            has_transfers: rng.bool(),
            longest_pause: *pick(&mut rng, &[10_000, 10_000, 5 * MINUTE, 5 * MINUTE, 2 * DAY, 10 * DAY]),
            requests: rng.u8(40..70),
            increments: 0,
            values: 0,
            has_slow_disks: types != Types::Unranked && rng.u8(0..3) == 0,
            ranked: RankedClients::new(layout.keys),
            types,
            layout,
            rng,
        }
    }

    /// Adds moves under the earlier release, and then upgrades each node. In three of four scenarios, all ops are delivered
    /// after each move. The old data then has no conflicts, so that the rules of the data types hold for later writes.
    fn old_phase(&mut self, moves: &mut Vec<(Millis, Move)>) {
        let is_orderly = self.rng.u8(0..4) > 0;
        for _ in 0..self.rng.usize(2..8) {
            moves.push((self.pause(), self.any_move()));
            moves.extend(is_orderly.then_some((0, Move::DeliverEverywhere)));
        }
        for node in 0..self.layout.nodes {
            moves.push((0, Move::Upgrade(node)));
            if !is_orderly {
                moves.push((self.pause(), self.any_move()));
            }
        }
    }

    fn duration(&mut self, longest: Millis) -> Millis {
        self.rng.u64(0..=longest / self.unit) * self.unit
    }

    fn pause(&mut self) -> Millis {
        let longest = if self.rng.u8(0..10) == 0 { self.longest_pause } else { 1_000 };
        self.duration(longest)
    }

    fn any_move(&mut self) -> Move {
        let nodes = self.layout.nodes;
        let node = self.rng.usize(0..nodes);
        let other = other_than(node, &mut self.rng, nodes);
        if self.rng.u8(0..100) < self.requests {
            return Move::Request { node, call: self.call(), commits: self.rng.u8(0..5) > 0 && !self.has_slow_disks };
        }
        match self.rng.u8(0..32) {
            0..2 => Move::DeliverEverywhere,
            2..7 => {
                Move::Remove { node, unreachable: self.rng.bool().then_some(other), gets_ops: self.rng.u8(0..4) > 0 }
            }
            7 => Move::Restart(node),
            8..10 if self.has_transfers => Move::BeginTransfer { from: other, to: node },
            10..13 if self.has_transfers => Move::Install(node),
            13 if self.has_restores => Move::Copy(node),
            14 | 15 if self.has_restores => Move::Restore(node),
            16..20 if self.has_wrong_clocks => {
                Move::Clock(node, pick(&mut self.rng, &SKEWS_MS) * pick(&mut self.rng, &[-1, 1]))
            }
            20..23 if self.has_http => Move::ReadContext(node),
            23..25 if self.has_http && self.types == Types::Bulk => Move::ReadContext(node),
            _ => Move::Deliver { from: other, to: node, choice: self.rng.bool().then(|| self.rng.usize(0..64)) },
        }
    }

    fn ttl(&mut self) -> Millis {
        match self.rng.u8(0..6) {
            _ if !self.has_ends => FOREVER,
            0 => FOREVER,
            1 => self.unit + self.duration(self.longest_pause),
            2 | 3 => self.unit + self.duration(15_000),
            _ => self.unit + self.duration(3_000),
        }
    }

    /// Decides whether the next increment is zero. The oracle can't tell from a sum whether a zero was counted, so zeros occur
    /// only in scenarios where they always count: without expiries, HTTP and release 0.3.0.
    fn adds_zero(&mut self) -> bool {
        let is_certain = !self.has_ends && !self.has_http && self.layout.forms.first_release() != Release::V0_3;
        self.has_zeros && is_certain && self.rng.u8(0..8) == 0
    }

    fn amount(&mut self) -> i64 {
        if self.adds_zero() {
            return 0;
        }
        self.increments += 1;
        pick(&mut self.rng, &[1, 1, -1]) << (self.increments - 1)
    }

    fn value(&mut self, numbers_of_8: u8) -> Scalar {
        self.values += 1;
        match self.rng.u8(0..8) < numbers_of_8 {
            true => Scalar::Number(i64::from(self.values) << BASE_BIT),
            false => Scalar::Text(self.values),
        }
    }

    fn usage(&mut self, key: usize) -> KeyUsage {
        use KeyUsage::{Counter, HashOfCounters, List, Set, SortedSet, String};
        let usage = match self.usages[key] {
            KeyUsage::Mixed => *pick(&mut self.rng, &[String, Counter, HashOfCounters, Set]),
            KeyUsage::All => {
                *pick(&mut self.rng, &[String, Counter, HashOfCounters, Set, SortedSet, SortedSet, List, List])
            }
            usage => usage,
        };
        match usage {
            Counter if self.increments >= BASE_BIT - 2 => String,
            HashOfCounters if self.increments >= BASE_BIT - 2 => KeyUsage::Hash,
            usage => usage,
        }
    }

    fn call(&mut self) -> KeyCall {
        let key = self.rng.usize(0..self.layout.keys);
        if matches!(self.types, Types::Bulk | Types::Copied) && self.rng.u8(0..3) > 0 {
            return self.bulk_call(key);
        }
        if self.has_http && self.rng.bool() {
            let (ttl, has_context) = (self.ttl(), self.rng.bool());
            match (self.usage(key), self.rng.u8(0..8)) {
                (_, 0) => return KeyCall::Delete { key, has_context },
                (_, 1) => return KeyCall::Touch(key, ttl),
                (_, 2) | (KeyUsage::String, _) => return KeyCall::Put { key, value: self.value(5), ttl, has_context },
                (KeyUsage::Counter, choice) => return KeyCall::Add(key, self.amount(), (choice == 3).then_some(ttl)),
                _ => {}
            }
        }
        if matches!(self.usages[key], KeyUsage::String) && self.has_ends && self.rng.u8(0..5) == 0 {
            return KeyCall::SetAgain(key, self.unit + self.duration(15_000));
        }
        let count = *pick(&mut self.rng, &[1, 1, 1, 1, 2, 2, 3, 5]);
        let command = |_| {
            let key = if self.rng.u8(0..4) == 0 { self.rng.usize(0..self.layout.keys) } else { key };
            (key, self.command(key, count > 1).into())
        };
        KeyCall::Commands((0..count).map(command).collect())
    }

    fn command(&mut self, key: usize, may_read: bool) -> RedisCommand {
        let (usage, name) = (self.usage(key), self.rng.usize(0..self.names));
        let kind = if matches!(usage, KeyUsage::Set) { ValueKind::Set } else { ValueKind::Hash };
        match (usage, self.rng.u8(0..20)) {
            (_, 0) => RedisCommand::Del,
            (_, 1..5) if self.has_ends => match self.ttl() {
                FOREVER => RedisCommand::Persist,
                ttl => RedisCommand::Expire(ttl),
            },
            (_, 5 | 6) if may_read => RedisCommand::Read,
            (KeyUsage::SortedSet, _) => self.on_sorted_set(name),
            (KeyUsage::List, _) => self.on_list(key),
            (KeyUsage::String | KeyUsage::Counter, 7) => RedisCommand::GetDel,
            (KeyUsage::String, _) => self.set(2),
            (KeyUsage::Counter, 8..12) => self.set(7),
            (KeyUsage::Counter, _) => RedisCommand::IncrBy(self.amount()),
            (_, 7) if may_read => RedisCommand::Get(kind, name),
            (_, 8..12) => RedisCommand::Remove(kind, name),
            (KeyUsage::Set, _) => RedisCommand::Put(kind, name, Scalar::Member),
            (KeyUsage::Hash, _) => RedisCommand::Put(kind, name, self.value(2)),
            (_, 12 | 13) => RedisCommand::Put(kind, name, self.value(7)),
            (_, _) => RedisCommand::Raise(kind, name, self.amount()),
        }
    }

    fn set(&mut self, numbers_of_8: u8) -> RedisCommand {
        let ttl = (self.rng.u8(0..6) > 0).then(|| if self.rng.u8(0..3) == 0 { FOREVER } else { self.ttl() });
        RedisCommand::Set { value: self.value(numbers_of_8), ttl, only_if_absent: self.rng.u8(0..3) == 0 }
    }
}
