//! Logs a finding when two consecutive checks report it, and again when it is resolved.

use causeway_status::Finding;

#[derive(Default)]
pub(super) struct FindingLog {
    of_last_check: Vec<Finding>,
    logged: Vec<Finding>,
}

impl FindingLog {
    pub(super) fn has_findings(&self) -> bool {
        !self.of_last_check.is_empty()
    }

    pub(super) fn record(&mut self, findings: Vec<Finding>, may_warn: bool) {
        for ended in self.logged.extract_if(.., |logged| logged.is_over(&findings)) {
            tracing::info!(finding = ended.kind.name(), "resolved: {}", ended.message);
        }
        let is_due =
            |finding: &&Finding| may_warn && finding.is_among(&self.of_last_check) && !finding.is_among(&self.logged);
        let due = Vec::from_iter(findings.iter().filter(is_due).cloned());
        for Finding { kind, message, detail, remedy, .. } in &due {
            tracing::warn!(finding = kind.name(), detail, "{message} {} {remedy}", kind.effect());
        }
        self.logged.extend(due);
        self.of_last_check = findings;
    }
}
