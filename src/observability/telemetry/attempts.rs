//! The failed attempts to reach one peer: which are remembered, and which become spans.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// The least time between two spans for failed attempts to one peer. The first attempt after a success need not wait.
pub(super) const FAILED_PUSH_INTERVAL: Duration = Duration::from_secs(5);

/// The most spans for failed attempts to one peer in any minute, including the first after a success.
pub const MAX_FAILED_PUSHES_A_MINUTE: usize = 12;

const MINUTE: Duration = Duration::from_secs(60);

/// How many attempts are remembered for each peer: those of the last half hour, if it is away for good.
const MAX_REMEMBERED: usize = 4096;

/// How many attempts a span shows from the start and from the end of its time.
const MAX_SHOWN: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FailedAttempt {
    /// Counts the failed attempts to this peer.
    pub(super) number: u64,
    pub(super) at: SystemTime,
    pub(super) error_type: &'static str,
    pub(super) message: Arc<str>,
    pub(super) address: Arc<str>,
}

#[derive(Debug, Default)]
pub(super) struct FailedAttempts {
    /// The first attempts since the last success.
    first: Vec<FailedAttempt>,
    /// The latest attempts, also from before the last success.
    last: VecDeque<FailedAttempt>,
    failed: u64,
    failing: bool,
    /// When the latest spans were made, at most [`MAX_FAILED_PUSHES_A_MINUTE`].
    shown: VecDeque<SystemTime>,
}

/// The failed attempts in a period.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct AttemptSummary {
    /// The number of attempts. It is too low if the first of them are forgotten.
    pub(super) count: u64,
    /// The first and the last.
    pub(super) first: Vec<FailedAttempt>,
    pub(super) last: Vec<FailedAttempt>,
}

impl FailedAttempts {
    pub(super) fn succeeded(&mut self) {
        self.failing = false;
    }

    pub(super) fn failed(&mut self, at: SystemTime, error_type: &'static str, message: &str, address: &Arc<str>) {
        if !self.failing {
            self.failing = true;
            self.first.clear();
        }
        self.failed += 1;
        // Most messages repeat the one before, so share its text.
        let message = match self.last.back() {
            Some(before) if *before.message == *message => before.message.clone(),
            _ => message.into(),
        };
        let failed = FailedAttempt { number: self.failed, at, error_type, message, address: address.clone() };
        if self.first.len() < MAX_SHOWN {
            self.first.push(failed.clone());
        }
        if self.last.len() == MAX_REMEMBERED {
            self.last.pop_front();
        }
        self.last.push_back(failed);
    }

    /// Decides whether the span of the last failed attempt is exported: the first after a success, then some.
    pub(super) fn should_export(&mut self, at: SystemTime) -> bool {
        let since = |before: Option<&SystemTime>| before.and_then(|before| at.duration_since(*before).ok());
        let is_full = self.shown.len() == MAX_FAILED_PUSHES_A_MINUTE;
        if self.first.len() > 1 && since(self.shown.back()).is_some_and(|since| since < FAILED_PUSH_INTERVAL)
            || is_full && since(self.shown.front()).is_some_and(|since| since < MINUTE)
        {
            return false;
        }
        if is_full {
            self.shown.pop_front();
        }
        self.shown.push_back(at);
        true
    }

    pub(super) fn between(&self, start: SystemTime, end: SystemTime) -> AttemptSummary {
        let oldest = self.last.front().map_or(u64::MAX, |failed| failed.number);
        let earlier = self.first.iter().filter(|failed| failed.number < oldest);
        let from = self.last.partition_point(|failed| failed.at < start);
        let to = self.last.partition_point(|failed| failed.at <= end).max(from);
        let mut first: Vec<FailedAttempt> =
            earlier.filter(|failed| (start..=end).contains(&failed.at)).cloned().collect();
        let free_slots = MAX_SHOWN.saturating_sub(first.len());
        let split = to.min(from + free_slots);
        first.extend(self.last.range(from..split).cloned());
        let tail = to.saturating_sub(MAX_SHOWN).max(split);
        let last: Vec<FailedAttempt> = self.last.range(tail..to).cloned().collect();
        let highest = last.last().or(first.last()).map(|failed| failed.number);
        let count = first.first().zip(highest).map_or(0, |(lowest, highest)| highest - lowest.number + 1);
        AttemptSummary { count, first, last }
    }
}
