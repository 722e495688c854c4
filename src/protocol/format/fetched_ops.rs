//! The response of `GET /backup/ops`: the next ops that a version vector lacks.

use minicbor::{Decode, Decoder, Encode, Encoder};

use super::{FormatError, dto, op};
use crate::causality::{NodeId, VersionVector, WallMs};
use crate::replica::Op;

pub const CONTENT_TYPE: &str = "application/vnd.causeway.ops";

const WHAT: &str = "batch of ops";
const VERSION: u8 = 1;

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct FetchedOps {
    #[n(0)]
    pub cluster: String,
    #[n(1)]
    pub node: NodeId,
    /// A time, by the clock on which the members agree (*cluster time*), at which the node had all ops of this response.
    #[n(2)]
    pub time: WallMs,
    #[n(3)]
    pub supply: OpSupply,
    /// The version vector for the client's next request. If `supply` is `Trimmed` or `Behind`, it is instead the vector of all ops
    /// that the node has synced.
    #[n(4)]
    pub vector: VersionVector,
    /// In causal order.
    #[n(5)]
    pub ops: EncodedOps,
    /// The node has all ops that a majority of the members had at this time; 0 if it does not know such a time.
    #[n(6)]
    pub horizon: WallMs,
    /// The node has all ops that any member had at this time; 0 if it does not know such a time.
    #[n(7)]
    pub horizon_of_all: WallMs,
    /// The addresses of the unreachable peers.
    #[n(8)]
    pub unreachable: Vec<String>,
    #[n(9)]
    pub cache_databases: Vec<usize>,
    #[n(10)]
    pub ordered_databases: Vec<usize>,
}

/// Whether a node can supply all, some or none of the ops that the client's version vector lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum OpSupply {
    /// The response has all synced ops that the client's version vector lacks.
    #[n(0)]
    All,
    /// The response has only the first ops that the client's version vector lacks. The client must ask again for the rest.
    #[n(1)]
    Partial,
    /// The log no longer has all ops that the client's version vector lacks, so a retry at this node can't succeed.
    #[n(2)]
    Trimmed,
    /// The client's vector includes ops that the node has not synced. The node may still receive or sync them.
    #[n(3)]
    Behind,
}

impl OpSupply {
    pub fn continues(self) -> bool {
        matches!(self, Self::All | Self::Partial)
    }
}

impl FetchedOps {
    pub fn encode(&self) -> Vec<u8> {
        dto::seal_with_capacity(VERSION, self.ops.0.len(), self)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, FormatError> {
        dto::open(WHAT, VERSION, bytes)
    }
}

/// A sequence of CBOR byte strings, each of which is an [`op`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub struct EncodedOps(#[cbor(n(0), with = "minicbor::bytes")] pub Vec<u8>);

impl EncodedOps {
    pub fn push(&mut self, op: &[u8]) {
        Encoder::new(&mut self.0).bytes(op).expect("writing to memory can't fail");
    }

    /// Iterates over the decoded ops. The caller must stop at the first error, because the iterator may not advance past it.
    pub fn decoded(&self) -> impl Iterator<Item = Result<Op, FormatError>> {
        let mut from = Decoder::new(&self.0);
        std::iter::from_fn(move || {
            let bytes = (from.position() < self.0.len()).then(|| from.bytes())?;
            Some(bytes.map_err(|error| FormatError::malformed(WHAT, error)).and_then(op::decode))
        })
    }
}
