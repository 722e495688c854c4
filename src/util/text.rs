//! Decodes text from files and requests: UTF-8, or UTF-16 with a byte order mark.
//!
//! Errors contain none of the text, which may be a secret.

use std::borrow::Cow;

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

/// Decodes bytes as text. A byte order mark of UTF-8 stays in the result.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        all => match std::str::from_utf8(all) {
            Ok(text) => Ok(text.into()),
            Err(error) => Err(NotText::NotUtf8(error.valid_up_to())),
        },
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Cow<'_, str>, NotText> {
    let (pairs, []) = bytes.as_chunks() else { return Err(NotText::NotUtf16) };
    // In UTF-16, line breaks and quotes contain a zero byte. Files have line breaks and request bodies have quotes, so
    // if there is no zero byte, some program has removed them.
    if !bytes.is_empty() && !bytes.contains(&0) {
        return Err(NotText::NotUtf16);
    }
    let units: Vec<u16> = pairs.iter().map(|pair| unit(*pair)).collect();
    String::from_utf16(&units).map(Cow::Owned).map_err(|_| NotText::NotUtf16)
}

/// Describes the error of a TOML parser in one line. It leaves out the lines that the parser quotes, since the user may have
/// named a secret file by mistake. If the wrong line has a character that only looks right, it names that.
pub fn toml_fault(text: &str, error: &str) -> String {
    let number = error.split_once(" at line ").and_then(|(_, rest)| rest.split_once(',')?.0.parse::<usize>().ok());
    let line = number.and_then(|number| text.lines().nth(number.checked_sub(1)?)).unwrap_or_default();
    let mut characters = line.trim_start_matches('\u{feff}').chars().take_while(|character| *character != '#');
    if let Some((number, fault)) = number.zip(characters.find_map(look_alike)) {
        return format!("line {number} has {fault}");
    }
    let is_excerpt = |line: &&str| line.trim_start_matches(|c: char| c.is_ascii_digit() || c == ' ').starts_with('|');
    error.lines().filter(|line| !is_excerpt(line)).collect::<Vec<_>>().join(": ")
}

/// Describes a character that web pages and word processors put in the place of one of ASCII, with the remedy.
fn look_alike(character: char) -> Option<String> {
    let (name, remedy) = match character {
        '\u{a0}' | '\u{202f}' => ("a no-break space", "type an ordinary space in its place"),
        '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => ("an invisible character", "type the line again"),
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
        for bytes in [text.as_bytes().to_vec(), [&b"\xff\xfe"[..], &little].concat(), [&b"\xfe\xff"[..], &big].concat()]
        {
            assert_eq!(decode(&bytes).as_deref(), Ok(text));
        }
        assert_eq!(decode(b"ab\xff"), Err(NotText::NotUtf8(2)));
        for bytes in [&b"\xff\xfea"[..], b"\xff\xfe\x00\xd8", b"\xff\xfe{\"a\":1}"] {
            assert_eq!(decode(bytes), Err(NotText::NotUtf16), "{bytes:?}");
        }
    }
}
