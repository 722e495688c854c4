//! Shows a value of any kind in a line or a table.

use std::time::SystemTime;

use causeway_client::{BinarySibling, Entry, Item};
use rmp::decode::{read_array_len, read_bin_len, read_f64, read_map_len, read_str_len};

use super::output::{self, Cell};

/// A preview shows at most this many elements, and fewer if they are long.
const MAX_ELEMENTS: usize = 60;

/// A value as a node's response describes it.
pub(super) struct PrintedValue<'a> {
    bytes: &'a [u8],
    counter: bool,
    map: bool,
    set: bool,
    zset: bool,
    list: bool,
    stream: bool,
    too_large: bool,
    expires_at: Option<SystemTime>,
}

impl<'a> PrintedValue<'a> {
    pub(super) fn of_sibling(sibling: &'a BinarySibling) -> Self {
        let &BinarySibling { ref value, counter, map, set, zset, list, stream, too_large, expires_at, .. } = sibling;
        Self { bytes: value, counter, map, set, zset, list, stream, too_large, expires_at }
    }

    pub(super) fn of_item(item: &'a Item) -> Self {
        let &Item { ref value, counter, map, set, zset, list, stream, too_large, expires_at, .. } = item;
        Self { bytes: value, counter, map, set, zset, list, stream, too_large, expires_at }
    }

    /// Returns `None` for a delete.
    pub(super) fn of_entry(entry: &'a Entry) -> Option<Self> {
        let &Entry { counter, map, set, zset, list, stream, too_large, expires_at, .. } = entry;
        Some(Self { bytes: entry.bytes()?, counter, map, set, zset, list, stream, too_large, expires_at })
    }

    /// Returns the kind of the value, unless it is plain text.
    pub(super) fn kind(&self) -> Option<&'static str> {
        match self {
            Self { counter: true, .. } => Some("counter"),
            Self { map: true, .. } => Some("hash"),
            Self { set: true, .. } => Some("set"),
            Self { zset: true, .. } => Some("zset"),
            Self { list: true, .. } => Some("list"),
            Self { stream: true, .. } => Some("stream"),
            Self { bytes, .. } => str::from_utf8(bytes).is_err().then_some("bytes"),
        }
    }

    /// Returns the value with control characters escaped, and truncated if it is long.
    pub(super) fn preview(&self) -> String {
        if self.too_large {
            return "(too large for this list: use `causeway get`)".to_owned();
        }
        let elements =
            (self.map || self.set || self.zset || self.list || self.stream).then(|| self.elements()).flatten();
        elements.map_or_else(|| output::shown_bytes(self.bytes), |elements| output::shown(&elements))
    }

    /// Returns the cells for the columns `EXPIRES AT`, `KIND` and `VALUE`.
    pub(super) fn cells(&self) -> Vec<Cell> {
        let expiry = self.expires_at.map_or("never".to_owned(), output::time);
        vec![expiry.into(), self.kind().unwrap_or("text").into(), self.preview().into()]
    }

    /// Lists the first elements; `None` if the bytes are not the MessagePack of a collection.
    fn elements(&self) -> Option<String> {
        let rest = &mut &*self.bytes;
        let count =
            if self.map || self.zset || self.stream { read_map_len(rest) } else { read_array_len(rest) }.ok()?;
        let mut element = |_| {
            let name = output::shown_bytes(next_string(rest)?);
            Some(match self {
                Self { map: true, .. } => format!("{name}={}", output::shown_bytes(next_string(rest)?)),
                Self { zset: true, .. } => format!("{name}={}", output::score(read_f64(rest).ok()?)),
                Self { stream: true, .. } => {
                    let words = (0..read_array_len(rest).ok()?).map(|_| next_string(rest).map(output::shown_bytes));
                    format!("{name} {}", words.collect::<Option<Vec<_>>>()?.join(" "))
                }
                _ => name,
            })
        };
        Some((0..count).take(MAX_ELEMENTS).map(&mut element).collect::<Option<Vec<_>>>()?.join(", "))
    }
}

/// Reads a MessagePack `str` or `bin` from the start of `rest`, and advances `rest`.
fn next_string<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let start = *rest;
    let length = read_str_len(rest).or_else(|_| {
        *rest = start;
        read_bin_len(rest)
    });
    rest.split_off(..length.ok()? as usize)
}
