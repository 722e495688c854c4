//! Logs a finding when two checks in a row have it, and again when it is over.

use causeway_node::{Finding, FindingKind};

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
        for ended in self.logged.extract_if(.., |logged| is_over(logged, &findings)) {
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

/// Whether a logged finding has ended. While one of its nodes does not report, the finding counts as lasting.
fn is_over(logged: &Finding, findings: &[Finding]) -> bool {
    let silent =
        findings.iter().filter(|finding| matches!(finding.kind, FindingKind::Unreachable | FindingKind::NoReport));
    !is_among(logged, findings) && !silent.flat_map(|finding| &finding.nodes).any(|node| logged.nodes.contains(node))
}

/// Whether `others` has the same fault: the same kind and database, at a common node. So a fault that spreads stays the same
/// fault. Messages are not compared, because they have figures that change.
fn is_among(finding: &Finding, others: &[Finding]) -> bool {
    let shares_node =
        |other: &Finding| other.nodes == finding.nodes || other.nodes.iter().any(|node| finding.nodes.contains(node));
    others.iter().any(|other| other.kind == finding.kind && other.database == finding.database && shares_node(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(node: u32, kind: FindingKind) -> Finding {
        Finding {
            kind,
            nodes: vec![node],
            database: None,
            message: String::new(),
            keys: Vec::new(),
            count: None,
            since_ms: None,
        }
    }

    #[test]
    fn fault_is_not_over_while_its_node_is_unreachable() {
        let draining = at(1, FindingKind::Draining);
        assert!(!is_over(&draining, &[at(1, FindingKind::Unreachable)]));
        assert!(is_over(&draining, &[at(2, FindingKind::Unreachable), at(2, FindingKind::Draining)]));
    }
}
