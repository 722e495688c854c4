//! The table of all cases, and the lists of those that miss a goal.

use std::time::Duration;

use super::cases::CommandCase;
use super::sample::BYSTANDER_ROLES;
use crate::report::{Report, Row, median, ms};

const MAX_RATIO: f64 = 20.0;
const MAX_WAIT: Duration = Duration::from_millis(100);
/// A cost may grow so many times more than its complexity says, because only the small data fits into the caches.
const GROWTH_TOLERANCE: f64 = 5.0;

/// The measurements of one case at one size.
#[derive(Default)]
pub(super) struct CaseResult {
    /// Of each round.
    pub(super) cpu_micros: Vec<f64>,
    pub(super) valkey_micros: Vec<f64>,
    /// For each of the [`BYSTANDER_ROLES`].
    pub(super) waits: [Duration; 3],
    pub(super) peak_bytes: u64,
    pub(super) moved_primary: bool,
    pub(super) refusal: Option<String>,
    pub(super) bystander_error: Option<String>,
    /// Describes an answer that is not Valkey's.
    pub(super) difference: Option<String>,
}

impl CaseResult {
    /// A refused command has no cost to compare, nor has one that the kernel has not counted yet.
    fn cost(&self) -> Option<f64> {
        median(&self.cpu_micros).filter(|micros| self.refusal.is_none() && *micros > 0.0)
    }

    fn ratio(&self) -> Option<f64> {
        Some(self.cost()? / median(&self.valkey_micros).filter(|micros| *micros > 0.0)?)
    }
}

/// A case at both sizes.
struct CaseSummary<'a> {
    name: &'a str,
    small: &'a CaseResult,
    large: &'a CaseResult,
    documented_growth: f64,
}

impl CaseSummary<'_> {
    fn growth(&self) -> Option<f64> {
        Some(self.large.cost()? / self.small.cost()?)
    }

    /// Returns a finding at the large size, or else at the small one.
    fn at_any_size<T>(&self, finding: impl Fn(&CaseResult) -> Option<T>) -> Option<T> {
        finding(self.large).or_else(|| finding(self.small))
    }

    fn row(&self) -> Row {
        let Self { name, small, large, documented_growth } = *self;
        let mut row = Row::new(name);
        let costs = [
            ("small: CPU µs", small.cost()),
            ("small: × Valkey", small.ratio()),
            ("CPU µs", large.cost()),
            ("× Valkey", large.ratio()),
            ("growth", self.growth()),
            ("documented", Some(documented_growth)),
        ];
        for (metric, value) in costs {
            value.into_iter().for_each(|value| row.add(metric, value));
        }
        for (role, wait) in BYSTANDER_ROLES.iter().zip(large.waits).filter(|(_, wait)| !wait.is_zero()) {
            row.add(&format!("{role} ms"), ms(wait));
        }
        row.with("peak MiB", large.peak_bytes as f64 / f64::from(1 << 20))
            .with("refused", large.refusal.is_some().into())
            .with("primary moved", large.moved_primary.into())
    }
}

pub(super) fn report(report: &Report, cases: &[&CommandCase], sizes: [u64; 2], results: &[Vec<CaseResult>; 2]) {
    let mut summaries = Vec::new();
    for ((case, small), large) in cases.iter().zip(&results[0]).zip(&results[1]) {
        let [low, high] = sizes.map(|size| (case.complexity)(size as f64));
        summaries.push(CaseSummary { name: case.name, small, large, documented_growth: high / low });
    }
    if summaries.is_empty() {
        return;
    }
    let title = format!("{} elements or keys (small: {}), in 1 GiB", sizes[1], sizes[0]);
    report.add(&title, summaries.iter().map(CaseSummary::row).collect());

    list("Refused", &summaries, |case| case.at_any_size(|result| result.refusal.clone()));
    list("Another client got an error", &summaries, |case| case.at_any_size(|result| result.bystander_error.clone()));
    list("The primary moved", &summaries, |case| {
        case.at_any_size(|result| result.moved_primary.then(|| "moved".into()))
    });
    list(&format!("Over {MAX_RATIO} times Valkey's CPU time"), &summaries, |case| {
        let ratio = case.at_any_size(|result| result.ratio().filter(|ratio| *ratio > MAX_RATIO))?;
        Some(format!("{ratio:.0} times"))
    });
    list(&format!("Growth over {GROWTH_TOLERANCE} times what Redis documents"), &summaries, |case| {
        let growth = case.growth().filter(|growth| *growth > GROWTH_TOLERANCE * case.documented_growth)?;
        Some(format!("{growth:.0} instead of {:.0}", case.documented_growth))
    });
    list(&format!("Another client waited over {MAX_WAIT:?}"), &summaries, |case| {
        let long = BYSTANDER_ROLES.iter().zip(case.large.waits).filter(|(_, wait)| *wait > MAX_WAIT);
        let long = Vec::from_iter(long.map(|(role, wait)| format!("{role} {} ms", wait.as_millis())));
        (!long.is_empty()).then(|| long.join(", "))
    });
}

fn list(title: &str, cases: &[CaseSummary], finding: impl Fn(&CaseSummary) -> Option<String>) {
    let lines =
        String::from_iter(cases.iter().filter_map(|case| Some(format!("\n- `{}`: {}", case.name, finding(case)?))));
    println!("\n**{title}:**{}", if lines.is_empty() { " none" } else { &lines });
}
