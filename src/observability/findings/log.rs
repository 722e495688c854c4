//! Logs a finding when two checks in a row have it, and again when it is over.

use causeway_node::Finding;

#[derive(Default)]
pub(super) struct FindingLog {
    of_last_check: Vec<Finding>,
    logged: Vec<Finding>,
}

impl FindingLog {
    pub(super) fn has_findings(&self) -> bool {
        !self.of_last_check.is_empty()
    }

    pub(super) fn note(&mut self, findings: Vec<Finding>, may_warn: bool) {
        for ended in self.logged.extract_if(.., |logged| !is_among(logged, &findings)) {
            tracing::info!(finding = ended.kind.name(), "resolved: {}", ended.message);
        }
        let is_due =
            |finding: &&Finding| may_warn && is_among(finding, &self.of_last_check) && !is_among(finding, &self.logged);
        let due = Vec::from_iter(findings.iter().filter(is_due).cloned());
        for Finding { kind, message, .. } in &due {
            tracing::warn!(finding = kind.name(), "{message} {} {}", kind.effect(), kind.remedy());
        }
        self.logged.extend(due);
        self.of_last_check = findings;
    }
}

/// Messages are not compared, because they have figures that change. A fault that spreads to further nodes stays the same fault.
fn is_among(finding: &Finding, others: &[Finding]) -> bool {
    let shares_node =
        |other: &Finding| other.nodes == finding.nodes || other.nodes.iter().any(|node| finding.nodes.contains(node));
    others.iter().any(|other| other.kind == finding.kind && other.database == finding.database && shares_node(other))
}
