//! Compares the clocks of the source and the target. Expiries are absolute times, so a target whose clock is ahead drops keys
//! that the source still has.

use std::time::{Duration, Instant};

use crate::output;

/// A difference between the clocks of up to this size is ignored.
const TOLERANCE_MS: u64 = 5_000;

#[derive(Default)]
pub(super) struct ClockSkew {
    /// How far the target's clock is ahead of the source's; negative if it is behind.
    lead_ms: i64,
    /// The source's time in Unix milliseconds at the last measurement, and when that measurement was made.
    source_time: Option<(u64, Instant)>,
}

impl ClockSkew {
    /// Records the clock readings of the source and the target. `began` is the moment before the caller requested them. Returns
    /// whether the offset between the clocks has changed by more than the tolerance. If it has, and the clocks now disagree, prints
    /// a warning.
    pub(super) fn measure(&mut self, source_ms: u64, target_ms: u64, began: Instant) -> bool {
        self.source_time = Some((source_ms, Instant::now()));
        let lead_ms = target_ms.wrapping_sub(source_ms).cast_signed();
        let margin_ms = TOLERANCE_MS + began.elapsed().as_millis() as u64;
        if lead_ms.abs_diff(self.lead_ms) <= margin_ms {
            return false;
        }
        self.lead_ms = if lead_ms.unsigned_abs() > margin_ms { lead_ms } else { 0 };
        if self.lead_ms != 0 {
            let seconds = Duration::from_millis(lead_ms.unsigned_abs()).as_secs_f64();
            let (side, when) = if lead_ms > 0 { ("ahead of", "early") } else { ("behind", "late") };
            output::note(format_args!(
                "the clock of TO is {seconds:.0} s {side} that of FROM, so keys expire too {when} at TO"
            ));
        }
        true
    }

    /// Whether an expiry has passed at the target, but not at the source.
    pub(super) fn is_past_only_at_target(&self, expiry_ms: u64) -> bool {
        self.source_time.is_some_and(|(source_ms, measured)| {
            let now = source_ms + measured.elapsed().as_millis() as u64;
            (now..now.saturating_add_signed(self.lead_ms)).contains(&expiry_ms)
        })
    }
}
