use std::cell::Cell;
use std::collections::BTreeSet;
use std::convert::Infallible;

use proptest::prelude::*;

use super::*;

/// A store whose keys are two bytes. Every listing records each range that it crosses.
#[derive(Default)]
struct Store {
    ranges: Arc<EmptyRanges>,
    /// The keys after each commit.
    states: Vec<BTreeSet<u16>>,
    deleted: BTreeSet<u16>,
    /// How many deleted keys lay in the subranges that were read.
    tombstones_read: Cell<usize>,
}

impl Store {
    fn commit(&mut self, key: u16, lives: bool) {
        let mut keys = self.states.last().cloned().unwrap_or_default();
        let (to, from) = if lives { (&mut keys, &mut self.deleted) } else { (&mut self.deleted, &mut keys) };
        to.insert(key);
        from.remove(&key);
        self.ranges.written(self.states.len() as u64, lives.then_some(key.to_be_bytes()).into_iter());
        self.states.push(keys);
    }

    /// Lists the state of `ago` commits before the last, with one of the other commits before each key.
    fn list(&mut self, keys: Range<u16>, is_reverse: bool, ago: usize, meanwhile: &[(u16, bool)]) -> Option<u16> {
        let position = self.states.len().saturating_sub(1 + ago);
        let state = self.states[position].clone();
        let deleted = self.deleted.clone();
        let read_count = Cell::new(0);
        let within = |set: &BTreeSet<u16>, subrange: &Range<&[u8]>| {
            let mut found =
                Vec::from_iter(set.iter().map(|key| key.to_be_bytes()).filter(|it| subrange.contains(&&it[..])));
            is_reverse.then(|| found.reverse());
            found
        };
        let read = |subrange: Range<&[u8]>| {
            read_count.set(read_count.get() + within(&deleted, &subrange).len());
            within(&state, &subrange).into_iter().map(|key| Ok::<_, Infallible>((key, ())))
        };
        let bytes = keys.start.to_be_bytes().to_vec()..keys.end.to_be_bytes().to_vec();
        let expected = within(&state, &(&*bytes.start..&*bytes.end));
        let mut listing = Listing::new(self.ranges.clone(), bytes, is_reverse, position as u64, read);
        listing.recording.iter_mut().for_each(|recording| recording.min_scan = Duration::ZERO);
        for index in 0..=meanwhile.len() {
            assert_eq!(listing.next().map(|Ok((key, ()))| key), expected.get(index).copied());
            meanwhile.get(index).into_iter().for_each(|(key, lives)| self.commit(*key, *lives));
        }
        self.tombstones_read.set(self.tombstones_read.get() + read_count.get());
        expected.first().copied().map(u16::from_be_bytes)
    }
}

proptest! {
    #[test]
    fn listing_skips_no_key(
        steps in prop::collection::vec(
            (0..20_u16, 10..30_u16, any::<bool>(), 0..3_usize, prop::collection::vec((0..30_u16, any::<bool>()), 0..5)),
            1..60,
        ),
    ) {
        let mut store = Store::default();
        store.commit(0, false);
        for (start, end, is_reverse, ago, meanwhile) in steps {
            store.list(start..end, is_reverse, ago, &meanwhile);
            let state = store.ranges.0.lock();
            prop_assert!(state.listings.is_empty());
            let ends = state.ranges.iter().map(|(start, range)| (start, &range.end));
            prop_assert!(ends.clone().zip(ends.skip(1)).all(|((_, end), (start, _))| end < start));
        }
    }
}

#[test]
fn queues_and_stacks_read_each_tombstone_only_a_few_times() {
    const ROUNDS: u16 = 100;
    for (pushes_down, pops_from_above) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut store = Store::default();
        let key = |count: u16| if pushes_down { 1_000 - count } else { 1_000 + count };
        // In a stack, this key stays beyond all tombstones.
        store.commit(key(0), true);
        for round in 0..ROUNDS {
            (1..=3).for_each(|count| store.commit(key(3 * round + count), true));
            for _ in 0..3 {
                let popped = store.list(0..2_000, pops_from_above, 0, &[]).expect("a key is left");
                store.commit(popped, false);
            }
            store.list(0..2_000, pops_from_above, 0, &[]);
        }
        let read = store.tombstones_read.get();
        assert!(read <= 3 * 3 * usize::from(ROUNDS), "{read} with {pushes_down} and {pops_from_above}");
    }
}

#[test]
fn ranges_are_bounded_and_the_newest_stay() {
    let mut state = RangeState { max_ranges: MAX_RANGES, ..RangeState::default() };
    for since in 0..5 * MAX_RANGES as u64 {
        state.record(since.to_be_bytes().to_vec()..successor(&since.to_be_bytes()), since, 0, None);
        assert!(state.ranges.len() <= MAX_RANGES);
        assert!(state.ranges.contains_key(&since.saturating_sub(100).to_be_bytes()[..]));
    }
}

#[test]
fn range_of_a_bulk_delete_outlasts_scattered_writes() {
    let mut random = fastrand::Rng::with_seed(43);
    let mut store = Store { deleted: (0..10_000).collect(), ..Store::default() };
    store.ranges.removed(0, vec![0]..vec![u8::MAX], 1_000_000);
    for _ in 0..20 {
        let written = random.choose_multiple(0..10_000, 8);
        written.iter().for_each(|key| store.commit(*key, true));
        store.list(0..10_000, false, 0, &[(20_000, false); 8]);
        written.iter().for_each(|key| store.commit(*key, false));
        store.list(0..10_000, false, 0, &[]);
    }
    assert_eq!(store.tombstones_read.get(), 20 * 8, "only the written keys are read once more");
}

#[test]
fn range_of_a_bulk_delete_outlasts_a_commit_of_sorted_keys() {
    let ranges = EmptyRanges::default();
    ranges.removed(0, vec![0]..vec![u8::MAX], 100_000_000);
    ranges.written(1, (1..=100).map(|key| [key]));
    assert_eq!(ranges.0.lock().ranges.len(), 101);
}
