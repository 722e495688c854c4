//! The measurements: printed as Markdown tables during the run, and written as JSON.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use serde::Serialize;
use serde_json::json;

/// The metrics for which other systems are compared with the first.
const COMPARED: [&str; 5] = ["instructions", "ops/s", "reads/s", "writes/s", "CPU µs/op"];

/// The measurements of one system in one case.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Row {
    /// The name of the system, or the circumstances of the measurement.
    system: String,
    /// The metrics in the order of the table, each with its value in each round.
    metrics: Vec<(String, Vec<f64>)>,
}

impl Row {
    pub(crate) fn new(system: &str) -> Self {
        Self { system: system.to_owned(), metrics: Vec::new() }
    }

    /// Adds the value of one round.
    pub(crate) fn add(&mut self, metric: &str, value: f64) {
        match self.metrics.iter_mut().find(|(name, _)| name == metric) {
            Some((_, values)) => values.push(value),
            None => self.metrics.push((metric.to_owned(), vec![value])),
        }
    }

    /// Adds the median and the 99th percentile of a latency. The names of both begin with `prefix`.
    pub(crate) fn add_quantiles(&mut self, prefix: &str, latencies_ms: &[f64]) {
        let sorted = sorted(latencies_ms);
        for percent in [50, 99] {
            self.add(&format!("{prefix}p{percent} ms"), sorted[(sorted.len() * percent).div_ceil(100) - 1]);
        }
    }

    /// Adds the CPU time that the servers have used for each request.
    pub(crate) fn add_cpu_time(&mut self, total: Duration, requests: u64) {
        self.add("CPU µs/op", total.as_secs_f64() * 1e6 / requests as f64);
    }

    /// Like `add`, for rows that are built in one expression.
    pub(crate) fn with(mut self, metric: &str, value: f64) -> Self {
        self.add(metric, value);
        self
    }

    fn values(&self, metric: &str) -> Option<&[f64]> {
        self.metrics.iter().find(|(name, _)| name == metric).map(|(_, values)| values.as_slice())
    }
}

pub(crate) fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

/// Metric → system → the first system's value divided by that system's, for each round.
type Ratios = BTreeMap<String, BTreeMap<String, Vec<f64>>>;

#[derive(Clone, Debug, Serialize)]
struct Case {
    scenario: String,
    case: String,
    rows: Vec<Row>,
    ratios: Ratios,
}

#[derive(Debug, Default)]
pub(crate) struct Report {
    pub(crate) scenario: String,
    cases: RefCell<Vec<Case>>,
}

impl Report {
    /// Prints and keeps the rows of a case.
    pub(crate) fn add(&self, case: &str, rows: Vec<Row>) {
        self.keep(case, rows, BTreeMap::new());
    }

    /// Like `add`, for systems that were measured in turn. Also prints the ratio of the first to each of the others.
    pub(crate) fn compare(&self, case: &str, rows: Vec<Row>) {
        let mut ratios = Ratios::new();
        for metric in COMPARED {
            let Some(ours) = rows.first().and_then(|row| row.values(metric)) else { continue };
            for row in &rows[1..] {
                let Some(theirs) = row.values(metric) else { continue };
                let values = ours.iter().zip(theirs).map(|(ours, theirs)| ours / theirs).collect();
                ratios.entry(metric.to_owned()).or_default().insert(row.system.clone(), values);
            }
        }
        self.keep(case, rows, ratios);
    }

    fn keep(&self, case: &str, rows: Vec<Row>, ratios: Ratios) {
        let case = Case { scenario: self.scenario.clone(), case: case.to_owned(), rows, ratios };
        println!("{}", case.markdown());
        self.cases.borrow_mut().push(case);
    }

    /// Writes all results, with a description of the machine.
    pub(crate) fn write(&self, file: &Path, options: &impl Serialize) {
        let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
        let model = read("/proc/cpuinfo");
        let model = model.lines().find_map(|line| line.strip_prefix("model name")).unwrap_or_default();
        let document = json!({
            "machine": {
                "processors": std::thread::available_parallelism().unwrap().get(),
                "model": model.trim_start_matches(['\t', ':', ' ']),
                "kernel": read("/proc/sys/kernel/osrelease").trim(),
                "memory": read("/proc/meminfo").lines().next(),
            },
            "options": options,
            "cases": self.cases,
        });
        std::fs::write(file, format!("{document:#}")).expect("--json must name a writable file");
    }
}

impl Case {
    fn markdown(&self) -> String {
        let mut metrics: Vec<&str> = Vec::new();
        for (metric, _) in self.rows.iter().flat_map(|row| &row.metrics) {
            if !metrics.contains(&metric.as_str()) {
                metrics.push(metric);
            }
        }
        let mut lines = vec![format!("\n**{}: {}**\n", self.scenario, self.case)];
        let first = self.rows.first().map_or("", |row| row.system.as_str());
        let compared: Vec<String> = self.ratios.keys().map(|metric| format!("{metric}: {first} / this")).collect();
        let head = metrics.iter().map(|metric| metric.to_string()).chain(compared);
        lines.push(line("system", head));
        lines.push(line("---", (0..metrics.len() + self.ratios.len()).map(|_| "---:".to_owned())));
        for row in &self.rows {
            let values = metrics.iter().map(|metric| show(row.values(metric).unwrap_or_default()));
            let ratios =
                self.ratios.values().map(|systems| systems.get(&row.system).map_or(String::new(), |r| show(r)));
            lines.push(line(&row.system, values.chain(ratios)));
        }
        lines.join("\n")
    }
}

fn line(first: &str, cells: impl Iterator<Item = String>) -> String {
    let cells: String = cells.map(|cell| format!(" {cell} |")).collect();
    format!("| {first} |{cells}")
}

fn sorted(values: &[f64]) -> Vec<f64> {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted
}

/// Returns `None` if there are no values.
pub(crate) fn median(values: &[f64]) -> Option<f64> {
    let sorted = sorted(values);
    let upper = sorted.get(sorted.len() / 2)?;
    Some(sorted[(sorted.len() - 1) / 2].midpoint(*upper))
}

/// Formats the median, and the range if there are several values.
fn show(values: &[f64]) -> String {
    let least = values.iter().copied().reduce(f64::min);
    let most = values.iter().copied().reduce(f64::max);
    let [median, least, most] = [median(values), least, most].map(|value| value.map_or(String::new(), figure));
    if values.len() > 1 { format!("{median} ({least}–{most})") } else { median }
}

/// Formats a number with about three significant digits.
fn figure(value: f64) -> String {
    if value >= 1000.0 {
        let mut grouped = format!("{value:.0}");
        for at in (1..grouped.len() - 2).rev().step_by(3) {
            grouped.insert(at, ',');
        }
        grouped
    } else if value >= 100.0 {
        format!("{value:.0}")
    } else if value >= 10.0 {
        format!("{value:.1}")
    } else if value >= 0.1 || value == 0.0 {
        format!("{value:.2}")
    } else {
        format!("{value:.4}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_compare_within_a_round() {
        let mut ours = Row::new("ours");
        let mut other = Row::new("other");
        for (a, b) in [(90.0, 100.0), (45.0, 50.0), (180.0, 150.0)] {
            ours.add("ops/s", a);
            other.add("ops/s", b);
        }
        let report = Report::default();
        report.compare("case", vec![ours, other]);
        assert_eq!(report.cases.borrow()[0].ratios["ops/s"]["other"], [0.9, 0.9, 1.2]);
        assert!(report.cases.borrow()[0].markdown().contains("| other | 100 (50.0–150) | 0.90 (0.90–1.20) |"));
    }

    #[test]
    fn figures_are_short() {
        let shown = [0.0, 0.01234, 0.5, 12.34, 123.4, 1234.5, 1_234_567.0].map(figure);
        assert_eq!(shown, ["0.00", "0.0123", "0.50", "12.3", "123", "1,234", "1,234,567"]);
    }
}
