//! Two keys of a session database. Each request also goes to a *reference key* (see `TWINS`), in the same op.
//! The reference keys are in an active-active database, and no node reaps their garbage.
//! Besides those of the [oracle](SessionOracle), these properties hold:
//!
//! | property | what holds |
//! |---|---|
//! | `as-redis` | Without concurrent ops, a session shows the same as its reference key. |
//! | `no-log-out` | So it does if no client deletes it, and all requests go to nodes that show it. |
//! | `sessions-converge` | Nodes with the same ops have the same siblings and creation dots. |
//! | `no-leftover-births` | A sibling names each creation dot, unless a node has lacked the setting. |

use std::collections::BTreeMap;

use causeway_checker::Violation;
use causeway_checker::data_types::{FOREVER, OpMask, RedisCommand};
use causeway_checker::invalidations::Token;
use causeway_checker::sessions::{SessionChange, SessionOracle};
use causeway_protocol::causality::WallMs;
use causeway_protocol::replica::Replaces;
use causeway_protocol::types::{Change, Key, KeyStates, Keyspace, NameRange, Siblings};
use fastrand::Rng;

use super::cache_commands::MAX_TOKENS;
use super::scenario::{MixedMove, MixedScenario};
use super::session_commands::{HttpWrite, SessionRequest, SessionUse, has_value, rename, tokens};
use super::session_openings;
use crate::data_types::clients::Submission;
use crate::data_types::ports::{self, READABLE};
use crate::data_types::scenario::Move;
use crate::data_types::{Judgement, SmallCluster, located};
use crate::schedule::pick;

const KEYS: [&str; 2] = ["db3/one", "db3/two"];
pub(super) const TWINS: [&str; 2] = ["twin/one", "twin/two"];

pub const SITUATIONS: &[&str] = &[
    "session ended",
    "ended session written again",
    "ended session removed",
    "expired session removed",
    "session deleted in bulk",
    "write without a birth",
];

#[derive(Clone, Debug)]
pub(super) enum SessionMove {
    Request {
        node: usize,
        key: usize,
        request: SessionRequest,
        commits: bool,
    },
    /// The node restarts with the setting if it lacked it, and otherwise without.
    ToggleSetting(usize),
}

/// Turns most requests of a scenario into requests for sessions.
pub(super) fn mix_in(scenario: &mut MixedScenario, rng: &mut Rng) {
    let renewals = SessionUse::Renewals(*pick(rng, &[10_000, 3_600_000, 86_400_000]));
    let usage = *pick(rng, &[SessionUse::All, SessionUse::All, SessionUse::NoExpiry, SessionUse::NoLoss, renewals]);
    let hashes = rng.u8(0..=4);
    let has_toggles = rng.u8(0..6) == 0;
    scenario.layout.has_sessions = true;
    scenario.session_use = Some(usage);
    for (_, next) in &mut scenario.moves {
        match *next {
            MixedMove::Cluster(Move::Request { node, commits, .. }) | MixedMove::CacheRequest { node, commits, .. }
                if rng.u8(0..4) > 0 =>
            {
                let key = usize::from(rng.u8(0..8) == 0);
                let request = usage.any_request(rng, hashes);
                *next = MixedMove::Session(SessionMove::Request { node, key, request, commits });
            }
            MixedMove::Cluster(Move::Restart(node)) if has_toggles => {
                *next = MixedMove::Session(SessionMove::ToggleSetting(node));
            }
            _ => {}
        }
    }
    if usage == renewals {
        // A wrong clock lets a session expire early, and a disk can be lost with the only copy of a renewal.
        let may_lose = |next: &MixedMove| {
            matches!(next, MixedMove::Wipe(_) | MixedMove::Cluster(Move::Clock(..) | Move::Restore(_)))
        };
        scenario.moves.retain(|(_, next)| !may_lose(next));
    }
    if rng.u8(0..8) == 0 {
        scenario.moves.splice(0..0, session_openings::generate(rng, usage, scenario.layout.nodes));
    }
}

pub(super) struct SessionRun {
    usage: SessionUse,
    pub(super) oracles: [SessionOracle; 2],
    next_token: Token,
    /// How many ops of the cluster the oracles have got.
    recorded_ops: usize,
    /// For each node, the ops with which it was last judged.
    judged: BTreeMap<usize, OpMask>,
    has_toggled: bool,
    has_begun: [bool; 2],
    /// Whether a delete with a context has taken more from a session than from its reference key.
    may_differ: [bool; 2],
}

impl SessionRun {
    pub(super) fn new(usage: SessionUse) -> Self {
        Self {
            usage,
            oracles: Default::default(),
            next_token: 0,
            recorded_ops: 0,
            judged: BTreeMap::new(),
            has_toggled: false,
            has_begun: [false; 2],
            may_differ: [false; 2],
        }
    }

    /// Makes a request, unless the scenario's kind of use forbids it at this node.
    pub(super) fn request(
        &mut self,
        cluster: &mut SmallCluster,
        node: usize,
        key: usize,
        request: SessionRequest,
    ) -> Judgement {
        cluster.finish_deferred(node)?;
        self.record_deletes(cluster);
        let member = &mut cluster.nodes[node];
        let is_shown = member.transact(cluster.time, |keys| has_value(&keys, KEYS[key]));
        let is_late = matches!(self.usage, SessionUse::Renewals(_)) && self.has_begun[key] && !is_shown;
        if self.next_token == MAX_TOKENS || is_late {
            return Ok(());
        }
        let token = self.next_token;
        let past = member.held;
        let protects = !member.replica.view().confirmed_sessions.is_empty();
        let (mut changes, was_ended) = member.with_staged(cluster.time, |records, now| {
            let unchanged =
                |key| SessionChange { past, read: tokens(records, key, now), protects, ..Default::default() };
            (KEYS.map(unchanged), records.siblings(KEYS[key]).expect(READABLE).is_ended())
        });
        let submission = match request {
            SessionRequest::Http { write, has_context } => {
                let context = cluster.context.clone().filter(|(_, seen)| has_context && seen & !member.durable == 0);
                let deletes = write == HttpWrite::Delete;
                self.may_differ[key] |= deletes && context.is_some();
                let written = (!deletes).then_some(token);
                changes[key] = SessionChange { deletes, written, protects: false, ..changes[key].clone() };
                let entries = [KEYS[key], TWINS[key]].map(|name| (name.into(), write.change(token))).into();
                let replaces = context.map_or(Replaces::Held, |(context, _)| Replaces::Seen(context));
                Submission { entries, replaces, requests: Vec::new() }
            }
            _ => {
                let entries = member.transact(cluster.time, |mut keys| {
                    execute(&mut keys, TWINS, key, request, token, &mut changes.clone());
                    execute(&mut keys, KEYS, key, request, token, &mut changes);
                    keys.into_changes().expect("the commands are valid and small")
                });
                Submission { entries, replaces: Replaces::Held, requests: Vec::new() }
            }
        };
        cluster.record.requests += 1;
        cluster.submit(node, submission)?;
        if cluster.ops.len() == self.recorded_ops {
            return Ok(());
        }
        let is_written = changes[key].written.is_some();
        cluster.record.coverage.count_if(is_written && was_ended, "ended session written again");
        cluster.record.coverage.count_if(is_written && !protects, "write without a birth");
        self.has_begun[key] |= is_written;
        self.next_token += 1;
        for (index, change) in changes.into_iter().enumerate() {
            if index == key || matches!(request, SessionRequest::Rename) {
                self.oracles[index].record(self.recorded_ops, change);
            }
        }
        self.recorded_ops += 1;
        Ok(())
    }

    pub(super) fn toggle_setting(&mut self, cluster: &mut SmallCluster, node: usize) {
        self.has_toggled = true;
        cluster.nodes[node].has_sessions ^= true;
    }

    /// Gives the oracles the ops that no request for a session has made.
    fn record_deletes(&mut self, cluster: &mut SmallCluster) {
        for (number, (op, past)) in cluster.ops.iter().enumerate().skip(self.recorded_ops) {
            for entry in op.entries.iter().filter(|entry| !entry.removes_only_tombstones()) {
                let Some(key) = KEYS.iter().position(|key| **key == *entry.key) else { continue };
                self.oracles[key].record(number, SessionChange { past: *past, deletes: true, ..Default::default() });
                let coverage = &mut cluster.record.coverage;
                coverage.count(if entry.ends_creation_dots() {
                    "expired session removed"
                } else {
                    "ended session removed"
                });
                coverage.count_if(!entry.bulk_deletes.is_empty(), "session deleted in bulk");
            }
        }
        self.recorded_ops = cluster.ops.len();
    }

    /// Judges each node whose volume has changed.
    pub(super) fn judge(&mut self, cluster: &mut SmallCluster) -> Judgement {
        self.record_deletes(cluster);
        for node in 0..cluster.nodes.len() {
            let ops = cluster.nodes[node].durable;
            if self.judged.insert(node, ops) == Some(ops) {
                continue;
            }
            for (key, name) in KEYS.into_iter().enumerate() {
                let volume = &cluster.nodes[node].volume;
                let record = volume.siblings(name).expect(READABLE);
                cluster.record.say(cluster.record.length, || {
                    format!("node{node}, {name}: {:?} {}", record.creation_dots, ports::describe(volume, name))
                });
                cluster.record.coverage.count_if(record.is_ended(), "session ended");
                self.judge_values(cluster, node, key)
                    .and_then(|()| self.judge_records(cluster, node, name))
                    .map_err(|violation| located(violation, node, name))?;
            }
        }
        Ok(())
    }

    fn judge_values(&mut self, cluster: &SmallCluster, node: usize, key: usize) -> Judgement {
        let volume = &cluster.nodes[node].volume;
        let ops = cluster.nodes[node].durable;
        let oracle = &mut self.oracles[key];
        // A node without the setting names no creation dots, so its writes continue a session without protection.
        if !self.has_toggled {
            let shown = tokens(volume, KEYS[key], WallMs(0));
            oracle.judge_log_outs(ops, &shown)?;
            if self.usage == SessionUse::NoExpiry {
                oracle.judge_last_writes(ops, &shown)?;
            }
        }
        let has_true_clocks = !cluster.durable.is_empty();
        let property = match self.usage {
            SessionUse::NoLoss => "no-log-out",
            SessionUse::Renewals(_) if !self.has_toggled => "no-log-out",
            _ if has_true_clocks && !self.may_differ.contains(&true) && self.is_sequence(ops) => "as-redis",
            _ => return Ok(()),
        };
        let [session, twin] = [KEYS[key], TWINS[key]].map(|name| ports::read(volume, name, cluster.time));
        check(session == twin, property, || format!("it shows {session:?}, but its twin {twin:?}"))
    }

    /// A `RENAME` carries a difference from one key to the other, so both must be without concurrent ops.
    fn is_sequence(&self, ops: OpMask) -> bool {
        self.oracles.iter().all(|oracle| oracle.is_sequence(ops))
    }

    fn judge_records(&self, cluster: &SmallCluster, node: usize, key: &str) -> Judgement {
        let member = &cluster.nodes[node];
        let own = fingerprint(&member.volume, key);
        for other in cluster.nodes.iter().filter(|other| other.durable == member.durable) {
            let is_equal = fingerprint(&other.volume, key) == own;
            check(is_equal, "sessions-converge", || "a node with the same ops has other records".to_owned())?;
        }
        let record = member.volume.siblings(key).expect(READABLE);
        let is_named = |creation_dot| {
            record.iter().filter_map(|it| it.meta.as_ref()).any(|meta| meta.creation_dots.contains(creation_dot))
        };
        let has_no_leftover = self.has_toggled || record.creation_dots.iter().all(is_named);
        check(has_no_leftover, "no-leftover-births", || format!("no sibling names one of {:?}", record.creation_dots))
    }
}

/// Runs a request of a Redis client on `names`, and records its effects in `changes`.
fn execute(
    keys: &mut Keyspace<'_>,
    names: [&str; 2],
    key: usize,
    request: SessionRequest,
    token: Token,
    changes: &mut [SessionChange; 2],
) {
    let SessionRequest::Redis { delete, write, ttl } = request else {
        changes[key].deletes = rename(keys, names[key], names[1 - key], token);
        changes[1 - key].written = changes[key].deletes.then_some(token);
        return;
    };
    changes[key].deletes = delete.is_some_and(|delete| delete.execute(keys, names[key]));
    changes[key].written = write.is_some_and(|write| write.execute(keys, names[key], token)).then_some(token);
    if let Some(ttl) = ttl {
        ports::execute(keys, names[key], RedisCommand::Expire(ttl));
    }
}

/// Returns the deletes of the reference keys, and of the sessions that never expire. The nodes must reap all else by themselves.
pub(super) fn last_deletes(records: &dyn KeyStates) -> Vec<(Key, Change)> {
    let lasting = KEYS.into_iter().filter(|key| !tokens(records, key, WallMs(FOREVER - 1)).is_empty());
    lasting.chain(TWINS).map(|key| (key.into(), Change::Delete)).collect()
}

/// Returns all that must be equal on every node.
fn fingerprint(records: &dyn KeyStates, key: &str) -> Vec<Vec<u8>> {
    let mut fields = Vec::new();
    let mut add = |record: Siblings| {
        let mut field = |bytes: &[u8]| fields.push(bytes.to_vec());
        let mut siblings = record.unpacked().as_slice().to_vec();
        siblings.sort_by_key(|sibling| sibling.dot);
        siblings.iter().for_each(|sibling| sibling.fingerprint(&mut field));
        record.creation_dots.fingerprint("has", &mut field);
    };
    add(records.siblings(key).expect(READABLE));
    records.elements(key, &NameRange::all()).for_each(|record| add(record.expect(READABLE).1));
    fields
}

fn check(holds: bool, property: &'static str, message: impl FnOnce() -> String) -> Judgement {
    if holds { Ok(()) } else { Err(Violation { property, events: Vec::new(), message: message() }) }
}

#[cfg(test)]
mod tests;
