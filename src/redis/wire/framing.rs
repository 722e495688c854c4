//! Parses bytes into requests: arrays of bulk strings, or inline commands as people type them.
//!
//! The parser looks at each byte once, however the bytes are split, and skips a command that is too large without keeping
//! it. The decoder of the crate `redis-protocol` does neither, and recurses into nested arrays without a limit; the tests
//! use that crate as a second implementation.

use super::numbers::integer;
use crate::error::{CommandError, Result};
use crate::limits::memory::{ALLOWANCE_BYTES, compact};

/// The longest inline command, as in Redis.
const MAX_LINE_BYTES: usize = 64 << 10;
/// The parser skips an oversized command only up to this size. Redis, too, closes the connection of a client that sends a larger
/// one.
const MAX_SKIPPED_BYTES: usize = 1 << 30;
/// The parser allocates the buffer for a large word only after this many bytes of the command have arrived. So a client
/// can't make it allocate by sending only a length.
const FIRST_BYTES: usize = ALLOWANCE_BYTES / 2;
const LENGTH_BYTES: usize = size_of::<u32>();
/// The initial capacity of a request's buffer. Most requests fit, so their buffer never grows.
const USUAL_BYTES: usize = 128;
/// How many words the parser keeps of a command that is too large. They include its first key.
const BEGINNING_WORDS: usize = 8;
/// Extra capacity in the buffer of a large value, for the options that may follow it, such as `EX 60` in `SET`.
const OPTION_BYTES: usize = 32;

pub(crate) enum Request {
    Command(RawCommand),
    /// The first few words of a command over the size limit. The parser has read and dropped the rest.
    TooLarge(RawCommand),
}

/// The maximum size of a command.
#[derive(Clone, Copy)]
pub(crate) struct SizeLimit {
    pub(crate) bytes: usize,
    /// Whether a larger command is skipped. If not, it is a protocol error.
    pub(crate) skips: bool,
}

impl SizeLimit {
    fn most_read(self) -> usize {
        if self.skips { MAX_SKIPPED_BYTES } else { self.bytes }
    }
}

/// A command's name and arguments.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct RawCommand {
    /// The words, each preceded by its length as a little-endian `u32`.
    bytes: Vec<u8>,
    words: usize,
}

impl RawCommand {
    pub(crate) fn with_usual_capacity() -> Self {
        Self { bytes: Vec::with_capacity(USUAL_BYTES), words: 0 }
    }

    /// Reverses [`bytes`](Self::bytes).
    pub(crate) fn from_bytes(bytes: Vec<u8>) -> Option<Self> {
        let mut rest = &bytes[..];
        let mut words = 0;
        while !rest.is_empty() {
            let (length, after) = rest.split_first_chunk()?;
            rest = after.get(u32::from_le_bytes(*length) as usize..)?;
            words += 1;
        }
        Some(Self { bytes, words })
    }

    /// Returns the command as it is [forwarded](causeway_protocol::format::forwarding::ForwardedStep).
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn push_word(&mut self, word: &[u8]) {
        self.begin_word(word.len());
        self.bytes.extend_from_slice(word);
    }

    pub(crate) fn words(&self) -> Words<'_> {
        Words { bytes: &self.bytes, left: self.words }
    }

    /// Returns the size that counts towards the size limits: the command's name and arguments, plus four bytes for the length of
    /// each.
    pub(crate) fn size(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes.len().max(USUAL_BYTES) + 2 * size_of::<Self>()
    }

    /// Returns a copy of the first few words, truncated. They identify the command and its first key.
    fn beginning(&self) -> Self {
        let mut beginning = Self::default();
        for word in self.words().take(BEGINNING_WORDS) {
            beginning.push_word(&word[..word.len().min(USUAL_BYTES)]);
        }
        beginning
    }

    fn begin_word(&mut self, length: usize) {
        self.bytes.extend_from_slice(&(length as u32).to_le_bytes());
        self.words += 1;
    }
}

#[derive(Clone)]
pub(crate) struct Words<'a> {
    bytes: &'a [u8],
    left: usize,
}

impl<'a> Iterator for Words<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        let (length, rest) = self.bytes.split_first_chunk()?;
        let (word, rest) = rest.split_at(u32::from_le_bytes(*length) as usize);
        *self = Self { bytes: rest, left: self.left - 1 };
        Some(word)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for Words<'_> {}

#[derive(Default)]
pub(crate) struct Parser {
    command: RawCommand,
    /// The beginning of a line whose end has not arrived.
    line: Vec<u8>,
    /// How many words of the current array have not begun yet: their `$length` lines have not arrived.
    missing_words: usize,
    /// Bytes of the current word that have not arrived, with the line break after it.
    missing_bytes: usize,
    is_skipping: bool,
}

impl Parser {
    /// Takes bytes from `input` until a request is complete. Also stops just before it would allocate the buffer for a large
    /// argument, so that the caller can [reserve that memory](Self::announced_bytes). After an error, the connection must end.
    pub(crate) fn parse(&mut self, input: &mut &[u8], limit: SizeLimit) -> Result<Option<Request>> {
        while !input.is_empty() {
            if self.missing_bytes > 0 {
                self.take_word(input)?;
            } else if !self.take_short_words(input, limit) {
                self.take_line(input, limit)?;
            }
            if self.announced_bytes() > 0 {
                break;
            }
            if self.missing_bytes > 0 || self.missing_words > 0 {
                continue;
            }
            if std::mem::take(&mut self.is_skipping) {
                return Ok(Some(Request::TooLarge(std::mem::take(&mut self.command))));
            }
            if self.command.words > 0 {
                let RawCommand { bytes, words } = std::mem::take(&mut self.command);
                return Ok(Some(Request::Command(RawCommand { bytes: compact(bytes), words })));
            }
        }
        Ok(None)
    }

    /// Returns how many bytes the next call of [`parse`](Self::parse) will allocate for a large word whose length has arrived, or
    /// else 0.
    pub(crate) fn announced_bytes(&self) -> usize {
        let spare = self.command.bytes.capacity() - self.command.size();
        let must_grow = self.missing_bytes > ALLOWANCE_BYTES.max(spare) && self.command.size() >= FIRST_BYTES;
        if must_grow { self.missing_bytes + OPTION_BYTES - spare } else { 0 }
    }

    pub(crate) fn is_inside_command(&self) -> bool {
        self.missing_bytes > 0 || self.missing_words > 0 || !self.line.is_empty()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let bytes = &self.command.bytes;
        self.line.len() + if bytes.len() >= FIRST_BYTES { bytes.capacity() } else { bytes.len() }
    }

    /// The fast path: consumes words of an array while they are short, complete and valid. Returns whether it consumed
    /// any.
    fn take_short_words(&mut self, input: &mut &[u8], limit: SizeLimit) -> bool {
        let before = self.missing_words;
        while self.missing_words > 0
            && self.line.is_empty()
            && !self.is_skipping
            && let Some((word, rest)) = split_short_word(input)
            && self.command.size() + word.len() <= limit.bytes.min(FIRST_BYTES)
        {
            self.command.push_word(word);
            self.missing_words -= 1;
            *input = rest;
        }
        self.missing_words < before
    }

    fn take_word(&mut self, input: &mut &[u8]) -> Result<()> {
        let is_early = self.command.size() < FIRST_BYTES && self.missing_bytes > ALLOWANCE_BYTES && !self.is_skipping;
        let wanted = if is_early { FIRST_BYTES - self.command.size() } else { self.missing_bytes };
        let (piece, rest) = input.split_at(wanted.min(input.len()));
        *input = rest;
        if self.is_skipping {
            self.missing_bytes -= piece.len();
            return Ok(());
        }
        let bytes = &mut self.command.bytes;
        if bytes.len() + wanted > bytes.capacity() {
            // Allocate for the whole argument at once. Growing the buffer in steps would waste memory, because the allocator keeps
            // each freed buffer.
            bytes.reserve(wanted + OPTION_BYTES);
        }
        bytes.extend_from_slice(piece);
        self.missing_bytes -= piece.len();
        if self.missing_bytes == 0 {
            if !bytes.ends_with(b"\r\n") {
                return Err(protocol_error("a bulk string is longer or shorter than announced"));
            }
            bytes.truncate(bytes.len() - 2);
        }
        Ok(())
    }

    fn take_line(&mut self, input: &mut &[u8], limit: SizeLimit) -> Result<()> {
        let end = input.iter().position(|byte| *byte == b'\n');
        let piece = &input[..end.unwrap_or(input.len())];
        *input = input.get(piece.len() + 1..).unwrap_or_default();
        if self.line.len() + piece.len() > MAX_LINE_BYTES.min(limit.bytes) {
            return Err(protocol_error("too big inline request"));
        }
        if end.is_some() && self.line.is_empty() {
            return self.read_line(piece, limit);
        }
        self.line.extend_from_slice(piece);
        if end.is_none() {
            return Ok(());
        }
        let line = std::mem::take(&mut self.line);
        self.read_line(&line, limit)
    }

    fn read_line(&mut self, line: &[u8], limit: SizeLimit) -> Result<()> {
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        if self.missing_words > 0 {
            return self.read_length(line, limit);
        }
        // A file for `redis-cli --pipe` may begin with the byte order mark of an editor.
        match line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line) {
            [b'*', count @ ..] => {
                let count = integer(count).filter(|count| *count <= (limit.most_read() / LENGTH_BYTES) as i64);
                self.missing_words = count.ok_or_else(|| protocol_error("invalid multibulk length"))?.max(0) as usize;
                self.command.bytes = Vec::with_capacity(USUAL_BYTES);
            }
            [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => {
                return Err(protocol_error("this is UTF-16; save the commands as UTF-8"));
            }
            inline => {
                self.command = split_inline(inline).ok_or_else(|| protocol_error("unbalanced quotes in request"))?
            }
        }
        Ok(())
    }

    fn read_length(&mut self, line: &[u8], limit: SizeLimit) -> Result<()> {
        let [b'$', length @ ..] = line else {
            let first = line.first().map_or(' ', |byte| char::from(*byte));
            return Err(protocol_error(&format!("expected '$', got '{first}'")));
        };
        let length = integer(length).and_then(|length| usize::try_from(length).ok());
        let length = length.ok_or_else(|| protocol_error("invalid bulk length"))?;
        let size = length.saturating_add(self.command.size());
        if size > limit.most_read() {
            return Err(protocol_error(&format!("invalid bulk length: a command may have {} bytes", limit.bytes)));
        }
        if !self.is_skipping && size > limit.bytes {
            self.is_skipping = true;
            self.command = self.command.beginning();
        }
        if !self.is_skipping {
            self.command.begin_word(length);
        }
        self.missing_words -= 1;
        self.missing_bytes = length + 2;
        Ok(())
    }
}

/// Returns a leading bulk string of less than 100 bytes, and the input after it.
fn split_short_word(input: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = match input {
        [b'$', ones @ b'0'..=b'9', b'\r', b'\n', rest @ ..] => (ones - b'0', rest),
        [b'$', tens @ b'1'..=b'9', ones @ b'0'..=b'9', b'\r', b'\n', rest @ ..] => {
            (10 * (tens - b'0') + (ones - b'0'), rest)
        }
        _ => return None,
    };
    let (word, rest) = rest.split_at_checked(length.into())?;
    Some((word, rest.strip_prefix(b"\r\n")?))
}

fn protocol_error(problem: &str) -> CommandError {
    format!("Protocol error: {problem}").into()
}

/// Splits a line at spaces, except inside quotes. Returns `None` if a quote is not closed, or a word continues after
/// it.
fn split_inline(line: &[u8]) -> Option<RawCommand> {
    let mut command = RawCommand::default();
    let mut rest = line.trim_ascii_start();
    while !rest.is_empty() {
        let plain = rest.iter().take_while(|byte| !byte.is_ascii_whitespace() && !b"\"'".contains(byte)).count();
        let mut word = rest[..plain].to_vec();
        rest = match &rest[plain..] {
            [quote @ (b'"' | b'\''), quoted @ ..] => unquote(*quote, quoted, &mut word)?,
            rest => rest,
        };
        rest = rest.first().is_none_or(u8::is_ascii_whitespace).then_some(rest.trim_ascii_start())?;
        command.push_word(&word);
    }
    Some(command)
}

/// Appends the text up to the closing quote to `word`, and returns what follows it.
fn unquote<'a>(quote: u8, mut text: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    let digit = |byte: u8| char::from(byte).to_digit(16);
    loop {
        let (byte, taken) = match (quote, text) {
            (_, []) => return None,
            (_, [first, rest @ ..]) if *first == quote => return Some(rest),
            (b'"', [b'\\', b'x', high, low, ..]) if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() => {
                ((digit(*high)? * 16 + digit(*low)?) as u8, 4)
            }
            (b'"', [b'\\', letter, ..]) => {
                (b"nrtba".iter().position(|known| known == letter).map_or(*letter, |at| b"\n\r\t\x08\x07"[at]), 2)
            }
            (_, [b'\\', b'\'', ..]) => (b'\'', 2),
            (_, [first, ..]) => (*first, 1),
        };
        word.push(byte);
        text = &text[taken..];
    }
}
