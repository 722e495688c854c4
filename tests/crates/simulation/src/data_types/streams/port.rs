//! Uses the keyspace as the Redis port's commands for streams do, and answers in the checker's types.

use std::ops::RangeInclusive;

use causeway_checker::data_types::{FOREVER, Millis};
use causeway_checker::streams::{
    EntryBatch, EntryId, EntryTag, GroupCommand, GroupListing, PendingRow, StreamCommand, StreamListing, StreamReading,
    StreamReply,
};
use causeway_protocol::causality::WallMs;
use causeway_protocol::types::{
    CollectionType, DeliveryLimits, Element, End, EntryContent, GroupName, GroupStart, KeyStates, Keyspace,
    KeyspaceError, NameRange, NewId, PendingEntry, StreamId,
};

use super::scenario::CONSUMERS;
use crate::data_types::ports::{LIMITS, READABLE, ttl};

const KEY: &str = "s";
const ALL: RangeInclusive<StreamId> = StreamId::ZERO..=StreamId::MAX;
pub(super) const UNLIMITED: DeliveryLimits =
    DeliveryLimits { entries: usize::MAX, bytes: usize::MAX, skipped: usize::MAX };

type Result<T> = std::result::Result<T, KeyspaceError>;

fn stream_id((ms, sequence): EntryId) -> StreamId {
    StreamId { ms, sequence }
}

fn entry_id(id: StreamId) -> EntryId {
    (id.ms, id.sequence)
}

fn tagged(entry: &Element) -> (EntryId, EntryTag) {
    let value = EntryContent(&entry.value).words().nth(1).and_then(|value| value.try_into().ok());
    (entry_id(StreamId::of_name(&entry.name)), EntryTag::from_be_bytes(value.expect("clients write only tags")))
}

fn group_name(group: &u8) -> GroupName<'_> {
    GroupName { key: KEY, name: std::slice::from_ref(group) }
}

/// Lists the stream, and lets each group deliver in a transaction that is dropped.
pub(super) fn read(records: &dyn KeyStates, now: Millis) -> Option<StreamReading> {
    let keys = || Keyspace::new(records, LIMITS, WallMs(now));
    let listing = list(&keys()).expect(READABLE)?;
    let rest = |group: &u8| (*group, deliver(&mut keys(), group_name(group), UNLIMITED).expect(READABLE));
    Some(StreamReading { undelivered: listing.groups.keys().map(rest).collect(), listing })
}

fn list(keys: &Keyspace<'_>) -> Result<Option<StreamListing>> {
    let Some(item) = keys.get(KEY)? else { return Ok(None) };
    let entries = keys.entries(KEY, ALL, End::First)?.map(|entry| Ok(tagged(&entry?))).collect::<Result<Vec<_>>>()?;
    assert!(entries.is_sorted_by(|one, next| one.0 < next.0), "XRANGE is out of order");
    assert_eq!(keys.stream_length(KEY)?, entries.len() as u64, "XLEN differs from XRANGE");
    let mut listing = StreamListing {
        end: item.expiry.end(keys.now()).map_or(FOREVER, |end| end.0),
        last_id: entry_id(keys.stream_state(KEY)?.last_id),
        entries: entries.into_iter().collect(),
        ..StreamListing::default()
    };
    for group in keys.groups(KEY)? {
        let (name, _) = group?;
        listing.groups.insert(name[0], list_group(keys, group_name(&name[0]))?);
    }
    Ok(Some(listing))
}

fn list_group(keys: &Keyspace<'_>, at: GroupName<'_>) -> Result<GroupListing> {
    let pending = list_pending(keys, at, None)?;
    assert_eq!(
        keys.pending_count(at)?,
        pending.len() as u64,
        "the number of pending entries differs from their listing"
    );
    for consumer in 0..CONSUMERS {
        let owned = Vec::from_iter(pending.iter().copied().filter(|(_, row)| row.consumer == consumer));
        assert_eq!(
            list_pending(keys, at, Some(&[consumer]))?,
            owned,
            "the listings of a consumer and its group differ"
        );
    }
    let consumers = keys.consumers(at)?.map(|consumer| Ok(consumer?.0[0])).collect::<Result<_>>()?;
    Ok(GroupListing { consumers, pending: pending.into_iter().collect() })
}

fn list_pending(keys: &Keyspace<'_>, at: GroupName<'_>, owner: Option<&[u8]>) -> Result<Vec<(EntryId, PendingRow)>> {
    let mut rows = Vec::new();
    for pending in keys.pending_entries(at, owner, ALL)? {
        let (id, PendingEntry { consumer, delivered_ms, deliveries, .. }) = pending?;
        rows.push((entry_id(id), PendingRow { consumer: consumer[0], delivered: delivered_ms, deliveries }));
    }
    Ok(rows)
}

fn deliver(keys: &mut Keyspace<'_>, at: GroupName<'_>, limits: DeliveryLimits) -> Result<EntryBatch> {
    let group = keys.group(at)?.expect("the caller has found it");
    let delivery = keys.deliver(at, group, limits)?;
    Ok(EntryBatch { entries: delivery.entries.iter().map(tagged).collect(), may_have_more: delivery.may_have_more })
}

pub(super) fn execute(keys: &mut Keyspace<'_>, command: StreamCommand, limits: DeliveryLimits) -> Result<StreamReply> {
    Ok(match command {
        StreamCommand::Add(id, tag) => {
            let wanted = id.map(stream_id).map_or(NewId::Any, NewId::Exact);
            let added = keys.add_entry(KEY, wanted, [&b"f"[..], &tag.to_be_bytes()].into_iter())?;
            added.map(entry_id).map_or(StreamReply::Nothing, StreamReply::Id)
        }
        StreamCommand::CreateGroup(group, _) if keys.group(group_name(&group))?.is_some() => StreamReply::Nothing,
        StreamCommand::CreateGroup(group, start) => {
            keys.destroy_group(group_name(&group), usize::MAX)?;
            in_group(keys, group_name(&group), GroupCommand::SetId(start), limits)?
        }
        StreamCommand::Del => StreamReply::Count(keys.delete(KEY)?.into()),
        StreamCommand::List => list(keys)?.map_or(StreamReply::Nothing, StreamReply::Listing),
        _ if keys.outline(KEY)?.is_none() => StreamReply::Nothing,
        StreamCommand::DeleteEntry { rank } => {
            let entry = keys.entries(KEY, ALL, End::First)?.nth(rank).transpose()?;
            match entry.map(|entry| StreamId::of_name(&entry.name)) {
                Some(id) if keys.delete_entry(KEY, id)? => StreamReply::Id(entry_id(id)),
                _ => StreamReply::Nothing,
            }
        }
        StreamCommand::TrimToLength(most) => trim(keys, keys.stream_length(KEY)?.saturating_sub(most as u64))?,
        StreamCommand::TrimBefore(id) => trim(keys, keys.entries_before(KEY, stream_id(id))?)?,
        StreamCommand::Expire(ms) => {
            keys.renew(KEY, ttl(ms))?;
            StreamReply::Done
        }
        StreamCommand::InGroup(group, _) if keys.group(group_name(&group))?.is_none() => StreamReply::Nothing,
        StreamCommand::InGroup(group, command) => in_group(keys, group_name(&group), command, limits)?,
    })
}

fn all_elements(keys: &Keyspace<'_>) -> Result<Vec<Element>> {
    keys.elements(KEY, CollectionType::Stream, &NameRange::of(CollectionType::Stream))?.collect()
}

fn trim(keys: &mut Keyspace<'_>, count: u64) -> Result<StreamReply> {
    keys.trim_entries(KEY, count)?;
    Ok(StreamReply::Count(count as usize))
}

fn in_group(
    keys: &mut Keyspace<'_>,
    at: GroupName<'_>,
    command: GroupCommand,
    limits: DeliveryLimits,
) -> Result<StreamReply> {
    let now = keys.now().0;
    Ok(match command {
        GroupCommand::SetId(start) => {
            keys.start_group(at, start.map(stream_id).map_or(GroupStart::Unseen, GroupStart::After), None)?;
            StreamReply::Done
        }
        GroupCommand::Destroy => {
            keys.destroy_group(at, usize::MAX)?;
            StreamReply::Done
        }
        GroupCommand::Read { consumer, count, needs_ack } => {
            let before = all_elements(keys)?;
            let batch = deliver(keys, at, DeliveryLimits { entries: count, ..limits })?;
            assert!(!batch.may_have_more || all_elements(keys)? != before, "a client would repeat this read for ever");
            for (id, _) in batch.entries.iter().filter(|_| needs_ack) {
                keys.put_pending(at, stream_id(*id), &PendingEntry::new(&[consumer], now, 1))?;
            }
            if !batch.entries.is_empty() {
                keys.see_consumer(at, &[consumer])?;
            }
            StreamReply::Batch(batch)
        }
        GroupCommand::Ack { rank } | GroupCommand::Claim { rank, .. } => {
            let Some(&(id, row)) = list_pending(keys, at, None)?.get(rank) else { return Ok(StreamReply::Nothing) };
            match command {
                GroupCommand::Claim { consumer, .. } if keys.entry(KEY, stream_id(id))?.is_some() => {
                    keys.put_pending(at, stream_id(id), &PendingEntry::new(&[consumer], now, row.deliveries + 1))?;
                    keys.see_consumer(at, &[consumer])?;
                }
                _ => assert!(keys.acknowledge(at, stream_id(id))?, "a listed entry is not pending"),
            }
            StreamReply::Id(id)
        }
        GroupCommand::DeleteConsumer(consumer) => {
            StreamReply::Count(keys.delete_consumer(at, &[consumer], usize::MAX)?)
        }
    })
}
