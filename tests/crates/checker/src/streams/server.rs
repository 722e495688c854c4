//! Runs commands as a single server would, on what their node showed, and records their facts.

use super::cursor::GroupCursor;
use super::facts::{FactLog, GroupFact, HeldFacts, StreamFact};
use super::request::{
    EntryBatch, EntryId, EntryTag, GroupCommand, GroupListing, PendingRow, StreamCommand, StreamExecution,
    StreamListing, StreamReply,
};
use super::{StreamVerdict, require};
use crate::Violation;
use crate::data_types::{FOREVER, Millis};

pub(super) struct StreamServer<'a> {
    pub(super) log: &'a mut FactLog,
    pub(super) execution: StreamExecution,
    pub(super) listing: Option<StreamListing>,
}

impl StreamServer<'_> {
    /// Only an id from `*` and a batch are taken from the `reply`, after they were judged.
    pub(super) fn execute(&mut self, command: StreamCommand, reply: &StreamReply) -> StreamVerdict {
        let expected = match command {
            StreamCommand::Add(Some(id), tag) => self.add(id, tag),
            StreamCommand::Add(None, tag) => {
                let StreamReply::Id(id) = *reply else { return require(false, "redis-replies", (command, reply)) };
                let last = self.stream().last_id;
                let earliest = self.execution.now.max(last.0);
                require(id > last && (earliest..=earliest.max(last.0 + 1)).contains(&id.0), "ids-grow", (last, id))?;
                self.add(id, tag)
            }
            StreamCommand::CreateGroup(group, start) => self.create_group(group, start),
            StreamCommand::Del => {
                self.log.remove_all(self.execution);
                StreamReply::Count(self.listing.take().iter().count())
            }
            _ if self.listing.is_none() => StreamReply::Nothing,
            StreamCommand::DeleteEntry { rank } => self.delete_entry(rank),
            StreamCommand::TrimToLength(most) => {
                let count = self.stream().entries.len().saturating_sub(most);
                self.trim(count)
            }
            StreamCommand::TrimBefore(id) => {
                let count = self.stream().entries.range(..id).count();
                self.trim(count)
            }
            StreamCommand::Expire(ttl) => self.expire(ttl),
            StreamCommand::List => StreamReply::Listing(self.stream().clone()),
            StreamCommand::InGroup(group, _) if !self.stream().groups.contains_key(&group) => StreamReply::Nothing,
            StreamCommand::InGroup(group, command) => self.in_group(group, command, reply)?,
        };
        require(*reply == expected, "redis-replies", (command, reply, "expected", &expected))
    }

    /// Returns what the node must show after the commands.
    pub(super) fn finish(self) -> Option<StreamListing> {
        let listing = self.listing?;
        self.log.remove(self.execution, |fact| matches!(fact, StreamFact::End(_)));
        self.log.state(self.execution, StreamFact::End(listing.end));
        Some(listing)
    }

    fn facts(&self) -> HeldFacts<'_> {
        self.log.held(self.execution.held())
    }

    /// Begins the stream if it is missing. That removes an expired one.
    fn stream(&mut self) -> &mut StreamListing {
        self.listing.get_or_insert_with(|| {
            self.log.remove_all(self.execution);
            self.log.state(self.execution, StreamFact::Beginning);
            StreamListing { end: FOREVER, ..StreamListing::default() }
        })
    }

    /// Exception `empty-stream`.
    fn may_keep_stream(&mut self) {
        let last = self.stream().last_id;
        self.log.allow(self.execution, StreamFact::LastId(last));
    }

    fn add(&mut self, id: EntryId, tag: EntryTag) -> StreamReply {
        if id <= self.stream().last_id {
            return StreamReply::Nothing;
        }
        self.remove_entry(id);
        self.stream().last_id = id;
        self.stream().entries.insert(id, tag);
        self.log.state(self.execution, StreamFact::LastId(id));
        self.log.state(self.execution, StreamFact::Entry(id, tag));
        StreamReply::Id(id)
    }

    fn remove_entry(&mut self, id: EntryId) {
        self.stream().entries.remove(&id);
        self.log.remove(self.execution, |fact| matches!(fact, StreamFact::Entry(other, _) if *other == id));
    }

    fn delete_entry(&mut self, rank: usize) -> StreamReply {
        let Some(&id) = self.stream().entries.keys().nth(rank) else { return StreamReply::Nothing };
        self.remove_entry(id);
        self.may_keep_stream();
        StreamReply::Id(id)
    }

    fn trim(&mut self, count: usize) -> StreamReply {
        for id in Vec::from_iter(self.stream().entries.keys().copied().take(count)) {
            self.remove_entry(id);
            // If these had been shown, the trim would have taken them first.
            self.log.doubt_hidden(self.execution, |fact| matches!(fact, StreamFact::Entry(other, _) if *other < id));
        }
        StreamReply::Count(count)
    }

    fn expire(&mut self, ttl: Millis) -> StreamReply {
        let end = self.execution.now.saturating_add(ttl);
        self.stream().end = end;
        let is_new =
            self.facts().stated().any(|it| it.fact == StreamFact::Beginning && it.source.is_in(self.execution.bit()));
        if is_new && end == FOREVER {
            // Exception `old-end`.
            self.log.allow(self.execution, StreamFact::Renewal(end));
        } else {
            self.log.state(self.execution, StreamFact::Renewal(end));
        }
        StreamReply::Done
    }

    fn group(&mut self, group: u8) -> &mut GroupListing {
        self.stream().groups.entry(group).or_default()
    }

    fn state_in(&mut self, group: u8, fact: GroupFact) -> usize {
        self.log.state(self.execution, StreamFact::InGroup(group, fact))
    }

    fn remove_in(&mut self, group: u8, is_taken: impl Fn(&GroupFact) -> bool) {
        self.log.remove(
            self.execution,
            |it| matches!(it, StreamFact::InGroup(name, fact) if *name == group && is_taken(fact)),
        );
    }

    fn create_group(&mut self, group: u8, start: Option<EntryId>) -> StreamReply {
        if self.stream().groups.contains_key(&group) {
            return StreamReply::Nothing;
        }
        self.remove_in(group, |_| true);
        self.stream().groups.insert(group, GroupListing::default());
        let creation = self.state_in(group, GroupFact::Creation);
        self.start(group, GroupCursor::created_by(creation), start)
    }

    fn in_group(&mut self, group: u8, command: GroupCommand, reply: &StreamReply) -> Result<StreamReply, Violation> {
        Ok(match command {
            GroupCommand::SetId(start) => self.start(group, self.facts().cursor(group).moved(), start),
            GroupCommand::Destroy => {
                self.stream().groups.remove(&group);
                self.remove_in(group, |_| true);
                self.may_keep_stream();
                StreamReply::Done
            }
            GroupCommand::Read { consumer, count, needs_ack } => {
                let StreamReply::Batch(batch) = reply else { return Ok(StreamReply::Done) };
                require(batch.entries.len() <= count, "redis-replies", (command, batch))?;
                self.deliver(group, batch)?;
                for (id, _) in &batch.entries {
                    self.see_consumer(group, consumer);
                    if needs_ack {
                        self.assign(group, *id, PendingRow { consumer, delivered: self.execution.now, deliveries: 1 });
                    }
                }
                reply.clone()
            }
            GroupCommand::Ack { rank } | GroupCommand::Claim { rank, .. } => {
                let Some((&id, &row)) = self.group(group).pending.iter().nth(rank) else {
                    return Ok(StreamReply::Nothing);
                };
                match command {
                    GroupCommand::Claim { consumer, .. } if self.stream().entries.contains_key(&id) => {
                        self.see_consumer(group, consumer);
                        let deliveries = row.deliveries + 1;
                        self.assign(group, id, PendingRow { consumer, delivered: self.execution.now, deliveries });
                    }
                    _ => self.acknowledge(group, id),
                }
                StreamReply::Id(id)
            }
            GroupCommand::DeleteConsumer(consumer) => {
                let owned = Vec::from_iter(self.group(group).pending.extract_if(.., |_, row| row.consumer == consumer));
                owned.iter().for_each(|(id, _)| self.acknowledge(group, *id));
                self.group(group).consumers.remove(&consumer);
                self.remove_in(group, |fact| *fact == GroupFact::Consumer(consumer));
                StreamReply::Count(owned.len())
            }
        })
    }

    fn start(&mut self, group: u8, mut cursor: GroupCursor, start: Option<EntryId>) -> StreamReply {
        if let Some(id) = start {
            cursor.skip(self.state_in(group, GroupFact::StartedAfter(id)));
        } else {
            for tag in self.stream().entries.clone().into_values() {
                cursor.skip(self.state_in(group, GroupFact::Passed(tag)));
            }
            self.pass_losers(group, &mut cursor);
        }
        self.put_cursor(group, cursor);
        self.may_keep_stream();
        StreamReply::Done
    }

    fn deliver(&mut self, group: u8, batch: &EntryBatch) -> StreamVerdict {
        self.facts().judge_batch(group, self.listing.as_ref().expect("it has a group"), batch)?;
        let mut cursor = self.facts().cursor(group);
        self.pass_losers(group, &mut cursor);
        for (_, tag) in &batch.entries {
            cursor.skip(self.state_in(group, GroupFact::Passed(*tag)));
        }
        if batch.entries.is_empty() {
            // The read may have passed deleted entries, and so have written the group.
            if self.facts().has_several_creations(group) {
                let is_cursor =
                    |it: &_| matches!(it, StreamFact::InGroup(name, GroupFact::Cursor(_)) if *name == group);
                self.log.doubt(self.execution, is_cursor);
            }
            self.log.allow(self.execution, StreamFact::InGroup(group, GroupFact::Cursor(cursor)));
        } else {
            self.put_cursor(group, cursor);
        }
        Ok(())
    }

    /// Exception `same-id`.
    fn pass_losers(&mut self, group: u8, cursor: &mut GroupCursor) {
        let shown = self.stream().entries.clone();
        let losers = Vec::from_iter(self.facts().possible().filter_map(|it| match it.fact {
            StreamFact::Entry(id, tag) if shown.get(&id).is_some_and(|winner| *winner != tag) => Some(tag),
            _ => None,
        }));
        for tag in losers {
            cursor.skip(self.log.allow(self.execution, StreamFact::InGroup(group, GroupFact::Passed(tag))));
        }
    }

    fn put_cursor(&mut self, group: u8, cursor: GroupCursor) {
        self.remove_in(group, |fact| matches!(fact, GroupFact::Cursor(_)));
        self.state_in(group, GroupFact::Cursor(cursor));
    }

    fn see_consumer(&mut self, group: u8, consumer: u8) {
        self.group(group).consumers.insert(consumer);
        self.state_in(group, GroupFact::Consumer(consumer));
    }

    fn assign(&mut self, group: u8, id: EntryId, row: PendingRow) {
        self.acknowledge(group, id);
        self.group(group).pending.insert(id, row);
        self.state_in(group, GroupFact::Pending(id, row));
    }

    fn acknowledge(&mut self, group: u8, id: EntryId) {
        self.group(group).pending.remove(&id);
        self.remove_in(group, |fact| matches!(fact, GroupFact::Pending(other, _) if *other == id));
    }
}
