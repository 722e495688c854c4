//! Detects *symptoms*: the faults at one node from which findings are made. This module covers the symptoms that show only over
//! several checks, and those of components that have no `NodeHandle` to report them, such as TLS.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use causeway_net::security::auth::RejectReason;
use causeway_net::security::secrets::FileGauges;
use causeway_node::NodeHandle;
use causeway_protocol::causality::NodeId;
use causeway_protocol::format::group::reports::GroupState;
use causeway_protocol::format::report::Symptom;
use causeway_status::{FindingKind, Inspector};
use prometheus::{IntCounter, IntCounterVec};

use crate::register::counts_by_label;

const CERTIFICATE_NOTICE_SECONDS: i64 = 7 * 24 * 3600;
/// How long a Raft voter must be unresponsive or behind the primary before the node reports it. A busy voter may lag for a moment.
const VOTER_LAG_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the node reports dropped tracing spans after the last one was dropped. Lost spans harm no client, so they are reported
/// for a shorter time than other faults that are single events.
const LOST_SPANS_LIFETIME: Duration = Duration::from_secs(30);

/// The metrics of the components that have no `NodeHandle`, and so can't report their own faults. The periodic check derives
/// findings from these metrics.
pub struct SymptomSources {
    pub files: FileGauges,
    pub peer_refusals: IntCounterVec,
    pub lost_log_lines: IntCounter,
    pub lost_spans: [IntCounter; 2],
}

#[derive(Default)]
pub(super) struct SymptomRules {
    /// For each kind of fault, by its message: how often it had occurred by the last check.
    counts: BTreeMap<String, u64>,
    spans_lost: Option<Instant>,
    lagging_since: BTreeMap<NodeId, Instant>,
}

impl SymptomRules {
    pub(super) fn apply(&mut self, inspector: &Inspector, sources: &SymptomSources) {
        self.record_incidents(inspector, sources);
        let node = inspector.node();
        let own = node.members().own.0;
        let mut symptoms = self.lagging_voters(node);
        let FileGauges { invalid_secrets, invalid_tokens, invalid_tls, expiry } = &sources.files;
        for (gauge, text) in [
            (invalid_secrets, "the file with the cluster's secrets is invalid"),
            (invalid_tokens, "the file with the tokens of clients is invalid"),
            (invalid_tls, "a file with a certificate or a key is invalid"),
        ] {
            if gauge.get() > 0 {
                symptoms.push(FindingKind::InvalidFile.at(own, text));
            }
        }
        if let Some(text) = expiry.seconds_left().and_then(certificate_notice) {
            symptoms.push(FindingKind::CertificateExpires.at(own, text));
        }
        let text = "spans were dropped";
        if self.increase(text, sources.lost_spans.iter().map(IntCounter::get).sum()) > 0 {
            self.spans_lost = Some(Instant::now());
        }
        if self.spans_lost.is_some_and(|at| at.elapsed() < LOST_SPANS_LIFETIME.min(inspector.incidents().lifetime())) {
            symptoms.push(FindingKind::SpansLost.at(own, text));
        }
        inspector.set_checked_symptoms(symptoms);
    }

    fn record_incidents(&mut self, inspector: &Inspector, sources: &SymptomSources) {
        let mut record = |kind, text: &str, count| {
            let events = self.increase(text, count);
            if events > 0 {
                inspector.incidents().record(kind, text, None, events);
            }
        };
        for (reason, count) in counts_by_label(&sources.peer_refusals) {
            // Each signature includes a *challenge*, a value that changes when this node restarts. After a restart, each peer signs
            // one request with the old challenge, so the rejection of that request is no fault.
            if reason != RejectReason::OtherChallenge.reason() {
                let text = format!("requests to the peer port had no valid signature ({reason})");
                record(FindingKind::PeersRefused, &text, count);
            }
        }
        record(FindingKind::LogLinesLost, "log lines were dropped", sources.lost_log_lines.get());
        record(FindingKind::DamageFound, "reads have found damaged records", inspector.node().damage().found);
    }

    /// Returns how often the fault with the message `text` has occurred since the last check. `count` is its total so far.
    fn increase(&mut self, text: &str, count: u64) -> u64 {
        count.saturating_sub(self.counts.insert(text.to_owned(), count).unwrap_or(0))
    }

    /// Returns a symptom for each voter that has lagged for [`VOTER_LAG_TIMEOUT`]. Only the primary reports lagging voters.
    fn lagging_voters(&mut self, node: &NodeHandle) -> Vec<Symptom> {
        let group = node.ordering().status().unwrap_or_default();
        let is_primary = group.group_state == GroupState::Led && group.primary == Some(node.members().own);
        let lagging = Vec::from_iter(group.lagging.iter().filter(|member| is_primary && group.voters.contains(member)));
        self.lagging_since.retain(|voter, _| lagging.contains(&voter));
        let mut symptoms = Vec::new();
        for voter in lagging {
            if self.lagging_since.entry(*voter).or_insert_with(Instant::now).elapsed() >= VOTER_LAG_TIMEOUT {
                symptoms
                    .push(FindingKind::VoterLags.at(voter.0, "the ordered databases don't keep up with the primary"));
            }
        }
        symptoms
    }
}

fn certificate_notice(seconds_left: i64) -> Option<&'static str> {
    let text = if seconds_left > 0 { "a certificate expires within a week" } else { "a certificate has expired" };
    (seconds_left < CERTIFICATE_NOTICE_SECONDS).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_gets_a_notice_from_its_last_week_on() {
        let soon = Some("a certificate expires within a week");
        let notices = [604_800, 604_799, 1, 0].map(certificate_notice);
        assert_eq!(notices, [None, soon, soon, Some("a certificate has expired")]);
    }
}
