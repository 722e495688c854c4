//! The consensus group of the ordered databases: the entries of its log, the [`calls`] between its members, the [`reports`] of each
//! member, and the [`journal`] in a data directory. None of them depends on the types of the Raft library.

pub mod calls;
pub mod journal;
pub mod reports;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use minicbor::bytes::ByteVec;
use minicbor::decode::{self, Decoder};
use minicbor::encode::{self, Encoder, Write};
use minicbor::{Decode, Encode};

use super::forwarding::BatchOutcome;
use super::{FormatError, op};
use crate::causality::{Dot, NodeId, VersionVector};
use crate::replica::Op;

/// When a call or a journal record is encoded, an op that is longer than this is shared instead of copied.
const MAX_COPIED_BYTES: usize = 64 << 10;

/// Identifies a voter: a node together with its journal. A node that has lost its journal becomes a different voter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct VoterId {
    #[n(0)]
    pub node: NodeId,
    /// Random bits that identify the journal.
    #[n(1)]
    pub identity: u64,
}

/// Exists for the test suite of the Raft library, which identifies its voters by numbers.
impl From<u64> for VoterId {
    fn from(identity: u64) -> Self {
        Self { identity, ..Self::default() }
    }
}

impl fmt::Display for VoterId {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(to, "{}#{:016x}", self.node, self.identity)
    }
}

/// Names an entry of the group's log. Of two logs, the one whose last entry has the greater id is more advanced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct GroupEntryId {
    #[n(0)]
    pub term: u64,
    #[n(1)]
    pub index: u64,
}

/// A vote in an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Ballot {
    #[n(0)]
    pub term: u64,
    #[n(1)]
    pub candidate: VoterId,
    /// Whether the candidate is known to have won.
    #[n(2)]
    pub is_elected: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct GroupMembers {
    /// The sets of voters. Normally there is one. During a membership change (joint consensus) there are two, and a decision needs
    /// a majority of each.
    #[n(0)]
    pub voters: Vec<Vec<VoterId>>,
    /// The URLs of the voters and of the learners, which get the log and don't vote.
    #[n(1)]
    pub addresses: Vec<(VoterId, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct GroupEntry {
    #[n(0)]
    pub id: GroupEntryId,
    #[n(1)]
    pub payload: GroupPayload,
}

impl GroupEntry {
    pub fn writes(&self) -> Option<&EntryWrites> {
        if let GroupPayload::Writes(SharedWrites(writes)) = &self.payload { Some(writes) } else { None }
    }

    /// Returns the approximate size in memory, in bytes.
    pub fn size(&self) -> usize {
        size_of::<Self>() + self.writes().map_or(0, EntryWrites::size)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum GroupPayload {
    /// The first entry of a term.
    #[n(0)]
    Blank,
    #[n(1)]
    Writes(#[n(0)] SharedWrites),
    #[n(2)]
    Members(#[n(0)] GroupMembers),
}

/// The ops and the outcomes that the primary has computed from some batches.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct EntryWrites {
    #[n(0)]
    pub primary: NodeId,
    /// The ops whose effects the batches could read when the primary ran them.
    #[n(1)]
    pub vector: VersionVector,
    /// The ops of the batches, each in the format of [`op`].
    #[n(2)]
    pub ops: Vec<ByteVec>,
    #[n(3)]
    pub last_op: Option<Dot>,
    #[n(4)]
    pub outcomes: Vec<(BatchId, LoggedOutcome)>,
}

impl EntryWrites {
    /// Returns the version vector that a node has at least, once it has applied this Raft entry.
    pub fn vector_after(&self) -> VersionVector {
        self.vector.entries().chain(self.last_op).collect()
    }

    /// Returns the approximate size in memory, in bytes.
    pub fn size(&self) -> usize {
        let outcomes = self.outcomes.iter().map(|(_, outcome)| outcome.size());
        size_of::<Self>() + self.ops.iter().map(|op| op.len()).chain(outcomes).sum::<usize>()
    }
}

/// The writes of an entry. The log, the journal and the calls to all members share this one copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedWrites(pub Arc<EntryWrites>);

impl SharedWrites {
    /// Decodes the ops. A long op keeps its encoding, which it shares with this entry.
    pub fn decode_ops(&self) -> Result<Vec<Arc<Op>>, FormatError> {
        let decode = |(index, bytes): (usize, &ByteVec)| {
            let shared_encoding = (bytes.len() > Op::LONG_ENCODING_BYTES).then(|| Box::new(self.share_op(index)));
            Ok(Arc::new(Op { shared_encoding, ..op::decode(bytes)? }))
        };
        self.0.ops.iter().enumerate().map(decode).collect()
    }

    /// Returns the encoding of one op without a copy. The result keeps the whole entry in memory.
    fn share_op(&self, index: usize) -> Bytes {
        Bytes::from_owner(OpInEntry { writes: self.0.clone(), index })
    }
}

impl fmt::Display for SharedWrites {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(to, "{} ops and {} outcomes", self.0.ops.len(), self.0.outcomes.len())
    }
}

impl<C> Encode<C> for SharedWrites {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, context: &mut C) -> Result<(), encode::Error<W::Error>> {
        self.0.encode(to, context)
    }
}

impl<'b, C> Decode<'b, C> for SharedWrites {
    fn decode(from: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        Ok(Self(Arc::new(from.decode_with(context)?)))
    }
}

/// Returns the ops of the entries that are too long to copy.
fn long_ops(entries: &[GroupEntry]) -> Vec<Bytes> {
    let mut long = Vec::new();
    for entry in entries {
        let GroupPayload::Writes(writes) = &entry.payload else { continue };
        let indexes = (0..writes.0.ops.len()).filter(|index| writes.0.ops[*index].len() > MAX_COPIED_BYTES);
        long.extend(indexes.map(|index| writes.share_op(index)));
    }
    long
}

struct OpInEntry {
    writes: Arc<EntryWrites>,
    index: usize,
}

impl AsRef<[u8]> for OpInEntry {
    fn as_ref(&self) -> &[u8] {
        &self.writes.ops[self.index]
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct BatchId {
    /// Random bits that identify the client's node. They are new for each start and each group.
    #[n(0)]
    pub sender: u64,
    #[n(1)]
    pub number: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum LoggedOutcome {
    #[n(0)]
    Final(#[n(0)] BatchOutcome),
    /// A command that needs several ops has written only some of them so far.
    #[n(1)]
    HalfDone,
    /// The replies are too large for the log. The client's node fetches them from this voter.
    #[n(2)]
    KeptBy(#[n(0)] VoterId),
}

impl LoggedOutcome {
    /// Returns the approximate size in memory, in bytes.
    pub fn size(&self) -> usize {
        size_of::<(BatchId, Self)>() + if let Self::Final(outcome) = self { outcome.size() } else { 0 }
    }
}

/// A Raft snapshot, which replaces all entries of Raft's log up to `last`. It holds no ops: a node gets them by replication.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct GroupSnapshot {
    #[n(0)]
    pub last: Option<GroupEntryId>,
    /// The id of the entry that last changed the members.
    #[n(1)]
    pub members_since: Option<GroupEntryId>,
    #[n(2)]
    pub members: GroupMembers,
    /// The ops of the replaced entries, and all ops that their batches could read.
    #[n(3)]
    pub vector: VersionVector,
}
