//! A parser of server-sent events that arrive in chunks.

use super::io::MAX_ANSWER_BYTES;
use crate::error::Error;

/// A server-sent event whose data is not parsed yet.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RawEvent {
    /// The type of the event, such as `change`.
    pub name: String,
    /// The id, if this event has one.
    pub id: Option<String>,
    /// The data; nodes send JSON.
    pub data: String,
}

/// Holds received bytes until they form a whole event.
#[derive(Debug, Default)]
pub(crate) struct EventParser {
    buffer: Vec<u8>,
    /// The position in `buffer` from which to search for the end of an event.
    searched: usize,
}

impl EventParser {
    pub(crate) fn feed(&mut self, piece: &[u8]) {
        // A proxy may end lines with CRLF. JSON escapes a carriage return, so no data is lost.
        self.buffer.extend(piece.iter().filter(|byte| **byte != b'\r'));
    }

    /// Returns the next whole event, if there is one. Skips comments.
    pub(crate) fn next(&mut self) -> Result<Option<RawEvent>, Error> {
        while let Some(end) = self.end() {
            let event = event(&self.buffer[..end]);
            self.buffer.drain(..end + 2);
            self.searched = 0;
            if let Some(event) = event? {
                return Ok(Some(event));
            }
        }
        match self.buffer.len() {
            ..=MAX_ANSWER_BYTES => Ok(None),
            _ => Err(Error::BadAnswer(format!("an event of a watch has more than {MAX_ANSWER_BYTES} bytes"))),
        }
    }

    fn end(&mut self) -> Option<usize> {
        let found = self.buffer[self.searched..].windows(2).position(|pair| pair == b"\n\n");
        let end = found.map(|found| self.searched + found);
        // The last byte may be the first of the two line feeds that end an event, so search it again next time.
        self.searched = self.buffer.len().saturating_sub(1);
        end
    }
}

/// Parses an event. Only line feeds end lines here: JSON texts may contain other separators.
fn event(bytes: &[u8]) -> Result<Option<RawEvent>, Error> {
    let text = str::from_utf8(bytes).map_err(|error| Error::BadAnswer(format!("an event is not UTF-8: {error}")))?;
    let mut raw = RawEvent { name: "message".to_owned(), id: None, data: String::new() };
    let mut data = Vec::new();
    for line in text.split('\n') {
        let (name, value) = line.split_once(':').unwrap_or((line, ""));
        let value = value.strip_prefix(' ').unwrap_or(value);
        match name {
            "event" => value.clone_into(&mut raw.name),
            "id" => raw.id = Some(value.to_owned()),
            "data" => data.push(value),
            _ => {}
        }
    }
    Ok((!data.is_empty()).then(|| RawEvent { data: data.join("\n"), ..raw }))
}
