//! `MEMORY USAGE` and `OBJECT ENCODING`, with which tools describe a key. Neither reads more than a few hundred elements.

use causeway_protocol::types::{CollectionType, DataType, Element, MAX_SORTED_ELEMENTS, NameRange};

use super::Call;
use super::server::subcommand_error;
use crate::error::{Result, SYNTAX};
use crate::wire::numbers::integer;
use crate::wire::reply::Reply;

/// The approximate overhead of a record, in addition to its name and its value.
const RECORD_BYTES: usize = 48;
/// The default of `SAMPLES`, as in Redis.
const DEFAULT_SAMPLES: usize = 5;
const MAX_SAMPLES: usize = 512;

/// Redis' default limits for its compact encodings.
const EMBEDDED_BYTES: usize = 44;
const PACKED_BYTES: usize = 64;
const PACKED_MEMBERS: usize = 128;
const PACKED_LIST_BYTES: usize = 8 << 10;

pub(super) fn memory(call: &mut Call) -> Result<Reply> {
    let subcommand = call.bytes()?;
    if !subcommand.eq_ignore_ascii_case(b"usage") || call.args.len() == 0 {
        return Err(subcommand_error(call, subcommand));
    }
    let key = call.key()?;
    let mut samples = DEFAULT_SAMPLES;
    while let Some(option) = call.option() {
        if option != "samples" {
            return Err(SYNTAX);
        }
        let wanted = usize::try_from(call.integer()?).map_err(|_| SYNTAX)?;
        samples = if wanted == 0 { MAX_SAMPLES } else { wanted.min(MAX_SAMPLES) };
    }
    let content = match call.keys.outline(&key)?.map(|outline| outline.data_type) {
        None => return Ok(Reply::Null),
        Some(DataType::String | DataType::Counter) => call.keys.string_length(&key)?,
        Some(DataType::Collection(kind)) => {
            let count = call.keys.len(&key, kind)? as usize;
            let mut sampled = 0;
            for element in call.keys.elements(&key, kind, &NameRange::of(kind))?.take(samples) {
                let Element { name, value, .. } = element?;
                sampled += RECORD_BYTES + name.len() + value.len();
            }
            sampled * count / count.clamp(1, samples)
        }
    };
    Ok((RECORD_BYTES + key.len() + content).into())
}

/// Names the encoding that Redis would choose if it got the key's current value.
pub(super) fn object(call: &mut Call) -> Result<Reply> {
    let subcommand = call.bytes()?;
    if !subcommand.eq_ignore_ascii_case(b"encoding") || call.args.len() != 1 {
        return Err(subcommand_error(call, subcommand));
    }
    let key = call.key()?;
    let Some(outline) = call.keys.outline(&key)? else { return Ok(Reply::Null) };
    let encoding = match outline.data_type {
        DataType::Collection(kind) => collection_encoding(call, &key, kind)?,
        _ if call.keys.string_length(&key)? > EMBEDDED_BYTES => "raw",
        _ if call.keys.string(&key)?.is_some_and(|item| integer(&item.value.bytes()).is_some()) => "int",
        _ => "embstr",
    };
    Ok(encoding.into())
}

fn collection_encoding(call: &Call, key: &str, kind: CollectionType) -> Result<&'static str> {
    let (most, general) = match kind {
        CollectionType::Stream => return Ok("stream"),
        CollectionType::List => (MAX_SORTED_ELEMENTS, "quicklist"),
        CollectionType::Hash | CollectionType::Set => (MAX_SORTED_ELEMENTS, "hashtable"),
        CollectionType::SortedSet => (PACKED_MEMBERS, "skiplist"),
    };
    if !call.keys.is_at_most(key, kind, most)? {
        return Ok(general);
    }
    let mut list_bytes = 0;
    let mut has_only_integers = true;
    for element in call.keys.elements(key, kind, &NameRange::of(kind))? {
        let Element { name, value, .. } = element?;
        list_bytes += value.len();
        has_only_integers &= integer(&name).is_some();
        let is_too_large = match kind {
            CollectionType::List => list_bytes > PACKED_LIST_BYTES,
            _ => name.len().max(value.len()) > PACKED_BYTES,
        };
        if is_too_large {
            return Ok(general);
        }
    }
    Ok(match kind {
        CollectionType::Set if has_only_integers => "intset",
        CollectionType::Set if !call.keys.is_at_most(key, kind, PACKED_MEMBERS)? => general,
        _ => "listpack",
    })
}
