//! The payload of `DUMP` and `RESTORE`: a frame with a CBOR sequence of [`DumpItem`].

use minicbor::Decoder;
use minicbor::data::Type;
use minicbor::decode::Error as CborError;

use super::{FormatError, frame};
use crate::types::DumpItem;

const WHAT: &str = "the payload";
const VERSION: u8 = 1;

/// Encodes a payload item by item.
pub struct DumpWriter(Vec<u8>);

impl Default for DumpWriter {
    fn default() -> Self {
        Self(vec![VERSION])
    }
}

impl DumpWriter {
    /// Appends an item, and returns the size of the payload so far.
    pub fn push(&mut self, item: DumpItem<'_>) -> usize {
        minicbor::encode(item, &mut self.0).expect("writing to memory can't fail");
        self.0.len()
    }

    pub fn finish(mut self) -> Vec<u8> {
        self.0.extend(frame::checksum([&self.0[..]]));
        self.0
    }
}

/// Checks a payload, and iterates over its items. Allocates nothing, because an item can take more memory than its encoding.
pub fn decode(bytes: &[u8]) -> Result<impl Iterator<Item = DumpItem<'_>> + Clone, FormatError> {
    let payload = frame::open(WHAT, VERSION, bytes)?;
    check_types(payload).map_err(|error| FormatError::malformed(WHAT, error))?;
    let mut decoder = Decoder::new(payload);
    let items = std::iter::from_fn(move || (decoder.position() < payload.len()).then(|| decoder.decode()));
    items.clone().try_for_each(|item| item.map(drop)).map_err(|error| FormatError::malformed(WHAT, error))?;
    Ok(items.map_while(Result::ok))
}

/// Rejects all containers but arrays of a definite length. The decoder of an item skips unknown fields, and would allocate 16 bytes for
/// each byte that opens an array of indefinite length there.
fn check_types(payload: &[u8]) -> Result<(), CborError> {
    let mut decoder = Decoder::new(payload);
    while decoder.position() < payload.len() {
        match decoder.datatype()? {
            Type::Array => _ = decoder.array()?,
            found @ (Type::ArrayIndef | Type::Map | Type::MapIndef | Type::Tag) => {
                return Err(CborError::type_mismatch(found));
            }
            _ => decoder.skip()?,
        }
    }
    Ok(())
}
