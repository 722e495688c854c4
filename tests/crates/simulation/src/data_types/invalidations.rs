//! Scenarios for the rule that a delete wins in a cache. They have the deliveries and faults of the other types, but their own keys,
//! commands and oracle. Nodes write ops by themselves here, so a run finds the ops of a node by its version vector.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use causeway_checker::invalidations::{CacheOracle, CacheRequest, CacheStep, Token};
use causeway_checker::{Report, Violation};
use causeway_protocol::causality::{Dot, NodeId, WallMs};
use causeway_protocol::replica::{Effect, Input, Op, Push, RequestId, Statement, Suspects, Write};
use causeway_protocol::types::CollectionType::Hash;
use causeway_protocol::types::{
    Change, ExpiryChange, Key, KeyCause, KeyStates, Keyspace, KeyspaceError, NameRange, ShownValue, whole_number,
};
use fastrand::Rng;

use super::ports::READABLE;
use super::scenario::{Forms, Move, Types, TypesScenario, generate_with};
use super::{Judgement, SmallCluster, violation_of};
use crate::recorder::Record;
use crate::schedule::pick;

/// A string, a counter and a hash in the cache, and a string in a local database.
const KEYS: [&str; 4] = ["db1/string", "db1/counter", "db1/hash", "local"];
const COUNTER: usize = 1;
const HASH: usize = 2;
const CACHED_KEYS: usize = 3;
/// A counter has a bit for each token.
const MAX_TOKENS: Token = 62;
/// How often the nodes may have to meet until none has a clean-up left.
const LAST_ROUNDS: usize = 8;

/// The situations that must occur in these scenarios.
pub const SITUATIONS: &[&str] = &[
    "clean-up after a peer's op",
    "clean-up after a client's write",
    "clean-up after a search",
    "restart with suspects",
    "own op came back",
    "volume replaced",
];

/// Its requests only say when a node gets commands, and its removals when a node searches for suspects.
pub fn generate(seed: u64) -> TypesScenario {
    let mut scenario = generate_with(seed, Forms::New, Types::Unranked);
    scenario.layout.keys = 0;
    scenario.layout.has_cache = true;
    scenario
}

/// `only` has the indices of the moves to make.
pub fn play(scenario: &TypesScenario, only: Option<&[usize]>, traced: bool) -> (Record, Report) {
    let mut run = CacheRun::new(scenario, traced);
    let violation = violation_of(|| run.play(scenario, only));
    let checked = [("stale tokens", run.oracle.stale_tokens), ("tokens that must stay", run.oracle.kept_tokens)].into();
    (run.cluster.record, Report { violations: violation.into_iter().collect(), checked })
}

#[derive(Clone, Copy, Debug)]
enum CacheCommand {
    Set(usize),
    /// `APPEND`, `INCRBY` or `HSET`.
    Extend(usize),
    IncrementField,
    Delete(usize),
    Evict(usize),
    /// The last op of a flush. If its earlier ops have passed a key, the op has no other command.
    Flush(Option<usize>),
}

struct CacheRun {
    cluster: SmallCluster,
    oracle: CacheOracle,
    /// All ops, in the order in which nodes have made them.
    ops: Vec<Arc<Op>>,
    /// The op of each request of the oracle.
    requests: Vec<Dot>,
    /// The node that has written each token.
    writers: Vec<usize>,
    /// By node, the result of a search that its replica has not got yet.
    searches: BTreeMap<usize, (Vec<Key>, Suspects)>,
}

impl CacheRun {
    fn new(scenario: &TypesScenario, traced: bool) -> Self {
        Self {
            cluster: SmallCluster::new(scenario, traced),
            oracle: CacheOracle::default(),
            ops: Vec::new(),
            requests: Vec::new(),
            writers: Vec::new(),
            searches: BTreeMap::new(),
        }
    }

    fn play(&mut self, scenario: &TypesScenario, only: Option<&[usize]>) -> Judgement {
        let mut rng = Rng::with_seed(scenario.seed);
        let hot_key = rng.usize(0..KEYS.len());
        (0..self.cluster.nodes.len()).for_each(|node| self.hear_a_peer(node));
        for (place, (pause, next)) in scenario.moves.iter().enumerate() {
            self.cluster.time += pause;
            self.cluster.record.length += pause * 1_000;
            let commands = any_commands(&mut rng, hot_key);
            if only.is_none_or(|places| places.contains(&place)) {
                self.make(next, &commands)?;
            }
        }
        self.finish()
    }

    fn make(&mut self, next: &Move, commands: &[CacheCommand]) -> Judgement {
        if !matches!(next, Move::Request { .. }) {
            self.cluster.say(|| format!("--- {next:?}"));
        }
        match *next {
            Move::Request { node, commits, .. } => {
                self.request(node, commands);
                if commits {
                    self.cluster.commit(node)?;
                }
            }
            Move::Deliver { from, to, choice } => {
                self.deliver(from, to, choice.map_or(usize::MAX, |choice| 1 + choice % 3));
                if choice.is_none_or(|choice| choice < 48) {
                    self.cluster.commit(to)?;
                }
            }
            Move::DeliverEverywhere => self.deliver_everywhere()?,
            Move::Remove { node, .. } | Move::ReadContext(node) => self.search(node),
            Move::Install(node) => self.install(node)?,
            Move::Restart(node) | Move::Restore(node) => {
                self.oracle.disturbed.extend(matches!(next, Move::Restore(_)).then_some(node));
                self.searches.remove(&node);
                self.cluster.make(next)?;
                let has_suspects = !self.cluster.nodes[node].replica.view().suspects.is_empty();
                self.cluster.record.coverage.count_if(has_suspects, "restart with suspects");
                self.hear_a_peer(node);
            }
            _ => self.cluster.make(next)?,
        }
        Ok(())
    }

    /// Gives a node an input and all the deferred work that follows. Returns how many ops the node has made.
    fn feed(&mut self, node: usize, input: Input) -> usize {
        let member = &mut self.cluster.nodes[node];
        let staged = member.staged.len();
        for effect in member.feed(input, self.cluster.time) {
            assert!(!matches!(effect, Effect::Written { outcome: Err(_), .. }), "the write is valid, but {effect:?}");
        }
        while member.replica.has_deferred_work() {
            member.feed(Input::Resume, self.cluster.time);
        }
        let known = self.ops.len();
        for append in &member.staged[staged..] {
            if self.ops.iter().all(|op| op.dot != append.op.dot) {
                self.cluster.record.say(0, || format!("node{node} makes {:?}", append.op));
                self.ops.push(append.op.clone());
            }
        }
        self.ops.len() - known
    }

    fn has_staged(&self, node: usize, op: Dot) -> bool {
        let replica = &self.cluster.nodes[node].replica;
        replica.view().ancestry.covers(&replica.checkpoint().vector, op)
    }

    /// Returns the numbers of the requests that a node has staged.
    fn requests_at(&self, node: usize) -> BTreeSet<usize> {
        (0..self.requests.len()).filter(|number| self.has_staged(node, self.requests[*number])).collect()
    }

    /// A node marks no delete until it has heard that a peer has the cache, too.
    fn hear_a_peer(&mut self, node: usize) {
        self.deliver((node + 1) % self.cluster.nodes.len(), node, 0);
    }

    /// Pushes the first ops that the receiver lacks.
    fn deliver(&mut self, from: usize, to: usize, most: usize) {
        let sender = &self.cluster.nodes[from];
        let lacked = self.ops.iter().filter(|op| sender.volume.has_op(op.dot) && !self.has_staged(to, op.dot));
        let ops = Vec::from_iter(lacked.take(most).cloned());
        let (order, _) = sender.pushes[sender.link_to(to).0].clone().expect("a replica sends digests at its start");
        let statement = Statement { clock: None, vector: sender.volume.vector(), ..order.push.sender };
        let has_own_op = ops.iter().any(|op| op.dot.origin.node == NodeId(to as u32));
        let push = Push { ops, sender: statement, echo: None, ..order.push };
        let made = self.feed(to, Input::Push { request: RequestId(0), push });
        self.cluster.record.coverage.count_if(has_own_op, "own op came back");
        self.cluster.record.coverage.count_if(made > 0, "clean-up after a peer's op");
    }

    fn deliver_everywhere(&mut self) -> Judgement {
        let nodes = self.cluster.nodes.len();
        for (from, to) in (1..nodes).map(|node| (node, 0)).chain((1..nodes).map(|node| (0, node))) {
            self.cluster.commit(from)?;
            self.deliver(from, to, usize::MAX);
            self.cluster.commit(to)?;
        }
        Ok(())
    }

    fn install(&mut self, node: usize) -> Judgement {
        if self.cluster.nodes[node].incoming.is_none() {
            self.cluster.begin_transfer((node + 1) % self.cluster.nodes.len(), node);
        }
        self.cluster.commit(node)?;
        let member = &mut self.cluster.nodes[node];
        let (builder, _) = member.incoming.take().expect("it has just begun");
        let installed = member.volume.install(builder);
        self.oracle.disturbed.insert(node);
        self.feed(node, Input::Installed(installed.into()));
        Ok(())
    }

    /// Ends the search that a node has begun, or else begins one.
    fn search(&mut self, node: usize) {
        if let Some((keys, suspects)) = self.searches.remove(&node) {
            let made = self.feed(node, Input::FoundSuspects(keys));
            self.cluster.record.coverage.count_if(made > 0, "clean-up after a search");
            self.feed(node, Input::Searched(suspects));
            return;
        }
        let member = &self.cluster.nodes[node];
        let view = member.replica.view();
        let Some(search) = view.suspect_search(NodeId(node as u32)) else { return };
        let is_found = |key: &&str| {
            search.finds(key, &member.volume.siblings(key).expect(READABLE), &member.volume).expect(READABLE)
        };
        let keys = KEYS[..CACHED_KEYS].iter().copied().filter(is_found).map(Key::from).collect();
        self.searches.insert(node, (keys, view.suspects.clone()));
    }

    fn request(&mut self, node: usize, commands: &[CacheCommand]) {
        if self.writers.len() + commands.len() > MAX_TOKENS as usize {
            return;
        }
        let past = self.requests_at(node);
        self.cluster.say(|| format!("--- node{node} has the requests {past:?}, and gets {commands:?}"));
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
            return;
        }
        let number = self.ops.len();
        let made = self.feed(node, Input::Write { request: RequestId(0), write: Write::new(entries) });
        self.cluster.record.coverage.count_if(made > 1, "clean-up after a client's write");
        self.requests.push(self.ops[number].dot);
        self.oracle.requests.push(CacheRequest { node, steps, past });
    }

    fn finish(&mut self) -> Judgement {
        self.cluster.say(|| "--- everything is healed".to_owned());
        let nodes = self.cluster.nodes.len();
        for _ in 0..LAST_ROUNDS {
            (0..nodes).for_each(|node| self.search(node));
            self.deliver_everywhere()?;
        }
        let kept = self.requests_at(0);
        for node in 0..nodes {
            let member = &self.cluster.nodes[node];
            if member.volume.vector() != self.cluster.nodes[0].volume.vector()
                || !member.replica.view().suspects.is_empty()
            {
                let message = format!("node{node} has not come to rest");
                return Err(Violation { property: "clean-ups-end", events: Vec::new(), message });
            }
            for (number, key) in KEYS.into_iter().enumerate() {
                self.oracle.judge(number, number < CACHED_KEYS, &kept, &tokens(&member.volume, key))?;
            }
        }
        Ok(())
    }
}

fn any_commands(rng: &mut Rng, hot_key: usize) -> Vec<CacheCommand> {
    let mut commands = Vec::new();
    for _ in 0..*pick(rng, &[1, 1, 1, 2]) {
        let key = if rng.bool() { hot_key } else { rng.usize(0..KEYS.len()) };
        commands.push(match (rng.u8(0..24), key) {
            (0..3, _) => CacheCommand::Delete(key),
            (3 | 4, ..CACHED_KEYS) => return vec![CacheCommand::Evict(key)],
            (5, _) if rng.bool() => return vec![CacheCommand::Flush(Some(key))],
            (5, _) => CacheCommand::Flush(None),
            (6..14, HASH) => CacheCommand::IncrementField,
            (14.., _) | (_, COUNTER) => CacheCommand::Extend(key),
            _ => CacheCommand::Set(key),
        });
    }
    commands
}

/// Returns what the oracle must know of the command. A string has a byte for each token.
fn execute(
    keys: &mut Keyspace<'_>,
    command: CacheCommand,
    token: Token,
) -> Result<Vec<(usize, CacheStep)>, KeyspaceError> {
    let byte = [b'A' + token as u8];
    let (key, step) = match command {
        CacheCommand::Set(key) => {
            keys.set(KEYS[key], &byte, ExpiryChange::UNLIMITED)?;
            (key, CacheStep::Overwrite(token))
        }
        CacheCommand::Extend(COUNTER) => {
            keys.add(KEYS[COUNTER], keys.string(KEYS[COUNTER])?, 1 << token)?;
            (COUNTER, CacheStep::Extend(token))
        }
        CacheCommand::Extend(HASH) => {
            keys.put_element(KEYS[HASH], Hash, &byte, (1_u64 << token).to_string().as_bytes())?;
            (HASH, CacheStep::Extend(token))
        }
        CacheCommand::IncrementField => {
            keys.add_to_field(KEYS[HASH], b"sum", 1 << token)?;
            (HASH, CacheStep::Extend(token))
        }
        CacheCommand::Extend(key) => {
            let old = keys.string(KEYS[key])?;
            let bytes = [old.as_ref().map(|item| item.value.bytes()).unwrap_or_default(), byte[..].into()].concat();
            keys.set_cause(Some(KeyCause::Append));
            keys.update(KEYS[key], old.as_ref(), &bytes)?;
            keys.set_cause(None);
            // It replaces the concurrent strings, too.
            (key, CacheStep::Overwrite(token))
        }
        CacheCommand::Delete(key) => keys.invalidate(KEYS[key]).map(|_| (key, CacheStep::Delete))?,
        CacheCommand::Evict(key) => (key, CacheStep::Evict),
        CacheCommand::Flush(passed) => {
            let deleted = (0..CACHED_KEYS).filter(|key| Some(*key) != passed);
            deleted.clone().try_for_each(|key| keys.delete(KEYS[key]).map(drop))?;
            keys.invalidate_database(1)?;
            let late = passed.filter(|key| *key < CACHED_KEYS).map(|key| (key, CacheStep::LateFlush));
            return Ok(deleted.map(|key| (key, CacheStep::Delete)).chain(late).collect());
        }
    };
    Ok(vec![(key, step)])
}

fn tokens_of_sum(sum: i128) -> BTreeSet<Token> {
    assert!((0..1 << MAX_TOKENS).contains(&sum), "no increments make the sum {sum}");
    (0..MAX_TOKENS).filter(|token| sum >> token & 1 == 1).collect()
}

fn tokens_of_value(value: &ShownValue) -> BTreeSet<Token> {
    match value {
        ShownValue::Counter(sum) => tokens_of_sum(*sum),
        string => string.bytes().iter().map(|byte| Token::from(byte - b'A')).collect(),
    }
}

/// Returns the tokens in all concurrent values of a key.
fn tokens(records: &dyn KeyStates, key: &str) -> BTreeSet<Token> {
    let mut tokens = BTreeSet::new();
    for sibling in records.siblings(key).expect(READABLE).show(WallMs(0)).iter() {
        let ShownValue::Collection(hash) = &sibling.value else {
            tokens.extend(tokens_of_value(&sibling.value));
            continue;
        };
        for field in hash.elements(key, records, &NameRange::of(Hash)) {
            let sum = whole_number(&field.expect(READABLE).value).expect("each field is a number");
            tokens.extend(tokens_of_sum(sum.into()));
        }
    }
    tokens
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data_types::scenario::Layout;

    #[test]
    fn search_during_the_commit_of_a_flush_spares_a_later_hash() -> Judgement {
        let layout = Layout { nodes: 2, keys: 0, size_limit: 2, forms: Forms::New, has_cache: true };
        let mut run = CacheRun::new(&TypesScenario { seed: 0, layout, moves: Vec::new() }, false);
        (0..2).for_each(|node| run.hear_a_peer(node));
        run.request(1, &[CacheCommand::Extend(HASH)]);
        run.cluster.commit(1)?;
        run.install(0)?;
        run.request(1, &[CacheCommand::Flush(None)]);
        run.cluster.commit(1)?;
        run.deliver(1, 0, usize::MAX);
        run.search(0);
        run.request(1, &[CacheCommand::Extend(HASH)]);
        run.deliver_everywhere()?;
        run.finish()
    }
}
