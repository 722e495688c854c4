//! What `causeway copy` prints: a progress bar on a terminal, a line for each thing that it could not copy, and a summary.

use std::time::{Duration, Instant};

use bytesize::ByteSize;
use indicatif::{ProgressBar, ProgressStyle};

use crate::failure::CliError;
use crate::output::{self, counted};

const WITH_TOTAL: &str = "[{bar:24}] {percent:>3} %  {pos} of {len} keys  {per_sec:0}";
const WITHOUT_TOTAL: &str = "{pos} keys  {per_sec:0}";
pub(super) const REPORT_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct Progress {
    /// Counts the visited keys. It is drawn only on a terminal, and cleared when it is dropped.
    bar: ProgressBar,
    copied: u64,
    omissions: u64,
    /// How many keys the target has evicted from its cache databases during the copy.
    evicted: u64,
    /// `None` except with `--follow`, which works in rounds.
    round: Option<RoundProgress>,
}

/// The progress within one round of `--follow`. The command normally prints its state between rounds. But a large key can make a round
/// take minutes, so a long round also prints its progress.
struct RoundProgress {
    bytes: u64,
    next_report: Instant,
}

impl Progress {
    /// `expected` is the number of keys to copy, if that is known at the start.
    pub(super) fn new(expected: Option<u64>) -> Self {
        let (bar, template) = match expected {
            Some(keys) => (ProgressBar::new(keys), WITH_TOTAL),
            None => (ProgressBar::no_length(), WITHOUT_TOTAL),
        };
        let style = ProgressStyle::with_template(template).expect("the template is valid").progress_chars("#-");
        Self::with_bar(bar.with_style(style))
    }

    /// Returns a progress tracker that draws no bar.
    pub(super) fn hidden() -> Self {
        Self::with_bar(ProgressBar::hidden())
    }

    fn with_bar(bar: ProgressBar) -> Self {
        Self { bar, copied: 0, omissions: 0, evicted: 0, round: None }
    }

    pub(super) fn begin_round(&mut self) {
        self.round = Some(RoundProgress { bytes: 0, next_report: Instant::now() + REPORT_INTERVAL });
    }

    /// Counts the bytes of a reply from the source: one page of a large key, or the first page of each key in a batch.
    pub(super) fn count_read(&mut self, bytes: usize) {
        self.bar.tick();
        let Some(round) = &mut self.round else { return };
        round.bytes += bytes as u64;
        if round.next_report <= Instant::now() {
            output::note(format_args!("busy with large keys or many changes: {} so far", ByteSize(round.bytes)));
            round.next_report = Instant::now() + REPORT_INTERVAL;
        }
    }

    pub(super) fn count_key(&mut self, is_copied: bool) {
        self.copied += u64::from(is_copied);
        // The source may have more keys now than at the start.
        if self.bar.length() == Some(self.bar.position()) {
            self.bar.inc_length(1);
        }
        self.bar.inc(1);
    }

    pub(super) fn has_met_keys(&self) -> bool {
        self.bar.position() > 0
    }

    pub(super) fn count_evicted(&mut self, keys: u64) {
        self.evicted += keys;
    }

    pub(super) fn leave_out(&mut self, what: &str, why: &str) -> Result<(), CliError> {
        self.omissions += 1;
        match self.bar.suspend(|| output::line(format_args!("left out {what}: {why}"))) {
            // The copy goes on if standard output is closed. Returning `Closed` would end the copy early, but with the exit code 0.
            Err(CliError::Closed) => Ok(()),
            printed => printed,
        }
    }

    pub(super) fn finish(self) -> Result<(), CliError> {
        self.bar.finish_and_clear();
        let keys = counted(self.copied, "key");
        let seconds = self.bar.elapsed().as_secs_f64();
        let evictions = match self.evicted {
            0 => String::new(),
            count => format!("; TO is a full cache, and has evicted {} meanwhile", counted(count, "key")),
        };
        let printed = output::line(format_args!("copied {keys} in {seconds:.1} s{evictions}"));
        match self.omissions {
            0 => printed,
            count => Err(CliError::Negative(format!("the copy is incomplete: {}", counted(count, "omission")))),
        }
    }
}
