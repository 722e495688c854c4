//! Inlined writers for the most frequent CBOR items: numbers, strings and the heads of arrays. They write the same bytes as the
//! methods of `minicbor`, which are slower because they are not inlined.

use minicbor::encode::{Encode, Encoder, Error, Write};

use super::cursor::{MajorType, NULL};

/// Returns a CBOR head (the header of an item) of `N` bytes: the byte `first`, and then `number` in big endian.
#[inline(always)]
fn long_head<const N: usize>(first: u8, number: u64) -> [u8; N] {
    let mut head = [first; N];
    head[1..].copy_from_slice(&number.to_be_bytes()[size_of::<u64>() + 1 - N..]);
    head
}

pub(super) trait CborWriter<W: Write> {
    fn raw(&mut self, bytes: &[u8]) -> Result<&mut Self, Error<W::Error>>;

    /// Writes an optional field of an array, with `None` as null. `further` counts the optional fields that are still to be
    /// written. If it is 0, the array has ended, and nothing is written.
    fn optional(&mut self, further: &mut u64, field: Option<impl Encode<()>>) -> Result<&mut Self, Error<W::Error>>;

    /// Writes the head (CBOR's term for the header) of an item, with its number or its length.
    #[inline(always)]
    fn head(&mut self, major: MajorType, number: u64) -> Result<&mut Self, Error<W::Error>> {
        let major = (major as u8) << 5;
        match number {
            ..24 => self.raw(&[major | number as u8]),
            24..=0xff => self.raw(&[major | 24, number as u8]),
            0x100..=0xffff => self.raw(&long_head::<3>(major | 25, number)),
            0x1_0000..=0xffff_ffff => self.raw(&long_head::<5>(major | 26, number)),
            _ => self.raw(&long_head::<9>(major | 27, number)),
        }
    }

    #[inline(always)]
    fn number(&mut self, number: u64) -> Result<&mut Self, Error<W::Error>> {
        self.head(MajorType::Number, number)
    }

    #[inline(always)]
    fn string(&mut self, major: MajorType, bytes: &[u8]) -> Result<&mut Self, Error<W::Error>> {
        self.head(major, bytes.len() as u64)?.raw(bytes)
    }

    /// Begins an array of `required` fields, followed by the optional fields up to the last one that is set. Returns how many
    /// optional fields the array has.
    #[inline(always)]
    fn begin_fields(&mut self, required: u64, are_set: &[bool]) -> Result<u64, Error<W::Error>> {
        let further = are_set.iter().rposition(|is_set| *is_set).map_or(0, |last| last as u64 + 1);
        self.head(MajorType::Array, required + further)?;
        Ok(further)
    }
}

impl<W: Write> CborWriter<W> for Encoder<W> {
    #[inline(always)]
    fn raw(&mut self, bytes: &[u8]) -> Result<&mut Self, Error<W::Error>> {
        self.writer_mut().write_all(bytes).map_err(Error::write)?;
        Ok(self)
    }

    #[inline(always)]
    fn optional(&mut self, further: &mut u64, field: Option<impl Encode<()>>) -> Result<&mut Self, Error<W::Error>> {
        if *further == 0 {
            return Ok(self);
        }
        *further -= 1;
        match field {
            Some(field) => field.encode(self, &mut ()).map(|()| self),
            None => self.raw(&[NULL]),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::format::cursor::CborCursor;

    #[derive(minicbor::Encode)]
    struct DerivedFields(#[n(0)] u64, #[n(1)] Option<u64>, #[n(2)] Option<u64>);

    #[test]
    fn fields_have_the_bytes_that_minicbor_derives() {
        for number in [0, 23, 24, 0xff, 0x100, 0xffff, 0x1_0000, 0xffff_ffff, 1 << 32, u64::MAX] {
            for optional in [[None, None], [Some(1), None], [None, Some(2)], [Some(1), Some(2)]] {
                let mut to = Encoder::new(Vec::new());
                let further = &mut to.begin_fields(1, &optional.map(|field| field.is_some())).unwrap();
                to.number(number)
                    .unwrap()
                    .optional(further, optional[0])
                    .unwrap()
                    .optional(further, optional[1])
                    .unwrap();
                assert_eq!(*to.writer(), minicbor::to_vec(DerivedFields(number, optional[0], optional[1])).unwrap());

                let mut from = CborCursor(to.writer());
                let further = &mut from.array(1).unwrap();
                assert_eq!(from.number().unwrap(), number);
                assert_eq!([(); 2].map(|()| from.optional(further).unwrap()), optional);
            }
        }
    }
}
