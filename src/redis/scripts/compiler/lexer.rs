//! Splits Lua 5.1 into tokens, and rewrites each token in a form that Luau accepts.

use std::borrow::Cow;

use memchr::{memchr, memchr_iter, memmem};

use super::Result;
use crate::scripts::decimal;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LexemeKind {
    Name,
    Number,
    String,
    /// A keyword, an operator, or any other character.
    Symbol,
    End,
}

pub(crate) struct Lexeme<'s> {
    pub(crate) kind: LexemeKind,
    pub(crate) text: Cow<'s, [u8]>,
    pub(super) first_line: usize,
    pub(super) last_line: usize,
}

/// Replaces each line break of Lua 5.1 (`\n`, `\r`, `\r\n` and `\n\r`) by `\n`. Lua does so in strings, too.
pub(crate) fn with_plain_line_breaks(mut source: &[u8]) -> Vec<u8> {
    let mut plain = Vec::with_capacity(source.len());
    loop {
        let (byte, rest) = match source {
            [b'\r', b'\n', rest @ ..] | [b'\n', b'\r', rest @ ..] | [b'\r', rest @ ..] => (b'\n', rest),
            [byte, rest @ ..] => (*byte, rest),
            [] => return plain,
        };
        plain.push(byte);
        source = rest;
    }
}

#[derive(Clone)]
pub(crate) struct Lexer<'s> {
    rest: &'s [u8],
    line: usize,
}

impl<'s> Lexer<'s> {
    /// The source must have [plain line breaks](with_plain_line_breaks).
    pub(crate) fn new(source: &'s [u8]) -> Self {
        Self { rest: source, line: 1 }
    }

    pub(crate) fn read(&mut self) -> Result<Lexeme<'s>> {
        self.skip_blanks_and_comments()?;
        let mut first_line = self.line;
        let (kind, text) = match self.rest {
            [] => (LexemeKind::End, Cow::from(b"<eof>")),
            [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => (LexemeKind::Number, self.number()?),
            [quote @ (b'"' | b'\''), ..] => (LexemeKind::String, self.quoted_string(*quote)?.into()),
            [b'.', b'.', b'.', ..] => (LexemeKind::Symbol, self.take(3).into()),
            [b'.', b'.', ..] | [b'=' | b'~' | b'<' | b'>', b'=', ..] => (LexemeKind::Symbol, self.take(2).into()),
            [first, ..] if is_in_word(*first) => {
                let word = self.take(self.end_of_run(0, is_in_word));
                (if is_keyword(word) { LexemeKind::Symbol } else { LexemeKind::Name }, word.into())
            }
            _ => match self.long_brackets("string")? {
                Some([b'\n', content @ ..]) => {
                    first_line += 1;
                    (LexemeKind::String, quoted(content).into())
                }
                Some(content) => (LexemeKind::String, quoted(content).into()),
                None => (LexemeKind::Symbol, self.take(1).into()),
            },
        };
        Ok(Lexeme { kind, text, first_line, last_line: self.line })
    }

    fn take(&mut self, length: usize) -> &'s [u8] {
        let (taken, rest) = self.rest.split_at(length);
        self.rest = rest;
        taken
    }

    fn take_lines(&mut self, length: usize) -> &'s [u8] {
        self.line += memchr_iter(b'\n', &self.rest[..length]).count();
        self.take(length)
    }

    fn end_of_run(&self, start: usize, belongs: impl Fn(u8) -> bool) -> usize {
        start + self.rest[start..].iter().take_while(|byte| belongs(**byte)).count()
    }

    fn skip_blanks_and_comments(&mut self) -> Result<()> {
        loop {
            match self.rest {
                [blank @ (b' ' | b'\t'..=b'\r'), rest @ ..] => {
                    self.line += usize::from(*blank == b'\n');
                    self.rest = rest;
                }
                [b'-', b'-', comment @ ..] => {
                    self.rest = comment;
                    if self.long_brackets("comment")?.is_none() {
                        self.take(memchr(b'\n', comment).unwrap_or(comment.len()));
                    }
                }
                _ => return Ok(()),
            }
        }
    }

    /// If `[[`, `[=[` or the like comes next, takes it with its closing bracket, and returns the text between them.
    fn long_brackets(&mut self, what: &str) -> Result<Option<&'s [u8]>> {
        if !self.rest.starts_with(b"[") {
            return Ok(None);
        }
        let second = self.end_of_run(1, |byte| byte == b'=');
        if self.rest.get(second) != Some(&b'[') {
            return Ok(None);
        }
        let closing = [b"]", &self.rest[1..second], b"]"].concat();
        self.take(closing.len());
        let Some(length) = memmem::find(self.rest, &closing) else {
            self.take_lines(self.rest.len());
            return Err(syntax_error(self.line, &format!("unfinished long {what}"), b"<eof>"));
        };
        Ok(Some(&self.take_lines(length + closing.len())[..length]))
    }

    fn number(&mut self) -> Result<Cow<'s, [u8]>> {
        let mut end = self.end_of_run(0, |byte| byte.is_ascii_digit() || byte == b'.');
        if let [b'e' | b'E', b'+' | b'-', ..] = self.rest[end..] {
            end += 2;
        }
        let text = self.take(self.end_of_run(end, is_in_word));
        let Some(number) = decimal::parse(text) else {
            return Err(syntax_error(self.line, "malformed number", text));
        };
        // Luau's hexadecimal numbers have 64 bits, and no exponent.
        Ok(match text {
            _ if number.is_infinite() => b"1e999".into(),
            [b'0', b'x' | b'X', ..] => format!("{number:e}").into_bytes().into(),
            _ => text.into(),
        })
    }

    fn quoted_string(&mut self, quote: u8) -> Result<Vec<u8>> {
        let mut text = self.take(1).to_vec();
        loop {
            let plain = self.end_of_run(0, |byte| byte != quote && !matches!(byte, b'\\' | b'\n' | 0));
            text.extend_from_slice(self.take(plain));
            match self.rest {
                [] | [b'\\'] => return Err(syntax_error(self.line, "unfinished string", b"<eof>")),
                [b'\n', ..] => return Err(syntax_error(self.line, "unfinished string", &text)),
                [b'\\', b'x' | b'u' | b'z' | 0, ..] => self.rest = &self.rest[1..],
                [b'\\', _, ..] => text.extend_from_slice(self.take_lines(2)),
                [0, rest @ ..] => {
                    text.extend_from_slice(ZERO_BYTE);
                    self.rest = rest;
                }
                [_closing_quote, ..] => {
                    text.extend_from_slice(self.take(1));
                    return Ok(text);
                }
            }
        }
    }
}

/// Luau takes a zero byte for the end of the source.
const ZERO_BYTE: &[u8] = br"\000";

fn quoted(content: &[u8]) -> Vec<u8> {
    let mut text = vec![b'"'];
    for &byte in content {
        match byte {
            0 => text.extend_from_slice(ZERO_BYTE),
            b'"' | b'\\' | b'\n' => text.extend([b'\\', byte]),
            _ => text.push(byte),
        }
    }
    text.push(b'"');
    text
}

fn is_in_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

fn is_keyword(word: &[u8]) -> bool {
    matches!(word, b"and" | b"break" | b"do" | b"else" | b"elseif" | b"end" | b"false" | b"for" | b"function")
        || matches!(word, b"if" | b"in" | b"local" | b"nil" | b"not" | b"or" | b"repeat" | b"return" | b"then")
        || matches!(word, b"true" | b"until" | b"while")
}

pub(super) fn syntax_error(line: usize, message: &str, near: &[u8]) -> String {
    format!("{line}: {message} near '{:.80}'", String::from_utf8_lossy(near))
}
