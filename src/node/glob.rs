//! Glob patterns for the Redis port and the HTTP port, as in `SCAN`, `PSUBSCRIBE` and `GET /keys`: `*`, `?`, `[a-c]`, `[^a]` and
//! `\`. As in Redis, patterns match bytes, and no pattern is a syntax error.

#[derive(Debug, thiserror::Error)]
#[error("a pattern may have {} bytes", Glob::MAX_BYTES)]
pub struct PatternTooLong;

#[derive(Clone, Copy)]
pub struct Glob<'a>(&'a [u8]);

impl<'a> Glob<'a> {
    pub const ALL: Self = Self(b"*");
    /// The limit for a pattern. It bounds the time of a match, which can grow with the pattern's length times the text's length.
    pub const MAX_BYTES: usize = 2_048;

    pub fn new(pattern: &'a [u8]) -> Result<Self, PatternTooLong> {
        if pattern.len() > Self::MAX_BYTES {
            return Err(PatternTooLong);
        }
        Ok(Self(pattern))
    }

    /// Wraps a pattern without checking it. [`new`](Self::new) must have accepted the pattern before.
    pub fn checked(pattern: &'a [u8]) -> Self {
        Self(pattern)
    }

    /// Returns the bytes with which all matches begin.
    pub fn prefix(self) -> Vec<u8> {
        let mut prefix = Vec::new();
        let mut pattern = self.0;
        while let [b'\\', byte, rest @ ..] | [byte, rest @ ..] = pattern
            && !b"*?[".contains(&pattern[0])
        {
            prefix.push(*byte);
            pattern = rest;
        }
        prefix
    }

    pub fn matches(self, mut text: &[u8]) -> bool {
        let mut pattern = self.0;
        // After a mismatch, the match backtracks only to the last `*`, which then consumes one more byte of the text.
        let mut last_star = None;
        loop {
            match (pattern, text) {
                ([b'*'], _) | ([], []) => return true,
                ([b'*', rest @ ..], _) => {
                    text = skip_to_start(rest, text);
                    (pattern, last_star) = (rest, Some((rest, text)));
                }
                (_, []) => return false,
                (_, [byte, following @ ..]) => match (match_byte(pattern, *byte), last_star) {
                    (Some(rest), _) => (pattern, text) = (rest, following),
                    (None, Some((rest, [_, later @ ..]))) => {
                        text = skip_to_start(rest, later);
                        (pattern, last_star) = (rest, Some((rest, text)));
                    }
                    (None, _) => return false,
                },
            }
        }
    }
}

/// If the pattern begins with a literal byte, skips the text before the first occurrence of that byte.
fn skip_to_start<'t>(pattern: &[u8], text: &'t [u8]) -> &'t [u8] {
    match pattern.first() {
        None | Some(b'*' | b'?' | b'[' | b'\\') => text,
        Some(first) => &text[text.iter().position(|byte| byte == first).unwrap_or(text.len())..],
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn matches_begin_with_the_prefix_of_their_pattern(pattern in r"[aé*?\[\]\\]{0,4}") {
            let glob = Glob::new(pattern.as_bytes()).unwrap();
            let pieces = ["", "a", "é", "*", "[", "\\"];
            for text in pieces.iter().flat_map(|first| pieces.map(|second| [first, second].concat())) {
                prop_assert!(!glob.matches(text.as_bytes()) || text.as_bytes().starts_with(&glob.prefix()), "{text}");
            }
        }
    }

    #[test]
    fn many_stars_do_not_take_exponential_time() {
        let pattern = "*a".repeat(500) + "b";
        assert!(!Glob::new(pattern.as_bytes()).unwrap().matches(&[b'a'; 1_000]));
    }
}
