//! The writes of ordered databases on their way to the primary, and their replies. The [calls of the group](super::group::calls)
//! carry them. The primary keeps no state of a client's connection between two batches.

pub use minicbor::bytes::ByteVec;
use minicbor::{Decode, Encode};

use crate::causality::{Dot, VersionVector};
use crate::replica::TraceContext;
use crate::types::{Expiry, KeyVersion};

/// Consecutive commands of one client.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct ForwardedBatch {
    #[n(0)]
    pub steps: Vec<ForwardedStep>,
    #[n(1)]
    pub database: u8,
    #[n(2)]
    pub speaks_resp3: bool,
    /// What the client's token allows; `None` if the client's node does not use tokens.
    #[n(3)]
    pub rights: Option<ForwardedRights>,
    #[n(4)]
    pub watched: Vec<WatchedKey>,
    /// The texts of scripts that the primary has asked for.
    #[n(5)]
    pub scripts: Vec<ByteVec>,
    /// How many bytes of replies the client's node has reserved memory for.
    #[n(6)]
    pub reply_bytes: usize,
    /// Always true. The field must stay for release 0.8.0: that release ignores the value, but could not decode the null that
    /// removing the field would leave in the CBOR array.
    #[cbor(n(7), default)]
    pub may_wait: bool,
    #[n(8)]
    pub trace: Option<TraceContext>,
    /// Whether the client has sent `SCRIPT DEBUG`.
    #[n(9)]
    pub wants_debugger: bool,
    #[n(10)]
    pub absent: Option<Vec<AbsentKeys>>,
    /// Whether the batch may share an op with those of other clients. `None` means no: release 0.8.0 does not send this field.
    #[n(11)]
    pub may_share_op: Option<bool>,
}

/// The keys of one `WATCH` command that had no value when the client sent it.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct AbsentKeys {
    #[n(0)]
    pub keys: Vec<String>,
    /// The ops that the client's node had at that `WATCH`.
    #[n(1)]
    pub seen: VersionVector,
}

impl ForwardedBatch {
    /// Whether the primary must have *applied* the ops that the client has seen. For other batches, it need only have proposed them.
    ///
    /// - `WATCH` counts a key as changed if an op that is not applied yet has deleted it, even if the client has seen that delete.
    /// - The script of a client that may not write runs on a snapshot, and not on the tentative entry.
    pub fn needs_applied_ops(&self) -> bool {
        let only_reads = |rights: &ForwardedRights| !rights.scopes.iter().any(|scope| scope == "write");
        self.absent.is_some() || self.rights.as_ref().is_some_and(only_reads)
    }

    /// Returns the approximate size of the encoding in bytes.
    pub fn size(&self) -> usize {
        const BYTES_PER_ITEM: usize = 16;
        let commands = self.steps.iter().flat_map(ForwardedStep::commands).chain(&self.scripts).map(|it| it.len());
        let watched = self.watched.iter().map(|it| it.key.len() + size_of_val(&it.siblings[..]));
        let prefixes = self.rights.iter().flat_map(|rights| rights.prefixes.iter().flatten()).map(String::len);
        let absent = self.absent.iter().flatten().map(|AbsentKeys { keys, seen }| {
            keys.iter().map(|key| BYTES_PER_ITEM + key.len()).sum::<usize>() + size_of::<Dot>() * seen.entries().count()
        });
        size_of::<Self>()
            + commands.chain(watched).chain(absent).chain(prefixes).map(|bytes| BYTES_PER_ITEM + bytes).sum::<usize>()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct WatchedKey {
    #[n(0)]
    pub key: String,
    #[n(1)]
    siblings: Vec<(Dot, Option<Expiry>)>,
}

impl WatchedKey {
    pub fn new(key: &str, version: &KeyVersion) -> Self {
        let siblings = version.0.iter().map(|(dot, expiry)| (*dot, expiry.is_set().then_some(*expiry))).collect();
        Self { key: key.to_owned(), siblings }
    }

    pub fn version(&self) -> KeyVersion {
        KeyVersion(self.siblings.iter().map(|(dot, expiry)| (*dot, expiry.unwrap_or(Expiry::UNSET))).collect())
    }
}

/// One command of a batch. In the bytes of a command, each word follows its length, which is a little-endian `u32`.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum ForwardedStep {
    #[n(0)]
    Command(#[n(0)] ByteVec),
    /// A command between `MULTI` and `EXEC`.
    #[n(1)]
    Queued,
    #[n(2)]
    Exec(#[n(0)] Vec<ByteVec>),
}

impl ForwardedStep {
    fn commands(&self) -> &[ByteVec] {
        match self {
            Self::Command(command) => std::slice::from_ref(command),
            Self::Queued => &[],
            Self::Exec(commands) => commands,
        }
    }
}

/// What a client's token allows. The token itself stays at its node.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct ForwardedRights {
    #[n(0)]
    pub name: String,
    #[n(1)]
    pub scopes: Vec<String>,
    /// The prefixes of the keys that the client may use; `None` stands for all keys.
    #[n(2)]
    pub prefixes: Option<Vec<String>>,
}

/// The primary's response to a batch. Unless the outcome is `Ran` or `InDoubt`, no command of the batch has run.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum BatchOutcome {
    #[n(0)]
    Ran(#[n(0)] BatchReplies),
    #[n(1)]
    InDoubt,
    #[n(2)]
    Declined,
    /// The replies need this many bytes, which is more than [`ForwardedBatch::reply_bytes`].
    #[n(3)]
    NeedsReplyCapacity(#[n(0)] usize),
    /// The primary lacks these scripts. Each is named by its SHA-1, in hexadecimal digits.
    #[n(4)]
    NeedsScripts(#[n(0)] Vec<ByteVec>),
}

impl BatchOutcome {
    /// Returns the total size in bytes of the batch's replies, and of the keys that a blocking command waits for.
    pub fn size(&self) -> usize {
        let Self::Ran(replies) = self else { return 0 };
        replies.bytes.len() + replies.awaited.iter().flat_map(|awaited| &awaited.keys).map(String::len).sum::<usize>()
    }
}

/// The replies to the first steps of a batch. The other steps have not run.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct BatchReplies {
    #[n(0)]
    pub finished: usize,
    /// The replies, encoded as the client gets them.
    #[n(1)]
    pub bytes: ByteVec,
    /// The codes of the errors among the replies.
    #[n(2)]
    pub errors: Vec<String>,
    /// The last op of the batch.
    #[n(3)]
    pub dot: Option<Dot>,
    #[n(4)]
    pub database: u8,
    /// Whether the client's `WATCH` is still in effect after these steps.
    #[n(5)]
    pub watches: bool,
    /// Set if the first step that has not finished is a blocking command that found no element: the keys that it waits for.
    #[n(6)]
    pub awaited: Option<AwaitedKeys>,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct AwaitedKeys {
    #[n(0)]
    pub keys: Vec<String>,
    /// The collection type, as its number.
    #[n(1)]
    pub kind: u8,
    #[n(2)]
    pub timeout_ms: u64,
    /// The consumer group, if the type is a stream.
    #[n(3)]
    pub group: Option<ByteVec>,
}
