//! Turns the bytes of files and requests into text, and cleans up text that a user has pasted.
//!
//! Errors contain none of the text, which may be a secret.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8};

/// The byte order mark.
pub const BOM: char = '\u{feff}';

/// Why bytes can't be decoded as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotText {
    /// There is no byte order mark of UTF-16, and the bytes are not UTF-8.
    #[error("is not UTF-8 from its byte {0} on")]
    NotUtf8(usize),
    /// There is a byte order mark of UTF-16, and the rest is not UTF-16.
    #[error(
        "begins with the byte order mark of UTF-16 but is not valid UTF-16: send it unchanged, as with curl \
         --data-binary @FILE"
    )]
    NotUtf16,
}

/// Decodes UTF-8, or UTF-16 with a byte order mark. The result has no byte order mark. UTF-8 is never copied, even if it is invalid.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    let (encoding, bom_bytes) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    encoding.decode_without_bom_handling_and_without_replacement(&bytes[bom_bytes..]).ok_or_else(|| {
        if encoding == UTF_8 { NotText::NotUtf8(Encoding::utf8_valid_up_to(bytes)) } else { NotText::NotUtf16 }
    })
}

/// Like [`decode`], but invalid bytes become U+FFFD.
pub fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    UTF_8.decode(bytes).0
}

/// Removes the white space, quotes and byte order marks that pasting or `$(cat FILE)` leaves around a word.
pub fn trim_pasted(text: &str) -> &str {
    text.trim_matches(|character: char| character.is_whitespace() || character == BOM || "\"'“”‘’".contains(character))
}

/// Describes the error of a TOML parser in one line. It leaves out the lines that the parser quotes, since the user may have named
/// a secret file by mistake. If the faulty line has a character that only looks like ASCII, the description names that character.
pub fn toml_fault(text: &str, error: &str) -> String {
    let number = error.split_once(" at line ").and_then(|(_, rest)| rest.split_once(',')?.0.parse::<usize>().ok());
    let line = number.and_then(|number| text.lines().nth(number.checked_sub(1)?)).unwrap_or_default();
    let mut characters = line.chars().take_while(|character| *character != '#');
    if let Some((number, fault)) = number.zip(characters.find_map(look_alike)) {
        return format!("line {number} has {fault}");
    }
    let is_excerpt = |line: &&str| line.trim_start_matches(|c: char| c.is_ascii_digit() || c == ' ').starts_with('|');
    error.lines().filter(|line| !is_excerpt(line)).collect::<Vec<_>>().join(": ")
}

/// If the character is one that web pages and word processors substitute for an ASCII character, returns its description and the
/// remedy.
fn look_alike(character: char) -> Option<String> {
    let (name, remedy) = match character {
        '\u{a0}' | '\u{202f}' => ("a no-break space", "type an ordinary space in its place"),
        '\u{200b}'..='\u{200f}' | '\u{2060}' | BOM => ("an invisible character", "type the line again"),
        '\u{2018}'..='\u{201f}' => ("a typographic quote", "type \" in its place"),
        _ if character.is_whitespace() && !character.is_ascii() => {
            ("an unusual space", "type an ordinary space in its place")
        }
        _ => return None,
    };
    Some(format!("{name} (U+{:04X}): {remedy}", u32::from(character)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_mark_selects_the_encoding() {
        let text = "ö\r\n";
        let units = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
        let little = units(u16::to_le_bytes);
        let big = units(u16::to_be_bytes);
        let marked = [
            (&b""[..], text.as_bytes()),
            (b"\xef\xbb\xbf", text.as_bytes()),
            (b"\xff\xfe", &little),
            (b"\xfe\xff", &big),
        ];
        for bytes in marked.map(|(mark, encoded)| [mark, encoded].concat()) {
            assert_eq!(decode_lossy(&bytes), text);
            assert_eq!(decode(&bytes).as_deref(), Ok(text));
        }
        assert_eq!(decode(b"ab\xff"), Err(NotText::NotUtf8(2)));
        for bytes in [&b"\xff\xfea"[..], b"\xff\xfe\x00\xd8"] {
            assert_eq!(decode(bytes), Err(NotText::NotUtf16), "{bytes:?}");
        }
    }
}
