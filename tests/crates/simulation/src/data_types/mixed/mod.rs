//! Plays scenarios that mix the data types with a cache, with [`sessions`], with settings that differ between nodes, and with lost disks.
//!
//! The keys of the data types keep their oracle, which judges each state. The cache has keys and an oracle of its own, which judges
//! what stays when all nodes have met. So has the [`outage`] with which some scenarios end.

mod cache_commands;
mod outage;
mod scenario;
mod session_commands;
mod session_openings;
mod sessions;

use std::collections::{BTreeMap, BTreeSet};

use cache_commands::{CACHED_KEYS, COUNTER, CacheCommand, HASH, KEYS, MAX_TOKENS, execute, tokens, tokens_of_value};
use causeway_checker::invalidations::{CacheOracle, CacheRequest, Token};
use causeway_checker::renewals::RenewalOracle;
use causeway_checker::{Report, Violation};
use causeway_protocol::causality::NodeId;
use causeway_protocol::replica::{Input, RequestId, Suspects, Write};
use causeway_protocol::types::key_name::database_of;
use causeway_protocol::types::{Change, Key, KeyCause};
use outage::RenewedKey;
use scenario::MixedMove;
pub use scenario::{MixedScenario, generate, generate_invalidations};
pub use sessions::SITUATIONS as SESSION_SITUATIONS;
use sessions::{SessionMove, SessionRun};

use super::ports::READABLE;
use super::scenario::{Move, TypesScenario};
use super::{Judgement, SmallCluster, violation_of};
use crate::recorder::Record;
use crate::schedule::CacheNodes;

/// The most rounds of exchanges that the nodes may need to finish their searches for suspect cache values. A search takes two
/// rounds. A node may have to search again when the first clean-up op of a peer voids that peer's report of its caches.
const LAST_ROUNDS: usize = 16;

/// The situations that must occur in scenarios with a cache.
pub const CACHE_SITUATIONS: &[&str] = &[
    "clean-up after a peer's op",
    "clean-up after a client's write",
    "clean-up after a search",
    "restart with suspects",
    "own op came back",
    "volume replaced",
];

/// The further situations that must occur in mixed scenarios.
pub const SITUATIONS: &[&str] = &[
    "all unsynced commits lost",
    "spent tombstone removed",
    "states with conflicts merged",
    "double pop",
    "renewal outlives an outage",
    "renewal lost on a low disk",
];

/// Plays a scenario until its first violation. `only` has the indices of the moves to play; without it, all are played.
pub fn play(scenario: &MixedScenario, only: Option<&[usize]>, traced: bool) -> (Record, Report) {
    let mut run = MixedRun::new(scenario, traced);
    let violation = violation_of(|| run.play(scenario, only));
    let of_sessions = || run.sessions.iter().flat_map(|sessions| &sessions.oracles);
    let checked = [
        ("states, by all rules", run.cluster.oracles.iter().map(|oracle| oracle.exact_states).sum()),
        ("stale tokens", run.oracle.stale_tokens),
        ("tokens that must stay", run.oracle.kept_tokens),
        ("reads after log-outs", of_sessions().map(|oracle| oracle.reads_after_log_outs).sum()),
        ("sessions that must stay", of_sessions().map(|oracle| oracle.needed_values).sum()),
    ];
    (run.cluster.record, Report { violations: violation.into_iter().collect(), checked: checked.into() })
}

struct MixedRun {
    cluster: SmallCluster,
    oracle: CacheOracle,
    /// For each request of the oracle, the number of its op.
    requests: Vec<usize>,
    /// The node that has written each token.
    writers: Vec<usize>,
    /// By node, the result of a search that its replica has not got yet.
    searches: BTreeMap<usize, (Vec<Key>, Suspects)>,
    renewals: RenewalOracle,
    renewed: Vec<RenewedKey>,
    sessions: Option<SessionRun>,
}

impl MixedRun {
    fn new(scenario: &MixedScenario, traced: bool) -> Self {
        let MixedScenario { seed, layout, .. } = *scenario;
        let mut cluster = SmallCluster::new(&TypesScenario { seed, layout, moves: Vec::new() }, traced);
        if scenario.has_types_in_disputed_cache {
            cluster.keys.iter_mut().for_each(|key| *key = format!("db1/{key}").into());
        }
        cluster.spared_keys = &sessions::TWINS;
        let disputing_node = (layout.caches == CacheNodes::AllButFirst).then_some(0);
        let oracle = CacheOracle { disputing_node, ..CacheOracle::default() };
        let renewals = RenewalOracle { wait_ms: layout.expiry_wait_ms, periods: Vec::new() };
        Self {
            cluster,
            oracle,
            requests: Vec::new(),
            writers: Vec::new(),
            searches: BTreeMap::new(),
            renewals,
            renewed: Vec::new(),
            sessions: scenario.session_use.map(SessionRun::new),
        }
    }

    fn play(&mut self, scenario: &MixedScenario, only: Option<&[usize]>) -> Judgement {
        self.cluster.say(|| format!("{:?}", scenario.layout));
        self.hear_everywhere()?;
        for (place, (pause, next)) in scenario.moves.iter().enumerate() {
            self.cluster.time += pause;
            self.cluster.record.length += pause * 1_000;
            if only.is_none_or(|places| places.contains(&place)) {
                self.make(next)?;
                self.judge_sessions()?;
            }
        }
        self.judge_cache()?;
        self.judge_sessions()?;
        self.delete_keys()?;
        self.cluster.finish()
    }

    fn make(&mut self, next: &MixedMove) -> Judgement {
        if !matches!(next, MixedMove::Cluster(_)) {
            self.cluster.record.events += 1;
            self.cluster.say(|| format!("--- {next:?}"));
        }
        match *next {
            MixedMove::Cluster(ref next) => self.make_in_cluster(next),
            MixedMove::CacheRequest { node, ref commands, commits } => {
                self.request(node, commands)?;
                if commits { self.cluster.commit(node) } else { Ok(()) }
            }
            MixedMove::Meet(one, other) => {
                self.cluster.meet(one, other)?;
                self.search(one)?;
                self.search(other)
            }
            MixedMove::Outage(ref next) => self.make_in_outage(next),
            MixedMove::Session(ref next) => self.make_for_sessions(next),
            MixedMove::Search(node) => self.search(node),
            MixedMove::Wipe(node) => {
                // A wipe restores an empty volume. The real copy is kept: a later move may restore it, and bring back ops that
                // no other node has.
                let copy = std::mem::take(&mut self.cluster.nodes[node].copy);
                self.make_in_cluster(&Move::Restore(node))?;
                self.cluster.nodes[node].copy = copy;
                Ok(())
            }
            MixedMove::PowerCut(node) => {
                let member = &mut self.cluster.nodes[node];
                if let Some(synced) = member.synced.take() {
                    (member.volume, member.durable) = synced;
                    self.oracle.disturbed.insert(node);
                    self.cluster.record.coverage.count("all unsynced commits lost");
                }
                self.make_in_cluster(&Move::Restart(node))
            }
        }
    }

    fn make_in_cluster(&mut self, next: &Move) -> Judgement {
        self.cluster.make(next)?;
        if let Move::Install(node) | Move::Restore(node) = *next {
            self.oracle.disturbed.insert(node);
        }
        if let Move::Restart(node) | Move::Restore(node) = *next {
            self.searches.remove(&node);
            let has_suspects = !self.cluster.nodes[node].replica.view().suspects.is_empty();
            self.cluster.record.coverage.count_if(has_suspects, "restart with suspects");
        }
        Ok(())
    }

    fn make_for_sessions(&mut self, next: &SessionMove) -> Judgement {
        let sessions = self.sessions.as_mut().expect("a scenario with such a move has sessions");
        match *next {
            SessionMove::Request { node, key, request, commits } => {
                sessions.request(&mut self.cluster, node, key, request)?;
                if commits { self.cluster.commit(node) } else { Ok(()) }
            }
            SessionMove::ToggleSetting(node) => {
                sessions.toggle_setting(&mut self.cluster, node);
                self.make_in_cluster(&Move::Restart(node))
            }
        }
    }

    fn judge_sessions(&mut self) -> Judgement {
        self.sessions.as_mut().map_or(Ok(()), |sessions| sessions.judge(&mut self.cluster))
    }

    fn hear_everywhere(&mut self) -> Judgement {
        (0..self.cluster.nodes.len()).try_for_each(|node| self.cluster.hear_peers(node, None, false))
    }

    /// Gives a node an input. Returns how many ops the node has made.
    fn feed(&mut self, node: usize, input: Input) -> Result<usize, Violation> {
        let known = self.cluster.ops.len();
        self.cluster.receive(node, input)?;
        Ok(self.cluster.ops.len() - known)
    }

    /// Returns the numbers of the requests that a node has staged.
    fn requests_at(&self, node: usize) -> BTreeSet<usize> {
        let held = self.cluster.nodes[node].held;
        (0..self.requests.len()).filter(|number| held >> self.requests[*number] & 1 == 1).collect()
    }

    fn search(&mut self, node: usize) -> Judgement {
        if let Some((keys, suspects)) = self.searches.remove(&node) {
            let made = self.feed(node, Input::FoundSuspects(keys))?;
            self.cluster.record.coverage.count_if(made > 0, "clean-up after a search");
            return self.cluster.receive(node, Input::Searched(suspects));
        }
        let member = &self.cluster.nodes[node];
        let view = member.replica.view();
        let Some(search) = view.suspect_search(NodeId(node as u32)) else { return Ok(()) };
        let found = member.volume.states().filter(|(key, siblings)| {
            search.databases().any(|database| database == database_of(key))
                && search.finds(key, siblings, &member.volume).expect(READABLE)
        });
        self.searches.insert(node, (found.map(|(key, _)| key.clone()).collect(), view.suspects.clone()));
        Ok(())
    }

    fn request(&mut self, node: usize, commands: &[CacheCommand]) -> Judgement {
        if self.writers.len() + commands.len() > MAX_TOKENS as usize {
            return Ok(());
        }
        let past = self.requests_at(node);
        self.cluster.say(|| format!("node{node} has the requests {past:?}"));
        self.cluster.record.requests += 1;
        let Self { cluster, oracle, writers, .. } = self;
        let mut steps = Vec::new();
        let entries = cluster.nodes[node].transact(cluster.time, |mut keys| {
            for command in commands {
                if let CacheCommand::Extend(key) = *command
                    && ![COUNTER, HASH].contains(&key)
                {
                    let old = keys.string(KEYS[key])?.map(|item| tokens_of_value(&item.value)).unwrap_or_default();
                    oracle.copied.extend(old.into_iter().filter(|token| writers[*token as usize] != node));
                }
                steps.extend(execute(&mut keys, *command, writers.len() as Token)?);
                writers.push(node);
            }
            keys.into_changes()
        });
        let mut entries = entries.expect("the commands are valid and small");
        if let [CacheCommand::Evict(key)] = *commands {
            entries = vec![(KEYS[key].into(), Change::Caused(KeyCause::Evict, Change::Delete.into()))];
        }
        if entries.is_empty() {
            return Ok(());
        }
        self.requests.push(self.cluster.ops.len());
        self.oracle.requests.push(CacheRequest { node, steps, past });
        self.write(node, entries)
    }

    fn write(&mut self, node: usize, entries: Vec<(Key, Change)>) -> Judgement {
        let write = Write { may_skip_sync: true, ..Write::new(entries) };
        let made = self.feed(node, Input::Write { request: RequestId(0), write })?;
        assert!(made > 0, "the write is valid, and has no context that could defer it");
        self.cluster.record.coverage.count_if(made > 1, "clean-up after a client's write");
        Ok(())
    }

    /// Lets all nodes meet until they have come to rest, and judges the keys of the cache's clients.
    fn judge_cache(&mut self) -> Judgement {
        self.cluster.say(|| "--- all nodes meet".to_owned());
        self.come_to_rest()?;
        let kept = self.requests_at(0);
        for member in &self.cluster.nodes {
            for (number, key) in KEYS.into_iter().enumerate() {
                self.oracle.judge(number, number < CACHED_KEYS, &kept, &tokens(&member.volume, key))?;
            }
        }
        Ok(())
    }

    fn come_to_rest(&mut self) -> Judgement {
        let nodes = 0..self.cluster.nodes.len();
        for _ in 0..LAST_ROUNDS {
            self.cluster.deliver_everywhere()?;
            self.hear_everywhere()?;
            // If the nodes disagree about the cache, they never clean up their suspect values, so the run does not wait for that.
            let is_clean = |node: usize| self.cluster.nodes[node].replica.view().suspects.is_empty();
            let may_rest =
                self.searches.is_empty() && (self.oracle.disputing_node.is_some() || nodes.clone().all(is_clean));
            nodes.clone().try_for_each(|node| self.search(node))?;
            if may_rest && self.searches.is_empty() {
                return Ok(());
            }
        }
        let message = "the nodes have not come to rest".to_owned();
        Err(Violation { property: "clean-ups-end", events: Vec::new(), message })
    }

    /// Deletes the keys of the cache's clients and the lasting sessions, so that the nodes must end without records.
    fn delete_keys(&mut self) -> Judgement {
        let mut deletes = Vec::from(KEYS.map(|key| (key.into(), Change::Delete)));
        if self.sessions.is_some() {
            deletes.extend(sessions::last_deletes(&self.cluster.nodes[0].volume));
        }
        self.cluster.spared_keys = &[];
        self.write(0, deletes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data_types::scenario::Layout;

    fn request(node: usize, commands: &[CacheCommand]) -> MixedMove {
        MixedMove::CacheRequest { node, commands: commands.into(), commits: true }
    }

    /// Plays the moves in a cache, and panics at a violation.
    fn play_in_cache(nodes: usize, moves: impl IntoIterator<Item = MixedMove>) {
        let layout = Layout { nodes, keys: 0, caches: CacheNodes::All, ..Layout::default() };
        let moves = moves.into_iter().map(|next| (100, next)).collect();
        let scenario = MixedScenario { seed: 0, layout, has_types_in_disputed_cache: false, session_use: None, moves };
        let (_, report) = play(&scenario, None, false);
        assert!(report.violations.is_empty(), "{:?}", report.violations);
    }

    #[test]
    fn search_during_the_commit_of_a_flush_spares_a_later_hash() {
        let moves = [
            request(1, &[CacheCommand::Extend(HASH)]),
            MixedMove::Cluster(Move::Remove { node: 0, unreachable: None, gets_ops: false }),
            MixedMove::Cluster(Move::Install(0)),
            request(1, &[CacheCommand::Flush(None)]),
            MixedMove::Cluster(Move::BeginDelivery { from: 1, to: 0 }),
            MixedMove::Search(0),
            request(1, &[CacheCommand::Extend(HASH)]),
        ];
        play_in_cache(2, moves);
    }

    #[test]
    fn increment_of_a_field_stays_if_its_old_tombstone_is_removed_meanwhile() {
        let moves = [
            request(2, &[CacheCommand::IncrementField]),
            MixedMove::Meet(0, 2),
            request(0, &[CacheCommand::Flush(None)]),
            MixedMove::Meet(2, 0),
            request(2, &[CacheCommand::Flush(None)]),
            request(2, &[CacheCommand::Extend(HASH)]),
            MixedMove::Meet(1, 0),
            request(2, &[CacheCommand::Flush(None), CacheCommand::IncrementField]),
        ];
        play_in_cache(3, moves);
    }
}
