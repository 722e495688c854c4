//! Tracks the failed push attempts to one peer, and decides which of them are exported as spans.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// The minimum time between two spans for failed attempts to one peer. The first failure after a success is exempt.
pub(super) const FAILED_PUSH_INTERVAL: Duration = Duration::from_secs(5);

/// The most spans for failed attempts to one peer in any minute, including the first after a success.
pub const MAX_FAILED_PUSHES_A_MINUTE: usize = 12;

const MINUTE: Duration = Duration::from_secs(60);

/// How many attempts are remembered for each peer. That covers the last half hour if the peer stays unreachable.
const MAX_REMEMBERED: usize = 4096;

/// The span of an op's replication shows the failed pushes to the peer as events. It shows at most this many of the earliest
/// failures, and this many of the latest.
const MAX_SHOWN: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FailedAttempt {
    /// The sequence number among the failed attempts to this peer.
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
    /// The latest failed attempts, including those from before the last success.
    last: VecDeque<FailedAttempt>,
    failed: u64,
    failing: bool,
    /// The times of the latest exported spans for failed attempts. Holds at most [`MAX_FAILED_PUSHES_A_MINUTE`] times.
    shown: VecDeque<SystemTime>,
}

/// The failed attempts in a period.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct AttemptSummary {
    /// The number of attempts. It is too low if the earliest attempts are no longer remembered.
    pub(super) count: u64,
    /// The earliest and the latest attempts in the period, at most [`MAX_SHOWN`] of each.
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

    /// Decides whether the span of the latest failed attempt is exported. The first failure after a success is exported, and then
    /// one in each [`FAILED_PUSH_INTERVAL`]. [`MAX_FAILED_PUSHES_A_MINUTE`] limits both.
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
