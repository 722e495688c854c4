//! Replay protection. A sender numbers its requests within a *series*, and the receiver accepts each number of a series once.

use std::collections::BTreeMap;

use super::header::Challenge;
use super::verifier::RejectReason;

/// How many of a sender's latest request numbers the filter remembers for each series. Requests may arrive out of order within this
/// window. Older requests are rejected.
pub(crate) const WINDOW: u64 = 64;

/// How many series (sequences of request numbers) the filter remembers. A peer uses one series for each of its concurrent requests,
/// and begins new series after each start.
pub(crate) const MAX_SERIES: usize = 4096;

/// Remembers which requests this process has accepted under its current [`Challenge`], the value that each signature must include.
///
/// Senders number their requests in sequences, called *series*. When there are too many series, the filter forgets all of them and
/// changes its challenge. All requests accepted so far name the old challenge, so they stay rejected.
#[derive(Debug)]
pub(super) struct ReplayFilter {
    challenge: Challenge,
    windows: BTreeMap<u64, SequenceWindow>,
}

impl ReplayFilter {
    /// `boot` is a random number that identifies this process.
    pub(super) fn new(boot: u64) -> Self {
        Self { challenge: Challenge { boot, epoch: 0 }, windows: BTreeMap::new() }
    }

    /// The value that each request's signature must currently include.
    pub(super) fn challenge(&self) -> Challenge {
        self.challenge
    }

    /// Accepts a request unless it was accepted before. Its signature must be verified already.
    pub(super) fn accept(&mut self, challenge: Challenge, series: u64, number: u64) -> Result<(), RejectReason> {
        if challenge != self.challenge {
            return Err(RejectReason::OtherChallenge);
        }
        if let Some(window) = self.windows.get_mut(&series) {
            return if window.accept(number) { Ok(()) } else { Err(RejectReason::Replayed) };
        }
        if self.windows.len() == MAX_SERIES {
            self.windows.clear();
            self.challenge.epoch += 1;
            return Err(RejectReason::OtherChallenge);
        }
        self.windows.insert(series, SequenceWindow { highest: number, accepted: 1 });
        Ok(())
    }
}

/// A sliding window over a series: the highest number so far, and a bitmap of which of the latest [`WINDOW`] numbers were
/// accepted. Bit 0 stands for the highest number.
#[derive(Debug)]
struct SequenceWindow {
    highest: u64,
    accepted: u64,
}

impl SequenceWindow {
    fn accept(&mut self, number: u64) -> bool {
        if number > self.highest {
            let ahead = number - self.highest;
            self.accepted = if ahead < WINDOW { self.accepted << ahead | 1 } else { 1 };
            self.highest = number;
            return true;
        }
        let behind = self.highest - number;
        let bit = if behind < WINDOW { 1 << behind } else { return false };
        let is_new = self.accepted & bit == 0;
        self.accepted |= bit;
        is_new
    }
}
