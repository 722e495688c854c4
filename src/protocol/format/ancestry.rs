//! Encodes the *parents* of incarnations: the earlier incarnations of the same node that each one depends on. A record of the store
//! has the parents of one incarnation, and the header of a state transfer or a backup has those of all.

use minicbor::decode::{self, Decoder};
use minicbor::encode::{self, Encoder, Write};
use minicbor::{Decode, Encode};

use super::dto::List;
use super::{FormatError, dto};
use crate::causality::{Ancestry, Dot, Incarnation, NodeId, Origin, Parents};

const WHAT: &str = "ancestry record";
const VERSION: u8 = 1;

#[derive(Encode, Decode)]
#[cbor(map)]
struct AncestryDto<'a> {
    #[b(0)]
    parents: List<'a, Dot>,
}

pub fn encode(parents: &[Dot]) -> Vec<u8> {
    dto::seal(VERSION, &AncestryDto { parents: List::Borrowed(parents) })
}

/// Decodes the parents of `origin`; there is at least one.
pub fn decode(origin: Origin, bytes: &[u8]) -> Result<Parents, FormatError> {
    let AncestryDto { parents } = dto::open(WHAT, VERSION, bytes)?;
    checked(origin, parents).map_err(|problem| FormatError::malformed(WHAT, problem))
}

fn checked(origin: Origin, parents: List<'_, Dot>) -> Result<Parents, &'static str> {
    let parents = parents.into_vec();
    if parents.is_empty() {
        return Err("an incarnation has no parents");
    }
    if parents.iter().any(|parent| !dto::is_counter(parent.counter)) {
        return Err("a counter is out of range");
    }
    problem(origin, &parents).map_or(Ok(parents), Err)
}

#[derive(Encode, Decode)]
struct ParentsDto<'a>(#[n(0)] NodeId, #[n(1)] u64, #[b(2)] List<'a, Dot>);

impl<C> Encode<C> for Ancestry {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, context: &mut C) -> Result<(), encode::Error<W::Error>> {
        let dto =
            |(origin, parents): (Origin, _)| ParentsDto(origin.node, origin.incarnation.0, List::Borrowed(parents));
        Vec::from_iter(self.iter().map(dto)).encode(to, context)
    }
}

impl<'b, C> Decode<'b, C> for Ancestry {
    fn decode(from: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        let mut ancestry = Self::new();
        let mut last = None;
        for dto in from.array_iter_with(context)? {
            let ParentsDto(node, incarnation, parents) = dto?;
            let origin = Origin::new(node, Incarnation(incarnation));
            if last.replace(origin) >= Some(origin) {
                return Err(decode::Error::message("its ancestry is not in order"));
            }
            ancestry.insert(origin, &checked(origin, parents).map_err(decode::Error::message)?);
        }
        Ok(ancestry)
    }
}

/// Returns the reason why `parents` are invalid for `origin`; `None` if they are valid.
pub(super) fn problem(origin: Origin, parents: &[Dot]) -> Option<&'static str> {
    if !dto::has_one_dot_an_origin(parents) {
        Some("its parents are not in order")
    } else if parents.iter().any(|parent| parent.origin.node != origin.node) {
        Some("a parent belongs to another node")
    } else if parents.iter().any(|parent| parent.origin == origin) {
        Some("it is its own parent")
    } else {
        None
    }
}
