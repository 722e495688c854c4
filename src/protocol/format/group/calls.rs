//! The calls between the members of a consensus group, and their answers. The first five variants of [`GroupCall`] belong to Raft
//! itself.

use bytes::Bytes;
use minicbor::bytes::ByteVec;
use minicbor::encode::Write;
use minicbor::{Decode, Decoder, Encode, Encoder, decode, encode};

use super::{Ballot, BatchId, GroupEntry, GroupEntryId, GroupSnapshot, VoterId, long_ops};
use crate::causality::{NodeId, VersionVector};
use crate::format::forwarding::{BatchOutcome, ForwardedBatch};
use crate::format::{FormatError, dto};

const REQUEST: &str = "call to a member of the group";
const ANSWER: &str = "response of a member of the group";
const VERSION: u8 = 1;

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct GroupRequest {
    #[n(0)]
    pub from: VoterId,
    /// The intended receiver. Any other voter rejects the request, so a request that reaches a node of another cluster has no
    /// effect.
    #[n(1)]
    pub to: VoterId,
    /// The random id of the sender's group; `None` if the call needs no group.
    #[n(2)]
    pub group: Option<u64>,
    #[n(3)]
    pub call: GroupCall,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum GroupCall {
    #[n(0)]
    Append(#[n(0)] AppendCall),
    #[n(1)]
    Vote(#[n(0)] VoteCall),
    /// Asks whether the receiver would vote, and changes nothing.
    #[n(2)]
    PreVote(#[n(0)] VoteCall),
    #[n(3)]
    Snapshot(#[n(0)] Ballot, #[n(1)] GroupSnapshot),
    #[n(4)]
    HandOver(#[n(0)] HandOverCall),
    #[n(5)]
    Propose(#[n(0)] ProposalBundle),
    /// Asks for the replies to a batch that were too large to be stored in the Raft log.
    #[n(6)]
    FetchReplies(#[n(0)] BatchId),
    /// Asks a node that writes without a quorum to run a batch. The receiver first waits until it has all ops in the sender's
    /// version vector.
    #[n(7)]
    RunWithoutQuorum(#[n(0)] VersionVector, #[n(1)] Box<ForwardedBatch>),
    /// Says that the replies from `FetchReplies` have arrived, so the receiver can drop its copy.
    #[n(8)]
    DropReplies(#[n(0)] BatchId),
    /// Asks whether the receiver is still in the group.
    #[n(9)]
    Ping,
    #[n(10)]
    Relay(#[n(0)] RelayCall),
}

/// Asks the receiver to pass a request on to one of its peers, and to return that peer's answer. A request is relayed only once.
/// Relaying concerns nodes, not Raft voters. So in the enclosing [`GroupRequest`], the voter ids `from` and `to` have only the node
/// id, and their `identity` is 0.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct RelayCall {
    #[n(0)]
    pub target: NodeId,
    #[n(1)]
    pub timeout_ms: u64,
    /// An encoded [`GroupRequest`].
    #[n(2)]
    pub request: ByteVec,
}

/// Raft's AppendEntries call. Without entries, it is a heartbeat or announces a commit.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct AppendCall {
    #[n(0)]
    pub ballot: Ballot,
    #[n(1)]
    pub previous: Option<GroupEntryId>,
    #[n(2)]
    pub entries: Vec<GroupEntry>,
    #[n(3)]
    pub committed: Option<GroupEntryId>,
    /// Whether this call may overtake the call that carries the entry `previous`. If so, the receiver waits briefly for that entry.
    #[n(4)]
    pub may_overtake: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct VoteCall {
    #[n(0)]
    pub ballot: Ballot,
    /// The candidate's last entry.
    #[n(1)]
    pub last: Option<GroupEntryId>,
    /// Set if a primary has asked the candidate to take over: the vote by which that primary was elected.
    #[n(2)]
    pub predecessor: Option<Ballot>,
    #[n(3)]
    pub padding: Padding,
}

/// This many zero bytes. They make a vote request or its answer larger than an Ethernet frame, so that no node is elected over a
/// link that loses large packets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Padding(pub usize);

impl<C> Encode<C> for Padding {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, _: &mut C) -> Result<(), encode::Error<W::Error>> {
        to.bytes(&vec![0; self.0])?.ok()
    }
}

impl<'b, C> Decode<'b, C> for Padding {
    fn decode(from: &mut Decoder<'b>, _: &mut C) -> Result<Self, decode::Error> {
        Ok(Self(from.bytes()?.len()))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct HandOverCall {
    #[n(0)]
    pub ballot: Ballot,
    #[n(1)]
    pub successor: VoterId,
    /// The primary's last entry.
    #[n(2)]
    pub last: Option<GroupEntryId>,
}

/// A *bundle*: batches of clients that a node sends to the primary of `term`. The sender reads their outcomes from the Raft log,
/// not from the answer to this call.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct ProposalBundle {
    #[n(0)]
    pub term: u64,
    /// The id of the first batch; the other batches have the next numbers. This id also identifies the bundle if it is sent again.
    #[n(1)]
    pub first: BatchId,
    /// The sender no longer waits for any batch with a number below this one: it has got the outcome, or has given up. The primary
    /// ignores a late bundle of such batches.
    #[n(2)]
    pub settled_before: u64,
    /// The sender's version vector. The primary runs the batches only once it has all these ops.
    #[n(3)]
    pub vector: VersionVector,
    #[n(4)]
    pub batches: Vec<ForwardedBatch>,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum GroupAnswer {
    /// The call has changed nothing. A later one may succeed.
    #[n(0)]
    Declined,
    #[n(1)]
    Accepted,
    /// The receiver's log equals the sender's up to this entry. It can be an earlier entry than the last one in the call.
    #[n(2)]
    Appended(#[n(0)] Option<GroupEntryId>),
    /// The receiver lacks the previous entry. It may add the ids of some of its own entries, as a hint for the sender.
    #[n(3)]
    Conflict(#[n(0)] GroupEntryId, #[n(1)] Option<Vec<GroupEntryId>>),
    /// The receiver's current vote. It is the answer to a snapshot, and to entries from a primary that has been replaced.
    #[n(4)]
    Ballot(#[n(0)] Ballot),
    #[n(5)]
    Vote {
        #[n(0)]
        ballot: Ballot,
        #[n(1)]
        is_granted: bool,
        #[n(2)]
        padding: Padding,
    },
    /// The outcome of a batch, with the ops that the client's node must have before it replies.
    #[n(6)]
    Outcome(#[n(0)] VersionVector, #[n(1)] BatchOutcome),
    /// The relay has not passed the request on.
    #[n(7)]
    RelayNotDelivered,
    /// The relay has got no answer from its target. The target may have got the request, or may still get it.
    #[n(8)]
    RelayUnanswered,
}

/// Returns the request in pieces. Long ops are not copied, so the calls to all members share them with the log.
pub fn encode_request(request: &GroupRequest) -> Vec<Bytes> {
    let entries = if let GroupCall::Append(call) = &request.call { &call.entries[..] } else { &[] };
    dto::seal_sharing(VERSION, request, long_ops(entries))
}

pub fn decode_request(bytes: &[u8]) -> Result<GroupRequest, FormatError> {
    dto::open(REQUEST, VERSION, bytes)
}

pub fn encode_answer(answer: &GroupAnswer) -> Vec<u8> {
    dto::seal_with_capacity(VERSION, dto::length(answer), answer)
}

pub fn decode_answer(bytes: &[u8]) -> Result<GroupAnswer, FormatError> {
    dto::open(ANSWER, VERSION, bytes)
}
