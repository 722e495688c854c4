//! The patterns of `KEYS`, `SCAN` and `PSUBSCRIBE`: `*`, `?`, `[a-c]`, `[^a]` and `\`. As in Redis, they match bytes, and none is invalid.

use super::error::{Result, refusal};
use super::limits::NO_SETTING;

/// A match takes at most the length of the pattern times the length of the text.
const MAX_PATTERN_BYTES: usize = 2_048;

#[derive(Clone, Copy)]
pub(super) struct Glob<'a>(&'a [u8]);

impl<'a> Glob<'a> {
    pub(super) const ALL: Self = Self(b"*");

    pub(super) fn new(pattern: &'a [u8]) -> Result<Self> {
        if pattern.len() > MAX_PATTERN_BYTES {
            return Err(refusal("ERR", format!("a pattern may have {MAX_PATTERN_BYTES} bytes")).by_limit(NO_SETTING));
        }
        Ok(Self(pattern))
    }

    /// Takes a pattern that [`new`](Self::new) has accepted.
    pub(super) fn checked(pattern: &'a [u8]) -> Self {
        Self(pattern)
    }

    /// Returns the bytes with which all matches begin.
    pub(super) fn prefix(self) -> Vec<u8> {
        let (mut prefix, mut pattern) = (Vec::new(), self.0);
        while let [b'\\', byte, rest @ ..] | [byte, rest @ ..] = pattern
            && !b"*?[".contains(&pattern[0])
        {
            prefix.push(*byte);
            pattern = rest;
        }
        prefix
    }

    pub(super) fn matches(self, mut text: &[u8]) -> bool {
        let mut pattern = self.0;
        // After a mismatch, only the last star needs to take another byte.
        let mut last_star = None;
        loop {
            match (pattern, text) {
                ([b'*'], _) | ([], []) => return true,
                ([b'*', rest @ ..], _) => (pattern, last_star) = (rest, Some((rest, text))),
                (_, []) => return false,
                (_, [byte, following @ ..]) => match (match_byte(pattern, *byte), last_star) {
                    (Some(rest), _) => (pattern, text) = (rest, following),
                    (None, Some((rest, [_, later @ ..]))) => {
                        (pattern, text, last_star) = (rest, later, Some((rest, later)))
                    }
                    (None, _) => return false,
                },
            }
        }
    }
}

/// If the first element of the pattern matches the byte, returns the rest of the pattern.
fn match_byte(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    let (is_negated, mut class) = match pattern {
        [] => return None,
        [b'?', rest @ ..] => return Some(rest),
        [b'[', b'^', class @ ..] => (true, class),
        [b'[', class @ ..] => (false, class),
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => return (*literal == byte).then_some(rest),
    };
    let mut is_member = false;
    loop {
        let (one, other, rest) = match class {
            [b']', rest @ ..] | rest @ [] => return (is_member != is_negated).then_some(rest),
            [b'\\', literal, rest @ ..] => (literal, literal, rest),
            [one, b'-', other, rest @ ..] => (one, other, rest),
            [literal, rest @ ..] => (literal, literal, rest),
        };
        is_member |= (one.min(other)..=one.max(other)).contains(&&byte);
        class = rest;
    }
}
