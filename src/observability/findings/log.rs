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
        for Finding { kind, message, detail, remedy, .. } in &due {
            tracing::warn!(finding = kind.name(), detail, "{message} {} {remedy}", kind.effect());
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

fn is_among(finding: &Finding, others: &[Finding]) -> bool {
    others.iter().any(|other| is_same_fault(finding, other))
}

fn is_same_fault(one: &Finding, other: &Finding) -> bool {
    if one.kind != other.kind || one.database != other.database {
        return false;
    }
    match one.kind {
        // For these kinds, only the message says which setting, file or other node is meant. So another message is another fault.
        FindingKind::SettingsDiffer
        | FindingKind::LimitRefusals
        | FindingKind::InvalidFile
        | FindingKind::Removed
        | FindingKind::RemovedSender => one.message == other.message,
        // The messages of the other kinds have figures that change, so compare the nodes. One common node is enough: a fault that
        // spreads to further nodes stays the same fault.
        _ => one.nodes == other.nodes || one.nodes.iter().any(|node| other.nodes.contains(node)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(node: u32, kind: FindingKind) -> Finding {
        Finding::new(kind, vec![node], String::new())
    }

    #[test]
    fn another_setting_is_another_fault_but_another_figure_is_not() {
        let reworded = |kind| is_same_fault(&at(1, kind), &Finding { message: "other".to_owned(), ..at(1, kind) });
        assert!(!reworded(FindingKind::SettingsDiffer) && reworded(FindingKind::DiskLow));
    }

    #[test]
    fn fault_is_not_over_while_its_node_is_unreachable() {
        let draining = at(1, FindingKind::Draining);
        assert!(!is_over(&draining, &[at(1, FindingKind::Unreachable)]));
        assert!(is_over(&draining, &[at(2, FindingKind::Unreachable), at(2, FindingKind::Draining)]));
    }
}
