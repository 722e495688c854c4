//! Reads parts of a string, without the rest of it if the store can.

use std::ops::Range;

use super::draft::Edit;
use super::keyspace::Keyspace;
use super::limits::Result;
use crate::causality::Dot;
use crate::types::record::StringPart;
use crate::types::view::ShownValue;

pub struct StringReader<'a> {
    keys: &'a Keyspace<'a>,
    key: &'a str,
    length: usize,
    /// The stored sibling that has the string. `None` if `part` is all of it.
    dot: Option<Dot>,
    /// What was read last.
    part: StringPart,
}

impl Keyspace<'_> {
    /// Like [`string`](Self::string), but reads no long string yet.
    pub fn string_reader<'a>(&'a self, key: &'a str) -> Result<Option<StringReader<'a>>> {
        if matches!(self.edit_of(key), Edit::Nothing)
            && let Some(only) = self.stored(key)?.only_string().filter(|only| !only.value.is_loaded())
            && let Some(digest) = self.records.digest(key, only.dot)?
        {
            let length = digest.length as usize;
            let reader = StringReader { keys: self, key, length, dot: Some(only.dot), part: StringPart::default() };
            return Ok(self.outline(key)?.map(|_| reader));
        }
        Ok(self.string(key)?.map(|item| {
            let bytes = match item.value {
                ShownValue::String(string) => string.into_bytes(),
                number => number.bytes().into(),
            };
            StringReader { keys: self, key, length: bytes.len(), dot: None, part: StringPart { offset: 0, bytes } }
        }))
    }
}

impl StringReader<'_> {
    pub fn length(&self) -> usize {
        self.length
    }

    /// Returns the bytes that the string has in this range.
    pub fn read(&mut self, range: Range<usize>) -> Result<&[u8]> {
        let range = range.start..range.end.min(self.length);
        if range.is_empty() {
            return Ok(&[]);
        }
        let is_loaded = self.part.offset <= range.start && range.end <= self.part.offset + self.part.bytes.len();
        if let Some(dot) = self.dot.filter(|_| !is_loaded) {
            self.part = self.keys.records.string_part(self.key, dot, range.clone())?;
            self.keys.step(self.part.bytes.len())?;
        }
        Ok(&self.part.bytes[range.start - self.part.offset..range.end - self.part.offset])
    }
}
