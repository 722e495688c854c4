//! The symptoms that need a series of checks, or come from parts that don't know the node, such as TLS. These rules read the same
//! metrics as those in `deploy/prometheus/alerts.yml`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use causeway_node::{FindingKind, NodeHandle, wall_now};
use causeway_protocol::causality::NodeId;
use causeway_protocol::format::group::reports::Standing;
use causeway_protocol::format::report::Symptom;
use prometheus::proto::{Metric, MetricFamily};

const CERTIFICATE_NOTICE_SECONDS: f64 = 7.0 * 24.0 * 3600.0;
/// How long a voter must lag before that is a symptom. A busy voter may lag for a moment.
const VOTER_PATIENCE: Duration = Duration::from_secs(10);
/// Lost spans harm no client, so their finding goes sooner than an incident.
const LOST_SPANS_LIFETIME: Duration = Duration::from_secs(30);

const FILES: [(&str, &str); 3] = [
    ("causeway_secret_file_bad", "the file with the cluster's secrets is invalid"),
    ("causeway_tokens_file_bad", "the file with the tokens of clients is invalid"),
    ("causeway_tls_files_bad", "a file with a certificate or a key is invalid"),
];

#[derive(Default)]
pub(super) struct SymptomRules {
    /// The values at the last check, by metric and label.
    counters: BTreeMap<(&'static str, String), u64>,
    spans_lost: Option<Instant>,
    lagging_since: BTreeMap<NodeId, Instant>,
}

impl SymptomRules {
    pub(super) fn apply(&mut self, node: &NodeHandle, metrics: &[MetricFamily]) {
        self.note_incidents(node, metrics);
        let own = node.members().own.0;
        let mut symptoms = self.lagging_voters(node);
        for (name, text) in FILES {
            if gauge(metrics, name) > 0.0 {
                symptoms.push(FindingKind::InvalidFile.at(own, text));
            }
        }
        let expires = gauge(metrics, "causeway_tls_certificate_expires_timestamp_seconds");
        let seconds_left = expires - wall_now().0 as f64 / 1e3;
        if expires > 0.0
            && let Some(text) = certificate_notice(seconds_left)
        {
            symptoms.push(FindingKind::CertificateExpires.at(own, text));
        }
        if !self.increases(metrics, "causeway_spans_lost_total").is_empty() {
            self.spans_lost = Some(Instant::now());
        }
        if self.spans_lost.is_some_and(|at| at.elapsed() < LOST_SPANS_LIFETIME.min(node.incidents().lifetime())) {
            symptoms.push(FindingKind::SpansLost.at(own, "spans were dropped"));
        }
        node.inspector().set_checked_symptoms(symptoms);
    }

    fn note_incidents(&mut self, node: &NodeHandle, metrics: &[MetricFamily]) {
        let incidents = node.incidents();
        for (setting, events) in self.increases(metrics, "causeway_redis_limit_refusals_total") {
            let text = format!("a limit has refused Redis commands ({setting})");
            incidents.note(FindingKind::LimitRefusals, &text, None, events);
        }
        for (reason, events) in self.increases(metrics, "causeway_peer_refusals_total") {
            // Each peer gets `other-challenge` once after this node's start, which is no fault.
            if reason != "other-challenge" {
                let text = format!("requests to the port for peers had no valid signature ({reason})");
                incidents.note(FindingKind::PeersRefused, &text, None, events);
            }
        }
        for (_, lines) in self.increases(metrics, "causeway_lost_log_lines_total") {
            incidents.note(FindingKind::LogLinesLost, "log lines were dropped", None, lines);
        }
        for (_, events) in self.increases(metrics, "causeway_damaged_records_total") {
            incidents.note(FindingKind::DamageFound, "reads have found damaged records", None, events);
        }
    }

    /// Returns the label of each counter with this name that has grown since the last check, and its increase.
    fn increases(&mut self, metrics: &[MetricFamily], name: &'static str) -> Vec<(String, u64)> {
        let mut increases = Vec::new();
        for metric in series(metrics, name) {
            let label = metric.get_label().first().map_or("", |label| label.value()).to_owned();
            let value = metric.get_counter().get_value() as u64;
            let before = self.counters.insert((name, label.clone()), value).unwrap_or(0);
            if value > before {
                increases.push((label, value - before));
            }
        }
        increases
    }

    /// Returns a symptom for each voter that has lagged for [`VOTER_PATIENCE`]. Only the primary reports lagging voters.
    fn lagging_voters(&mut self, node: &NodeHandle) -> Vec<Symptom> {
        let group = node.ordering().status().unwrap_or_default();
        let is_primary = group.standing == Standing::Led && group.primary == Some(node.members().own);
        let lagging = Vec::from_iter(group.lagging.iter().filter(|member| is_primary && group.voters.contains(member)));
        self.lagging_since.retain(|voter, _| lagging.contains(&voter));
        let mut symptoms = Vec::new();
        for voter in lagging {
            if self.lagging_since.entry(*voter).or_insert_with(Instant::now).elapsed() >= VOTER_PATIENCE {
                symptoms
                    .push(FindingKind::VoterLags.at(voter.0, "the ordered databases don't keep up with the primary"));
            }
        }
        symptoms
    }
}

fn certificate_notice(seconds_left: f64) -> Option<&'static str> {
    let text = if seconds_left > 0.0 { "a certificate expires within a week" } else { "a certificate has expired" };
    (seconds_left < CERTIFICATE_NOTICE_SECONDS).then_some(text)
}

fn series<'a>(metrics: &'a [MetricFamily], name: &str) -> &'a [Metric] {
    metrics.iter().find(|family| family.name() == name).map_or(&[], MetricFamily::get_metric)
}

fn gauge(metrics: &[MetricFamily], name: &str) -> f64 {
    series(metrics, name).first().map_or(0.0, |metric| metric.get_gauge().get_value())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_gets_a_notice_from_its_last_week_on() {
        let soon = Some("a certificate expires within a week");
        let notices = [604_800.0, 604_799.0, 1.0, 0.0].map(certificate_notice);
        assert_eq!(notices, [None, soon, soon, Some("a certificate has expired")]);
    }
}
