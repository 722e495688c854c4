//! The *journal* is the file that stores a member's [log](crate::log). This module writes it, and implements the log storage of
//! `openraft`.
//!
//! Changes are made in memory at once. One task writes them to the file; all changes that arrive during one write go into the
//! next write. The task retries a failed write for ever, because `openraft` would shut down at an error. The
//! [watchdog](crate::watchdog) detects the delay.
//!
//! `openraft` assumes that the state it reads at a start is durable. But the last process may have died before its sync, or that
//! sync may have failed. So the task first writes the whole file again, and the member answers no Raft call until then.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use causeway_protocol::format::group::journal::{self, JournalRecord};
use causeway_protocol::format::group::{GroupEntry, GroupEntryId};
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::{LogState, RaftLogReader};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, sleep};

use crate::context::{compute, disk_timeout};
use crate::early_apply;
use crate::host::{GroupHost, JournalWrite};
use crate::log::GroupLog;
use crate::raft::{self, RaftTypes};

/// The journal file is rewritten once it has grown by at least this many bytes since the last rewrite, and has at least doubled in
/// size.
const MAX_GROWTH_BYTES: usize = 4 << 20;
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// The primary adds no further entry to an append call once the call's entries have this many bytes.
const FULL_APPEND_BYTES: usize = 1 << 20;

type WrittenCallback = Box<dyn FnOnce() + Send>;

pub(crate) struct Journal {
    pub(crate) log: Mutex<GroupLog>,
    /// Notifies its subscribers each time entries are appended to `log`.
    pub(crate) appended: watch::Sender<()>,
    /// What the journal file has on disk; `None` until its first write.
    written: watch::Sender<Option<WrittenLog>>,
    writer: Mutex<JournalWriterState>,
    has_work: Notify,
}

#[derive(Clone, Copy)]
struct WrittenLog {
    last: Option<GroupEntryId>,
    recovery_limit: Option<GroupEntryId>,
}

#[derive(Default)]
struct JournalWriterState {
    /// Identifies the batches of this node's clients, while the node may [apply entries early](crate::early_apply).
    early_sender: Option<u64>,
    /// The callbacks to run after the next write.
    waiting: Vec<WrittenCallback>,
    /// The time after which the write in progress counts as hung.
    deadline: Option<Instant>,
    is_closed: bool,
}

impl Journal {
    pub(crate) fn new(stored: JournalRecord) -> Self {
        Self {
            log: Mutex::new(GroupLog::new(stored)),
            appended: watch::Sender::default(),
            written: watch::Sender::new(None),
            writer: Mutex::default(),
            has_work: Notify::new(),
        }
    }

    /// Waits until the journal file has been rewritten for the first time since Raft was started at this node. Only then is the
    /// state that Raft has read at its start known to be durable: the previous process may have died before it synced the file.
    pub(crate) async fn until_rewritten(&self) {
        let _ = self.written.subscribe().wait_for(Option::is_some).await;
    }

    /// Waits until the journal file has the entry `id`, or a later one.
    pub(crate) async fn until_written(&self, id: GroupEntryId) {
        let _ = self.written.subscribe().wait_for(|written| written.is_some_and(|it| it.last >= Some(id))).await;
    }

    /// Whether this node would [recover](crate::recovery) the committed entry `id` after a crash.
    pub(crate) fn recovers(&self, id: GroupEntryId) -> bool {
        self.written.borrow().is_some_and(|written| Some(id) <= written.recovery_limit)
    }

    /// Sets whether this node may [apply early](crate::early_apply) the entries that the journal file does not have yet. If it may,
    /// `sender` identifies the batches of its clients.
    pub(crate) fn allow_early_apply(&self, sender: Option<u64>) {
        self.writer.lock().early_sender = sender;
    }

    pub(crate) fn allows_early_apply(&self) -> bool {
        self.writer.lock().early_sender.is_some()
    }

    /// Calls `written` when all changes so far are durable.
    fn when_written(&self, written: impl FnOnce() + Send + 'static) {
        self.writer.lock().waiting.push(Box::new(written));
        self.has_work.notify_one();
    }

    /// Waits until all changes so far are durable. Fails if the journal is closed first.
    pub(crate) async fn flush(&self) -> io::Result<()> {
        let (written, outcome) = oneshot::channel();
        self.when_written(move || _ = written.send(()));
        outcome.await.map_err(io::Error::other)
    }

    /// Tests whether the disk works: starts a write, unless one is in progress.
    pub(crate) fn probe(&self) {
        if self.writer.lock().deadline.is_none() {
            self.has_work.notify_one();
        }
    }

    pub(crate) fn is_hung(&self) -> bool {
        self.writer.lock().deadline.is_some_and(|deadline| deadline < Instant::now())
    }

    /// Ends [`keep_writing`](Self::keep_writing) after its current write.
    pub(crate) fn close(&self) {
        self.writer.lock().is_closed = true;
        self.has_work.notify_one();
    }

    pub(crate) async fn keep_writing(&self, host: &dyn GroupHost) {
        // How many more bytes may be appended before the whole file must be rewritten. It starts at 0, which makes the first write a
        // rewrite, because a crash may have left a torn record at the end of the old file.
        let mut capacity = 0;
        let mut has_failed = false;
        loop {
            let waiting = std::mem::take(&mut self.writer.lock().waiting);
            while !self.writer.lock().is_closed {
                let Err(error) = self.write(host, &mut capacity).await else { break };
                if !std::mem::replace(&mut has_failed, true) {
                    tracing::error!(%error, "the journal of the ordered databases can't be written: this node does not vote");
                }
                capacity = 0;
                sleep(RETRY_PAUSE).await;
            }
            if self.writer.lock().is_closed {
                return;
            }
            if std::mem::take(&mut has_failed) {
                tracing::info!("the journal of the ordered databases can be written again");
            }
            self.writer.lock().deadline = None;
            waiting.into_iter().for_each(|written| written());
            self.has_work.notified().await;
        }
    }

    async fn write(&self, host: &dyn GroupHost, capacity: &mut usize) -> io::Result<()> {
        let early_sender = self.writer.lock().early_sender;
        let (begins_file, record, last) = {
            let mut log = self.log.lock();
            early_sender.into_iter().for_each(|sender| early_apply::raise_limit(&mut log, sender));
            let begins_file = *capacity == 0 || !log.can_continue_file();
            (begins_file, log.take_record(begins_file), log.last())
        };
        let written = WrittenLog { last, recovery_limit: record.recovery_limit };
        let size = record.entries.iter().map(GroupEntry::size).sum();
        self.writer.lock().deadline.get_or_insert(Instant::now() + disk_timeout(size));
        let pieces = compute(size, move || journal::encode(&record)).await;
        let bytes = pieces.iter().map(Bytes::len).sum();
        *capacity = if begins_file { MAX_GROWTH_BYTES.max(bytes) } else { capacity.saturating_sub(bytes) };
        let write = if begins_file { JournalWrite::Replace(pieces) } else { JournalWrite::Append(pieces) };
        host.write_journal(write).await?;
        self.written.send_replace(Some(written));
        Ok(())
    }
}

/// Replaces the journal file with one that has only `record`. Call this only while this node runs no Raft member.
pub(crate) async fn replace(host: &dyn GroupHost, record: JournalRecord) -> io::Result<()> {
    let size = record.entries.iter().map(GroupEntry::size).sum();
    host.write_journal(JournalWrite::Replace(compute(size, move || journal::encode(&record)).await)).await
}

#[derive(Clone)]
pub(crate) struct RaftLog(pub(crate) Arc<Journal>);

impl RaftLogReader<RaftTypes> for RaftLog {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        indexes: R,
    ) -> io::Result<Vec<EntryOf<RaftTypes>>> {
        let start = match indexes.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index + 1,
            Bound::Unbounded => 0,
        };
        let log = self.0.log.lock();
        let entries = log.range(start..u64::MAX).take_while(|entry| indexes.contains(&entry.id.index));
        Ok(entries.map(raft::raft_entry).collect())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<EntryOf<RaftTypes>>> {
        let mut bytes = 0;
        let fits = |entry: &&GroupEntry| {
            let has_capacity = bytes < FULL_APPEND_BYTES;
            bytes += entry.size();
            has_capacity
        };
        Ok(self.0.log.lock().range(start..end).take_while(fits).map(raft::raft_entry).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<RaftTypes>>> {
        Ok(self.0.log.lock().ballot.map(raft::vote))
    }
}

/// A truncation or a purge does not wait for the disk. The next write of the journal includes it.
impl RaftLogStorage<RaftTypes> for RaftLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<RaftTypes>> {
        let log = self.0.log.lock();
        Ok(LogState { last_purged_log_id: log.purged.map(raft::log_id), last_log_id: log.last().map(raft::log_id) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<RaftTypes>) -> io::Result<()> {
        self.0.log.lock().ballot = Some(raft::ballot(*vote));
        self.0.flush().await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<RaftTypes>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<RaftTypes>, IntoIter: Send> + Send,
    {
        let mut log = self.0.log.lock();
        entries.into_iter().try_for_each(|entry| log.append(raft::group_entry(entry)))?;
        drop(log);
        self.0.appended.send_replace(());
        self.0.when_written(move || callback.io_completed(Ok(())));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<RaftTypes>>) -> io::Result<()> {
        self.0.log.lock().truncate_after(last.map(raft::entry_id))
    }

    async fn purge(&mut self, through: LogIdOf<RaftTypes>) -> io::Result<()> {
        self.0.log.lock().purge(raft::entry_id(through));
        Ok(())
    }
}
