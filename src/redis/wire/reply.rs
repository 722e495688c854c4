//! Replies, and their encoding in RESP2 and RESP3.

use std::borrow::Cow;
use std::sync::Arc;

use causeway_protocol::types::{CompactBytes, EntryContent, Score, ShownValue, StreamId};

use super::element_list::{ElementCell, ElementList, Grouping};
use super::numbers::{coordinate_text, double_text};
use crate::error::{CommandError, PUBLISH_AT_SHARD};

pub(crate) const OK: Reply = Reply::Status("OK");

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Resp {
    #[default]
    Two = 2,
    Three = 3,
}

#[derive(Debug)]
pub(crate) enum Reply {
    Status(&'static str),
    Integer(i64),
    Double(f64),
    /// A double that is printed with up to 17 decimals.
    Coordinate(f64),
    Bulk(Arc<[u8]>),
    /// A verbatim string of RESP3: text that clients show as it is.
    Verbatim(String),
    Null,
    NullArray,
    Array(Vec<Reply>),
    Set(Vec<Reply>),
    Map(Vec<(Reply, Reply)>),
    Elements(Box<ElementList>, Grouping),
    /// An array of the [entries](Self::entry) of a stream.
    Entries(Box<ElementList>),
    /// The result of a script.
    Encoded(Box<ReplyBuffer>),
}

impl Reply {
    pub(crate) fn array(items: impl IntoIterator<Item: Into<Self>>) -> Self {
        Self::Array(items.into_iter().map(Into::into).collect())
    }

    pub(crate) fn map(pairs: impl IntoIterator<Item = (impl Into<Self>, impl Into<Self>)>) -> Self {
        Self::Map(pairs.into_iter().map(|(name, value)| (name.into(), value.into())).collect())
    }

    /// Returns the reply for one entry of a stream: its id, and its fields. `content` is empty for a deleted entry, whose fields
    /// are then a null array.
    pub(crate) fn entry(name: &[u8], content: &[u8]) -> Self {
        let fields = if content.is_empty() { Self::NullArray } else { Self::array(EntryContent(content).words()) };
        Self::array([StreamId::of_name(name).into(), fields])
    }

    /// Returns about how many bytes the encoding has.
    pub(crate) fn estimated_bytes(&self) -> usize {
        const FRAMING_BYTES: usize = 13;
        let content = match self {
            Self::Double(_) | Self::Coordinate(_) => "-2.2250738585072014e-308".len(),
            Self::Bulk(bytes) => bytes.len(),
            Self::Verbatim(text) => text.len(),
            Self::Elements(list, _) => list.max_encoded_bytes(),
            Self::Entries(list) => {
                let words: usize = list.pairs().map(|(_, content)| EntryContent(content).words().count()).sum();
                list.max_encoded_bytes() + words * FRAMING_BYTES
            }
            Self::Encoded(encoded) => encoded.bytes.len(),
            Self::Array(items) | Self::Set(items) => items.iter().map(Self::estimated_bytes).sum(),
            Self::Map(pairs) => pairs.iter().flat_map(|(name, value)| [name, value]).map(Self::estimated_bytes).sum(),
            _ => 0,
        };
        FRAMING_BYTES + content
    }
}

impl From<i64> for Reply {
    fn from(number: i64) -> Self {
        Self::Integer(number)
    }
}

impl From<usize> for Reply {
    fn from(count: usize) -> Self {
        Self::Integer(count as i64)
    }
}

impl From<Score> for Reply {
    fn from(score: Score) -> Self {
        Self::Double(score.get())
    }
}

impl From<StreamId> for Reply {
    fn from(id: StreamId) -> Self {
        id.to_string()[..].into()
    }
}

impl From<bool> for Reply {
    fn from(yes: bool) -> Self {
        Self::Integer(yes.into())
    }
}

impl From<&[u8]> for Reply {
    fn from(bytes: &[u8]) -> Self {
        Self::Bulk(bytes.into())
    }
}

impl From<Arc<[u8]>> for Reply {
    fn from(bytes: Arc<[u8]>) -> Self {
        Self::Bulk(bytes)
    }
}

impl From<CompactBytes> for Reply {
    fn from(bytes: CompactBytes) -> Self {
        Self::Bulk(bytes.into())
    }
}

impl From<&str> for Reply {
    fn from(text: &str) -> Self {
        text.as_bytes().into()
    }
}

impl From<ShownValue> for Reply {
    fn from(value: ShownValue) -> Self {
        if let ShownValue::String(string) = value { Self::Bulk(string.into_bytes()) } else { value.bytes()[..].into() }
    }
}

impl<T: Into<Reply>> From<Option<T>> for Reply {
    fn from(reply: Option<T>) -> Self {
        reply.map_or(Self::Null, Into::into)
    }
}

/// The encoded replies of a batch.
#[derive(Debug, Default)]
pub(crate) struct ReplyBuffer {
    pub(crate) bytes: Vec<u8>,
    /// The codes of the error replies.
    pub(crate) errors: Vec<Cow<'static, str>>,
    /// The errors of the commands that have exceeded a configured limit, or published at a shard.
    pub(crate) refusals: Vec<CommandError>,
}

impl ReplyBuffer {
    pub(crate) fn new() -> Self {
        Self { bytes: Vec::with_capacity(256), ..Self::default() }
    }

    pub(crate) fn append(&mut self, later: Self) {
        if self.bytes.is_empty() {
            *self = later;
        } else {
            self.bytes.extend(later.bytes);
            self.errors.extend(later.errors);
            self.refusals.extend(later.refusals);
        }
    }

    pub(crate) fn push(&mut self, reply: &Reply, resp: Resp) {
        match (reply, resp) {
            (Reply::Status(text), _) => self.line(b'+', text.as_bytes()),
            (Reply::Integer(number), _) => self.number(b':', *number),
            (Reply::Double(number), Resp::Two) => self.string(b'$', double_text(*number).as_bytes()),
            (Reply::Double(number), Resp::Three) => self.line(b',', double_text(*number).as_bytes()),
            (Reply::Coordinate(degrees), Resp::Two) => self.string(b'$', coordinate_text(*degrees).as_bytes()),
            (Reply::Coordinate(degrees), Resp::Three) => self.line(b',', coordinate_text(*degrees).as_bytes()),
            (Reply::Bulk(bytes), _) => self.string(b'$', bytes),
            (Reply::Verbatim(text), Resp::Two) => self.string(b'$', text.as_bytes()),
            (Reply::Verbatim(text), Resp::Three) => self.string(b'=', format!("txt:{text}").as_bytes()),
            (Reply::Null | Reply::NullArray, Resp::Three) => self.line(b'_', b""),
            (Reply::Null, Resp::Two) => self.number(b'$', -1),
            (Reply::NullArray, Resp::Two) => self.number(b'*', -1),
            (Reply::Array(items) | Reply::Set(items), _) => {
                let is_set = matches!((reply, resp), (Reply::Set(_), Resp::Three));
                self.number(if is_set { b'~' } else { b'*' }, items.len());
                items.iter().for_each(|item| self.push(item, resp));
            }
            (Reply::Encoded(encoded), _) => {
                self.bytes.extend_from_slice(&encoded.bytes);
                self.errors.extend_from_slice(&encoded.errors);
            }
            (Reply::Map(pairs), _) => {
                match resp {
                    Resp::Two => self.begin_array(2 * pairs.len()),
                    Resp::Three => self.number(b'%', pairs.len()),
                }
                pairs.iter().flat_map(|(name, value)| [name, value]).for_each(|item| self.push(item, resp));
            }
            (Reply::Entries(list), _) => {
                self.begin_array(list.len());
                list.pairs().for_each(|(name, content)| self.push(&Reply::entry(name, content), resp));
            }
            (Reply::Elements(list, grouping), _) => self.push_elements(list, *grouping, resp),
        }
    }

    fn push_elements(&mut self, list: &ElementList, grouping: Grouping, resp: Resp) {
        match (grouping, resp) {
            (Grouping::Nested, _) => self.begin_array(list.len()),
            (Grouping::Set, Resp::Three) => self.number(b'~', list.len()),
            (Grouping::Map, Resp::Three) => self.number(b'%', list.len()),
            _ => self.begin_array(list.len() * list.columns.count()),
        }
        for row in list.rows() {
            if grouping == Grouping::Nested {
                self.begin_array(list.columns.count());
            }
            for cell in row {
                match cell {
                    ElementCell::Bytes(bytes) => self.string(b'$', bytes),
                    ElementCell::Score(score) => self.push(&score.into(), resp),
                }
            }
        }
    }

    pub(crate) fn push_error(&mut self, error @ CommandError { code, message, .. }: &CommandError) {
        // Replace control characters: the message may quote the client's input, and a line break would end the reply early.
        self.line(b'-', format!("{code} {message}").replace(char::is_control, " ").as_bytes());
        self.errors.push(Cow::Borrowed(code));
        if error.limit.is_some() || *error == PUBLISH_AT_SHARD {
            self.refusals.push(error.clone());
        }
    }

    pub(crate) fn begin_array(&mut self, items: usize) {
        self.number(b'*', items);
    }

    /// Writes the header of a RESP3 push, which the server sends without a request. RESP2 has no push type, and uses an array.
    pub(crate) fn begin_push(&mut self, items: usize, resp: Resp) {
        self.number(if resp == Resp::Three { b'>' } else { b'*' }, items);
    }

    /// Writes the header of a bulk string. The caller adds the bytes, and a line break.
    pub(crate) fn begin_string(&mut self, length: usize) {
        self.number(b'$', length);
    }

    pub(crate) fn string(&mut self, kind: u8, bytes: &[u8]) {
        // Fast path for lengths below 100, as most strings of a long reply have: a fixed-size header is copied without a function call.
        match bytes.len() {
            length @ ..10 => self.bytes.extend_from_slice(&[kind, b'0' + length as u8, b'\r', b'\n']),
            length @ 10..100 => {
                self.bytes.extend_from_slice(&[kind, b'0' + length as u8 / 10, b'0' + length as u8 % 10, b'\r', b'\n'])
            }
            length => self.number(kind, length),
        }
        self.bytes.reserve(bytes.len() + 2);
        self.bytes.extend_from_slice(bytes);
        self.bytes.extend_from_slice(b"\r\n");
    }

    pub(crate) fn number(&mut self, kind: u8, number: impl itoa::Integer) {
        self.line(kind, itoa::Buffer::new().format(number).as_bytes());
    }

    pub(crate) fn line(&mut self, kind: u8, text: &[u8]) {
        self.bytes.push(kind);
        self.bytes.extend_from_slice(text);
        self.bytes.extend_from_slice(b"\r\n");
    }
}
