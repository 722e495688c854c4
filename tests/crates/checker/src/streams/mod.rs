//! Judges what nodes show of one stream, by rules 1, 3, 4 and 5 of the [data types](crate::data_types) and by `docs/redis/streams.md`.
//! The oracle knows requests, their replies and times, and which ops a node has. It knows no lane, note or size limit. If clients
//! set ends, the clocks must be right.
//!
//! | property | what must hold |
//! |---|---|
//! | `ids-grow` | An id from `*` has the time of its node, or is just after the last id. Only a delete of the stream lowers that. |
//! | `ids-differ` | Two nodes never choose the same id. |
//! | `newest-wins` | Of concurrent entries or pending entries with one id, the newest is shown. |
//! | `all-delivered` | In every state, a group would deliver each entry that it has not delivered and was not told to skip. |
//! | `delivered-once` | It delivers no other entry. |
//!
//! The other properties, and the exceptions `old-end` and `expired-key`, are those of the data types.
//!
//! | exception | what stays inexact |
//! |---|---|
//! | `same-id` | A group may pass an entry while a newer one with the same id hides it. |
//! | `empty-stream` | `XDEL`, `XGROUP` and reads of a group may leave an empty stream after a concurrent `DEL`. |
//! | `merged-groups` | Concurrent creations are one group. If a delete had seen only some of them, the group stays. It may then repeat deliveries, or skip what a deleted group skips. |

mod cursor;
mod facts;
mod request;
mod server;
mod shown;

use std::collections::BTreeMap;
use std::fmt::Debug;

use facts::{FactLog, StreamFact};
pub use request::{
    EntryBatch, EntryId, EntryTag, GroupCommand, GroupListing, PendingRow, StreamCommand, StreamExecution,
    StreamListing, StreamReading, StreamReply,
};
use server::StreamServer;

use crate::Violation;
use crate::data_types::{FOREVER, Millis, OpMask};

type StreamVerdict = Result<(), Violation>;

/// Reads what a node shows of the stream at a cluster time.
pub type StreamProbe<'a> = &'a dyn Fn(Millis) -> Option<StreamReading>;

#[derive(Default)]
pub struct StreamOracle {
    log: FactLog,
    /// For each set of ops that a node had, what it showed before any end.
    observed: BTreeMap<OpMask, Option<StreamReading>>,
    /// The node that chose each id.
    choosers: BTreeMap<EntryId, usize>,
}

impl StreamOracle {
    /// Returns how many different states it has judged.
    pub fn states(&self) -> u64 {
        self.observed.len() as u64
    }

    /// Judges a node that has the ops `held`.
    pub fn observe(&mut self, held: OpMask, read: StreamProbe<'_>) -> StreamVerdict {
        let reading = read(0);
        if let Some(first) = self.observed.get(&held) {
            return require(reading == *first, "same-ops-same-values", (&reading, first));
        }
        let facts = self.log.held(held);
        facts.judge(reading.as_ref())?;
        if facts.stated().any(|it| matches!(it.fact, StreamFact::Renewal(_))) {
            let end = reading.as_ref().map_or(FOREVER, |it| it.listing.end);
            require(read(end - 1) == reading && (end == FOREVER || read(end).is_none()), "time-alone", &reading)?;
        }
        self.observed.insert(held, reading);
        Ok(())
    }

    /// Judges the commands of one transaction, and what their node shows afterwards. Its state before must have been observed.
    pub fn execute(
        &mut self,
        execution: StreamExecution,
        commands: &[(StreamCommand, StreamReply)],
        read: StreamProbe<'_>,
    ) -> StreamVerdict {
        let StreamExecution { node, past, now, .. } = execution;
        let listing = self.shown(past, now).map(|it| it.listing.clone());
        let mut server = StreamServer { log: &mut self.log, execution, listing };
        for (command, reply) in commands {
            if let (StreamCommand::Add(None, _), StreamReply::Id(id)) = (command, reply) {
                require(*self.choosers.entry(*id).or_insert(node) == node, "ids-differ", id)?;
            }
            server.execute(*command, reply)?;
        }
        let expected = server.finish();
        if execution.op.is_some() {
            self.observe(execution.held(), read)?;
        }
        let found = self.shown(execution.held(), now).map(|it| &it.listing);
        require(found == expected.as_ref(), "own-writes", (found, "expected", &expected))
    }

    /// Like [`execute`](Self::execute), for an op with which a node reaps expired records.
    pub fn remove_expired(&mut self, execution: StreamExecution, read: StreamProbe<'_>) -> StreamVerdict {
        let before = self.shown(execution.past, execution.now).cloned();
        self.log.remove_garbage(execution, before.is_some());
        self.observe(execution.held(), read)?;
        let after = self.shown(execution.held(), execution.now);
        require(after == before.as_ref(), "invisible-removal", (&before, after))
    }

    fn shown(&self, held: OpMask, now: Millis) -> Option<&StreamReading> {
        self.observed[&held].as_ref().filter(|it| now < it.listing.end)
    }
}

fn require(holds: bool, property: &'static str, evidence: impl Debug) -> StreamVerdict {
    if holds { Ok(()) } else { Err(Violation { property, events: Vec::new(), message: format!("{evidence:?}") }) }
}
