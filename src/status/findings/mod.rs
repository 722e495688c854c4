//! Findings: the one verdict on a cluster. `GET /findings`, the console, `causeway status` and the log all show it.
//!
//! A *symptom* is one fault at one node. A node puts the symptoms that only it can see into its node report: its current
//! [state](own), and its recent [incidents]. Any node can then [judge](verdict) the cluster from the reports of the nodes that it
//! reaches. It adds the [conflicts] in its own store, since all nodes have the same conflicts, and the
//! [age of the backup](backup_age). Findings that have ended are kept as [past events](history).
//!
//! To add a finding, give it a row in [`kind`], and make a symptom in one of these places.

mod backup_age;
mod catch_up_rates;
mod conflicts;
mod history;
mod incidents;
mod kind;
mod outages;
mod own;
mod reported;
mod sessions;
mod unreachable;
mod verdict;

use std::sync::Arc;
use std::time::Duration;

use causeway_node::wall_now;
use causeway_protocol::causality::NodeId;
use causeway_protocol::format::report::{NodeReport, Symptom};
use causeway_storage::StorageError;
use parking_lot::Mutex;
use tokio::task::spawn_blocking;

use self::backup_age::BackupTracker;
pub(super) use self::catch_up_rates::CatchUpRates;
use self::conflicts::ConflictCounter;
pub use self::conflicts::ConflictWalk;
use self::history::FindingHistory;
pub use self::history::{EndedFinding, OngoingFinding, PastEvents, PrimaryChange};
pub use self::incidents::Incidents;
pub use self::kind::{FindingKind, Severity};
pub(super) use self::outages::Outages;
pub use self::verdict::SHARDS_SETTING;
use crate::Inspector;

/// The findings ignore a peer's report that is older than this. A node asks its peers for reports every 15 s.
const MAX_REPORT_AGE: Duration = Duration::from_secs(20);
/// A finding names at most this many keys, and leaves out keys that are longer than [`MAX_KEY_BYTES`].
const MAX_KEYS: usize = 5;
const MAX_KEY_BYTES: usize = 512;

/// Something that is wrong with the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub kind: FindingKind,
    /// The nodes that have the fault.
    pub nodes: Vec<u32>,
    pub database: Option<u32>,
    /// Describes the fault in whole sentences. It names no key, because the reader's token may not cover that key.
    pub message: String,
    /// An error that helps to find the cause.
    pub detail: Option<String>,
    pub remedy: String,
    pub keys: Vec<String>,
    pub count: Option<u64>,
    pub since_ms: Option<u64>,
}

impl Finding {
    /// Returns a finding with an empty remedy. [`Inspector::findings`] fills the remedy in, because it depends on the cluster.
    pub fn new(kind: FindingKind, nodes: Vec<u32>, message: String) -> Self {
        Self {
            kind,
            nodes,
            database: None,
            message,
            detail: None,
            remedy: String::new(),
            keys: Vec::new(),
            count: None,
            since_ms: None,
        }
    }
}

impl FindingKind {
    /// Returns a symptom of this kind. The text completes a sentence that begins with "At node 1, ".
    pub fn at(self, node: u32, text: impl Into<String>) -> Symptom {
        Symptom { kind: self.name().to_owned(), node, text: text.into(), ..Symptom::default() }
    }

    fn of(symptom: &Symptom) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.name() == symptom.kind)
    }

    pub fn is_in(self, report: &NodeReport) -> bool {
        report.symptoms.iter().any(|symptom| symptom.kind == self.name())
    }
}

fn waits_for_its_disk(report: &NodeReport) -> bool {
    FindingKind::DiskStalled.is_in(report) || FindingKind::DiskSlow.is_in(report)
}

fn add_key(keys: &mut Vec<String>, key: &str) {
    if keys.len() < MAX_KEYS && key.len() <= MAX_KEY_BYTES && !keys.iter().any(|known| known == key) {
        keys.push(key.to_owned());
    }
}

/// The state from which a node computes its findings. Its [incidents] are stored separately.
pub(super) struct FindingSources {
    backup: BackupTracker,
    checked: Mutex<Vec<Symptom>>,
    conflicts: Mutex<ConflictCounter>,
    last_conflicts: Mutex<Vec<Finding>>,
    last_kinds: Mutex<Vec<FindingKind>>,
    history: Mutex<FindingHistory>,
}

impl FindingSources {
    pub(super) fn new(own: NodeId, peer_count: usize, backup_max_age_ms: Option<u64>) -> Self {
        Self {
            backup: BackupTracker::new(backup_max_age_ms),
            checked: Mutex::default(),
            conflicts: Mutex::default(),
            last_conflicts: Mutex::default(),
            last_kinds: Mutex::default(),
            history: FindingHistory::new(own, peer_count, wall_now()).into(),
        }
    }
}

impl Inspector {
    /// Judges the cluster by the last reports of the peers, and returns the worst finding first. May read from the disk.
    pub fn findings(&self) -> Result<Vec<Finding>, StorageError> {
        let own = self.report(None)?;
        let of_peers = self.current_reports();
        let mut current = Vec::from_iter(of_peers.iter().map(Arc::as_ref).chain([&own]));
        current.sort_by_key(|report| report.node);
        let mut findings = verdict::judge(&own, &current, wall_now());
        findings.extend(self.conflict_findings());
        findings.extend(backup_age::finding(self.backup()));
        findings.sort_by_key(|finding| (finding.kind.severity(), finding.kind));
        let needs_majority = own.ordered.is_some_and(|ordered| ordered.needs_majority);
        for finding in &mut findings {
            finding.remedy = finding.kind.remedy_in(self.node.members().count, needs_majority);
        }
        *self.state.findings.last_kinds.lock() = findings.iter().map(|finding| finding.kind).collect();
        let primary = own.group.and_then(|group| group.primary).map(|node| node.0);
        let mut history = self.state.findings.history.lock();
        history.outages = self.state.recorder.outages.lock().clone();
        history.record(&findings, primary, wall_now());
        Ok(findings)
    }

    /// Returns the history of the findings and the changes of the primary, as of the last call of [`findings`](Self::findings).
    pub fn past_events(&self) -> PastEvents {
        let mut events = self.state.findings.history.lock().events();
        let needs_majority = self.node.ordering().settings().is_some_and(|ordered| ordered.needs_majority);
        for EndedFinding { finding, .. } in &mut events.findings {
            finding.remedy = finding.kind.remedy_in(self.node.members().count, needs_majority);
        }
        events
    }

    /// Counts the conflicts, and returns their findings. While disk reads are slow, counts in the background and returns the
    /// previous result, so that a hanging read hides no other finding.
    fn conflict_findings(&self) -> Vec<Finding> {
        let sources = &self.state.findings;
        if self.node.disk_reads().are_slow() {
            let Self { node, state } = self.clone();
            spawn_blocking(move || {
                if let Some(mut counter) = state.findings.conflicts.try_lock() {
                    *state.findings.last_conflicts.lock() = counter.findings(&node);
                }
            });
        } else {
            *sources.last_conflicts.lock() = sources.conflicts.lock().findings(&self.node);
        }
        sources.last_conflicts.lock().clone()
    }

    /// Returns the kind of each of the last [`findings`](Self::findings), without a read from the disk.
    pub fn last_finding_kinds(&self) -> Vec<FindingKind> {
        self.state.findings.last_kinds.lock().clone()
    }

    /// Returns the recent reports of the peers that this node reaches.
    fn current_reports(&self) -> Vec<Arc<NodeReport>> {
        let mut current = Vec::new();
        for (link, report) in self.node.view().links.iter().zip(self.last_reports()) {
            // A peer with a slow disk counts as unreachable, because its responses to pushes come too late. Use its report anyway:
            // only that report shows that the disk is the cause.
            if let Some(report) = report
                && (link.unreachable_since.is_none() || waits_for_its_disk(&report.content))
                && link.node.is_some_and(|node| node.0 == report.content.node)
                && report.at.elapsed() < MAX_REPORT_AGE
            {
                current.push(report.content);
            }
        }
        current
    }

    /// Whether any reachable peer accepts client writes, according to its last report. Unlike [`Roles`](causeway_node::Roles), this
    /// needs no Sentinel settings.
    pub(super) fn reaches_serving_peer(&self) -> bool {
        use FindingKind::{
            CatchUpStalled, CatchingUp, DiskFull, DiskStalled, Draining, Loading, NoMajority, ReadOnly, Removed,
            SlotsDiffer,
        };
        let obstacles = [
            Removed,
            ReadOnly,
            SlotsDiffer,
            DiskStalled,
            DiskFull,
            NoMajority,
            Draining,
            Loading,
            CatchUpStalled,
            CatchingUp,
        ];
        let is_obstacle = |symptom: &Symptom| obstacles.iter().any(|kind| kind.name() == symptom.kind);
        let serves = |report: &Arc<NodeReport>| {
            !report.is_catching_up
                && !report.symptoms.iter().chain(&reported::symptoms(report, wall_now())).any(is_obstacle)
        };
        self.current_reports().iter().any(serves)
    }

    /// Replaces the symptoms that the periodic check outside this crate has found, such as a certificate that expires soon.
    pub fn set_checked_symptoms(&self, symptoms: Vec<Symptom>) {
        *self.state.findings.checked.lock() = symptoms;
    }

    pub(super) fn symptoms(&self, data_bytes: u64) -> Vec<Symptom> {
        let mut symptoms = own::symptoms(self, data_bytes);
        symptoms.extend(self.state.findings.checked.lock().iter().cloned());
        symptoms.extend(self.incidents().recent(self.node.members().own));
        symptoms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finding_names_five_different_keys_of_up_to_512_bytes() {
        let longest = "k".repeat(512);
        let too_long = "k".repeat(513);
        let mut keys = Vec::new();
        for key in ["a", &too_long, &longest, "a", "b", "c", "d", "e"] {
            add_key(&mut keys, key);
        }
        assert_eq!(keys, ["a", &longest, "b", "c", "d"]);
    }
}
