//! Random elements. Each choice is uniform: it draws a rank, and finds its element by the collection's block counts.

use std::collections::BTreeSet;

use causeway_protocol::types::{BlockCounts, CollectionType, NameRange};

use super::Call;
use crate::error::{Result, SYNTAX, within};
use crate::wire::element_list::{Columns, ElementList};
use crate::wire::reply::Reply;

/// A collection with at most this many elements has no block counts.
const SMALL_COLLECTION: usize = 2 * BlockCounts::DEFAULT_CAPACITY as usize;
/// Finding one element by its rank takes about as long as a walk over this many.
const RANK_COST: usize = 32;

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

/// Returns `count` distinct random elements. If the collection has no more than that, returns all elements, in the order in which
/// Redis would. A negative count allows repeats.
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
        let mut all = ElementList::of(call.supervisor, columns, call.keys.elements_in_redis_order(key, kind)?)?;
        if kind == CollectionType::SortedSet {
            all.reverse();
        }
        return Ok(all);
    }
    let ranks = draw_ranks(call.keys.len(key, kind)?, count);
    let mut list = ElementList::new(columns);
    if call.keys.is_at_most(key, kind, SMALL_COLLECTION.max(wanted.saturating_mul(RANK_COST)))? {
        let mut ranks = ranks.into_iter().peekable();
        let mut walked = 0..;
        call.keys.elements(key, kind, &NameRange::of(kind))?.visit(|element| {
            let rank = walked.next();
            while ranks.next_if(|drawn| Some(*drawn) == rank).is_some() {
                list.push(call.supervisor, element.name, element.value)?;
            }
            Result::<_>::Ok(ranks.peek().is_some())
        })?;
    } else {
        for rank in ranks {
            if let Some(element) = call.keys.element_at(key, kind, rank)? {
                list.push(call.supervisor, &element.name, &element.value)?;
            }
        }
    }
    list.shuffle();
    Ok(list)
}

/// Returns `count` different ranks below `length`, in ascending order. A negative count allows repeats.
fn draw_ranks(length: u64, count: i64) -> Vec<u64> {
    let wanted = count.unsigned_abs();
    if count < 0 && length > 0 {
        let mut ranks = Vec::from_iter((0..wanted).map(|_| fastrand::u64(..length)));
        ranks.sort_unstable();
        return ranks;
    }
    // Floyd's algorithm.
    let mut ranks = BTreeSet::new();
    for last in length.saturating_sub(wanted)..length {
        if !ranks.insert(fastrand::u64(..=last)) {
            ranks.insert(last);
        }
    }
    ranks.into_iter().collect()
}
