//! After the undo, looks up each mistakenly deleted key at the node, so that the report shows which keys really have a value.

use std::collections::BTreeMap;

use causeway_client::RawRequest;
use causeway_protocol::causality::WallMs;
use causeway_protocol::types::{Key, KeyPresence, KeyStates, Keyspace, KeyspaceLimits};
use serde::Deserialize;

use super::mistaken_keys::LaterOutcome;
use super::reader::UndoReader;
use super::report::UndoReport;
use super::unreadable;
use crate::client::parse;
use crate::failure::CliError;

/// A request is full once its keys have this many bytes. That keeps its body below the node's limit of 1 MiB, although the last key
/// can add 64 KiB, and JSON escapes can make the body six times as long.
const BATCH_BYTES: usize = 96 << 10;

#[derive(Deserialize)]
struct LookupAnswer {
    time: u64,
    missing: Vec<Key>,
    counters: BTreeMap<Key, String>,
}

/// Looks each mistakenly deleted key up at the node. Marks the keys that are still missing, and records the counters that are below
/// their old values. `before` has the values from before the deletes.
pub(super) async fn check(
    reader: &mut UndoReader,
    before: &dyn KeyStates,
    report: &mut UndoReport,
) -> Result<(), CliError> {
    let mut next = 0;
    while next < reader.mistaken_keys.keys.len() {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while let Some((key, _)) = reader.mistaken_keys.keys.get_index(next).filter(|_| bytes < BATCH_BYTES) {
            batch.push(&**key);
            bytes += key.len() + 1;
            next += 1;
        }
        let answer = reader.node.client.ask(&RawRequest::json("POST", "/backup/lookup", &batch.into())).await?;
        record(parse(&answer)?, reader, before, report)?;
        // A key may be missing because a client has just deleted it, and only the node's newest ops show that. Read them now,
        // before the node trims them from its log.
        reader.read_node().await?;
    }
    Ok(())
}

fn record(
    LookupAnswer { time, missing, counters }: LookupAnswer,
    reader: &mut UndoReader,
    before: &dyn KeyStates,
    report: &mut UndoReport,
) -> Result<(), CliError> {
    let saved = Keyspace::new(before, KeyspaceLimits::NONE, WallMs(time));
    for name in missing {
        let has_expired = saved.presence(&name).map_err(unreadable)? == KeyPresence::Missing;
        reader.mistaken_keys.keys.entry(name).and_modify(|key| key.is_missing = !has_expired);
    }
    for (name, sum) in counters {
        let is_kept =
            reader.mistaken_keys.keys.get(&name).is_some_and(|key| key.later_outcome == LaterOutcome::Written);
        if is_kept
            && let KeyPresence::Counter(old) = saved.presence(&name).map_err(unreadable)?
            && let Some(new) = sum.parse().ok().filter(|new| *new < old)
        {
            report.low_counters.insert(name, [new, old]);
        }
    }
    Ok(())
}
