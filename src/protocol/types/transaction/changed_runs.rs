//! Runs of consecutive stored elements that a transaction has deleted or replaced. The first walk that passes over such a run
//! records it, and later walks skip it. A draft never forgets a change, so a recorded run stays valid.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::iter;

use crate::types::record::{Name, NameRange};
use crate::types::view::{Element, Walk};

/// The shortest run (of consecutive deleted or replaced elements) that is recorded. Skipping a run takes about as long as reading
/// this many elements.
const MIN_RUN: usize = 16;

/// The *runs* of consecutive stored elements that the transaction has deleted or replaced. Maps the first address of each run to
/// its last. Runs don't overlap.
#[derive(Default)]
pub(super) struct ChangedRuns(RefCell<BTreeMap<Name, Name>>);

impl ChangedRuns {
    /// Iterates over the stored elements in a range, and skips those that the transaction has deleted or replaced. `read` reads the
    /// stored elements of a subrange.
    pub(super) fn walk<'a>(
        &'a self,
        range: NameRange,
        read: impl Fn(NameRange) -> Walk<'a> + 'a,
        is_unchanged: impl Fn(&Element) -> bool + 'a,
    ) -> Walk<'a> {
        let mut stored = read(range.clone());
        Box::new(iter::from_fn(move || {
            let mut run: Option<(Name, Name)> = None;
            let mut length = 0;
            let next = loop {
                let address = match stored.next() {
                    Some(Ok((address, Some(element)))) if !is_unchanged(&element) => address,
                    other => break other,
                };
                let known = self.take(&address);
                length += 1;
                if let Some((first, last)) = &known {
                    let far = if range.is_reverse { first } else { last };
                    stored = if range.contains(far) {
                        read(range.clone().after(far.clone()))
                    } else {
                        Box::new(iter::empty())
                    };
                    length += MIN_RUN;
                }
                let (first, last) = known.unwrap_or_else(|| (address.clone(), address));
                run = Some(match run {
                    Some((start, end)) => (start.min(first), end.max(last)),
                    None => (first, last),
                });
            };
            if length >= MIN_RUN {
                self.0.borrow_mut().extend(run);
            }
            next
        }))
    }

    /// Removes and returns the recorded range of changed elements that contains `address`.
    fn take(&self, address: &Name) -> Option<(Name, Name)> {
        let mut runs = self.0.borrow_mut();
        let first = runs.range(..=address).next_back().filter(|(_, last)| *last >= address)?.0.clone();
        runs.remove_entry(&first)
    }
}
