//! Replies that keep their nested arrays. Only the copy of streams needs them.

use std::str::FromStr;

use super::connection::ReplyItem;
use super::pages::number;

/// The limit for the nesting of arrays in a reply. The replies to the copy's commands stay within it.
const MAX_DEPTH: usize = 8;
const UNEXPECTED: &str = "a reply has an unexpected form";

pub(super) enum NestedReply {
    Null,
    Word(Vec<u8>),
    Array(Vec<NestedReply>),
}

impl NestedReply {
    pub(super) fn of(items: Vec<ReplyItem>) -> Result<Self, String> {
        Self::take(&mut items.into_iter(), MAX_DEPTH).ok_or_else(|| UNEXPECTED.to_owned())
    }

    fn take(items: &mut impl Iterator<Item = ReplyItem>, depth: usize) -> Option<Self> {
        match items.next()? {
            ReplyItem::Null => Some(Self::Null),
            ReplyItem::Word(word) => Some(Self::Word(word)),
            ReplyItem::Array(length) => {
                let depth = depth.checked_sub(1)?;
                (0..length).map(|_| Self::take(items, depth)).collect::<Option<_>>().map(Self::Array)
            }
        }
    }

    pub(super) fn word(&self) -> Result<&[u8], String> {
        let Self::Word(word) = self else { return Err(UNEXPECTED.to_owned()) };
        Ok(word)
    }

    pub(super) fn parse<T: FromStr>(&self) -> Result<T, String> {
        number(self.word()?).ok_or_else(|| UNEXPECTED.to_owned())
    }

    pub(super) fn items(&self) -> Result<&[Self], String> {
        let Self::Array(items) = self else { return Err(UNEXPECTED.to_owned()) };
        Ok(items)
    }

    pub(super) fn tuple<const N: usize>(&self) -> Result<&[Self; N], String> {
        self.items()?.first_chunk().ok_or_else(|| UNEXPECTED.to_owned())
    }

    /// Returns a value from an array of names and values. A null counts as missing.
    pub(super) fn field(&self, name: &str) -> Result<&Self, String> {
        let pair = self.items()?.chunks_exact(2).find(|pair| pair[0].word() == Ok(name.as_bytes()));
        match pair {
            Some([_, value]) if !matches!(value, Self::Null) => Ok(value),
            _ => Err(format!("a reply lacks {name}")),
        }
    }

    pub(super) fn optional<T: FromStr>(&self, name: &str) -> Result<Option<T>, String> {
        self.field(name).ok().map(Self::parse).transpose()
    }
}
