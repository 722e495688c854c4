//! The time during which a majority has answered this node. The waits of a [removal](super::removal) count only this time: a node
//! that was down, frozen or alone has not waited for anyone.
//!
//! ```text
//! cluster time   0 ====== 6            (down)            50 ====== 56
//! before(5) = 51, before(10) = 2, before(13) = none
//! ```

use minicbor::{Decode, Encode};

use crate::causality::WallMs;

const MAX_SPANS: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
struct MajoritySpan {
    #[n(0)]
    begin: WallMs,
    #[n(1)]
    length_ms: u64,
}

impl MajoritySpan {
    fn end(self) -> WallMs {
        self.begin.plus(self.length_ms)
    }
}

/// Spans of cluster time, the oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub struct MajorityTime(#[n(0)] Vec<MajoritySpan>);

impl MajorityTime {
    /// Notes that a majority has answered at this moment. A pause of at most `max_pause_ms` does not end a span. Returns by how
    /// much the time has grown.
    pub fn advance(&mut self, moment: WallMs, max_pause_ms: u64) -> u64 {
        match self.0.last_mut() {
            // Cluster time has gone back, so the spans say nothing about the ends of values any more.
            Some(last) if moment.plus(max_pause_ms) < last.end() => self.0.clear(),
            Some(last) if moment <= last.end().plus(max_pause_ms) => {
                let added_ms = moment.0.saturating_sub(last.end().0);
                last.length_ms += added_ms;
                return added_ms;
            }
            _ => self.make_room(),
        }
        self.0.push(MajoritySpan { begin: moment, length_ms: 0 });
        0
    }

    /// Joins the two neighbours that lie closest together, if there are too many spans. The later one moves back, so no wait ends early.
    fn make_room(&mut self) {
        if self.0.len() < MAX_SPANS {
            return;
        }
        let pause_ms = |later: &usize| self.0[*later].begin.0.saturating_sub(self.0[later - 1].end().0);
        if let Some(later) = (1..self.0.len()).min_by_key(pause_ms) {
            let moved = self.0.remove(later);
            self.0[later - 1].length_ms += moved.length_ms;
        }
    }

    /// Returns the latest moment since which a majority has answered for `wait_ms` in total.
    pub fn before(&self, wait_ms: u64) -> Option<WallMs> {
        let mut left_ms = wait_ms;
        for span in self.0.iter().rev() {
            if let Some(offset_ms) = span.length_ms.checked_sub(left_ms) {
                return Some(span.begin.plus(offset_ms));
            }
            left_ms -= span.length_ms;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_PAUSE_MS: u64 = 3;

    fn answered_at(moments: impl IntoIterator<Item = u64>) -> MajorityTime {
        let mut time = MajorityTime::default();
        for moment in moments {
            time.advance(WallMs(moment), MAX_PAUSE_MS);
        }
        time
    }

    #[test]
    fn outage_does_not_count() {
        let time = answered_at([0, 3, 6, 50, 53, 56]);
        assert_eq!(
            [5, 10, 12, 13].map(|ms| time.before(ms)),
            [Some(WallMs(51)), Some(WallMs(2)), Some(WallMs(0)), None]
        );
    }

    #[test]
    fn only_a_short_pause_counts() {
        assert_eq!(answered_at([10, 13]).before(1), Some(WallMs(12)));
        assert_eq!(answered_at([10, 14]).before(1), None);
    }

    #[test]
    fn time_that_goes_back_begins_the_wait_anew() {
        assert_eq!(answered_at([10, 13, 10]).before(3), Some(WallMs(10)));
        assert_eq!(answered_at([10, 13, 9]).before(1), None);
    }

    #[test]
    fn many_spans_keep_their_sum_and_end_no_wait_early() {
        let time = answered_at((0..1_000).flat_map(|span| [10 * span, 10 * span + 2]));
        assert_eq!((time.0.len(), time.before(2_000), time.before(2_001)), (MAX_SPANS, Some(WallMs(0)), None));
        for spans in 1..1_000 {
            assert!(time.before(2 * spans) <= Some(WallMs(10 * (1_000 - spans))), "{spans}");
        }
    }
}
