//! Compaction of the Raft log. At regular intervals, or sooner if the log grows fast, a member purges the entries up to its last
//! snapshot, and takes a new snapshot.

use tokio::time::Instant;

use crate::member::RaftMember;

pub(crate) struct LogCompaction {
    last_snapshot: Instant,
}

impl LogCompaction {
    pub(crate) fn new() -> Self {
        Self { last_snapshot: Instant::now() }
    }

    pub(crate) async fn tick(&mut self, member: &RaftMember) {
        let options = &member.state.context.options;
        let through = {
            let mut log = member.state.journal.log.lock();
            if self.last_snapshot.elapsed() < options.log_period && log.new_bytes < options.log_bytes {
                return;
            }
            log.new_bytes = 0;
            log.snapshot.last
        };
        self.last_snapshot = Instant::now();
        if let Some(through) = through {
            let _ = member.raft.trigger().purge_log(through.index).await;
            let _ = member.raft.trigger().snapshot().await;
        }
    }
}
