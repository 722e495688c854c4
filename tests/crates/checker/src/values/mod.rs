//! Checks bytes, expiries, messages, and counters that get only adds. Clients see neither reaping nor hidden values, so
//! the input is a [`journal`] of the nodes. An oracle derives from the requests what each node must store, show and answer.
//!
//! | property | what must hold |
//! |---|---|
//! | `stored-values` | A node stores exactly the values that none of its ops replaced. A touch adds or replaces none. |
//! | `newest-expiry` | Each stored value has the expiry with the highest stamp. |
//! | `totals` | The counts of keys, conflicts and values are right. A counter is one value. |
//! | `live-reads` | A read shows exactly the values that have not ended, and a counter as the sum of its counter shards. |
//! | `exact-sums` | A counter shows the sum of all amounts. |
//! | `write-results` | Sums, missing keys and ends in answers are right, also for repeated requests. |
//! | `idempotency` | A repeated request makes no second op on a node that has the first. |
//! | `cluster-time` | Cluster time stays near the true time, so no value is hidden or reaped early. |
//! | `grace-period` | An op that reaps names only values whose grace period is over, and changes nothing that clients see. |
//! | `horizon` | The node that reaps has every op, renewals included, that a majority has had since the grace period ended. |
//! | `settled` | In the end all nodes have the same ops, and no expired value but a newest string beside a live one. |
//! | `messages-once` | A process delivers a message at most once, and none of an op that it found on its disk or in a state. |
//! | `messages-readable` | When a message is heard, readers there see its op and all ops that its publisher had. |
//! | `messages-in-order` | A message is heard after those that its publisher had, and in the order of its op. |
//! | `messages-arrive` | A process delivers the messages of each op that it commits, unless they are late. |
//! | `late-messages` | A peer's message is dropped and counted if it is more than a minute old by cluster time. |
//!
//! The property `cluster-time` allows these errors:
//!
//! | node | ahead | behind |
//! |---|---|---|
//! | its clock is right, and at most one member's is wrong | none | see the next rows |
//! | knows right clocks of a majority, from answers or as its own | 70 s | 70 s |
//! | its clock is right or it reaps a value, and a majority's clocks are right | 70 s | any |
//! | at rest, after all clocks were corrected | 1 s | 1 s |

pub mod journal;
mod messages;
mod op_set;
mod oracle;

use std::collections::BTreeMap;
use std::fmt::Debug;

use journal::{Change, Clock, Content, Fact, Millis, Observation, Sibling, Visible, Write};
use messages::{Audience, Published};
use op_set::OpSet;
use oracle::{Oracle, Survivor};

use crate::history::{Dot, Key, NodeId};
use crate::{MAX_VIOLATIONS, Report, Violation};

const MINUTE: Millis = 60_000;
const WEEK: Millis = 7 * 24 * 60 * MINUTE;

/// Clocks are read in whole milliseconds, and a node learns of a commit a moment after its disk has it.
const ROUNDING: Millis = 3;

/// Checks a complete journal. Every member must appear in it, starting with its empty volume.
pub fn check(journal: &[Observation]) -> Report {
    let mut checker = Checker::default();
    for (index, observation) in journal.iter().enumerate() {
        checker.findings.index = index;
        checker.findings.machine = observation.machine;
        checker.observe(observation);
    }
    checker.findings.report
}

#[derive(Default)]
struct Checker<'a> {
    oracle: Oracle<'a>,
    /// For each node id, the timeline of each machine with that id.
    members: BTreeMap<NodeId, BTreeMap<usize, Timeline>>,
    settled: Option<OpSet>,
    audience: Audience,
    findings: Findings,
}

/// The ops on a volume, from each moment on.
type Timeline = Vec<(Millis, OpSet)>;

/// The report, and the observation that is being checked.
#[derive(Default)]
struct Findings {
    report: Report,
    index: usize,
    machine: usize,
}

impl Findings {
    fn require(&mut self, property: &'static str, holds: bool, message: impl FnOnce() -> String) {
        let Report { violations, checked } = &mut self.report;
        *checked.entry(property).or_default() += 1;
        if !holds && violations.iter().filter(|other| other.property == property).count() < MAX_VIOLATIONS {
            let message = format!("node{}: {}", self.machine, message());
            violations.push(Violation { property, events: vec![self.index], message });
        }
    }

    fn compare<T: PartialEq + Debug>(&mut self, property: &'static str, subject: &str, found: T, expected: T) {
        self.require(property, found == expected, || format!("{subject}: found {found:?}, expected {expected:?}"));
    }
}

impl<'a> Checker<'a> {
    fn observe(&mut self, observation: &'a Observation) {
        let Observation { machine, node, at, vector, fact } = observation;
        let held = self.oracle.covered(vector);
        match fact {
            Fact::Accepted { clock, write } => {
                self.clock(*clock, *at);
                self.write(observation, write, &held, *clock);
            }
            Fact::Answered { dot, results } => {
                let expected = self.oracle.numbers.get(dot).map(|op| &self.oracle.ops[*op].results);
                self.findings.compare("write-results", "an answer", Some(results), expected);
            }
            Fact::Read { clock, key, shown } => {
                self.clock(*clock, *at);
                self.read(key, shown.clone(), &held, clock.now);
            }
            Fact::Committed { keys } => {
                for (key, siblings) in keys {
                    self.siblings(key, siblings, &held);
                }
                self.members.entry(*node).or_default().entry(*machine).or_default().push((*at, held));
            }
            Fact::Stored { keys, totals } => {
                self.stored(keys, *totals, &held);
                self.members.entry(*node).or_default().entry(*machine).or_default().push((*at, held));
            }
            Fact::Started => self.audience.started(*machine, held),
            Fact::Installed => self.audience.installed(*machine, &held),
            Fact::Heard { clock, messages, dropped } => {
                self.audience.heard(messages, *dropped, *clock, &held, &mut self.findings);
            }
            Fact::Settled { clock } => {
                self.clock(*clock, *at);
                for key in self.oracle.keys() {
                    let values = self.oracle.survivors(key, &held);
                    let newest = values.iter().max_by_key(|value| self.oracle.age(value));
                    let hides_another =
                        |value: &Survivor| values.len() > 1 && newest.is_some_and(|it| it.op == value.op);
                    let is_clean = values.iter().all(|value| *at < value.end() || hides_another(value));
                    self.findings.require("settled", is_clean, || format!("{key} keeps an expired value"));
                }
                let is_equal = *self.settled.get_or_insert_with(|| held.clone()) == held;
                self.findings.require("settled", is_equal, || "it has other ops than the first node".to_owned());
            }
        }
    }

    fn clock(&mut self, Clock { now, max_ahead, max_behind }: Clock, at: Millis) {
        let (limit, direction) = if now >= at { (max_ahead, "ahead") } else { (max_behind, "behind") };
        if let Some(limit) = limit {
            let error = now.abs_diff(at);
            let message = || format!("cluster time is {error} ms {direction}, the limit is {limit} ms");
            self.findings.require("cluster-time", error <= limit + ROUNDING, message);
        }
    }

    fn write(&mut self, observation: &Observation, write: &'a Write, held: &OpSet, clock: Clock) {
        let (op, now) = (self.oracle.ops.len(), clock.now);
        if let Some(name) = &write.idempotency_key {
            let mut ops = self.oracle.ops.iter().enumerate();
            let is_second = ops.any(|(op, other)| held.has(op) && other.write.idempotency_key == write.idempotency_key);
            self.findings.require("idempotency", !is_second, || format!("request {name} was carried out twice"));
        }
        let mut after = held.clone();
        after.insert(op);
        self.audience
            .published(&write.messages, &Published { op, machine: observation.machine, clock, past: after.clone() });
        self.oracle.accept(write, &observation.vector, now);
        for (key, change) in &write.changes {
            if let Change::Remove(dots) = change {
                self.reaping(key, dots, held, now, observation.at);
                let [before, after] = [held, &after].map(|ops| self.oracle.visible(key, ops, now));
                self.findings.compare("grace-period", key, after, before);
            }
        }
    }

    fn reaping(&mut self, key: &Key, dots: &[Dot], held: &OpSet, now: Millis, at: Millis) {
        for value in self.oracle.survivors(key, held).iter().filter(|value| dots.contains(&value.dot)) {
            let grace = value.expiry.map_or(0, |expiry| expiry.ttl.clamp(MINUTE, WEEK));
            let overdue = now.checked_sub(value.end().saturating_add(grace));
            self.findings.require("grace-period", overdue.is_some(), || format!("{key}: {value:?} removed at {now}"));
            let Some(overdue) = overdue else { continue };
            // A duration is the same in cluster time and in true time, so this holds even if all clocks are wrong.
            let since = at.saturating_sub(overdue + ROUNDING);
            let missed = (0..self.oracle.ops.len()).find(|op| !held.has(*op) && self.majority_had(*op, since));
            let missed = missed.map(|op| self.oracle.ops[op].write);
            self.findings
                .require("horizon", missed.is_none(), || format!("{key}: {value:?} removed without {missed:?}"));
        }
    }

    /// Whether most members have had an op without interruption since a moment, each on all machines with its id.
    fn majority_had(&self, op: usize, since: Millis) -> bool {
        let had = |timeline: &Timeline| {
            let first = timeline.partition_point(|(at, _)| *at <= since).saturating_sub(1);
            timeline[first..].iter().all(|(_, held)| held.has(op))
        };
        2 * self.members.values().filter(|machines| machines.values().all(had)).count() > self.members.len()
    }

    fn read(&mut self, key: &Key, mut shown: Vec<Visible>, held: &OpSet, now: Millis) {
        if let Some(sum) = self.oracle.sum_of_adds(key, held) {
            let contents = shown.iter().map(|value| &value.content).collect();
            self.findings.compare("exact-sums", key, contents, vec![&Content::Counter(sum)]);
        }
        shown.sort();
        self.findings.compare("live-reads", key, shown, self.oracle.visible(key, held, now));
    }

    /// Checks one stored key, and returns how many values it must count as.
    fn siblings(&mut self, key: &Key, found: &[Sibling], held: &OpSet) -> u64 {
        let expected = self.oracle.survivors(key, held);
        let find = |value: &Survivor| found.iter().find(|it| it.dot == value.dot && it.content == *value.content);
        let message = || format!("{key}: found {found:?}, expected {expected:?}");
        let is_exact = found.len() == expected.len() && expected.iter().all(|value| find(value).is_some());
        self.findings.require("stored-values", is_exact, message);
        let is_newest = expected.iter().all(|value| find(value).is_none_or(|it| it.expiry == value.expiry));
        self.findings.require("newest-expiry", is_newest, message);

        let plain = expected.iter().filter(|value| value.shard().is_none()).count();
        plain as u64 + u64::from(plain < expected.len())
    }

    fn stored(&mut self, keys: &[(Key, Vec<Sibling>)], totals: [u64; 3], held: &OpSet) {
        let [mut filled, mut conflicts, mut values] = [0; 3];
        for key in self.oracle.keys() {
            let found = keys.iter().find(|(other, _)| other == key).map_or(&[][..], |(_, siblings)| siblings);
            let count = self.siblings(key, found, held);
            filled += u64::from(count > 0);
            conflicts += u64::from(count > 1);
            values += count;
        }
        self.findings.compare("stored-values", "the number of keys", keys.len() as u64, filled);
        self.findings.compare("totals", "keys, conflicts and values", totals, [filled, conflicts, values]);
    }
}
