//! Mixed scenarios. Each begins as a scenario for data types, and its seed draws which other features join them.

use causeway_checker::data_types::Millis;
use fastrand::Rng;

use super::cache_commands::{CacheCommand, KEYS, any_commands};
use super::outage::{self, OutageMove};
use super::session_commands::SessionUse;
use super::sessions::{self, SessionMove};
use crate::data_types::scenario::{Forms, Layout, Move, Types, TypesScenario, generate_with};
use crate::schedule::{CacheNodes, pick};

#[derive(Clone, Debug)]
pub struct MixedScenario {
    pub(super) seed: u64,
    pub(super) layout: Layout,
    /// Whether the keys of the data types are in a database that only some nodes call a cache. All rules of the data types must
    /// still hold there.
    pub(super) has_types_in_disputed_cache: bool,
    /// `None` if the scenario has no session database.
    pub(super) session_use: Option<SessionUse>,
    /// Each move, with the milliseconds that pass before it.
    pub(super) moves: Vec<(Millis, MixedMove)>,
}

impl MixedScenario {
    pub fn steps(&self) -> usize {
        self.moves.len()
    }
}

/// A move of a mixed scenario. Each `usize` is the index of a node.
#[derive(Clone, Debug)]
pub(super) enum MixedMove {
    Cluster(Move),
    CacheRequest {
        node: usize,
        commands: Vec<CacheCommand>,
        commits: bool,
    },
    /// Two nodes exchange their ops and peer states. Each then does its background work.
    Meet(usize, usize),
    /// Ends the node's search for suspect cache values, or begins a search if none is running.
    Search(usize),
    Wipe(usize),
    /// The node loses the commits that it has not synced.
    PowerCut(usize),
    Outage(OutageMove),
    Session(SessionMove),
}

struct Features {
    types: Types,
    caches: CacheNodes,
    /// How many of four requests go to the cache.
    cache_requests: u8,
    has_uneven_limits: bool,
    has_meetings: bool,
    has_power_cuts: bool,
    /// Whether a node searches after each request that it has not committed.
    has_early_searches: bool,
    /// How many disks are replaced while another member is unreachable.
    replaced_disks: usize,
}

pub fn generate(seed: u64) -> MixedScenario {
    let mut rng = Rng::with_seed(seed ^ 0x006d_6978_6564);
    let caches = *pick(&mut rng, &[CacheNodes::None, CacheNodes::All, CacheNodes::All, CacheNodes::AllButFirst]);
    let features = Features {
        types: *pick(&mut rng, &[Types::Unranked, Types::Unranked, Types::Ranked, Types::Bulk, Types::Copied]),
        caches,
        cache_requests: if caches == CacheNodes::None { 0 } else { rng.u8(0..4) },
        has_uneven_limits: rng.bool(),
        has_meetings: rng.bool(),
        has_power_cuts: rng.bool(),
        has_early_searches: false,
        replaced_disks: rng.usize(0..4),
    };
    let mut scenario = Mixer::new(features, rng).mix(seed);
    if seed % 4 >= 2 {
        sessions::mix_in(&mut scenario, &mut Rng::with_seed(seed ^ 0x7365_7373));
        // The oracle of sessions does not allow reaping to log a user out.
        scenario.layout.has_low_disks = false;
    }
    // With a wrong clock, the oracle could not tell whether a renewal was made in time.
    let sets_clock = |(_, next): &(Millis, MixedMove)| matches!(next, MixedMove::Cluster(Move::Clock(..)));
    if seed % 2 == 1 && !scenario.moves.iter().any(sets_clock) {
        let (wait_ms, moves) = outage::generate(&mut Rng::with_seed(seed), scenario.layout);
        scenario.layout.expiry_wait_ms = wait_ms;
        scenario.moves.extend(moves);
    }
    scenario
}

/// Generates a scenario whose clients use only a cache, on which all nodes agree.
pub fn generate_invalidations(seed: u64) -> MixedScenario {
    let features = Features {
        types: Types::Unranked,
        caches: CacheNodes::All,
        cache_requests: 4,
        has_uneven_limits: false,
        has_meetings: seed % 2 == 1,
        has_power_cuts: false,
        has_early_searches: seed % 4 >= 2,
        replaced_disks: 0,
    };
    let mut scenario = Mixer::new(features, Rng::with_seed(seed)).mix(seed);
    scenario.layout.keys = 0;
    scenario
}

struct Mixer {
    features: Features,
    /// The key that half of the cache commands use.
    hot_key: usize,
    rng: Rng,
}

impl Mixer {
    fn new(features: Features, mut rng: Rng) -> Self {
        Self { features, hot_key: rng.usize(0..KEYS.len()), rng }
    }

    fn mix(mut self, seed: u64) -> MixedScenario {
        let Features { types, caches, cache_requests, has_uneven_limits, replaced_disks, .. } = self.features;
        let TypesScenario { layout, moves: plain, .. } = generate_with(seed, Forms::New, types);
        let mut moves = Vec::new();
        for (pause, next) in plain {
            let sequel = self.sequel(&next);
            moves.push((pause, self.varied(next)));
            moves.extend(sequel.map(|sequel| (0, sequel)));
        }
        for _ in (0..replaced_disks).filter(|_| layout.nodes >= 3) {
            let place = self.rng.usize(moves.len() / 4..=moves.len());
            moves.splice(place..place, self.replace_a_disk(layout.nodes).into_iter().map(|next| (100, next)));
        }
        MixedScenario {
            seed,
            layout: Layout { caches, has_uneven_limits, ..layout },
            has_types_in_disputed_cache: caches == CacheNodes::AllButFirst && cache_requests == 0,
            session_use: None,
            moves,
        }
    }

    fn varied(&mut self, next: Move) -> MixedMove {
        match next {
            Move::Request { node, commits, .. } if self.rng.u8(0..4) < self.features.cache_requests => {
                self.cache_request(node, commits)
            }
            Move::Deliver { from, to, choice: None } if self.features.has_meetings => MixedMove::Meet(from, to),
            _ => MixedMove::Cluster(next),
        }
    }

    /// May return an extra move, which follows `next` without a pause.
    fn sequel(&mut self, next: &Move) -> Option<MixedMove> {
        match *next {
            Move::Remove { node, .. } | Move::ReadContext(node) => Some(MixedMove::Search(node)),
            Move::Request { node, commits: false, .. } if self.features.has_early_searches => {
                Some(MixedMove::Search(node))
            }
            Move::Deliver { from, .. } if self.features.has_power_cuts && self.rng.u8(0..4) == 0 => {
                Some(MixedMove::PowerCut(from))
            }
            _ => None,
        }
    }

    fn cache_request(&mut self, node: usize, commits: bool) -> MixedMove {
        MixedMove::CacheRequest { node, commands: any_commands(&mut self.rng, self.hot_key), commits }
    }

    /// One node goes `unreachable`, perhaps with the last writes of a `replaced` disk. The new disk gets its data from a `third` node.
    fn replace_a_disk(&mut self, nodes: usize) -> Vec<MixedMove> {
        let mut order = Vec::from_iter(0..nodes);
        self.rng.shuffle(&mut order);
        let [replaced, unreachable, third] = [order[0], order[1], order[2]];
        let mut moves = vec![MixedMove::Meet(third, unreachable), MixedMove::Meet(replaced, unreachable)];
        moves.retain(|_| self.rng.u8(0..4) > 0);
        moves.push(if self.rng.bool() {
            MixedMove::Wipe(replaced)
        } else {
            MixedMove::Cluster(Move::Restore(replaced))
        });
        if self.rng.u8(0..3) == 0 {
            let transfer = [Move::BeginTransfer { from: third, to: replaced }, Move::Install(replaced)];
            moves.extend(transfer.map(MixedMove::Cluster));
        }
        moves.push(MixedMove::Meet(replaced, third));
        if self.features.cache_requests > 0 {
            moves.extend([unreachable, replaced].map(|node| self.cache_request(node, true)));
        }
        moves.push(MixedMove::Search(replaced));
        moves
    }
}
