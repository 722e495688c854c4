//! Counts which faults and rare situations occurred. A fault that was never injected proves nothing, so a run fails if
//! one of them is missing.

use std::collections::BTreeMap;

use crate::Suite;
use crate::data_types::{mixed, streams};

/// Every situation that must occur in a run of many schedules.
pub const EXPECTED: &[&str] = &[
    // The network.
    "message lost",
    "message twice",
    "message overtaken",
    "cut one way",
    "cut between two",
    "split",
    "old push again",
    "old chunk again",
    "addresses swapped",
    // Disks.
    "unsynced commit lost",
    "unsynced commit torn",
    "unsynced commit kept",
    "write error",
    "sync error",
    "disk full",
    "volume wiped",
    "older copy restored",
    "two owners",
    "duplicate id detected",
    "copy reached at the address",
    // Processes and clocks.
    "crash",
    "crash in recovery",
    "pause",
    "slow disk",
    "clock ahead",
    "clock back",
    "clock frozen",
    // Trimming and state transfer.
    "log trimmed",
    "log trimmed of what a peer lacks",
    "start with a trimmed log",
    "state began to come",
    "state installed",
    "chunk came again",
    "state went on after a chunk was lost",
    "state began anew",
    "receiver busy with another state",
    "states both ways at once",
    "another state took over",
    "sender of a state killed",
    "receiver of a state killed",
    "sender of a state paused",
    "receiver of a state paused",
    "state cut off",
    "receiver of a state on another volume",
    "sender of a state on another volume",
    "receiver of a state copied",
    "disk failed under a state",
    "crash while installing: old state",
    "crash while installing: new state",
    "crash before an installation was heard of",
    "installation failed",
    "installed while writes wait",
    "installed with ops that came meanwhile",
    "ops that waited looked at after an installation",
    "wiped volume got a state transfer",
    "older copy got a state transfer",
    "cut-off older copy got a state transfer",
    "read while a state is coming in",
    "write while a state is coming in",
    "state of one of two owners",
    "state into one of two owners",
    // Clients.
    "write without context",
    "write of what was seen",
    "write of what is held, with a context",
    "write of several keys",
    "delete",
    "stale context",
    "context of another session",
    "answer to a client lost",
    "write sent again",
    "write sent again under its name",
    "write known by its name",
    "context not reached",
    "too many siblings",
    "read only",
    "siblings shown",
    // Rare paths of the replica.
    "several pushes in flight",
    "push follows a gap",
    "push failed before others in flight",
    "ops forwarded",
    "op waited in the buffer",
    "op refused: buffer full",
    "redundant op",
    "push misdirected",
    "push refused: read only",
    "incarnation with a parent",
    "incarnation with several parents",
    "entry known only by implication",
];

/// The situations that must also occur if the schedules are extended.
pub const EXTENDED: &[&str] = &[
    // Time.
    "time skipped",
    "answer too slow to tell the time",
    "wrong clock outvoted",
    "cluster time wrong with the own clock",
    "cluster time wrong despite the own clock",
    // Reaping.
    "removal by the writer",
    "removal by another node",
    "removal from several keys",
    "removal on a wiped or restored volume",
    "removal while a state is coming in",
    "removal no longer due",
    // Counters.
    "sum beyond 64 bits",
    "add beside a part of another incarnation",
    "add on a wiped or restored volume",
    "add on a copied volume",
    "state has a part of a counter",
    "add known by its name",
    // Transactions.
    "transaction added",
    "transaction renewed",
    "transaction kept an expiry",
    // Bytes and expiries.
    "bytes that are not text",
    "expired value hidden",
    "renewal of a value that is gone",
    "renewals with equal stamps",
    "renewal lost against a newer one",
    "hidden value renewed",
    "touch of a missing key",
    "stamp raised above the clock",
    "state has a newer expiry",
    "state has an older expiry",
];

/// The situations that must also occur if clients publish.
pub const MESSAGES: &[&str] = &[
    "op with messages only",
    "op with entries and messages",
    "forwarded message heard",
    "message heard after an installation",
    "message heard despite a wrong clock",
    "message published in disputed time",
    "own message came back from a peer",
    "late message dropped",
];

/// The situations that must occur in schedules with caches.
pub const CACHES: &[&str] = &[
    "write acknowledged before its sync",
    "commit during a sync",
    "peer asked for a sync",
    "crash kept unsynced commits",
    "all unsynced commits lost",
    "some unsynced commits lost",
];

/// The situations that must occur in schedules for data types.
pub const TYPES: &[&str] = &[
    "transaction of several keys",
    "write with a context",
    "string written again",
    "key copied",
    "key renamed",
    "element moved",
    "part with a base",
    "part on a plain number",
    "renewal of a counter or collection",
    "tombstone",
    "spent tombstone removed",
    "counter with an archive",
    "field with an archive",
    "score with an archive",
    "clearing",
    "bulk removal",
    "bulk trim",
    "request during a scan",
    "peer's op during a scan",
    "deferred write",
    "elements over an old map",
    "new part beside an old one",
    "removal while a member is away",
    "states with conflicts merged",
    "staged ops lost",
    "volume replaced",
    "wall clock set",
    "commit with later ops staged",
    // Sorted sets and lists.
    "score with parts of several origins",
    "score with a reset",
    "member indexed for several lives",
    "sorted set beside a clearing",
    "long names with equal scores",
    "ops replayed over a score index",
    "position of several steps",
    "concurrent pushes",
    "pop after a staged pop",
    "double pop",
];

/// How often each situation occurred.
#[derive(Clone, Debug, Default)]
pub struct Coverage(BTreeMap<&'static str, u64>);

impl Coverage {
    pub fn count(&mut self, what: &'static str) {
        debug_assert!(
            [
                TYPES,
                streams::SITUATIONS,
                mixed::CACHE_SITUATIONS,
                mixed::SITUATIONS,
                mixed::SESSION_SITUATIONS,
                crate::membership::SITUATIONS,
                EXPECTED,
                EXTENDED,
                MESSAGES,
                CACHES
            ]
            .iter()
            .any(|list| list.contains(&what)),
            "'{what}' is not in the list"
        );
        *self.0.entry(what).or_default() += 1;
    }

    pub fn count_if(&mut self, occurred: bool, what: &'static str) {
        if occurred {
            self.count(what);
        }
    }

    pub fn add(&mut self, other: &Coverage) {
        for (what, count) in &other.0 {
            *self.0.entry(what).or_default() += count;
        }
    }

    /// The situations that never occurred.
    pub fn missing(&self, suite: Suite) -> Vec<&'static str> {
        self.iter(suite).filter(|(_, count)| *count == 0).map(|(what, _)| what).collect()
    }

    /// All situations with their counts.
    pub fn iter(&self, suite: Suite) -> impl Iterator<Item = (&'static str, u64)> {
        let lists: &[&[&str]] = match suite {
            Suite::Plain => &[EXPECTED],
            Suite::Extended => &[EXPECTED, EXTENDED],
            Suite::Messages => &[EXPECTED, EXTENDED, MESSAGES],
            Suite::Caches => {
                &[CACHES, &["split", "sync error", "log trimmed", "state installed", "clean-up after a peer's op"]]
            }
            Suite::Types => &[TYPES],
            Suite::HyperLogLogs => &[&["states with conflicts merged", "staged ops lost", "volume replaced"]],
            Suite::Invalidations => &[mixed::CACHE_SITUATIONS],
            Suite::Mixed => &[mixed::CACHE_SITUATIONS, mixed::SITUATIONS, mixed::SESSION_SITUATIONS],
            Suite::Membership => &[crate::membership::SITUATIONS],
            Suite::Streams => &[streams::SITUATIONS],
        };
        lists.concat().into_iter().map(|what| (what, self.0.get(what).copied().unwrap_or(0)))
    }
}
