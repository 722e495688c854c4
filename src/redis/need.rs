//! What an attempt to run a batch can lack. Only the [executor](super::executor) provides for it.

/// Steps are named by their index among those that were parsed together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    /// It can't run on the thread of its connection. It has not begun yet.
    OtherPlace,
    /// Room for so many bytes among the writes that wait for the disk.
    Admission(usize),
    /// Room for so many bytes among the replies.
    Replies(usize),
    /// Room in the cache databases.
    CacheRoom,
    LongTurn,
    LargeTurn,
    /// This step needs a turn or the primary, and the earlier ones don't.
    EndBefore(usize),
    /// The batch was refused. Single steps show which of them the refusal is about.
    SingleSteps,
    /// This transaction has run for too long. The earlier steps must run again, but it must not.
    Discard(usize),
    /// It can't [share its op](super::shared_op) with other clients.
    OwnOp,
    /// It may write to an ordered database, or the primary has not taken it yet.
    Primary,
    /// It takes several ops in an ordered database, and no other write may come between them.
    PartsLock,
    /// Another batch has that lock.
    EndOfParts,
}
