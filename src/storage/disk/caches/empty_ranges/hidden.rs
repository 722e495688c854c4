//! Lets range scans skip the elements that a collection had before it expired. If a client writes to an expired collection, the
//! collection begins a new *life*, and the elements of its earlier lives are *hidden*. They can't be deleted yet, because an op that
//! extends the old expiry may still arrive and make them visible again. So they would slow every scan down. A *run* is a range of
//! consecutive hidden elements. It is cached as an empty range that is valid only for the readers of one life.

use std::ops::Range;

use causeway_protocol::causality::WallMs;

use super::Listing;

/// A scan caches a run of consecutive [hidden](self) records only if it has at least this many. Decoding that many takes a little
/// longer than skipping a cached run.
const MIN_RUN: u64 = 16;

/// A range scan for a reader that must not see the *hidden* elements, which a collection had before it expired. The scan skips the
/// runs of consecutive hidden records that are already cached. It returns all other hidden records, and caches long runs of them for
/// later scans.
pub(crate) struct ShownListing<R, I, H> {
    listing: Listing<R, I>,
    is_hidden: H,
    run: HiddenRun,
}

/// The consecutive [hidden](self) records that a scan has read or skipped since the last visible record.
#[derive(Default)]
struct HiddenRun {
    records: u64,
    /// How many cached ranges the scan has skipped within this run of hidden records.
    skips: u64,
    /// The key of the last hidden record.
    last: Vec<u8>,
}

impl HiddenRun {
    /// Whether to cache this run of hidden records: it is long, or extends a run that is already cached. An unchanged run is not
    /// cached again, because older snapshots could not use the new cache entry.
    fn is_worth_recording(&self) -> bool {
        self.records >= MIN_RUN || (self.skips > 0 && self.skips + self.records > 1)
    }
}

impl<R, I, H> ShownListing<R, I, H> {
    /// Wraps `listing` for a reader that must not see a collection's elements from before its last expiry. `life` is the time of the
    /// collection's first write since that expiry. The result of `is_hidden` must depend only on the record and on `life`.
    pub(crate) fn new(mut listing: Listing<R, I>, life: WallMs, is_hidden: H) -> Self {
        listing.life = Some(life);
        Self { listing, is_hidden, run: HiddenRun::default() }
    }

    /// Ends the current run of hidden records before the key `next`, or at the end of the scan if `next` is `None`.
    fn end_run(&mut self, next: Option<&[u8]>) {
        if self.run.is_worth_recording()
            && let Some(crossed) = self.listing.crossed(next)
        {
            self.listing.record(crossed, self.run.records);
        }
        (self.run.records, self.run.skips) = (0, 0);
        self.listing.found(next, true);
    }
}

impl<K, V, E, R, I, H> Iterator for ShownListing<R, I, H>
where
    K: AsRef<[u8]>,
    R: FnMut(Range<&[u8]>) -> I,
    I: Iterator<Item = Result<(K, V), E>>,
    H: Fn(&K, &V) -> bool,
{
    type Item = I::Item;

    fn next(&mut self) -> Option<Self::Item> {
        let (next, skips) = self.listing.advance();
        self.run.skips += skips;
        match &next {
            Some(Ok((key, record))) if (self.is_hidden)(key, record) => {
                self.run.records += 1;
                key.as_ref().clone_into(&mut self.run.last);
            }
            Some(Ok((key, _))) => self.end_run(Some(key.as_ref())),
            Some(Err(_)) => self.listing.stop_recording(),
            None => self.end_run(None),
        }
        next
    }
}

/// If the caller stops inside a run of hidden records, caches the run up to that point, so that the next scan is shorter.
impl<R, I, H> Drop for ShownListing<R, I, H> {
    fn drop(&mut self) {
        if self.run.records > 0 {
            let last = std::mem::take(&mut self.run.last);
            self.end_run(Some(&last));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::sync::Arc;

    use super::super::EmptyRanges;
    use super::*;

    /// Returns the first keys that a reader of `life` gets. `lives` has the life of each key.
    fn list(ranges: &Arc<EmptyRanges>, lives: &[u64], life: u64, most: usize) -> Vec<u8> {
        let read = |subrange: Range<&[u8]>| {
            let records = (0..=u8::MAX).zip(lives).map(|(key, life)| ([key], *life));
            Vec::from_iter(records.filter(|(key, _)| subrange.contains(&&key[..])).map(Ok::<_, Infallible>)).into_iter()
        };
        let listing = Listing::new(ranges.clone(), vec![0]..vec![u8::MAX], false, 0, read);
        let shown = ShownListing::new(listing, WallMs(life), |_: &[u8; 1], own: &u64| *own < life);
        shown.take(most).map(|Ok(([key], _))| key).collect()
    }

    #[test]
    fn only_a_long_run_is_skipped() {
        let ranges = Arc::default();
        let lives = [&[1; 15][..], &[2], &[1; 16], &[2]].concat();
        assert_eq!(list(&ranges, &lives, 2, 200), Vec::from_iter(0..=32));
        assert_eq!(list(&ranges, &lives, 2, 200), Vec::from_iter((0..=15).chain([32])));
    }

    #[test]
    fn run_holds_for_one_life_and_until_a_write() {
        let ranges = Arc::default();
        let mut lives = [[1; 100], [2; 100]].concat();
        for _ in 0..2 {
            assert!(list(&ranges, &lives, 3, 201).len() == 200 && list(&ranges, &lives, 3, 201).is_empty());
            assert_eq!(list(&ranges, &lives, 2, 200), Vec::from_iter(0..200));
            assert_eq!(list(&ranges, &lives, 2, 200), Vec::from_iter(100..200));
        }
        lives[7] = 2;
        ranges.written(0, [[7]].into_iter());
        assert_eq!(list(&ranges, &lives, 2, 2), [7, 100]);
    }

    #[test]
    fn next_walk_continues_one_that_was_given_up() {
        let ranges = Arc::default();
        assert_eq!(list(&ranges, &[1; 200], 2, 100), Vec::from_iter(0..100));
        assert_eq!(list(&ranges, &[1; 200], 2, 200), Vec::from_iter(99..200));
        assert!(list(&ranges, &[1; 200], 2, 200).is_empty());
    }
}
