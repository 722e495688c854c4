//! The reasons why a batch must run again. Only the [executor](crate::exec) acts on them.

/// A resource or a change of plan that a batch's next attempt needs. A step is named by its index among those parsed together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetryReason {
    /// The batch may write, runs a script, or walks over keys, so it can't run on the thread of its connection. It has not begun yet.
    OtherPlace,
    /// Room for so many bytes among the writes that wait for the disk.
    Admission(usize),
    /// Room for so many bytes among the replies.
    Replies(usize),
    /// Room in the cache databases, because eviction lags or the disk is short of space.
    CacheSpace,
    /// The read pool, because reads of files are slow, and a record is not in memory.
    ReadPool,
    LongPermit,
    LargePermit,
    /// The batch must end before this step, which needs a turn, the primary or the multi-op lock. The earlier steps don't.
    EndBefore(usize),
    /// The batch was refused. Its steps must run one by one, so that only those that cause the refusal get it.
    SingleSteps,
    /// The transaction at this step has exceeded its time limit. The earlier steps run again, and the transaction gets an error.
    Discard(usize),
    /// The batch can't [share its op](crate::exec::shared_op) with other clients.
    OwnOp,
    /// The batch may write to an ordered database, or the primary has not accepted it yet.
    Primary,
    /// The multi-op lock: a command takes several ops in an ordered database, and no other write may come between them.
    MultiOpLock,
    /// The batch must wait until another batch releases the multi-op lock.
    EndOfMultiOp,
}
