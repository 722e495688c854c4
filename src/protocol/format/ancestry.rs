//! The stored format of an incarnation's parents.

use minicbor::{Decode, Encode};

use super::dto::List;
use super::{FormatError, dto};
use crate::causality::{Dot, Origin, Parents};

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
    let parents = dto::check_dots(WHAT, parents.into_vec())?;
    match problem(origin, &parents) {
        None if parents.is_empty() => Err(FormatError::malformed(WHAT, "it has no parents")),
        None => Ok(parents),
        Some(problem) => Err(FormatError::malformed(WHAT, problem)),
    }
}

/// Why `parents` can't be the parents of `origin`, if they can't.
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
