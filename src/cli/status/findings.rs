//! Shows the response of `GET /findings`. Has no I/O.

use serde::Deserialize;

use super::view::elapsed;
use crate::config::nearest;
use crate::failure::CliError;
use crate::output::{BAD, GOOD, Table, WAITING, counted, escaped, shown};

/// The width of the column with the labels, such as `remedy:`.
const LABEL_COLUMNS: usize = 10;

#[derive(Deserialize)]
pub(super) struct FindingsAnswer {
    at: String,
    findings: Vec<StatusFinding>,
    /// All kinds of findings that the node knows.
    kinds: Vec<String>,
    history: Option<StatusHistory>,
}

#[derive(Deserialize)]
struct StatusHistory {
    findings: Vec<StatusEnded>,
    primaries: Vec<StatusPrimary>,
}

#[derive(Deserialize)]
struct StatusEnded {
    finding: StatusFinding,
    began: String,
    ended: String,
}

#[derive(Deserialize)]
struct StatusPrimary {
    at: String,
    node: Option<u32>,
}

impl StatusHistory {
    /// Returns a table of the ended findings and the changes of the primary, sorted by their start times.
    fn shown(&self) -> String {
        let of_findings = self.findings.iter().map(|StatusEnded { finding, began, ended }| {
            [began.clone(), elapsed(began, ended).unwrap_or_default(), finding.kind.clone(), finding.message.clone()]
        });
        let of_primaries = self.primaries.iter().map(|StatusPrimary { at, node }| {
            let text =
                node.map_or("This node has no primary.".to_owned(), |node| format!("Node {node} is the primary."));
            [at.clone(), "-".to_owned(), "-".to_owned(), text]
        });
        let mut rows = Vec::from_iter(of_findings.chain(of_primaries));
        if rows.is_empty() {
            return "No finding has ended since this node's start.".to_owned();
        }
        rows.sort();
        let mut table = Table::new(&["BEGAN", "LASTED", "FINDING", "WHAT"]);
        for row in rows {
            table.row(row.iter().map(|text| escaped(text).into()).collect());
        }
        table.to_string().trim_end().to_owned()
    }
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
    /// Fails if there is a finding whose kind is not in `ignored`.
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

    /// Returns a warning for each ignored kind that the node does not know.
    pub(super) fn unknown_kinds(&self, ignored: &[String]) -> Vec<String> {
        let ignored = ignored.iter().map(|kind| kind.trim().to_ascii_lowercase());
        let unknown = ignored.filter(|kind| !kind.is_empty() && !self.kinds.contains(kind));
        let warning = |kind: String| {
            let similar = nearest(&kind, self.kinds.iter().map(String::as_str));
            let remedy = similar.map_or("docs/help/troubleshooting.md lists them".to_owned(), |it| {
                format!("did you mean {}?", shown(it))
            });
            format!("--ignore names '{}', which is no kind of finding; {remedy}", shown(&kind))
        };
        unknown.map(warning).collect()
    }

    /// Returns a paragraph for each finding, with lines of up to `columns` characters, and then the history.
    pub(super) fn shown(&self, columns: usize) -> String {
        let mut paragraphs = Vec::from_iter(self.findings.iter().map(|finding| finding.shown(&self.at, columns)));
        if paragraphs.is_empty() {
            paragraphs.push(format!("{GOOD}The cluster is healthy.{GOOD:#}"));
        }
        paragraphs.extend(self.history.as_ref().map(StatusHistory::shown));
        paragraphs.join("\n\n")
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
        let answer = json!({"at": "2026-11-24T14:10:00.000Z", "kinds": [], "findings": [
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
