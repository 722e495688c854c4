//! Parses the source's replies about a stream: those of `XINFO`, `XRANGE` and `XPENDING`.

use std::collections::BTreeMap;
use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use crate::copy::nested::NestedReply;

/// The id of an entry: its milliseconds in the upper half, and its sequence number in the lower one.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SourceId(u128);

impl SourceId {
    pub(super) const MAX: Self = Self(u128::MAX);

    pub(super) fn successor(self) -> Option<Self> {
        self.0.checked_add(1).map(Self)
    }
}

impl FromStr for SourceId {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (ms, sequence) = text.split_once('-').unwrap_or_default();
        Ok(Self(u128::from(ms.parse::<u64>()?) << 64 | u128::from(sequence.parse::<u64>()?)))
    }
}

impl fmt::Display for SourceId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.0 >> 64, self.0 as u64)
    }
}

/// The reply of `XINFO STREAM`.
pub(super) struct SourceStream {
    pub(super) groups: u64,
    pub(super) last_id: SourceId,
    pub(super) entries_added: u64,
    pub(super) max_deleted_id: SourceId,
}

impl SourceStream {
    /// Parses the reply. Redis before 7.0 lacks `entries-added` and `max-deleted-entry-id`, which then default to 0.
    pub(super) fn parse(reply: &NestedReply) -> Result<Self, String> {
        Ok(Self {
            groups: reply.field("groups")?.parse()?,
            last_id: reply.field("last-generated-id")?.parse()?,
            entries_added: reply.optional("entries-added")?.unwrap_or_default(),
            max_deleted_id: reply.optional("max-deleted-entry-id")?.unwrap_or_default(),
        })
    }
}

/// An item of `XINFO GROUPS`.
pub(super) struct SourceGroup {
    pub(super) name: Vec<u8>,
    pub(super) last_delivered_id: SourceId,
    /// How many entries the group has read; -1 if the source does not know.
    pub(super) entries_read: i64,
    lag: Option<i64>,
    /// How many copied entries have an id above the last delivered one.
    entries_ahead: i64,
    has_entries_behind: bool,
}

impl SourceGroup {
    pub(super) fn parse(reply: &NestedReply) -> Result<Self, String> {
        Ok(Self {
            name: reply.field("name")?.word()?.to_vec(),
            last_delivered_id: reply.field("last-delivered-id")?.parse()?,
            entries_read: reply.optional("entries-read")?.unwrap_or(-1),
            lag: reply.optional("lag")?,
            entries_ahead: 0,
            has_entries_behind: false,
        })
    }

    pub(super) fn count_entries(&mut self, page: &StreamPage) {
        for (id, _) in page.ids.iter().filter(|(_, content)| content.fields.is_some()) {
            if *id > self.last_delivered_id {
                self.entries_ahead += 1;
            } else {
                self.has_entries_behind = true;
            }
        }
    }

    /// Whether the consumer group has unread entries with ids below its last delivered id. That happens only if the source is a
    /// Causeway node, where an entry from another node can arrive late.
    ///
    /// The group's `lag` (its number of unread entries) then exceeds the number of entries above the last delivered id. The lag can
    /// also be that high because unread entries were trimmed. But such a trim also removes all entries up to the last delivered id.
    /// So this returns true only if one of those entries still exists.
    pub(super) fn awaits_late_entries(&self) -> bool {
        self.has_entries_behind && self.lag.is_some_and(|lag| lag > self.entries_ahead)
    }
}

/// An item of `XPENDING`.
pub(super) struct SourceDelivery<'a> {
    pub(super) group: &'a [u8],
    pub(super) consumer: &'a [u8],
    pub(super) idle_ms: &'a [u8],
    pub(super) count: &'a [u8],
}

#[derive(Default)]
pub(super) struct IdContent<'a> {
    /// The entry's fields and values, unless it is deleted.
    pub(super) fields: Option<Vec<&'a [u8]>>,
    pub(super) deliveries: Vec<SourceDelivery<'a>>,
}

/// All entries and pending entries in a range of ids.
pub(super) struct StreamPage<'a> {
    pub(super) ids: BTreeMap<SourceId, IdContent<'a>>,
    /// The start of the next page, if there is one.
    pub(super) next: Option<SourceId>,
}

impl<'a> StreamPage<'a> {
    /// Combines the reply of `XRANGE` with each group's reply of `XPENDING`. Each reply has at most `count` items, so a full reply
    /// is complete only up to its last id. The page ends at the lowest such id.
    pub(super) fn parse(
        entries: &'a NestedReply,
        pending: &'a [(Vec<u8>, NestedReply)],
        count: usize,
    ) -> Result<Self, String> {
        let mut ids = BTreeMap::<SourceId, IdContent>::new();
        let mut end = end_of(entries, count)?;
        for entry in entries.items()? {
            let [id, fields] = entry.tuple()?;
            let fields = fields.items()?.iter().map(NestedReply::word).collect::<Result<_, _>>()?;
            ids.entry(id.parse()?).or_default().fields = Some(fields);
        }
        for (group, reply) in pending {
            end = end.min(end_of(reply, count)?);
            for item in reply.items()? {
                let [id, consumer, idle_ms, count] = item.tuple()?;
                let delivery = SourceDelivery {
                    group,
                    consumer: consumer.word()?,
                    idle_ms: idle_ms.word()?,
                    count: count.word()?,
                };
                ids.entry(id.parse()?).or_default().deliveries.push(delivery);
            }
        }
        ids.retain(|id, _| *id <= end);
        Ok(Self { ids, next: end.successor() })
    }
}

/// Returns the last id that a reply of `XRANGE` or `XPENDING` covers, given that the command asked for at most `count` items. For a
/// full reply, that is the id of its last item. A shorter reply covers all remaining ids.
fn end_of(reply: &NestedReply, count: usize) -> Result<SourceId, String> {
    let Some(last) = reply.items()?.get(count - 1) else { return Ok(SourceId::MAX) };
    let [id] = last.tuple()?;
    id.parse()
}
