//! Recovery: what a store holds when it is opened, and whether its log and its keys match.
//!
//! The engine has the state as of some commit. Recovery replays the ops that the log has after it, and collects the
//! idempotency keys of the last minutes. If the log begins later or ends earlier than the engine's commit, one of the
//! two is from another store or incomplete (for example, after they were restored separately). Opening then fails,
//! because the store could show a state that never existed.

use causeway_protocol::causality::{Hlc, VersionVector, WallMs};
use causeway_protocol::format;
use causeway_protocol::replica::{IDEMPOTENCY_TTL_MS, KeptBytes, KeyBefore, KeyedOps, Recovered};

use super::replayed::ReplayedChanges;
use crate::StorageError;
use crate::disk::engine::Engine;
use crate::oplog::{self, Appender, CommitRecord, OpLog, Replay};

/// How many bytes at the end of the log are searched for idempotency keys. The search rounds this up to whole segments.
const RECENT_BYTES: u64 = 64 << 20;

/// Brings the engine up to the end of the log.
pub(crate) fn recover(engine: &Engine, log: &OpLog, appender: &Appender) -> Result<Recovered, StorageError> {
    let checkpoint = engine.checkpoint(&engine.now())?;
    let ancestry = engine.ancestry(&engine.now())?;
    let start = log.start();
    let last = appender.last_position();
    let after = checkpoint.position;
    if last < after || start > after {
        let first = start + 1;
        let problem = format!("its op log has positions {first} to {last}, its keys are as of position {after}");
        return Err(StorageError::damaged("the store", problem));
    }
    engine.compactor.has_checkpoint(after);
    let recent = Hlc::at(WallMs(checkpoint.hlc.wall().0.saturating_sub(IDEMPOTENCY_TTL_MS)));
    let from = log.position_before(recent, RECENT_BYTES)?.min(after);
    let recovered =
        Recovered { checkpoint, ancestry, keyed: KeyedOps::default(), log_start_vector: VersionVector::new() };
    let mut recovery = Recovery { engine, after, recovered, redo: ReplayedChanges::new(engine) };
    log.replay(from, &mut recovery)?;
    recovery.write()?;
    let Recovered { checkpoint, ancestry, keyed, .. } = recovery.recovered;
    if let Some(dot) = log.ends().into_iter().find(|dot| !ancestry.covers(&checkpoint.vector, *dot)) {
        return Err(StorageError::damaged(format!("op {dot}"), "it is in the log, but not in the checkpoint"));
    }
    let mut log_start_vector = log.last_base().log_start_vector;
    ancestry.join(&mut log_start_vector, &log.first_vector());
    if after < last {
        tracing::info!(ops = last - after, "replayed the op log");
    }
    Ok(Recovered { checkpoint, ancestry, keyed, log_start_vector })
}

/// A replay of the log, commit by commit.
struct Recovery<'a> {
    engine: &'a Engine,
    /// The position of the engine's checkpoint. Ops up to there matter only if they have an idempotency key.
    after: u64,
    /// The state that the replay has reached.
    recovered: Recovered,
    redo: ReplayedChanges<'a>,
}

impl Replay for Recovery<'_> {
    fn op(&mut self, position: u64, bytes: &[u8]) -> Result<(), StorageError> {
        let unreadable = |error| oplog::unreadable(position, error);
        if position <= self.after && !format::op::may_have_idempotency_key(bytes) {
            return Ok(());
        }
        let op = format::op::decode(bytes).map_err(unreadable)?;
        self.recovered.keyed.record(position, &op);
        if position <= self.after {
            return Ok(());
        }
        let Recovered { checkpoint, ancestry, .. } = &mut self.recovered;
        // The replay needs no memory limit: the node has applied this op to the same records before, within its limit.
        let mut kept = KeptBytes::at_most(usize::MAX);
        self.redo.op(&op, |entry, records| {
            Ok(KeyBefore::read(entry, records, ancestry, &mut kept)?.apply(&op, position, entry))
        })?;
        ancestry.insert(op.dot.origin, &op.parents);
        checkpoint.suspects.record_op(&op, &checkpoint.vector);
        ancestry.advance(&mut checkpoint.vector, op.dot);
        Ok(())
    }

    fn end(&mut self, commit: &CommitRecord) -> Result<(), StorageError> {
        if commit.position <= self.after {
            return Ok(());
        }
        let checkpoint = &mut self.recovered.checkpoint;
        (checkpoint.position, checkpoint.hlc, checkpoint.totals) = (commit.position, commit.hlc, commit.totals);
        if self.redo.is_large() { self.write() } else { Ok(()) }
    }
}

impl Recovery<'_> {
    fn write(&mut self) -> Result<(), StorageError> {
        self.redo.write()?;
        if self.engine.is_full() {
            self.engine.directory.allow_writes()?;
            self.engine.seal(&self.recovered.checkpoint);
        }
        Ok(())
    }
}
