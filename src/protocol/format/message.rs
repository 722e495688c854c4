//! The messages of replication: a push, and the answer or rejection to it.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use minicbor::bytes::ByteSlice;
use minicbor::{Decode, Encode};

use super::dto::List;
use super::{FormatError, dto, op};
use crate::causality::{Dot, Incarnation, NodeId, WallMs};
use crate::replica::{
    CacheCapacity, CacheSettings, ClusterId, DatabaseSet, Echo, ForeignCluster, PeerState, Protocol, Push, PushAnswer,
    Rejection, WithoutClusterId,
};

/// The media type of messages between nodes.
pub const CONTENT_TYPE: &str = "application/vnd.causeway.replication";

const PUSH: &str = "push";
const ANSWER: &str = "answer";
const REJECTION: &str = "rejection";

/// The frame version, which all versions of the protocol share. Protocol versions differ only in their calls, and in
/// fields that older nodes skip.
const VERSION: u8 = 1;

#[derive(Encode, Decode)]
#[cbor(map)]
pub(super) struct PushDto<'a> {
    #[b(0)]
    cluster: &'a str,
    #[n(1)]
    to: Option<NodeId>,
    #[n(2)]
    sender: PeerStateDto,
    #[b(3)]
    ops: Vec<&'a ByteSlice>,
    #[n(4)]
    echo: Option<EchoDto>,
}

/// The fields `boot` and `number` of an [`Echo`].
#[derive(Encode, Decode)]
struct EchoDto(#[n(0)] u64, #[n(1)] u64);

#[derive(Encode, Decode)]
#[cbor(map)]
struct PeerStateDto {
    #[n(0)]
    node: NodeId,
    #[n(1)]
    boot: u64,
    #[n(2)]
    number: u64,
    #[n(3)]
    vector: Vec<Dot>,
    #[n(8)]
    protocol: ProtocolDto,
    #[cbor(n(9), skip_if = "std::ops::Not::not")]
    wants_state: bool,
    #[n(10)]
    clock: Option<WallMs>,
    #[cbor(n(11), skip_if = "std::ops::Not::not")]
    is_full: bool,
    #[n(12)]
    synced: Option<Vec<Dot>>,
    /// The sender's cache databases, with a bit for each database.
    #[n(13)]
    caches: Option<u16>,
    #[cbor(n(14), skip_if = "std::ops::Not::not")]
    holds_cache_writes: bool,
    #[cbor(n(15), skip_if = "std::ops::Not::not")]
    wants_sync: bool,
    #[n(16)]
    confirmed_time: Option<WallMs>,
    #[cbor(n(17), skip_if = "BTreeSet::is_empty")]
    removed: BTreeSet<NodeId>,
    #[n(18)]
    max_cache_bytes: Option<u64>,
    /// Whether writes to caches must fail, because the sender's disk has no space left for them. With `holds_cache_writes` alone,
    /// they only wait. That field is always set together with this one.
    #[cbor(n(19), skip_if = "std::ops::Not::not")]
    refuses_cache_writes: bool,
    #[n(20)]
    incarnation: Option<u64>,
    /// The sender's session databases, with a bit for each database.
    #[n(21)]
    sessions: Option<u16>,
    #[cbor(n(22), skip_if = "std::ops::Not::not")]
    is_loading: bool,
    #[n(23)]
    cluster_id: Option<ClusterId>,
    #[n(24)]
    without_cluster_id: Option<WithoutClusterId>,
    #[cbor(n(25), skip_if = "std::ops::Not::not")]
    is_receiving_state: bool,
}

/// The oldest and the newest protocol version that a node speaks.
#[derive(Encode, Decode)]
struct ProtocolDto(#[n(0)] u32, #[n(1)] u32);

#[derive(Encode, Decode)]
#[cbor(map)]
pub(super) struct PushAnswerDto<'a> {
    #[n(0)]
    receiver: PeerStateDto,
    #[b(1)]
    implied: List<'a, Dot>,
    #[b(2)]
    missing: List<'a, Dot>,
    #[n(3)]
    redundant: u64,
    #[n(4)]
    duplicate_ms: Option<u64>,
}

#[derive(Encode, Decode)]
enum RejectionDto<'a> {
    #[n(0)]
    Misdirected(#[n(0)] NodeId),
    #[n(1)]
    WrongCluster(#[b(0)] &'a str),
    #[n(2)]
    ReadOnly,
    #[n(3)]
    Malformed(#[n(0)] Dot, #[b(1)] &'a str),
    #[n(4)]
    Unreadable(#[b(0)] &'a str),
    /// The rejecting node, and `Some(true)` if the removal is agreed.
    #[n(5)]
    Removed(#[n(0)] NodeId, #[n(1)] Option<bool>),
    #[n(6)]
    OtherCluster(#[n(0)] Option<ClusterId>),
}

/// Encodes a push that carries `ops`, as stored in the log (see [`op::encode`]). Ignores `push.ops`.
pub fn encode_push(push: &Push, ops: &[impl AsRef<[u8]>]) -> Vec<u8> {
    dto::seal(VERSION, &write_push(push, ops))
}

/// Encodes a push of one op, as a list of buffers. The op is not copied, so the pushes to all peers share it.
pub fn encode_push_sharing(push: &Push, op: &Bytes) -> Vec<Bytes> {
    dto::seal_sharing(VERSION, &write_push(push, &[op]), vec![op.clone()])
}

/// Decodes a push, and checks each of its ops.
pub fn decode_push(bytes: &[u8]) -> Result<Push, FormatError> {
    read_push(PUSH, dto::open(PUSH, VERSION, bytes)?)
}

pub fn encode_answer(answer: &PushAnswer) -> Vec<u8> {
    dto::seal(VERSION, &write_answer(answer))
}

pub fn decode_answer(bytes: &[u8]) -> Result<PushAnswer, FormatError> {
    read_answer(ANSWER, dto::open(ANSWER, VERSION, bytes)?)
}

pub fn encode_rejection(rejection: &Rejection) -> Vec<u8> {
    let dto = match rejection {
        Rejection::Misdirected { actual } => RejectionDto::Misdirected(*actual),
        Rejection::WrongCluster { actual } => RejectionDto::WrongCluster(actual),
        Rejection::OtherCluster(foreign) => RejectionDto::OtherCluster(foreign.id),
        Rejection::ReadOnly => RejectionDto::ReadOnly,
        Rejection::Malformed { dot, problem } => RejectionDto::Malformed(*dot, problem),
        Rejection::Unreadable(why) => RejectionDto::Unreadable(why),
        Rejection::Removed { by, is_agreed } => RejectionDto::Removed(*by, is_agreed.then_some(true)),
    };
    dto::seal(VERSION, &dto)
}

pub fn decode_rejection(bytes: &[u8]) -> Result<Rejection, FormatError> {
    Ok(match dto::open(REJECTION, VERSION, bytes)? {
        RejectionDto::Misdirected(actual) => Rejection::Misdirected { actual },
        RejectionDto::WrongCluster(actual) => Rejection::WrongCluster { actual: actual.into() },
        RejectionDto::OtherCluster(id) => Rejection::OtherCluster(ForeignCluster { id }),
        RejectionDto::ReadOnly => Rejection::ReadOnly,
        // An invalid dot can be the reason for the rejection, so the counter is not checked.
        RejectionDto::Malformed(dot, problem) => Rejection::Malformed { dot, problem: problem.to_owned().into() },
        RejectionDto::Unreadable(why) => Rejection::Unreadable(why.to_owned()),
        RejectionDto::Removed(by, is_agreed) => Rejection::Removed { by, is_agreed: is_agreed == Some(true) },
    })
}

pub(super) fn write_push<'a>(push: &'a Push, ops: &'a [impl AsRef<[u8]>]) -> PushDto<'a> {
    PushDto {
        cluster: &push.cluster,
        to: push.to,
        sender: write_peer_state(&push.sender),
        ops: ops.iter().map(|op| op.as_ref().into()).collect(),
        echo: push.echo.map(|Echo { boot, number }| EchoDto(boot, number)),
    }
}

pub(super) fn read_push(what: &'static str, dto: PushDto<'_>) -> Result<Push, FormatError> {
    let ops = dto.ops.into_iter().map(|bytes| op::decode(bytes).map(Arc::new));
    Ok(Push {
        cluster: dto.cluster.into(),
        to: dto.to,
        sender: read_peer_state(what, dto.sender)?,
        ops: ops.collect::<Result<_, _>>()?,
        echo: dto.echo.map(|EchoDto(boot, number)| Echo { boot, number }),
    })
}

pub(super) fn write_answer(answer: &PushAnswer) -> PushAnswerDto<'_> {
    PushAnswerDto {
        receiver: write_peer_state(&answer.receiver),
        implied: List::Borrowed(&answer.implied),
        missing: List::Borrowed(&answer.missing),
        redundant: answer.redundant,
        duplicate_ms: answer.duplicate_ms,
    }
}

pub(super) fn read_answer(what: &'static str, dto: PushAnswerDto<'_>) -> Result<PushAnswer, FormatError> {
    Ok(PushAnswer {
        receiver: read_peer_state(what, dto.receiver)?,
        implied: dto::check_dots(what, dto.implied.into_vec())?,
        missing: dto::check_dots(what, dto.missing.into_vec())?,
        redundant: dto.redundant,
        duplicate_ms: dto.duplicate_ms,
    })
}

fn write_peer_state(peer_state: &PeerState) -> PeerStateDto {
    PeerStateDto {
        node: peer_state.node,
        boot: peer_state.boot,
        number: peer_state.number,
        vector: dto::write_vector(&peer_state.vector),
        protocol: ProtocolDto(peer_state.protocol.oldest, peer_state.protocol.newest),
        wants_state: peer_state.wants_state,
        clock: peer_state.clock,
        is_full: peer_state.is_full,
        synced: peer_state.synced.as_ref().map(dto::write_vector),
        caches: Some(peer_state.caches.databases.0).filter(|bits| *bits != 0),
        max_cache_bytes: Some(peer_state.caches.max_bytes).filter(|bytes| *bytes != 0),
        holds_cache_writes: peer_state.cache_capacity != CacheCapacity::Free,
        refuses_cache_writes: peer_state.cache_capacity == CacheCapacity::Exhausted,
        wants_sync: peer_state.wants_sync,
        confirmed_time: peer_state.confirmed_time,
        removed: peer_state.removed.clone(),
        incarnation: peer_state.incarnation.map(|incarnation| incarnation.0),
        sessions: Some(peer_state.sessions.0).filter(|bits| *bits != 0),
        is_loading: peer_state.is_loading,
        is_receiving_state: peer_state.is_receiving_state,
        cluster_id: peer_state.cluster_id,
        without_cluster_id: peer_state.without_cluster_id.clone(),
    }
}

fn read_peer_state(what: &'static str, dto: PeerStateDto) -> Result<PeerState, FormatError> {
    let PeerStateDto { node, protocol: ProtocolDto(oldest, newest), .. } = dto;
    let protocol = Protocol { oldest, newest };
    if protocol.oldest > protocol.newest {
        return Err(FormatError::malformed(what, "its oldest version of the protocol is newer than its newest"));
    }
    if !protocol.meets(Protocol::OWN) {
        return Err(FormatError::Protocol { node, found: protocol });
    }
    Ok(PeerState {
        node,
        boot: dto.boot,
        number: dto.number,
        vector: dto::read_vector(what, dto.vector)?,
        protocol,
        wants_state: dto.wants_state,
        is_full: dto.is_full,
        clock: dto.clock,
        synced: dto.synced.map(|synced| dto::read_vector(what, synced)).transpose()?,
        caches: CacheSettings {
            databases: DatabaseSet(dto.caches.unwrap_or(0)),
            max_bytes: dto.max_cache_bytes.unwrap_or(0),
        },
        cache_capacity: match (dto.holds_cache_writes, dto.refuses_cache_writes) {
            (false, _) => CacheCapacity::Free,
            (true, false) => CacheCapacity::Awaited,
            (true, true) => CacheCapacity::Exhausted,
        },
        wants_sync: dto.wants_sync,
        confirmed_time: dto.confirmed_time,
        removed: dto.removed,
        incarnation: dto.incarnation.map(Incarnation),
        sessions: DatabaseSet(dto.sessions.unwrap_or(0)),
        is_loading: dto.is_loading,
        is_receiving_state: dto.is_receiving_state,
        cluster_id: dto.cluster_id,
        without_cluster_id: dto.without_cluster_id,
    })
}
