//! The sum of a counter or a field: its parts, less what resets undid, on top of a *base*. The base is the newest number
//! that was written as a string.

use std::sync::Arc;

use super::legacy::forms::old_part;
use crate::causality::{Dot, Hlc};
use crate::types::record::{ByteString, Part, Sibling, Siblings};

/// A written number. The greatest is the newest, so the order of the fields matters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WrittenNumber {
    pub(super) hlc: Hlc,
    /// `None` if no sibling holds the number.
    pub(super) dot: Option<Dot>,
    pub(super) number: i64,
}

/// Returns the total of a part's run that resets have undone, if any has. The reset that saw most counts.
pub(super) fn undone(record: &Siblings, dot: Dot, part: &Part) -> Option<i128> {
    let resets = record.resets().filter(|reset| reset.concerns(dot, part));
    Some(resets.max_by_key(|reset| reset.part.counter)?.total)
}

/// Returns the base that a part [carries](Part::base), unless a reset has undone it.
pub(super) fn carried_base(record: &Siblings, sibling: &Sibling) -> Option<WrittenNumber> {
    let part = sibling.value.part()?;
    let (hlc, number) = part.base?;
    let base = WrittenNumber { hlc, dot: Some(sibling.dot.origin.dot(part.run)), number };
    undone(record, sibling.dot, part).is_none().then_some(base)
}

/// Returns the sum of the parts among `members`, on top of the newest base among them and `base`.
pub(super) fn sum<'a>(
    record: &Siblings,
    members: impl Iterator<Item = &'a Sibling>,
    mut base: Option<WrittenNumber>,
) -> i128 {
    let mut sum = 0_i128;
    for member in members {
        if let Some(part) = member.value.part() {
            sum = sum.wrapping_add(part.total).wrapping_sub(undone(record, member.dot, part).unwrap_or(0));
            base = base.max(carried_base(record, member));
        } else if let Some(number) = member.value.whole_number() {
            base = base.max(Some(WrittenNumber { hlc: member.hlc, dot: Some(member.dot), number }));
        } else if let Some(total) = old_part(&member.value) {
            sum = sum.wrapping_add(total);
        }
    }
    sum.wrapping_add(base.map_or(0, |base| base.number.into()))
}

/// Returns the value of an element that is not in a sorted set, from its shown siblings: the newest, with all increments if
/// it is a number. `base` is an older number that is not in the record.
pub(super) fn element_value<'a>(
    record: &Siblings,
    shown: impl Iterator<Item = &'a Sibling> + Clone,
    base: Option<WrittenNumber>,
) -> Option<Arc<[u8]>> {
    let newest = &shown.clone().max_by_key(|sibling| sibling.age())?.value;
    let has_parts = shown.clone().any(|sibling| sibling.value.is_part());
    if has_parts && (newest.is_part() || newest.whole_number().is_some()) {
        return Some(sum(record, shown, base).to_string().as_bytes().into());
    }
    Some(newest.string().cloned().map(ByteString::into_bytes).unwrap_or_default())
}
