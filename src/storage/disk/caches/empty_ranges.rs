//! A cache of key ranges that hold only tombstones, such as those that a queue leaves behind. A [`Listing`] (a range scan) records
//! such a range if crossing it took long. Later listings skip the range, in both directions. A write into the range *cuts* it into
//! two pieces. A bulk delete records its ranges at once.
//!
//! A [`ShownListing`] does the same for the elements that a collection had before it expired, which reads hide.
//!
//! Promises: a range that is skipped is empty in the snapshot that the listing reads; memory is bounded.

mod hidden;

use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::Arc;
use std::time::{Duration, Instant};

use causeway_protocol::causality::WallMs;
pub(crate) use hidden::ShownListing;
use parking_lot::Mutex;

/// A range scan caches an empty range if crossing it took at least this long: the time to read about a hundred tombstones.
const MIN_SCAN: Duration = Duration::from_micros(100);

/// A range scan that takes this long to cross an empty range caches it as if a bulk delete had left it, with one deleted record for
/// each microsecond of the scan. That protects the range from eviction, because the cache keeps the ranges with the most deleted
/// records.
const LONG_SCAN: Duration = Duration::from_millis(50);

/// The default limit for the number of ranges. At the limit, the less useful half is dropped: first the ranges with the fewest
/// deleted records, then the oldest.
const MAX_RANGES: usize = 1_024;

/// Reading this many records takes about as long as skipping one empty range. So the range of a bulk delete with fewer records is not
/// cached. The threshold also applies to the pieces of a range that a write has split: if a piece has at least this many deleted
/// records, its next split keeps both sides ([`KeptSide::Both`]).
const MIN_REMOVED: u64 = 64;

/// Compaction has usually dropped the records of a bulk delete within this time. After that, an empty range with fewer than
/// `SMALL_PIECE_RECORDS` deleted records only slows listings down, so the cache drops the range.
const PIECES_KEPT: Duration = Duration::from_secs(300);
const SMALL_PIECE_RECORDS: u64 = 65_536;

/// A range scan stops looking for new empty ranges once it has reached this many keys quickly and without skipping a known range. So
/// a long scan does not read the clock for every key.
const RECORDING_KEYS: usize = 128;

type Keys = Range<Vec<u8>>;

pub(crate) struct EmptyRanges(Mutex<RangeState>);

impl Default for EmptyRanges {
    fn default() -> Self {
        Self::with_limit(MAX_RANGES)
    }
}

#[derive(Default)]
struct RangeState {
    max_ranges: usize,
    /// The position of the last commit.
    position: u64,
    /// The empty ranges, keyed by their first key. They don't overlap.
    ranges: BTreeMap<Vec<u8>, EmptyRange>,
    /// The running range scans that may add an empty range to the cache, by id.
    listings: BTreeMap<u64, RecordingListing>,
    next_listing: u64,
    forgets_pieces_at: Option<Instant>,
}

#[derive(Clone)]
struct EmptyRange {
    /// The first key after the range.
    end: Vec<u8>,
    /// The range is empty in all snapshots from the commit at this position on.
    since: u64,
    keeps: KeptSide,
    /// The estimated number of records that bulk deletes have deleted from the range.
    removed: u64,
    /// Set if the range is a run of [hidden] elements, which their collection had before it expired and was written again. The value
    /// is the time at which the collection's new *life* began. The range is empty only for readers of that life.
    life: Option<WallMs>,
}

/// Which pieces of an empty range stay cached when a write splits the range: the piece below the written key, the piece above, or
/// both. The first split keeps both, because either piece may have the tombstones. If these pieces have few deleted records, later
/// splits keep only the lowest part of the lower piece, and the highest part of the upper piece. So many writes into one range leave
/// two ranges, and not many small ones.
#[derive(Clone, Copy, PartialEq)]
enum KeptSide {
    Lower,
    Upper,
    Both,
}

struct RecordingListing {
    keys: Keys,
    /// The smallest range that covers all writes into `keys` since the range scan began.
    written: Option<Keys>,
}

fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

fn up_to(key: &[u8]) -> (Bound<&[u8]>, Bound<&[u8]>) {
    (Bound::Unbounded, Bound::Included(key))
}

impl RangeState {
    /// Caches an empty range, and merges it with the cached ranges that it overlaps or adjoins. A neighbour is dropped instead if it
    /// is valid for another [life](hidden) of the collection. A new life begins when an expired collection is written again.
    fn record(&mut self, Range { mut start, mut end }: Keys, mut since: u64, mut removed: u64, life: Option<WallMs>) {
        if start >= end {
            return;
        }
        if let Some((before, other)) = self.ranges.range::<[u8], _>(up_to(&start)).next_back()
            && other.end >= start
        {
            if other.life != life {
                self.ranges.remove(&before.clone());
            } else if other.end >= end {
                // A cached range already covers the new one, so leave it unchanged. A merged range would be valid only from the later
                // of the two positions on, so scans of older snapshots could no longer skip it.
                return;
            } else {
                start.clone_from(before);
            }
        }
        while let Some(neighbour) = self.ranges.range::<Vec<u8>, _>(&start..=&end).next().map(|(key, _)| key.clone())
            && let Some(other) = self.ranges.remove(&neighbour)
        {
            if other.life == life {
                (end, since) = (end.max(other.end), since.max(other.since));
                removed += other.removed;
            }
        }
        // Starts the timer after which small ranges are dropped (`PIECES_KEPT`). A range of hidden elements (from before their
        // collection's expiry) does not start it, because no compaction drops those records.
        if removed > 0 && life.is_none() {
            self.forgets_pieces_at.get_or_insert_with(|| Instant::now() + PIECES_KEPT);
        }
        self.insert(start, EmptyRange { end, since, keeps: KeptSide::Both, removed, life });
    }

    fn write(&mut self, key: &[u8]) {
        self.cut(key);
        for RecordingListing { keys, written } in self.listings.values_mut() {
            if *keys.start <= *key && *key < *keys.end {
                let Range { start, end } = written.take().unwrap_or_else(|| key.to_vec()..key.to_vec());
                *written = Some(start.min(key.to_vec())..end.max(successor(key)));
            }
        }
    }

    /// Cuts a written key out of the empty range that contains it, if there is one.
    fn cut(&mut self, key: &[u8]) {
        let around = self.ranges.range::<[u8], _>(up_to(key)).next_back().filter(|(_, range)| *range.end > *key);
        let Some((start, range)) = around.map(|(start, range)| (start.clone(), range.clone())) else { return };
        self.ranges.remove(&start);
        let removed = range.removed.div_ceil(2);
        let (lower, upper) = match removed {
            MIN_REMOVED.. => (KeptSide::Both, KeptSide::Both),
            _ => (KeptSide::Lower, KeptSide::Upper),
        };
        if range.keeps != KeptSide::Upper && *start < *key {
            self.insert(start, EmptyRange { end: key.to_vec(), keeps: lower, removed, ..range });
        }
        if range.keeps != KeptSide::Lower && successor(key) < range.end {
            self.insert(successor(key), EmptyRange { keeps: upper, removed, ..range });
        }
    }

    fn insert(&mut self, start: Vec<u8>, range: EmptyRange) {
        if self.ranges.len() >= self.max_ranges {
            let mut worth: Vec<_> = self.ranges.values().map(|range| (range.removed, range.since)).collect();
            let median = *worth.select_nth_unstable(self.max_ranges / 2).1;
            self.ranges.retain(|_, range| (range.removed, range.since) > median);
        }
        self.ranges.insert(start, range);
    }

    /// Splits off and returns the first subrange of `rest` that is not known to be empty in the snapshot at `position`. Also returns
    /// whether a known empty range was skipped to reach that subrange.
    fn next_subrange(&self, rest: &mut Keys, is_reverse: bool, position: u64, life: Option<WallMs>) -> (Keys, bool) {
        let mut subrange = rest.clone();
        let is_valid = |(_, range): &(&Vec<u8>, &EmptyRange)| range.since <= position && range.life == life;
        if is_reverse {
            let before = self.ranges.range::<Vec<u8>, _>(..&rest.end).rev();
            for (start, range) in before.take_while(|(_, range)| range.end > rest.start).filter(is_valid) {
                if range.end < subrange.end {
                    subrange.start.clone_from(&range.end);
                    break;
                }
                subrange.end.clone_from(start);
            }
            let has_skipped = subrange.end != rest.end;
            rest.end.clone_from(&subrange.start);
            return (subrange, has_skipped);
        }
        let around = self.ranges.range::<Vec<u8>, _>(..&rest.start).next_back().filter(|(_, it)| it.end > rest.start);
        for (start, range) in
            around.into_iter().chain(self.ranges.range::<Vec<u8>, _>(&rest.start..&rest.end)).filter(is_valid)
        {
            if *start > subrange.start {
                subrange.end.clone_from(start);
                break;
            }
            subrange.start.clone_from(&range.end);
        }
        let has_skipped = subrange.start != rest.start;
        rest.start.clone_from(&subrange.end);
        (subrange, has_skipped)
    }
}

impl EmptyRanges {
    pub(crate) fn with_limit(max_ranges: usize) -> Self {
        Self(RangeState { max_ranges, ..RangeState::default() }.into())
    }

    /// Records that the commit at `position` empties the range `keys`, which had `records` records. Call before
    /// [`written`](Self::written).
    pub(crate) fn removed(&self, position: u64, keys: Keys, records: u64) {
        if records >= MIN_REMOVED {
            self.0.lock().record(keys, position, records, None);
        }
    }

    /// Cuts the keys that a commit writes out of the empty ranges. Call before the commit at `position` becomes visible.
    pub(crate) fn written(&self, position: u64, keys: impl Iterator<Item = impl AsRef<[u8]>>) {
        self.written_by(position, &[], keys, |key| key);
    }

    /// Like [`written`](Self::written), but computes each key only when it is needed, with `key_of`, because a list of all keys would
    /// take much memory. `prefix` lets the call return early if no cached range and no running scan starts with it. So each key must
    /// begin with `prefix`, and so must the first key of any empty range that contains one of the keys.
    pub(crate) fn written_by<C, K: AsRef<[u8]>>(
        &self,
        position: u64,
        prefix: &[u8],
        changes: impl Iterator<Item = C>,
        key_of: impl Fn(C) -> K,
    ) {
        let mut state = self.0.lock();
        state.position = position;
        let next_range = state.ranges.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded)).next();
        let has_range = next_range.is_some_and(|(start, _)| start.starts_with(prefix));
        if !has_range && !state.listings.values().any(|listing| listing.keys.start.starts_with(prefix)) {
            return;
        }
        if state.forgets_pieces_at.is_none() {
            return changes.for_each(|change| state.write(key_of(change).as_ref()));
        }
        // Shuffles the keys. When a key splits a range, `cut` assumes that each piece has half of the range's deleted records. Sorted
        // keys would each split the range near its start, so that estimate would be far off.
        let mut changes = Vec::from_iter(changes);
        fastrand::Rng::with_seed(position).shuffle(&mut changes);
        changes.into_iter().for_each(|change| state.write(key_of(change).as_ref()));
    }
}

/// An iterator over the records of a key range in one snapshot, which skips known empty ranges and records new ones. The function `R`
/// reads a subrange, in the listing's direction.
pub(crate) struct Listing<R, I> {
    ranges: Arc<EmptyRanges>,
    read: R,
    is_reverse: bool,
    position: u64,
    life: Option<WallMs>,
    subrange: Option<I>,
    /// The range that remains to be read after `subrange`.
    rest: Keys,
    /// The state that the scan needs to find and cache new empty ranges. `None` once the scan has stopped looking for them. Also
    /// `None` if a newer commit than the scan's snapshot already existed at the start, because that commit may have written into such
    /// a range.
    recording: Option<Recording>,
}

struct Recording {
    id: u64,
    /// The range that remains after the last key that the scan has found.
    ahead: Keys,
    found: usize,
    min_scan: Duration,
}

impl<R, I> Listing<R, I> {
    pub(crate) fn new(ranges: Arc<EmptyRanges>, keys: Keys, is_reverse: bool, position: u64, read: R) -> Self {
        let mut state = ranges.0.lock();
        if state.forgets_pieces_at.take_if(|at| *at <= Instant::now()).is_some() {
            state.ranges.retain(|_, range| !(1..SMALL_PIECE_RECORDS).contains(&std::mem::take(&mut range.removed)));
        }
        let recording = (state.position <= position).then(|| {
            let id = state.next_listing;
            state.next_listing += 1;
            state.listings.insert(id, RecordingListing { keys: keys.clone(), written: None });
            Recording { id, ahead: keys.clone(), found: 0, min_scan: MIN_SCAN }
        });
        drop(state);
        Self { ranges, read, is_reverse, position, life: None, subrange: None, rest: keys, recording }
    }

    /// Returns the empty range that the scan has just crossed: from the last key that it found to the key `next`. If `next` is `None`,
    /// the range extends to the end of the scan.
    fn crossed(&self, next: Option<&[u8]>) -> Option<Keys> {
        let Range { start, end } = self.recording.as_ref()?.ahead.clone();
        let crossed = match next {
            Some(key) if self.is_reverse => successor(key)..end,
            Some(key) => start..key.to_vec(),
            None => start..end,
        };
        (!crossed.is_empty()).then_some(crossed)
    }

    fn record(&self, crossed: Keys, removed: u64) {
        let mut state = self.ranges.0.lock();
        let written = self.recording.as_ref().and_then(|it| state.listings.get(&it.id)?.written.clone());
        let mut record = |keys, removed| state.record(keys, self.position, removed, self.life);
        match written {
            None => record(crossed, removed),
            Some(written) => {
                record(crossed.start.clone()..written.start.min(crossed.end.clone()), removed / 2);
                record(written.end.max(crossed.start)..crossed.end, removed / 2);
            }
        }
    }

    /// Records that the scan has reached `key`, so that the next empty range can only begin beyond it. `None` stands for the end of
    /// the scan. `is_sparse` says that the scan reached the key slowly, or by skipping an empty range; such a key does not count
    /// towards `RECORDING_KEYS`.
    fn found(&mut self, key: Option<&[u8]>, is_sparse: bool) {
        let Some(Recording { ahead, found, .. }) = &mut self.recording else { return };
        *found += usize::from(!is_sparse);
        match key.filter(|_| *found < RECORDING_KEYS) {
            Some(key) if self.is_reverse => key.clone_into(&mut ahead.end),
            Some(key) => {
                key.clone_into(&mut ahead.start);
                ahead.start.push(0);
            }
            None => self.stop_recording(),
        }
    }

    fn stop_recording(&mut self) {
        if let Some(recording) = self.recording.take() {
            self.ranges.0.lock().listings.remove(&recording.id);
        }
    }
}

impl<R: FnMut(Range<&[u8]>) -> I, I: Iterator> Listing<R, I> {
    /// Returns the next record, and how many ranges were skipped before it.
    fn advance(&mut self) -> (Option<I::Item>, u64) {
        let mut skips = 0;
        loop {
            let next = self.subrange.as_mut().and_then(Iterator::next);
            if next.is_some() || self.rest.is_empty() {
                return (next, skips);
            }
            let (subrange, skipped) =
                self.ranges.0.lock().next_subrange(&mut self.rest, self.is_reverse, self.position, self.life);
            skips += u64::from(skipped);
            self.subrange = (!subrange.is_empty()).then(|| (self.read)(&*subrange.start..&*subrange.end));
        }
    }
}

impl<K, V, E, R, I> Iterator for Listing<R, I>
where
    K: AsRef<[u8]>,
    R: FnMut(Range<&[u8]>) -> I,
    I: Iterator<Item = Result<(K, V), E>>,
{
    type Item = I::Item;

    fn next(&mut self) -> Option<Self::Item> {
        let timer = self.recording.as_ref().map(|recording| (Instant::now(), recording.min_scan));
        let (next, skips) = self.advance();
        let has_skipped = skips > 0;
        let (Some((began, min_scan)), Ok(found)) = (timer, next.as_ref().map(Result::as_ref).transpose()) else {
            self.stop_recording();
            return next;
        };
        let key = found.map(|(key, _)| key.as_ref());
        let took = began.elapsed();
        let is_sparse = has_skipped || took >= min_scan;
        if let Some(crossed) = is_sparse.then(|| self.crossed(key)).flatten() {
            // Decides whether to cache the empty range that the scan has just crossed:
            // - If crossing it took `LONG_SCAN` or longer, cache it.
            // - If the scan has skipped a cached range inside it, cache it. The cached range thus grows as keys beside it are
            //   deleted.
            // - Otherwise read the range again, and cache it only if that is slow, too. The first read may have been slow only
            //   because the thread waited for a processor or for the disk.
            let again = Instant::now();
            if took >= LONG_SCAN {
                self.record(crossed, took.as_micros() as u64);
            } else if has_skipped
                || ((self.read)(&*crossed.start..&*crossed.end).next().is_none() && again.elapsed() >= min_scan)
            {
                self.record(crossed, 0);
            }
        }
        self.found(key, is_sparse);
        next
    }
}

impl<R, I> Drop for Listing<R, I> {
    fn drop(&mut self) {
        self.stop_recording();
    }
}

#[cfg(test)]
mod tests;
