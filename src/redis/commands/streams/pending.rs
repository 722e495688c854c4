//! Acknowledging, listing and claiming pending entries.

use std::ops::RangeInclusive;

use causeway_protocol::types::{GroupName, PendingEntry, StreamId};

use super::groups::create_consumer;
use super::{group_of_key, parse_id, range_end, range_start, take_count, take_ids};
use crate::commands::Call;
use crate::error::{Result, SYNTAX, error, shown};
use crate::wire::element_list::{Columns, ElementList, ReplySize};
use crate::wire::numbers::integer;
use crate::wire::reply::Reply;

/// As in Redis, `XAUTOCLAIM` looks at this many pending entries for each that it may claim.
const ATTEMPTS_PER_CLAIM: usize = 10;
const DEFAULT_CLAIMS: usize = 100;
const MAX_CLAIMS: i64 = i64::MAX / 16;

pub(super) fn idle_ms(call: &Call, since_ms: u64) -> i64 {
    call.keys.now().0.saturating_sub(since_ms).cast_signed()
}

pub(in crate::commands) fn xack(call: &mut Call) -> Result<Reply> {
    let at = GroupName { key: &call.key()?, name: call.bytes()? };
    let mut acknowledged = 0_usize;
    if call.keys.group(at)?.is_some() {
        for id in take_ids(call)? {
            acknowledged += usize::from(call.keys.acknowledge(at, id)?);
        }
    }
    Ok(acknowledged.into())
}

pub(in crate::commands) fn xpending(call: &mut Call) -> Result<Reply> {
    let at = GroupName { key: &call.key()?, name: call.bytes()? };
    match call.args.len() {
        0 => return summary(call, at),
        3..=6 => {}
        _ => return Err(SYNTAX),
    }
    let mut start = call.bytes()?;
    let mut min_idle_ms = 0;
    if start.eq_ignore_ascii_case(b"idle") {
        min_idle_ms = call.integer()?;
        start = call.bytes()?;
    }
    let end = call.bytes()?;
    let count = take_count(call)?;
    let ids = range_start(start)?..=range_end(end)?;
    let consumer = call.args.next();
    group_of_key(call, at, "")?;
    let mut rows = Vec::new();
    let mut size = ReplySize::default();
    let mut all = call.keys.pending_entries(at, consumer, ids)?;
    while rows.len() < count
        && let Some((id, PendingEntry { consumer, delivered_ms, deliveries, .. })) = all.next().transpose()?
    {
        let idle_ms = idle_ms(call, delivered_ms);
        if idle_ms >= min_idle_ms {
            let row = vec![id.into(), consumer[..].into(), idle_ms.into(), deliveries.cast_signed().into()];
            size.add(call.supervisor, row.len(), consumer.len())?;
            rows.push(Reply::Array(row));
        }
    }
    Ok(Reply::Array(rows))
}

fn summary(call: &Call, at: GroupName) -> Result<Reply> {
    group_of_key(call, at, "")?;
    let (first, last) = call.keys.pending_ids(at)?.map(RangeInclusive::into_inner).unzip();
    let counts = call.keys.pending_counts(at)?;
    let mut size = ReplySize::default();
    counts.keys().try_for_each(|consumer| size.add(call.supervisor, 2, consumer.len()))?;
    let total: u64 = counts.values().sum();
    let rows = counts.iter().map(|(name, count)| Reply::array([&name[..], count.to_string().as_bytes()]));
    let consumers = if total == 0 { Reply::NullArray } else { Reply::array(rows) };
    Ok(Reply::array([total.cast_signed().into(), first.into(), last.into(), consumers]))
}

/// The arguments of `XCLAIM` or `XAUTOCLAIM`, and its results so far.
struct EntryClaim<'a> {
    at: GroupName<'a>,
    consumer: &'a [u8],
    min_idle_ms: i64,
    delivered_ms: u64,
    deliveries: Option<u64>,
    /// The option `FORCE`: also claim entries that are not pending.
    is_forced: bool,
    wants_only_ids: bool,
    claimed: ElementList,
    /// The ids of pending entries that the stream no longer has.
    deleted: Vec<StreamId>,
}

fn take_number(call: &mut Call, what: &str) -> Result<i64> {
    integer(call.bytes()?)
        .ok_or_else(|| format!("Invalid {what} argument for {}", call.spec.name.to_ascii_uppercase()).into())
}

impl<'a> EntryClaim<'a> {
    /// Takes the consumer and the minimum idle time.
    fn take<'c: 'a>(call: &mut Call<'c, '_>, at: GroupName<'a>) -> Result<Self> {
        Ok(Self {
            at,
            consumer: call.bytes()?,
            min_idle_ms: take_number(call, "min-idle-time")?,
            delivered_ms: call.keys.now().0,
            deliveries: None,
            is_forced: false,
            wants_only_ids: false,
            claimed: ElementList::new(Columns::NamesAndValues),
            deleted: Vec::new(),
        })
    }

    fn claim(&mut self, call: &mut Call, id: StreamId) -> Result<()> {
        let Some(content) = call.keys.entry(self.at.key, id)? else {
            self.deleted.extend(call.keys.acknowledge(self.at, id)?.then_some(id));
            return Ok(());
        };
        let earlier = match call.keys.pending_entry(self.at, id)? {
            Some(pending) if idle_ms(call, pending.delivered_ms) >= self.min_idle_ms => pending.deliveries,
            None if self.is_forced => 1,
            _ => return Ok(()),
        };
        let deliveries = self.deliveries.unwrap_or(earlier.wrapping_add(u64::from(!self.wants_only_ids)));
        call.keys.put_pending(self.at, id, &PendingEntry::new(self.consumer, self.delivered_ms, deliveries))?;
        if self.claimed.len() == 0 {
            call.keys.see_consumer(self.at, self.consumer)?;
        }
        self.claimed.push(call.supervisor, &id.to_bytes(), if self.wants_only_ids { &[] } else { &content })
    }

    fn into_reply(self) -> Reply {
        if self.wants_only_ids {
            Reply::array(self.claimed.names().map(StreamId::of_name))
        } else {
            Reply::Entries(self.claimed.into())
        }
    }
}

pub(in crate::commands) fn xclaim(call: &mut Call) -> Result<Reply> {
    let at = GroupName { key: &call.key()?, name: call.bytes()? };
    group_of_key(call, at, "")?;
    let mut claim = EntryClaim::take(call, at)?;
    let ids = call.args.clone().map_while(|word| parse_id(word).ok());
    for _ in ids.clone() {
        call.args.next();
    }
    let now_ms = call.keys.now().0.cast_signed();
    let mut delivered_ms = now_ms;
    let mut last_id = StreamId::ZERO;
    while let Some(option) = call.args.next() {
        match (&*shown(option).to_ascii_lowercase(), call.args.len()) {
            ("force", _) => claim.is_forced = true,
            ("justid", _) => claim.wants_only_ids = true,
            ("idle", 1..) => delivered_ms = now_ms.saturating_sub(take_number(call, "IDLE option")?),
            ("time", 1..) => delivered_ms = take_number(call, "TIME option")?,
            ("retrycount", 1..) => claim.deliveries = take_number(call, "RETRYCOUNT option")?.try_into().ok(),
            ("lastid", 1..) => last_id = parse_id(call.bytes()?)?,
            _ => return Err(format!("Unrecognized XCLAIM option '{}'", shown(option)).into()),
        }
    }
    if (0..now_ms).contains(&delivered_ms) {
        claim.delivered_ms = delivered_ms.cast_unsigned();
    }
    call.keys.advance_group(at, last_id)?;
    create_consumer(call, at, claim.consumer)?;
    for id in ids {
        claim.claim(call, id)?;
    }
    Ok(claim.into_reply())
}

pub(in crate::commands) fn xautoclaim(call: &mut Call) -> Result<Reply> {
    let at = GroupName { key: &call.key()?, name: call.bytes()? };
    let mut claim = EntryClaim::take(call, at)?;
    let start = range_start(call.bytes()?)?;
    let mut count = DEFAULT_CLAIMS;
    while let Some(option) = call.option() {
        match &*option {
            "count" => match integer(call.bytes()?) {
                Some(wanted @ 1..=MAX_CLAIMS) => count = wanted as usize,
                _ => return Err(error("COUNT must be > 0")),
            },
            "justid" => claim.wants_only_ids = true,
            _ => return Err(SYNTAX),
        }
    }
    group_of_key(call, at, "")?;
    create_consumer(call, at, claim.consumer)?;
    // Look at no more entries than fit one op. The client continues from the cursor in the reply.
    let attempts = (count * ATTEMPTS_PER_CLAIM).min(super::records_per_op(call));
    let pending = call.keys.pending_entries(at, None, start..=StreamId::MAX)?.take(attempts + 1);
    let mut ids = pending.map(|pending| Ok(pending?.0)).collect::<Result<Vec<_>>>()?.into_iter();
    for id in ids.by_ref().take(attempts) {
        claim.claim(call, id)?;
        if claim.claimed.len() + claim.deleted.len() == count
            || claim.claimed.max_encoded_bytes() > call.server.options.limits.split_bytes()
        {
            break;
        }
    }
    let deleted = Reply::array(claim.deleted.iter().copied());
    Ok(Reply::array([ids.next().unwrap_or_default().into(), claim.into_reply(), deleted]))
}
