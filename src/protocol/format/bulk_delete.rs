//! Encodes bulk deletes. They appear in ops, and in the store until a GC pass has freed the space of the deleted records.

use std::ops::{Range, RangeInclusive};

use minicbor::bytes::ByteSlice;
use minicbor::decode::{self, Decoder};
use minicbor::encode::{self, Encoder, Write};
use minicbor::{Decode, Encode};

use super::dto::List;
use super::value::collection_type;
use super::{FormatError, dto};
use crate::causality::{Dot, MAX_SEEN_DOTS, SeenOps};
use crate::types::{BulkDelete, Name};

const WHAT: &str = "GC pass";
const VERSION: u8 = 1;

/// The encoding of a [`BulkDelete`]: `kind`, `seen.vector`, `seen.dots`, `spared` and `is_total`.
type BulkDeleteDto<'a> = (u8, List<'a, Dot>, List<'a, Dot>, Option<(Name, Name)>, bool);

impl<C> Encode<C> for BulkDelete {
    fn encode<W: Write>(&self, to: &mut Encoder<W>, context: &mut C) -> Result<(), encode::Error<W::Error>> {
        let Self { kind, seen, spared, is_total } = self;
        let vector: Vec<_> = seen.vector.entries().collect();
        let spared = spared.clone().map(RangeInclusive::into_inner);
        let dto: BulkDeleteDto<'_> =
            (*kind as u8, List::Borrowed(&vector), List::Borrowed(&seen.dots), spared, *is_total);
        dto.encode(to, context)
    }
}

impl<'b, C> Decode<'b, C> for BulkDelete {
    fn decode(from: &mut Decoder<'b>, context: &mut C) -> Result<Self, decode::Error> {
        let (kind, vector, dots, spared, is_total): BulkDeleteDto<'_> = from.decode_with(context)?;
        let seen = SeenOps { vector: vector.into_vec().into_iter().collect(), dots: dots.into_vec() };
        Ok(Self { kind: collection_type(kind)?, seen, spared: spared.map(|(first, last)| first..=last), is_total })
    }
}

/// Returns the reason why a bulk delete in the op `own` is invalid; `None` if it is valid.
pub(super) fn problem(BulkDelete { kind, seen, spared, is_total }: &BulkDelete, own: Dot) -> Option<&'static str> {
    if seen.dots.len() > MAX_SEEN_DOTS {
        return Some("a bulk removal names too many dots");
    }
    let mut dots = seen.vector.entries().chain(seen.dots.iter().copied());
    if dots.any(|dot| dot.origin == own.origin && dot.counter >= own.counter) {
        return Some("it removes what it writes");
    }
    let spared = spared.as_ref()?;
    let is_position = |name: &Name| name.element_type() == Some(*kind);
    let is_valid = kind.has_positions() && is_position(spared.start()) && is_position(spared.end());
    (!is_valid || spared.is_empty() || *is_total).then_some("a trim has an invalid range")
}

/// The remaining work of a GC pass: the element records that the store must still rewrite.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GcPass {
    /// The bulk delete that hides some of these records. `None` if the GC pass deletes nothing, and only rewrites the records in
    /// the layout that format 9 of the data directory has introduced.
    pub delete: Option<BulkDelete>,
    /// The ranges to rewrite, as keys of the LSM tree. The pass handles the last range of this list next.
    pub ranges: Vec<Range<Vec<u8>>>,
}

type GcPassDto<'a> = (Option<BulkDelete>, Vec<(&'a ByteSlice, &'a ByteSlice)>);

impl GcPass {
    pub fn encode(&self) -> Vec<u8> {
        let ranges = self.ranges.iter().map(|range| (range.start[..].into(), range.end[..].into())).collect();
        let dto: GcPassDto<'_> = (self.delete.clone(), ranges);
        dto::seal(VERSION, &dto)
    }

    /// Decodes a GC pass; it has at least one range.
    pub fn decode(bytes: &[u8]) -> Result<Self, FormatError> {
        let (delete, ranges): GcPassDto<'_> = dto::open(WHAT, VERSION, bytes)?;
        if ranges.is_empty() {
            return Err(FormatError::malformed(WHAT, "it has no range"));
        }
        Ok(Self { delete, ranges: ranges.into_iter().map(|(start, end)| start.to_vec()..end.to_vec()).collect() })
    }
}
