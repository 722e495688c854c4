//! The messages of a state transfer: a chunk of the sender's keys, and the answer to it.

use std::borrow::Cow;

use minicbor::bytes::ByteSlice;
use minicbor::{Decode, Encode};

use super::message::{PushAnswerDto, PushDto};
use super::op::MAX_KEY_BYTES;
use super::{FormatError, dto, message, siblings};
use crate::causality::{Ancestry, NodeId, VersionVector};
use crate::replica::{Push, PushAnswer};
use crate::types::{Address, Name, Siblings};

const CHUNK: &str = "chunk of a state";
const ANSWER: &str = "response to a chunk";
const VERSION: u8 = 1;

/// One message of a state transfer, with a part of the sender's keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransferChunk {
    /// A push without ops: it names sender and receiver, and says which ops the sender has.
    pub push: Push,
    /// The id of the state transfer.
    pub transfer: u64,
    /// The chunk begins after this record; with `None`, at the first.
    pub after: Option<Address>,
    /// The header of the whole state transfer; only the first chunk has it.
    pub head: Option<StateHead>,
    /// Consecutive records of the sender's keys and elements, in order.
    pub keys: Vec<(Address, Siblings)>,
    pub is_last: bool,
}

/// The header of a state transfer or a backup. It describes the snapshot of all keys that follows.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct StateHead {
    /// All ops that the snapshot includes.
    #[n(0)]
    pub vector: VersionVector,
    /// The incarnations that the sender knows, with the earlier incarnations that each one depends on.
    #[n(1)]
    pub ancestry: Ancestry,
    /// The approximate number of keys.
    #[n(2)]
    pub keys: u64,
}

/// The answer to a [`TransferChunk`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChunkAnswer {
    /// The answer to the push without ops that each chunk contains.
    pub answer: PushAnswer,
    pub outcome: ChunkOutcome,
}

/// The receiver's progress after a chunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChunkOutcome {
    /// The receiver did not use the chunk: it is busy with a state transfer, or can't use the one that is offered.
    Busy {
        /// The node whose state transfer the receiver is merging; the receiver's own id if it can't use the offered transfer.
        with: NodeId,
    },
    /// The receiver has all records up to this one, and wants those after it. `None`: it has none, and wants all.
    UpTo(Option<Address>),
    /// The receiver has got all records of the state transfer, or already had all ops that they result from.
    All,
}

#[derive(Encode, Decode)]
#[cbor(map)]
struct ChunkDto<'a> {
    #[b(0)]
    push: PushDto<'a>,
    #[n(1)]
    transfer: u64,
    #[b(2)]
    after: Option<&'a str>,
    #[n(3)]
    head: Option<Cow<'a, StateHead>>,
    #[b(4)]
    keys: Vec<KeyDto<'a>>,
    #[n(5)]
    is_last: bool,
    #[n(6)]
    after_element: Option<Name>,
}

#[derive(Encode, Decode)]
pub(super) struct KeyDto<'a> {
    #[b(0)]
    key: &'a str,
    #[b(1)]
    siblings: &'a ByteSlice,
    #[n(2)]
    element: Option<Name>,
}

#[derive(Encode, Decode)]
#[cbor(map)]
struct ChunkAnswerDto<'a> {
    #[b(0)]
    answer: PushAnswerDto<'a>,
    #[b(1)]
    outcome: ChunkOutcomeDto<'a>,
}

#[derive(Encode, Decode)]
enum ChunkOutcomeDto<'a> {
    #[n(0)]
    Busy(#[n(0)] NodeId),
    #[n(1)]
    UpTo(#[b(0)] Option<&'a str>, #[n(1)] Option<Name>),
    #[n(2)]
    All,
}

/// Encodes a chunk with `keys`, each with its siblings as stored (see [`siblings::encode`]). The chunk begins after the key
/// `after`. The first chunk has no such key, and has `head`, the header of the state transfer, instead.
pub fn encode_chunk(
    push: &Push,
    transfer: u64,
    after: Option<&Address>,
    head: Option<&StateHead>,
    keys: &[(Address, impl AsRef<[u8]>)],
    is_last: bool,
) -> Vec<u8> {
    let dto = ChunkDto {
        push: message::write_push(push, &[] as &[&[u8]]),
        transfer,
        after: after.map(|after| &*after.key),
        after_element: after.and_then(|after| after.element.clone()),
        head: head.map(Cow::Borrowed),
        keys: write_keys(keys),
        is_last,
    };
    dto::seal(VERSION, &dto)
}

/// Decodes a chunk. Its keys must be in order and greater than `after`, only the last chunk may have no keys, and only the first
/// has a [`StateHead`].
pub fn decode_chunk(bytes: &[u8]) -> Result<TransferChunk, FormatError> {
    let dto: ChunkDto<'_> = dto::open(CHUNK, VERSION, bytes)?;
    let malformed = |problem: &str| Err(FormatError::malformed(CHUNK, problem));
    let ChunkDto { push, transfer, after, head, keys, is_last, after_element } = dto;
    let after = address(after, after_element);
    let push = message::read_push(CHUNK, push)?;
    if !push.ops.is_empty() {
        return malformed("it carries ops");
    }
    if after.is_some() == head.is_some() {
        return malformed("the first chunk must have a head, and no other may");
    }
    if keys.is_empty() && !is_last {
        return malformed("it has no keys, and is not the last");
    }
    let keys = read_keys(CHUNK, after.as_ref(), keys)?;
    Ok(TransferChunk { push, transfer, head: head.map(Cow::into_owned), keys, after, is_last })
}

fn address(key: Option<&str>, element: Option<Name>) -> Option<Address> {
    Some(Address { key: key?.into(), element })
}

pub fn encode_answer(answer: &ChunkAnswer) -> Vec<u8> {
    let outcome = match &answer.outcome {
        ChunkOutcome::Busy { with } => ChunkOutcomeDto::Busy(*with),
        ChunkOutcome::UpTo(last) => {
            ChunkOutcomeDto::UpTo(last.as_ref().map(|it| &*it.key), last.as_ref().and_then(|it| it.element.clone()))
        }
        ChunkOutcome::All => ChunkOutcomeDto::All,
    };
    dto::seal(VERSION, &ChunkAnswerDto { answer: message::write_answer(&answer.answer), outcome })
}

pub fn decode_answer(bytes: &[u8]) -> Result<ChunkAnswer, FormatError> {
    let ChunkAnswerDto { answer, outcome } = dto::open(ANSWER, VERSION, bytes)?;
    let outcome = match outcome {
        ChunkOutcomeDto::Busy(with) => ChunkOutcome::Busy { with },
        ChunkOutcomeDto::UpTo(key, element) => ChunkOutcome::UpTo(address(key, element)),
        ChunkOutcomeDto::All => ChunkOutcome::All,
    };
    Ok(ChunkAnswer { answer: message::read_answer(ANSWER, answer)?, outcome })
}

/// Prepares records for encoding. Each record has its siblings in their stored encoding.
pub(super) fn write_keys(keys: &[(Address, impl AsRef<[u8]>)]) -> Vec<KeyDto<'_>> {
    keys.iter()
        .map(|(it, siblings)| KeyDto { key: &it.key, siblings: siblings.as_ref().into(), element: it.element.clone() })
        .collect()
}

/// Decodes records, which must be in order and greater than `after`. `what` names the frame in errors.
pub(super) fn read_keys(
    what: &'static str,
    after: Option<&Address>,
    keys: Vec<KeyDto<'_>>,
) -> Result<Vec<(Address, Siblings)>, FormatError> {
    let after = after.map(|after| (&*after.key, &after.element));
    let addresses = after.into_iter().chain(keys.iter().map(|dto| (dto.key, &dto.element)));
    if addresses.clone().any(|(key, _)| key.is_empty() || key.len() > MAX_KEY_BYTES) {
        return Err(FormatError::malformed(what, "a key is empty or too long"));
    }
    if !addresses.is_sorted_by(|left, right| left < right) {
        return Err(FormatError::malformed(what, "its keys are not in order"));
    }
    let read = |KeyDto { key, siblings, element }| match siblings::decode(siblings)? {
        record if record.is_packed() => Err(FormatError::malformed(what, "a record has packed counter shards")),
        record => Ok((Address { key: key.into(), element }, record)),
    };
    keys.into_iter().map(read).collect()
}
