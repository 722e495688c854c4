//! The commands that depend on the order of a list or a sorted set. They use the keyspace as the Redis port does.

use causeway_checker::data_types::{RankRange, RankedCommand, RedisReply, Scalar, Side};
use causeway_protocol::types::{Cause, CollectionType, Element, End, Keyspace, KeyspaceError, Span};

use super::ports::{list_value, named_value, names, score, trim};

pub(super) fn execute(
    keys: &mut Keyspace<'_>,
    key: &str,
    kind: CollectionType,
    command: RankedCommand,
) -> Result<RedisReply, KeyspaceError> {
    let found = match command {
        RankedCommand::Push(side, name) => {
            keys.push(key, end(side), &list_value(name, Scalar::NEW_IN_LIST))?;
            Vec::new()
        }
        RankedCommand::Insert { rank, side, name } => {
            let (pivot, value) =
                (ranked(keys, key, kind, RankRange { first: rank, count: 1 })?, list_value(name, Scalar::NEW_IN_LIST));
            pivot.iter().try_for_each(|pivot| keys.insert(key, pivot, end(side), &value))?;
            pivot
        }
        RankedCommand::Replace(rank, value) => {
            let old = ranked(keys, key, kind, RankRange { first: rank, count: 1 })?;
            for element in &old {
                keys.put_element(key, kind, &element.name, &list_value(named_value(element).0, value))?;
            }
            old
        }
        RankedCommand::Pop(side) => Vec::from_iter(keys.pop(key, kind, end(side))?),
        RankedCommand::Trim(ranks) => {
            let removed = ranked(keys, key, kind, ranks)?;
            for element in &removed {
                keys.remove_element_for(Some(Cause::Trim), key, kind, &element.name)?;
            }
            removed
        }
        RankedCommand::Keep(ranks) => {
            let kept = ranks.within(keys.len(key, kind)? as usize);
            trim(keys, key, kept.start as u64..kept.end as u64)?;
            Vec::new()
        }
        RankedCommand::Range(ranks) => ranked(keys, key, kind, ranks)?,
        RankedCommand::Rank(name) => {
            return Ok(RedisReply::Rank(keys.rank(key, kind, names(kind)[name])?.map(|rank| rank as usize)));
        }
        RankedCommand::Scores(min, max, side) => {
            keys.span(key, &Span::of_scores(min.map(score), max.map(score)), end(side))?.collect::<Result<_, _>>()?
        }
        RankedCommand::Names(min, max, side) => {
            let [min, max] = [min, max].map(|bound| bound.map(|name| names(kind)[name]));
            keys.span(key, &Span::of_names(min, max), end(side))?.collect::<Result<_, _>>()?
        }
    };
    Ok(RedisReply::Elements(found.iter().map(named_value).collect()))
}

fn end(side: Side) -> End {
    if side == Side::First { End::First } else { End::Last }
}

fn ranked(
    keys: &Keyspace<'_>,
    key: &str,
    kind: CollectionType,
    ranks: RankRange,
) -> Result<Vec<Element>, KeyspaceError> {
    let ranks = ranks.within(keys.len(key, kind)? as usize);
    let (from, elements) = keys.ranked(key, kind, ranks.start as u64..ranks.end as u64)?;
    let mut elements = elements.collect::<Result<Vec<_>, _>>()?;
    if from == End::Last {
        elements.reverse();
    }
    Ok(elements)
}
