//! The reasons why a batch runs again. A failed attempt has written nothing, and its client never sees the failure.

use std::num::NonZeroUsize;

/// Why a batch must run again. Every command error has space for this type, and the hot paths copy errors. So it must stay small.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetryReason {
    /// The batch needs resources, which the next attempt waits for in [admission](crate::exec::admission).
    Resources(BatchDemand),
    /// A record is not in memory while reads of files are slow, so the batch must run on the node's read pool.
    ReadPool,
    /// The batch must end before the step with this index. With `None`, each step must run alone, in an op of its own.
    Split(Option<NonZeroUsize>),
    /// The batch must be sent to the primary, because it may write to an ordered database, or because the primary has not accepted
    /// it yet.
    Primary,
}

const _: () = assert!(size_of::<RetryReason>() <= 16);

/// The resources that a batch needs beyond those of a first attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct BatchDemand {
    /// The size of the op, for the node's admission of writes.
    pub(crate) op_bytes: u32,
    pub(crate) reply_bytes: u32,
    /// Whether the batch must wait until eviction has made space in the cache databases.
    pub(crate) needs_cache_space: bool,
    /// Whether the batch needs a long [permit](crate::limits::permit), for more time.
    pub(crate) is_long: bool,
    /// Whether the batch needs the large permit, for more memory.
    pub(crate) is_large: bool,
    pub(crate) multi_op: MultiOpMode,
}

/// How a batch holds the [multi-op lock](crate::limits::multi_op).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MultiOpMode {
    #[default]
    None,
    /// The batch shares the lock. While it runs, no command that needs several ops, such as `FLUSHDB`, can run.
    Shared,
    /// The batch holds the lock alone, and so may run a command that needs several ops.
    Exclusive,
}

impl BatchDemand {
    pub(crate) const NONE: Self = Self {
        op_bytes: 0,
        reply_bytes: 0,
        needs_cache_space: false,
        is_long: false,
        is_large: false,
        multi_op: MultiOpMode::None,
    };
    pub(crate) const LONG: Self = Self { is_long: true, ..Self::NONE };
    pub(crate) const LARGE: Self = Self { is_large: true, ..Self::NONE };

    pub(crate) fn for_op(bytes: usize) -> Self {
        Self { op_bytes: bytes.try_into().unwrap_or(u32::MAX), ..Self::NONE }
    }

    pub(crate) fn for_replies(bytes: usize) -> Self {
        Self { reply_bytes: bytes.try_into().unwrap_or(u32::MAX), ..Self::NONE }
    }

    /// Returns the smallest demand that covers both.
    pub(crate) fn union(self, other: Self) -> Self {
        Self {
            op_bytes: self.op_bytes.max(other.op_bytes),
            reply_bytes: self.reply_bytes.max(other.reply_bytes),
            needs_cache_space: self.needs_cache_space || other.needs_cache_space,
            is_long: self.is_long || other.is_long,
            is_large: self.is_large || other.is_large,
            multi_op: self.multi_op.max(other.multi_op),
        }
    }
}

impl RetryReason {
    pub(crate) fn split_before(step: usize) -> Self {
        Self::Split(NonZeroUsize::new(step))
    }

    /// Whether the failed step must run in a batch of its own. Otherwise the batch's other steps would also wait for the scarce
    /// permit that only this step needs, and the batch would hold that permit for longer.
    pub(crate) fn isolates_step(self) -> bool {
        match self {
            Self::Resources(demand) => demand.is_long || demand.is_large || demand.multi_op == MultiOpMode::Exclusive,
            Self::Primary => true,
            Self::ReadPool | Self::Split(_) => false,
        }
    }
}
