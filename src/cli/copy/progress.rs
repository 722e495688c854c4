//! What `causeway copy` prints: a bar on a terminal, a line for each omission, and a summary.

use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use bytesize::ByteSize;

use crate::failure::CliError;
use crate::output::{self, counted};

const BAR_WIDTH: u64 = 24;
const REDRAW_INTERVAL: Duration = Duration::from_millis(100);
pub(super) const REPORT_INTERVAL: Duration = Duration::from_secs(5);
const CLEAR_LINE: &str = "\r\x1b[K";

pub(super) struct Progress {
    /// The number of keys to copy, if that is known at the start.
    expected: Option<u64>,
    visited: u64,
    copied: u64,
    omissions: u64,
    /// How many keys the target has evicted during the copy into its caches.
    evicted: u64,
    began: Instant,
    is_terminal: bool,
    /// When the bar was drawn, if it is on the screen.
    drawn: Option<Instant>,
    /// Only `--follow` works in rounds.
    round: Option<RoundProgress>,
}

/// `--follow` reports its state between two rounds. A large key can make a round take minutes, so a long round reports itself.
struct RoundProgress {
    bytes: u64,
    next_report: Instant,
}

impl Progress {
    pub(super) fn new(expected: Option<u64>) -> Self {
        let is_terminal = io::stderr().is_terminal();
        Self {
            expected,
            visited: 0,
            copied: 0,
            omissions: 0,
            evicted: 0,
            began: Instant::now(),
            is_terminal,
            drawn: None,
            round: None,
        }
    }

    /// Returns a progress that draws no bar.
    pub(super) fn hidden() -> Self {
        let mut progress = Self::new(None);
        progress.is_terminal = false;
        progress
    }

    pub(super) fn begin_round(&mut self) {
        self.round = Some(RoundProgress { bytes: 0, next_report: Instant::now() + REPORT_INTERVAL });
    }

    /// Counts a reply of the source: a page of a large key, or the first pages of a batch.
    pub(super) fn count_read(&mut self, bytes: usize) {
        self.show();
        let Some(round) = &mut self.round else { return };
        round.bytes += bytes as u64;
        if round.next_report <= Instant::now() {
            output::note(format_args!("busy with large keys or many changes: {} so far", ByteSize(round.bytes)));
            round.next_report = Instant::now() + REPORT_INTERVAL;
        }
    }

    pub(super) fn count_key(&mut self, is_copied: bool) {
        self.visited += 1;
        self.copied += u64::from(is_copied);
        self.show();
    }

    pub(super) fn has_met_keys(&self) -> bool {
        self.visited > 0
    }

    pub(super) fn count_evicted(&mut self, keys: u64) {
        self.evicted += keys;
    }

    pub(super) fn leave_out(&mut self, what: &str, why: &str) -> Result<(), CliError> {
        self.omissions += 1;
        self.hide();
        match output::line(format_args!("left out {what}: {why}")) {
            // The copy goes on if the output is closed. `Closed` would end it early, with the exit code 0.
            Err(CliError::Closed) => Ok(()),
            printed => printed,
        }
    }

    fn show(&mut self) {
        if !self.is_terminal || self.drawn.is_some_and(|drawn| drawn.elapsed() < REDRAW_INTERVAL) {
            return;
        }
        let visited = self.visited;
        let extent = match self.expected.map(|expected| expected.max(visited).max(1)) {
            Some(all) => {
                let bar = "#".repeat((BAR_WIDTH * visited / all) as usize);
                let width = BAR_WIDTH as usize;
                format!("[{bar:-<width$}] {:3} %  {visited} of {all} keys", 100 * visited / all)
            }
            None => counted(visited, "key"),
        };
        // If the terminal is gone, nobody needs the bar.
        let _ = write!(io::stderr(), "{CLEAR_LINE}{extent}  {:.0}/s", self.keys_per_second());
        self.drawn = Some(Instant::now());
    }

    fn hide(&mut self) {
        if self.drawn.take().is_some() {
            let _ = write!(io::stderr(), "{CLEAR_LINE}");
        }
    }

    fn keys_per_second(&self) -> f64 {
        self.copied as f64 / self.began.elapsed().as_secs_f64()
    }

    pub(super) fn finish(mut self) -> Result<(), CliError> {
        self.hide();
        let keys = counted(self.copied, "key");
        let seconds = self.began.elapsed().as_secs_f64();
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

impl Drop for Progress {
    /// Clears the bar, so that an error message gets a line of its own.
    fn drop(&mut self) {
        self.hide();
    }
}
