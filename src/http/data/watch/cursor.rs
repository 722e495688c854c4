//! Cursors: where a watch can resume. A cursor names a log, a position in it, and the op at that position. Its text is
//! opaque to clients.
//!
//! A cursor needs the log's id, because another node's log may have the same op at the same position, but different ops before it.
//! It also needs the op, because a log that was restored from a copy keeps its id, but may then get different ops at the same
//! positions.
//!
//! Directly after a state transfer, or after the log was trimmed completely, the position has no op that a cursor could name. The
//! cursor of such a position names the node's process instead, and is valid only until the node stops. That is safe, because
//! nobody can restore a copy of the log while the process runs.

use std::fmt;
use std::hash::{BuildHasher, RandomState};

use axum::http::{HeaderMap, HeaderName};
use causeway_protocol::causality::Dot;
use causeway_storage::LogId;

use crate::common::headers::single;
use crate::common::problem::{Kind, Problem, shown};

const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// The position in the log up to which a client has received changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cursor {
    /// Before the first op of any log.
    Start,
    /// After the op `dot`, which is at `position` in the log `log`.
    AfterOp { position: u64, dot: Dot, log: LogId },
    /// After a position at which the log has no op, as happens directly after a state transfer or after the log was trimmed
    /// completely. Valid only until the node restarts.
    AfterPosition { position: u64, process: ProcessId, log: LogId },
}

/// Identifies one process of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProcessId(u64);

impl ProcessId {
    /// Returns a random id.
    pub(crate) fn new() -> Self {
        // Each `RandomState` has different random keys, so the hash differs each time.
        Self(RandomState::new().hash_one(()))
    }
}

impl Cursor {
    /// Returns the cursor of a request. The header `Last-Event-ID`, which reconnecting clients send, takes precedence over the
    /// parameter `after`.
    pub(super) fn given(headers: &HeaderMap, after: Option<&str>) -> Result<Option<Self>, Problem> {
        let text = match single(headers, LAST_EVENT_ID, || bad("the header Last-Event-ID is given more than once"))? {
            None => after,
            Some(value) => Some(value.to_str().map_err(|_| bad("the header Last-Event-ID is not ASCII"))?),
        };
        text.map(Self::parse).transpose()
    }

    /// Parses a cursor. Accepts only the canonical form, which `Display` writes.
    fn parse(text: &str) -> Result<Self, Problem> {
        let cursor = if text == "0" { Some(Self::Start) } else { Self::parse_fields(text) };
        let cursor = cursor.filter(|cursor| cursor.to_string() == text);
        cursor.ok_or_else(|| bad(&format!("'{}' is not the id of an event of a watch", shown(text))))
    }

    fn parse_fields(text: &str) -> Option<Self> {
        let (position, rest) = text.split_once('-')?;
        let (there, log) = rest.split_once('-')?;
        let position = position.parse().ok().filter(|position| *position > 0)?;
        let log = LogId(u64::from_str_radix(log, 16).ok()?);
        if let Ok(process) = u64::from_str_radix(there, 16) {
            return Some(Self::AfterPosition { position, process: ProcessId(process), log });
        }
        Some(Self::AfterOp { position, dot: there.parse().ok()?, log })
    }

    pub(super) fn position(self) -> u64 {
        match self {
            Self::Start => 0,
            Self::AfterOp { position, .. } | Self::AfterPosition { position, .. } => position,
        }
    }
}

fn bad(why: &str) -> Problem {
    Problem::new(Kind::BadCursor, why)
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Start => f.write_str("0"),
            Self::AfterOp { position, dot, log } => write!(f, "{position}-{dot}-{log}"),
            Self::AfterPosition { position, process, log } => write!(f, "{position}-{:016x}-{log}", process.0),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn a_cursor_has_one_spelling() {
        let log = "0123456789abcdef";
        let longest = format!("18446744073709551615-4294967295.ffffffffffffffff.9-{log}");
        for text in ["0", &format!("7-0.00c0ffee00c0ffee.7-{log}"), &longest, "7-0.00c0ffee00c0ffee.7-0000000000000000"]
            .into_iter()
            .chain([&*format!("7-fedcba9876543210-{log}"), &format!("7-0000000000000001-{log}")])
        {
            assert_eq!(Cursor::parse(text).unwrap().to_string(), text);
        }
        for text in ["", "00", "-", "--", "7", "7-", "7-0.00c0ffee00c0ffee.7", " 0", "0-0.00c0ffee00c0ffee.7"] {
            Cursor::parse(text).unwrap_err();
        }
        for (place, log) in [
            ("0-0.00c0ffee00c0ffee.7", log),
            ("0-fedcba9876543210", log),
            ("7-fedcba987654321", log),
            ("7-fedcba9876543210f", log),
            ("7-FEDCBA9876543210", log),
            ("7-+edcba9876543210", log),
            ("+7-0.00c0ffee00c0ffee.7", log),
            ("07-0.00c0ffee00c0ffee.7", log),
            ("7-0.00C0FFEE00C0FFEE.7", log),
            ("7-0.00c0ffee00c0ffee.0", log),
            ("18446744073709551616-0.00c0ffee00c0ffee.7", log),
            ("7-0.00c0ffee00c0ffee.7", ""),
            ("7-0.00c0ffee00c0ffee.7", "7"),
            ("7-0.00c0ffee00c0ffee.7", "0123456789ABCDEF"),
            ("7-0.00c0ffee00c0ffee.7", "+123456789abcdef"),
            ("7-0.00c0ffee00c0ffee.7", "0123456789abcdefg"),
            ("7-0.00c0ffee00c0ffee.7", "00123456789abcdef"),
            ("7-0.00c0ffee00c0ffee.7", "0123456789abcdef-"),
        ] {
            Cursor::parse(&format!("{place}-{log}")).unwrap_err();
        }
    }
}
