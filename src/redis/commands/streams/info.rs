//! `XINFO`.

use causeway_protocol::types::{ConsumerGroup, End, GroupLag, GroupName, KeyspaceError, StreamId, StreamSummary};

use super::entries::BLOCK_ENTRIES;
use super::pending::idle_ms;
use super::{entries_reply, exists, group_of_stream, help, misused_subcommand};
use crate::commands::Call;
use crate::commands::server::subcommand_error;
use crate::error::{NO_SUCH_KEY, Result};
use crate::wire::element_list::ReplySize;
use crate::wire::reply::Reply;

/// The number of entries that `FULL` lists if the client gives no `COUNT`.
const DEFAULT_COUNT: usize = 10;

type InfoFields = Vec<(&'static str, Reply)>;

pub(in crate::commands) fn xinfo(call: &mut Call) -> Result<Reply> {
    let subcommand = call.bytes()?;
    let topic = &subcommand.to_ascii_lowercase()[..];
    match (topic, call.args.len()) {
        (b"stream", 1..) | (b"groups", 1) | (b"consumers", 2) => {}
        (b"help", 0) => return Ok(help(call)),
        _ => return Err(subcommand_error(call, subcommand)),
    }
    let key = &call.key()?;
    if !exists(call, key)? {
        return Err(NO_SUCH_KEY);
    }
    let listed = if topic == b"stream" { take_full(call, subcommand)? } else { None };
    let group = call.args.next().map(|name| GroupName { key, name });
    let mut report =
        StreamReport { call, key, stream: call.keys.stream_summary(key)?, listed, size: ReplySize::default() };
    match group {
        Some(at) => group_of_stream(call, at).and_then(|_| report.consumers(at)),
        None if topic == b"groups" => report.groups(),
        None => report.stream(),
    }
}

/// Parses `[FULL [COUNT count]]`. Returns the most entries to list; `None` without `FULL`.
fn take_full(call: &mut Call, subcommand: &[u8]) -> Result<Option<usize>> {
    match (call.option().as_deref(), call.option().as_deref(), call.args.len()) {
        (None, ..) => Ok(None),
        (Some("full"), None, _) => Ok(Some(DEFAULT_COUNT)),
        (Some("full"), Some("count"), 1) => Ok(Some(match call.integer()? {
            0 => usize::MAX,
            count => count.try_into().unwrap_or(DEFAULT_COUNT),
        })),
        _ => Err(misused_subcommand(call, subcommand)),
    }
}

fn count<T>(items: impl Iterator<Item = Result<T, KeyspaceError>>) -> Result<Reply> {
    Ok(items.map(|item| item.map(|_| 1)).sum::<Result<usize, _>>()?.into())
}

struct StreamReport<'r, 'a, 'k> {
    call: &'r Call<'a, 'k>,
    key: &'r str,
    stream: StreamSummary,
    /// With `FULL`, the most entries in each list.
    listed: Option<usize>,
    size: ReplySize,
}

impl StreamReport<'_, '_, '_> {
    fn stream(&mut self) -> Result<Reply> {
        let Self { call, key, .. } = *self;
        let StreamSummary { ref state, length, first_id, entries_added } = self.stream;
        // The node has no radix tree, but libraries expect the `radix-tree-*` fields. So estimate them from the stream's length.
        let blocks = length.div_ceil(BLOCK_ENTRIES).cast_signed();
        let mut fields: InfoFields = vec![
            ("length", length.cast_signed().into()),
            ("radix-tree-keys", blocks.into()),
            ("radix-tree-nodes", (blocks + 1).into()),
            ("last-generated-id", state.last_id.into()),
            ("max-deleted-entry-id", state.max_deleted_id.into()),
            ("entries-added", entries_added.into()),
            ("recorded-first-entry-id", first_id.unwrap_or_default().into()),
        ];
        let entries = |from| call.keys.entries(key, StreamId::ZERO..=StreamId::MAX, from);
        if let Some(most) = self.listed {
            fields.push(("entries", entries_reply(call, entries(End::First)?.take(most))?));
            fields.push(("groups", self.groups()?));
        } else {
            fields.push(("groups", count(call.keys.groups(key)?)?));
            for (name, end) in [("first-entry", End::First), ("last-entry", End::Last)] {
                let entry = entries(end)?.next().transpose()?;
                fields.push((name, entry.map(|entry| Reply::entry(&entry.name, &entry.value)).into()));
            }
        }
        Ok(Reply::map(fields))
    }

    fn groups(&mut self) -> Result<Reply> {
        let mut rows = Vec::new();
        for group in self.call.keys.groups(self.key)? {
            let (name, group) = group?;
            rows.push(self.group(GroupName { key: self.key, name: &name }, &group)?);
        }
        Ok(Reply::Array(rows))
    }

    fn group(&mut self, at: GroupName, group: &ConsumerGroup) -> Result<Reply> {
        let keys = &self.call.keys;
        let GroupLag { entries_read, lag } = keys.group_lag(at, group, &self.stream)?;
        let pending = keys.pending_count(at)?.cast_signed();
        let mut fields: InfoFields = vec![("name", at.name.into())];
        if self.listed.is_none() {
            fields.extend([("consumers", count(keys.consumers(at)?)?), ("pending", pending.into())]);
        }
        fields.extend([
            ("last-delivered-id", group.last_id.into()),
            ("entries-read", entries_read.into()),
            ("lag", lag.into()),
        ]);
        if let Some(most) = self.listed {
            fields.push(("pel-count", pending.into()));
            fields.push(("pending", self.pending(at, None, most)?));
            fields.push(("consumers", self.consumers(at)?));
        }
        self.size.add(self.call.supervisor, 2 * fields.len(), at.name.len())?;
        Ok(Reply::map(fields))
    }

    /// Describes a group's consumers. A consumer's `seen-time` (`idle`) and `active-time` (`inactive`) both refer to its last
    /// delivery, because recording each attempt would turn every empty read into a write.
    fn consumers(&mut self, at: GroupName) -> Result<Reply> {
        let counts = self.call.keys.pending_counts(at)?;
        let mut rows = Vec::new();
        for consumer in self.call.keys.consumers(at)? {
            let (name, seen_ms) = consumer?;
            let pending = counts.get(&name).copied().unwrap_or(0).cast_signed().into();
            let mut fields: InfoFields = vec![("name", name.clone().into())];
            match self.listed {
                None => {
                    let idle_ms = idle_ms(self.call, seen_ms);
                    fields.extend([("pending", pending), ("idle", idle_ms.into()), ("inactive", idle_ms.into())]);
                }
                Some(most) => fields.extend([
                    ("seen-time", seen_ms.cast_signed().into()),
                    ("active-time", seen_ms.cast_signed().into()),
                    ("pel-count", pending),
                    ("pending", self.pending(at, Some(&name), most)?),
                ]),
            }
            self.size.add(self.call.supervisor, 2 * fields.len(), name.len())?;
            rows.push(Reply::map(fields));
        }
        Ok(Reply::Array(rows))
    }

    fn pending(&mut self, at: GroupName, consumer: Option<&[u8]>, most: usize) -> Result<Reply> {
        let mut rows = Vec::new();
        for pending in self.call.keys.pending_entries(at, consumer, StreamId::ZERO..=StreamId::MAX)?.take(most) {
            let (id, pending) = pending?;
            let mut row = vec![Reply::from(id)];
            row.extend(consumer.is_none().then(|| pending.consumer[..].into()));
            row.extend([pending.delivered_ms, pending.deliveries].map(|number| number.cast_signed().into()));
            self.size.add(
                self.call.supervisor,
                row.len(),
                if consumer.is_none() { pending.consumer.len() } else { 0 },
            )?;
            rows.push(Reply::Array(row));
        }
        Ok(Reply::Array(rows))
    }
}
