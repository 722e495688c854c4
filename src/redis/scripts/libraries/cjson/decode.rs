//! `cjson.decode`.

use memchr::{memchr, memchr2};

use super::JsonSettings;
use crate::scripts::decimal::{parse_prefix, parse_word};
use crate::scripts::libraries::native::{MAX_NESTING, ScriptMeter};
use crate::scripts::libraries::stack::{CallStack, Result};

/// The initial capacity of an object's table, which avoids three reallocations.
const RESERVED_PAIRS: u16 = 4;
const UNICODE_ESCAPE_BYTES: usize = r"\u0000".len();

pub(super) fn decode(stack: &mut CallStack, settings: &JsonSettings, text: &[u8]) -> Result<()> {
    if let [0, _, ..] | [_, 0, ..] = text {
        return Err("JSON parser does not support UTF-16 or UTF-32".into());
    }
    // As in C, a zero byte ends the text.
    let text = &text[..memchr(0, text).unwrap_or(text.len())];
    let mut decoder = JsonDecoder { stack, meter: ScriptMeter::default(), settings, text, at: 0 };
    decoder.value(1)?;
    if decoder.peek().is_none() { Ok(()) } else { decoder.unexpected("the end") }
}

/// Decodes JSON, and pushes each value onto Lua's stack. In its methods, the parameter `expected` describes the token that the
/// grammar needs next, for error messages.
struct JsonDecoder<'a, 's> {
    stack: &'a mut CallStack<'s>,
    meter: ScriptMeter,
    settings: &'a JsonSettings,
    text: &'a [u8],
    at: usize,
}

impl JsonDecoder<'_, '_> {
    /// Skips spaces, and returns the first byte of the next token.
    fn peek(&mut self) -> Option<u8> {
        while let Some(b' ' | b'\t' | b'\n' | b'\r') = self.text.get(self.at) {
            self.at += 1;
        }
        self.text.get(self.at).copied()
    }

    fn accept(&mut self, punctuation: u8) -> bool {
        let is_next = self.peek() == Some(punctuation);
        self.at += usize::from(is_next);
        is_next
    }

    fn accept_word(&mut self, word: &[u8]) -> bool {
        let is_next = self.text[self.at..].starts_with(word);
        self.at += if is_next { word.len() } else { 0 };
        is_next
    }

    fn mismatch<T>(&self, expected: &str, found: &str) -> Result<T> {
        Err(format!("Expected {expected} but found {found} at character {}", self.at + 1))
    }

    /// Fails with the name of the next token.
    fn unexpected(&mut self, expected: &str) -> Result<()> {
        let start = self.at;
        self.scalar(expected)?;
        let found = match &self.text[start..self.at] {
            [b'"', ..] => "T_STRING",
            b"true" | b"false" => "T_BOOLEAN",
            b"null" => "T_NULL",
            _ => "T_NUMBER",
        };
        self.at = start;
        self.mismatch(expected, found)
    }

    fn value(&mut self, depth: usize) -> Result<()> {
        self.meter.count(self.stack, &[], 0)?;
        let Some(opening @ (b'{' | b'[')) = self.peek() else { return self.scalar("value") };
        self.at += 1;
        if depth > self.settings.decode_max_depth.min(MAX_NESTING) {
            return Err(format!("Found too many nested data structures ({depth}) at character {}", self.at));
        }
        if opening == b'{' { self.object(depth) } else { self.array(depth) }
    }

    fn array(&mut self, depth: usize) -> Result<()> {
        self.stack.push_table(0, 0);
        let mut count = 0;
        while !self.accept(b']') {
            if count > 0 && !self.accept(b',') {
                return self.unexpected("comma or array end");
            }
            self.value(depth + 1)?;
            count += 1;
            self.stack.set_item(count);
        }
        Ok(())
    }

    fn object(&mut self, depth: usize) -> Result<()> {
        let is_empty = self.peek() == Some(b'}');
        self.stack.push_table(0, if is_empty { 0 } else { RESERVED_PAIRS });
        let mut count = 0;
        while !self.accept(b'}') {
            if count > 0 && !self.accept(b',') {
                return self.unexpected("comma or object end");
            }
            if self.peek() != Some(b'"') {
                return self.unexpected("object key string");
            }
            self.string("object key string")?;
            if !self.accept(b':') {
                return self.unexpected("colon");
            }
            self.value(depth + 1)?;
            count += 1;
            self.stack.set_pair();
        }
        Ok(())
    }

    fn scalar(&mut self, expected: &str) -> Result<()> {
        let rest = &self.text[self.at..];
        let allows_all_numbers = self.settings.decode_invalid_numbers;
        match rest {
            [b'"', ..] => self.string(expected)?,
            [b'-' | b'0'..=b'9', ..] => self.number(expected)?,
            _ if self.accept_word(b"true") => self.stack.push_boolean(true),
            _ if self.accept_word(b"false") => self.stack.push_boolean(false),
            _ if self.accept_word(b"null") => self.stack.push_null(),
            _ if allows_all_numbers && is_extended_number(rest) => self.number(expected)?,
            _ => return self.mismatch(expected, punctuation_name(rest.first())),
        }
        Ok(())
    }

    fn number(&mut self, expected: &str) -> Result<()> {
        let rest = &self.text[self.at..];
        let is_allowed = self.settings.decode_invalid_numbers || !is_extended_number(rest);
        let Some((number, length)) = parse_prefix(rest).filter(|_| is_allowed) else {
            return self.mismatch(expected, "invalid number");
        };
        self.at += length;
        self.stack.push_number(number);
        Ok(())
    }

    fn string(&mut self, expected: &str) -> Result<()> {
        self.at += 1;
        let mut unescaped = Vec::new();
        loop {
            let rest = &self.text[self.at..];
            let (plain, rest) = rest.split_at(memchr2(b'"', b'\\', rest).unwrap_or(rest.len()));
            self.at += plain.len();
            self.meter.count(self.stack, &unescaped, plain.len())?;
            if rest.starts_with(b"\"") {
                self.at += 1;
                if unescaped.is_empty() {
                    self.stack.push_string(plain);
                    return Ok(());
                }
                unescaped.extend_from_slice(plain);
                return self.meter.push_buffer(self.stack, &unescaped);
            }
            unescaped.extend_from_slice(plain);
            self.at += unescape(rest, &mut unescaped).or_else(|mistake| self.mismatch(expected, mistake))?;
        }
    }
}

fn punctuation_name(byte: Option<&u8>) -> &'static str {
    match byte {
        Some(b'{') => "T_OBJ_BEGIN",
        Some(b'}') => "T_OBJ_END",
        Some(b'[') => "T_ARR_BEGIN",
        Some(b']') => "T_ARR_END",
        Some(b':') => "T_COLON",
        Some(b',') => "T_COMMA",
        Some(_) => "invalid token",
        None => "T_END",
    }
}

/// Returns whether the text begins like a number that `strtod` accepts but JSON forbids, such as `+1`, `0x1f`, `01` or `nan`.
fn is_extended_number(text: &[u8]) -> bool {
    let unsigned = text.strip_prefix(b"-").unwrap_or(text);
    text.starts_with(b"+")
        || matches!(unsigned, [b'0', b'x' | b'X' | b'0'..=b'9', ..])
        || parse_word(unsigned).is_some()
}

/// Appends the character of the escape with which the text begins, and returns the length of the escape.
fn unescape(text: &[u8], output: &mut Vec<u8>) -> Result<usize, &'static str> {
    let byte = match text {
        [] => return Err("unexpected end of string"),
        [_, byte @ (b'"' | b'\\' | b'/'), ..] => *byte,
        [_, b'b', ..] => 0x08,
        [_, b'f', ..] => 0x0c,
        [_, b'n', ..] => b'\n',
        [_, b'r', ..] => b'\r',
        [_, b't', ..] => b'\t',
        [_, b'u', ..] => {
            let units = text.chunks_exact(UNICODE_ESCAPE_BYTES).map_while(code_unit);
            let Some(Ok(character)) = char::decode_utf16(units).next() else {
                return Err("invalid unicode escape code");
            };
            output.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            return Ok(character.len_utf16() * UNICODE_ESCAPE_BYTES);
        }
        _ => return Err("invalid escape code"),
    };
    output.push(byte);
    Ok(2)
}

fn code_unit(escape: &[u8]) -> Option<u16> {
    let digits = escape.strip_prefix(br"\u")?;
    digits.iter().try_fold(0, |unit, digit| Some(unit * 16 + char::from(*digit).to_digit(16)? as u16))
}
