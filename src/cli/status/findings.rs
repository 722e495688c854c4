//! Shows the answer of `GET /findings`. Has no I/O.

use serde::Deserialize;

use super::view::elapsed;
use crate::failure::CliError;
use crate::output::{BAD, GOOD, WAITING, counted, escaped, shown};

/// The width of the column with the labels, such as `remedy:`.
const LABEL_COLUMNS: usize = 10;

#[derive(Deserialize)]
pub(super) struct FindingsAnswer {
    at: String,
    findings: Vec<StatusFinding>,
}

#[derive(Deserialize)]
struct StatusFinding {
    kind: String,
    severity: String,
    message: String,
    detail: Option<String>,
    effect: String,
    remedy: String,
    keys: Vec<String>,
    count: Option<u64>,
    since: Option<String>,
}

impl FindingsAnswer {
    /// Fails if there is a finding of another kind than the ignored ones.
    pub(super) fn check(&self, ignored: &[String]) -> Result<(), CliError> {
        let counts = |kind: &&String| !ignored.iter().any(|ignored| ignored.trim().eq_ignore_ascii_case(kind));
        let kinds = self.findings.iter().map(|finding| &finding.kind).filter(counts);
        let kinds = Vec::from_iter(kinds.map(|kind| shown(kind)));
        if kinds.is_empty() {
            return Ok(());
        }
        let count = counted(kinds.len() as u64, "finding");
        Err(CliError::Negative(format!("the cluster has {count}: {}", kinds.join(", "))))
    }

    /// Returns a paragraph for each finding, with lines of up to `columns` characters.
    pub(super) fn shown(&self, columns: usize) -> String {
        if self.findings.is_empty() {
            return format!("{GOOD}The cluster is healthy.{GOOD:#}");
        }
        Vec::from_iter(self.findings.iter().map(|finding| finding.shown(&self.at, columns))).join("\n\n")
    }
}

impl StatusFinding {
    fn shown(&self, now: &str, columns: usize) -> String {
        let style = if self.severity == "critical" { BAD } else { WAITING };
        let severity = shown(&self.severity.to_uppercase());
        let mut heading = format!("{style}{severity:LABEL_COLUMNS$}{}{style:#}", shown(&self.kind));
        // For conflicts, `count` is a number of keys, which the message already shows.
        if let Some(count) = self.count.filter(|_| self.kind != "conflicts") {
            heading += &format!(", {}", counted(count, "time"));
        }
        if let Some(age) = self.since.as_ref().and_then(|since| elapsed(since, now)) {
            heading += &format!(", began {age} ago");
        }
        let mut lines = vec![heading];
        let texts = [("", &self.message), ("  effect:", &self.effect), ("  remedy:", &self.remedy)];
        for (label, text) in texts.into_iter().chain(self.detail.iter().map(|detail| ("  detail:", detail))) {
            lines.extend(labelled(label, wrapped(&escaped(text), columns - LABEL_COLUMNS)));
        }
        lines.extend(labelled("  keys:", self.keys.iter().map(|key| shown(key)).collect()));
        lines.join("\n")
    }
}

/// Indents the lines, and puts the label before the first one.
fn labelled(mut label: &str, lines: Vec<String>) -> impl Iterator<Item = String> {
    lines.into_iter().map(move |line| format!("{:LABEL_COLUMNS$}{line}", std::mem::take(&mut label)))
}

/// Breaks a text at spaces. A word that is longer than a line stays whole.
fn wrapped(text: &str, columns: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if line.chars().count() + word.chars().count() < columns => line.extend([" ", word]),
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use serde_json::json;

    use super::*;

    #[test]
    fn findings_are_escaped_and_wrapped() {
        let answer = json!({"at": "2026-11-24T14:10:00.000Z", "findings": [
            {
                "kind": "double-pops", "severity": "critical", "message": "Two nodes popped the same item.",
                "effect": "Jobs\u{1b}[2J repeat.", "remedy": "Set CAUSEWAY_REDIS_ORDERED now.",
                "keys": ["a, b", "c\nd"], "count": 12, "since": "2026-11-24T14:05:00.000Z",
            },
            {
                "kind": "conflicts", "severity": "warning", "message": "3 keys.", "effect": "E.", "remedy": "R.",
                "keys": [], "count": 3, "since": null,
            },
        ]});
        let answer = FindingsAnswer::deserialize(answer).unwrap();
        let expected = r"CRITICAL  double-pops, 12 times, began 5 min ago
          Two nodes popped the
          same item.
  effect: Jobs\u{1b}[2J
          repeat.
  remedy: Set
          CAUSEWAY_REDIS_ORDERED
          now.
  keys:   a, b
          c\nd

WARNING   conflicts
          3 keys.
  effect: E.
  remedy: R.";
        assert_eq!(anstream::adapter::strip_str(&answer.shown(30)).to_string(), expected);
        assert_eq!(answer.check(&[]).unwrap_err().to_string(), "the cluster has 2 findings: double-pops, conflicts");
    }
}
