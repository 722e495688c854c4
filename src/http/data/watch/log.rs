//! Reads the log for all watches, and decodes the newest ops once for all of them.
//!
//! Watches near the end of the log share a bounded cache of decoded ops. If the cache lacks the next ops, one watch reads the
//! next batch for all of them. A watch that is farther behind reads on its own, and decodes only the ops that may contain its
//! prefix. The log is read only when a watch asks for ops.

use std::collections::VecDeque;
use std::sync::Arc;

use causeway_node::NodeHandle;
use causeway_protocol::format;
use causeway_protocol::replica::Op;
use causeway_storage::{BatchLimit, LogId, StoredOp};
use memchr::memmem;
use parking_lot::RwLock;
use tokio::sync::{Mutex, Semaphore};

use super::change::LoggedChange;
use super::cursor::Cursor;
use crate::common::blocking;
use crate::common::problem::{Kind, Problem};

/// The limit for one read of the log.
const BATCH: BatchLimit = BatchLimit { ops: 256, bytes: 256 << 10 };

/// The limits of the cache of recent ops: their number, and their total encoded size. The newest op always stays, whatever its
/// size. The encoded event of an op may be cached as well, and does not count against the limit.
const RECENT_OPS: usize = 1024;
const RECENT_BYTES: usize = 4 << 20;

/// The next ops of the log.
pub(super) struct ChangeBatch {
    /// The ops that may concern the watch, in order.
    pub(super) changes: Vec<Arc<LoggedChange>>,
    /// How far the log was read.
    pub(super) end: Cursor,
}

/// How many watches that are far behind may read the log concurrently. The limit protects other requests when many clients
/// reconnect at once.
const READERS: usize = 4;

/// Reads the log for all watchers of a node.
pub(crate) struct WatchedLog {
    recent: RwLock<RecentChanges>,
    /// A watch holds this lock while it reads the next ops from the log into `recent`, so that the other watches don't read them,
    /// too.
    reading: Mutex<()>,
    readers: Semaphore,
}

/// A cache of the newest ops. They have consecutive positions in the log.
#[derive(Default)]
struct RecentChanges {
    changes: VecDeque<Arc<LoggedChange>>,
    bytes: usize,
}

impl Default for WatchedLog {
    fn default() -> Self {
        Self { recent: RwLock::default(), reading: Mutex::default(), readers: Semaphore::new(READERS) }
    }
}

impl WatchedLog {
    /// Returns the next ops after `position` for a watch of `prefix`; `None` if the log no longer has them. The read stops at
    /// `end`, which must be the position of an op that is already visible to readers.
    pub(super) async fn after(
        &self,
        node: &NodeHandle,
        position: u64,
        end: u64,
        prefix: &Arc<str>,
    ) -> Result<Option<ChangeBatch>, Problem> {
        // Reads no further than `end`, because an op is in the log shortly before readers see its keys.
        let limit = BatchLimit { ops: BATCH.ops.min((end - position) as usize), ..BATCH };
        if end - position > RECENT_OPS as u64 {
            let _reader = self.readers.acquire().await;
            return read_alone(node.clone(), position, limit, prefix.clone()).await;
        }
        if let Some(batch) = self.recent_after(position, limit.ops) {
            return Ok(Some(batch));
        }
        let _reading = self.reading.lock().await;
        if let Some(batch) = self.recent_after(position, limit.ops) {
            return Ok(Some(batch));
        }
        let node = node.clone();
        let read = blocking(move || {
            let log = node.disk().log_id();
            node.disk().ops_after(position, limit)?.iter().map(|op| decode(log, op)).collect()
        })
        .await;
        let changes: Vec<Arc<LoggedChange>> = read?;
        self.recent.write().keep(&changes);
        let end = changes.last().map(|last| last.cursor());
        Ok(end.filter(|_| goes_on(position, changes[0].position())).map(|end| ChangeBatch { changes, end }))
    }

    fn recent_after(&self, position: u64, max_ops: usize) -> Option<ChangeBatch> {
        let recent = self.recent.read();
        let index = usize::try_from((position + 1).checked_sub(recent.changes.front()?.position())?).ok()?;
        let wanted = index..recent.changes.len().min(index + max_ops);
        let changes: Vec<_> = recent.changes.get(index).map(|_| recent.changes.range(wanted).cloned().collect())?;
        Some(ChangeBatch { end: changes.last()?.cursor(), changes })
    }
}

impl RecentChanges {
    /// Appends ops that directly follow the cached ones. If the ops are newer but leave a gap, they replace the cache. If they
    /// are older or overlap, they are ignored. Then evicts the oldest ops until the cache is within its limits.
    fn keep(&mut self, changes: &[Arc<LoggedChange>]) {
        let (Some(first), last) = (changes.first(), self.changes.back()) else { return };
        match last.map(|last| last.position()) {
            Some(last) if first.position() <= last => return,
            Some(last) if goes_on(last, first.position()) => {}
            _ => *self = Self::default(),
        }
        self.bytes += changes.iter().map(|change| change.bytes).sum::<usize>();
        self.changes.extend(changes.iter().cloned());
        while self.changes.len() > RECENT_OPS || (self.bytes > RECENT_BYTES && self.changes.len() > 1) {
            self.bytes -= self.changes.pop_front().map_or(0, |oldest| oldest.bytes);
        }
    }
}

fn goes_on(position: u64, next: u64) -> bool {
    next == position + 1
}

async fn read_alone(
    node: NodeHandle,
    position: u64,
    limit: BatchLimit,
    prefix: Arc<str>,
) -> Result<Option<ChangeBatch>, Problem> {
    blocking(move || {
        let ops = node.disk().ops_after(position, limit)?;
        let (Some(first), Some(last)) = (ops.first(), ops.last()) else { return Ok(None) };
        if !goes_on(position, first.position) {
            return Ok(None);
        }
        let log = node.disk().log_id();
        let end = Cursor::AfterOp { position: last.position, dot: last.dot, log };
        // An encoded op contains its keys verbatim, so a substring search finds every op that may match the prefix.
        let prefix = memmem::Finder::new(prefix.as_bytes());
        let concerned = ops.iter().filter(|op| prefix.find(&op.bytes).is_some());
        let changes = concerned.map(|op| decode(log, op)).collect::<Result<_, _>>()?;
        Ok(Some(ChangeBatch { changes, end }))
    })
    .await
}

fn decode(log: LogId, stored: &StoredOp) -> Result<Arc<LoggedChange>, Problem> {
    let StoredOp { position, dot, bytes, notes } = stored;
    let op = format::op::decode(bytes).map_err(|error| {
        tracing::error!(%dot, %error, "an op of the log can't be read");
        Problem::new(Kind::StorageUnreadable, format!("op {dot}: {error}"))
    })?;
    // Drops the op's pub/sub messages. Watches don't show them, and the cache counts only an op's encoded size, while many short
    // messages take far more memory once decoded.
    let op = Op { publication: None, ..op };
    Ok(Arc::new(LoggedChange::new(log, *position, op, notes.clone(), bytes.len())))
}

#[cfg(test)]
mod tests {
    use causeway_protocol::causality::{Hlc, Incarnation, NodeId, Origin};

    use super::*;

    fn change(position: u64, bytes: usize) -> Arc<LoggedChange> {
        let dot = Origin::new(NodeId(0), Incarnation(7)).dot(position);
        let hlc = Hlc(7);
        let entries = Vec::new();
        let op = Op::new(dot, hlc, entries);
        Arc::new(LoggedChange::new(LogId(7), position, op, Vec::new(), bytes))
    }

    fn positions(recent: &RecentChanges) -> Vec<u64> {
        recent.changes.iter().map(|change| change.position()).collect()
    }

    #[test]
    fn cache_holds_the_newest_contiguous_changes() {
        let mut recent = RecentChanges::default();
        let steps: [(&[u64], &[u64]); 6] = [
            (&[5, 6], &[5, 6]),
            (&[7], &[5, 6, 7]),
            (&[3, 4], &[5, 6, 7]),
            (&[6, 7, 8], &[5, 6, 7]),
            (&[], &[5, 6, 7]),
            (&[20, 21], &[20, 21]),
        ];
        for (added, kept) in steps {
            recent.keep(&added.iter().map(|position| change(*position, 1)).collect::<Vec<_>>());
            assert_eq!(positions(&recent), kept, "after {added:?}");
        }
        assert_eq!(recent.bytes, 2);
    }

    #[test]
    fn recent_changes_are_bounded() {
        let mut recent = RecentChanges::default();
        for position in 1..3 * RECENT_OPS as u64 {
            recent.keep(&[change(position, 10)]);
            assert!(recent.changes.len() <= RECENT_OPS);
        }
        assert_eq!(recent.bytes, 10 * RECENT_OPS);
        let last = 3 * RECENT_OPS as u64;
        for position in last..last + 9 {
            recent.keep(&[change(position, RECENT_BYTES / 2 + 1)]);
            assert!(recent.bytes <= RECENT_BYTES + RECENT_BYTES / 2);
        }
        assert_eq!(positions(&recent), [last + 8]);
        recent.keep(&[change(last + 9, 2 * RECENT_BYTES)]);
        assert_eq!(positions(&recent), [last + 9], "the last one in any case");
    }
}
