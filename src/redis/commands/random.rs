//! Random elements. The store can't find the n-th element, so only choices from a small collection are uniform. In a larger
//! one, a choice follows random branches of the names, and is likelier to end where few names share a prefix.

use std::ops::Bound;

use causeway_protocol::types::{CollectionType, Name, NameRange};
use itertools::Itertools;

use crate::call::Call;
use crate::element_list::{Columns, DistinctElements, ElementList};
use crate::error::{Result, SYNTAX, within};
use crate::reply::Reply;

/// Choices are uniform if the collection has at most this many elements.
const SMALL_COLLECTION: usize = 128;
/// [`choose`] stops descending, and picks uniformly, once its range has at most this many elements.
const LEAF_ELEMENTS: usize = 16;
/// The most random starting points for one sample. A larger sample takes a run of neighbouring elements from each point.
const MAX_CHOICES: usize = 32;

/// `HRANDFIELD` and `ZRANDMEMBER`. `option` is the keyword with which a client asks for the values or scores, too.
pub(super) fn names(call: &mut Call, kind: CollectionType, option: &str) -> Result<Reply> {
    let key = call.key()?;
    let count = if call.args.len() > 0 { Some(call.integer_between(-i64::MAX, i64::MAX)?) } else { None };
    let with_values = match call.option() {
        None => false,
        Some(word) if word == option && call.args.len() == 0 => true,
        Some(_) => return Err(SYNTAX),
    };
    let chosen = sample(call, &key, kind, count.unwrap_or(1), Columns::of(kind, with_values))?;
    Ok(if count.is_some() { chosen.listed(call.session.resp) } else { chosen.names().next().into() })
}

/// Returns `count` different elements, or all in the order of Redis. A negative count allows repeats.
pub(super) fn sample(
    call: &Call,
    key: &str,
    kind: CollectionType,
    count: i64,
    columns: Columns,
) -> Result<ElementList> {
    let wanted = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
    if count < 0 && call.keys.collection(key, kind)?.is_some() {
        within(wanted, call.server.options.limits.entries, "random elements", "CAUSEWAY_MAX_ENTRIES")?;
    }
    if count > 0 && call.keys.is_at_most(key, kind, wanted)? {
        let mut all = ElementList::of(call.turn, columns, call.keys.elements_in_redis_order(key, kind)?)?;
        if kind == CollectionType::SortedSet {
            all.reverse();
        }
        return Ok(all);
    }
    let mut list = if call.keys.is_at_most(key, kind, SMALL_COLLECTION.max(wanted.saturating_mul(4)))? {
        take_uniform(call, key, kind, count, columns)?
    } else {
        take_runs(call, key, kind, wanted, columns)?
    };
    list.shuffle();
    Ok(list)
}

fn take_uniform(call: &Call, key: &str, kind: CollectionType, count: i64, columns: Columns) -> Result<ElementList> {
    let length = call.keys.len(key, kind)?;
    let wanted = count.unsigned_abs();
    let repeated = 0..if count < 0 && length > 0 { wanted } else { 0 };
    let mut repeated: Vec<_> = repeated.map(|_| fastrand::u64(..length)).collect();
    repeated.sort_unstable();
    let mut repeated = repeated.into_iter().peekable();
    let mut list = ElementList::new(columns);
    let mut indexes = 0..length;
    call.keys.elements(key, kind, &NameRange::of(kind))?.visit(|element| {
        let Some(index) = indexes.next() else { return Ok(false) };
        if count >= 0 && fastrand::u64(index..length) - index < wanted - list.len() as u64 {
            list.push(call.turn, element.name, element.value)?;
        }
        while repeated.next_if_eq(&index).is_some() {
            list.push(call.turn, element.name, element.value)?;
        }
        Result::<_>::Ok((list.len() as u64) < wanted)
    })?;
    Ok(list)
}

/// Samples `wanted` distinct elements, as runs of neighbours from random starting points. The collection must have more than
/// `wanted` elements: then each run adds at least one, and the loop ends.
fn take_runs(call: &Call, key: &str, kind: CollectionType, wanted: usize, columns: Columns) -> Result<ElementList> {
    let mut taken = DistinctElements::new(columns);
    let all = NameRange::of(kind);
    while taken.list.len() < wanted
        && let Some(start) = choose(call, key, kind)?
    {
        let from = NameRange { start: Bound::Included(start), ..all.clone() };
        let around = [from, all.clone()].into_iter().map(|range| call.keys.elements(key, kind, &range));
        let goal = wanted.min(taken.list.len() + wanted.div_ceil(MAX_CHOICES));
        for element in around.flatten_ok() {
            let element = element??;
            taken.insert(call.turn, &element.name, &element.value)?;
            if taken.list.len() == goal {
                break;
            }
        }
    }
    Ok(taken.list)
}

/// Returns the address of a random element.
fn choose(call: &Call, key: &str, kind: CollectionType) -> Result<Option<Name>> {
    let read = |range: &NameRange, count| -> Result<Vec<Name>> {
        call.keys.elements(key, kind, range)?.take(count).map(|element| Ok(element?.address)).collect()
    };
    let mut range = NameRange::of(kind);
    // The number of elements in the range, if all branches had the same size.
    let mut estimate = call.keys.known_len(key, kind)?.unwrap_or(0) as usize;
    let leaf_elements = |estimate| if estimate > SMALL_COLLECTION { 1 } else { LEAF_ELEMENTS };
    let mut first = read(&range, leaf_elements(estimate) + 1)?;
    loop {
        let last = if first.len() > leaf_elements(estimate) { read(&range.clone().reversed(), 1)?.pop() } else { None };
        let Some(last) = last else { return Ok(fastrand::choice(first)) };
        let low = &first[0].as_bytes()[1..];
        let high = &last.as_bytes()[1..];
        // All names in the range share these bytes. The next one chooses the branch.
        let shared = low.iter().zip(high).take_while(|(one, other)| one == other).count();
        // An address has only the first `SHORT_BYTES` of a name and then a hash, so a longer prefix can't narrow the range.
        if shared >= Name::SHORT_BYTES {
            return Ok(fastrand::choice(read(&range, LEAF_ELEMENTS + 1)?));
        }
        if low.len() == shared && fastrand::usize(..LEAF_ELEMENTS) == 0 {
            return Ok(first.into_iter().next());
        }
        let least = first.iter().find_map(|name| name.as_bytes()[1..].get(shared)).unwrap_or(&high[shared]);
        estimate /= usize::from(high[shared] - least) + 1;
        let probe = Name::new(kind, &[&high[..shared], &[fastrand::u8(*least..=high[shared])]].concat());
        first = read(&NameRange { start: Bound::Included(probe), ..range }, leaf_elements(estimate) + 1)?;
        let Some(next) = first.first() else { return Ok(None) };
        range = NameRange::with_prefix(kind, &next.as_bytes()[1..=shared + 1]);
        first.retain(|address| range.contains(address));
    }
}
