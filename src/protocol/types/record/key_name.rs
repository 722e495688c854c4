//! The names of keys on the Redis port. A name is any bytes in one of 16 databases; a stored key is UTF-8, and not empty.
//!
//! A name is stored as it is, after the prefix of its database, unless it needs escaping:
//!
//! | name | stored key |
//! |---|---|
//! | has bytes that are not UTF-8 | each such byte is `MARKER` and two hexadecimal digits, and a `MARKER` is doubled |
//! | in database 0, begins like another database | the same, and the first `/` is escaped too |
//! | in database 0, is empty | `EMPTY` |
//! | is itself the escaped form of a name that needs escaping | escaped once more |
//!
//! The last row makes the mapping one-to-one in both directions, and leaves all other text as it is. So each key that
//! HTTP can write has a name, too.

use std::borrow::Cow;

use super::address::MAX_KEY_BYTES;

/// The prefix of each database's keys. Database 0 has all other keys.
pub const DATABASES: [&str; 16] = [
    "", "db1/", "db2/", "db3/", "db4/", "db5/", "db6/", "db7/", "db8/", "db9/", "db10/", "db11/", "db12/", "db13/",
    "db14/", "db15/",
];

/// The escape character: the ASCII control character SUB. It takes only one byte, which keeps escaped names short: a name of 8 KiB
/// still fits into a URL if each of its bytes is escaped.
const MARKER: char = '\u{1a}';
const EMPTY: &str = "\u{1a}empty";

pub fn database_of(key: &str) -> usize {
    if key.starts_with("db") { DATABASES.iter().rposition(|prefix| key.starts_with(prefix)).unwrap_or(0) } else { 0 }
}

/// Returns the key after which a scan resumes in order to skip the rest of this key's database: usually the database's prefix
/// followed by `char::MAX`. So the scan still visits the names that begin with that character. Returns `None` for database 0, which
/// can't be skipped because the keys of the other databases sort in between its keys.
pub fn skip_database(key: &str) -> Option<String> {
    let database = database_of(key);
    (database > 0).then(|| format!("{}{}", DATABASES[database], char::MAX).max(key.to_owned()))
}

pub fn stored_key(database: usize, name: &[u8]) -> Cow<'_, str> {
    let text = unchanged(database, name).map_or_else(|| escape(database, name).into(), Cow::Borrowed);
    if database == 0 { text } else { [DATABASES[database], &text].concat().into() }
}

/// Returns the name of a stored key in its database.
pub fn name_of(key: &str) -> Cow<'_, [u8]> {
    let database = database_of(key);
    let text = &key[DATABASES[database].len()..];
    escaped_name(database, text).map_or(text.as_bytes().into(), Cow::Owned)
}

/// Converts a prefix of names to a prefix of stored keys: each name that begins with `prefix` has a stored key that begins with the
/// result.
pub fn stored_prefix(database: usize, prefix: &[u8]) -> String {
    // Whether an incomplete UTF-8 character is escaped, and whether the escape character `MARKER` is doubled, depends on the rest
    // of the name, which is unknown here. So the result ends before any part whose encoding is uncertain.
    let last = prefix.utf8_chunks().last().map_or(&[][..], |chunk| chunk.invalid());
    let is_incomplete = str::from_utf8(last).is_err_and(|error| error.error_len().is_none());
    let prefix = &prefix[..prefix.len() - if is_incomplete { last.len() } else { 0 }];
    match storable(database, prefix) {
        None if !prefix.is_empty() => [DATABASES[database], &escape(database, prefix)].concat(),
        text => [DATABASES[database], text.and_then(|text| text.split(MARKER).next()).unwrap_or_default()].concat(),
    }
}

/// Returns the length that is checked against the key length limit: the length of the unescaped name, or of the stored key if that
/// exceeds `MAX_KEY_BYTES`.
pub fn counted_bytes(key: &str) -> usize {
    if key.len() <= MAX_KEY_BYTES { name_of(key).len() } else { key.len() }
}

/// Returns the name as text if it is UTF-8 and, without escaping, would give a valid stored key that belongs to this database.
fn storable(database: usize, name: &[u8]) -> Option<&str> {
    str::from_utf8(name).ok().filter(|text| database > 0 || (!text.is_empty() && database_of(text) == 0))
}

/// Returns the name as text, unless it needs escaping.
fn unchanged(database: usize, name: &[u8]) -> Option<&str> {
    storable(database, name).filter(|text| escaped_name(database, text).is_none())
}

/// Returns the name whose escaped form is `text`, if there is such a name and it needs escaping. This function and `unchanged` call
/// each other, but the recursion is shallow: each level at least halves the number of `MARKER`s.
fn escaped_name(database: usize, text: &str) -> Option<Vec<u8>> {
    let name = text.contains(MARKER).then(|| unescape(text))??;
    (escape(database, &name) == text && unchanged(database, &name).is_none()).then_some(name)
}

fn escape(database: usize, name: &[u8]) -> String {
    if name.is_empty() && database == 0 {
        return EMPTY.to_owned();
    }
    let hexadecimal =
        |byte: u8| [byte >> 4, byte & 15].map(|digit| char::from(b"0123456789ABCDEF"[usize::from(digit)]));
    let escaped = |byte: &u8| [MARKER].into_iter().chain(hexadecimal(*byte));
    let mut text = String::with_capacity(name.len());
    for chunk in name.utf8_chunks() {
        for piece in chunk.valid().split_inclusive(MARKER) {
            text.push_str(piece);
            text.extend(piece.ends_with(MARKER).then_some(MARKER));
        }
        text.extend(chunk.invalid().iter().flat_map(escaped));
    }
    if database == 0 && database_of(&text) > 0 {
        return text.replacen('/', &String::from_iter(escaped(&b'/')), 1);
    }
    text
}

/// Reverses [`escape`]. Also accepts some text that `escape` never returns.
fn unescape(mut text: &str) -> Option<Vec<u8>> {
    if text == EMPTY {
        return Some(Vec::new());
    }
    let mut name = Vec::with_capacity(text.len());
    while let Some((plain, rest)) = text.split_once(MARKER) {
        let (byte, rest) = match rest.strip_prefix(MARKER) {
            Some(rest) => (MARKER as u8, rest),
            None => (u8::from_str_radix(rest.get(..2)?, 16).ok()?, &rest[2..]),
        };
        name.extend(plain.bytes().chain([byte]));
        text = rest;
    }
    name.extend(text.bytes());
    Some(name)
}
